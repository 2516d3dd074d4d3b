//! Answers questions about the shared resources of this host: those with two Primaries, on which
//! domUs have their volumes or images. A config does not name such a resource, so these functions
//! work out which domUs lie on which of them.
//!
//! A domU's disk (`DiskSnapshot`) is a DRBD resource of its own (`resource` is set), lies *on top
//! of* the resources in its `stack`, or is outside DRBD. For a disk that is missing, such as a
//! volume that is not active, `may_be_on` has the resources on which it could appear.

use crate::core::advice::Advice;
use crate::core::drbd::Role;
use crate::core::inventory::{ConfigSummary, domu_of};
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::shared::how_to_prepare;
use crate::core::storage::{DiskKind, DiskStack};
use crate::core::xen::Domain;
use crate::host::observe::block_layers;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::system::System;
use crate::xen;
use std::collections::{BTreeMap, BTreeSet};

impl DrbdState {
    /// Whether DRBD holds back all requests to a resource below this disk.
    pub(crate) fn is_suspended(&self, stack: &DiskStack) -> bool {
        let mut replicas = stack
            .resources
            .iter()
            .filter_map(|name| self.kernel_replica(name));
        replicas.any(|replica| !replica.suspended.is_empty())
    }
}

impl HostState {
    /// Whether any resource in drbd.conf allows two Primaries.
    pub(super) fn may_share_a_resource(&self) -> bool {
        let mut files = self.drbd.conf.resources.iter();
        files.any(|file| file.options.two_primaries)
    }

    pub(crate) fn allows_two_primaries(&self, name: &ResourceName) -> bool {
        let file = self.drbd.configured_resource(name);
        file.is_some_and(|file| file.options.two_primaries)
    }

    /// The resources on which the disk `path` could lie: those that allow two Primaries, and that
    /// no domU of `configs` has to itself. A domU has a resource to itself if it writes to its only
    /// volume, unless that volume holds the volume group or a cluster file system for `path`.
    pub(super) fn shareable_resources(
        &self,
        system: &dyn System,
        path: &str,
        configs: &[ConfigSummary],
    ) -> Vec<ResourceName> {
        let mut names = Vec::new();
        for file in &self.drbd.conf.resources {
            let name = &file.resource;
            let writes = |config: &ConfigSummary| {
                config.resources.contains(name) && !config.read_only.contains(name)
            };
            let is_owned = || match &file.volumes[..] {
                [only] if configs.iter().any(writes) => {
                    !block_layers::may_contain_disk(system, &only.disk, path)
                }
                // No domU writes to it, or it has several volumes, of which any may hold `path`.
                _ => false,
            };
            if file.options.two_primaries && !is_owned() {
                names.push(file.resource.clone());
            }
        }
        names
    }

    /// Whether this is a writable disk that only one host at a time can use, although a resource
    /// below it allows two Primaries. Being Primary here is then no proof that the other host does
    /// not use the disk.
    pub(super) fn is_tied_to_one_primary(&self, disk: &DiskSnapshot) -> bool {
        let DiskKind::OneHostAtATime(stack, _) = disk.kind() else {
            return false;
        };
        let mut resources = stack.resources.iter();
        disk.is_writable_disk() && resources.any(|name| self.allows_two_primaries(name))
    }

    /// Whether some domU has a volume or an image on this resource.
    pub(crate) fn has_guest_on_top(&self, system: &dyn System, name: &ResourceName) -> bool {
        // A host without shared resources is normally not searched. But a resource with only one
        // Primary can have guests on top too, and the advice for a split brain must spare them. So
        // a disconnected Primary is always checked.
        let is_disconnected_primary = self
            .drbd
            .kernel_replica(name)
            .is_some_and(|replica| replica.role == Role::Primary && !replica.is_connected());
        if !self.may_share_a_resource() && !is_disconnected_primary {
            return false;
        }
        let lies_on_it = |config: &ConfigSummary| {
            config.shared_resources.contains(name)
                || resources_below(&config.one_host_disk).contains(&name)
        };
        self.all_configs(system).iter().any(lies_on_it) || !self.guests_on(system, name).is_empty()
    }

