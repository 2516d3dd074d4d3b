//! Reads the volume groups and the logical volumes of this host, and spells LVM's commands.

use super::steps::output_of;
use crate::core::disk::job::{DiskJob, DiskStep};
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeGroup, VolumeName, tag_of_job};
use crate::host::observe::block_layers::{lies_on_drbd, sector_size};
use crate::msg;
use crate::system::{Call, CallError, System};
use std::collections::BTreeMap;
use std::path::Path;

const BLOCK_DEVICES: &str = "/sys/class/block";

/// Keeps a command of LVM off the disks of guests. A volume group there may have the name of one of
/// ours, and a suspended disk would hang the scan. The option replaces the operator's own
/// `global_filter`, so it repeats that.
pub(super) fn without_drbd_devices(system: &dyn System, mut call: Call) -> Call {
    let mut patterns = Vec::new();
    for device in system.list(Path::new(BLOCK_DEVICES)).unwrap_or_default() {
        // A shared resource has active volumes on it.
        let holders = || system.list(Path::new(&format!("{BLOCK_DEVICES}/{device}/holders")));
        if device.starts_with("drbd") && holders().is_ok_and(|it| !it.is_empty()) {
            patterns.push(format!(r#""a|^/dev/{device}$|""#));
        }
    }
    patterns.push(r#""r|^/dev/drbd|""#.to_string());
    patterns.extend(own_filter(system));
    let filter = format!("devices{{global_filter=[{}]}}", patterns.join(","));
    call.args.extend(["--config".to_string(), filter]);
    call
}

/// The patterns of the operator's `global_filter`, with their quotes and commas.
fn own_filter(system: &dyn System) -> Option<String> {
    system.access(Path::new("/etc/lvm/lvm.conf")).ok()?;
    let setting = Call::new("lvmconfig", ["devices/global_filter"]).stdout_on(system)?;
    let patterns = setting
        .trim()
        .strip_prefix("global_filter=")?
        .trim_matches(['[', ']']);
    // A final pattern for all devices changes nothing there, but would accept a DRBD device by its other names.
    let patterns = patterns
        .trim_end_matches(r#""a|.*|""#)
        .trim_end_matches(r#""a/.*/""#)
        .trim_end_matches(',');
    (!patterns.is_empty()).then(|| patterns.to_string())
}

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

/// A field that may be empty.
fn filled(fields: &[&str], position: usize) -> Option<String> {
    let field = fields.get(position).filter(|it| !it.is_empty())?;
    Some(field.to_string())
}

pub(super) fn volumes(system: &dyn System) -> Result<Vec<LvmVolume>, Message> {
    report(
        system,
        "lvs",
        "vg_name,lv_name,lv_attr,lv_size,origin_size,lv_tags,pool_lv,data_percent,lv_uuid",
        |fields| {
            let [group, name, attributes, size, origin_size, tags, more @ ..] = fields else {
                return None;
            };
            // The size of a snapshot is that of its store of changes.
            let size = if attributes.starts_with('s') {
                origin_size
            } else {
                size
            };
            let size = Size(size.parse().ok()?);
            let used_percent = filled(more, 1).and_then(|it| it.parse::<f64>().ok());
            let free = used_percent.map(|used| Size((size.0 as f64 * (1.0 - used / 100.0)) as u64));
            Some(LvmVolume {
                name: VolumeName {
                    group: group.to_string(),
                    name: name.to_string(),
                },
                size,
                tags: tags.split_terminator(',').map(String::from).collect(),
                // An `X` says that LVM cannot tell.
                is_open: attributes.get(5..6)? != "-",
                is_thin: attributes.starts_with('V'),
                pool: filled(more, 0),
                free_in_pool: free.filter(|_| attributes.starts_with('t')),
                is_raid: matches!(attributes.get(6..7)?, "r" | "m"),
                has_snapshot: attributes.starts_with(['o', 'O']),
                uuid: filled(more, 2),
            })
        },
    )
}

fn report<T>(
    system: &dyn System,
    program: &str,
    columns: &str,
    read_row: fn(&[&str]) -> Option<T>,
) -> Result<Vec<T>, Message> {
    let options = [
        "--noheadings",
        "--nosuffix",
        "--units",
        "b",
        "--separator",
        "|",
        "-o",
        columns,
    ];
    let call = without_drbd_devices(system, Call::new(program, options));
    let text = match system.run(&call) {
        Err(CallError::NotFound(_)) => return Ok(Vec::new()),
        output => output_of(&call, output?)?,
    };
    let mut rows = Vec::new();
    for line in text.lines().filter(|line| line.contains('|')) {
        let row = read_row(&Vec::from_iter(line.trim().split('|')));
        rows.push(row.ok_or_else(|| msg!("{}: this line is not understood: {}", program, line))?);
    }
    Ok(rows)
}
