//! The checks of the gate for what DRBD cannot know. Each can forbid a start that DRBD allows:
//!
//! * [`objection`]: another host has the domU, is working on it, or has seen it shut down. The
//!   other hosts are asked before a start, and answer with their views of the domU.
//! * [`stopped_on_purpose`]: `xen-migrate stop` has stopped it, here or on another host.
//! * [`unknown_records`]: a host has answered, but in a version that cannot tell either.
//!
//! Each returns `None` if it has nothing against the start, and otherwise the gate's decision:
//! `Wait` is checked again later, `Fault` needs the operator, and `LeftAlone` leaves the domU alone.

use crate::core::placement::DesiredState;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::ToMessage;
use crate::core::report::names::HostName;
use crate::core::report::xen::{Domain, ShutdownReason};
use crate::core::start::{Decision, NoStartReason, StartCause, StartFacts};
use crate::core::storage::own_resources_of;
use crate::core::view::DomuView;
use crate::msg;

/// The decision that the answers of other hosts force, if any. A host that did not answer forbids
/// nothing: DRBD alone decides then.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Decision> {
    // In a cold move the guest has run until a moment ago. A domain of the same name on another
    // host did not keep it from running, and must not keep it down now. The host that starts it
    // again claims every disk that it has used, so DRBD decides.
    if facts.cause.is_cold_move() {
        return None;
    }
    // For a domU that is only on shared resources, the gate has checked the answers already, in
    // `shared::found_elsewhere`.
    if !facts.is_shared_only()
        && let Some(decision) = domain_on_other_host(facts)
            .or_else(|| migration_on_other_host(facts))
            .or_else(|| start_on_other_host(facts))
    {
        return Some(decision);
    }
    if let Some(host) = &facts.answers.name_taken_by {
        return Some(name_taken(facts, host));
    }
    // A shutdown at its home holds back only the daemon, for whose start nobody has asked since.
    if facts.cause == StartCause::DaemonRetry {
        return shut_down_at_home(&facts.answers.views);
    }
    None
}

/// The decision if a host has an unsupported version. It is alive, and may run the domU on other disks
/// or keep it off. A domU that has run here until now is exempt. So is one that a cluster places, and a
/// failover decides by itself.
pub(super) fn unknown_records(facts: &StartFacts<'_>) -> Option<Decision> {
    let why = facts.answers.unsupported_hosts.first()?;
    let must_know = facts.cause.is_automatic() || facts.cause == StartCause::Operator;
    must_know.then(|| Decision::wait(why.clone()))
}

/// For an automatic start this is a fault, so that the domU does not start either when the other
/// guest is removed.
fn name_taken(facts: &StartFacts<'_>, host: &HostName) -> Decision {
    let domu = facts.domu;
    let what = msg!(
        "{} has started a domU of this name meanwhile, on other disks, as after a restore",
        host
    );
    if facts.cause == StartCause::Operator {
        let failover = Advice::failover_despite_namesake(host, domu);
        return Decision::Wait(Note::new(what, [failover]));
    }
    let advice = [
        Advice::Do(msg!(
            "To keep that one, remove the config and the entry here."
        )),
        Advice::Do(msg!(
            "To keep this one, stop that one, and then run here: {}",
            OwnCommand::Start(domu)
        )),
    ];
    Decision::Fault(Note::new(what, advice).to_message())
}

/// The decision if another host has a domain of the domU.
fn domain_on_other_host(facts: &StartFacts<'_>) -> Option<Decision> {
    for there in &facts.answers.views {
        let Some(found) = there.domains.iter().find(|found| may_run(&found.domain)) else {
            continue;
        };
        let state = found.domain.state.to_message();
        if !has_other_disks(facts, there) {
            return Some(Decision::wait(msg!("it is {} on {}", state, there.host)));
        }
        // The guest uses other disks there, so DRBD would not prevent a start here. If the daemon
        // waited, it would start the domU from the old disks in the moment when the guest reboots
        // there and has no domain. So this is a fault.
        let what = msg!("it is {} on {}, with other disks", state, there.host);
        let advice = Advice::Do(msg!(
            "If it is the same domU, make its config the same on both hosts. Otherwise rename one."
        ));
        return Some(Decision::Fault(Note::new(what, [advice]).to_message()));
    }
    None
}

/// The decision if another host is migrating the domU. In the middle of a cold move no host has a
/// domain or uses the disks, so only the state file and the lock show it.
fn migration_on_other_host(facts: &StartFacts<'_>) -> Option<Decision> {
    let mut others = facts.answers.views.iter();
    let there =
        others.find(|there| there.has_migration_in_flight() && there.lock_holder().is_some())?;
    Some(Decision::wait(msg!("{} is migrating it", there.host)))
}

/// The decision if another host may be starting the domU at this moment, from other disks. If the
/// two hosts have a disk in common, DRBD chooses between them instead.
///
/// Each host locks the domU before it asks the others. So of two hosts that start it together, at
/// least one sees the lock of the other.
fn start_on_other_host(facts: &StartFacts<'_>) -> Option<Decision> {
    let mut others = facts.answers.views.iter();
    let starting =
        others.find(|there| there.lock_holder().is_some() && has_other_disks(facts, there))?;
    let what = msg!("{} may be starting it, with other disks", starting.host);
    Some(Decision::wait(what))
}

/// The decision if the domU has run at its home, and has ended there without a migration. Somebody
/// may have shut it down on purpose, so the daemon must not start it here.
fn shut_down_at_home(others: &[DomuView]) -> Option<Decision> {
    let home = others.iter().find(|there| there.was_shut_down)?;
    let start = Advice::start_if_wanted(&home.domu);
    let note = Note::new(msg!("shut down on {}", home.host), [start]);
    // Without a stop mark, nothing says that it is meant to be down.
    Some(NoStartReason::unhealthy(note).keep_stopped())
}

/// Whether the guest runs, or may run again. Only a domain that is powered off or is being
/// destroyed has ended for good: one that is paused, suspended, rebooting or crashed may yet go on
/// or restart.
fn may_run(domain: &Domain) -> bool {
    !domain.state.dying && domain.state.shutdown != Some(ShutdownReason::Poweroff)
}

/// Whether the domU has disks on that host, and none of them is on a resource of its config here.
fn has_other_disks(facts: &StartFacts<'_>, there: &DomuView) -> bool {
    let resources_here = own_resources_of(facts.disks);
    let resources_there = own_resources_of(&there.disks);
    there.disks.known().is_some_and(|disks| !disks.is_empty())
        && !resources_there
            .iter()
            .any(|name| resources_here.contains(name))
}

/// The decision about a domU that `xen-migrate stop` has stopped. If the mark cannot be read, it
/// may be that of a `stop`, so the start waits.
pub(super) fn stopped_on_purpose(facts: &StartFacts<'_>) -> Option<Decision> {
    // The mark holds back only the automatic starts: at boot, and by the daemon.
    if !facts.cause.is_automatic() {
        return None;
    }
    let note = |what| Note::new(what, [Advice::start_if_wanted(facts.domu)]);
    match &facts.placement.desired_state {
        // It is meant to be down, so nothing needs to be repaired.
        DesiredState::Off(mark) => {
            Some(NoStartReason::healthy(note(mark.describe())).keep_stopped())
        }
        DesiredState::Running => None,
        DesiredState::Unknown { why, .. } => Some(Decision::Wait(note(why.clone()))),
    }
}
