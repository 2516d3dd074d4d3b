//! The lock that lets one process at a time migrate several domUs of this host.

use crate::batch::request::BatchRequest;
use crate::core::exit::{Exit, Failure};
use crate::core::lock_holder;
use crate::host::context::Context;
use crate::host::store::shutdown_mark;
use crate::msg;
use crate::system::{LockError, LockGuard, SleepEnd};
use std::time::Duration;

/// How long a shutdown waits for another command.
const SHUTDOWN_LOCK_WAIT: Duration = Duration::from_secs(10);

/// Takes the lock, or refuses. `None`: the command goes on without it. A dry run always does, and a
/// shutdown does if the lock cannot be created. `migrate --shutdown --deadline` waits for another
/// evacuation, but only briefly for any other command, which may hang. Going on is safe, because
/// each domU has a lock of its own.
pub(super) fn take<'a>(
    context: Context<'a>,
    request: &BatchRequest<'_>,
) -> Result<Option<Box<dyn LockGuard + 'a>>, Failure> {
    if request.is_dry_run() {
        return Ok(None);
    }
    let why = if request.is_shutdown() {
        format!(", {}", lock_holder::SHUTDOWN_PURPOSE_SUFFIX)
    } else {
        String::new()
    };
    let purpose = format!("xen-migrate {} of several domUs{why}", request.verb());
    let may_wait = request.is_shutdown() && request.selection().deadline.is_some();
    let until = context.system.clock() + SHUTDOWN_LOCK_WAIT;
    let mut reported = false;
    loop {
        match context.system.lock(shutdown_mark::BATCH_LOCK, &purpose) {
            Ok(lock) => return Ok(Some(lock)),
            Err(LockError::Io(_)) if request.is_shutdown() => return Ok(None),
            Err(LockError::Io(why)) => {
                return Err(Failure::new(Exit::Failed, msg!("Cannot lock: {}", why)));
            }
            Err(LockError::Held(holder)) => {
                if may_wait && !holder.evacuates_for_shutdown() && context.system.clock() >= until {
                    return Ok(None);
                }
                if !may_wait || context.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted {
                    let text = msg!("Locked by {}.\nNo changes made.", holder);
                    return Err(Failure::new(Exit::Refused, text));
                }
                if !std::mem::replace(&mut reported, true) {
                    context.warn(msg!("Waiting for {} ...", holder));
                }
            }
        }
    }
}
