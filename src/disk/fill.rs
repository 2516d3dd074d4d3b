//! Keeps how far a new volume has been filled, and watches the image meanwhile.

use super::image;
use crate::core::disk::job::{DiskJob, DiskStep, DiskWork};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::store::record;
use crate::msg;
use crate::system::System;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Without this note, the volume is filled from its beginning.
pub(super) fn note_done(
    system: &dyn System,
    job: &DiskJob,
    step: &DiskStep,
) -> Result<(), Message> {
    let fill = serde_json::to_value((job.id, step))?;
    record::update(system, |record| {
        record.disk_fills.insert(job.resource.clone(), fill.clone());
    })
}

pub(super) fn forget(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    record::update(system, |record| {
        record.disk_fills.remove(&job.resource);
    })
}

pub(super) fn last_fills(system: &dyn System, jobs: &[DiskJob]) -> BTreeMap<u32, DiskStep> {
    let record = record::known(system);
    jobs.iter()
        .filter_map(|job| record.disk_fills.get(&job.resource))
        .filter_map(|fill| <(u32, DiskStep)>::deserialize(fill).ok())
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
