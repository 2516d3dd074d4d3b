//! Locks that a process holds only while it reads and writes a small file.

use crate::system::{LockError, LockGuard, System};
use std::time::Duration;

/// Takes the lock. If another process holds it, retries until `limit` has passed.
pub(crate) fn brief_lock<'a>(
    system: &'a dyn System,
    name: &str,
    purpose: &str,
    limit: Duration,
) -> Result<Box<dyn LockGuard + 'a>, LockError> {
    let until = system.clock() + limit;
    loop {
        match system.lock(name, purpose) {
            Err(LockError::Held(_)) if system.clock() <= until => {
                system.sleep_uninterrupted(Duration::from_millis(50));
            }
            ended => return ended,
        }
    }
}
