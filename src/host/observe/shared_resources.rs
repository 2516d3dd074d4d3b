//! Works out which domUs have their volumes or images on top of which DRBD resources of this host.
//! A config names only the volume or the image, and not the resource below it. Usually that is a
//! shared resource, which allows two Primaries.
//!
//! A domU's disk (`DiskView`) is a DRBD resource of its own (`resource` is set), lies *on top
//! of* the resources in its `stack`, or is outside DRBD. For a disk that is missing, such as a
//! volume that is not active, `may_be_on` has the resources on which it could appear.

use crate::core::drbd::{ResourceConfig, Role};
use crate::core::inventory::{ConfigSummary, domu_of};
use crate::core::replication::shared::how_to_prepare;
use crate::core::report::advice::Advice;
use crate::core::report::names::{DomuName, ResourceName, unique};
use crate::core::report::xen::Domain;
use crate::core::storage::{DiskKind, DiskStack, DiskView};
use crate::core::view::{DomuView, ResourceView};
use crate::host::observe::block_layers;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::system::Look;
use crate::xen;
use std::collections::{BTreeMap, BTreeSet};

impl DrbdState {
    /// Whether DRBD holds back all requests to a resource below this disk. Reading the disk would
    /// then hang.
    pub(crate) fn is_suspended(&self, stack: &DiskStack) -> bool {
        let names = stack.resources.iter();
        let mut replicas = names.filter_map(|name| self.kernel_replica(name));
        replicas.any(|replica| !replica.suspended.is_empty())
    }
}

// The resources, and the disks on them.
impl HostState {
    /// Whether any resource in drbd.conf allows two Primaries.
    pub(super) fn may_share_a_resource(&self) -> bool {
        let mut resources = self.drbd.conf.resources.iter();
        resources.any(|resource| resource.options.two_primaries)
    }

    pub(crate) fn allows_two_primaries(&self, name: &ResourceName) -> bool {
        let configured = self.drbd.configured_resource(name);
        configured.is_some_and(|resource| resource.options.two_primaries)
    }

    /// The resources on which the missing disk `path` could appear: those that allow two Primaries,
    /// and are not just the disk of a domU in `configs`.
    pub(super) fn shareable_resources(
        &self,
        system: &dyn Look,
        path: &str,
        configs: &[ConfigSummary],
    ) -> Vec<ResourceName> {
        let mut names = Vec::new();
        for resource in &self.drbd.conf.resources {
            if resource.options.two_primaries
                && !is_only_a_domus_disk(system, resource, path, configs)
            {
                names.push(resource.resource.clone());
            }
        }
        names
    }

    /// Whether this is a *one-host disk*: it is writable, and only one host at a time can use it,
    /// although a resource below it allows two Primaries. A thin volume is an example. Being
    /// Primary here is then no proof that the other host does not use the disk.
    pub(super) fn is_one_host_disk(&self, disk: &DiskView) -> bool {
        let DiskKind::OneHostAtATime(stack, _) = disk.kind() else {
            return false;
        };
        let mut resources = stack.resources.iter();
        disk.is_writable_disk() && resources.any(|name| self.allows_two_primaries(name))
    }

    /// The advice that makes those resources usable on which a missing disk of this domU may lie.
    pub(crate) fn advice_for_missing_disk(
        &self,
        system: &dyn Look,
        domu: &DomuName,
    ) -> Vec<Advice> {
        let config = self.config_of(system, domu);
        let Some(missing_disk) = config.and_then(|config| config.missing_disk.as_ref()) else {
            return Vec::new();
        };
        let mut advice = Vec::new();
        for name in resources_below([missing_disk]) {
            let (replica, configured) = (
                self.drbd.kernel_replica(name),
                self.drbd.configured_resource(name),
            );
            advice.extend(how_to_prepare(name, replica, configured));
        }
        advice
    }

    /// The resources with two Primaries below these disks. Those below a one-host disk count too,
    /// because after their split brain that disk may have old data as well.
    pub(super) fn shared_replicas<'d>(
        &self,
        disks: impl IntoIterator<Item = &'d DiskView>,
    ) -> Vec<ResourceView> {
        resources_below(disks)
            .into_iter()
            .filter_map(|name| self.drbd.resource_without_options(name))
            .filter(|resource| resource.configured.options.two_primaries)
            .collect()
    }

    /// The resources that allow two Primaries, and whose data here differs from that of a peer. A
    /// host that is about to start a domU learns from them whether it has missed writes.
    pub(super) fn differing_replicas(&self) -> Vec<ResourceView> {
        let mut found = Vec::new();
        for replica in &self.drbd.replicas {
            if replica.differs_from_a_peer() && self.allows_two_primaries(&replica.resource) {
                found.extend(self.drbd.resource_without_options(&replica.resource));
            }
        }
        found
    }
}

