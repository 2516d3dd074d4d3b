//! The disk jobs of `create` and `disk add --for`.
//!
//! A verb first calls [`fill`], then gives the guest its config, and only then calls [`end`]. So
//! the jobs are saved for as long as anything is left to do, and a second run finds them.

use crate::admin::disk::decide::next_step;
use crate::admin::disk::decide::plan::{self, DiskPlan};
use crate::admin::disk::decide::request::DiskRequest;
use crate::admin::disk::work;
use crate::admin::engine::decide::job::DiskJob;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::admin::guest::decide::new_guest::request_to_resume;
use crate::core::report::exit::CommandResult;

pub(super) fn plan(hosts: &AdminHosts<'_>, requests: &[DiskRequest]) -> CommandResult<DiskPlan> {
    plan::plan(requests, &hosts.survey, hosts.random_id())
}

pub(super) fn plan_to_resume(hosts: &AdminHosts<'_>, jobs: &[&DiskJob]) -> CommandResult<DiskPlan> {
    let requests = jobs.iter().filter_map(|job| request_to_resume(job));
    plan(hosts, &Vec::from_iter(requests))
}

/// Makes the disks, and copies their images. Afterwards no host has a job with an image, so no
/// later run can write one over what the guest has written.
pub(super) fn fill(hosts: &mut AdminHosts<'_>, plan: &mut DiskPlan) -> CommandResult<()> {
    for planned in &mut plan.jobs {
        let job = &mut planned.job;
        work::do_steps(hosts, job, next_step)?;
        if job.image().is_some() {
            job.set_guest_image(None);
            // From now on the guest may run, so a failover names it if it cannot start it.
            job.domus = Vec::from_iter(job.guest_disk().map(|it| it.domu.clone()));
            for site in &job.sites {
                hosts.tell(&site.host, &AdminOrder::Save(vec![job.clone()]))?;
            }
        }
    }
    Ok(())
}

pub(super) fn end(hosts: &mut AdminHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    for planned in &plan.jobs {
        work::end_job(hosts, &planned.job)?;
    }
    Ok(())
}
