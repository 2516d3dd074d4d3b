//! The lock that lets one process at a time migrate several domUs of this host.
//!
//! The lock's name is defined in `shutdown_mark`, because a host counts as shutting down while an
//! evacuation holds the lock.

use crate::core::host_facts::lock_holder;
use crate::core::report::exit::{Exit, Failure, failed};
use crate::host::context::Context;
use crate::host::store::shutdown_mark;
use crate::migration::batch::request::BatchRequest;
use crate::msg;
use crate::system::{LockError, LockGuard, LockHolder, SleepEnd};
use std::time::Duration;

/// How long a shutdown waits for a holder of the lock that is not an evacuation itself.
const SHUTDOWN_LOCK_WAIT: Duration = Duration::from_secs(10);

/// Takes the lock, or refuses if another command holds it.
///
/// The service that evacuates this host runs `migrate --shutdown --deadline`. Nobody would repeat
/// that command, so it waits for the lock, unless a signal interrupts it. It waits for another
/// evacuation to end, but only briefly for any other command, which may hang.
///
/// Returns `None` if the command goes on without the lock: in a dry run, after that brief wait, and
/// at a shutdown if the lock cannot be created. That is safe, because each domU has its own lock.
pub(super) fn take<'a>(
    context: Context<'a>,
    request: &BatchRequest,
) -> Result<Option<Box<dyn LockGuard + 'a>>, Failure> {
    if request.is_dry_run() {
        return Ok(None);
    }
    // Other processes recognize an evacuation by this suffix (`evacuates_for_shutdown`).
    let suffix = if request.is_shutdown {
        format!(", {}", lock_holder::SHUTDOWN_PURPOSE_SUFFIX)
    } else {
        String::new()
    };
    let purpose = format!("xen-migrate {} of several domUs{suffix}", request.verb());
    let is_run_by_service = request.is_shutdown && request.selection.deadline.is_some();
    let brief_wait_end = context.system.clock() + SHUTDOWN_LOCK_WAIT;
    let mut has_announced_wait = false;
    loop {
        match context.system.lock(shutdown_mark::BATCH_LOCK, &purpose) {
            Ok(lock) => return Ok(Some(lock)),
            Err(LockError::Io(_)) if request.is_shutdown => return Ok(None),
            Err(LockError::Io(why)) => return Err(failed(msg!("Cannot lock: {}", why))),
            Err(LockError::Held(holder)) if !is_run_by_service => return Err(locked_by(&holder)),
            Err(LockError::Held(holder)) => {
                if !holder.evacuates_for_shutdown() && context.system.clock() >= brief_wait_end {
                    return Ok(None);
                }
                if context.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted {
                    return Err(locked_by(&holder));
                }
                if !has_announced_wait {
                    has_announced_wait = true;
                    context.warn(msg!("Waiting for {} ...", holder));
                }
            }
        }
    }
}

fn locked_by(holder: &LockHolder) -> Failure {
    let text = msg!("Locked by {}.\nNo changes made.", holder);
    Failure::new(Exit::Refused, text)
}
