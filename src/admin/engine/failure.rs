//! The ways in which a command over root's login ends badly.

use crate::core::report::advice::Note;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::ToMessage;
use crate::msg;

pub(crate) fn refused(why: impl ToMessage) -> Failure {
    Failure::new(Exit::Refused, why)
}

pub(crate) fn as_failure(why: Note) -> Failure {
    Failure::of_note(Exit::Failed, why)
}

pub(crate) fn unchanged(failure: Failure) -> Failure {
    Failure::new(failure.exit, msg!("{}\nNo changes made.", failure.text()))
}
