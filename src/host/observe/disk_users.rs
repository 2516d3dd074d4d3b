//! Finds out which domUs on this host write to which parts of the resources that allow two
//! Primaries. DRBD does not keep two guests from writing to the same volume there, so starts and
//! cold moves check that with these facts.
//!
//! A [`DiskUser`] is one domU with one *extent*: the part of a resource that a disk takes up, such
//! as a logical volume or a whole DRBD device. A disk is *stacked* if it lies on DRBD through other
//! layers, such as LVM. A user is *imminent* if the toolstack does not show its disks yet, but it
//! may be starting, rebooting or migrating.

use crate::core::drbd::{Replica, Role};
use crate::core::inventory::domu_of;
use crate::core::names::{DomuName, ResourceName};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot};
use crate::core::storage::{DiskExtent, DiskKind, DiskUse, DiskUser, writable_drbd_disks};
use crate::core::xen::is_stub_domain;
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::host::observe::shared_resources::writing_domu;
use crate::host::store::domu_lock;
use crate::system::System;
use crate::xen;
use std::collections::HashSet;

/// The domain in which xenstored may run. It has no config.
const XENSTORE: &str = "Xenstore";

impl HostState {
    /// Fills in what a start on a shared resource asks for: the replicas whose data differs from a
    /// peer's, and the users of disks. Finding the users reads all configs, so it is only done if a
    /// resource may be Primary here and on another host. Otherwise no two hosts can write to it.
    pub(crate) fn add_facts_for_start(&self, system: &dyn System, snapshot: &mut DomuSnapshot) {
        snapshot.differing_replicas = self.differing_replicas();
        let may_have_two_primaries = |replica: &Replica| {
            let is_disconnected =
                !replica.is_connected() && self.allows_two_primaries(&replica.resource);
            replica.role == Role::Primary && (replica.peer_is_primary() || is_disconnected)
        };
        if !self.may_share_a_resource() || !self.drbd.replicas.iter().any(may_have_two_primaries) {
            return;
        }
        snapshot.disk_users = self.current_and_imminent_disk_users(system);
        snapshot.has_unread_disks = self.has_guest_with_unread_disks(system);
    }

    /// Whether there is a guest whose disks the toolstack has not shown. It may be using any disk.
    fn has_guest_with_unread_disks(&self, system: &dyn System) -> bool {
        let with_disks = self.domains_with_disks(system);
        let ids_with_disks: Vec<u32> = with_disks.map(|(domain, _)| domain.id).collect();
        let mut guests = self
            .domains
            .iter()
            .filter(|domain| domain.is_guest(&self.domains));
        // The extra domains of a migration, such as `web--incoming`, have no `writing_domu`.
        guests.any(|domain| {
            writing_domu(domain).is_some()
                && domain.name != XENSTORE
                && !ids_with_disks.contains(&domain.id)
        })
    }

    /// The other domUs here that would keep this one from starting, which a cold move must know
    /// beforehand.
    pub(super) fn conflicting_disk_users(
        &self,
        system: &dyn System,
        snapshot: &DomuSnapshot,
    ) -> Vec<DiskUser> {
        // A start here would use the disks of this host's config, so those count if they are known.
        let disks = snapshot
            .config_requirements()
            .map_or(snapshot.disks.iter().as_slice(), |boot| &boot.disks);
        // Without a config, any volume of a shared resource here may be one of its disks.
        let may_use_any_volume = disks.is_empty() && self.has_shared_guests(system);
        let may_use_shared_resource = !snapshot.shared_replicas.is_empty() || may_use_any_volume;
        if !may_use_shared_resource {
            return Vec::new();
        }
        let mut users = self.disk_users(system).to_vec();
        users.retain(|user| {
            user.domu != snapshot.domu
                && (may_use_any_volume || user.first_blocked_disk(disks).is_some())
        });
        users
    }

    /// What the running domUs here write to. A resource that is a domU's own disk is only included
    /// if it allows two Primaries.
    pub(crate) fn disk_users(&self, system: &dyn System) -> &[DiskUser] {
        self.disk_users.get_or_init(|| self.running_users(system))
    }

