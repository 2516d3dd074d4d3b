//! Repeats an attempt for a while. DRBD often refuses a command only for a moment, and a process
//! needs time to end.

use crate::core::report::message::Message;
use crate::drbd::{DrbdCommandError, DrbdFailureKind};
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// Why an attempt has failed, and whether [`retry`] should make another.
pub(crate) type AttemptError = (Message, NextAttempt);

pub(crate) enum NextAttempt {
    MaySucceed,
    IsPointless,
}

/// Repeats the attempt every half second, until it succeeds, fails for good, or `limit` is over.
pub(super) fn retry(
    system: &dyn System,
    limit: Duration,
    attempt: impl FnMut() -> Result<(), AttemptError>,
) -> Result<(), Message> {
    let poll = Poll::new(system, limit, Duration::from_millis(500));
    let result = poll.wait_until(attempt, |it| {
        !matches!(it, Err((_, NextAttempt::MaySucceed)))
    });
    result.map_err(|(why, _)| why)
}

/// A failure after which [`retry`] makes another attempt.
pub(super) fn retryable_error<T>(why: impl Into<String>) -> Result<T, AttemptError> {
    Err((Message::plain(why), NextAttempt::MaySucceed))
}

/// A failure after which [`retry`] gives up.
pub(super) fn final_error(why: Message) -> AttemptError {
    (why, NextAttempt::IsPointless)
}

/// The failure of a DRBD command. It is tried again if its cause may go away by itself.
pub(super) fn attempt_error(error: DrbdCommandError) -> AttemptError {
    let next = match error.kind {
        DrbdFailureKind::Transient | DrbdFailureKind::HeldOpen => NextAttempt::MaySucceed,
        _ => NextAttempt::IsPointless,
    };
    (error.into(), next)
}
