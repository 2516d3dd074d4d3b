//! The part of `xen-migrate check` that is about hosts and not about domUs.
//!
//! * This file checks the files of this host: the migration key, the table, and the duplicate of
//!   the state file.
//! * [`setup`] checks any one host by itself, such as what it starts at boot.
//! * [`peer`] checks the connection to a peer and back, and how the peer differs from this host.
//!
//! Each function reads the [`HostFacts`] that were gathered before, and appends [`Finding`]s. A
//! finding has a level (ok, warning or fault), a subject, a fixed word that names its check in
//! `--json`, such as `"key"`, and a text with advice.

mod peer;
mod setup;

pub(crate) use peer::check_peer;

use crate::core::config::migrate_tab;
use crate::core::health::{HostFacts, KeyState, Level};
use crate::core::inventory::Inventory;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::Message;
use crate::core::stored::state_file;
use crate::msg;

/// Checks that the migration key exists, has no passphrase, and is only for root.
pub(crate) fn check_key(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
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
            findings.push(Finding::ok(Subject::File("key"), "key", msg!("{}", path)));
            return;
        }
    };
    findings.push(Finding::fault(
        Subject::File("key"),
        "key",
        Note::new(what, [advice]),
    ));
}

/// Checks that the table has no faults, and that it exists if a domU here needs it.
pub(crate) fn check_table(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for fault in &facts.table_faults {
        let what = msg!("{}:{}; entry ignored", migrate_tab::PATH, fault.message());
        findings.push(Finding::fault(Subject::File("table"), "table", what));
    }
    if !facts.has_table {
        let what = msg!("no {}, no domU has its home here", migrate_tab::PATH);
        // A host that is only a standby needs no table. It is missed only if a domU here has no
        // partner: no host in a table entry, and no home that it is visiting from.
        if facts.domus.iter().any(|domu| domu.partners.is_empty()) {
            let init = OwnCommand::ProposeEntries.as_see();
            findings.push(Finding::warning(
                Subject::File("table"),
                "table",
                Note::new(what, [init]),
            ));
        } else {
            findings.push(Finding::ok(Subject::File("table"), "table", what));
        }
    } else if facts.table_faults.is_empty() {
        findings.push(Finding::ok(
            Subject::File("table"),
            "table",
            msg!("{}", migrate_tab::PATH),
        ));
    }
}

/// Warns if the duplicate of the state file is outdated. If it is damaged, [`setup::check`] reports
/// that instead. "record" is the word for the state file in `--json`.
pub(crate) fn check_state_file_duplicate(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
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
        findings.push(Finding::warning(
            Subject::File("record"),
            "record",
            Note::new(what, [advice]),
        ));
    }
}

/// Checks the setup of this host. If nothing is wrong, adds an "ok" with its versions.
pub(crate) fn check_this_host(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let before = findings.len();
    if let Some(health) = facts.here.health.as_deref() {
        setup::check(facts, facts.here, health, findings);
    }
    if count_problems(&findings[before..]) == 0 {
        findings.push(Finding::ok(&facts.here.host, "host", versions(facts.here)));
    }
}

/// The number of warnings and faults.
fn count_problems(findings: &[Finding]) -> usize {
    let levels = findings.iter().map(Finding::level);
    levels.filter(|level| *level != Level::Ok).count()
}

/// The text of the "ok" for a host.
fn versions(inventory: &Inventory) -> Message {
    let health = inventory.health.as_deref();
    let xen = health.map_or("?", |health| &health.xen);
    let drbd = health
        .and_then(|health| health.drbd_module_version.as_deref())
        .unwrap_or("?");
    let (version, toolstack) = (&inventory.version, inventory.toolstack);
    msg!(
        "xen-migrate {}, {}, Xen {}, DRBD {}",
        version,
        toolstack,
        xen,
        drbd
    )
}
