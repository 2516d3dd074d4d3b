//! The disk jobs of `create` and `disk add --for`. They end only after the guest has got its disks.

use crate::core::disk::guests::new_guest::request_to_resume;
use crate::core::disk::job::DiskJob;
use crate::core::disk::next_step;
use crate::core::disk::plan::{self, DiskPlan};
use crate::core::disk::request::DiskRequest;
use crate::core::report::exit::CommandResult;
use crate::disk::hosts::DiskHosts;
use crate::disk::serve::DiskOrder;
use crate::disk::work;

pub(super) fn plan(hosts: &DiskHosts<'_>, requests: &[DiskRequest]) -> CommandResult<DiskPlan> {
    plan::plan(requests, &hosts.survey, hosts.random_id())
}

pub(super) fn plan_to_resume(hosts: &DiskHosts<'_>, jobs: &[&DiskJob]) -> CommandResult<DiskPlan> {
    let requests = jobs.iter().filter_map(|job| request_to_resume(job));
    plan(hosts, &Vec::from_iter(requests))
}

/// Makes the disks, and copies their images. Afterwards no host has a job with an image, so no
/// later run can write one over what the guest has written.
pub(super) fn fill(hosts: &mut DiskHosts<'_>, plan: &mut DiskPlan) -> CommandResult<()> {
    for planned in &mut plan.jobs {
        let job = &mut planned.job;
        work::do_steps(hosts, job, next_step)?;
        if job.image().is_some() {
            job.set_guest_image(None);
            // From now on the guest may run, so a failover names it if it cannot start it.
            job.domus = Vec::from_iter(job.guest_disk().map(|it| it.domu.clone()));
            for site in &job.sites {
                hosts.tell(&site.host, &DiskOrder::Save(vec![job.clone()]))?;
            }
        }
    }
    Ok(())
}

pub(super) fn end(hosts: &mut DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    for planned in &plan.jobs {
        work::end_job(hosts, &planned.job)?;
    }
    Ok(())
}
