//! Two checks of the gate, which can forbid a start that DRBD allows. [`objection`] reads the
//! snapshots that other hosts have sent of the domU, and [`stopped_on_purpose`] the mark of
//! `xen-migrate stop`.
//!
//! Each returns `None` if it has nothing against the start, and otherwise the gate's decision:
//! `Wait` is checked again later, `Fault` needs the operator, and `Ignored` leaves the domU alone.

use crate::core::advice::Note;
use crate::core::advice::{self, Advice};
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::names::ResourceName;
use crate::core::placement::DesiredState;
use crate::core::snapshot::{DomuSnapshot, resources_of};
use crate::core::start::Decision;
use crate::core::start::NoStartReason;
use crate::core::start::how_to_start::{DownDomu, WhyDown, how_to_start};
use crate::core::start::{StartCause, StartFacts};
use crate::core::xen::{Domain, ShutdownReason};
use crate::msg;

/// The decision that the answers of other hosts force, if any. A host that did not answer forbids
/// nothing: DRBD alone decides then.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Decision> {
    // The answers do not count in a cold move. The guest has just run, and both ends claim every
    // disk that it has used, so DRBD decides. A domain of the same name on another host did not
    // keep the guest from running before, and must not keep it down now.
    if facts.cause.is_cold_move() {
        return None;
    }
    let others = &facts.answers.snapshots;
    // For a domU that is only on shared resources, the gate has checked the answers already, in
    // `shared::found_elsewhere`.
    if !facts.is_shared_only()
        && let Some(decision) = domu_on_other_host(&resources_of(facts.disks), others)
    {
        return Some(decision);
    }
    if facts.cause == StartCause::DaemonRetry {
        return shut_down_at_home(others);
    }
    None
}

/// The decision if another host has a domain of the domU, migrates it, or may be starting it.
/// `resources_here` are those in its config on this host.
fn domu_on_other_host(
    resources_here: &[&ResourceName],
    others: &[DomuSnapshot],
) -> Option<Decision> {
    for there in others {
        let Some(found) = there.domains.iter().find(|found| may_run(&found.domain)) else {
            continue;
        };
        let state = found.domain.state.to_message();
        if !has_other_disks(resources_here, there) {
            return Some(Decision::wait(msg!("it is {} on {}", state, there.host)));
        }
        // This is a fault, and no reason to wait. A daemon that waited would start the domU from
        // the old disks as soon as it reboots there.
        let what = msg!("it is {} on {}, with other disks", state, there.host);
        let advice = Advice::Do(msg!("Make its config the same on both hosts."));
        return Some(Decision::Fault(msg!(
            "{}{}",
            what,
            advice::indented_lines(&[advice])
        )));
    }
    // In the middle of a cold move, no host has the domU or its disks. Only the state file and the
    // lock show it.
    if let Some(there) = others
        .iter()
        .find(|there| there.has_migration_in_flight() && there.lock_holder().is_some())
    {
        return Some(Decision::wait(msg!("{} is migrating it", there.host)));
    }
    // Each host locks the domU before it asks, so of two that start it together, at least one sees
    // the other. If they have a disk in common, DRBD chooses between them.
    if let Some(starting) = others
        .iter()
        .find(|there| there.lock_holder().is_some() && has_other_disks(resources_here, there))
    {
        let what = msg!("{} may be starting it, with other disks", starting.host);
        return Some(Decision::wait(what));
    }
    None
}

/// The decision about a domU that `xen-migrate stop` has stopped. If the mark cannot be read, it
/// may be that of a `stop`, so the start waits.
pub(super) fn stopped_on_purpose(facts: &StartFacts<'_>) -> Option<Decision> {
    if !facts.cause.is_blocked_by_stop_mark() {
        return None;
    }
    match &facts.placement.desired_state {
        DesiredState::Off(mark) => Some(Decision::Ignored(NoStartReason {
            evidence: note_with_start_advice(mark.describe(), facts.domu),
            is_healthy: true,
            is_stopped_on_purpose: true,
        })),
        DesiredState::Running => None,
        DesiredState::Unreadable { why, .. } => {
            let why = Message::plain(why.clone());
            Some(Decision::Wait(note_with_start_advice(why, facts.domu)))
        }
    }
}

/// The decision about a domU that somebody has shut down at its home. A daemon must not start it
/// elsewhere.
fn shut_down_at_home(others: &[DomuSnapshot]) -> Option<Decision> {
    let home = others.iter().find(|there| there.was_shut_down)?;
    Some(Decision::Ignored(NoStartReason {
        evidence: note_with_start_advice(msg!("shut down on {}", home.host), &home.domu),
        is_healthy: false,
        is_stopped_on_purpose: true,
    }))
}

fn note_with_start_advice(what: Message, domu: &DomuName) -> Note {
    let start = how_to_start(DownDomu::on_this_host(domu, WhyDown::MaybeOnPurpose));
    Note::new(what, [start])
}

/// Whether the guest runs, or can go on running.
fn may_run(domain: &Domain) -> bool {
    !domain.state.dying && domain.state.shutdown != Some(ShutdownReason::Poweroff)
}

/// Whether the domU has disks on that host, and none of them is on one of `resources_here`.
fn has_other_disks(resources_here: &[&ResourceName], there: &DomuSnapshot) -> bool {
    let resources_there = resources_of(&there.disks);
    there.disks.known().is_some_and(|disks| !disks.is_empty())
        && !resources_there
            .iter()
            .any(|name| resources_here.contains(name))
}
