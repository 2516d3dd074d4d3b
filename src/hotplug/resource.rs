//! Locks a DRBD resource against other calls of `block-drbd`, and reads and changes its role. Xen
//! runs the script for all disks at once, and several of them can be volumes of one resource.

use crate::core::domu_config::{self, DrbdUse};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, sole};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::drbd::{self, DrbdCommandError, DrbdFailureKind};
use crate::host::demotion;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, DrbdState};
use crate::host::peers::signs_of_life;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::{arrival, autostart_files, domu_lock, owed_resyncs};
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{LockGuard, System};
use crate::xen::store::BackendWithState;
use std::time::Duration;

/// How long to wait for another call of the script to release the lock.
const LOCK_LIMIT: Duration = Duration::from_secs(20);

/// How long qemu or udev may keep a device open.
const CLOSING_TIME: Duration = Duration::from_secs(10);

/// The wait before a change of the role is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A resource whose lock this process holds, with its state.
pub(super) struct LockedResource<'a> {
    pub system: &'a dyn System,
    pub drbd: DrbdState,
    pub configured: ResourceConfig,
    /// The state of the resource when it was last read.
    pub replica: Replica,
    _lock: Box<dyn LockGuard + 'a>,
}

impl<'a> LockedResource<'a> {
    /// Locks a resource and reads its state. `arriving` is the domU that needs it after a
    /// migration. For such a domU `migrate2` may have saved drbd.conf, which spares reading it now.
    pub(super) fn lock(
        system: &'a dyn System,
        name: &ResourceName,
        arriving: Option<&DomuName>,
    ) -> Result<Self, Message> {
        let lock = brief_lock(system, &format!("disk-{name}"), "block-drbd", LOCK_LIMIT)
            .map_err(|why| msg!("the lock of {}: {}", name, why))?;
        let cached = arriving.and_then(|domu| arrival::read(system, domu));
        let drbd = match cached {
            Some(cached) if cached.resources.iter().any(|file| file.resource == *name) => {
                DrbdState::from_cached_conf(system, cached)
            }
            _ => inspect::drbd_state(system, &hostname::host(system)?),
        };
        drbd.check_was_read()?;
        owed_resyncs::forget_spent(system, drbd.kernel_replica(name));
        let Some(view) = drbd.resource_without_options(name) else {
            let used = DrbdUse::Resource(name.clone());
            return Err(
                match domu_config::find_unusable_resource(&used, &drbd.conf.unusable_resources) {
                    Some(unusable) => Message::plain(unusable.to_string()),
                    None => msg!("DRBD {} is not in drbd.conf", name),
                },
            );
        };
        Ok(LockedResource {
            system,
            drbd,
            configured: view.configured,
            replica: view.replica,
            _lock: lock,
        })
    }

    /// Locks the resource of a disk whose target is `RES` or `RES/VOLUME`, and returns it with the
    /// minor of that volume.
    pub(crate) fn lock_for_disk(
        system: &'a dyn System,
        target: &str,
        arriving: Option<&DomuName>,
    ) -> Result<(Self, u32), Message> {
        let (name, number) =
            domu_config::disks::parse_script_target(target).map_err(Message::plain)?;
        let resource = LockedResource::lock(system, &name, arriving)?;
        // A target without a number matches all volumes, so the resource must have only one.
        let mut volumes = Vec::from_iter(&resource.configured.volumes);
        volumes.retain(|volume| number.is_none_or(|number| volume.number == number));
        match sole(&volumes).map(|volume| volume.minor) {
            Some(minor) => Ok((resource, minor)),
            None => Err(msg!("{} does not name one volume of DRBD {}", target, name)),
        }
    }

    pub(super) fn name(&self) -> &ResourceName {
        &self.configured.resource
    }

    pub(super) fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    /// Whether this backend, the Dom0 side of a domU's disk, is online on one of the volumes.
    pub(crate) fn is_used_by(&self, backend: &BackendWithState) -> bool {
        let mut volumes = self.configured.volumes.iter();
        backend.is_online && volumes.any(|volume| Some(volume.minor) == backend.minor)
    }

    /// The domU that `xen-drbd-auto` or `failover` is starting on this resource.
    pub(crate) fn domu_being_started(&self) -> Option<DomuName> {
        // A claim records its domU for each resource whose options it has to restore. The domU's lock
        // shows that the start is still going on.
        let boot_state = autostart_files::try_boot_state(self.system).ok()?;
        let domu = boot_state.options_to_restore.get(self.name())?;
        let lock_holder = self.system.lock_holder(&domu_lock::lock_name(domu));
        lock_holder.is_some().then(|| domu.clone())
    }

    /// Whether `xen-migrate restart` keeps the resource Primary for the next domain of its domU.
    pub(super) fn is_kept_for_restart(&self) -> bool {
        self.domu_being_started()
            .and_then(|domu| self.system.lock_holder(&domu_lock::lock_name(&domu)))
            .is_some_and(|holder| holder.is_restart())
    }

    /// Promotes the resource and reads its state again. It does without `drbdadm`, which would read
    /// all of drbd.conf.
    pub(super) fn promote(&mut self, retry_for: Duration) -> Result<(), Message> {
        let version = self.drbd.major_version;
        let version = version.ok_or_else(|| msg!("cannot find out the version of DRBD"))?;
        let promote = || drbd::promote_directly(self.system, version, &self.configured);
        self.retry(promote, retry_for)?;
        self.refresh()
    }

    /// Reads the state of this resource again.
    pub(super) fn refresh(&mut self) -> Result<(), Message> {
        let mut replicas = self.drbd.query_replicas(self.system)?.into_iter();
        let replica = replicas.find(|replica| replica.resource == *self.name());
        self.replica = replica.ok_or_else(|| msg!("{} is gone", self.name()))?;
        Ok(())
    }

    /// Reads the state of all resources again, for a decision that also looks at the others.
    /// If this resource is gone, `replica` stays as it was.
    pub(super) fn refresh_all(&mut self) -> Result<(), Message> {
        self.drbd.replicas = self.drbd.query_replicas(self.system)?;
        if let Some(replica) = self.drbd.kernel_replica(self.name()) {
            self.replica = replica.clone();
        }
        Ok(())
    }

    /// The resource's peers that an operator has declared dead. This also ends the declarations
    /// about hosts that DRBD has met since.
    pub(super) fn dead_peers(&self) -> Vec<DiskDeclaration> {
        let declarations = signs_of_life::declarations_in_force(self.system, &self.drbd);
        self.drbd
            .dead_peers(self.system, &declarations, &[self.name()])
    }

    pub(super) fn demote(&self) -> Result<(), Message> {
        demotion::before_demotion(self.system, [(&self.replica, &self.configured)]);
        self.retry(|| drbd::demote(self.system, self.name()), CLOSING_TIME)
    }

    /// Repeats a change until `limit` has passed, as long as DRBD's error is a temporary one.
    fn retry(
        &self,
        change: impl Fn() -> Result<(), DrbdCommandError>,
        limit: Duration,
    ) -> Result<(), Message> {
        let is_temporary = |error: &DrbdCommandError| {
            matches!(
                error.kind,
                DrbdFailureKind::Transient | DrbdFailureKind::HeldOpen
            )
        };
        let poll = Poll::new(self.system, limit, RETRY_INTERVAL);
        Ok(poll.wait_until(change, |it| !it.as_ref().is_err_and(is_temporary))?)
    }
}
