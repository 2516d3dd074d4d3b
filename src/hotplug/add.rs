//! `block-drbd add`: finds out why Xen wants the disk, and attaches it if that is safe.
//!
//! Xen calls the script once for each disk, and does not say why: a guest may start, reboot or
//! arrive by a migration, or a running domain may get another disk. [`NewDisk`] infers that
//! [`AttachReason`], `core` decides from it, and [`attach`] promotes the resource as decided.
//!
//! A *backend* is the disk's entry in xenstore. Its `domid` is 0 if Dom0 itself attaches the disk,
//! as it does for pygrub. A *reservation* is a note that a resource stays Primary for a disk that
//! is about to be attached: after pygrub, during a reboot, or while this script claims it.

use crate::core::advice::{self, Advice};
use crate::core::command::OwnCommand;
use crate::core::dead_host::DeadPeer;
use crate::core::domu_config::disks::parse_script_target;
use crate::core::fleet::DiskOnHost;
use crate::core::inventory::HostProblem;
use crate::core::message::Message;
use crate::core::names::{DomuName, unique};
use crate::core::start::claim::Proof;
use crate::core::start::hotplug::{
    self, AttachDecision, AttachFacts, AttachReason, DiskAccessMode,
};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::disk_doubts;
use crate::host::local_disks;
use crate::host::observe::{hostname, login_sessions};
use crate::host::peers::Peers;
use crate::host::start_facts;
use crate::host::store::{autostart_files, status_file};
use crate::hotplug::caller::{self, XlProcess};
use crate::hotplug::remove::DOM0_ID;
use crate::hotplug::resource::LockedResource;
use crate::hotplug::{promote, reservation};
use crate::msg;
use crate::system::{System, To};
use crate::xen;
use crate::xen::store::{self, Backend, BackendWithState};
use std::time::Duration;

/// The placeholder in advice for a guest whose name is unknown, as with pygrub, or is no
/// [`DomuName`].
const UNNAMED: &str = "DOMU";

/// How long to wait for DRBD to connect. DRBD may have been started or connected just before, as
/// for xendomains at boot.
const CONNECTING_TIME: Duration = Duration::from_secs(10);

/// Attaches the disk whose backend is at this `path` in xenstore.
pub(super) fn add(context: Context<'_>, path: &str) -> Result<(), Message> {
    let (backend, name) = store::read(context.system, path)?;
    attach(context, &backend, &name).map_err(|why| match backend.domid {
        DOM0_ID => msg!("disk {} refused: {}", backend.target, why),
        _ => msg!("disk {} refused for {}: {}", backend.target, name, why),
    })
}

/// Locks the disk's resource, decides, and attaches the disk. `name` is that of its domain.
fn attach(context: Context<'_>, backend: &Backend, name: &str) -> Result<(), Message> {
    let system = context.system;
    let until = system.clock() + CONNECTING_TIME;
    let arriving = name
        .strip_suffix("--incoming")
        .and_then(|plain_name| plain_name.parse().ok());
    let (mut resource, minor) =
        LockedResource::lock_for_disk(system, &backend.target, arriving.as_ref())?;
    let mut dead_peers = resource.dead_peers();
    let mut decision = NewDisk::new(backend, name, &resource, minor).decide(&dead_peers)?;
    // The hosts that were declared dead must still be silent over ssh. They are probed before the
    // wait for DRBD, so that the probe counts towards it: the other volumes are waiting for the
    // lock of this resource.
    if decision == AttachDecision::Claim(Proof::DeclaredDeadEarlier) {
        check_still_silent(system, &dead_peers)?;
    }
    if should_wait_for_drbd(&decision, &resource, name) {
        while hotplug::is_connecting(&resource.replica) && system.clock() < until {
            system.sleep_uninterrupted(Duration::from_millis(500));
            resource.refresh()?;
        }
        resource.refresh_all()?;
        dead_peers = resource.dead_peers();
        decision = NewDisk::new(backend, name, &resource, minor).decide(&dead_peers)?;
    }
    carry_out(
        context,
        decision,
        &mut resource,
        backend,
        name,
        minor,
        &dead_peers,
    )
}

