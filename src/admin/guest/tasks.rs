//! Prints and carries out the steps that change a guest's config, its entry in the table, and the
//! records of it. A *task* is such a step together with its host. `disk move` uses the same steps,
//! but here they belong to no saved job: a second run works them out anew.

use crate::admin::disk::decide::domus::line_about_config;
use crate::admin::disk::output;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask};
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::{DomuName, ResourceName};
use crate::msg;

/// The lines of a plan for the steps that change the operator's files.
pub(super) fn print_tasks(hosts: &AdminHosts<'_>, tasks: &[DiskTask]) {
    for task @ (host, step) in tasks {
        if let DiskStep::WriteTable(change) = step {
            output::print_files(hosts.context, &[(host.clone(), change.clone())]);
        } else if let Some(line) = line_about_config(task) {
            hosts.context.out(msg!("  {}", line));
        }
    }
}

/// Carries out the tasks in their order. Consecutive tasks of one host go in one order, to save
/// logins.
pub(super) fn do_tasks(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    tasks: &[DiskTask],
) -> CommandResult<()> {
    // The job only names the steps in the log.
    let name: ResourceName = domu.as_str().replace(':', "-").parse().map_err(failed)?;
    let id = hosts.random_id();
    let job = DiskJob::unsaved(&name, id, format!("xen-migrate, for {domu}"));
    for own in tasks.chunk_by(|first, next| first.0 == next.0) {
        let steps = own.iter().map(|(_, step)| step.clone()).collect();
        let order = AdminOrder::TakeOut(Box::new(job.clone()), steps);
        hosts.tell(&own[0].0, &order)?;
    }
    Ok(())
}
