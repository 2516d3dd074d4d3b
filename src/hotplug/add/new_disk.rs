//! Collects the facts about a disk that is to be attached, for the decision in `core`.

use crate::core::domu_config::disks::parse_script_target;
use crate::core::inventory::domu_of;
use crate::core::report::advice::{self, Advice};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName};
use crate::core::start::DiskDoubt;
use crate::core::start::hotplug::{
    AttachDecision, AttachFacts, AttachReason, DiskAccessMode, decide_attach, dom0_mount_mode,
};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::peers::before_joining;
use crate::host::stale_generations::Disks;
use crate::host::store::{autostart_files, domu_lock, record, state_file};
use crate::host::{disk_doubts, local_disks, start_facts};
use crate::hotplug::remove::DOM0_ID;
use crate::hotplug::resource::LockedResource;
use crate::msg;
use crate::system::System;
use crate::xen;
use crate::xen::store::{Backend, BackendWithState};
use std::slice;

/// The placeholder in advice for a guest whose name is unknown, as with pygrub, or is no
/// [`DomuName`].
const UNNAMED: &str = "DOMU";

/// A disk that is to be attached.
pub(super) struct NewDisk<'a> {
    pub context: Context<'a>,
    pub system: &'a dyn System,
    pub backend: &'a Backend,
    /// The name of its domain.
    pub name: &'a str,
    pub resource: LockedResource<'a>,
    /// The minor number of its DRBD device, which is one volume of the resource.
    pub minor: u32,
    /// The declarations of dead hosts on which the last decision rests.
    pub dead_peers: Vec<DiskDeclaration>,
}