    /// The advice that makes those resources usable on which a missing disk of this domU may lie.
    pub(crate) fn advice_for_missing_disk(
        &self,
        system: &dyn System,
        domu: &DomuName,
    ) -> Vec<Advice> {
        let config = self
            .all_configs(system)
            .iter()
            .find(|config| config.domu == *domu);
        let mut advice = Vec::new();
        for name in resources_below(config.and_then(|config| config.missing_disk.as_ref())) {
            advice.extend(how_to_prepare(
                name,
                self.drbd.kernel_replica(name),
                self.drbd.configured_resource(name),
            ));
        }
        advice
    }

    /// Whether a config here has a disk on a shared resource.
    pub(crate) fn has_shared_guests(&self, system: &dyn System) -> bool {
        self.may_share_a_resource()
            && self
                .all_configs(system)
                .iter()
                .any(|config| !config.shared_resources.is_empty())
    }

    /// The resources with two Primaries below these disks. A disk that only one host can use counts
    /// too, because it must not cross a split brain either.
    pub(super) fn shared_replicas<'d>(
        &self,
        disks: impl IntoIterator<Item = &'d DiskSnapshot>,
    ) -> Vec<ResourceSnapshot> {
        resources_below(disks)
            .into_iter()
            .filter_map(|name| self.drbd.replica_without_options(name))
            .filter(|resource| resource.configured.options.two_primaries)
            .collect()
    }

    /// The resources that allow two Primaries, and whose data here differs from that of a peer.
    pub(super) fn differing_replicas(&self) -> Vec<ResourceSnapshot> {
        let mut found = Vec::new();
        for replica in &self.drbd.replicas {
            if replica.differs_from_a_peer() && self.allows_two_primaries(&replica.resource) {
                found.extend(self.drbd.replica_without_options(&replica.resource));
            }
        }
        found
    }

    /// For each wanted resource that is not connected: the domUs that run on top of it here.
    pub(crate) fn guests_while_disconnected(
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

    /// Whether the domU has just finished a reboot: it had no domain when the snapshot was taken,
    /// but its `xl` monitor now has a complete one, and waits for that to end. On a shared resource
    /// DRBD does not show that the domU is in use, so nothing else would keep another host from
    /// starting it.
    pub(super) fn has_just_rebooted(&self, system: &dyn System, snapshot: &DomuSnapshot) -> bool {
        snapshot.domains.is_empty()
            && self.may_share_a_resource()
            && xen::has_waiting_monitor(system, snapshot.domu.as_str())
    }

    /// The domUs here that write to a disk on top of this resource, sorted by name.
    fn guests_on(&self, system: &dyn System, name: &ResourceName) -> Vec<DomuName> {
        let is_on_it = |disk: &DiskSnapshot| {
            let mut below = disk.stack.iter().flat_map(|stack| &stack.resources);
            disk.resource.is_none() && disk.writable && below.any(|resource| resource == name)
        };
        let mut guests = BTreeSet::new();
        for (domain, disks) in self.domains_with_disks(system) {
            if disks.iter().any(is_on_it) {
                guests.extend(writing_domu(domain));
            }
        }
        Vec::from_iter(guests)
    }
}

/// The domU that writes through this domain. `None` for the extra domains of a migration, which
/// write nothing.
pub(super) fn writing_domu(domain: &Domain) -> Option<DomuName> {
    domu_of(&domain.name).filter(|domu| domu.as_str() == domain.name)
}

/// The resources on which these disks lie, or may appear. A disk that is a resource of its own is
/// left out.
pub(super) fn resources_below<'d>(
    disks: impl IntoIterator<Item = &'d DiskSnapshot>,
) -> Vec<&'d ResourceName> {
    let mut names = Vec::new();
    for disk in disks.into_iter().filter(|disk| disk.resource.is_none()) {
        names.extend(disk.stack.iter().flat_map(|stack| &stack.resources));
        names.extend(&disk.may_be_on);
    }
    unique(names)
}
