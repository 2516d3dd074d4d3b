//! `block-drbd remove`: demotes the resource, unless the guest comes back or others use it.
//!
//! Xen runs this when it detaches a disk. A *backend* is Dom0's side of that disk, in xenstore. If
//! the toolstack is about to attach it again, after a reboot of the guest or after its bootloader,
//! the resource gets a *reservation* and stays Primary for that.

use crate::core::report::message::Message;
use crate::core::report::xen::Toolstack;
use crate::core::start::hotplug::may_restart;
use crate::host::context::Context;
use crate::host::peers::roles;
use crate::host::stale_generations::own_entries;
use crate::hotplug::caller::XlProcess;
use crate::hotplug::reservation::{self, ReservedFor};
use crate::hotplug::resource::LockedResource;
use crate::xen;
use crate::xen::store::{self, Backend};

/// The domain id of Dom0, to which a disk is attached while pygrub reads it.
pub(super) const DOM0_ID: u32 = 0;

/// Handles the removal of the backend at `path` in xenstore.
pub(super) fn remove(context: Context<'_>, path: &str) -> Result<(), Message> {
    let system = context.system;
    let mut backends = store::list(system)?.into_iter();
    // Xen also removes a disk that `block-drbd add` has refused. That one has no minor, and its
    // resource must not be demoted, because this domain has never used it.
    let attached = backends.find(|listed| listed.backend.path == path && listed.minor.is_some());
    let Some(attached) = attached else {
        return Ok(());
    };
    let backend = &attached.backend;
    let arriving_domu = None;
    let (resource, minor) = LockedResource::lock_for_disk(system, &backend.target, arriving_domu)?;
    if !resource.is_primary() {
        return Ok(());
    }
    // If a peer's disk has failed, a later start needs proof that the guest went on running here,
    // and so left the newest data here. A read by pygrub is no such proof.
    if backend.domid != DOM0_ID {
        own_entries::record_failed_disks(system, &resource.replica, &resource.configured);
        // After a plain `xl create` or an upgrade, nothing else may have recorded who has written.
        if !resource.replica.peer_is_primary() {
            roles::record_own_writes_if_unknown(system, resource.name());
        }
    }
    if let Some(purpose) = reason_to_reserve(&resource, backend, minor) {
        return reservation::make(context, &resource, purpose, minor, backend.mode);
    }
    if resource.is_kept_for_restart() {
        return Ok(());
    }
    // The resource stays Primary while another disk on it is expected to be attached again.
    let reservations = reservation::read(system, resource.name());
    if reservations.iter().any(|other| other.is_valid(system)) {
        return Ok(());
    }
    // Listed again, because a disk may have been attached before the lock was taken.
    let mut backends = store::list(system)?.into_iter();
    if backends.any(|other| other.backend.path != path && resource.is_used_by(&other)) {
        return Ok(());
    }
    resource.demote()
}

/// Why the toolstack may attach the disk again; `None` if it will not. In doubt the answer is a
/// reboot, because a needless reservation only delays the demotion.
fn reason_to_reserve(
    resource: &LockedResource<'_>,
    backend: &Backend,
    minor: u32,
) -> Option<ReservedFor> {
    let system = resource.system;
    // The disk was attached to Dom0 for pygrub, and the guest itself comes next.
    if backend.domid == DOM0_ID {
        // pygrub also runs in the middle of a reboot. The reservation must then remain one for a
        // reboot, or `block-drbd add` could take the guest's return for a new start.
        if reservation::is_for_reboot(resource, minor) {
            return Some(ReservedFor::Reboot);
        }
        return Some(ReservedFor::Bootloader);
    }
    // Under xend the domain is gone by now, so nothing tells why it has ended. A reboot is assumed
    // unless the domU has migrated.
    if backend.is_xend_drbd_disk {
        let has_migrated = resource.replica.peer_is_primary();
        return (!has_migrated).then_some(ReservedFor::Reboot);
    }
    let Ok(domains) = xen::domains(system, Toolstack::Xl) else {
        return Some(ReservedFor::Reboot);
    };
    // xl detaches the disks before it destroys a domain, so one that reboots is still listed.
    let domain = domains.iter().find(|domain| domain.id == backend.domid)?;
    // The stub domain `web-dm` ends for the same reason as its guest `web`, so both are checked.
    let guest_name = domain.name.strip_suffix("-dm");
    let guest = domains.iter().find(|d| Some(d.name.as_str()) == guest_name);
    let mut ended = [domain].into_iter().chain(guest);
    // The reason for the shutdown does not show every restart. One by `on_poweroff="restart"` is
    // only in the log of the `xl` that has called this script.
    let restarts = ended.any(|domain| may_restart(domain.state.shutdown))
        || XlProcess::parent(system).is_some_and(|xl| xl.is_restarting(system));
    restarts.then_some(ReservedFor::Reboot)
}
