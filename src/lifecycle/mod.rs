//! Everyday changes of a domU other than a migration: `stop`, `start`, `restart`, `forget` and a
//! new config. [`crate::core::lifecycle`] decides, and the modules here act.
//!
//! This file has what they share, above all [`LockedDomu`], which locks a domU and inspects it.

mod config;
pub(crate) mod forget;
pub(crate) mod marks;
pub(crate) mod replace_config;
pub(crate) mod restart;
pub(crate) mod serve;
pub(crate) mod start;
pub(crate) mod stop;

use crate::cli::common::Verbosity;
use crate::core::fleet::{DomuOnHost, Fleet};
use crate::core::report::exit::combined_exit;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::state_file::StateEntry;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{HostState, SnapshotPurpose};
use crate::host::remember::inspect_host;
use crate::migration::{session, verbosity};
use crate::peer::RemoteHost;
use crate::system::LockGuard;
use crate::{fleet, msg};

/// No other host has named resources of the domU, so a snapshot has only those found here.
const NO_RESOURCES_FROM_PEER: &[ResourceName] = &[];

/// A domU on this host, which no other command can change.
struct LockedDomu {
    host_state: HostState,
    here: DomuSnapshot,
    _lock: Box<dyn LockGuard>,
}

impl LockedDomu {
    /// Locks a domU and inspects it. Refuses a domU of Pacemaker. `verb` is the command, such as
    /// `stop`, which other processes are shown as the holder of the lock.
    fn lock(context: Context<'_>, domu: &DomuName, verb: &str) -> CommandResult<LockedDomu> {
        conflicts::refuse_if_externally_managed(context.system, domu)?;
        LockedDomu::lock_even_if_externally_managed(context, domu, verb)
    }

    /// Like `lock`, also for a domU of Pacemaker.
    fn lock_even_if_externally_managed(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
    ) -> CommandResult<LockedDomu> {
        let purpose = format!("xen-migrate {verb} {domu}");
        let lock = session::lock_domu(context, domu, &purpose)?;
        let host_state = inspect_host(context)?;
        let mut here = host_state.snapshot(
            context.system,
            domu,
            NO_RESOURCES_FROM_PEER,
            SnapshotPurpose::General,
        )?;
        // The holder of the lock is this process.
        here.domu_lock_holder = None;
        if let Some(failure) = session::failure_if_being_received(&here) {
            return Err(failure);
        }
        Ok(LockedDomu {
            host_state,
            here,
            _lock: lock,
        })
    }

    /// Like `lock`, for a domU that this host knows, and whose last migration is finished.
    fn lock_known_and_not_migrating(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
    ) -> CommandResult<LockedDomu> {
        LockedDomu::lock_known_unless(context, domu, verb, StateEntry::is_unfinished)
    }

    /// The same for `start`. If only the cleanup is left of a domU that belongs here, the gate
    /// decides as at a boot, because that cleanup may need a link that is down.
    fn lock_for_start(context: Context<'_>, domu: &DomuName) -> CommandResult<LockedDomu> {
        LockedDomu::lock_known_unless(context, domu, "start", |entry| {
            entry.is_unfinished() && !entry.has_domu_here()
        })
    }

    fn lock_known_unless(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
        needs_recover: fn(&StateEntry) -> bool,
    ) -> CommandResult<LockedDomu> {
        let locked = LockedDomu::lock(context, domu, verb)?;
        if !locked.host_state.knows_domu(context.system, domu) {
            return Err(fleet::domu_not_found(context, &locked.host_state, domu));
        }
        match &locked.here.state_entry {
            Some(entry) if needs_recover(entry) => Err(session::unfinished_migration_failure(
                entry,
                Some(&locked.here),
            )),
            _ => Ok(locked),
        }
    }
}

/// Runs a command for one domU after the other, also after a failure, and combines the exit codes.
fn for_each_domu(
    context: Context<'_>,
    domus: &[DomuName],
    verbosity: Verbosity,
    command: &dyn Fn(Context<'_>, &DomuName) -> CommandResult,
) -> CommandResult {
    let mut exits = Vec::new();
    for domu in unique(domus) {
        if !exits.is_empty() && context.should_stop() {
            context.err(msg!("{}: cancelled", domu));
            exits.push(Exit::Failed);
            continue;
        }
        exits.push(verbosity::run_with(context, verbosity, &|context| {
            command(context, domu)
        })?);
    }
    Ok(combined_exit(&exits))
}

/// Inspects the domU on this host again, after a change. Nothing is sent, but the purpose
/// `Sending` fits: it does not report the holder of the lock, which is the caller.
fn inspect(context: Context<'_>, domu: &DomuName) -> CommandResult<DomuSnapshot> {
    let host_state = inspect_host(context)?;
    Ok(host_state.snapshot(
        context.system,
        domu,
        NO_RESOURCES_FROM_PEER,
        SnapshotPurpose::Sending,
    )?)
}

/// The connection to a host that has answered.
fn peer<'a>(context: Context<'a>, fleet: &'a Fleet, host: &'a HostName) -> RemoteHost<'a> {
    RemoteHost::new(
        context.system,
        &fleet.here.host,
        fleet.contact_name_of(host),
    )
}

/// Refuses while a process holds a lock of the domU on that host.
fn refuse_if_busy(on_host: &DomuOnHost<'_>) -> Result<(), Failure> {
    if let Some(snapshot) = on_host.snapshot
        && let Some(holder) = snapshot.lock_holder()
    {
        return Err(session::locked_failure(&snapshot.domu, holder));
    }
    Ok(())
}
