//! Keeps how far a new volume has been filled, and watches the image meanwhile.

use super::image;
use crate::core::disk::job::{DiskJob, DiskStep, DiskWork};
use crate::core::words::message::Message;
use crate::core::words::names::HostName;
use crate::host::store::record::{Record, Rules};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;

/// Without this file, the volume is filled from its beginning.
fn record(job: &DiskJob) -> Record<(u32, DiskStep)> {
    Record::at(
        format!("/var/lib/xen-migrate/filled/{}.json", job.resource),
        Rules::CACHE,
    )
}

pub(super) fn note_done(
    system: &dyn System,
    job: &DiskJob,
    step: &DiskStep,
) -> Result<(), Message> {
    record(job).save(system, &(job.id, step.clone()))
}

pub(super) fn forget(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    record(job).remove(system)
}

pub(super) fn last_fills(system: &dyn System, jobs: &[DiskJob]) -> BTreeMap<u32, DiskStep> {
    jobs.iter()
        .filter_map(|job| record(job).known(system))
        .collect()
}

/// A copy takes hours, in which a backup may replace the file.
pub(super) fn check_image_is_unchanged(
    system: &dyn System,
    job: &DiskJob,
    us: &HostName,
) -> Result<(), Message> {
    if let DiskWork::Add(disk) = &job.work
        && let Some(copied) = &disk.image
        && job.sites[0].host.same_host(us)
        && !image::examine(system, &copied.path)?.is_same_as(copied)
    {
        return Err(msg!("{} has changed while it was copied", copied.path));
    }
    Ok(())
}
