//! Infers why Xen attaches a disk. The cases are tried in this order:
//!
//! 1. The guest reboots ([`NewDisk::is_reboot`]).
//! 2. The guest uses the resource already, for another disk.
//! 3. This program is starting the guest, and has promoted the resource itself.
//! 4. The guest arrives by a migration.
//! 5. A running domain gets another disk.
//! 6. Anything else is a new start.

use super::INCOMING_SUFFIX;
use super::new_disk::NewDisk;
use crate::core::fleet::model::DiskOnHost;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::Toolstack;
use crate::core::start::hotplug::{AttachReason, is_same_guest};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::hotplug::caller::XlProcess;
use crate::hotplug::{caller, reservation};
use crate::msg;
use crate::xen;
use crate::xen::store::BackendWithState;

impl NewDisk<'_> {
    /// Whether the resource has stayed Primary here for this guest, which reboots.
    pub(super) fn is_reboot(&self, entry: Option<&StateEntry>) -> bool {
        if !self.resource.is_primary() {
            return false;
        }
        // `block-drbd remove` has made this reservation. It names no guest, but the `xl` that
        // detached the disk, and only one of the `xl` that calls now is accepted.
        let is_reserved = reservation::is_for_reboot(&self.resource, self.minor);
        if let Some(xl) = XlProcess::parent(self.system) {
            return is_reserved || xl.is_restarting(self.system);
        }
        // Without xl, `block-drbd remove` may have reserved the disk without knowing whether the
        // guest reboots or has migrated away. So nothing may hint that it has left.
        is_reserved && self.is_only_primary() && self.is_guest_still_here(entry)
    }

    /// Whether the state file, or else DRBD, shows that the guest has not gone to another host.
    fn is_guest_still_here(&self, entry: Option<&StateEntry>) -> bool {
        let Some(entry) = entry else {
            return true;
        };
        match entry.state {
            MigrationState::Cleanup | MigrationState::Visiting => true,
            // The entry may be outdated: a peer without a migration key can send the domU back,
            // but cannot correct the state file here. If all peers are connected and Secondary,
            // none of them runs the guest.
            MigrationState::Away | MigrationState::Passed => {
                DiskOnHost::new(&self.resource.replica, Some(&self.resource.configured))
                    .is_secondary_elsewhere()
            }
            // During a migration, the disk may have been detached because the guest has left.
            MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => false,
        }
    }

    /// Finds out why the disk is attached, if its guest does not reboot. Fails if another guest on
    /// this host uses the device, or is about to.
    pub(super) fn reason_other_than_reboot(
        &self,
        domu: &DomuName,
        entry: Option<&StateEntry>,
        backends: &[BackendWithState],
    ) -> Result<AttachReason, Message> {
        if self.is_used_by_same_guest(backends)? {
            return Ok(AttachReason::InUseBySameGuest);
        }
        // This program has claimed the resource for this very domU, and is creating it.
        if self.resource.domu_being_started().as_ref() == Some(domu) && self.is_only_primary() {
            return Ok(AttachReason::Claimed);
        }
        if self.is_arrival(entry) {
            return Ok(AttachReason::Arrival);
        }
        // What remains is a new user of the device. It must not take it from a guest that is about
        // to attach it, and so has no backend yet.
        self.check_not_reserved()?;
        // A disk for a running domain needs no promotion if the resource is Primary here alone.
        // Otherwise it is treated as a start, so that the gate decides.
        if self.is_only_primary() && self.domain_is_running() {
            return Ok(AttachReason::RunningDomain);
        }
        Ok(AttachReason::Start)
    }

    /// Whether the resource is Primary here, and no peer is known to be Primary.
    fn is_only_primary(&self) -> bool {
        self.resource.is_primary() && !self.resource.replica.peer_is_primary()
    }

    /// Whether the guest of this disk uses the resource already. Fails if another guest uses the device
    /// in a mode that conflicts with that of this disk. Other volumes of the resource are no conflict.
    fn is_used_by_same_guest(&self, backends: &[BackendWithState]) -> Result<bool, Message> {
        let mut is_used = false;
        for user in backends.iter().filter(|b| self.resource.is_used_by(b)) {
            let Some(name) = xen::store::domain_name(self.system, user.backend.domid)? else {
                continue;
            };
            if is_same_guest(&name, self.name) {
                is_used = true;
            } else if user.minor == Some(self.minor)
                && !self.backend.mode.is_compatible_with(user.backend.mode)
            {
                return Err(msg!("{} uses it on this host", name));
            }
        }
        Ok(is_used)
    }

    /// Whether the guest arrives by a migration. xl shows that in the name of the domain. xend does
    /// not, so there it is inferred from the state file or the relocation server.
    fn is_arrival(&self, entry: Option<&StateEntry>) -> bool {
        if !self.is_under_xend() {
            return self.name.ends_with(INCOMING_SUFFIX);
        }
        let is_expected = entry.is_some_and(|entry| entry.state.is_incoming());
        !self.is_for_dom0()
            && self.resource.replica.peer_is_primary()
            && (is_expected || caller::xend_is_receiving(self.system))
    }

    /// Whether the disk is for a domain that runs already. Dom0 always does.
    fn domain_is_running(&self) -> bool {
        let id = self.backend.domid;
        if self.is_for_dom0() {
            return true;
        }
        // xend may be waiting for this very call, so it is not asked.
        if self.is_under_xend() {
            return false;
        }
        let domains = xen::domains(self.system, Toolstack::Xl).unwrap_or_default();
        domains.iter().any(|d| d.id == id && d.state.is_executing())
    }

    /// Fails if the device is reserved for another guest, in a mode that conflicts with this one.
    /// A reservation of the `xl` that has called this script is the guest's own, as after pygrub.
    fn check_not_reserved(&self) -> Result<(), Message> {
        for other in reservation::read(self.system, self.resource.name()) {
            if other.minor == self.minor
                && other.xl != XlProcess::parent(self.system)
                && other.is_valid(self.system)
                && !self.backend.mode.is_compatible_with(other.mode)
            {
                return Err(msg!("a domU is booting from it on this host"));
            }
        }
        Ok(())
    }
}
