//! Attaches the disks whose backing devices were not there when DRBD's service started.
//!
//! An attach always writes to the metadata. So a device that has had no write has not been attached,
//! and neither an error nor a person has detached it. Only the first look of a boot finds such disks,
//! because a device that has gone and returned counts its writes anew.

use crate::core::autostart::boot_state::BootState;
use crate::core::drbd::{ConfiguredVolume, Disk, NO_DISK};
use crate::core::words::names::ResourceName;
use crate::drbd;
use crate::host::observe::block_layers::{sectors_of, written_sectors};
use crate::host::observe::inspect::DrbdState;
use crate::system::System;

/// Leaves in the boot state those that are still not there. Each gets one attempt, as at a boot.
pub(super) fn attach(system: &dyn System, state: &DrbdState, boot_state: &mut BootState) {
    if !state.read_errors.is_empty() {
        return;
    }
    if std::mem::take(&mut boot_state.has_unseen_disks) {
        boot_state.late_disks = state
            .replicas
            .iter()
            .map(|it| it.resource.clone())
            .collect();
    }
    for name in std::mem::take(&mut boot_state.late_disks) {
        let volumes = never_attached(system, state, &name);
        // An array has no size until it is started.
        let is_absent = |it: &&ConfiguredVolume| sectors_of(system, &it.disk).unwrap_or(0) == 0;
        if volumes.iter().any(is_absent) {
            boot_state.late_disks.push(name);
            continue;
        }
        for volume in volumes {
            system.log(&match drbd::attach(system, &name, volume) {
                Ok(()) => format!("{name}: its late disk is attached"),
                Err(why) => format!("{name}: its late disk cannot be attached: {why}"),
            });
        }
    }
}

fn never_attached<'a>(
    system: &dyn System,
    state: &'a DrbdState,
    name: &ResourceName,
) -> Vec<&'a ConfiguredVolume> {
    let in_kernel = state.kernel_replica(name).map_or(&[][..], |it| &it.volumes);
    let configured = state.configured_resource(name).into_iter();
    let mut volumes = Vec::from_iter(configured.flat_map(|it| &it.volumes));
    volumes.retain(|volume| {
        let mut shown = in_kernel.iter().filter(|it| it.number == volume.number);
        volume.disk != NO_DISK
            && shown.any(|it| it.disk == Disk::Diskless)
            && written_sectors(system, &volume.disk).unwrap_or(0) == 0
    });
    volumes
}
