//! The one order of a domU's problems. `status` gives a command only for the first that has one,
//! because those of the others may be refused until it is solved, or become needless.
//!
//! A disk job or a missing host has its place in that order too, but its command is on the line of
//! a host.

use super::{DomuProblem, Problem};
use crate::core::drbd::Role;
use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::report::advice::Advice;
use std::mem::discriminant;

/// The most urgent comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    DataInDanger,
    UnfinishedMigration,
    DiskNotFree,
    Down,
    StateEntry,
    StopMark,
    Other,
    AwayFromHome,
}

impl DomuProblem {
    pub(crate) fn has_command(&self) -> bool {
        self.note.advice.iter().any(Advice::is_action)
    }
}

impl Domu<'_> {
    /// Its problems as `status` shows them. The same problem on several disks or hosts counts as
    /// one.
    pub(crate) fn problems_in_order(&self) -> Vec<DomuProblem> {
        let mut problems = self.problems();
        problems.sort_by_key(|found| found.problem.traits().urgency);
        let mut first = None;
        for found in problems.iter_mut().filter(|found| found.has_command()) {
            let kind = (found.problem.traits().urgency, discriminant(&found.problem));
            if *first.get_or_insert(kind) != kind {
                found.note.advice.clear();
                found.cause = None;
            }
        }
        problems
    }

    /// Whether a disk job, a migration or a missing host is in the way of a problem's command.
    pub(super) fn has_to_wait(&self, on: &DomuOnHost<'_>, problem: &Problem) -> bool {
        match problem {
            Problem::StandAlone => {
                // DRBD connects no third host beside two Primaries.
                self.is_disconnected_by_move(on)
                    || (self.is_third(on) && self.has_migration_with_two_primaries())
            }
            Problem::DrbdDown(_) | Problem::NotConnected { .. } => self
                .inventories()
                .iter()
                .any(|it| it.is_removing(&self.name)),
            // A host without its disks takes no mark.
            Problem::MissedStop if on.disks.is_empty() && self.has_unfinished_disk_job() => true,
            Problem::MissedStop => {
                matches!(
                    self.location,
                    Location::Unknown(_) | Location::ByStateFile(_)
                ) && !self.may_only_be_on_dead_hosts()
            }
            _ => false,
        }
    }

    /// Whether the domU has a problem that comes before the jobs on its disks.
    pub(crate) fn holds_up_disk_jobs(&self) -> bool {
        let mut problems = self.problems().into_iter();
        problems.any(|it| matches!(it.problem, Problem::OutOfSync(_)) && it.has_command())
    }

    fn has_migration_with_two_primaries(&self) -> bool {
        let mut replicas = self.disks().map(|disk| disk.replica);
        self.hosts.iter().any(DomuOnHost::has_unfinished_migration)
            && replicas.any(|it| it.role == Role::Primary && it.peer_is_primary())
    }

    pub(super) fn is_disconnected_by_move(&self, on: &DomuOnHost<'_>) -> bool {
        let hosts = self.inventories();
        let Some(own) = hosts.iter().find(|it| it.host == *on.host) else {
            return false;
        };
        let mut disks = on.disks.iter().filter(|it| it.replica.is_standalone());
        disks.all(|disk| own.awaits_new_replica(disk.name(), &hosts))
    }

    fn has_unfinished_disk_job(&self) -> bool {
        let hosts = self.inventories();
        let mut disks = self.disks();
        disks.any(|disk| hosts.iter().any(|it| it.has_unfinished_job(disk.name())))
    }
}
