//! The part of `xen-migrate check` that is about hosts and not about domUs.
//!
//! * This file checks the files of this host: the migration key, the table, and the duplicate of
//!   the state file.
//! * [`setup`] checks any one host by itself, such as what it starts at boot.
//! * [`peer`] checks the connection to a peer and back, and how the peer differs from this host.
//!
//! Each function reads the [`HostFacts`] that were gathered before, and adds to [`Findings`]. A
//! finding has a level (ok, warning or fault), a subject, a fixed word that names its check in
//! `--json`, such as `"key"`, and a text with advice.

mod peer;
mod setup;

pub(crate) use peer::check_peer;

use crate::check::decide::{CheckedHost, Findings, HostFacts, KeyState};
use crate::core::config::migrate_tab;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::Subject;
use crate::core::report::message::Message;
use crate::core::stored::state_file;
use crate::msg;

/// Checks that the migration key exists, has no passphrase, and is only for root.
pub(crate) fn check_key(facts: &HostFacts<'_>, findings: &mut Findings) {
    let path = &facts.key.path;
    let (what, advice) = match facts.key.state {
        KeyState::Missing => {
            // `setup` makes the key, and needs a peer to install it on. Any known one will do.
            let asked = facts.peer_answers.iter().map(|asked| &asked.host);
            let mut peers = asked.chain(&facts.here.peers);
            let advice = match peers.next() {
                Some(peer) => {
                    OwnCommand::for_missing_key(peer.as_str(), facts.here.has_narrow_keys).as_fix()
                }
                None => {
                    OwnCommand::SetupAll.as_fix_if(msg!("a disk or the table names another host"))
                }
            };
            (msg!("{} is missing", path), advice)
        }
        KeyState::HasPassphrase => (
            msg!("{} has a passphrase", path),
            Advice::Fix(format!("ssh-keygen -p -N '' -f {path}")),
        ),
        KeyState::NotOwnedByRoot => (
            msg!("{} does not belong to root", path),
            Advice::Fix(format!("chown root: {path}")),
        ),
        KeyState::Mode(mode) if mode & 0o077 != 0 => (
            msg!("others can read {} (mode {})", path, format!("{mode:04o}")),
            Advice::Fix(format!("chmod 600 {path}")),
        ),
        // With `ReadError` the key exists and has no passphrase. Only its permissions are unknown.
        KeyState::Mode(_) | KeyState::ReadError => {
            findings.ok(Subject::File("key"), "key", msg!("{}", path));
            return;
        }
    };
    findings.fault(Subject::File("key"), "key", what, [advice]);
}

/// Checks that the table has no faults, and that it exists if a domU here needs it.
pub(crate) fn check_table(facts: &HostFacts<'_>, findings: &mut Findings) {
    for fault in &facts.table_faults {
        let what = msg!("{}:{}; entry ignored", migrate_tab::PATH, fault.message());
        findings.fault(Subject::File("table"), "table", what, []);
    }
    if !facts.has_table {
        let what = msg!("no {}, no domU has its home here", migrate_tab::PATH);
        // A host that is only a standby needs no table. It is missed only if a domU here has no
        // partner: no host in a table entry, and no home that it is visiting from.
        if facts.domus.iter().any(|domu| domu.partners.is_empty()) {
            let init = OwnCommand::ProposeEntries.as_see();
            findings.warn(Subject::File("table"), "table", what, [init]);
        } else {
            findings.ok(Subject::File("table"), "table", what);
        }
    } else if facts.table_faults.is_empty() {
        let what = msg!("{}", migrate_tab::PATH);
        findings.ok(Subject::File("table"), "table", what);
    }
}

/// Warns if the duplicate of the state file is outdated. If it is damaged, [`setup::check`] reports
/// that instead. "record" is the word for the state file in `--json`.
pub(crate) fn check_state_file_duplicate(facts: &HostFacts<'_>, findings: &mut Findings) {
    let mut damaged = facts
        .here
        .health
        .iter()
        .flat_map(|health| &health.damaged_files);
    if !facts.is_state_duplicate_current
        && !damaged.any(|file| file.path == state_file::DUPLICATE_PATH)
    {
        let what = msg!(
            "{} is outdated, a duplicate of {}",
            state_file::DUPLICATE_PATH,
            state_file::PATH
        );
        let advice = Advice::Do(msg!(
            "Free space in /var/lib; the next migration writes it."
        ));
        findings.warn(Subject::File("record"), "record", what, [advice]);
    }
}

/// Checks the setup of this host. If nothing is wrong, adds an "ok" with its versions.
pub(crate) fn check_this_host(facts: &HostFacts<'_>, findings: &mut Findings) {
    let before = findings.problem_count();
    if let Some(here) = facts.checked_host(facts.here) {
        setup::check(&here, findings);
        if findings.problem_count() == before {
            findings.ok(here.host, "host", versions(&here));
        }
    }
}

/// The text of the "ok" for a host.
fn versions(dom0: &CheckedHost<'_>) -> Message {
    msg!(
        "xen-migrate {}, {}, Xen {}, DRBD {}",
        dom0.inventory.version,
        dom0.inventory.toolstack,
        dom0.health.xen,
        drbd_version(dom0)
    )
}

fn drbd_version<'a>(dom0: &CheckedHost<'a>) -> &'a str {
    dom0.health.drbd_module_version.as_deref().unwrap_or("?")
}
