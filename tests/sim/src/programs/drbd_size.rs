//! The commands of DRBD that give a device its first data generation, or another size.

use crate::invariants::Kind;
use crate::model::Fleet;
use crate::model::drbd::JUST_CREATED;
use crate::model::lvm::PendingResize;
use crate::programs::Printed;
use std::ops::Range;
use xen_drbd::core::drbd::{Disk, DrbdVersion, Role};

/// `new-current-uuid --clear-bitmap`: connected disks with new metadata count as equal.
pub(super) fn skip_first_sync(f: &mut Fleet, host: &str, name: &str) -> Printed {
    let members = f.partition(host, name);
    let is_new = |member: &String| {
        f.replica(member, name)
            .is_some_and(|it| it.current == JUST_CREATED)
    };
    if members.len() == 1 || !members.iter().all(is_new) {
        return Printed::fail(10, "Simulated only for connected disks with new metadata\n");
    }
    let generation = f.fresh_generation();
    for member in &members {
        note_first_use(f, member, name);
        let replica = f.replica_mut(member, name).expect("a member");
        replica.current = generation;
        replica.disks.fill(Disk::UpToDate);
    }
    f.refresh_seen();
    Printed::ok("")
}

/// The first forced promotion of a disk, which makes it the source of a full resync.
pub(super) fn begin_first_sync(f: &mut Fleet, host: &str, name: &str) {
    note_first_use(f, host, name);
    let generation = f.fresh_generation();
    let replica = f.replica_mut(host, name).expect("it is up");
    replica.current = generation;
    replica.disks.fill(Disk::UpToDate);
    f.refresh_seen();
    f.settle_disks();
}

fn note_first_use(f: &mut Fleet, host: &str, name: &str) {
    f.resource_mut(name).expect("a resource").bytes = f.possible_bytes(host, name);
    for disk in f.resource(name).expect("a resource").disks_on(host) {
        // An operator's own volume has no tag, and may hold anything.
        let volume = f.logical_volume(host, &disk);
        if volume.is_some_and(|it| !it.tags.is_empty() && !it.is_all_overwritten()) {
            let text = format!("{disk} on {host} has data of an earlier guest");
            f.add_finding(Kind::StaleData, &disk, &text);
        }
    }
}

/// It returns before the peer has answered.
pub(super) fn resize(f: &mut Fleet, host: &str, name: &str, options: &[&str]) -> Printed {
    let sectors = |it: &&str| it.strip_prefix("--size=")?.strip_suffix('s')?.parse().ok();
    let limit = options.iter().find_map(sectors).map(|it: u64| it * 512);
    let assumes_clean = options.contains(&"--assume-clean");
    if f.resize_takes == 0 || limit.is_some() {
        return resize_now(f, host, name, limit, assumes_clean);
    }
    f.pending_resizes.push(PendingResize {
        due: f.clock + f.resize_takes,
        host: host.to_string(),
        resource: name.to_string(),
        assumes_clean,
    });
    Printed::ok("")
}

/// `adjust` resizes if drbd.conf lacks the limit that is in force. Without its peer, DRBD 8 goes by
/// the size that it has heard last (`drbd_new_dev_size`).
pub(super) fn lift_limit(f: &mut Fleet, host: &str, name: &str) {
    let replica = f.replica_mut(host, name).expect("it is up");
    if replica.size_limit.take().is_none() {
        return;
    }
    if replica.connected().count() > 0 {
        resize_now(f, host, name, None, false);
    } else if f.host(host).drbd != DrbdVersion::V9 {
        let bytes = f.possible_bytes(host, name);
        f.grow_device(name, bytes, &[host]);
    }
}

/// Without all peers it succeeds, and nothing grows.
pub(crate) fn resize_now(
    f: &mut Fleet,
    host: &str,
    name: &str,
    limit: Option<u64>,
    assumes_clean: bool,
) -> Printed {
    let members = f.partition(host, name);
    let is_primary = |member: &&String| {
        f.replica(member, name)
            .is_some_and(|it| it.role == Role::Primary)
    };
    let primary = members.iter().find(is_primary);
    let links = &f.replica(host, name).expect("it is up").peers;
    if links.values().any(|link| link.sync_until.is_some()) {
        return Printed::fail(10, "Failure: (130) Resize not allowed during resync.\n");
    }
    if !links.values().all(|link| link.is_heard()) {
        return Printed::ok("");
    }
    if primary.is_none() && f.host(host).drbd != DrbdVersion::V9 {
        return Printed::fail(10, "Failure: (131) Need one Primary node to resize.\n");
    }
    let primary = primary.filter(|it| !f.is_client(it, name));
    let source = primary.map_or(host, String::as_str);
    let bytes = f.possible_bytes(host, name).min(limit.unwrap_or(u64::MAX));
    let before = f.resource(name).expect("a resource").bytes;
    let mut sources = Vec::from_iter(members.iter().map(String::as_str));
    // The others get the added space by a resync.
    sources.retain(|it| assumes_clean || *it == source);
    // DRBD 9 holds its size with one block more, which is then written through it.
    if bytes == before + 4096 {
        sources.clear();
    }
    f.grow_device(name, bytes, &sources);
    // "Aborting cluster-wide size change, size unchanged".
    if bytes == before && f.host(host).drbd == DrbdVersion::V9 {
        f.replica_mut(host, name).expect("it is up").size_limit = limit;
        return Printed::ok("");
    }
    for member in &members {
        if f.is_client(member, name) {
            continue;
        }
        f.replica_mut(member, name).expect("a member").size_limit = limit;
        // A single block may be written through DRBD afterwards.
        if assumes_clean && bytes > before + 4096 {
            check_is_zeroed(f, member, name, before, bytes);
        } else if !assumes_clean && bytes > before && member != source {
            f.begin_ordered_sync(name, source, member);
        }
        f.change_volumes(member, name, |it| it.metadata_end = Some(it.bytes));
    }
    Printed::ok("")
}

