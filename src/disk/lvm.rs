//! Reads the volume groups and the logical volumes of this host.

use super::steps::output_of;
use crate::core::disk::volume::{LvmVolume, VolumeGroup, VolumeName};
use crate::core::message::Message;
use crate::core::size::Size;
use crate::msg;
use crate::system::{Call, CallError, System};

pub(super) fn groups(system: &dyn System) -> Result<Vec<VolumeGroup>, Message> {
    report(
        system,
        "vgs",
        "vg_name,vg_attr,vg_free,vg_extent_size",
        |fields| {
            let [name, attributes, free, extent] = fields else {
                return None;
            };
            Some(VolumeGroup {
                name: name.to_string(),
                free: Size(free.parse().ok()?),
                extent: Size(extent.parse().ok()?),
                is_partial: attributes.get(3..4)? == "p",
            })
        },
    )
}

pub(super) fn volumes(system: &dyn System) -> Result<Vec<LvmVolume>, Message> {
    report(
        system,
        "lvs",
        "vg_name,lv_name,lv_attr,lv_size,origin_size,lv_tags",
        |fields| {
            let [group, name, attributes, size, origin_size, tags] = fields else {
                return None;
            };
            // The size of a snapshot is that of its store of changes.
            let size = if attributes.starts_with('s') {
                origin_size
            } else {
                size
            };
            Some(LvmVolume {
                name: VolumeName {
                    group: group.to_string(),
                    name: name.to_string(),
                },
                size: Size(size.parse().ok()?),
                tags: tags.split_terminator(',').map(String::from).collect(),
                // An `X` says that LVM cannot tell.
                is_open: attributes.get(5..6)? != "-",
                is_thin: attributes.starts_with('V'),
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
    let call = Call::new(program, options);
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
