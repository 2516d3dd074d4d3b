//! Finds out which domUs on this host write to which parts of the resources that allow two
//! Primaries. DRBD does not keep two guests from writing to the same volume there, so starts and
//! cold moves check that with these facts.
//!
//! A [`DiskUser`] is one domU with one *extent*: the part of a resource that a disk takes up, such
//! as a logical volume or a whole DRBD device. A disk is *stacked* if it lies on DRBD through other
//! layers, such as LVM. There are two kinds of users:
//!
//! * A *running* one has a domain whose disks the toolstack shows.
//! * An *imminent* one has none, but may be starting, rebooting or migrating. Its disks are taken
//!   from its config.

mod unreferenced;

use crate::core::drbd::{Replica, Role};
use crate::core::inventory::domu_of;
use crate::core::report::names::DomuName;
use crate::core::report::xen::Domain;
use crate::core::storage::{
    DiskExtent, DiskKind, DiskUse, DiskUser, DiskView, writable_drbd_disks,
};
use crate::core::view::DomuView;
use crate::host::observe::inspect::HostState;
use crate::host::observe::shared_resources::domu_writing_through;
use crate::host::start_facts::domu_lock_holder;
use crate::system::Look;
use crate::xen;
use std::collections::HashSet;

impl HostState {
    /// Adds to a view what another host needs before it starts a domU on a shared resource.
    pub(crate) fn add_facts_for_start(&self, system: &dyn Look, view: &mut DomuView) {
        // From these, the other host learns whether its disk has missed writes.
        view.differing_replicas = self.differing_replicas();
        // Finding the users reads all configs, so it is only done if they can matter.
        if self.may_write_together_with_a_peer() {
            view.disk_users = self.running_and_imminent_disk_users(system);
            view.has_unread_disks = self.has_guest_with_unread_disks(system);
        }
    }

    /// Whether this host may have a shared resource that is Primary both here and on a peer.
    fn may_write_together_with_a_peer(&self) -> bool {
        let may_have_two_primaries = |replica: &Replica| {
            let may_have_unseen_primary =
                !replica.is_connected() && self.allows_two_primaries(&replica.resource);
            replica.role == Role::Primary && (replica.peer_is_primary() || may_have_unseen_primary)
        };
        self.may_share_a_resource() && self.drbd.replicas.iter().any(may_have_two_primaries)
    }

    /// Whether there is a guest whose disks the toolstack has not shown. It may be using any disk.
    fn has_guest_with_unread_disks(&self, system: &dyn Look) -> bool {
        let with_disks = self.domains_with_disks(system);
        let ids_with_disks: Vec<u32> = with_disks.map(|(domain, _)| domain.id).collect();
        // The extra domains of a migration, such as `web--incoming`, write nothing.
        let may_write = |domain: &Domain| {
            !domain.is_nameless_or_dying()
                && domu_writing_through(domain).is_some()
                && self.is_guest(system, domain)
        };
        self.domains
            .iter()
            .any(|domain| may_write(domain) && !ids_with_disks.contains(&domain.id))
    }

    /// The running users here that would keep the domU of this view from starting, because they
    /// write to its disks. A cold move must know them before it shuts the domU down.
    pub(super) fn conflicting_disk_users(
        &self,
        system: &dyn Look,
        view: &DomuView,
    ) -> Vec<DiskUser> {
        // A start here would use the disks of this host's config, so those count if they are known.
        let disks: &[DiskView] = match view.config_requirements() {
            Some(of_config) => &of_config.disks,
            None => view.disks.iter().as_slice(),
        };
        // If no disk is known, any volume of a shared resource here may be one of them.
        let may_use_any_volume = disks.is_empty() && self.has_shared_guests(system);
        if view.shared_replicas.is_empty() && !may_use_any_volume {
            return Vec::new();
        }
        let mut users = self.disk_users(system).to_vec();
        users.retain(|user| user.domu != view.domu);
        if !may_use_any_volume {
            users.retain(|user| user.find_blocked_disk(disks).is_some());
        }
        users
    }

