//! What a host does for a snapshot or a rollback. The host on which the verb was typed gives the
//! orders one by one.
//!
//! * For a snapshot, it saves the record, holds the writes, creates the volumes, releases the
//!   writes, and saves the record again as complete.
//! * For a rollback, it promotes the disks and marks them as half-written ([`begin_rollback`]),
//!   copies the blocks that differ ([`write_back`]), and then replaces the marks and demotes the
//!   disks ([`end_rollback`]).

use crate::admin::engine::decide::snapshots::{DiskToWrite, NewVolume};
use crate::admin::engine::order::{AdminAnswer, SnapshotOrder};
use crate::admin::engine::serve::inspect::read_drbd;
use crate::admin::engine::serve::step_lock;
use crate::core::drbd::Role;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, unique};
use crate::core::start::claim::Proof;
use crate::core::storage::lvm::tag_of_job;
use crate::core::stored::guest_snapshot::{FIRST_BLOCK, GuestSnapshot, half_written_mark};
use crate::host::act::actions;
use crate::host::act::services::{self, file_error};
use crate::host::context::Context;
use crate::host::observe::lvm_reports::{self, without_drbd_devices};
use crate::host::observe::{hostname, inspect::DrbdState};
use crate::host::programs::output_of;
use crate::host::snapshots::mark_on;
use crate::host::store::{disk_jobs, domu_lock, record};
use crate::host::write_hold;
use crate::msg;
use crate::start::promotion::{check_promoted, promote, set_fencing};
use crate::system::{Call, LockGuard, System};
use std::path::Path;
use std::time::Duration;

const PURPOSE: &str = "xen-migrate snapshot";
const LVM_TIME_LIMIT: Duration = Duration::from_mins(2);

/// One order of a rollback copies parts of this size until [`STEP_TIME`] is over. Then it answers,
/// so that the command can show the progress and be cancelled.
const PART_BYTES: u64 = 64 << 20;
const STEP_TIME: Duration = Duration::from_secs(20);

pub(crate) fn perform(context: Context<'_>, order: &SnapshotOrder) -> Result<AdminAnswer, Message> {
    let system = context.system;
    // The step lock lets this host carry out one order at a time. `Hold` and `Release` do without
    // it, because the guest's writes must go on even while an `lvcreate` hangs with that lock.
    let _lock = match order {
        SnapshotOrder::Hold { .. } | SnapshotOrder::Release(_) => None,
        _ => Some(step_lock(system, PURPOSE)?),
    };
    match order {
        SnapshotOrder::Save(snapshot) => save(system, snapshot)?,
        SnapshotOrder::Hold {
            id,
            replicas,
            seconds,
        } => write_hold::begin(system, *id, replicas, *seconds)?,
        SnapshotOrder::Create(id, volumes) => create(system, *id, volumes)?,
        SnapshotOrder::Release(id) => write_hold::end(system, *id)?,
        SnapshotOrder::RecordDeleted(ids) => {
            // Deleted snapshots go into the same list as cancelled jobs. The entry tells later
            // that a copy on a host that was down is deleted too.
            for id in ids {
                disk_jobs::record_cancelled(system, *id)?;
            }
        }
        SnapshotOrder::Delete(ids) => delete(system, ids)?,
        SnapshotOrder::Demote(resources) => demote(system, resources)?,
        SnapshotOrder::BeginRollback(snapshot, disks) => begin_rollback(system, snapshot, disks)?,
        SnapshotOrder::WriteBack { id, disk, offset } => {
            return write_back(system, *id, disk, *offset);
        }
        SnapshotOrder::EndRollback(snapshot, disks) => end_rollback(system, snapshot, disks)?,
    }
    Ok(AdminAnswer::Done)
}

fn save(system: &dyn System, snapshot: &GuestSnapshot) -> Result<(), Message> {
    record::update(system, |record| {
        record.snapshots.retain(|it| it.id != snapshot.id);
        record.snapshots.push(snapshot.clone());
    })?;
    services::write(system, &snapshot.config_path(), &snapshot.config.to_bytes())
}

fn lvm_call(system: &dyn System, program: &str, words: &[&str]) -> Call {
    let call = Call::new(program, words.iter().copied());
    system.log(&format!("snapshot: {call}"));
    call.with_time_limit(LVM_TIME_LIMIT).marked_as_change()
}

