//! Saves the disk jobs of this host, and ends them when they are finished or given up. The work in
//! between is done by [`steps`].

use super::{old_hosts, owed_verify, placeholder, resync_rate, step_lock, steps};
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskWork, clashing_job};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::VolumeName;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::host::store::{dead_hosts, disk_jobs, growing_disks, record, remembered_fleet};
use crate::system::System;
use crate::{msg, standby};

fn is_saved(system: &dyn System, job: &DiskJob) -> bool {
    let saved = disk_jobs::read::<DiskJob>(system, &job.name());
    saved.is_some_and(|saved| (saved.id, saved.run) == (job.id, job.run))
}

pub(super) fn check_is_saved(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    if !is_saved(system, job) {
        return Err(msg!(
            "another command has taken over the work on {}",
            job.resource
        ));
    }
    Ok(())
}

pub(super) fn save(system: &dyn System, jobs: &[DiskJob]) -> Result<(), Message> {
    let _lock = step_lock(system, "xen-migrate disk")?;
    let us = hostname::host(system)?;
    let others = disk_jobs::read_all::<DiskJob>(system);
    // The record would take a job on a full disk, where only one that has begun should go on.
    let is_new = |job: &DiskJob| others.iter().all(|it| it.id != job.id);
    if jobs.iter().any(is_new)
        && let Some(why) = system.why_unwritable(steps::COPIES_FOLDER)
    {
        return Err(msg!("{}: {}", steps::COPIES_FOLDER, why));
    }
    for job in jobs {
        if let Some(other) = clashing_job(job, &us, &others) {
            return Err(msg!(
                "The work on the disk {} is not finished.",
                other.resource
            ));
        }
        let is_unwatched = |it: &DiskJob| it.name() == job.name() && !it.is_watched;
        if owed_verify::is_owed(system, job) || (job.is_watched && others.iter().any(is_unwatched))
        {
            owed_verify::watch(system, job, true)?;
        }
        disk_jobs::save(system, &job.name(), job)?;
    }
    Ok(())
}

pub(super) fn forget(system: &dyn System, jobs: &[DiskJob]) -> Result<(), Message> {
    for job in jobs.iter().filter(|job| is_saved(system, job)) {
        // Its host may be away, and has no other record that would tell it of this.
        if job.follows.is_some() {
            disk_jobs::record_cancelled(system, job.id)?;
        }
        end_job(system, job)?;
    }
    Ok(())
}

pub(super) fn cancel(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    if is_saved(system, job) {
        disk_jobs::record_cancelled(system, job.id)?;
        end_job(system, job)?;
    }
    Ok(())
}

pub(super) fn end_stuck_resync(context: Context<'_>, job: &DiskJob) -> Result<(), Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    let drbd = drbd_state(system, &us);
    // The other hosts are asked by the name of a domU, which a new disk may lack.
    let domu = match job.domus.first() {
        Some(domu) => domu.clone(),
        None => job.resource.as_str().parse()?,
    };
    stuck::end(context, &us, &domu, drbd.kernel_replica(&job.resource));
    Ok(())
}

pub(super) fn finish(
    context: Context<'_>,
    job: &DiskJob,
    has_old_host_left: bool,
) -> Result<(), Message> {
    let system = context.system;
    let own_site = job.site(&hostname::host(system)?);
    match (&job.work, own_site) {
        (DiskWork::Grow(_), Some(site)) if site.has_disks() => {
            steps::perform(system, job, &DiskStep::RecordMetadata)?;
            if !owed_verify::is_owed(system, job) {
                growing_disks::remove(system, &job.resource)?;
            }
        }
        (DiskWork::Move(_), Some(_)) => {
            old_hosts::remember(system, job, !has_old_host_left)?;
            // The new standby needs the domU's config.
            standby::send::sync_after_command(context);
        }
        // The standby may have refused the last list, for lack of the resource.
        (DiskWork::Rebuild(_), Some(_)) => standby::send::sync_after_command(context),
        // The other jobs on the disk go on without the host that has left, and will not end here.
        (DiskWork::Move(_), None) => {
            for other in disk_jobs::read_all::<DiskJob>(system) {
                if other.resource == job.resource && other.id != job.id {
                    end_job(system, &other)?;
                }
            }
        }
        _ => {}
    }
    end_job(system, job)
}

/// `remove` keeps its jobs until each dead host is back, or has lost its key.
pub(crate) fn end_removals_that_await(system: &dyn System, host: &HostName) -> Result<(), Message> {
    let dead = dead_hosts::read(system);
    let members = remembered_fleet::members(system);
    let is_awaited =
        |other: &HostName| members.contains(other) && dead.iter().any(|it| it.host == *other);
    for job in disk_jobs::read_all::<DiskJob>(system) {
        if matches!(job.work, DiskWork::Remove(_))
            && job.site(host).is_some()
            && !job.hosts().iter().any(is_awaited)
        {
            disk_jobs::record_cancelled(system, job.id)?;
            end_job(system, &job)?;
        }
    }
    Ok(())
}

fn end_job(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    // This fails if the disk is detached, and then the options are gone anyway.
    if let Err(why) = resync_rate::restore(system, job) {
        system.log(&format!("disk {}: {}", job.resource, why.english()));
    }
    if let DiskWork::Grow(_) = job.work
        && let Some(site) = job.site(&hostname::host(system)?)
        && let Some(volume) = site
            .volumes
            .first()
            .and_then(|it| VolumeName::of_path(&it.disk))
        && let Err(why) = placeholder::clean_up(system, job, &volume)
    {
        // `disk` lists a placeholder that stays.
        system.log(&format!("disk {}: {}", job.resource, why.english()));
    }
    record::remember(system, |record| {
        record.disk_fills.remove(&job.resource);
        record.disk_jobs.remove(&job.name());
    })
}
