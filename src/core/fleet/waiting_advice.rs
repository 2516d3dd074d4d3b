//! Which advice has to wait, because its command is refused until other work on the domU has ended.
//! That work is a problem of its own, with its own advice.

use super::problem::{LinkFix, Problem};
use super::{DiskOnHost, Domu, DomuOnHost, Location};
use crate::core::stored::status_file::StateEntry;
use crate::core::words::names::ResourceName;

impl Domu<'_> {
    pub(super) fn must_advice_wait(&self, on: &DomuOnHost<'_>, problem: &Problem) -> bool {
        match problem {
            Problem::StartedElsewhere => {
                on.exclusive_disks().any(DiskOnHost::has_failed) || self.has_unfinished_work()
            }
            Problem::MissedStop(_) => {
                let is_unseen = matches!(
                    self.location,
                    Location::Unknown(_) | Location::ByStateFile(_)
                );
                // A host without its disks takes no mark.
                let is_moving = on.disks.is_empty() && self.has_unfinished_work();
                is_moving
                    || self.is_migration_unfinished()
                    || (is_unseen && !self.may_only_be_on_dead_hosts())
            }
            Problem::RunningButKeptOff
            | Problem::MissedStart { .. }
            | Problem::DamagedStopMark(..) => self.is_migration_unfinished(),
            Problem::NotConnected {
                fix: LinkFix::Rebuild(name, _),
                ..
            } => self.has_disk_job(name),
            Problem::StandAlone => self.is_disconnected_by_move(on),
            _ => false,
        }
    }

    /// Whether nothing is wrong with it but, at most, its place.
    pub(super) fn seems_ready_to_migrate(&self) -> bool {
        let mut problems = self.problems().into_iter();
        problems.all(|it| it.problem == Problem::StartedElsewhere) && !self.has_unfinished_work()
    }

    fn is_disconnected_by_move(&self, on: &DomuOnHost<'_>) -> bool {
        let hosts = self.fleet.map_or(Vec::new(), |it| it.inventories());
        let Some(own) = hosts.iter().find(|it| it.host == *on.host) else {
            return false;
        };
        let mut disks = on.disks.iter().filter(|it| it.replica.is_standalone());
        disks.all(|disk| own.awaits_new_replica(disk.name(), &hosts))
    }

    /// `stop` and `start` wait for its cleanup too.
    fn is_migration_unfinished(&self) -> bool {
        self.is_in_migration() || self.state_entries().any(StateEntry::is_unfinished)
    }

    fn has_unfinished_work(&self) -> bool {
        self.state_entries().any(StateEntry::is_unfinished)
            || self.disks().any(|disk| self.has_disk_job(disk.name()))
    }

    fn has_disk_job(&self, name: &ResourceName) -> bool {
        let holders = self.hosts.iter().filter(|on| on.disk(name).is_some());
        holders
            .filter_map(|on| self.fleet?.inventory_of(on.host))
            .any(|inventory| inventory.has_unfinished_job(name))
    }
}