/// Whether to give DRBD time to connect, and then to decide again. `name` is that of the domain.
fn should_wait_for_drbd(
    decision: &AttachDecision,
    resource: &LockedResource<'_>,
    name: &str,
) -> bool {
    match decision {
        // A connection would show that a host that was declared dead is up.
        AttachDecision::Claim(proof) => *proof == Proof::DeclaredDeadEarlier,
        // A refusal may only be due to DRBD still connecting. But an arriving guest must not wait:
        // it is paused, and goes on at its source as soon as it is refused.
        AttachDecision::Refuse(_) => {
            hotplug::is_connecting(&resource.replica) && !name.ends_with("--incoming")
        }
        AttachDecision::PromoteBesidePrimary
        | AttachDecision::PromoteWithoutPeers
        | AttachDecision::AlreadyPrimary => false,
    }
}

/// Promotes the resource as decided, and gives the device to the backend.
fn carry_out(
    context: Context<'_>,
    decision: AttachDecision,
    resource: &mut LockedResource<'_>,
    backend: &Backend,
    name: &str,
    minor: u32,
    dead_peers: &[DeadPeer],
) -> Result<(), Message> {
    let system = context.system;
    match decision {
        AttachDecision::Refuse(why) => Err(why),
        AttachDecision::PromoteBesidePrimary => {
            promote::as_second_primary(resource, backend, minor)
        }
        AttachDecision::PromoteWithoutPeers => {
            resource.promote(Duration::ZERO)?;
            store::connect(system, &backend.path, minor)
        }
        AttachDecision::Claim(proof) => {
            promote::claim(context, resource, backend, minor, proof, dead_peers)?;
            // xl prints what its scripts print, so these warnings reach the person who starts the
            // guest. They are left out under xend, which may be waiting for this very call.
            if let Ok(domu) = name.parse()
                && backend.domid != DOM0_ID
                && !backend.is_xend_drbd_disk
            {
                local_disks::warn(context, &domu);
                warn_of_login_session(context, &domu, backend.domid);
            }
            Ok(())
        }
        AttachDecision::AlreadyPrimary => {
            store::connect(system, &backend.path, minor)?;
            // After pygrub, the guest itself still needs its reservation.
            if backend.domid != DOM0_ID {
                reservation::end(resource, minor);
            }
            Ok(())
        }
    }
}

/// Probes the hosts that were declared dead, and fails if one of them responds.
fn check_still_silent(system: &dyn System, dead_peers: &[DeadPeer]) -> Result<(), Message> {
    let hosts = unique(dead_peers.iter().map(|peer| peer.host.clone()));
    let mut peers = Peers::new(system, &hostname::host(system)?);
    peers.probe(system, &hosts, &[]);
    if let Some(host) = hosts.iter().find(|host| peers.has_responded(host)) {
        let mut what = msg!("{} was called dead, and responds", host);
        let see = OwnCommand::StatusOfFleet.as_see();
        what += advice::indented_lines(&[see]);
        return Err(what);
    }
    Ok(())
}

/// Warns the person who has typed `xl create` that the guest would die with the login.
fn warn_of_login_session(context: Context<'_>, domu: &DomuName, domid: u32) {
    if login_sessions::will_have_qemu_in_login(context.system, domid) {
        let problem = HostProblem::of_login_session(domu);
        let text = msg!("Warning: {}", problem.what);
        let advice = problem.advice();
        context
            .console
            .print_with_advice(To::Warning, &text, advice.as_slice(), 2);
    }
}

/// A disk that is to be attached.
struct NewDisk<'a> {
    system: &'a dyn System,
    backend: &'a Backend,
    /// The name of its domain.
    name: &'a str,
    resource: &'a LockedResource<'a>,
    minor: u32,
    /// The `xl` that has called this script, if any.
    xl: Option<XlProcess>,
}

impl<'a> NewDisk<'a> {
    fn new(
        backend: &'a Backend,
        name: &'a str,
        resource: &'a LockedResource<'a>,
        minor: u32,
    ) -> Self {
        NewDisk {
            system: resource.system,
            backend,
            name,
            resource,
            minor,
            xl: XlProcess::parent(resource.system),
        }
    }