    /// The guests that use disks here, and those that are about to. This reads all configs, so only
    /// a start asks for it.
    pub(crate) fn current_and_imminent_disk_users(&self, system: &dyn System) -> Vec<DiskUser> {
        let mut users = self.disk_users(system).to_vec();
        let running: HashSet<DomuName> = users.iter().map(|user| user.domu.clone()).collect();
        for config in self.all_configs(system) {
            let domu = &config.domu;
            // A stacked disk on a resource with two Primaries, whether both hosts can use it or
            // only one at a time. For a domU with resources of its own, the start itself waits out
            // a reboot (`could_miss_reboot` in `start/single.rs`).
            let is_stacked = !config.shared_resources.is_empty() || config.one_host_disk.is_some();
            if is_stacked
                && !running.contains(domu)
                && let Some(usage) = self.imminent_disk_use(system, domu)
            {
                let (_, disks) = self.find_config(system, domu);
                users.extend(self.users_of(system, domu, &disks, usage));
            }
        }
        users
    }

    fn running_users(&self, system: &dyn System) -> Vec<DiskUser> {
        let mut users = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            // A stub domain only runs the device model of its guest, and is no domU of its own.
            let is_stub = is_stub_domain(&domain.name, &self.domains);
            if !is_stub && let Some(domu) = writing_domu(domain) {
                users.extend(self.users_of(system, &domu, disks, DiskUse::Running));
            }
        }
        users
    }

    /// How a domU is about to use its disks, while the toolstack shows none of them.
    fn imminent_disk_use(&self, system: &dyn System, domu: &DomuName) -> Option<DiskUse> {
        let mut names = self.domains.iter().map(|domain| domu_of(&domain.name));
        let is_held = |lock: String| system.lock_holder(&lock).is_some();
        // The domU is between two domains if it has one that shows no disks, or if the `xl` that
        // monitors it is still there, and so may create the next one.
        if names.any(|name| name.as_ref() == Some(domu))
            || xen::is_restarting(system, domu.as_str())
            || xen::has_waiting_monitor(system, domu.as_str())
        {
            Some(DiskUse::BetweenDomains)
        } else if is_held(domu_lock::lock_name(domu)) || is_held(domu_lock::receive_lock_name(domu))
        {
            Some(DiskUse::Locked)
        } else {
            None
        }
    }

    /// One [`DiskUser`] for each extent that the domU writes to through these disks, and that
    /// another host may be using.
    fn users_of(
        &self,
        system: &dyn System,
        domu: &DomuName,
        disks: &[DiskSnapshot],
        usage: DiskUse,
    ) -> Vec<DiskUser> {
        let mut users = Vec::new();
        for (disk, is_first_disk) in writable_drbd_disks(disks) {
            for extent in self.shareable_extents(system, disk) {
                users.push(DiskUser {
                    domu: domu.clone(),
                    extent,
                    is_first_disk,
                    is_own_resource: matches!(disk.kind(), DiskKind::OwnResource(_)),
                    usage,
                });
            }
        }
        users
    }

    /// The logical volumes that are active on this resource, and that no config or domain here
    /// names.
    pub(crate) fn unreferenced_logical_volumes(
        &self,
        system: &dyn System,
        name: &ResourceName,
    ) -> Vec<String> {
        let configured = &self.drbd.conf.resources;
        let mut named = HashSet::new();
        for top in self.layers_of_all_disks(system) {
            let extent = top.extent(configured);
            named.insert(extent.name);
            named.extend(extent.within);
        }
        let mut names = Vec::new();
        for volume in self
            .drbd
            .configured_resource(name)
            .iter()
            .flat_map(|file| &file.volumes)
        {
            // The extent of a logical volume is named by its uuid.
            for (uuid, volume_name) in block_layers::logical_volumes_on(system, volume.minor) {
                if !named.contains(&uuid) {
                    names.push(volume_name);
                }
            }
        }
        names
    }

    /// What this disk takes up of the resources that another host may be using.
    fn shareable_extents(&self, system: &dyn System, disk: &DiskSnapshot) -> Vec<DiskExtent> {
        if let Some(stack) = &disk.stack {
            return vec![stack.extent.clone()];
        }
        // The disk is a resource of its own. Another host can use that only with two Primaries.
        let file = disk
            .resource
            .as_ref()
            .and_then(|name| self.drbd.configured_resource(name));
        let Some(file) = file.filter(|file| file.options.two_primaries) else {
            return Vec::new();
        };
        // If the path of a device tells which of several volumes it is, only that one counts.
        if file.volumes.len() > 1
            && disk.target.starts_with('/')
            && let Ok(top) = self.layers_below_path(system, &disk.target)
        {
            return vec![top.extent(&self.drbd.conf.resources)];
        }
        file.volumes
            .iter()
            .map(|volume| DiskExtent::of_volume(&file.resource, volume.number))
            .collect()
    }
}
