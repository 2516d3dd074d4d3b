//! Everyday changes of a domU other than a migration: `stop`, `start`, `forget` and a new
//! config. [`crate::core::lifecycle`] decides.

pub(crate) mod forget;
pub(crate) mod marks;
pub(crate) mod replace_config;
pub(crate) mod serve;
pub(crate) mod start;
pub(crate) mod stop;

use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{DomuOnHost, Fleet};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::host::store::domu_lock;
use crate::migration::session;
use crate::peer::RemoteHost;
use crate::system::{LockError, LockGuard};
use crate::{fleet, msg};

/// A domU on this host, which no other command can change.
struct LockedDomu {
    host_state: HostState,
    here: DomuSnapshot,
    _lock: Box<dyn LockGuard>,
}

impl LockedDomu {
    /// Locks a domU and inspects it. Refuses a domU of Pacemaker.
    fn take(context: Context<'_>, domu: &DomuName, verb: &str) -> CommandResult<LockedDomu> {
        conflicts::refuse_where_clustered(context.system, domu)?;
        LockedDomu::take_even_if_clustered(context, domu, verb)
    }

    /// Like `take`, also for a domU of Pacemaker.
    fn take_even_if_clustered(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
    ) -> CommandResult<LockedDomu> {
        let purpose = format!("xen-migrate {verb} {domu}");
        let lock = match context.system.lock(&domu_lock::lock_name(domu), &purpose) {
            Ok(lock) => lock,
            Err(LockError::Held(holder)) => return Err(session::locked(domu, &holder)),
            Err(LockError::Io(why)) => {
                let text = msg!("cannot lock {}: {}\nNo changes made.", domu, why);
                return Err(Failure::new(Exit::Failed, text));
            }
        };
        let host_state = session::host_state(context)?;
        let mut here = host_state.snapshot(context.system, domu, &[], Purpose::General)?;
        // The holder of the lock is this process.
        here.busy = None;
        if let Some(failure) = session::being_received(&here) {
            return Err(failure);
        }
        Ok(LockedDomu {
            host_state,
            here,
            _lock: lock,
        })
    }

    /// Like `take`, for a domU that this host knows, and whose last migration is finished.
    fn take_settled(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
    ) -> CommandResult<LockedDomu> {
        let locked = LockedDomu::take(context, domu, verb)?;
        if !locked.host_state.knows(context.system, domu) {
            return Err(fleet::not_found(context, &locked.host_state, domu));
        }
        match &locked.here.state_entry {
            Some(entry) if entry.is_unfinished() => Err(session::interrupted(entry)),
            _ => Ok(locked),
        }
    }
}

/// Inspects the domU on this host again, after a change.
fn inspect(context: Context<'_>, domu: &DomuName) -> CommandResult<DomuSnapshot> {
    let host_state = session::host_state(context)?;
    Ok(host_state.snapshot(context.system, domu, &[], Purpose::Sending)?)
}

/// The connection to a host that has answered.
fn peer<'a>(context: Context<'a>, fleet: &'a Fleet, host: &'a HostName) -> RemoteHost<'a> {
    RemoteHost::new(context.system, &fleet.here.host, fleet.address_of(host))
}

/// Refuses while a process on that host works on the domU.
fn refuse_if_busy(on: &DomuOnHost<'_>) -> Result<(), Failure> {
    match on
        .snapshot
        .and_then(|snapshot| Some((&snapshot.domu, snapshot.holder()?)))
    {
        Some((domu, holder)) => Err(session::locked(domu, holder)),
        None => Ok(()),
    }
}
