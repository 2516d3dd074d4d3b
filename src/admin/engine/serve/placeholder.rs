//! Extends a volume by extents that hold zeros. LVM cannot join two volumes, so a placeholder takes
//! the extents and is zeroed. Then it is removed, and the volume is extended onto exactly those.
//! If that is interrupted, the extents are free again, and the next run begins with a new placeholder.

use super::lvm;
use super::steps::change;
use crate::admin::engine::decide::job::DiskJob;
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::extent_runs::{ExtentRun, own_disks_with_room};
use crate::core::storage::lvm::{
    LvmVolume, PLACEHOLDER_TAG, VolumeName, tag_of_extension, tag_of_job, tag_of_zeros,
};
use crate::host::observe::lvm_reports::filter_option_with;
use crate::system::System;

/// Takes the extents that the volume needs to have this size.
pub(super) fn create(
    system: &dyn System,
    job: &DiskJob,
    volume: &VolumeName,
    size: Size,
) -> Result<(), Message> {
    let volumes = lvm::volumes(system)?;
    // A growing to another size has left it.
    for earlier in volumes.iter().filter(|it| it.is_placeholder_of(volume)) {
        remove(system, job, &earlier.name)?;
    }
    let groups = lvm::groups(system, &[])?;
    let group = groups.iter().find(|it| it.name == volume.group);
    let extent = group.ok_or_else(|| lvm::missing(volume))?.extent;
    let present = find(&volumes, volume)?.size;
    let more = size.0.saturating_sub(present.0);
    let legs = lvm::legs(system, volume)?;
    let extents = legs.extents_for(more.div_ceil(extent.0));

    let (tag, name) = (tag_of_job(job.id), volume.temporary(job.id).name);
    let (bytes, stripes) = (format!("{}b", extents * extent.0), legs.all.to_string());
    let extension = tag_of_extension(present, size);
    let mut words = vec!["--yes"];
    for tag in [&tag, PLACEHOLDER_TAG, &extension] {
        words.extend(["--addtag", tag]);
    }
    // With one stripe for each leg, the extents lie on as many disks as the volume needs.
    words.extend([
        "--stripes",
        &stripes,
        "-L",
        &bytes,
        "-n",
        &name,
        &volume.group,
    ]);
    let runs = lvm::extent_runs(system, &volume.group)?;
    words.extend(own_disks_with_room(&volume.name, legs, extents, &runs).unwrap_or_default());
    change(system, job, "lvcreate", &words)
}

pub(super) fn extend_onto_zeros(
    system: &dyn System,
    job: &DiskJob,
    volume: &VolumeName,
    size: Size,
) -> Result<(), Message> {
    let (name, bytes) = (volume.to_string(), format!("{}b", size.0));
    let mut words = vec!["-L", &bytes, &name];
    let before = find(&lvm::volumes(system)?, volume)?.clone();
    if before.is_thin {
        return change(system, job, "lvextend", &words);
    }

    let placeholder = volume.temporary(job.id);
    let mut runs = lvm::extent_runs(system, &volume.group)?;
    runs.retain(|run| run.belongs_to(&placeholder.name));
    // Without a range, `lvextend` would take any extents.
    if runs.is_empty() {
        return Err(lvm::missing(&placeholder));
    }
    let ranges = Vec::from_iter(runs.iter().map(ExtentRun::as_range));
    words.extend(ranges.iter().map(String::as_str));
    remove(system, job, &placeholder)?;
    change(system, job, "lvextend", &words)?;

    // LVM rounds the size up to whole stripes.
    let tag = tag_of_zeros(before.size, find(&lvm::volumes(system)?, volume)?.size);
    change(system, job, "lvchange", &["--addtag", &tag, &name])
}

/// Removes what a growing has left in LVM: its placeholder, and the tags on the volume.
pub(super) fn clean_up(
    system: &dyn System,
    job: &DiskJob,
    volume: &VolumeName,
) -> Result<(), Message> {
    for found in lvm::volumes(system)? {
        if found.is_placeholder_of(volume) {
            remove(system, job, &found.name)?;
        } else if found.name == *volume {
            for tag in found.tags_of_zeros() {
                change(
                    system,
                    job,
                    "lvchange",
                    &["--deltag", tag, &volume.to_string()],
                )?;
            }
        }
    }
    Ok(())
}

/// A disk may return anything for blocks that it has discarded, also what was there before the zeros.
fn remove(system: &dyn System, job: &DiskJob, placeholder: &VolumeName) -> Result<(), Message> {
    let [option, settings] = filter_option_with(system, "issue_discards=0");
    let words = ["--yes", &placeholder.to_string(), &option, &settings];
    change(system, job, "lvremove", &words)
}

fn find<'a>(volumes: &'a [LvmVolume], name: &VolumeName) -> Result<&'a LvmVolume, Message> {
    let found = volumes.iter().find(|it| it.name == *name);
    found.ok_or_else(|| lvm::missing(name))
}
