//! Reads the volume groups of this host, and spells LVM's commands.

use crate::core::disk::job::{DiskJob, DiskStep};
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::lvm::{VolumeGroup, tag_of_job};
use crate::host::observe::block_layers::{lies_on_drbd, sector_size};
use crate::host::observe::lvm_reports::{filled, report};
pub(super) use crate::host::observe::lvm_reports::{volumes, without_drbd_devices};
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

/// The program and the words for a step that takes space. The rehearsal has the same.
pub(super) fn command_for(job: &DiskJob, step: &DiskStep) -> Option<(&'static str, Vec<String>)> {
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
        DiskStep::ExtendVolume(name, size) => (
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