    /// Collects the facts about this disk, and decides how it is attached.
    fn decide(&self, dead_peers: &[DeadPeer]) -> Result<AttachDecision, Message> {
        let system = self.system;
        let domu: DomuName = match self.name.parse() {
            Ok(domu) if self.backend.domid != DOM0_ID => domu,
            _ => UNNAMED.parse()?,
        };
        let (mut entry, read_errors) = match status_file::read(system, &hostname::host(system)?) {
            Ok(file) => (file.state_entry(&domu).cloned(), vec![]),
            Err(why) => (None, vec![why.message_after_changes().english()]),
        };
        self.check_not_mounted()?;
        let (reason, is_shared) = if self.is_reboot(entry.as_ref()) {
            // With `rename-restart` the old domain keeps its disks, so other users are no obstacle.
            (AttachReason::Reboot, false)
        } else {
            let backends = self.backends_if_needed()?;
            let reason = self.reason_other_than_reboot(&domu, entry.as_ref(), &backends)?;
            (reason, self.is_shared(&backends))
        };
        let mut lock_holder = start_facts::domu_lock_holder(system, &domu);
        // Under xend the source does not wait for the target, and may have demoted its disk
        // already. The arrival then looks like a start, which its own migration must not prevent.
        if self.backend.is_xend_drbd_disk
            && entry
                .as_ref()
                .is_some_and(|entry| entry.state.is_incoming())
        {
            (entry, lock_holder) = (None, None);
        }
        let boot_state = autostart_files::try_boot_state(system);
        let (replica, resource_config) = (&self.resource.replica, &self.resource.configured);
        // Only a new start is checked for old data. For the other reasons the resource is in use
        // already, here or on the source of a migration.
        let old_data = match reason {
            AttachReason::Start => {
                disk_doubts::old_data_doubt_of(system, &domu, replica, resource_config, &[])
            }
            _ => None,
        };
        Ok(hotplug::decide_attach(&AttachFacts {
            domu: &domu,
            reason,
            replica,
            resource_config,
            state_entry: entry.as_ref(),
            is_shared,
            trust_quorum: boot_state.is_ok_and(|boot_state| boot_state.trust_quorum),
            dead_peers,
            lock_holder,
            doubts: old_data.as_slice(),
            read_errors: &read_errors,
        }))
    }

    /// All backends of this host, or none if they cannot change the decision. Listing them takes
    /// time while a migrating guest is paused.
    fn backends_if_needed(&self) -> Result<Vec<BackendWithState>, Message> {
        // Nothing uses a Secondary, and a disk for exclusive writing is never shared.
        if !self.resource.is_primary() && self.backend.mode == DiskAccessMode::Write {
            return Ok(Vec::new());
        }
        store::list(self.system)
    }

    /// Finds out why the disk is attached, if its guest does not reboot. Fails if another guest on
    /// this host uses the device, or is about to.
    fn reason_other_than_reboot(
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
        // Unless the resource is Primary here alone, even a running domain is treated as a start.
        if self.is_only_primary() && self.domain_is_running() {
            return Ok(AttachReason::RunningDomain);
        }
        Ok(AttachReason::Start)
    }

    fn is_only_primary(&self) -> bool {
        self.resource.is_primary() && !self.resource.replica.peer_is_primary()
    }

    /// Whether the resource has stayed Primary here for this guest, which reboots.
    fn is_reboot(&self, entry: Option<&StateEntry>) -> bool {
        if !self.resource.is_primary() {
            return false;
        }
        let is_reserved = reservation::is_for_reboot(self.resource, self.minor);
        if let Some(xl) = self.xl {
            return is_reserved || xl.is_restarting(self.system);
        }
        // Without xl, `block-drbd remove` may have reserved the disk without knowing whether the
        // guest reboots or has migrated away. So the domU must also still belong here.
        let state = entry.map_or(MigrationState::Here, |entry| entry.state);
        let is_in_place = match state {
            MigrationState::Here | MigrationState::Visiting => true,
            // A host without a key sends a domU back, and cannot correct the state file here.
            MigrationState::Away | MigrationState::Passed => self.is_secondary_elsewhere(),
            // During a migration, the disk may have been detached because the guest has left.
            MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => false,
        };
        is_reserved && self.is_only_primary() && is_in_place
    }

