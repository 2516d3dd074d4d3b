//! The lock that lets one process at a time start domUs and write the boot state.

use crate::core::report::exit::{Exit, Failure, failed};
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{LockError, LockGuard, System};
use std::time::Duration;

/// How long to wait for another round, which may be creating one domU after the other.
const START_LOCK_TIMEOUT: Duration = Duration::from_mins(5);

/// Takes the lock for starts. If another process holds it, such as the daemon during a round, this
/// waits for up to [`START_LOCK_TIMEOUT`].
pub(crate) fn lock_starts(
    context: Context<'_>,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, Failure> {
    let system = context.system;
    let poll =
        Poll::new(system, START_LOCK_TIMEOUT, Duration::from_millis(500)).interruptible(None);
    poll.wait_until(
        || lock(system, autostart_files::ROUND_LOCK, purpose),
        // `Refused` means that another process holds the lock.
        |result| !result.as_ref().is_err_and(|it| it.exit == Exit::Refused),
    )
}

/// Takes a lock without waiting. `name` is `ROUND_LOCK`, the lock for starts, or `DAEMON`, which
/// the daemon holds as long as it runs.
pub(crate) fn lock(
    system: &dyn System,
    name: &str,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, Failure> {
    system.lock(name, purpose).map_err(|error| match error {
        LockError::Held(holder) if name == autostart_files::DAEMON => {
            let text = msg!("another daemon is already running: {}", holder);
            Failure::new(Exit::Refused, text)
        }
        LockError::Held(holder) => {
            let text = msg!(
                "another start is running: {}\n  Try again when it has finished.",
                holder
            );
            Failure::new(Exit::Refused, text)
        }
        LockError::Io(why) => failed(msg!("the lock {}: {}", name, why)),
    })
}
