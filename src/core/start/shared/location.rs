//! Finds out whether a domU is on another host, if it writes to no resource of its own.
//!
//! No role of DRBD tells where such a domU is. So the gate goes by the answers of the other hosts.

use crate::core::report::names::HostName;
use crate::core::start::{Decision, NoStartReason, StartFacts};
use crate::msg;

/// The decision if another host has said that it has the domU. If the domU runs or reboots there,
/// all is well. If it has a domain in any other state, even a dying one, the start waits.
pub(crate) fn found_elsewhere(facts: &StartFacts<'_>) -> Option<Decision> {
    for there in facts.answers.all_views() {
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

/// Whether `host` has answered, has neither the domU nor its lock, and has not sent it on.
pub(crate) fn is_stopped_on(facts: &StartFacts<'_>, host: &HostName) -> bool {
    found_elsewhere(facts).is_none()
        && facts.answers.views.iter().any(|there| {
            there.host == *host && there.migrated_to().is_none() && there.lock_holder().is_none()
        })
}
