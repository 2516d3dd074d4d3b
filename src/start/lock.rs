//! The lock that lets one process at a time start domUs and write the boot state.

use crate::core::exit::{Exit, Failure, failed};
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::msg;
use crate::system::{LockError, LockGuard, System};
use std::time::Duration;

/// How long to wait for another round, which may be creating one domU after the other.
const ROUND_LIMIT: Duration = Duration::from_secs(300);

/// Takes the lock for a round. If the daemon holds it, this waits until its round is over.
pub(crate) fn lock_round(
    context: Context<'_>,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, Failure> {
    let system = context.system;
    let start = system.clock();
    loop {
        match lock(system, autostart_files::ROUND, purpose) {
            Err(failure)
                if failure.exit == Exit::Refused
                    && !system.stopping()
                    && system.clock().saturating_sub(start) < ROUND_LIMIT =>
            {
                system.sleep_uninterrupted(Duration::from_millis(500));
            }
            ended => return ended,
        }
    }
}

/// Takes the lock for a round, or that of the daemon.
pub(crate) fn lock(
    system: &dyn System,
    name: &str,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, Failure> {
    system.lock(name, purpose).map_err(|error| match error {
        LockError::Held(who) if name == autostart_files::DAEMON => {
            let text = msg!("another daemon is already running: {}", who);
            Failure::new(Exit::Refused, text)
        }
        LockError::Held(who) => {
            let text = msg!(
                "another start is running: {}\n  Try again when it has finished.",
                who
            );
            Failure::new(Exit::Refused, text)
        }
        LockError::Io(why) => failed(msg!("the lock {}: {}", name, why)),
    })
}