/// Creates the read-only LVM snapshots. The calls run side by side, because the guest's writes are
/// held meanwhile.
fn create(system: &dyn System, id: u32, volumes: &[NewVolume]) -> Result<(), Message> {
    let filter = lvm_reports::filter_option(system);
    let mut calls = Vec::new();
    for volume in volumes {
        let tag = tag_of_job(id);
        let origin = volume.origin.to_string();
        let mut words = vec!["--snapshot", "--permission", "r", "--addtag", &tag];
        let room = volume.room.map(|it| format!("{}b", it.0));
        match &room {
            Some(room) => words.extend(["-L", room]),
            // A thin snapshot has no size of its own. By default LVM would leave it inactive,
            // without a device to read it from.
            None => words.extend(["--setactivationskip", "n"]),
        }
        words.extend(["-n", &volume.name.name, &origin]);
        let mut call = lvm_call(system, "lvcreate", &words);
        call.args.extend(filter.clone());
        calls.push(call);
    }
    for (call, output) in calls.iter().zip(system.run_all(&calls, calls.len())) {
        output_of(call, output?)?;
    }
    Ok(())
}

/// Deletes the volumes and the saved config of each snapshot. Its record goes last, so that a
/// second try finds what is left.
fn delete(system: &dyn System, ids: &[u32]) -> Result<(), Message> {
    let record = record::known(system);
    let volumes = lvm_reports::volumes(system)?;
    for snapshot in record.snapshots.iter().filter(|it| ids.contains(&it.id)) {
        let disks = snapshot.disks.iter();
        for volume in disks.filter_map(|it| snapshot.volume_among(&volumes, it)) {
            let call = lvm_call(system, "lvremove", &["--yes", &volume.name.to_string()]);
            let call = without_drbd_devices(system, call);
            output_of(&call, system.run(&call)?)?;
        }
        services::delete(system, &snapshot.config_path())?;
        record::update(system, |record| {
            record.snapshots.retain(|it| it.id != snapshot.id);
        })?;
    }
    Ok(())
}

fn lock_domu(system: &dyn System, domu: &DomuName) -> Result<Box<dyn LockGuard>, Message> {
    let purpose = format!("xen-migrate rollback {domu}");
    let lock = system.lock(&domu_lock::lock_name(domu), &purpose);
    lock.map_err(|why| msg!("its lock: {}", why))
}

fn resources_of(disks: &[DiskToWrite]) -> Vec<ResourceName> {
    unique(disks.iter().map(|it| it.disk.resource.clone()))
}

fn device_of(disk: &DiskToWrite) -> String {
    format!("/dev/drbd{}", disk.minor)
}

/// Makes the resources Secondary. DRBD refuses that while anything has a disk open.
fn demote(system: &dyn System, resources: &[ResourceName]) -> Result<(), Message> {
    let mut all = resources.iter();
    all.try_for_each(|name| actions::demote(system, name))
}

/// Makes this host Primary for the disks, and replaces the first block of each by the mark that
/// says "half-written". No host starts a guest from a disk with that mark.
fn begin_rollback(
    system: &dyn System,
    snapshot: &GuestSnapshot,
    disks: &[DiskToWrite],
) -> Result<(), Message> {
    let _lock = lock_domu(system, &snapshot.domu)?;
    for disk in disks {
        // A snapshot that cannot be read has to be found before any disk is marked.
        first_block(system, disk)?;
    }
    let resources = resources_of(disks);
    // A disk may be Primary here already, as after an interrupted rollback. It is demoted all the
    // same, because DRBD refuses that if a guest is still using it.
    demote(system, &resources)?;
    let (drbd, _) = read_drbd(system, &hostname::host(system)?)?;
    for name in &resources {
        let promoted = promote_safely(system, &drbd, name, disks);
        // `promote_safely` may have changed the fencing, which was only for the promotion.
        let restored = actions::restore_configured_options(system, name);
        if let Err(why) = promoted.and(restored) {
            system.log_error(demote(system, &resources));
            return Err(why);
        }
    }
    let domu = &snapshot.domu;
    let label = &snapshot.label;
    system.log(&format!("{domu}: rolling back to the snapshot {label}"));
    for disk in disks {
        write_first_block(system, disk, &half_written_mark(snapshot.id))?;
    }
    Ok(())
}

