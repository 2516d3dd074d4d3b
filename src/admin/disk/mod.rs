//! `xen-migrate disk`: lists, adds, grows, moves, rebuilds and removes the disks of domUs.
//!
//! [`request`] reads the command line, [`decide`] makes a plan of jobs, [`dry_run`] lets the hosts
//! judge it, and [`work`] carries it out once the operator has agreed.

pub(crate) mod decide;
pub(crate) mod dry_run;
mod list;
pub(crate) mod output;
pub(crate) mod request;
pub(crate) mod standby_check;
pub(crate) mod take_out;
pub(crate) mod verify;
pub(crate) mod work;

use super::engine::command::{HostSearch, is_agreed};
use super::engine::failure::unchanged;
use super::engine::hosts::AdminHosts;
use crate::cli::disk::{DiskAddArgs, DiskArgs, DiskConsent, DiskVerb};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use decide::plan::{self, DiskPlan};
use decide::request::DiskRequest;

pub(super) fn run(context: Context<'_>, args: &DiskArgs) -> CommandResult {
    let Some(verb) = &args.verb else {
        return list::run(context, args);
    };
    let consent = request::consent(verb);
    with_hosts(context, args, verb, |hosts, _command| match verb {
        DiskVerb::Cancel { which, .. } => take_out::cancel(hosts, which.0.as_ref(), consent),
        DiskVerb::Remove { name, .. } => take_out::remove(hosts, name, consent),
        _ => do_jobs(hosts, verb, consent),
    })
}

/// Finds the hosts that `verb` needs, and does `work` with them. It also gets the command line that
/// would repeat it.
pub(super) fn with_hosts(
    context: Context<'_>,
    args: &DiskArgs,
    verb: &DiskVerb,
    work: impl FnOnce(&mut AdminHosts<'_>, &str) -> CommandResult,
) -> CommandResult {
    if args.json {
        let why = msg!("--json is only for the list of disks.");
        return Err(Failure::new(Exit::Usage, why));
    }
    let command = request::command_line(verb, &hostname::host(context.system)?);
    let search = HostSearch {
        named: &request::named_hosts(verb)?,
        program: args.program.as_ref(),
        with_records: !matches!(
            verb,
            DiskVerb::Add(DiskAddArgs { domu: None, .. }) | DiskVerb::Grow { .. }
        ),
    };
    search.run(context, &command, |hosts| work(hosts, &command))
}

fn do_jobs(hosts: &mut AdminHosts<'_>, verb: &DiskVerb, consent: DiskConsent) -> CommandResult {
    let context = hosts.context;
    if let DiskVerb::Grow { name, .. } = verb {
        verify::await_routine_verify(hosts, name).map_err(unchanged)?;
    }
    let request = request::read(verb, hosts).map_err(unchanged)?;
    let plan = checked_plan(hosts, request).map_err(unchanged)?;
    output::print_plan(context, &plan, &hosts.survey);
    for warning in standby_check::warnings(hosts, &plan) {
        context.warn(warning);
    }
    if plan.jobs.is_empty() && !plan.skipped.is_empty() {
        return Err(Failure::new(Exit::Refused, msg!("No changes made.")));
    }
    if is_agreed(context, consent, !plan.jobs.is_empty())? {
        work::carry_out(hosts, &plan)?;
    }
    Ok(if plan.skipped.is_empty() {
        Exit::Done
    } else {
        Exit::PartlyFailed
    })
}

/// The plan for a request, if the hosts find nothing wrong with it.
pub(crate) fn checked_plan(
    hosts: &AdminHosts<'_>,
    request: DiskRequest,
) -> CommandResult<DiskPlan> {
    let plan = plan::plan(&[request], &hosts.survey, hosts.random_id())?;
    dry_run::rehearse_plan(hosts, &plan)?;
    Ok(plan)
}
