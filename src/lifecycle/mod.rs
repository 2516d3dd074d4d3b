//! Everyday changes of a domU other than a live migration: `stop`, `start`, `forget`, a cold move,
//! and a new config. [`crate::core::lifecycle`] decides.

pub(crate) mod cold;
mod cold_steps;
pub(crate) mod forget;
mod other_hosts;
pub(crate) mod replace_config;
pub(crate) mod serve;
mod shutdown;
pub(crate) mod start;
pub(crate) mod stop;

use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::lifecycle::notes::{self, StopMark};
use crate::core::names::DomuName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::Moment;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::host::store::{domu_lock, history};
use crate::migration::session;
use crate::system::{LockError, LockGuard};
use crate::{fleet, msg};
use other_hosts::OtherHosts;

/// A domU on this host, which no other command can change.
struct LockedDomu {
    host_state: HostState,
    here: DomuSnapshot,
    _lock: Box<dyn LockGuard>,
}

impl LockedDomu {
    /// Refuses a domU of Pacemaker.
    fn take(context: Context<'_>, domu: &DomuName, verb: &str) -> CommandResult<LockedDomu> {
        conflicts::refuse_where_clustered(context.system, domu)?;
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

    /// The same for a domU that this host knows, and whose last migration is finished.
    fn take_settled(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
    ) -> CommandResult<LockedDomu> {
        let locked = LockedDomu::take(context, domu, verb)?;
        if !locked.host_state.knows(context.system, domu) {
            return Err(fleet::not_found(context, &locked.host_state, domu));
        }
        match &locked.here.row {
            Some(row) if row.is_unfinished() => Err(session::interrupted(row)),
            _ => Ok(locked),
        }
    }
}

/// Looks at the domU on this host again, after a change.
fn look(context: Context<'_>, domu: &DomuName) -> CommandResult<DomuSnapshot> {
    let host_state = session::host_state(context)?;
    Ok(host_state.snapshot(context.system, domu, &[], Purpose::Sending)?)
}

/// The last `stop` or `start` that any host knows of.
fn newest_mark<'a>(here: &'a DomuSnapshot, others: &'a OtherHosts) -> Option<&'a StopMark> {
    let snapshots = others.snapshots().chain([here]);
    notes::newest(snapshots.filter_map(DomuSnapshot::mark))
}

fn new_mark(context: Context<'_>, here: &DomuSnapshot, others: &OtherHosts, off: bool) -> StopMark {
    let by = history::who(context).unwrap_or_else(|| here.host.to_string());
    let now = Moment::from(context.system.now());
    StopMark::after(newest_mark(here, others), off, now, &by, context.reason)
}
