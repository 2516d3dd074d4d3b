//! The one order of a domU's problems. `status` gives a command only for the first that has one,
//! because those of the others may be refused until it is solved, or become needless.

use super::problem::{DomuProblem, LinkFix, PrimaryFix, Problem};
use super::{Domu, Verdict};
use crate::core::words::advice::Advice;
use crate::core::words::diagnostic::Severity;
use std::mem::discriminant;

/// The most urgent comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    DataInDanger,
    UnfinishedMigration,
    DiskNotFree,
    Down,
    StateEntry,
    StopMark,
    Other,
    AwayFromHome,
}

impl Problem {
    fn urgency(&self) -> Urgency {
        match self {
            Problem::VisitorGone(_)
            | Problem::CleanupPending {
                waits_for: Some(_), ..
            } => Urgency::StateEntry,
            Problem::PeerNotNotified(_)
            | Problem::NoUplink { .. }
            | Problem::NotConnected {
                fix: LinkFix::RepairLink | LinkFix::Rebuild(..) | LinkFix::Nothing,
                ..
            } => Urgency::Other,
            Problem::NotConnected { .. } => Urgency::Down,
            // The `recover` of a pending cleanup demotes it too, and tells if it is held open.
            Problem::DualPrimary(_, PrimaryFix::DemoteHere) => Urgency::DiskNotFree,
            Problem::LockHolderSuspended(..) => Urgency::UnfinishedMigration,
            Problem::MissedStop(_)
            | Problem::MissedStart { .. }
            | Problem::DamagedStopMark(..)
            | Problem::RunningButKeptOff => Urgency::StopMark,
            Problem::StartedElsewhere | Problem::RehomedWhileAway { .. } => Urgency::AwayFromHome,
            // These are critical even while the domU runs.
            _ if self.severity(Verdict::Running) == Severity::Critical => Urgency::DataInDanger,
            _ if self.needs_recover() => Urgency::UnfinishedMigration,
            Problem::DrbdDown(_)
            | Problem::DiskLate(..)
            | Problem::PrimaryWithoutDomu(..)
            | Problem::DiskUsedBy(..) => Urgency::DiskNotFree,
            _ if self.tells_of_outage() => Urgency::Down,
            _ => Urgency::Other,
        }
    }
}

impl DomuProblem {
    pub(crate) fn has_command(&self) -> bool {
        self.advice().iter().any(Advice::is_action)
    }
}

impl Domu<'_> {
    /// Its problems as `status` shows them. The same problem on several disks or hosts counts as
    /// one.
    pub(crate) fn problems_in_order(&self) -> Vec<DomuProblem> {
        let mut problems = self.problems();
        problems.sort_by_key(|found| found.problem.urgency());
        let mut first = None;
        for found in problems.iter_mut().filter(|found| found.has_command()) {
            let kind = (found.problem.urgency(), discriminant(&found.problem));
            found.is_deferred = *first.get_or_insert(kind) != kind;
        }
        problems
    }
}
