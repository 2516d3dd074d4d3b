//! Keeps how far a new volume has been filled, and watches the image meanwhile.

use super::image;
use crate::core::disk::job::{DiskJob, DiskStep, DiskWork};
use crate::core::words::message::Message;
use crate::core::words::names::HostName;
use crate::host::act::services::{delete, exists, read, write};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;

/// Without this file, the volume is filled from its beginning.
fn path(job: &DiskJob) -> String {
    format!("/var/lib/xen-migrate/filled/{}.json", job.resource)
}

pub(super) fn note_done(
    system: &dyn System,
    job: &DiskJob,
    step: &DiskStep,
) -> Result<(), Message> {
    write(system, &path(job), &serde_json::to_vec(&(job.id, step))?)
}

pub(super) fn forget(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    if exists(system, &path(job)) {
        delete(system, &path(job))?;
    }
    Ok(())
}

pub(super) fn last_fills(system: &dyn System, jobs: &[DiskJob]) -> BTreeMap<u32, DiskStep> {
    let last_of = |job| serde_json::from_slice(&read(system, &path(job)).ok()??).ok();
    jobs.iter().filter_map(last_of).collect()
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
