//! Records in `/run` that a resource is Primary for a disk that is about to be attached.
//!
//! The hotplug script `block-drbd` normally demotes a resource when Xen detaches its disk. But when
//! a guest reboots, or pygrub has read its disk, the same `xl` attaches the disk again a moment
//! later. A *reservation* keeps the resource Primary in between. So no other host can start the
//! guest meanwhile, and no second promotion is needed, which DRBD might refuse.
//!
//! A process in the background demotes the resource if the disk is not attached after all.
//! `block-drbd add` also makes a reservation while it promotes a resource, so that the same process
//! cleans up if the script is killed.

use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::start::hotplug::DiskAccessMode;
use crate::core::stored::state_file::Moment;
use crate::host::act::hotplug_tasks;
use crate::host::context::Context;
use crate::host::store::json_file::JsonFile;
use crate::hotplug::caller::XlProcess;
use crate::hotplug::resource::LockedResource;
use crate::system::System;
use serde::{Deserialize, Serialize};

/// How many seconds a reservation lasts if there is no `xl` process to wait for.
const SECONDS_WITHOUT_XL: u64 = 30;

/// Why a resource stays Primary without an attached disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ReservedFor {
    /// The guest has run here until now.
    Reboot,
    /// pygrub has read the disk. Whether the guest may start is still to be decided.
    Bootloader,
    /// `block-drbd add` is changing DRBD's options and role, and may be killed meanwhile. The
    /// process in the background then restores the options too.
    Claim,
}

/// The record that one disk is about to be attached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reservation {
    pub purpose: ReservedFor,
    /// The minor number of the DRBD device, which tells the volumes of a resource apart.
    pub minor: u32,
    pub mode: DiskAccessMode,
    /// The `xl` that is going to attach the disk. The reservation lasts while that is at work.
    pub xl: Option<XlProcess>,
    since: Moment,
}

impl Reservation {
    /// Whether the disk may still be attached, so that the resource has to stay Primary.
    pub(crate) fn is_valid(&self, system: &dyn System) -> bool {
        match self.xl {
            Some(xl) => xl.may_still_attach(system),
            None => {
                // The clock may have been set back since, so the difference counts either way.
                let age_in_seconds = Moment::from(system.now()).0.abs_diff(self.since.0);
                age_in_seconds < SECONDS_WITHOUT_XL
            }
        }
    }

    fn is_for(&self, xl: Option<XlProcess>, minor: u32) -> bool {
        self.xl == xl && self.minor == minor
    }
}

/// Its writers hold the lock of the resource.
fn record(name: &ResourceName) -> JsonFile<Vec<Reservation>> {
    JsonFile::at(format!("/run/xen-migrate/disk-{name}.json"))
}

/// All reservations of a resource, also those that are no longer valid. A file that is missing or
/// damaged counts as empty.
pub(super) fn read(system: &dyn System, name: &ResourceName) -> Vec<Reservation> {
    record(name).known(system).unwrap_or_default()
}

/// Replaces all reservations of a resource.
pub(super) fn write(
    resource: &LockedResource<'_>,
    reservations: &[Reservation],
) -> Result<(), Message> {
    record(resource.name()).save(resource.system, &reservations.to_vec())
}

/// Whether the calling toolstack has detached this disk from a guest that reboots.
pub(super) fn is_for_reboot(resource: &LockedResource<'_>, minor: u32) -> bool {
    let system = resource.system;
    let xl = XlProcess::parent(system);
    read(system, resource.name())
        .iter()
        .any(|r| r.is_for(xl, minor) && r.purpose == ReservedFor::Reboot && r.is_valid(system))
}

/// Saves a reservation for the toolstack that has called this process, and starts the process in the
/// background that demotes the resource if the disk is not attached after all.
pub(super) fn make(
    context: Context<'_>,
    resource: &LockedResource<'_>,
    purpose: ReservedFor,
    minor: u32,
    mode: DiskAccessMode,
) -> Result<(), Message> {
    let xl = XlProcess::parent(context.system);
    let mut reservations = read(context.system, resource.name());
    reservations.retain(|old| !old.is_for(xl, minor));
    reservations.push(Reservation {
        purpose,
        minor,
        mode,
        xl,
        since: Moment::from(context.system.now()),
    });
    write(resource, &reservations)?;
    let task = ["release".to_string(), resource.name().to_string()];
    Ok(hotplug_tasks::spawn(context, task)?)
}

/// Ends the reservation of the calling toolstack. If that fails, the guest can run all the same.
pub(super) fn end(resource: &LockedResource<'_>, minor: u32) {
    let system = resource.system;
    let mut reservations = read(system, resource.name());
    if reservations.is_empty() {
        return;
    }
    let xl = XlProcess::parent(system);
    reservations.retain(|reservation| !reservation.is_for(xl, minor));
    system.log_error(write(resource, &reservations));
}
