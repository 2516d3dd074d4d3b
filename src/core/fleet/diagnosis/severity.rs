//! Turns the problems of a domU into [`Finding`]s for monitoring, and decides how urgent each
//! one is: a warning, critical, or unknown.

use super::{DomuProblem, DomuState, Problem, Verdict};
use crate::core::fleet::model::Domu;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

impl DomuProblem {
    /// The problem as a [`Finding`]. `verdict` is that on its domU, and `reader` is the host on
    /// which it is printed.
    pub(crate) fn finding(&self, verdict: Verdict, reader: &HostName) -> Finding {
        // The split brain of a shared resource affects every domU on it, so its subject is DRBD
        // and not this domU.
        let subject = match self.problem {
            Problem::SharedSplit(_) => Subject::Drbd,
            _ => Subject::Domu(self.domu.clone()),
        };
        let severity = match self.problem.traits().severity {
            Some(severity) => severity,
            None if verdict == Verdict::Down => Severity::Critical,
            None => Severity::Warning,
        };
        Finding::new(subject, (&self.problem).into(), severity, self.note(reader))
    }
}

impl DomuState {
    /// The verdict on a guest that is down, in words.
    pub(crate) fn alarm(&self, domu: &DomuName) -> Finding {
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
        Finding::critical(domu, "down", note)
    }
}

impl Domu<'_> {
    /// Whether the domU is down, or its data is in danger.
    pub(crate) fn is_critical(&self) -> bool {
        let mut problems = self.problems().into_iter();
        self.verdict() == Verdict::Down
            || problems.any(|found| found.problem.traits().severity == Some(Severity::Critical))
    }
}
