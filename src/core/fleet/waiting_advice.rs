//! Which `Fix` has to wait for a disk job or a missing host. Those are problems of hosts, with their
//! own advice. Among the problems of one domU, `order.rs` chooses.

use super::problem::Problem;
use super::{Domu, DomuOnHost, Location};

impl Domu<'_> {
    pub(super) fn must_advice_wait(&self, on: &DomuOnHost<'_>, problem: &Problem) -> bool {
        match problem {
            Problem::MissedStop(_) => {
                let is_unseen = matches!(
                    self.location,
                    Location::Unknown(_) | Location::ByStateFile(_)
                );
                // A host without its disks takes no mark.
                let is_moving = on.disks.is_empty() && self.has_unfinished_disk_job();
                is_moving || (is_unseen && !self.may_only_be_on_dead_hosts())
            }
            Problem::StandAlone => self.is_disconnected_by_move(on),
            _ => false,
        }
    }

    fn is_disconnected_by_move(&self, on: &DomuOnHost<'_>) -> bool {
        let hosts = self.fleet.map_or(Vec::new(), |it| it.inventories());
        let Some(own) = hosts.iter().find(|it| it.host == *on.host) else {
            return false;
        };
        let mut disks = on.disks.iter().filter(|it| it.replica.is_standalone());
        disks.all(|disk| own.awaits_new_replica(disk.name(), &hosts))
    }

    fn has_unfinished_disk_job(&self) -> bool {
        let hosts = self.fleet.map_or(Vec::new(), |it| it.inventories());
        let mut disks = self.disks();
        disks.any(|disk| hosts.iter().any(|it| it.has_unfinished_job(disk.name())))
    }
}
