//! Every exit code (docs/reference.md, "Exit codes").

use crate::core::advice::{Advice, Note};
use crate::core::message::{Message, ToMessage};
use crate::msg;

/// How a command has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    Partly = 6,
}

impl Exit {
    pub fn code(self) -> i32 {
        self as i32
    }

    /// Converts the exit code of a peer. An unknown one counts as a failure.
    pub fn of_code(code: i32) -> Exit {
        match code {
            0 => Exit::Done,
            2 => Exit::Usage,
            3 => Exit::Refused,
            4 => Exit::Unreachable,
            5 => Exit::Undecided,
            6 => Exit::Partly,
            _ => Exit::Failed,
        }
    }
}

/// An error that ends a command early, with its exit code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub exit: Exit,
    /// One or more lines.
    pub text: Message,
}

impl Failure {
    pub fn new(exit: Exit, text: impl ToMessage) -> Failure {
        Failure {
            exit,
            text: text.to_message(),
        }
    }

    /// A failure that says what the note says.
    pub(crate) fn of_note(exit: Exit, note: Note) -> Failure {
        let failure = Failure::new(exit, note.what);
        note.advice.into_iter().fold(failure, Failure::advise)
    }

    /// Adds advice on a line of its own.
    pub(crate) fn advise(mut self, advice: Advice) -> Failure {
        self.text += msg!("\n  {}", advice);
        self
    }

    /// Adds a cause and its advice, each on a line of its own.
    pub(crate) fn explain(mut self, note: Note) -> Failure {
        self.text += msg!("\n  {}", note.what);
        note.advice.into_iter().fold(self, Failure::advise)
    }
}

pub type CommandResult<T = Exit> = Result<T, Failure>;

pub fn failed(why: impl ToMessage) -> Failure {
    Failure::new(Exit::Failed, why)
}
