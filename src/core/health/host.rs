//! Checks the key, the connection to each peer and back, versions, clocks, and what starts at boot.

use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::diagnostic::Subject;
use crate::core::drbd::DrbdVersion;
use crate::core::fleet::HostAnswer;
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

pub(crate) fn check_table(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for fault in &facts.table_faults {
        let what = msg!("{}:{}; entry ignored", migrate_tab::PATH, fault.message());
        findings.push(Finding::fault(Subject::File("table"), "table", what));
    }
    if !facts.has_table {
        let what = msg!("no {}, no domU has its home here", migrate_tab::PATH);
        // A host that is only a standby needs none.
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
            let finding = match facts.key.state {
                KeyState::Missing => {
                    let setup = OwnCommand::Setup(host.as_str()).as_fix();
                    Finding::warning(
                        host,
                        "peer",
                        Note::new(msg!("not checked without the key"), [setup]),
                    )
                }
                _ => {
                    // `status --fleet` tells what to do if the host is dead.
                    let see = no_answer
                        .is_silence()
                        .then(|| OwnCommand::StatusOfFleet.as_see());
                    Finding::fault(
                        host,
                        "peer",
                        Note::new(
                            no_answer.describe(),
                            no_answer.advice_unless_silent().or(see),
                        ),
                    )
                }
            };
            return findings.push(Finding {
                unreachable: true,
                ..finding
            });
        }
    };
    let before = findings.len();
    let getent = Advice::See(format!("getent hosts {host}"));
    if inventory.host.same_host(&facts.here.host) {
        let what = msg!("this name leads to this host");
        return findings.push(Finding::fault(host, "name", Note::new(what, [getent])));
    }
    if !host.is_address() && !inventory.host.same_host(host) {
        let what = msg!("answers as {}", inventory.host);
        let advice = login::advice_for_network_alias(host, &inventory.host).unwrap_or(getent);
        findings.push(Finding::fault(host, "name", Note::new(what, [advice])));
    }
    let Some(health) = inventory.health.as_deref() else {
        let what = msg!("has another version of xen-migrate");
        return findings.push(Finding::fault(
            host,
            "versions",
            Note::new(what, [install_same_version("xen-migrate")]),
        ));
    };
    if let Some(why) = &health.reverse_ssh_error {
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

/// Warns if a peer's clock differs. It was read between `asked` and `answered`, so only a time
/// outside of them counts.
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
    // Adds the finding only if its first argument is true.
    let mut add = |differs, level, what, advice| {
        if differs {
            findings.push(Finding::new(
                level,
                host,
                "versions",
                Note::new(what, [advice]),
            ));
        }
    };
    let (on_peer, on_this_host) = (&inventory.version, &here.version);
    let what = msg!("xen-migrate {}, here {}", on_peer, on_this_host);
    add(
        on_peer != on_this_host,
        Level::Warning,
        what,
        install_same_version("xen-migrate"),
    );
    let (on_peer, on_this_host) = (inventory.toolstack, here.toolstack);
    let what = msg!(
        "{} and {} cannot migrate to each other",
        on_peer,
        on_this_host
    );
    let advice = Advice::Do(msg!("Use the same toolstack on both hosts."));
    add(on_peer != on_this_host, Level::Fault, what, advice);
    let (on_peer, on_this_host) = (&health.xen, &own.xen);
    let what = msg!(
        "Xen {}, here {}: no migration to the older one",
        on_peer,
        on_this_host
    );
    add(
        on_peer != on_this_host,
        Level::Warning,
        what,
        install_same_version("Xen"),
    );
    let what = msg!(
        "DRBD {}, here {}",
        major_version(health),
        major_version(own)
    );
    let differs = health.major_version != own.major_version;
    add(differs, Level::Warning, what, install_same_version("DRBD"));
    // A peer that sends its bridges has them checked for each domU. The rest is for older releases.
    if !inventory.bridges.is_empty() {
        return;
    }
    let used = |bridge: &&String| {
        let mut snapshots = own.snapshots.iter();
        snapshots.any(|snapshot| snapshot.bridges_used.iter().any(|used| used == *bridge))
            && !own.bridges_without_uplink.contains(bridge)
    };
    for bridge in health.bridges_without_uplink.iter().filter(used) {
        let what = msg!("bridge {} is down or has no network card", bridge);
        let show = facts.see_on(host, format!("ip link show master {bridge}"));
        findings.push(Finding::warning(host, "bridges", Note::new(what, [show])));
    }
}

fn major_version(health: &Health) -> &str {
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
    // Adds the finding only if its first argument is true.
    let mut add = |is_wrong, level, check, what, advice| {
        if is_wrong {
            findings.push(Finding::new(level, host, check, Note::new(what, [advice])));
        }
    };
    if let Some(mark) = &inventory.maintenance {
        let snapshot = OwnCommand::EndMaintenance.to_string();
        let advice = Advice::If(msg!("it is over"), snapshot).on(host);
        let what = Message::plain(mark);
        add(
            true,
            Level::Warning,
            "maintenance",
            what,
            advice.as_seen_from(&facts.here.host),
        );
    }
    let what = msg!("at boot, DRBD waits without limit for its peer");
    let advice = Advice::Do(msg!(
        "Add wfc-timeout 60; to the startup section of drbd.conf."
    ));
    add(health.waits_at_boot, Level::Warning, "boot", what, advice);
    let what = msg!("DRBD is not started at boot, so no domU on it is");
    let advice = fix("systemctl enable drbd");
    add(health.drbd_disabled, Level::Warning, "boot", what, advice);
    let what = msg!("a lost link can block disks (disable_sendpage)");
    let now = "echo 1 > /sys/module/drbd/parameters/disable_sendpage";
    let boot = "echo 'options drbd disable_sendpage=1' >> /etc/modprobe.d/drbd.conf";
    let is_wrong = health.disable_sendpage == Some(false);
    let advice = fix(&format!("{boot}; {now}"));
    add(is_wrong, Level::Warning, "sendpage", what, advice);
    let what = msg!("xen-drbd-auto has crashed, a domU is still waiting");
    let advice = fix(&OwnCommand::Autostart("start").to_string());
    add(health.daemon_died, Level::Warning, "daemon", what, advice);
    let what = msg!("/etc is read-only, so no migration can be recorded");
    let advice = fix("mount -o remount,rw /");
    add(
        health.is_etc_xen_read_only,
        Level::Fault,
        "read-only",
        what,
        advice,
    );
    let what = msg!("/etc has no space left, so no migration can be recorded");
    let advice = facts.see_on(host, "df -h /etc/xen".to_string());
    add(health.is_etc_xen_full, Level::Fault, "full", what, advice);
    let names = health.other_hosts_in_drbd_conf.join(", ");
    let what = msg!("drbd.conf does not have this host, only {}", names);
    let advice = msg!(
        "Replace its old name by {} everywhere in drbd.conf, on all hosts.",
        host
    );
    add(
        !names.is_empty(),
        Level::Fault,
        "renamed",
        what,
        Advice::Do(advice),
    );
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
