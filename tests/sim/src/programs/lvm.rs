//! The programs for the volumes below DRBD: LVM's, `dd`, `stat` and `drbdmeta`.

use crate::invariants::Kind;
use crate::model::Fleet;
use crate::model::lvm::{EXTENT_BYTES, LogicalVolume, VolumeKind, disk_of_group};
use crate::model::stacked::Form;
use crate::programs::{Ctx, Printed, drbd_size};
use std::ops::Range;

const TEST_MODE: &str =
    "  TEST MODE: Metadata will NOT be updated and volumes will not be (de)activated.\n";

/// The setting with which `lvremove` leaves the data of the extents alone.
const KEEPS_BLOCKS: &str = "--config=devices/issue_discards=0";

/// The distance between the first extents of two volumes, which is more than a group has.
const EXTENT_STRETCH: u64 = 10_000_000;

/// `None`: it is none of these programs, or not about such a volume.
pub(super) fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    // The filter keeps LVM off the DRBD devices, which have no volume group of a guest here.
    if let [rest @ .., "--config", filter] = args
        && filter.starts_with("devices{global_filter=")
    {
        // `lvm.conf` may have `issue_discards = 1`, after which a disk can return anything.
        let keeps_blocks = name == "lvremove" && filter.contains("issue_discards=0");
        let kept = keeps_blocks.then_some(KEEPS_BLOCKS);
        return run(
            ctx,
            name,
            &Vec::from_iter(kept.into_iter().chain(rest.iter().copied())),
        );
    }
    if let Some(speed) = ctx
        .lab
        .with(|fleet| fleet.disk_speed)
        .filter(|_| name == "dd")
    {
        let bytes: u64 = operand(args, "count=")
            .and_then(|it| it.parse().ok())
            .unwrap_or(0);
        ctx.lab.pass(bytes * 1000 / (speed << 20));
        ctx.lab.exit_if_killed(ctx.host, ctx.caller);
    }
    if name == "lvcreate" && args.contains(&"--snapshot") {
        ctx.lab
            .pass(ctx.lab.with(|fleet| fleet.time_for_snapshot(ctx.host)));
        ctx.lab.exit_if_killed(ctx.host, ctx.caller);
    }
    if let ("lvm", [command, "--test", rest @ ..]) = (name, args) {
        let before = ctx.lab.with(|fleet| fleet.host(ctx.host).volumes.clone());
        let mut printed = run(ctx, command, rest)?;
        ctx.lab
            .with(|fleet| fleet.host_mut(ctx.host).volumes = before);
        printed.err.insert_str(0, TEST_MODE);
        return Some(printed);
    }
    ctx.lab.with(|fleet| {
        if !fleet.has_storage {
            return None;
        }
        let mut lvm = Lvm { fleet, host: ctx.host };
        let done = match (name, args) {
            ("vgs" | "lvs", _) => Ok(lvm.report(name, args)),
            ("pvs", _) if option(args, &["-o"]).is_some_and(|it| it.starts_with("pv_name,")) => Ok(lvm.extent_rows()),
            ("lvcreate", [.., group, disk]) if disk.starts_with("/dev/sd") => lvm.create(group, args),
            ("lvcreate", [.., group]) => lvm.create(group, args),
            ("lvextend", ["-L", size, volume, ranges @ ..]) if lvm.volume(volume).is_ok() => lvm.extend(volume, size, ranges),
            ("lvrename", [group, old, new]) => lvm.rename(group, old, new),
            ("lvremove", [.., volume]) => lvm.remove(volume, args.contains(&KEEPS_BLOCKS)),
            ("lvchange", ["--addtag", tag, volume]) => lvm.volume(volume).map(|it| {
                it.tags.push(tag.to_string());
                String::new()
            }),
            ("lvchange", ["--deltag", tag, volume]) => lvm.volume(volume).map(|it| {
                it.tags.retain(|own| own != tag);
                String::new()
            }),
            ("blkdiscard", ["--zeroout", volume]) if !volume.starts_with("/dev/drbd") => {
                lvm.volume(volume).map(|it| it.bytes).and_then(|bytes| lvm.write(volume, &[&format!("count={bytes}")]))
            }
            ("drbdmeta", ["--force", "--ignore-sanity-checks", _, _, volume, "internal", "create-md", slots @ ..]) => lvm.overwrite(volume).map(|it| {
                it.slots = slots.first().and_then(|it| it.parse().ok());
                it.metadata_end = Some(it.bytes);
                String::new()
            }),
            ("drbdmeta", ["--verbose", _, _, volume, "internal", "dstate"]) => match lvm.volume(volume) {
                Ok(it) if it.metadata_end == Some(it.bytes) => Ok("Consistent\n".to_string()),
                Ok(it) if it.metadata_end == Some(it.noted_end) => Err("Metadata was at the last known location, and seems to still be valid.\nNo valid meta data found".to_string()),
                _ => Err("No valid meta data found".to_string()),
            },
            ("blkdiscard", ["--zeroout", "--force", "--offset", offset, "--length", length, volume]) => {
                lvm.write(volume, &[&format!("seek={offset}"), &format!("count={length}")])
            }
            ("dd", _) => lvm.write(operand(args, "of=").filter(|it| *it != "/dev/null")?, args),
            ("stat", [.., path]) => match lvm.fleet.host(ctx.host).files.read(path) {
                Ok(bytes) => Ok(format!("{} {} regular file\n", bytes.len(), time_of(&bytes))),
                Err(why) => Err(format!("cannot statx '{path}': {why}")),
            },
            _ => return None,
        };
        Some(done.map_or_else(|why| Printed::fail(5, format!("  {why}\n")), Printed::ok))
    })
}

