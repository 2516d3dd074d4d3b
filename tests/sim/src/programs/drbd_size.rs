//! The commands of DRBD that give a device its first data generation, or another size.

use crate::invariants::Kind;
use crate::model::Fleet;
use crate::model::drbd::JUST_CREATED;
use crate::model::lvm::PendingResize;
use crate::programs::Printed;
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
        f.resource_mut(name).expect("a resource").bytes = f.possible_bytes(host, name);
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
    let source = primary.map_or(host, String::as_str);
    let bytes = f.possible_bytes(host, name).min(limit.unwrap_or(u64::MAX));
    let before = std::mem::replace(&mut f.resource_mut(name).expect("a resource").bytes, bytes);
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
        f.change_volumes(member, name, |it| it.metadata_end = Some(it.bytes));
        if assumes_clean {
            check_is_zeroed(f, member, name, before, bytes);
        } else if bytes > before + 4096 && member != source {
            // The resync of a single block takes no time here.
            f.begin_sync(name, source, member);
        }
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
    }
}

/// `drbdsetup check-resize` notes the present size, wherever the metadata is.
pub(super) fn note_size(f: &mut Fleet, host: &str, name: &str) -> Printed {
    f.change_volumes(host, name, |it| it.noted_end = it.bytes);
    Printed::ok("")
}
