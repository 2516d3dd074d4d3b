//! Repeats an attempt for a while. DRBD often refuses a command only for a moment, and a process
//! needs time to end.

use crate::core::report::message::Message;
use crate::drbd::{DrbdCommandError, DrbdFailureKind};
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// Why an attempt has failed, and whether [`retry`] should make another.
pub(super) struct AttemptError {
    why: Message,
    is_final: bool,
}

/// A state that is not as wanted, or cannot be read, may be so a moment later.
impl From<Message> for AttemptError {
    fn from(why: Message) -> AttemptError {
        let is_final = false;
        AttemptError { why, is_final }
    }
}

/// A command of DRBD is tried again if the cause of its failure may go away by itself.
impl From<DrbdCommandError> for AttemptError {
    fn from(error: DrbdCommandError) -> AttemptError {
        AttemptError {
            is_final: !matches!(
                error.kind,
                DrbdFailureKind::Transient | DrbdFailureKind::HeldOpen
            ),
            why: error.into(),
        }
    }
}

/// Repeats the attempt every half second, until it succeeds, fails for good, or `limit` is over.
pub(super) fn retry(
    system: &dyn System,
    limit: Duration,
    attempt: impl FnMut() -> Result<(), AttemptError>,
) -> Result<(), Message> {
    let poll = Poll::new(system, limit, Duration::from_millis(500));
    let is_settled = |it: &Result<(), AttemptError>| it.as_ref().err().is_none_or(|it| it.is_final);
    poll.wait_until(attempt, is_settled).map_err(|it| it.why)
}

/// A failure after which [`retry`] makes another attempt.
pub(super) fn retryable_error<T>(why: impl Into<String>) -> Result<T, AttemptError> {
    Err(Message::plain(why).into())
}
