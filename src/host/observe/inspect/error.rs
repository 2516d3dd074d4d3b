//! The error of an inspection of this host, and how it is told to the operator.

use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{Exit, Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::msg;
use crate::xen::XenError;

/// Why this host could not be inspected, or its state file not be changed.
#[derive(Debug)]
pub enum InspectError {
    Xen(XenError),
    /// The table or the state file has an error. Such a file is not used at all: a wrong entry
    /// could start a domU twice.
    FaultyFile(Note),
    /// The name of this host is not known, or the state file could not be written and is unchanged.
    Other(Message),
}

impl InspectError {
    /// The text for a command that has changed something already: without "No changes made".
    pub(crate) fn message_after_changes(&self) -> Message {
        match self {
            InspectError::FaultyFile(note) => note.to_message(),
            error => error.to_message(),
        }
    }

    fn note(&self) -> Note {
        match self {
            InspectError::Xen(why) => why.to_message().into(),
            InspectError::FaultyFile(note) => {
                let what = msg!("{}\nNo changes made.", note.what);
                Note::new(what, note.advice.clone())
            }
            InspectError::Other(why) => why.clone().into(),
        }
    }
}

/// The message includes the advice.
impl ToMessage for InspectError {
    fn to_message(&self) -> Message {
        self.note().to_message()
    }
}

impl From<XenError> for InspectError {
    fn from(error: XenError) -> InspectError {
        InspectError::Xen(error)
    }
}

impl From<InspectError> for Message {
    fn from(error: InspectError) -> Message {
        error.to_message()
    }
}

/// The failure of a command that has changed nothing.
impl From<InspectError> for Failure {
    fn from(error: InspectError) -> Failure {
        match error {
            InspectError::FaultyFile(_) => Failure::of_note(Exit::Usage, error.note()),
            InspectError::Xen(why) => {
                let failure = failed(msg!("{}\nNo changes made.", why));
                match why {
                    XenError::NoToolstack(_) => {
                        failure.with_advice(Advice::See("xl info".to_string()))
                    }
                    _ => failure,
                }
            }
            _ => failed(error),
        }
    }
}
