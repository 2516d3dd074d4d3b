//! Everyday changes of a domU other than a migration: `stop`, `start`, `restart`, `forget` and a
//! new config. [`crate::core::lifecycle`] decides, and the modules here act.
//!
//! [`console`] is here too, although it changes nothing: it opens a domU's console on the host that
//! has the domU. [`serve`] answers the requests of peers, and [`marks`] warns of the hosts that
//! have missed a `stop` or a `start`.
//!
//! This file has what they share, above all [`LockedDomu`], which locks a domU and inspects it.

mod config;
pub(crate) mod console;
pub(crate) mod forget;
pub(crate) mod marks;
pub(crate) mod replace_config;
pub(crate) mod restart;
pub(crate) mod serve;
pub(crate) mod start;
pub(crate) mod stop;

use crate::cli::common::Verbosity;
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet};
use crate::core::report::exit::{CommandResult, Exit, Failure, combined_exit};
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::remember::inspect_host;
use crate::migration::{session, verbosity};
use crate::peer::RemoteHost;
use crate::system::LockGuard;
use crate::{fleet, msg};

/// A domU on this host, which no other command can change.
struct LockedDomu {
    host_state: HostState,
    here: DomuView,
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
        let mut here = host_state.view(context.system, domu, &[], ViewPurpose::General)?;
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

    /// Like `lock`, for a domU that this host knows, and whose state entry needs no `recover`. Also
    /// returns what its hosts show of it under the lock.
    fn lock_and_ask_hosts(
        context: Context<'_>,
        domu: &DomuName,
        verb: &str,
        needs_recover: fn(&StateEntry) -> bool,
    ) -> CommandResult<(LockedDomu, Fleet)> {
        let locked = LockedDomu::lock(context, domu, verb)?;
        let (host_state, here) = (&locked.host_state, &locked.here);
        if !host_state.knows_domu(context.system, domu) {
            return Err(fleet::domu_not_found(context, host_state, domu));
        }
        if let Some(entry) = here.state_entry.as_ref().filter(|it| needs_recover(it)) {
            return Err(session::unfinished_migration_failure(entry, Some(here)));
        }
        let fleet = fleet::ask_for_views(context, host_state, here)?;
        Ok((locked, fleet))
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
fn inspect(context: Context<'_>, domu: &DomuName) -> CommandResult<DomuView> {
    let host_state = inspect_host(context)?;
    Ok(host_state.view(context.system, domu, &[], ViewPurpose::Sending)?)
}

/// The connection to a host that has answered.
fn peer<'a>(context: Context<'a>, fleet: &'a Fleet, host: &'a HostName) -> RemoteHost<'a> {
    let address = fleet.contact_name_of(host);
    RemoteHost::new(context.system, &fleet.here.host, address)
}

/// The refusal because of an unfinished migration, of which a host that has answered has this entry.
fn unfinished_migration(domu: &Domu<'_>, entry: &StateEntry) -> Failure {
    let is_other_end_silent = domu.on(&entry.host).is_none();
    let here = domu.here().view.filter(|_| is_other_end_silent);
    session::unfinished_migration_failure(entry, here)
}

/// Refuses while a process holds a lock of the domU on that host.
fn refuse_if_busy(on_host: &DomuOnHost<'_>) -> Result<(), Failure> {
    if let Some(view) = on_host.view
        && let Some(holder) = view.lock_holder()
    {
        return Err(session::locked_failure(&view.domu, holder));
    }
    Ok(())
}
