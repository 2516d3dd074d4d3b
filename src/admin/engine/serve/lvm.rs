//! Reads the volume groups of this host, and spells LVM's commands.

use crate::admin::engine::decide::job::{DiskJob, DiskStep};
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::extent_runs::{ExtentRun, Legs};
use crate::core::storage::lvm::{VolumeGroup, VolumeName, tag_of_job};
use crate::host::observe::block_layers::{lies_on_drbd, sector_size};
use crate::host::observe::lvm_reports::{filled, report};
pub(super) use crate::host::observe::lvm_reports::{volumes, without_drbd_devices};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

/// The program and the words with which a rehearsal tests a step that takes space. A new volume is
/// made with the same.
pub(crate) fn command_for(job: &DiskJob, step: &DiskStep) -> Option<(&'static str, Vec<String>)> {
    let (program, words): (_, &[&str]) = match step {
        // `--yes` wipes the signatures that an earlier volume has left in this space.
        DiskStep::CreateVolume(name, size) => (
            "lvcreate",
            &[
                "--yes",
                "--addtag",
                &tag_of_job(job.id),
                "-L",
                &format!("{}b", size.0),
                "-n",
                &name.temporary(job.id).name,
                &name.group,
            ],
        ),
        DiskStep::ExtendOntoZeros(name, size) => (
            "lvextend",
            &["-L", &format!("{}b", size.0), &name.to_string()],
        ),
        _ => return None,
    };
    Some((program, words.iter().map(|word| word.to_string()).collect()))
}

/// `below_drbd`: the disks that drbd.conf names here.
pub(super) fn groups(
    system: &dyn System,
    below_drbd: &[&str],
) -> Result<Vec<VolumeGroup>, Message> {
    // There is a row for each disk of a group.
    let columns = "vg_name,vg_attr,vg_free,vg_extent_size,pv_name";
    let rows = report(system, "vgs", columns, |fields| {
        let [name, attributes, free, extent, more @ ..] = fields else {
            return None;
        };
        let group = VolumeGroup {
            name: name.to_string(),
            free: Size(free.parse().ok()?),
            extent: Size(extent.parse().ok()?),
            is_partial: attributes.get(3..4)? == "p",
            is_on_drbd: false,
            sector_sizes: Vec::new(),
            unread_disk: None,
        };
        Some((group, filled(more, 0)))
    })?;
    let resolved = |path: &str| system.resolve(Path::new(path)).unwrap_or(path.to_string());
    let below_drbd = Vec::from_iter(below_drbd.iter().map(|path| resolved(path)));
    let mut groups = BTreeMap::new();
    for (group, disk) in rows {
        // The rows of one group agree in these two. A guest's group may have the same name.
        let group = groups
            .entry((group.name.clone(), group.free))
            .or_insert(group);
        let Some(disk) = disk else {
            continue;
        };
        group.is_on_drbd |= disk.starts_with("/dev/drbd")
            || lies_on_drbd(system, &disk)
            || below_drbd.contains(&resolved(&disk));
        match sector_size(system, &disk) {
            None => group.unread_disk = Some(disk),
            Some(size) if !group.sector_sizes.contains(&size) => group.sector_sizes.push(size),
            Some(_) => {}
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_key(|it| (it.name.clone(), it.is_on_drbd));
    groups.dedup_by_key(|it| it.name.clone());
    Ok(groups)
}

pub(super) fn extent_runs(system: &dyn System, group: &str) -> Result<Vec<ExtentRun>, Message> {
    let columns = "pv_name,vg_name,lv_name,pvseg_start,pvseg_size";
    let mut runs = report(system, "pvs", columns, |fields| {
        let [disk, group, volume, start, count] = fields else {
            return None;
        };
        Some(ExtentRun {
            disk: disk.to_string(),
            group: group.to_string(),
            volume: volume.to_string(),
            start: start.parse().ok()?,
            count: count.parse().ok()?,
        })
    })?;
    runs.retain(|run| run.group == group);
    Ok(runs)
}

/// Those of the volume's last segment, which `lvextend` continues.
pub(super) fn legs(system: &dyn System, volume: &VolumeName) -> Result<Legs, Message> {
    let columns = "lv_full_name,seg_start,segtype,stripes";
    let mut segments = report(system, "lvs", columns, |fields| {
        let [name, start, segment_type, stripes] = fields else {
            return None;
        };
        let legs = Legs::of(segment_type, stripes.parse().ok()?);
        Some((name.to_string(), start.parse::<u64>().ok()?, legs))
    })?;
    segments.retain(|(name, ..)| *name == volume.to_string());
    let last = segments.into_iter().max_by_key(|(_, start, _)| *start);
    last.map(|(.., legs)| legs).ok_or_else(|| missing(volume))
}

pub(super) fn missing(volume: &VolumeName) -> Message {
    msg!("LVM does not show {}", volume)
}