/// Promotes a resource as a start does, so that no other host can use it at the same time.
fn promote_safely(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    disks: &[DiskToWrite],
) -> Result<(), Message> {
    // `dead` are the absent peers, which the plan has found to count as dead. `declared` are those
    // of them that this host has recorded as dead, and that DRBD has not been connected to since.
    // The proof says why no other host can be running the guest. It decides which fencing the
    // promotion gets, and whether it may be forced.
    let of_resource = disks.iter().filter(|it| it.disk.resource == *name);
    let dead = unique(of_resource.flat_map(|it| it.dead_hosts.clone()));
    let declarations = drbd.valid_dead_declarations(system, |it| it == name);
    let mut declared = drbd.dead_peers(system, &declarations, &[name]);
    declared.retain(|it| dead.contains(&it.host));
    let proof = if dead.is_empty() {
        Proof::AllPeersSecondary
    } else if declared.len() == dead.len() {
        Proof::DeclaredDeadEarlier
    } else {
        Proof::DeadPeers
    };
    set_fencing(system, drbd, name, proof)?;
    promote(system, drbd, name, proof.allows_force())?;
    let replicas = drbd.query_replicas(system)?;
    let replica = replicas.iter().find(|it| it.resource == *name);
    let replica = replica.ok_or_else(|| msg!("{} is gone", name))?;
    check_promoted(system, drbd, replica, proof, &declared)
}

/// Checks before a write that the disk is still Primary, takes writes, and has this rollback's
/// mark. DRBD 9 would promote a Secondary by itself when it is opened for writing, and a disk
/// without the mark may be in use by a guest again.
fn check_rollback_holds_disk(
    system: &dyn System,
    id: u32,
    disk: &DiskToWrite,
) -> Result<(), Message> {
    let name = &disk.disk.resource;
    let replica = crate::drbd::replica_of(system, name.as_str());
    let replica = replica.ok_or_else(|| msg!("{} is gone", name))?;
    if replica.role != Role::Primary
        || replica.holds_back_io()
        || mark_on(system, &device_of(disk)).ok() != Some(Some(id))
    {
        return Err(msg!("DRBD has changed meanwhile: {}", replica.describe()));
    }
    Ok(())
}

/// Copies the blocks that differ from the snapshot to the DRBD device, from `offset` on, and
/// answers how far it has come. The first block is left out, because it holds the mark until the
/// end.
fn write_back(
    system: &dyn System,
    id: u32,
    disk: &DiskToWrite,
    offset: u64,
) -> Result<AdminAnswer, Message> {
    check_rollback_holds_disk(system, id, disk)?;
    let source = disk.source.path();
    let target = device_of(disk);
    let size = disk.disk.size.0;
    let until = system.clock() + STEP_TIME;
    let mut reached = offset.max(FIRST_BLOCK as u64);
    let mut written = 0;
    while reached < size && system.clock() < until && !system.is_stop_requested() {
        let end = size.min((reached + 1).next_multiple_of(PART_BYTES));
        written += system
            .copy_differences(Path::new(&source), Path::new(&target), reached..end)
            .map_err(|why| msg!("cannot copy {} to {}: {}", source, target, why))?;
        reached = end;
    }
    Ok(AdminAnswer::WrittenBack { reached, written })
}

/// Replaces the mark on each disk by the snapshot's first block, so that the guest can start again,
/// and demotes the disks.
fn end_rollback(
    system: &dyn System,
    snapshot: &GuestSnapshot,
    disks: &[DiskToWrite],
) -> Result<(), Message> {
    let _lock = lock_domu(system, &snapshot.domu)?;
    for disk in disks {
        check_rollback_holds_disk(system, snapshot.id, disk)?;
        write_first_block(system, disk, &first_block(system, disk)?)?;
    }
    demote(system, &resources_of(disks))
}

/// The first block of a disk as the snapshot has it.
fn first_block(system: &dyn System, disk: &DiskToWrite) -> Result<Vec<u8>, Message> {
    let source = disk.source.path();
    let block = system.read_part(Path::new(&source), 0, FIRST_BLOCK);
    block.map_err(file_error(&source))
}

fn write_first_block(system: &dyn System, disk: &DiskToWrite, block: &[u8]) -> Result<(), Message> {
    let device = device_of(disk);
    let written = system.write_part(Path::new(&device), 0, block);
    written.map_err(file_error(&device))
}
