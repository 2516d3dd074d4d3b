//! How long a host waits before it fences another.
//!
//! When a pair without a qdevice splits, each host is told to switch the other off. They cannot talk
//! then, so each takes its turn from its place in corosync.conf and from its own disks:
//!
//! | Its data | First host | Second host |
//! | --- | --- | --- |
//! | current | turn 0 | turn 1 |
//! | doubtful | turn 2 | turn 3 |
//! | old | never | never |
//!
//! Whatever they find, they never have the same turn.

use crate::core::cluster::attributes::NodeAttributes;
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::HostName;
use crate::msg;
use std::time::Duration;

/// Enough for a switch that takes several seconds.
const TURN: Duration = Duration::from_secs(15);

/// After a failure, the attempts of the two hosts no longer begin together. The network may also
/// just be back, and Corosync needs time to merge. Doubtful data always waits in these steps, in case
/// the other host has had a failure.
const SLOW_TURN: Duration = Duration::from_secs(45);

const FIRST_DOUBTFUL_TURN: u32 = 2;

/// What a host of a pair could go on with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnData {
    Current,
    /// Only some of its disks are current, or it cannot tell. If the other host is dead, the domUs
    /// on those still need the fence.
    Doubtful,
    Old,
}

impl OwnData {
    pub(crate) fn judge(
        us: &HostName,
        resources: &[ResourceConfig],
        replicas: &[Replica],
        attributes: &NodeAttributes,
    ) -> OwnData {
        let (mut has_current, mut has_old) = (false, false);
        for ResourceConfig { resource, .. } in resources {
            let is_recorded_old = attributes.why_old(us, resource).is_some();
            let mut up = replicas.iter().filter(|it| it.is_up());
            match up.find(|it| it.resource == *resource) {
                Some(replica) if !replica.is_up_to_date() => has_old = true,
                // The data of a Primary has been chosen since the attribute was written.
                Some(replica) if replica.role == Role::Primary || !is_recorded_old => {
                    has_current = true
                }
                // Without an attribute, a resource that is down is not in use on the other host either.
                _ => has_old |= is_recorded_old,
            }
        }
        match (has_current, has_old) {
            (true, false) => OwnData::Current,
            (false, true) => OwnData::Old,
            _ => OwnData::Doubtful,
        }
    }

    pub(crate) fn check_may_win_against(self, other: &HostName) -> Result<(), Failure> {
        if self != OwnData::Old {
            return Ok(());
        }
        let text = msg!(
            "{} may have the only current data, so it is not switched off.",
            other
        );
        Err(Failure::new(Exit::Refused, text))
    }

    pub(crate) fn turn(self, is_first_host: bool) -> u32 {
        let first_turn = if self == OwnData::Current {
            0
        } else {
            FIRST_DOUBTFUL_TURN
        };
        first_turn + u32::from(!is_first_host)
    }
}

/// The time from the answers of the switches to the order. `turn` is 0 where only one side can have
/// a quorum.
pub(crate) fn wait(turn: u32, follows_failure: bool) -> Duration {
    if follows_failure || turn >= FIRST_DOUBTFUL_TURN {
        SLOW_TURN * (turn + 1)
    } else {
        TURN * turn
    }
}

#[cfg(test)]
mod tests {
    use super::OwnData::{Current, Doubtful};
    use super::*;

    fn seconds(data: OwnData, is_first_host: bool, follows_failure: bool) -> u64 {
        wait(data.turn(is_first_host), follows_failure).as_secs()
    }

    #[test]
    fn a_failure_does_not_cost_current_data_its_lead() {
        assert!(seconds(Current, false, true) + 15 <= seconds(Doubtful, true, false));
    }

    #[test]
    fn current_data_waits_one_turn_at_most() {
        assert_eq!(seconds(Current, true, false), 0);
        assert_eq!(seconds(Current, false, false), 15);
    }

    #[test]
    fn the_better_data_leads_and_else_the_first_host() {
        for follows_failure in [false, true] {
            let order = [
                (Current, true),
                (Current, false),
                (Doubtful, true),
                (Doubtful, false),
            ];
            let waits = order.map(|(data, is_first)| seconds(data, is_first, follows_failure));
            assert!(waits.is_sorted_by(|a, b| a + 15 <= *b), "{waits:?}");
        }
    }
}
