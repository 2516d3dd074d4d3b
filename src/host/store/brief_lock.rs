//! Locks that a process holds only while it reads and writes a small file.

use crate::system::poll::Poll;
use crate::system::{LockError, LockGuard, System};
use std::time::Duration;

/// Takes the lock. If another process holds it, retries until `limit` has passed.
pub(crate) fn brief_lock<'a>(
    system: &'a dyn System,
    name: &str,
    purpose: &str,
    limit: Duration,
) -> Result<Box<dyn LockGuard + 'a>, LockError> {
    Poll::new(system, limit, Duration::from_millis(50)).wait_until(
        || system.lock(name, purpose),
        |result| !matches!(result, Err(LockError::Held(_))),
    )
}