fn check_is_zeroed(f: &mut Fleet, host: &str, name: &str, from: u64, to: u64) {
    for disk in f.resource(name).expect("a resource").disks_on(host) {
        let volume = f.logical_volume(host, &disk);
        if volume.is_some_and(|it| !it.is_overwritten(from, to)) {
            let text = format!("the added space of {disk} on {host} has earlier data");
            f.add_finding(Kind::StaleData, &disk, &text);
        }
        // DRBD 9 writes new pages of the bitmap only if they have marks, or if the metadata moves.
        let pages = bitmap_behind(f, host, &disk, from).zip(bitmap_behind(f, host, &disk, to));
        if let (Some((old, new)), Some(volume)) = (pages, f.logical_volume(host, &disk))
            && !volume.is_overwritten(old.start, new.start)
        {
            let text = format!("the added bitmap of {disk} on {host} has earlier data");
            f.add_finding(Kind::StaleData, &disk, &text);
        }
    }
}

const LOG_BYTES: u64 = 32 * 1024;

/// The slots in the bitmap on a volume. `None` unless a resource of DRBD 9 has it.
fn bitmap_slots(f: &Fleet, host: &str, disk: &str) -> Option<u64> {
    let mut own = f.resources.iter().filter(|it| it.is_in_file_of(host));
    let resource = own.find(|it| it.disks_on(host).iter().any(|it| it == disk))?;
    let volume = f.host(host).volumes.iter().find(|it| it.path() == disk);
    let slots = volume.and_then(|it| it.slots);
    let slots = slots.unwrap_or(f.other_hosts(host, &resource.name).len());
    (f.host(host).drbd == DrbdVersion::V9).then_some(slots as u64)
}

/// The pages of DRBD 9's bitmap that a device of this size does not use.
pub(super) fn bitmap_behind(
    f: &mut Fleet,
    host: &str,
    disk: &str,
    size: u64,
) -> Option<Range<u64>> {
    let used = size.div_ceil(4096 * 64) * 8 * bitmap_slots(f, host, disk)?;
    let start = f.unused_part(host, disk)?.end + used.next_multiple_of(4096);
    Some(start..f.logical_volume(host, disk)?.bytes - 4096 - LOG_BYTES)
}

/// Adds to a superblock what DRBD 9 says there about its bitmap.
pub(crate) fn describe_bitmap(f: &Fleet, host: &str, disk: &str, sector: &mut [u8]) {
    if let Some(slots) = bitmap_slots(f, host, disk).filter(|_| sector[63] != 0) {
        let log_offset = (LOG_BYTES as u32 / 512).wrapping_neg();
        for (at, number) in [
            (60, 0x8374_026d),
            (68, log_offset),
            (80, 4096),
            (88, slots as u32),
        ] {
            sector[at..at + 4].copy_from_slice(&number.to_be_bytes());
        }
        let resource = f.resource_on(host, disk).expect("it has slots");
        for node in resource.on[host].peers.len()..32 {
            sector[132 + 32 * node..][..4].fill(0xff);
        }
    }
}

/// `dd` to a device of DRBD. All but its last block is the guest's.
pub(super) fn write_device(
    f: &mut Fleet,
    host: &str,
    minor: &str,
    start: u64,
) -> Result<String, String> {
    let mut own = f.resources.iter().filter(|it| it.is_in_file_of(host));
    let resource = own.find(|it| it.volumes_on(host)[0].minor.to_string() == minor);
    let (name, bytes) = resource
        .map(|it| (it.name.clone(), it.bytes))
        .ok_or("No such file")?;
    if f.replica(host, &name)
        .is_none_or(|it| it.role != Role::Primary)
    {
        return Err("Read-only file system".to_string());
    }
    let mut data = f.replica(host, &name).into_iter().flat_map(|it| &it.data);
    if start + 4096 != bytes && data.any(|beats| !beats.is_empty()) {
        f.add_finding(
            Kind::Overwritten,
            &name,
            &format!("{host} overwrites data of {name}"),
        );
    }
    Ok(String::new())
}

/// `drbdsetup check-resize` notes the present size, wherever the metadata is.
pub(super) fn note_size(f: &mut Fleet, host: &str, name: &str) -> Printed {
    f.change_volumes(host, name, |it| it.noted_end = it.bytes);
    Printed::ok("")
}
