//! Which `Fix` has to wait, because its command is refused until other work on the domU has ended.
//! That work is a problem of its own, with its own advice. An `If` never waits: its refusal names
//! the next step.

use super::problem::Problem;
use super::{Domu, DomuOnHost, Location};
use crate::core::stored::status_file::StateEntry;

impl Domu<'_> {
    pub(super) fn must_advice_wait(&self, on: &DomuOnHost<'_>, problem: &Problem) -> bool {
        match problem {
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
            Problem::MissedStart { is_running, .. } => {
                *is_running && self.is_migration_unfinished()
            }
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
        let hosts = self.fleet.map_or(Vec::new(), |it| it.inventories());
        let mut disks = self.disks();
        self.state_entries().any(StateEntry::is_unfinished)
            || disks.any(|disk| hosts.iter().any(|it| it.has_unfinished_job(disk.name())))
    }
}
