//! `failover ALL --host HOST`: starts every domU of a dead host that can start here, after one
//! question, and saves that the host is dead.
//!
//! 1. [`ask`]: ask all hosts, and refuse if a dead one shows a sign of life.
//! 2. [`select`]: find the *orphans*, the domUs that the dead hosts leave down.
//! 3. [`start`]: choose the orphans that can start here, and have the operator confirm.
//! 4. [`workers`]: run a `failover DOMU` process for each of them.
//! 5. [`declaration`]: save that the hosts are dead.
//! 6. Report the orphans that are left, and the configs that cannot be read.

pub(super) mod ask;
pub(super) mod declaration;
pub(super) mod select;
pub(super) mod start;
pub(super) mod workers;

pub(super) use declaration::declare_dead_for_running_domu;
pub(super) use select::{OrphanSelection, orphans_ready_on};

use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::exit::CommandResult;
use crate::failover::job::Job;
use crate::failover::{overlooked, report};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::standby;

pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let host_state = inspect_with_copies(context)?;
    // Later inspections, also those of the child processes, need not detect the toolstack again.
    let context = Context {
        toolstack: Some(host_state.toolstack),
        ..context
    };
    let (job, fleet) = &ask::survey(context, job, &host_state)?;
    let selection = select::select_orphans(context, job, fleet)?;
    report::report_findings(context, job, &selection, result);
    if selection.orphans.has_no_wanted_domu() && selection.pacemaker_orphans.has_no_wanted_domu() {
        report::print_nothing_to_start(context, &selection, result);
        declaration::declare_if_confirmed(context, job, fleet, &selection.declaration, result);
    } else {
        start::start_selected(context, job, &selection, result)?;
    }
    report::warn_of_other_absent_hosts(context, job, &selection.declaration);
    report::warn_of_survivors_to_notify(context, job, &selection);
    // A config that cannot be read may be that of a domU of the dead host.
    overlooked::report_broken_configs(context, job, host_state.to_cache(), result);
    Ok(())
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
