//! The part of `xen-migrate check` that is about hosts and not about domUs: the migration key, the
//! table, the connection to each peer and back, versions, clocks, and what starts at boot.
//!
//! Each function reads the [`HostFacts`] that were gathered before, and appends [`Finding`]s. A
//! finding has a level (ok, warning or fault), a subject, the short name of its check, such as
//! `"key"`, and a text with advice.

use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::diagnostic::Subject;
use crate::core::drbd::DrbdVersion;
use crate::core::fleet::{HostAnswer, NoAnswer};
use crate::core::health::{Finding, HostFacts, KeyState, Level, hotplug};
use crate::core::inventory::{Health, HostProblem, Inventory};
use crate::core::login;
use crate::core::message::Message;
use crate::core::migrate_tab;
use crate::core::names::{HostName, join};
use crate::core::status_file;
use crate::msg;

/// By how many seconds the clocks of two hosts may differ. With more, their logs are hard to
/// compare.
const MAX_CLOCK_SKEW: u64 = 5;

/// Checks that the migration key exists, has no passphrase, and is only for root.
pub(crate) fn check_key(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let path = &facts.key.path;
    let (what, command) = match facts.key.state {
        KeyState::Missing => {
            let asked = facts.peer_answers.iter().map(|asked| &asked.host);
            let mut peers = asked.chain(&facts.here.peers);
            let first = peers.next().map_or("HOST", HostName::as_str);
            (
                msg!("{} is missing", path),
                OwnCommand::Setup(first).to_string(),
            )
        }
        KeyState::HasPassphrase => (
            msg!("{} has a passphrase", path),
            format!("ssh-keygen -p -N '' -f {path}"),
        ),
        KeyState::NotOwnedByRoot => (
            msg!("{} does not belong to root", path),
            format!("chown root: {path}"),
        ),
        KeyState::Mode(mode) if mode & 0o077 != 0 => (
            msg!("others can read {} (mode {})", path, format!("{mode:04o}")),
            format!("chmod 600 {path}"),
        ),
        // With `ReadError` the key exists and has no passphrase. Only its permissions are unknown.
        KeyState::Mode(_) | KeyState::ReadError => {
            return findings.push(Finding::ok(Subject::File("key"), "key", msg!("{}", path)));
        }
    };
    findings.push(Finding::fault(
        Subject::File("key"),
        "key",
        Note::new(what, [Advice::Fix(command)]),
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

/// Warns if the duplicate of the state file is outdated. If it is damaged, [`check_host_setup`]
/// reports that instead.
pub(crate) fn check_state_file_duplicate(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let mut damaged = facts
        .here
        .health
        .iter()
        .flat_map(|health| &health.damaged_files);
    if !facts.is_state_duplicate_current
        && !damaged.any(|file| file.path == status_file::DUPLICATE_PATH)
    {
        let what = msg!(
            "{} is outdated, a duplicate of {}",
            status_file::DUPLICATE_PATH,
            status_file::PATH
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
        check_host_setup(facts, facts.here, health, findings);
    }
    if findings[before..]
        .iter()
        .all(|finding| finding.level() == Level::Ok)
    {
        findings.push(Finding::ok(&facts.here.host, "host", versions(facts.here)));
    }
}

/// Checks one peer: that it answers under its name and can connect back, how it differs from this
/// host, and what is wrong with it.
pub(crate) fn check_peer(facts: &HostFacts<'_>, asked: &HostAnswer, findings: &mut Vec<Finding>) {
    let host = &asked.host;
    let inventory = match &asked.answer {
        Ok(inventory) => inventory,
        Err(no_answer) => {
            return findings.push(Finding {
                unreachable: true,
                ..finding_for_no_answer(facts, host, no_answer)
            });
        }
    };
    let before = findings.len();
    let getent = Advice::See(format!("getent hosts {host}"));
    if inventory.host.same_host(&facts.here.host) {
        let what = msg!("this name leads to this host");
        return findings.push(Finding::fault(host, "name", Note::new(what, [getent])));
    }
    // A peer answers with its name, which cannot be compared with an address.
    if !host.is_address() && !inventory.host.same_host(host) {
        let what = msg!("answers as {}", inventory.host);
        let advice = login::advice_for_network_alias(host, &inventory.host).unwrap_or(getent);
        findings.push(Finding::fault(host, "name", Note::new(what, [advice])));
    }
    // `check` asks every peer for these facts, so one that sends none has not understood that.
    let Some(health) = inventory.health.as_deref() else {
        let what = msg!("has another version of xen-migrate");
        return findings.push(Finding::fault(
            host,
            "versions",
            Note::new(what, [install_same_version("xen-migrate")]),
        ));
    };
    check_way_back(facts, host, health, findings);
    check_clock(facts, inventory, findings);
    check_differences(facts, inventory, health, findings);
    check_host_setup(facts, inventory, health, findings);
    // The peer is "ok" if nothing was found, apart from the one warning about another release.
    let release_warnings = usize::from(inventory.version != facts.here.version);
    let doubts = findings[before..]
        .iter()
        .filter(|finding| finding.level() != Level::Ok);
    if doubts.count() == release_warnings {
        findings.push(Finding::ok(host, "peer", versions(inventory)));
    }
}

/// The finding for a peer that has not answered. Without a migration key that is only a warning:
/// it says nothing about the peer, and [`check_key`] reports the fault.
fn finding_for_no_answer(facts: &HostFacts<'_>, host: &HostName, no_answer: &NoAnswer) -> Finding {
    if matches!(facts.key.state, KeyState::Missing) {
        let setup = OwnCommand::Setup(host.as_str()).as_fix();
        let note = Note::new(msg!("not checked without the key"), [setup]);
        return Finding::warning(host, "peer", note);
    }
    // `status --fleet` tells what to do if the host is dead.
    let see = no_answer
        .is_silence()
        .then(|| OwnCommand::StatusOfFleet.as_see());
    let advice = no_answer.advice_unless_silent().or(see);
    Finding::fault(host, "peer", Note::new(no_answer.describe(), advice))
}

/// Reports a peer that cannot log in to this host.
fn check_way_back(
    facts: &HostFacts<'_>,
    host: &HostName,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let Some(why) = &health.reverse_ssh_error else {
        return;
    };
    let what = msg!(
        "cannot connect back, domUs sent there cannot return ({})",
        join(why.lines().map(str::trim), "; ")
    );
    let us = &facts.here.host;
    let advice = if health.reverse_ssh_got_no_answer {
        Advice::Do(msg!(
            "Check the network from {} to {}, and the load of both hosts.",
            host,
            us
        ))
    } else {
        facts.fix_on(host, OwnCommand::Setup(us.as_str()).to_string())
    };
    findings.push(Finding::fault(host, "way-back", Note::new(what, [advice])));
}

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

/// Warns if a peer's clock differs. The peer read it at some moment between our request and its
/// answer, so only the distance from that interval counts.
fn check_clock(facts: &HostFacts<'_>, inventory: &Inventory, findings: &mut Vec<Finding>) {
    let (asked, answered) = facts.asked_between;
    let ahead = inventory.now.0.saturating_sub(answered);
    let behind = asked.saturating_sub(inventory.now.0);
    let what = if ahead > 0 {
        msg!("clock is {} s ahead", ahead)
    } else {
        msg!("clock is {} s behind", behind)
    };
    if ahead.max(behind) > MAX_CLOCK_SKEW {
        let advice = Advice::Do(msg!("Enable NTP on both hosts."));
        findings.push(Finding::warning(
            &inventory.host,
            "clock",
            Note::new(what, [advice]),
        ));
    }
}

fn install_same_version(what: &str) -> Advice {
    Advice::Do(msg!("Install the same version of {} on both hosts.", what))
}

/// Reports what should be the same on both hosts, and is not.
fn check_differences(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let (host, here) = (&inventory.host, facts.here);
    let Some(own) = here.health.as_deref() else {
        return;
    };
    let mut add = |level, what, advice| {
        findings.push(Finding::new(
            level,
            host,
            "versions",
            Note::new(what, [advice]),
        ));
    };
    if inventory.version != here.version {
        let what = msg!("xen-migrate {}, here {}", inventory.version, here.version);
        add(Level::Warning, what, install_same_version("xen-migrate"));
    }
    if inventory.toolstack != here.toolstack {
        let what = msg!(
            "{} and {} cannot migrate to each other",
            inventory.toolstack,
            here.toolstack
        );
        let advice = Advice::Do(msg!("Use the same toolstack on both hosts."));
        add(Level::Fault, what, advice);
    }
    if health.xen != own.xen {
        let what = msg!(
            "Xen {}, here {}: no migration to the older one",
            health.xen,
            own.xen
        );
        add(Level::Warning, what, install_same_version("Xen"));
    }
    if health.major_version != own.major_version {
        let what = msg!("DRBD {}, here {}", drbd_version(health), drbd_version(own));
        add(Level::Warning, what, install_same_version("DRBD"));
    }
    // A peer that sends its bridges has them checked for each domU. The rest is for older releases.
    if !inventory.bridges.is_empty() {
        return;
    }
    let is_used_and_works_here = |bridge: &&String| {
        let mut snapshots = own.snapshots.iter();
        snapshots.any(|snapshot| snapshot.bridges_used.iter().any(|used| used == *bridge))
            && !own.bridges_without_uplink.contains(bridge)
    };
    for bridge in health
        .bridges_without_uplink
        .iter()
        .filter(is_used_and_works_here)
    {
        let what = msg!("bridge {} is down or has no network card", bridge);
        let show = facts.see_on(host, format!("ip link show master {bridge}"));
        findings.push(Finding::warning(host, "bridges", Note::new(what, [show])));
    }
}

/// The version of DRBD's module, or else its major version.
fn drbd_version(health: &Health) -> &str {
    match (health.drbd_module_version.as_deref(), health.major_version) {
        (Some(version), _) => version,
        (None, Some(DrbdVersion::V83)) => "8.3",
        (None, Some(DrbdVersion::V84)) => "8.4",
        (None, Some(DrbdVersion::V9)) => "9",
        (None, None) => "none",
    }
}

/// Reports what is wrong with one host by itself.
fn check_host_setup(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let fix = |command: &str| facts.fix_on(host, command.to_string());
    let mut add = |level, check, what, advice| {
        findings.push(Finding::new(level, host, check, Note::new(what, [advice])));
    };
    if let Some(mark) = &inventory.maintenance {
        let command = OwnCommand::EndMaintenance.to_string();
        let end_it = Advice::If(msg!("it is over"), command).on(host);
        let advice = end_it.as_seen_from(&facts.here.host);
        add(Level::Warning, "maintenance", Message::plain(mark), advice);
    }
    if health.waits_at_boot {
        let what = msg!("at boot, DRBD waits without limit for its peer");
        let advice = Advice::Do(msg!(
            "Add wfc-timeout 60; to the startup section of drbd.conf."
        ));
        add(Level::Warning, "boot", what, advice);
    }
    if health.drbd_disabled {
        let what = msg!("DRBD is not started at boot, so no domU on it is");
        add(Level::Warning, "boot", what, fix("systemctl enable drbd"));
    }
    if health.disable_sendpage == Some(false) {
        let what = msg!("a lost link can block disks (disable_sendpage)");
        let now = "echo 1 > /sys/module/drbd/parameters/disable_sendpage";
        let boot = "echo 'options drbd disable_sendpage=1' >> /etc/modprobe.d/drbd.conf";
        let advice = fix(&format!("{boot}; {now}"));
        add(Level::Warning, "sendpage", what, advice);
    }
    if health.daemon_died {
        let what = msg!("xen-drbd-auto has crashed, a domU is still waiting");
        let advice = fix(&OwnCommand::Autostart("start").to_string());
        add(Level::Warning, "daemon", what, advice);
    }
    if health.is_etc_xen_read_only {
        let what = msg!("/etc is read-only, so no migration can be recorded");
        let advice = fix("mount -o remount,rw /");
        add(Level::Fault, "read-only", what, advice);
    }
    if health.is_etc_xen_full {
        let what = msg!("/etc has no space left, so no migration can be recorded");
        let advice = facts.see_on(host, "df -h /etc/xen".to_string());
        add(Level::Fault, "full", what, advice);
    }
    let names = health.other_hosts_in_drbd_conf.join(", ");
    if !names.is_empty() {
        let what = msg!("drbd.conf does not have this host, only {}", names);
        let advice = Advice::Do(msg!(
            "Replace its old name by {} everywhere in drbd.conf, on all hosts.",
            host
        ));
        add(Level::Fault, "renamed", what, advice);
    }
    for damaged in &health.damaged_files {
        findings.push(warning_of(facts, host, "damaged", &damaged.problem));
    }
    for domu in &health.in_login_session {
        let problem = HostProblem::of_login_session(domu);
        findings.push(warning_of(facts, host, "login", &problem));
    }
    for peer in &health.peers_with_several_keys {
        let what = msg!("accepts more than one migration key of {}", peer);
        let advice = Advice::Do(msg!(
            "Delete the line of the old {} from {} on {}.",
            peer,
            login::AUTHORIZED_KEYS,
            host
        ));
        findings.push(Finding::warning(host, "key", Note::new(what, [advice])));
    }
    hotplug::check_xendomains(facts, inventory, health, findings);
    hotplug::check_block_drbd(facts, inventory, health, findings);
    for what in &inventory.read_errors {
        findings.push(Finding::fault(host, "seen", Message::plain(what)));
    }
}

/// A problem of `status` as a warning of `check`.
fn warning_of(
    facts: &HostFacts<'_>,
    host: &HostName,
    check: &'static str,
    problem: &HostProblem,
) -> Finding {
    let advice = match problem.advice() {
        Some(advice) => advice.on(host).as_seen_from(&facts.here.host),
        None => OwnCommand::StatusOfFleet.as_see(),
    };
    Finding::warning(host, check, Note::new(problem.what.clone(), [advice]))
}
