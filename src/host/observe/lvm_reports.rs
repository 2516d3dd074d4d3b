//! Reads LVM's reports, and keeps its commands off the disks of guests.

use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::host::programs::output_of;
use crate::msg;
use crate::system::{Call, CallError, Look, Query};
use std::path::Path;

const BLOCK_DEVICES: &str = "/sys/class/block";

pub(crate) fn without_drbd_devices(system: &dyn Look, mut call: Call) -> Call {
    call.args.extend(filter_option(system));
    call
}

/// Keeps a command of LVM off the disks of guests. A volume group there may have the name of one of
/// ours, and a suspended disk would hang the scan. The option replaces the operator's own
/// `global_filter`, so it repeats that.
pub(crate) fn filter_option(system: &dyn Look) -> [String; 2] {
    filter_option_with(system, "")
}

/// The same with a further setting of `devices`, because LVM takes only one `--config`.
pub(crate) fn filter_option_with(system: &dyn Look, setting: &str) -> [String; 2] {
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
    let settings = format!("global_filter=[{}] {setting}", patterns.join(","));
    let section = format!("devices{{{}}}", settings.trim_end());
    ["--config".to_string(), section]
}

/// The patterns of the operator's `global_filter`, with their quotes and commas.
fn own_filter(system: &dyn Look) -> Option<String> {
    system.access(Path::new("/etc/lvm/lvm.conf")).ok()?;
    let setting = Query::new("lvmconfig", ["devices/global_filter"]).stdout_on(system)?;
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

/// A field that may be empty.
pub(crate) fn filled(fields: &[&str], position: usize) -> Option<String> {
    let field = fields.get(position).filter(|it| !it.is_empty())?;
    Some(field.to_string())
}

pub(crate) fn volumes(system: &dyn Look) -> Result<Vec<LvmVolume>, Message> {
    let columns =
        "vg_name,lv_name,lv_attr,lv_size,origin_size,lv_tags,pool_lv,data_percent,lv_uuid";
    report(system, "lvs", columns, |fields| {
        let [group, name, attributes, size, origin_size, tags, more @ ..] = fields else {
            return None;
        };
        // The size of a snapshot is that of its store of changes.
        let (size, room) = if attributes.starts_with('s') {
            (origin_size, Some(Size(size.parse().ok()?)))
        } else {
            (size, None)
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
            zeroes_new_blocks: attributes.get(7..8)? == "z",
            free_in_pool: free.filter(|_| attributes.starts_with('t')),
            is_raid: matches!(attributes.get(6..7)?, "r" | "m"),
            has_snapshot: attributes.starts_with(['o', 'O']),
            uuid: filled(more, 2),
            is_readable: attributes.get(4..5)? == "a" && !attributes.starts_with('S'),
            room,
            used_percent: used_percent.map(|it| it as u8),
        })
    })
}

pub(crate) fn report<T>(
    system: &dyn Look,
    program: &str,
    columns: &str,
    read_row: fn(&[&str]) -> Option<T>,
) -> Result<Vec<T>, Message> {
    let format = "--noheadings --nosuffix --units b --separator |";
    let options = format.split(' ').chain(["-o", columns]);
    let call = Query::new(
        program,
        options.map(String::from).chain(filter_option(system)),
    );
    let text = match system.query(&call) {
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