    fn is_secondary_elsewhere(&self) -> bool {
        DiskOnHost::new(&self.resource.replica, Some(&self.resource.configured))
            .is_secondary_elsewhere()
    }

    /// Whether the guest arrives by a migration. xl shows that in the name of the domain. xend does
    /// not, so there it is inferred from the state file or the relocation server.
    fn is_arrival(&self, entry: Option<&StateEntry>) -> bool {
        if !self.backend.is_xend_drbd_disk {
            return self.name.ends_with("--incoming");
        }
        let is_expected = entry.is_some_and(|entry| entry.state.is_incoming());
        self.backend.domid != DOM0_ID
            && self.resource.replica.peer_is_primary()
            && (is_expected || caller::xend_is_receiving(self.system))
    }

    /// Whether the disk is for a domain that runs already. Dom0 always does.
    fn domain_is_running(&self) -> bool {
        let id = self.backend.domid;
        if id == DOM0_ID {
            return true;
        }
        // xend may be waiting for this very call, so it is not asked.
        if self.backend.is_xend_drbd_disk {
            return false;
        }
        let domains = xen::domains(self.system, Toolstack::Xl).unwrap_or_default();
        domains.iter().any(|d| d.id == id && d.state.is_executing())
    }

    /// Whether other guests may use this disk too. That needs two things: this guest does not have
    /// it for exclusive writing, and it does have a `drbd:` disk for exclusive writing on another
    /// resource. That other disk keeps the guest from running twice.
    fn is_shared(&self, backends: &[BackendWithState]) -> bool {
        let has_own_disk = backends.iter().any(|other| {
            other.backend.domid == self.backend.domid
                && other.backend.mode == DiskAccessMode::Write
                && other.has_block_drbd
                && !self.is_on_same_resource(&other.backend)
        });
        self.backend.mode != DiskAccessMode::Write && self.backend.domid != DOM0_ID && has_own_disk
    }

    fn is_on_same_resource(&self, other: &Backend) -> bool {
        let target = parse_script_target(&other.target);
        target.is_ok_and(|(name, _)| name == *self.resource.name())
    }

    /// Whether this guest uses the resource already. An error if another one uses the device.
    fn is_used_by_same_guest(&self, backends: &[BackendWithState]) -> Result<bool, Message> {
        let mut is_in_use = false;
        for user in backends.iter().filter(|b| self.resource.is_used_by(b)) {
            let Some(name) = store::domain_name(self.system, user.backend.domid)? else {
                continue;
            };
            if hotplug::is_same_guest(&name, self.name) {
                is_in_use = true;
            } else if user.minor == Some(self.minor)
                && !self.backend.mode.is_compatible_with(user.backend.mode)
            {
                return Err(msg!("{} uses it on this host", name));
            }
        }
        Ok(is_in_use)
    }

    fn check_not_mounted(&self) -> Result<(), Message> {
        let mounts = caller::read_text_or_empty(self.system, "/proc/self/mountinfo");
        let mounted = hotplug::dom0_mount_mode(&mounts, self.minor);
        if mounted.is_none_or(|mode| self.backend.mode.is_compatible_with(mode)) {
            return Ok(());
        }
        let see = Advice::See(format!("findmnt /dev/drbd{}", self.minor));
        Err(msg!(
            "it is mounted in Dom0{}",
            advice::indented_lines(&[see])
        ))
    }

    /// Fails if the device is reserved for another guest, in a mode that conflicts with this one.
    /// A reservation of the `xl` that has called this script is the guest's own, as after pygrub.
    fn check_not_reserved(&self) -> Result<(), Message> {
        for other in reservation::read(self.system, self.resource.name()) {
            if other.minor == self.minor
                && other.xl != self.xl
                && other.is_valid(self.system)
                && !self.backend.mode.is_compatible_with(other.mode)
            {
                return Err(msg!("a domU is booting from it on this host"));
            }
        }
        Ok(())
    }
}