// The domUs on top of the resources.
impl HostState {
    /// Whether a config here has a disk on a shared resource.
    pub(crate) fn has_shared_guests(&self, system: &dyn Look) -> bool {
        self.may_share_a_resource() && self.domus_on_shared_resources(system).next().is_some()
    }

    /// Whether some domU has a volume or an image on this resource, by its config or its domain.
    pub(crate) fn has_guest_on_top(&self, system: &dyn Look, name: &ResourceName) -> bool {
        // The domUs are searched only on a host that may have a shared resource, or if this
        // resource may be in a split brain. A resource with one Primary can have guests on top too,
        // and the advice for its split brain must spare them.
        let replica = self.drbd.kernel_replica(name);
        let is_disconnected_primary =
            replica.is_some_and(|it| it.role == Role::Primary && !it.is_connected());
        if !self.may_share_a_resource() && !is_disconnected_primary {
            return false;
        }
        let lies_on_it = |config: &ConfigSummary| {
            config.shared_resources.contains(name)
                || resources_below(config.one_host_disk.iter()).contains(&name)
        };
        self.all_configs(system).iter().any(lies_on_it) || !self.guests_on(system, name).is_empty()
    }

    /// For each wanted resource that is not connected: the domUs that run on top of it here. The
    /// advice for a split brain must spare them.
    pub(crate) fn guests_while_disconnected(
        &self,
        system: &dyn Look,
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

    /// The domUs here that write to a disk on top of this resource, sorted by name.
    fn guests_on(&self, system: &dyn Look, name: &ResourceName) -> Vec<DomuName> {
        let is_on_it = |disk: &DiskView| {
            let mut below = disk.stack.iter().flat_map(|stack| &stack.resources);
            disk.resource.is_none() && disk.writable && below.any(|resource| resource == name)
        };
        let mut guests = BTreeSet::new();
        for (domain, disks) in self.domains_with_disks(system) {
            if disks.iter().any(is_on_it) {
                guests.extend(domu_writing_through(domain));
            }
        }
        Vec::from_iter(guests)
    }

    /// Whether the domU has finished a reboot since the view was taken. The view has no
    /// domain of it, but its `xl` monitor now watches one.
    ///
    /// This is checked only where a resource may be shared. DRBD does not show there that the domU
    /// is in use, so another host could take it for stopped, and start it.
    pub(super) fn has_just_rebooted(&self, system: &dyn Look, view: &DomuView) -> bool {
        view.domains.is_empty()
            && self.may_share_a_resource()
            && xen::has_waiting_monitor(system, view.domu.as_str())
    }
}

/// Whether the resource is just the disk of a domU in `configs`, so that the missing disk `path`
/// cannot lie on it.
fn is_only_a_domus_disk(
    system: &dyn Look,
    resource: &ResourceConfig,
    path: &str,
    configs: &[ConfigSummary],
) -> bool {
    // Of several volumes, any may hold `path`.
    let [volume] = &resource.volumes[..] else {
        return false;
    };
    let name = &resource.resource;
    let writes_to_it = |config: &ConfigSummary| {
        config.resources.contains(name) && !config.read_only.contains(name)
    };
    if !configs.iter().any(writes_to_it) {
        return false;
    }
    // Although a domU writes to it, it may hold the volume group or cluster file system of `path`.
    !block_layers::may_contain_disk(system, &volume.disk, path)
}

/// The domU that writes through this domain. `None` for the extra domains of a migration, which
/// write nothing.
pub(super) fn domu_writing_through(domain: &Domain) -> Option<DomuName> {
    domu_of(&domain.name).filter(|domu| domu.as_str() == domain.name)
}

/// The resources on which these disks lie, or may appear. A disk that is a resource of its own is
/// left out.
pub(super) fn resources_below<'d>(
    disks: impl IntoIterator<Item = &'d DiskView>,
) -> Vec<&'d ResourceName> {
    let mut names = Vec::new();
    for disk in disks.into_iter().filter(|disk| disk.resource.is_none()) {
        names.extend(disk.stack.iter().flat_map(|stack| &stack.resources));
        names.extend(&disk.may_be_on);
    }
    unique(names)
}
