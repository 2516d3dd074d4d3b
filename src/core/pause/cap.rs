//! Calculates the caps with which a migration slows a guest, and records them so that the guest's
//! own cap can be restored. A cap of Xen's scheduler is how much of one processor a domain may use,
//! in percent. 0 is no cap.
//!
//! `host/act/cap.rs` sets the caps, and saves the [`CapRecord`] in a file before each change.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The schedulers that have caps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scheduler {
    Credit2,
    Credit,
}

/// How many seconds the credit scheduler can stall a vCPU with a cap of 1 %. It parks a vCPU until
/// that has repaid up to 30 ms, which takes 3 s at 1 % of a CPU (`csched_acct`). Real Xen took up
/// to a tenth longer.
const CREDIT_STALL_AT_ONE_PERCENT: f64 = 3.5;

/// By default, credit2 hands out a capped domain's CPU time anew every 10 ms, in slices of at least
/// 500 µs. With this cap for each vCPU, there is a slice for every one of them each time.
const CREDIT2_FAIR_PERCENT: f64 = 5.0;

/// Below this cap for each vCPU, credit2 starved some of them for many seconds on real Xen.
const CREDIT2_LEAST_PERCENT: f64 = 2.0;

impl Scheduler {
    /// The lowest cap at which no vCPU stands still for longer than `limit`, even if all are busy.
    /// The measurements are in `tests/real/README.md`.
    pub(crate) fn lowest_cap(self, vcpus: u32, limit: Duration) -> u32 {
        // A stall gets shorter in proportion as the cap gets higher.
        let under_credit = CREDIT_STALL_AT_ONE_PERCENT / limit.as_secs_f64();
        let per_vcpu = match self {
            Scheduler::Credit => under_credit,
            // A single vCPU gets every turn, so it waits for 50 ms at most.
            Scheduler::Credit2 if vcpus <= 1 => 1.0,
            // Credit2 was measured to stall no longer than credit, until it starves vCPUs. So the
            // same cap will do, but not one that starves, and none above the fair one is needed.
            Scheduler::Credit2 => under_credit.clamp(CREDIT2_LEAST_PERCENT, CREDIT2_FAIR_PERCENT),
        };
        (per_vcpu * f64::from(vcpus.max(1))).ceil() as u32
    }
}

/// A cap that slows a guest.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Slowdown {
    pub cap: u32,
    /// The share of its speed that the guest keeps with this cap, from 0 to 1.
    pub speed_share: f64,
    /// The speed that it would keep at the lowest cap allowed. This one is in percent, like the
    /// speeds that the pause controller asks for, to which it is the lower limit.
    pub least_percent: u32,
}

/// What a migration has done to the cap of a domU, or is about to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CapRecord {
    pub scheduler: Scheduler,
    /// The cap that it had before.
    #[serde(rename = "own")]
    pub original_cap: u32,
    /// The last caps that the migration may have set. Any other cap was set by the operator since.
    #[serde(rename = "ours")]
    pub migration_caps: Vec<u32>,
    /// The id of the domain that was slowed.
    #[serde(default)]
    pub id: u32,
    /// The domain has got its own cap back.
    #[serde(default)]
    pub is_lifted: bool,
}

impl CapRecord {
    /// Whether `cap`, which the domain `id` has now, was left behind by the migration.
    ///
    /// A guest that reboots gets a new id, and takes its cap along. So the new domain can have the
    /// migration's cap although that was lifted from the old one.
    pub(crate) fn is_leftover_cap(&self, id: u32, cap: u32) -> bool {
        let has_own_cap_back = self.is_lifted && self.id == id;
        !has_own_cap_back && cap != self.original_cap && self.migration_caps.contains(&cap)
    }

    /// Records a cap before it is set. A guest that is rebooting may take an earlier cap along to its
    /// new domain. So the last two stay in the record, and are still recognised as the migration's.
    pub(crate) fn record_next_cap(&mut self, cap: u32) {
        let too_old = self.migration_caps.len().saturating_sub(2);
        self.migration_caps.drain(..too_old);
        self.migration_caps.push(cap);
    }

    /// The cap that leaves the guest `percent` of its speed, from 0 to 100. It is raised to
    /// `lowest_cap` if need be, but never above the guest's own cap.
    pub(crate) fn slowdown(&self, percent: u32, lowest_cap: u32) -> Slowdown {
        // 0 means that the guest has no cap of its own.
        let own_cap = if self.original_cap == 0 {
            u32::MAX
        } else {
            self.original_cap
        };
        // Full speed counts as one processor at most. A cap above 100 might not slow the one vCPU
        // that writes to the memory.
        let full_speed = own_cap.min(100);
        let lowest_cap = lowest_cap.clamp(1, own_cap);
        let cap = (full_speed * percent / 100).max(lowest_cap);
        Slowdown {
            cap,
            speed_share: f64::from(cap.min(full_speed)) / f64::from(full_speed),
            least_percent: lowest_cap.min(full_speed) * 100 / full_speed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_own_cap(own: u32) -> CapRecord {
        CapRecord {
            scheduler: Scheduler::Credit2,
            original_cap: own,
            migration_caps: vec![],
            id: 1,
            is_lifted: false,
        }
    }

    #[test]
    fn a_cap_is_never_above_the_guests_own_and_never_none() {
        for (own, percent, cap) in [(0, 38, 38), (40, 50, 20), (40, 1, 1), (400, 100, 100)] {
            assert_eq!(with_own_cap(own).slowdown(percent, 1).cap, cap);
        }
        assert_eq!(with_own_cap(10).slowdown(2, 14).cap, 10);
    }

    #[test]
    fn a_guest_with_many_vcpus_may_keep_more_than_one_cpu() {
        let slowdown = with_own_cap(0).slowdown(2, 112);
        assert_eq!((slowdown.cap, slowdown.speed_share), (112, 1.0));
        assert_eq!(slowdown.least_percent, 100);
    }

    #[test]
    fn no_cap_is_allowed_that_has_stalled_real_xen_for_longer() {
        use Scheduler::{Credit, Credit2};
        // The scheduler, the vCPUs, the cap, and the longest stall in milliseconds.
        let measured = [
            (Credit, 2, 6, 1060),
            (Credit, 2, 2, 2810),
            (Credit, 4, 40, 290),
            (Credit, 4, 12, 990),
            (Credit, 4, 2, 4230),
            (Credit, 8, 40, 660),
            (Credit2, 2, 6, 150),
            (Credit2, 2, 2, 610),
            (Credit2, 4, 12, 240),
            (Credit2, 4, 6, 1240),
            (Credit2, 4, 2, 12_000),
            (Credit2, 8, 6, 6020),
        ];
        for (scheduler, vcpus, cap, stall) in measured {
            let lowest = scheduler.lowest_cap(vcpus, Duration::from_millis(stall));
            assert!(lowest > cap, "{scheduler:?}, {vcpus} vCPUs: {lowest}");
        }
    }
}