/// The simulated files have no times, so another content stands for a later change.
fn time_of(content: &[u8]) -> u32 {
    content.iter().fold(0, |sum: u32, byte| {
        sum.wrapping_mul(31).wrapping_add((*byte).into())
    })
}

fn operand<'a>(args: &[&'a str], key: &str) -> Option<&'a str> {
    args.iter().find_map(|arg| arg.strip_prefix(key))
}

fn option<'a>(args: &[&'a str], names: &[&str]) -> Option<&'a str> {
    args.iter()
        .skip_while(|it| !names.contains(it))
        .nth(1)
        .copied()
}

/// In whole extents.
fn bytes_of(size: &str) -> Result<u64, String> {
    for (unit, shift) in [('b', 0), ('m', 20), ('g', 30)] {
        let number = size
            .to_lowercase()
            .strip_suffix(unit)
            .map(str::parse::<u64>);
        if let Some(Ok(number)) = number {
            return Ok((number << shift).next_multiple_of(EXTENT_BYTES));
        }
    }
    Err(format!("Invalid argument for --size: {size}"))
}

struct Lvm<'a> {
    fleet: &'a mut Fleet,
    host: &'a str,
}

impl Lvm<'_> {
    fn volume(&mut self, word: &str) -> Result<&mut LogicalVolume, String> {
        let volume = self.fleet.logical_volume(self.host, word);
        volume.ok_or(format!("Failed to find logical volume \"{word}\""))
    }

    /// The columns are always those that xen-migrate asks for.
    fn report(&self, program: &str, args: &[&str]) -> String {
        let rows = match program {
            "vgs" => self.group_rows(),
            _ if option(args, &["-o"]).is_some_and(|it| it.contains("segtype")) => {
                self.segment_rows()
            }
            _ => {
                let volumes = &self.fleet.host(self.host).volumes;
                volumes.iter().map(|it| self.volume_row(it)).collect()
            }
        };
        rows.replace('|', option(args, &["--separator"]).unwrap_or(" "))
    }

    fn group_rows(&self) -> String {
        let mut text = String::new();
        for (position, group) in self.fleet.host(self.host).groups.iter().enumerate() {
            let free = self.fleet.free_bytes(self.host, &group.name).unwrap_or(0);
            let disk = disk_of_group(position);
            text += &format!(
                "  {}|wz--n-|{free}|{EXTENT_BYTES}|/dev/{disk}\n",
                group.name
            );
        }
        for (resource, stacked) in self.fleet.stacked_on(self.host) {
            if matches!(stacked.form, Form::Volume | Form::ThinVolume) {
                let (group, free) = (stacked.names().0, 100u64 << 30);
                let disk = resource.device_name();
                text += &format!("  {group}|wz--n-|{free}|{EXTENT_BYTES}|/dev/{disk}\n");
            }
        }
        text
    }

    fn segment_rows(&self) -> String {
        let mut text = String::new();
        for volume in &self.fleet.host(self.host).volumes {
            let kind = match volume.kind {
                VolumeKind::Raid => "raid1|2",
                VolumeKind::Thin(_) | VolumeKind::ThinSnapshot(_) => "thin|0",
                _ => "linear|1",
            };
            text += &format!("  {}/{}|0|{kind}\n", volume.group, volume.name);
        }
        text
    }

    fn extent_rows(&self) -> String {
        let (host, mut text) = (self.fleet.host(self.host), String::new());
        for (position, group) in host.groups.iter().enumerate() {
            let place = format!("/dev/{}|{}", disk_of_group(position), group.name);
            for volume in host.volumes.iter().filter(|it| it.group == group.name) {
                let extents = volume.cost_of(volume.bytes) / EXTENT_BYTES;
                text += &format!(
                    "  {place}|{}|{}|{extents}\n",
                    volume.name, volume.first_extent
                );
            }
            let free = self.fleet.free_bytes(self.host, &group.name).unwrap_or(0);
            text += &format!("  {place}||0|{}\n", free / EXTENT_BYTES);
        }
        text
    }

    fn free_zeros(&mut self, group: &str) -> &mut Range<u64> {
        let mut groups = self.fleet.host_mut(self.host).groups.iter_mut();
        &mut groups
            .find(|it| it.name == group)
            .expect("a group")
            .free_zeros
    }

    fn volume_row(&self, volume: &LogicalVolume) -> String {
        let (mut origin_size, mut pool, mut used) = (String::new(), "", String::new());
        let (mut kind, mut target) = ('-', '-');
        match &volume.kind {
            VolumeKind::Linear => {}
            VolumeKind::Raid => (kind, target) = ('r', 'r'),
            VolumeKind::Thin(name) | VolumeKind::ThinSnapshot(name) => {
                (kind, target, pool) = ('V', 't', name)
            }
            VolumeKind::Pool => {
                let thin = VolumeKind::Thin(volume.name.clone());
                let bytes: u64 = self
                    .in_group_of(volume)
                    .filter(|it| it.kind == thin)
                    .map(|it| it.bytes)
                    .sum();
                (kind, target) = ('t', 't');
                used = format!("{:.2}", 100.0 * bytes as f64 / volume.bytes as f64);
            }
            VolumeKind::Snapshot(origin) => {
                (kind, target) = ('s', 's');
                used = format!("{}.00", volume.used_percent);
                let origin = self.in_group_of(volume).find(|it| it.name == *origin);
                origin_size = origin.map_or(0, |it| it.bytes).to_string();
            }
        }
        if self.has_snapshot(volume) {
            kind = 'o';
        }
        let zeroes = if target == 't' { 'z' } else { '-' };
        let is_open = self.fleet.is_volume_open(self.host, &volume.path());
        let state = match volume.used_percent {
            _ if volume.is_skipped => '-',
            100.. => 'I',
            _ => 'a',
        };
        format!(
            "  {}|{}|{kind}wi-{state}{}{target}{zeroes}--|{}|{origin_size}|{}|{pool}|{used}|{:032x}\n",
            volume.group,
            volume.name,
            if is_open { 'o' } else { '-' },
            volume.bytes,
            volume.tags.join(","),
            volume.uuid
        )
    }

    fn in_group_of(&self, volume: &LogicalVolume) -> impl Iterator<Item = &LogicalVolume> {
        let volumes = self.fleet.host(self.host).volumes.iter();
        volumes.filter(move |it| it.group == volume.group)
    }

    fn has_snapshot(&self, volume: &LogicalVolume) -> bool {
        let snapshot = VolumeKind::Snapshot(volume.name.clone());
        self.in_group_of(volume).any(|it| it.kind == snapshot)
    }

    fn check_room(&self, group: &str, bytes: u64) -> Result<(), String> {
        match self.fleet.free_bytes(self.host, group) {
            None => Err(format!("Volume group \"{group}\" not found")),
            Some(free) if free < bytes => Err(format!(
                "Volume group \"{group}\" has insufficient free space"
            )),
            Some(_) => Ok(()),
        }
    }

    fn check_name_is_free(&mut self, group: &str, name: &str) -> Result<(), String> {
        match self.volume(&format!("{group}/{name}")) {
            Ok(_) => Err(format!("Logical Volume \"{name}\" already exists")),
            Err(_) => Ok(()),
        }
    }

    fn create(&mut self, group: &str, args: &[&str]) -> Result<String, String> {
        let usage = "Simulated is: lvcreate [--snapshot] -L SIZE -n NAME GROUP[/ORIGIN]";
        let size = option(args, &["-L", "--size"]).map(bytes_of).transpose()?;
        let mut volume = LogicalVolume {
            group: group.to_string(),
            bytes: size.unwrap_or(0),
            ..LogicalVolume::default()
        };
        if group.contains('/') {
            volume = self.snapshot_of(group, size)?;
            volume.is_skipped &= option(args, &["--setactivationskip"]) != Some("n");
        }
        if volume.bytes == 0 {
            return Err(usage.to_string());
        }
        let uuid = self.fleet.events;
        let name = option(args, &["-n", "--name"]).ok_or(usage)?;
        self.check_name_is_free(&volume.group, name)?;
        self.check_room(&volume.group, volume.cost_of(volume.bytes))?;
        // It takes the extents that were freed last.
        *self.free_zeros(&volume.group) = 0..0;
        let last = self.in_group_of(&volume).map(|it| it.first_extent).max();
        let tags = args.windows(2).filter(|it| it[0] == "--addtag");
        self.fleet.host_mut(self.host).volumes.push(LogicalVolume {
            name: name.to_string(),
            uuid,
            first_extent: last.unwrap_or(0) + EXTENT_STRETCH,
            tags: tags.map(|it| it[1].to_string()).collect(),
            ..volume
        });
        Ok(String::new())
    }

    /// With a size, even a thin volume gets a snapshot outside its pool.
    fn snapshot_of(&mut self, word: &str, size: Option<u64>) -> Result<LogicalVolume, String> {
        let origin = self.volume(word)?.clone();
        let (kind, bytes) = match (&origin.kind, size) {
            (VolumeKind::Thin(pool), None) => {
                (VolumeKind::ThinSnapshot(pool.clone()), origin.bytes)
            }
            _ => (VolumeKind::Snapshot(origin.name.clone()), size.unwrap_or(0)),
        };
        let resource = self.fleet.resource_on(self.host, &origin.path());
        Ok(LogicalVolume {
            is_skipped: size.is_none(),
            device_bytes: resource.map_or(0, |it| it.bytes),
            beats: self
                .fleet
                .beats_at(self.host, &origin.path())
                .unwrap_or_default(),
            group: origin.group,
            kind,
            bytes,
            ..LogicalVolume::default()
        })
    }

    /// `ranges` limit it to some extents, as `/dev/sdb:10-19`.
    fn extend(&mut self, word: &str, size: &str, ranges: &[&str]) -> Result<String, String> {
        let volume = self.volume(word)?.clone();
        let more = match size.strip_prefix('+') {
            Some(more) => bytes_of(more)?,
            None => bytes_of(size)?.saturating_sub(volume.bytes),
        };
        if more == 0 {
            return Err("New size is not larger than existing size".to_string());
        }
        if self.has_snapshot(&volume) {
            return Err(
                "Snapshot origin volumes can be resized only while inactive: try lvchange -an."
                    .to_string(),
            );
        }
        self.check_room(&volume.group, volume.cost_of(more))?;
        let has_zeros = self.take_extents(&volume, more, ranges)?;
        let resource = self.fleet.resource_on(self.host, &volume.path());
        let peers = resource.map_or(1, |it| self.fleet.other_hosts(self.host, &it.name).len());
        let volume = self.volume(word)?;
        if volume.used_percent < 100 {
            let used = u64::from(volume.used_percent) * volume.bytes;
            volume.used_percent = (used / (volume.bytes + more)) as u8;
        }
        volume.extend(more, has_zeros, peers);
        Ok(String::new())
    }

    /// Returns whether the extents hold zeros.
    fn take_extents(
        &mut self,
        volume: &LogicalVolume,
        more: u64,
        ranges: &[&str],
    ) -> Result<bool, String> {
        let Some((_, numbers)) = ranges.first().and_then(|it| it.split_once(':')) else {
            return Ok(false);
        };
        let (first, last) = numbers.split_once('-').ok_or("PE range invalid")?;
        let number = |word: &str| word.parse::<u64>().map_err(|_| "PE range invalid");
        let extents = number(first)?..number(last)? + 1;
        let is_taken = self
            .in_group_of(volume)
            .any(|it| it.first_extent == extents.start);
        if is_taken || extents.end - extents.start < volume.cost_of(more) / EXTENT_BYTES {
            return Err("Insufficient free space".to_string());
        }
        Ok(std::mem::take(self.free_zeros(&volume.group)) == extents)
    }

    fn rename(&mut self, group: &str, old: &str, new: &str) -> Result<String, String> {
        self.check_name_is_free(group, new)?;
        let before = self.volume(&format!("{group}/{old}"))?.clone();
        let was_inconsistent = self.fleet.is_inconsistent(self.host, &before);
        let volume = self.volume(&format!("{group}/{old}"))?;
        (volume.name, volume.was_inconsistent) = (new.to_string(), was_inconsistent);
        for other in &mut self.fleet.host_mut(self.host).volumes {
            if other.group == group && other.kind == VolumeKind::Snapshot(old.to_string()) {
                other.kind = VolumeKind::Snapshot(new.to_string());
            }
        }
        Ok(String::new())
    }

    fn remove(&mut self, word: &str, keeps_blocks: bool) -> Result<String, String> {
        let removed = self.volume(word)?.clone();
        let (path, its_snapshot) = (removed.path(), VolumeKind::Snapshot(removed.name.clone()));
        if self.fleet.is_volume_open(self.host, &path) {
            return Err(format!("Logical volume {word} in use."));
        }
        if keeps_blocks && removed.is_all_overwritten() {
            let first = removed.first_extent;
            *self.free_zeros(&removed.group) = first..first + removed.bytes / EXTENT_BYTES;
        }
        self.fleet.host_mut(self.host).volumes.retain(|it| {
            it.path() != path && (it.group != removed.group || it.kind != its_snapshot)
        });
        Ok(String::new())
    }

    fn overwrite(&mut self, word: &str) -> Result<&mut LogicalVolume, String> {
        if self.volume(word)?.has_held_data {
            let text = format!("{word} on {} has held data, and is overwritten", self.host);
            self.fleet.add_finding(Kind::Overwritten, word, &text);
        }
        self.volume(word)
    }

    fn write(&mut self, word: &str, args: &[&str]) -> Result<String, String> {
        let number = |key| {
            operand(args, key)
                .and_then(|it| it.parse::<u64>().ok())
                .unwrap_or(0)
        };
        let (start, end) = (number("seek="), number("seek=") + number("count="));
        if let Some(minor) = word.strip_prefix("/dev/drbd") {
            return drbd_size::write_device(self.fleet, self.host, minor, start);
        }
        let data = self.fleet.unused_part(self.host, word);
        let size = data.as_ref().map_or(0, |it| it.start);
        let bitmap = drbd_size::bitmap_behind(self.fleet, self.host, word, size);
        let mut unused = data.into_iter().chain(bitmap);
        let volume = if unused.any(|it| it.start <= start && end <= it.end) {
            self.volume(word)?
        } else {
            self.overwrite(word)?
        };
        if end > volume.bytes {
            return Err("No space left on device".to_string());
        }
        volume.overwritten.push((start, end));
        if end == volume.bytes {
            volume.metadata_end = None;
        }
        Ok(String::new())
    }
}
