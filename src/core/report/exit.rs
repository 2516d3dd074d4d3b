//! The exit codes (docs/reference.md, "Exit codes"), and the error that ends a command with one.

use crate::core::report::advice::{self, Advice, Note};
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::stored_note::StoredNote;
use serde::{Deserialize, Serialize};
use strum::FromRepr;

/// How a command has ended. A command with several steps combines their results with
/// [`Exit::combined_with`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, FromRepr)]
#[repr(i32)]
pub enum Exit {
    /// Done, or nothing to do.
    Done = 0,
    /// Something may have been changed. The output says what.
    Failed = 1,
    /// Wrong usage, or a fault in a file.
    Usage = 2,
    /// Not safe. No changes were made.
    Refused = 3,
    /// A host could not be reached. No changes were made.
    Unreachable = 4,
    /// A person must look at both hosts. The output has the commands.
    Undecided = 5,
    /// Some of several domUs did not succeed.
    PartlyFailed = 6,
}

impl Exit {
    pub fn code(self) -> i32 {
        self as i32
    }

    /// The code of two steps together. That is the higher one, unless it would promise that nothing
    /// was changed although the other step has failed.
    pub fn combined_with(self, other: Exit) -> Exit {
        match (self.min(other), self.max(other)) {
            (Exit::Failed, Exit::Refused | Exit::Unreachable) => Exit::Failed,
            (_, higher) => higher,
        }
    }

    /// Converts the exit code of a peer. An unknown one counts as a failure.
    pub fn from_code(code: i32) -> Exit {
        Exit::from_repr(code).unwrap_or(Exit::Failed)
    }
}

/// The exit code for several domUs: [`Exit::PartlyFailed`] if only some succeeded, else the worst.
/// `Exit::max` would go by the numbers of the codes. Here a failure that changed nothing is better
/// than one that did.
pub(crate) fn combined_exit(exits: &[Exit]) -> Exit {
    let rank = |exit: &Exit| match exit {
        Exit::Done => 0,
        Exit::Usage => 1,
        Exit::Refused => 2,
        Exit::Unreachable => 3,
        Exit::Failed => 4,
        Exit::PartlyFailed => 5,
        Exit::Undecided => 6,
    };
    match exits.iter().copied().max_by_key(rank) {
        None | Some(Exit::Done) => Exit::Done,
        Some(_) if exits.contains(&Exit::Done) => Exit::PartlyFailed,
        Some(worst) => worst,
    }
}

/// An error that ends a command early, with its exit code. It may also be a refusal: `exit` tells
/// whether something may have been changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredFailure", into = "StoredFailure")]
pub struct Failure {
    pub exit: Exit,
    pub(crate) finding: Box<Finding>,
}

impl Failure {
    /// A failure without advice. `what` says what went wrong, and may have several lines.
    pub fn new(exit: Exit, what: impl ToMessage) -> Failure {
        Failure::of_note(exit, what.to_message().into())
    }

    /// A failure that is printed without a subject in front, because the note itself names it.
    pub(crate) fn of_note(exit: Exit, note: Note) -> Failure {
        Failure::with_subject(exit, Subject::Program, note)
    }

    /// A failure whose text begins with its subject, like a problem in `status`.
    pub(crate) fn with_subject(exit: Exit, subject: impl Into<Subject>, note: Note) -> Failure {
        // For monitoring, every failure is UNKNOWN: the command has ended without a result.
        let finding = Box::new(Finding::new(subject, "failure", Severity::Unknown, note));
        Failure { exit, finding }
    }

    /// What went wrong, and each advice on a line of its own.
    pub fn text(&self) -> Message {
        let mut text = self.finding.headline();
        text += advice::indented_lines(&self.finding.note.advice);
        text
    }

    /// What went wrong, with its subject, and the advice.
    pub(crate) fn to_note(&self) -> Note {
        Note::new(self.finding.headline(), self.finding.note.advice.clone())
    }

    pub(crate) fn with_advice(mut self, advice: Advice) -> Failure {
        self.finding.note.advice.push(advice);
        self
    }

    /// Adds a cause and its advice, each on a line of its own.
    pub(crate) fn with_cause(self, note: Note) -> Failure {
        // `Advice::Do` is free text, so it serves for the line of the cause, too.
        let failure = self.with_advice(Advice::Do(note.what));
        note.advice.into_iter().fold(failure, Failure::with_advice)
    }

    /// Adds text to what went wrong, before the advice.
    pub(crate) fn append_text(&mut self, more: Message) {
        self.finding.note.what += more;
    }
}

/// A [`Failure`] in a file, or on its way to another process.
#[derive(Serialize, Deserialize)]
struct StoredFailure {
    exit: i32,
    note: StoredNote,
}

impl From<Failure> for StoredFailure {
    fn from(failure: Failure) -> StoredFailure {
        StoredFailure {
            exit: failure.exit.code(),
            note: StoredNote::of(&failure.to_note()),
        }
    }
}

impl From<StoredFailure> for Failure {
    fn from(stored: StoredFailure) -> Failure {
        Failure::of_note(Exit::from_code(stored.exit), stored.note.to_note())
    }
}

/// The result of a command, or of a step that can end it.
pub type CommandResult<T = Exit> = Result<T, Failure>;

/// A failure with [`Exit::Failed`]: something may have been changed.
pub fn failed(why: impl ToMessage) -> Failure {
    Failure::new(Exit::Failed, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_several_that_all_went_wrong_the_worst_counts() {
        for (ends, exit) in [
            (vec![Exit::Done, Exit::Done], Exit::Done),
            (vec![Exit::Refused, Exit::Failed], Exit::Failed),
            (
                vec![Exit::Undecided, Exit::Failed, Exit::Unreachable],
                Exit::Undecided,
            ),
            (vec![Exit::Done, Exit::Refused], Exit::PartlyFailed),
            (vec![Exit::Refused], Exit::Refused),
        ] {
            assert_eq!(combined_exit(&ends), exit, "{ends:?}");
        }
    }
}
