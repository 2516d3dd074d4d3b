//! Turns the problems of a domU into [`Diagnostic`]s for monitoring, and decides how urgent each
//! one is: a warning, critical, or unknown.

use super::location::Domu;
use super::problem::{DomuProblem, LinkEffect, Problem};
use super::state_column::DomuState;
use super::verdict::Verdict;
use crate::core::words::advice::Note;
use crate::core::words::command::OwnCommand;
use crate::core::words::diagnostic::{Diagnostic, Severity, Subject};
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName};
use crate::msg;

impl Problem {
    /// How urgent the problem is, given the `verdict` on its domU. Those that endanger data are
    /// always critical, and any other is critical if the domU is down.
    pub(crate) fn severity(&self, verdict: Verdict) -> Severity {
        match self {
            Problem::ReadError(_) => Severity::Unknown,
            // The hosts answer at different moments, so a migration that ends in between shows the
            // domU on both. The next check tells whether it really runs twice.
            Problem::SeenTwiceWhileMigrating(_) => Severity::Warning,
            Problem::RunningTwice(_)
            | Problem::ProbablyRunningTwice(_)
            | Problem::MayRunTwice(_)
            | Problem::DualPrimary(..)
            | Problem::StandAlone
            | Problem::GenerationsDiffer(_)
            | Problem::SharedSplit(_)
            | Problem::SecondWriter(..)
            | Problem::RunningOnSecondary(_)
            | Problem::NoDiskLeft(_)
            | Problem::NoDiskReached(..)
            | Problem::ResyncSourceLost(_)
            | Problem::OnlyDiskDisconnected(..)
            | Problem::OnlyOlderDisk { .. }
            | Problem::NoUplink {
                is_cut_off: true, ..
            } => Severity::Critical,
            _ if verdict == Verdict::Down => Severity::Critical,
            _ => Severity::Warning,
        }
    }

    /// Whether its words say that the domU is not doing its work.
    pub(crate) fn tells_of_outage(&self) -> bool {
        self.is_only_a_stop()
            || matches!(
                self,
                Problem::StoppedWithOlderDisk { .. }
                    | Problem::StoppedOnOldData(_)
                    | Problem::Interrupted(..)
                    | Problem::Crashed(_)
                    | Problem::Paused
                    | Problem::PausedAndMayRunElsewhere
                    | Problem::PausedAndCutOff
                    | Problem::DomainSuspended
                    | Problem::NoQuorum { .. }
                    | Problem::IoSuspended(..)
                    | Problem::NoDiskLeft(_)
                    | Problem::NoDiskReached(..)
                    | Problem::OnlyOlderDisk { .. }
                    | Problem::OnlyDiskDisconnected(..)
                    | Problem::ResyncSourceLost(_)
                    | Problem::NotConnected {
                        effect: LinkEffect::NotAtHome,
                        ..
                    }
            )
    }
}

impl DomuProblem {
    /// The problem as a [`Diagnostic`]. `verdict` is that on its domU, and `reader` is the host on
    /// which it is printed.
    pub(crate) fn diagnostic(&self, verdict: Verdict, reader: &HostName) -> Diagnostic {
        // The split brain of a shared resource affects every domU on it, so its subject is DRBD
        // and not this domU.
        let subject = match self.problem {
            Problem::SharedSplit(_) => Subject::Drbd,
            _ => Subject::Domu(self.domu.clone()),
        };
        Diagnostic::new(subject, self.problem.severity(verdict), self.note(reader))
    }
}

impl DomuState {
    /// The verdict on a guest that is down, in words.
    pub(crate) fn alarm(&self, domu: &DomuName) -> Diagnostic {
        let note = match self {
            DomuState::Unreachable => Note::from(Message::plain("host unreachable")),
            DomuState::Stopped => {
                let stop = OwnCommand::Stop(domu).as_fix_if(msg!("it should be off"));
                Note::new(self.cell().text, [stop])
            }
            DomuState::NotFound => Note::from(self.cell().text),
            DomuState::Halted(state) => Note::from(msg!("not running ({})", state.to_message())),
            _ => Note::from(msg!("may be down ({})", self.cell().text)),
        };
        Diagnostic::new(domu, Severity::Critical, note)
    }
}

impl Domu<'_> {
    /// Whether the domU is down, or its data is in danger.
    pub(crate) fn is_critical(&self) -> bool {
        let verdict = self.verdict();
        let mut problems = self.problems().into_iter();
        verdict == Verdict::Down
            || problems.any(|found| found.problem.severity(verdict) == Severity::Critical)
    }
}
