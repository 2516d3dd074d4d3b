//! The checks of one peer: that it answers under its name and can connect back, and that its clock
//! and its software match those of this host.
//!
//! `inventory` is the peer's answer, and `health` the further facts in it that `check` needs.

use super::{count_problems, setup, versions};
use crate::core::drbd::DrbdVersion;
use crate::core::fleet::{HostAnswer, NoAnswer};
use crate::core::health::{HostFacts, KeyState, UNREACHABLE};
use crate::core::inventory::{Health, Inventory};
use crate::core::login;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::names::{HostName, join};
use crate::core::report::xen::is_older_xen;
use crate::msg;

/// By how many seconds the clocks of two hosts may differ. With more, their logs are hard to
/// compare.
const MAX_CLOCK_SKEW: u64 = 5;

/// Runs all checks of one peer. If nothing is wrong, adds an "ok" with its versions.
pub(crate) fn check_peer(facts: &HostFacts<'_>, asked: &HostAnswer, findings: &mut Vec<Finding>) {
    let host = &asked.host;
    let inventory = match &asked.answer {
        Ok(inventory) => inventory,
        Err(no_answer) => {
            findings.push(finding_for_no_answer(facts, host, no_answer));
            return;
        }
    };
    if inventory.host.same_host(&facts.here.host) {
        let note = Note::new(msg!("this name leads to this host"), [look_up(host)]);
        findings.push(Finding::fault(host, "name", note));
        return;
    }
    let before = findings.len();
    check_name(host, &inventory.host, findings);
    // `check` asks every peer for its health, so one that sends none has not understood that.
    let Some(health) = inventory.health.as_deref() else {
        let what = msg!("has another version of xen-migrate");
        let note = Note::new(what, [install_same_version("xen-migrate")]);
        findings.push(Finding::fault(host, "versions", note));
        return;
    };
    check_way_back(facts, host, inventory, health, findings);
    check_clock(facts, inventory, findings);
    if let Some(health_here) = facts.here.health.as_deref() {
        check_same_software(facts.here, health_here, inventory, health, findings);
    }
    setup::check(facts, inventory, health, findings);

    // A peer with another release of this program gets one warning from `check_same_software`. It
    // is "ok" all the same, if that warning is its only problem.
    let has_other_release = inventory.version != facts.here.version;
    let tolerated_problems = usize::from(has_other_release);
    if count_problems(&findings[before..]) == tolerated_problems {
        findings.push(Finding::ok(host, "peer", versions(inventory)));
    }
}

/// The finding for a peer that has not answered. Without a migration key that is only a warning:
/// it says nothing about the peer, and [`super::check_key`] reports the fault.
fn finding_for_no_answer(facts: &HostFacts<'_>, host: &HostName, no_answer: &NoAnswer) -> Finding {
    if matches!(facts.key.state, KeyState::Missing) {
        let setup = OwnCommand::for_missing_key(host.as_str(), facts.here.has_narrow_keys).as_fix();
        let note = Note::new(msg!("not checked without the key"), [setup]);
        return Finding::warning(host, UNREACHABLE, note);
    }
    // `status --fleet` tells what to do if the host is dead.
    let see = no_answer
        .is_silence()
        .then(|| OwnCommand::StatusOfFleet.as_see());
    let advice = no_answer.advice_unless_silent().or(see);
    Finding::fault(host, UNREACHABLE, Note::new(no_answer.describe(), advice))
}

/// Reports a peer that was asked as `host`, and whose `own_name` is another.
fn check_name(host: &HostName, own_name: &HostName, findings: &mut Vec<Finding>) {
    // A name cannot be compared with an address.
    if host.is_address() || own_name.same_host(host) {
        return;
    }
    let what = msg!("answers as {}", own_name);
    let advice = login::advice_for_network_alias(host, own_name).unwrap_or_else(|| look_up(host));
    findings.push(Finding::fault(host, "name", Note::new(what, [advice])));
}

/// The advice to see which address a name stands for.
fn look_up(host: &HostName) -> Advice {
    Advice::See(format!("getent hosts {host}"))
}

/// Reports a peer that cannot log in to this host.
fn check_way_back(
    facts: &HostFacts<'_>,
    host: &HostName,
    there: &Inventory,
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
        // The key of this host is a narrow one there, unless it may pass commands.
        let setup = OwnCommand::for_missing_key(us.as_str(), !there.accepts_commands);
        facts.fix_on(host, setup.to_string())
    };
    findings.push(Finding::fault(host, "way-back", Note::new(what, [advice])));
}

/// Warns if a peer's clock differs. The peer read it at some moment between our request and its
/// answer, so only the distance from that interval counts.
fn check_clock(facts: &HostFacts<'_>, inventory: &Inventory, findings: &mut Vec<Finding>) {
    // All three times are in seconds since 1970, the first two by this host's clock.
    let (asked_at, answered_at) = facts.asked_between;
    let peer_time = inventory.now.0;
    let ahead = peer_time.saturating_sub(answered_at);
    let behind = asked_at.saturating_sub(peer_time);
    if ahead.max(behind) <= MAX_CLOCK_SKEW {
        return;
    }
    let what = if ahead > 0 {
        msg!("clock is {} s ahead", ahead)
    } else {
        msg!("clock is {} s behind", behind)
    };
    let advice = Advice::Do(msg!("Enable NTP on both hosts."));
    let note = Note::new(what, [advice]);
    findings.push(Finding::warning(&inventory.host, "clock", note));
}

/// Reports a peer that has another toolstack, or another version of this program, Xen or DRBD.
fn check_same_software(
    here: &Inventory,
    health_here: &Health,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let mut add = |severity, what, advice| {
        let note = Note::new(what, [advice]);
        findings.push(Finding::new(host, "versions", severity, note));
    };
    if inventory.version != here.version {
        let what = msg!("xen-migrate {}, here {}", inventory.version, here.version);
        add(Severity::Warning, what, install_same_version("xen-migrate"));
    }
    if inventory.toolstack != here.toolstack {
        let what = msg!(
            "{} and {} cannot migrate to each other",
            inventory.toolstack,
            here.toolstack
        );
        let advice = Advice::Do(msg!("Use the same toolstack on both hosts."));
        add(Severity::Critical, what, advice);
    }
    if is_older_xen(&health.xen, &health_here.xen) || is_older_xen(&health_here.xen, &health.xen) {
        let what = msg!(
            "Xen {}, here {}: no migration to the older one",
            health.xen,
            health_here.xen
        );
        add(Severity::Warning, what, install_same_version("Xen"));
    }
    if health.major_version != health_here.major_version {
        let what = msg!(
            "DRBD {}, here {}",
            drbd_version(health),
            drbd_version(health_here)
        );
        add(Severity::Warning, what, install_same_version("DRBD"));
    }
}

fn install_same_version(what: &str) -> Advice {
    Advice::Do(msg!("Install the same version of {} on both hosts.", what))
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