    /// The running users. They are looked up once, and then kept.
    pub(crate) fn disk_users(&self, system: &dyn Look) -> &[DiskUser] {
        self.lazy.disk_users.get_or_init(|| {
            let mut users = Vec::new();
            for (domain, disks) in self.domains_with_disks(system) {
                // This leaves out the extra domains of a migration.
                if self.is_guest(system, domain)
                    && let Some(domu) = domu_writing_through(domain)
                {
                    users.extend(self.users_of(system, &domu, disks, DiskUse::Running));
                }
            }
            users
        })
    }

    /// The running and the imminent users. This reads all configs, so only a start asks for it.
    pub(crate) fn running_and_imminent_disk_users(&self, system: &dyn Look) -> Vec<DiskUser> {
        let mut users = self.disk_users(system).to_vec();
        let running: HashSet<DomuName> = users.iter().map(|user| user.domu.clone()).collect();
        for config in self.all_configs(system) {
            let domu = &config.domu;
            // Only a domU with a stacked disk on a resource that allows two Primaries counts as
            // imminent. That includes a disk that only one host at a time can use, such as a thin
            // volume. For a domU with resources of its own, the start itself waits out a reboot
            // (`could_miss_reboot` in `start/single.rs`).
            let is_on_two_primaries =
                !config.shared_resources.is_empty() || config.one_host_disk.is_some();
            if !is_on_two_primaries || running.contains(domu) {
                continue;
            }
            if let Some(usage) = self.imminent_disk_use(system, domu) {
                let (_config, disks) = self.find_config(system, domu);
                users.extend(self.users_of(system, domu, &disks, usage));
            }
        }
        users
    }

    /// Why a domU that is no running user may soon use its disks. `None` if nothing suggests that.
    fn imminent_disk_use(&self, system: &dyn Look, domu: &DomuName) -> Option<DiskUse> {
        // It has a domain all the same, such as `web--incoming` or one that shows no disks yet.
        let is_its_domain = |domain: &Domain| domu_of(&domain.name).as_ref() == Some(domu);
        if self.domains.iter().any(is_its_domain) {
            return Some(DiskUse::BetweenDomains);
        }
        // The `xl` that monitors it is still there, and so may create its next domain.
        if xen::is_restarting(system, domu.as_str())
            || xen::has_waiting_monitor(system, domu.as_str())
        {
            return Some(DiskUse::BetweenDomains);
        }
        // A command is working on it, and may be starting or receiving it.
        domu_lock_holder(system, domu).map(|_| DiskUse::Locked)
    }

    /// One [`DiskUser`] for each extent that the domU writes to through these disks, and that
    /// another host may be using.
    fn users_of(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        disks: &[DiskView],
        usage: DiskUse,
    ) -> Vec<DiskUser> {
        let mut users = Vec::new();
        // No other guest may write to a domU's first disk. A further one may be common to several.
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

    /// The extents of a disk that another host may be using: that of any stacked disk, and those of
    /// a domU's own resource if it allows two Primaries.
    fn shareable_extents(&self, system: &dyn Look, disk: &DiskView) -> Vec<DiskExtent> {
        if let Some(stack) = &disk.stack {
            return vec![stack.extent.clone()];
        }
        // The disk is a resource of its own. Another host can use that only with two Primaries.
        let name = disk.resource.as_ref();
        let configured = name.and_then(|name| self.drbd.configured_resource(name));
        let Some(configured) = configured.filter(|it| it.options.two_primaries) else {
            return Vec::new();
        };
        // If the path of a device tells which of several volumes it is, only that one counts.
        if configured.volumes.len() > 1
            && disk.target.starts_with('/')
            && let Ok(device) = self.layers_below_path(system, &disk.target)
        {
            return vec![device.extent(&self.drbd.conf.resources)];
        }
        let volumes = configured.volumes.iter();
        Vec::from_iter(volumes.map(|it| DiskExtent::of_volume(&configured.resource, it.number)))
    }
}