impl NewDisk<'_> {
    /// Reads all resources again, and decides anew. If any of them has connected to a dead host, its
    /// declaration has ended.
    pub(super) fn decide_again(&mut self) -> Result<AttachDecision, Message> {
        self.resource.refresh_all()?;
        self.dead_peers = self.resource.dead_peers();
        self.decide()
    }

    /// Collects the facts about this disk, and decides how it is attached. Fails without a decision
    /// if Dom0 or another guest on this host is in the way.
    pub(super) fn decide(&self) -> Result<AttachDecision, Message> {
        let system = self.system;
        let domu: DomuName = match self.name.parse() {
            Ok(domu) if !self.is_for_dom0() => domu,
            _ => UNNAMED.parse()?,
        };
        let us = hostname::host(system)?;
        // A state file that cannot be read stops only a new start, so `core` is given the error.
        let (entry, read_errors) = match state_file::read(system, &us) {
            Ok(file) => (file.state_entry(&domu).cloned(), vec![]),
            Err(why) => (None, vec![why.message_after_changes().english()]),
        };
        let entry = entry.as_ref();
        self.check_not_mounted()?;

        let (reason, is_shareable) = if self.is_reboot(entry) {
            // Other users of the device are not looked for. With `rename-restart` the old domain
            // keeps its disks, and must not be an obstacle.
            (AttachReason::Reboot, false)
        } else {
            let backends = self.backends_if_needed()?;
            let reason = self.reason_other_than_reboot(&domu, entry, &backends)?;
            (reason, self.is_shareable_with_other_guests(&backends))
        };

        // Our own commands have ended the fence, which this script cannot: it asks no other host.
        let is_new_here = matches!(reason, AttachReason::Start | AttachReason::Arrival);
        if is_new_here && before_joining::may_count_as_fenced(system) && !self.is_received_by_us() {
            return Ok(AttachDecision::Refuse(msg!(
                "this host has not joined the cluster, which may still count it as fenced; use xen-migrate instead of xl"
            )));
        }

        let lock_holder = start_facts::domu_lock_holder(system, &domu);
        // Under xend the source does not wait for the target, and may have demoted its disk
        // already. The arrival then looks like a start. The gate would refuse that because of the
        // state entry and the lock of this very migration, so it is not shown them.
        let is_expected_under_xend =
            self.is_under_xend() && entry.is_some_and(|entry| entry.state.is_incoming());
        let (state_entry, lock_holder) = if is_expected_under_xend {
            (None, None)
        } else {
            (entry, lock_holder)
        };

        // The boot state tells whether `xen-drbd-auto start` was given `--trust-quorum`.
        let trust_quorum =
            autostart_files::try_boot_state(system).is_ok_and(|boot_state| boot_state.trust_quorum);
        let doubts = self.doubts(&us, reason);
        let decision = decide_attach(&AttachFacts {
            domu: &domu,
            reason,
            replica: &self.resource.replica,
            resource_config: &self.resource.configured,
            state_entry,
            is_shareable_with_other_guests: is_shareable,
            trust_quorum,
            dead_peers: &self.dead_peers,
            lock_holder,
            doubts: &doubts,
            read_errors: &read_errors,
        });
        // The gate has seen only this disk. Finding the others takes the toolstack, and xend may be
        // waiting for this very call.
        if reason == AttachReason::Start
            && matches!(
                decision,
                AttachDecision::Claim(_) | AttachDecision::AlreadyPrimary
            )
            && !self.is_for_dom0()
            && !self.is_under_xend()
            && let Some(why) = local_disks::objection_to_xl_create(system, &domu)
        {
            return Ok(AttachDecision::Refuse(why.to_message()));
        }
        Ok(decision)
    }

    /// Whether Dom0 itself attaches the disk, as it does for pygrub.
    pub(super) fn is_for_dom0(&self) -> bool {
        self.backend.domid == DOM0_ID
    }

    /// Whether xend attaches the disk, rather than xl or libvirt.
    pub(super) fn is_under_xend(&self) -> bool {
        self.backend.is_xend_drbd_disk
    }

    /// Whether `migrate2` is receiving the domU, rather than a plain `xl migrate-receive`.
    fn is_received_by_us(&self) -> bool {
        let lock = domu_of(self.name).map(|domu| domu_lock::receive_lock_name(&domu));
        lock.is_some_and(|lock| self.system.lock_holder(&lock).is_some())
    }

    /// Fails if Dom0 has mounted the device, in a mode that conflicts with that of this disk.
    fn check_not_mounted(&self) -> Result<(), Message> {
        let mounts = self.system.read_text_or_empty("/proc/self/mountinfo");
        let mounted = dom0_mount_mode(&mounts, self.minor);
        if mounted.is_none_or(|mode| self.backend.mode.is_compatible_with(mode)) {
            return Ok(());
        }
        let see = Advice::See(format!("findmnt /dev/drbd{}", self.minor));
        Err(msg!(
            "it is mounted in Dom0{}",
            advice::indented_lines(&[see])
        ))
    }

    /// All backends of this host, or none if they cannot change the decision. Listing them takes
    /// time while a migrating guest is paused.
    fn backends_if_needed(&self) -> Result<Vec<BackendWithState>, Message> {
        // Nothing uses a Secondary, and a disk for exclusive writing is never shared.
        if !self.resource.is_primary() && self.backend.mode == DiskAccessMode::Write {
            return Ok(Vec::new());
        }
        xen::store::list(self.system)
    }

    /// Whether other guests may use this disk too. That needs two things: this guest does not have
    /// it for exclusive writing, and it does have a `drbd:` disk for exclusive writing on another
    /// resource. That other disk keeps the guest from running twice.
    fn is_shareable_with_other_guests(&self, backends: &[BackendWithState]) -> bool {
        let has_own_disk = backends.iter().any(|other| {
            other.backend.domid == self.backend.domid
                && other.backend.mode == DiskAccessMode::Write
                && other.has_block_drbd
                && !self.is_on_same_resource(&other.backend)
        });
        self.backend.mode != DiskAccessMode::Write && !self.is_for_dom0() && has_own_disk
    }

    fn is_on_same_resource(&self, other: &Backend) -> bool {
        let target = parse_script_target(&other.target);
        target.is_ok_and(|(name, _)| name == *self.resource.name())
    }

    /// The reasons not to trust the resource's data. Only a new start is checked. For the other
    /// reasons the resource is in use already, here or on the source of a migration.
    fn doubts(&self, us: &HostName, reason: AttachReason) -> Vec<DiskDoubt> {
        if reason != AttachReason::Start {
            return Vec::new();
        }
        let (system, drbd, name) = (self.system, &self.resource.drbd, self.resource.name());
        let disks = Disks {
            replicas: slice::from_ref(&self.resource.replica),
            ..drbd.disks(system, us)
        };
        // This script asks no other host, so only the record of this one counts.
        let is_writable = || record::is_writable(system);
        disk_doubts::by_record(system, |record| {
            let old_data =
                disk_doubts::old_data_doubt(disks, record, &record.left_behind, name, &is_writable);
            let mut doubts = Vec::from_iter(old_data);
            doubts.extend(disk_doubts::filled_peers(record, &[name], &[]));
            doubts.extend(disk_doubts::unverified_disks(
                system,
                record,
                us,
                drbd,
                &[name],
                &[],
            ));
            doubts
        })
    }
}
