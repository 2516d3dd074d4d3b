//! The resources with two Primaries on which domUs have their volumes or images.

use crate::core::drbd::{Replica, Role};
use crate::core::inventory::{Config, domu_of};
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::snapshot::{DiskSeen, DomuSnapshot, ReplicaSeen};
use crate::core::storage::{DiskExtent, DiskKind, DiskUser, written_on_drbd};
use crate::core::xen::{Domain, is_stub_domain};
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::system::System;
use crate::xen;
use std::collections::{BTreeMap, BTreeSet};

/// The domain in which xenstored may run. It has no config.
const XENSTORE: &str = "Xenstore";

impl HostState {
    pub(super) fn may_share_a_resource(&self) -> bool {
        let mut files = self.drbd.files.resources.iter();
        files.any(|file| file.options.two_primaries)
    }

    pub(crate) fn allows_two_primaries(&self, name: &ResourceName) -> bool {
        let file = self.drbd.file(name);
        file.is_some_and(|file| file.options.two_primaries)
    }

    /// The resources that allow two Primaries, but for those that one of these domUs has all to itself.
    /// A config for the whole device does not show that, if there are volumes or images on it.
    pub(super) fn shareable(&self, system: &dyn System, configs: &[Config]) -> Vec<ResourceName> {
        let mut names = Vec::new();
        for file in &self.drbd.files.resources {
            let name = &file.resource;
            let writes = |it: &Config| it.resources.contains(name) && !it.read_only.contains(name);
            let is_owned = || match &file.volumes[..] {
                [only] if configs.iter().any(writes) => {
                    !block_layers::can_hold_guests(system, &only.disk)
                }
                _ => false,
            };
            if file.options.two_primaries && !is_owned() {
                names.push(file.resource.clone());
            }
        }
        names
    }

    /// One host at a time can use it, and the other Primary of its resource may be that host.
    pub(super) fn is_pinned(&self, disk: &DiskSeen) -> bool {
        let DiskKind::OneHost(stack, _) = disk.kind() else {
            return false;
        };
        let mut resources = stack.resources.iter();
        disk.is_written() && resources.any(|name| self.allows_two_primaries(name))
    }

    /// Some domU has a volume or an image on it.
    pub(crate) fn is_below_a_guest(&self, system: &dyn System, name: &ResourceName) -> bool {
        // One Primary can have guests on it too, and the advice for a split brain must spare them.
        let is_apart = |it: &Replica| it.role == Role::Primary && !it.is_connected();
        let is_apart = self.drbd.shown(name).is_some_and(is_apart);
        if !self.may_share_a_resource() && !is_apart {
            return false;
        }
        let lies_on_it = |config: &Config| {
            config.shared.contains(name) || resources_below(&config.one_host_disk).contains(&name)
        };
        self.all_configs(system).iter().any(lies_on_it) || !self.guests_on(system, name).is_empty()
    }

    /// Fills in [`DomuSnapshot::disk_users`]. They only matter to a host that is Primary too, or may be.
    pub(crate) fn add_disk_users(&self, system: &dyn System, seen: &mut DomuSnapshot) {
        let is_dual = |it: &Replica| {
            let is_apart = !it.is_connected() && self.allows_two_primaries(&it.resource);
            it.role == Role::Primary && (it.peer_is_primary() || is_apart)
        };
        if !self.may_share_a_resource() || !self.drbd.replicas.iter().any(is_dual) {
            return;
        }
        seen.disk_users = self.disk_users(system);
        let read = self.domains_with_disks(system);
        let read: Vec<u32> = read.map(|(domain, _)| domain.id).collect();
        let mut guests = self.domains.iter().filter(|it| it.is_guest(&self.domains));
        seen.has_unread_disks = guests.any(|domain| {
            writer(domain).is_some() && domain.name != XENSTORE && !read.contains(&domain.id)
        });
    }

    /// The other domUs here that would keep this one from starting, which a cold move must know beforehand.
    pub(super) fn rivals(&self, system: &dyn System, seen: &DomuSnapshot) -> Vec<DiskUser> {
        let disks = seen
            .boot()
            .map_or(seen.disks.iter().as_slice(), |it| &it.disks);
        // Without a config, any volume may be one of its disks.
        let is_unknown = disks.is_empty() && self.has_shared_guests(system);
        if seen.shared_replicas.is_empty() && !is_unknown {
            return Vec::new();
        }
        let mut users = self.disk_users(system);
        users.retain(|user| {
            user.domu != seen.domu && (is_unknown || user.takes_from(disks).is_some())
        });
        users
    }

