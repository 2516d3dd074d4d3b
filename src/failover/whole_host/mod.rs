//! `failover ALL --host HOST`: starts every domU of a dead host that can start here, after one
//! question, and saves that the host is dead.
//!
//! 1. [`ask`]: ask all hosts, and refuse if a dead one shows a sign of life.
//! 2. [`select`]: find the *orphans*, the domUs that the dead hosts leave down.
//! 3. [`start`]: choose the orphans that can start here, and have the operator confirm.
//! 4. [`workers`]: run a `failover DOMU` process for each of them.
//! 5. [`declaration`]: save that the hosts are dead.
//! 6. Report the orphans that are left, and the configs that cannot be read.
//!
//! Where a function has both `args` and `dead`, `dead` is the host of `--host`. `all_dead` also has
//! those of `--dead`.

pub(super) mod ask;
pub(super) mod declaration;
pub(super) mod select;
pub(super) mod start;
pub(super) mod workers;

pub(super) use ask::ask_fleet_about_dead_hosts;
pub(super) use declaration::declare_dead_for_running_domu;
pub(super) use select::{OrphanSelection, orphans_ready_on};

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::{CommandResult, Exit};
use crate::core::names::{HostName, unique};
use crate::failover::{overlooked, report};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::standby;

/// Runs the command. Even if every start succeeds, the result is [`Exit::PartlyFailed`] if a domU
/// may have been overlooked.
pub(super) fn run(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    let host_state = inspect_with_copies(context)?;
    // This host is inspected once more at the end. That can reuse the parsed configs.
    let cache = host_state.to_cache();
    // Later inspections, also those of the child processes, need not detect the toolstack again.
    let context = Context {
        toolstack: Some(host_state.toolstack),
        ..context
    };
    let exit = start_orphans(context, args, dead, host_state)?;
    // A config that cannot be read may be that of a domU of the dead host.
    let has_broken_configs = overlooked::report_broken_configs(context, args, cache);
    if has_broken_configs && exit == Exit::Done {
        return Ok(Exit::PartlyFailed);
    }
    Ok(exit)
}

/// Asks all hosts, selects the domUs that the dead ones leave down, starts them, and declares those
/// hosts dead.
fn start_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    host_state: HostState,
) -> CommandResult {
    let all_dead = named_dead_hosts(args, dead);
    let fleet = ask::ask_fleet_with_host_state(context, host_state, &all_dead)?;
    let selection = select::select_orphans(context, args, &fleet, &all_dead)?;
    let (orphans, declaration) = (&selection.orphans, &selection.declaration);
    // The findings also name the domUs that may be down although they are not in the selection, as
    // when another host has not answered. With such an overlooked domU the command is no success.
    let has_overlooked = report::print_findings(context, args, &selection);
    let exit = if orphans.has_no_wanted_domu() && selection.pacemaker_orphans.has_no_wanted_domu() {
        report::print_nothing_to_start(context, &selection, has_overlooked);
        declaration::declare_if_confirmed(context, args, &fleet.here.host, declaration)
    } else {
        start::start_selected(context, args, dead, &selection)?
    };
    report::warn_of_other_absent_hosts(context, args, dead, declaration);
    report::warn_of_survivors_to_notify(context, args, dead, &selection);
    Ok(if exit == Exit::Done && has_overlooked {
        Exit::PartlyFailed
    } else {
        exit
    })
}

/// The host of `--host`, and those of `--dead`.
pub(super) fn named_dead_hosts(args: &FailoverArgs, dead: &HostName) -> Vec<HostName> {
    unique([dead].into_iter().chain(&args.dead).cloned())
}

/// Inspects this host. A peer's list may have a config for which it has no file. That is copied
/// now, and the host is then inspected again to see it.
pub(super) fn inspect_with_copies(context: Context<'_>) -> CommandResult<HostState> {
    let host_state = inspect_host(context)?;
    if standby::copies::make_missing(context.system, &host_state) {
        return Ok(host_state.to_cache().inspect(context.system)?);
    }
    Ok(host_state)
}
