//! The checks of one peer: that it answers under its name and can connect back, and that its clock
//! and its software match those of this host.

use super::{drbd_version, setup, versions};
use crate::check::decide::{CheckedHost, Findings, HostFacts, KeyState, UNREACHABLE};
use crate::core::fleet::model::{HostAnswer, NoAnswer};
use crate::core::inventory::Inventory;
use crate::core::login;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, join};
use crate::core::report::xen::is_older_xen;
use crate::msg;

/// By how many seconds the clocks of two hosts may differ. With more, their logs are hard to
/// compare.
const MAX_CLOCK_SKEW: u64 = 5;

/// Runs all checks of one peer. If nothing is wrong, adds an "ok" with its versions.
pub(crate) fn check_peer(facts: &HostFacts<'_>, asked: &HostAnswer, findings: &mut Findings) {
    let host = &asked.host;
    let inventory = match &asked.answer {
        Ok(inventory) => inventory,
        Err(no_answer) => return report_no_answer(facts, host, no_answer, findings),
    };
    if inventory.host == facts.here.host {
        let what = msg!("this name leads to this host");
        findings.fault(host, "name", what, [look_up(host)]);
        return;
    }
    let before = findings.problem_count();
    check_name(host, &inventory.host, findings);
    // `check` asks every peer for its health, so one that sends none has not understood that.
    let Some(peer) = facts.checked_host(inventory) else {
        let what = msg!("has another version of xen-migrate");
        let advice = install_same_version("xen-migrate");
        findings.fault(host, "versions", what, [advice]);
        return;
    };
    check_way_back(host, &peer, findings);
    check_clock(facts, inventory, findings);
    if let Some(here) = facts.checked_host(facts.here) {
        check_same_software(&here, &peer, findings);
    }
    setup::check(&peer, findings);

    // A peer with another release of this program gets one warning from `check_same_software`. It
    // is "ok" all the same, if that warning is its only problem.
    let has_other_release = inventory.version != facts.here.version;
    if findings.problem_count() == before + usize::from(has_other_release) {
        findings.ok(host, "peer", versions(&peer));
    }
}

/// Reports a peer that has not answered. Without a migration key that is only a warning:
/// it says nothing about the peer, and [`super::check_key`] reports the fault.
fn report_no_answer(
    facts: &HostFacts<'_>,
    host: &HostName,
    no_answer: &NoAnswer,
    findings: &mut Findings,
) {
    if matches!(facts.key.state, KeyState::Missing) {
        let setup = OwnCommand::for_missing_key(host.as_str(), facts.here.has_narrow_keys).as_fix();
        let what = msg!("not checked without the key");
        return findings.warn(host, UNREACHABLE, what, [setup]);
    }
    // `status --fleet` tells what to do if the host is dead.
    let see = no_answer
        .is_silence()
        .then(|| OwnCommand::StatusOfFleet.as_see());
    let advice = no_answer.advice_unless_silent().or(see);
    findings.fault(host, UNREACHABLE, no_answer.describe(), advice);
}

/// Reports a peer that was asked as `host`, and whose `own_name` is another.
fn check_name(host: &HostName, own_name: &HostName, findings: &mut Findings) {
    // A name cannot be compared with an address.
    if host.is_address() || own_name == host {
        return;
    }
    let what = msg!("answers as {}", own_name);
    let advice = login::advice_for_network_alias(host, own_name).unwrap_or_else(|| look_up(host));
    findings.fault(host, "name", what, [advice]);
}

/// The advice to see which address a name stands for.
fn look_up(host: &HostName) -> Advice {
    Advice::See(format!("getent hosts {host}"))
}

/// Reports a peer that cannot log in to this host.
fn check_way_back(host: &HostName, peer: &CheckedHost<'_>, findings: &mut Findings) {
    let Some(why) = &peer.health.reverse_ssh_error else {
        return;
    };
    let what = msg!(
        "cannot connect back, domUs sent there cannot return ({})",
        join(why.lines().map(str::trim), "; ")
    );
    let us = peer.us;
    let advice = if peer.health.reverse_ssh_got_no_answer {
        Advice::Do(msg!(
            "Check the network from {} to {}, and the load of both hosts.",
            host,
            us
        ))
    } else {
        // The key of this host is a narrow one there, unless it may pass commands.
        let setup = OwnCommand::for_missing_key(us.as_str(), !peer.inventory.accepts_commands);
        setup.as_fix().on(host).as_seen_from(us)
    };
    findings.fault(host, "way-back", what, [advice]);
}

/// Warns if a peer's clock differs. The peer read it at some moment between our request and its
/// answer, so only the distance from that interval counts.
fn check_clock(facts: &HostFacts<'_>, inventory: &Inventory, findings: &mut Findings) {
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
    findings.warn(&inventory.host, "clock", what, [advice]);
}

/// Reports a peer that has another toolstack, or another version of this program, Xen or DRBD.
fn check_same_software(here: &CheckedHost<'_>, peer: &CheckedHost<'_>, findings: &mut Findings) {
    let host = peer.host;
    let (theirs, ours) = (&peer.inventory.version, &here.inventory.version);
    if theirs != ours {
        let what = msg!("xen-migrate {}, here {}", theirs, ours);
        let advice = install_same_version("xen-migrate");
        findings.warn(host, "versions", what, [advice]);
    }
    let (theirs, ours) = (peer.inventory.toolstack, here.inventory.toolstack);
    if theirs != ours {
        let what = msg!("{} and {} cannot migrate to each other", theirs, ours);
        let advice = Advice::Do(msg!("Use the same toolstack on both hosts."));
        findings.fault(host, "versions", what, [advice]);
    }
    let (theirs, ours) = (&peer.health.xen, &here.health.xen);
    if is_older_xen(theirs, ours) || is_older_xen(ours, theirs) {
        let what = msg!(
            "Xen {}, here {}: no migration to the older one",
            theirs,
            ours
        );
        findings.warn(host, "versions", what, [install_same_version("Xen")]);
    }
    if peer.health.major_version != here.health.major_version {
        let (theirs, ours) = (drbd_version(peer), drbd_version(here));
        let what = msg!("DRBD {}, here {}", theirs, ours);
        findings.warn(host, "versions", what, [install_same_version("DRBD")]);
    }
}

fn install_same_version(what: &str) -> Advice {
    Advice::Do(msg!("Install the same version of {} on both hosts.", what))
}
