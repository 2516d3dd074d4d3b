//! How urgent a problem is, in the terms of monitoring systems.

use super::problem::{LinkFix, Problem};
use super::state_column::DomuState;

/// The least urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    Ok,
    /// Every domU does its work, and something needs attention.
    Warning,
    /// Something could not be looked at.
    Unknown,
    /// A domU is down, or its data is in danger.
    Critical,
}

impl DomuState {
    /// Whether the domU does not run, or nothing shows that it does. That may be meant, as with a
    /// retired domU.
    fn may_be_down(&self) -> bool {
        matches!(
            self,
            DomuState::Halted(_)
                | DomuState::Interrupted
                | DomuState::Stopped
                | DomuState::Unreachable
                | DomuState::Unknown
                | DomuState::NotFound
        )
    }
}

impl Problem {
    /// `state`: that of its domU. Every problem of a domU that may be down is critical.
    pub(crate) fn severity(&self, state: &DomuState) -> Severity {
        match self {
            Problem::Unseen(_) => Severity::Unknown,
            // The next look tells whether a migration has only ended between two answers.
            Problem::SeenTwiceWhileMigrating(_) => Severity::Warning,
            Problem::RunningTwice(_)
            | Problem::ProbablyRunningTwice(_)
            | Problem::MayRunTwice(_)
            | Problem::DualPrimary(..)
            | Problem::StandAlone
            | Problem::GenerationsDiffer(_)
            | Problem::SharedSplit(_)
            | Problem::SecondWriter(..)
            | Problem::WithoutDisk(_)
            | Problem::NoDiskLeft(_)
            | Problem::NoDiskReached(..)
            | Problem::ResyncSourceLost(_)
            | Problem::OnlyDiskAway(..)
            | Problem::OnlyOlderDisk(..)
            | Problem::NoQuorum { .. }
            | Problem::Suspended(..)
            | Problem::NoUplink {
                is_cut_off: true, ..
            }
            | Problem::NotConnected {
                fix: LinkFix::Failover,
                ..
            } => Severity::Critical,
            _ if state.may_be_down() => Severity::Critical,
            _ => Severity::Warning,
        }
    }
}
