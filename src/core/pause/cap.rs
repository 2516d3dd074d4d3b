//! The cap of Xen's scheduler: how much of one processor a domain may use, in percent. 0 is no cap.

use serde::{Deserialize, Serialize};

/// The schedulers that have caps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scheduler {
    Credit2,
    Credit,
}

/// What a migration has done to the cap of a domU, or is about to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CapRecord {
    pub scheduler: Scheduler,
    /// The cap that it had before.
    pub own: u32,
    /// The last caps that the migration may have set. Any other was set by the operator since.
    pub ours: Vec<u32>,
    /// The id of the domain that was slowed.
    #[serde(default)]
    pub id: u32,
    /// The domain has got its own cap back.
    #[serde(default)]
    pub is_lifted: bool,
}

impl CapRecord {
    pub(crate) fn is_left(&self, id: u32, cap: u32) -> bool {
        !(self.is_lifted && self.id == id) && cap != self.own && self.ours.contains(&cap)
    }

    /// Before this cap is set. A guest that is rebooting may take one of the two before it along.
    pub(crate) fn announce(&mut self, cap: u32) {
        self.ours.drain(..self.ours.len().saturating_sub(2));
        self.ours.push(cap);
    }

    /// The cap that leaves the guest so many percent of its speed, and the share that this is.
    pub(crate) fn cap_for(&self, percent: u32) -> (u32, f64) {
        // A cap of several processors may not hold back the one that writes.
        let full = if self.own == 0 {
            100
        } else {
            self.own.min(100)
        };
        let cap = (full * percent / 100).max(1);
        (cap, f64::from(cap) / f64::from(full))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cap_is_never_above_the_guests_own_and_never_none() {
        for (own, percent, cap) in [(0, 38, 38), (40, 50, 20), (40, 1, 1), (400, 100, 100)] {
            let record = CapRecord {
                scheduler: Scheduler::Credit2,
                own,
                ours: vec![],
                id: 1,
                is_lifted: false,
            };
            assert_eq!(record.cap_for(percent).0, cap);
        }
    }
}
