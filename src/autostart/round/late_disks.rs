//! Finishes what DRBD's service could not do at the boot. It attaches the disks whose backing devices
//! were not there, and brings up the resources that lacked such a device or their address.
//!
//! An attach always writes to the metadata. So a device that has had no write has not been attached,
//! and neither an error nor a person has detached it. Only the first look of a boot finds such disks,
//! because a device that has gone and returned counts its writes anew.

use crate::core::autostart::boot_state::BootState;
use crate::core::drbd::{ConfiguredVolume, Disk, NO_DISK, Replica, ResourceConfig};
use crate::core::replication::connect::may_adjust;
use crate::drbd::{self, DrbdFailureKind};
use crate::host::act::connections::joined_sides;
use crate::host::observe::block_layers::{sectors_of, written_sectors};
use crate::host::observe::conflicts::{has_drbd_service, own_unit};
use crate::host::observe::inspect::DrbdState;
use crate::system::System;

/// Leaves in the boot state those that still lack something. Each gets one attempt, as at a boot.
/// Returns whether a resource that was down may be up now.
pub(super) fn attach(system: &dyn System, state: &DrbdState, boot_state: &mut BootState) -> bool {
    if !state.read_errors.is_empty() {
        return false;
    }
    let mut may_be_up = false;
    let is_first_look = std::mem::take(&mut boot_state.has_unseen_disks);
    let awaited = std::mem::take(&mut boot_state.late_disks);
    let down_since_boot = std::mem::take(&mut boot_state.down_since_boot);
    for configured in &state.conf.resources {
        let name = &configured.resource;
        if !is_first_look && !awaited.contains(name) {
            continue;
        }
        if let Some(replica) = state.kernel_replica(name).filter(|it| it.is_up()) {
            if awaits_its_disks(system, configured, replica) {
                boot_state.late_disks.push(name.clone());
            }
            continue;
        }
        // Any other has been up, and a person has taken it down.
        let has_missed_the_boot =
            down_since_boot.contains(name) || (is_first_look && was_to_come_up(system, configured));
        if has_missed_the_boot && awaits_bring_up(system, configured) {
            boot_state.late_disks.push(name.clone());
            boot_state.down_since_boot.push(name.clone());
        }
        may_be_up |= has_missed_the_boot;
    }
    may_be_up
}

/// Attaches the late disks of a resource that is up, if all are there.
fn awaits_its_disks(system: &dyn System, configured: &ResourceConfig, replica: &Replica) -> bool {
    let name = &configured.resource;
    let is_diskless = |volume: &ConfiguredVolume| {
        let mut shown = replica.volumes.iter();
        shown.any(|it| it.number == volume.number && it.disk == Disk::Diskless)
    };
    let mut volumes = Vec::from_iter(disks_of(configured));
    volumes.retain(|it| is_diskless(it) && is_unwritten(system, it));
    if volumes.iter().any(|it| is_absent(system, it)) {
        return true;
    }
    if !volumes.is_empty() {
        joined_sides::attach_apart(system, replica, configured, || {
            for volume in volumes {
                system.log(&match drbd::attach(system, name, volume) {
                    Ok(()) => format!("{name}: its late disk is attached"),
                    Err(why) => format!("{name}: its late disk cannot be attached: {why}"),
                });
            }
        });
    }
    false
}

/// Whether the boot was to bring up this resource. Its own unit takes it down again after any error.
/// `drbd.service` leaves it up without a disk, so it has lacked its address, which may have come since.
fn was_to_come_up(system: &dyn System, configured: &ResourceConfig) -> bool {
    let may_have_lacked_address = configured.missing_address.is_some()
        || disks_of(configured).any(|it| written_sectors(system, &it.disk) == Some(0));
    own_unit(system, &configured.resource).is_some()
        || (may_have_lacked_address && has_drbd_service(system))
}

/// Brings up a resource that has missed the boot. Without its disks it is up all the same, as after
/// `drbd.service`, so that its peers and the advice see what it lacks.
fn awaits_bring_up(system: &dyn System, configured: &ResourceConfig) -> bool {
    let name = &configured.resource;
    // A tiebreaker has no disk that could show an earlier attach.
    let has_disks = disks_of(configured).next().is_some();
    if has_disks && !disks_of(configured).any(|it| is_unwritten(system, it)) {
        return false;
    }
    // That DRBD may overwrite the side without a quorum is so at every boot, and no reason to stay down.
    if let Err(refusal) = may_adjust(configured, None)
        && refusal.is_by_policy()
    {
        system.log(&format!(
            "{name}: left down: {}",
            refusal.message().english()
        ));
        return false;
    }
    let lacks_disk = disks_of(configured).any(|it| is_absent(system, it));
    let unit = own_unit(system, name).filter(|_| !lacks_disk);
    let result = drbd::bring_up(system, configured, unit.as_deref());
    system.log(&match &result {
        _ if lacks_disk => format!("{name}: its backing device has not appeared"),
        Ok(()) => format!("{name}: brought up after the boot"),
        Err(why) => format!("{name}: cannot be brought up: {why}"),
    });
    // The carrier comes and goes while the peer boots.
    lacks_disk || result.is_err_and(|why| why.kind == DrbdFailureKind::AddressMissing)
}

fn disks_of(configured: &ResourceConfig) -> impl Iterator<Item = &ConfiguredVolume> {
    configured.volumes.iter().filter(|it| it.disk != NO_DISK)
}

/// An array has no size until it is started.
fn is_absent(system: &dyn System, volume: &ConfiguredVolume) -> bool {
    sectors_of(system, &volume.disk).unwrap_or(0) == 0
}

fn is_unwritten(system: &dyn System, volume: &ConfiguredVolume) -> bool {
    written_sectors(system, &volume.disk).unwrap_or(0) == 0
}