    /// By the configs here.
    pub(crate) fn has_shared_guests(&self, system: &dyn System) -> bool {
        self.may_share_a_resource()
            && self
                .all_configs(system)
                .iter()
                .any(|it| !it.shared.is_empty())
    }

    /// What the domUs here write to, but for the resources that each has to itself.
    pub(crate) fn disk_users(&self, system: &dyn System) -> Vec<DiskUser> {
        let mut users = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            let is_stub = is_stub_domain(&domain.name, &self.domains);
            let Some(domu) = writer(domain).filter(|_| !is_stub) else {
                continue;
            };
            for (disk, is_first) in written_on_drbd(disks) {
                for extent in self.shareable_extents(system, disk) {
                    users.push(DiskUser {
                        domu: domu.clone(),
                        extent,
                        is_first,
                    });
                }
            }
        }
        users
    }

    /// What this disk takes up of the resources that another host may be using.
    fn shareable_extents(&self, system: &dyn System, disk: &DiskSeen) -> Vec<DiskExtent> {
        if let Some(stack) = &disk.stack {
            return vec![stack.extent.clone()];
        }
        let file = disk.resource.as_ref().and_then(|name| self.drbd.file(name));
        let Some(file) = file.filter(|file| file.options.two_primaries) else {
            return Vec::new();
        };
        if file.volumes.len() > 1
            && disk.target.starts_with('/')
            && let Ok(top) = self.below(system, &disk.target)
        {
            return vec![top.extent(&self.drbd.files.resources)];
        }
        file.volumes
            .iter()
            .map(|volume| DiskExtent::of_volume(&file.resource, volume.number))
            .collect()
    }

    /// Also for a disk that only one host can use: it must not cross a split brain either.
    pub(super) fn shared_replicas<'d>(
        &self,
        disks: impl IntoIterator<Item = &'d DiskSeen>,
    ) -> Vec<ReplicaSeen> {
        resources_below(disks)
            .into_iter()
            .filter_map(|name| self.drbd.replica_without_options(name))
            .filter(|seen| seen.configured.options.two_primaries)
            .collect()
    }

    /// For each wanted resource that is not connected: the domUs that run on top of it here.
    pub(crate) fn guests_apart(
        &self,
        system: &dyn System,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> BTreeMap<ResourceName, Vec<DomuName>> {
        let mut found = BTreeMap::new();
        for replica in &self.drbd.replicas {
            let name = &replica.resource;
            if !replica.is_connected() && is_wanted(name) {
                found.insert(name.clone(), self.guests_on(system, name));
            }
        }
        found
    }

    /// The domU had no domain when they were listed, and has ended its reboot since. On a shared
    /// resource, nothing else would keep another host from starting it.
    pub(super) fn is_back(&self, system: &dyn System, seen: &DomuSnapshot) -> bool {
        seen.copies.is_empty()
            && self.may_share_a_resource()
            && xen::is_watched(system, seen.domu.as_str())
    }

    /// The domUs here that write to a disk on top of this resource, sorted by name.
    fn guests_on(&self, system: &dyn System, name: &ResourceName) -> Vec<DomuName> {
        let is_on_it = |disk: &DiskSeen| {
            let mut below = disk.stack.iter().flat_map(|stack| &stack.resources);
            disk.resource.is_none() && disk.writable && below.any(|it| it == name)
        };
        let mut guests = BTreeSet::new();
        for (domain, disks) in self.domains_with_disks(system) {
            if disks.iter().any(is_on_it) {
                guests.extend(writer(domain));
            }
        }
        Vec::from_iter(guests)
    }
}

/// `None` for the copies of a migration, which write nothing.
fn writer(domain: &Domain) -> Option<DomuName> {
    domu_of(&domain.name).filter(|domu| domu.as_str() == domain.name)
}

pub(super) fn resources_below<'d>(
    disks: impl IntoIterator<Item = &'d DiskSeen>,
) -> Vec<&'d ResourceName> {
    let mut names = Vec::new();
    for disk in disks.into_iter().filter(|disk| disk.resource.is_none()) {
        names.extend(disk.stack.iter().flat_map(|stack| &stack.resources));
        names.extend(&disk.may_be_on);
    }
    unique(names)
}
