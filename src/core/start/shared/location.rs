//! Finds out whether a domU is on another host, if it writes to no resource of its own.
//!
//! No role of DRBD tells where such a domU is. So the gate goes by the answers of the other hosts,
//! and by the state file.

use super::links_of_shared_resources;
use crate::core::report::advice::{Advice, Note};
use crate::core::start::{Decision, NoStartReason, StartFacts};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::msg;

/// The decision if another host has said that it has the domU. If the domU runs or reboots there,
/// all is well. If it has a domain in any other state, even a dying one, the start waits.
pub(crate) fn found_elsewhere(facts: &StartFacts<'_>) -> Option<Decision> {
    for there in facts.answers.all_snapshots() {
        if there.running_domain().is_some() || there.is_rebooting {
            let reason = NoStartReason::healthy(msg!("running on {}", there.host));
            return Some(Decision::LeftAlone(reason));
        }
        if let Some(found) = there.domains.first() {
            let state = found.domain.state.to_message();
            return Some(Decision::wait(msg!("it is {} on {}", state, there.host)));
        }
    }
    None
}

/// The reason to leave a domU alone that the state file has on another host. Only the answer of
/// that host can contradict it.
pub(crate) fn migrated_reason(facts: &StartFacts<'_>, entry: &StateEntry) -> NoStartReason {
    let (domu, host) = (facts.domu, &entry.host);
    let answers = &facts.answers.snapshots;
    // That host has answered, and has neither the domU nor its lock, and has not sent it on.
    let is_stopped = found_elsewhere(facts).is_none()
        && answers.iter().any(|there| {
            there.host == *host && there.migrated_to().is_none() && there.lock_holder().is_none()
        });
    if is_stopped {
        return NoStartReason::unhealthy(facts.stopped_away_note(entry));
    }
    let mut shared_links = links_of_shared_resources(facts).into_iter();
    let is_cut_off = shared_links.any(|link| !link.is_connected() && link.may_lead_to(host));
    // If DRBD has lost that host, it may have died with the domU.
    let may_have_died = entry.state == MigrationState::Away && is_cut_off;
    let advice = may_have_died.then(|| Advice::failover_if_dead(host, domu));
    NoStartReason::healthy(Note::new(msg!("on {}", host), advice))
}
