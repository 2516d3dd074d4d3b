//! The timer's part of the verifies that nobody asks for. `status` reports what they find.

use crate::core::config::settings::SettingsFile;
use crate::core::drbd::{ConfiguredVolume, DrbdVersion};
use crate::core::inventory::UnfinishedDisk;
use crate::core::replication::routine_verify::DiskToVerify;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::stored::state_file::Moment;
use crate::drbd::PeerConnection;
use crate::host::observe::block_layers::sectors_of;
use crate::host::observe::inspect::HostState;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::growing_disks::{self, BOOT_ID};
use crate::host::store::{disk_jobs, domu_lists, record, settings};
use crate::system::{LockGuard, System};
use std::time::Duration;

/// Begins the next slice, if one is due.
pub(crate) fn go_on(system: &dyn System, here: &HostState) -> Result<(), Message> {
    let is_off = settings::read_without_warnings(system, SettingsFile::Migrate).skips_verifies;
    // A merge below DRBD holds its domU until a verify has ended, so that one is not optional.
    let merged = &record::known(system).merges.resources;
    // DRBD 8.3 cannot stop at a sector.
    if (is_off && merged.is_empty())
        || here.drbd.major_version == Some(DrbdVersion::V83)
        || !here.drbd.read_errors.is_empty()
    {
        return Ok(());
    }
    let mut disks = disks_of_guests(system, here);
    disks.retain(|it| !is_off || merged.contains(&it.replica.resource));
    let now = Moment::from(system.now()).0;
    let _lock = lock(system)?;
    let before = record::known(system).verifies.clone();
    let mut schedule = before.clone();
    schedule.keep_only(|name| here.drbd.configured_resource(name).is_some());
    let size_of = |volume: &ConfiguredVolume| sectors_of(system, &volume.device);
    for name in schedule.update(&disks, &system.read_text_or_empty(BOOT_ID), now, size_of) {
        system.log(&format!("{name}: the verify has ended"));
    }
    if let Some(slice) = schedule.next_slice(&disks, &here.host, now) {
        let (configured, name) = (slice.configured, &slice.configured.resource);
        let verify =
            |peer| PeerConnection { configured, peer }.verify(system, slice.volume, &slice.sectors);
        match slice.peers.iter().copied().try_for_each(verify) {
            Ok(()) => schedule.record_begun(&slice),
            Err(why) => {
                system.log(&format!("{name}: cannot verify: {why}"));
                schedule.put_off(name, now);
            }
        }
    }
    if schedule == before {
        return Ok(());
    }
    record::remember(system, |record| record.verifies.clone_from(&schedule))
}

/// The schedule has a lock of its own, because DRBD is called between its reading and its saving.
fn lock(system: &dyn System) -> Result<Box<dyn LockGuard + '_>, Message> {
    let limit = Duration::from_secs(10);
    Ok(brief_lock(system, "verifies", "planning verifies", limit)?)
}

/// Has the disk here compared from its beginning, as soon as that is possible.
pub(crate) fn owe(system: &dyn System, resource: &ResourceName) {
    let owe = |_lock| record::remember(system, |record| record.verifies.owe(resource));
    system.log_error(lock(system).and_then(owe));
}

/// Leaves out those that `disk` is working on.
fn disks_of_guests<'a>(system: &dyn System, here: &'a HostState) -> Vec<DiskToVerify<'a>> {
    let jobs: Vec<UnfinishedDisk> = disk_jobs::read_all(system);
    let mut disks = Vec::new();
    for (_, names) in domu_lists::domus_on(system, here.drbd.replicas.iter()) {
        for name in &names {
            if let Some(replica) = here.drbd.kernel_replica(name)
                && let Some(configured) = here.drbd.configured_resource(name)
                && !growing_disks::is_growing(system, name)
                && !jobs.iter().any(|it| it.resource == *name)
            {
                disks.push(DiskToVerify {
                    replica,
                    configured,
                });
            }
        }
    }
    disks
}
