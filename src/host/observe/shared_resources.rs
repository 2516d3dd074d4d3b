//! The resources with two Primaries on which domUs have their volumes or images.

use crate::core::drbd::Replica;
use crate::core::inventory::domu_of;
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::snapshot::{DiskSeen, DomuSnapshot, ReplicaSeen};
use crate::host::observe::inspect::HostState;
use crate::system::System;
use crate::xen;
use std::collections::BTreeMap;

impl HostState {
    pub(super) fn may_share_a_resource(&self) -> bool {
        let mut files = self.drbd.files.resources.iter();
        files.any(|file| file.options.two_primaries)
    }

    /// Also for a disk that only one host can use: it must not cross a split brain either.
    pub(super) fn shared_replicas<'d>(
        &self,
        disks: impl IntoIterator<Item = &'d DiskSeen>,
    ) -> Vec<ReplicaSeen> {
        unique(resources_below(disks))
            .into_iter()
            .filter_map(|name| self.drbd.replica_without_options(name))
            .filter(|seen| seen.configured.options.two_primaries)
            .collect()
    }

    /// For each wanted resource that allows two Primaries and is not connected: the domUs that run on top
    /// of it here.
    pub(crate) fn guests_apart(
        &self,
        system: &dyn System,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> BTreeMap<ResourceName, Vec<DomuName>> {
        let is_apart = |replica: &&Replica| {
            let file = || self.drbd.file(&replica.resource);
            !replica.is_connected()
                && is_wanted(&replica.resource)
                && file().is_some_and(|file| file.options.two_primaries)
        };
        let apart = self.drbd.replicas.iter().filter(is_apart);
        let mut found: BTreeMap<_, _> = apart.map(|it| (it.resource.clone(), vec![])).collect();
        if !found.is_empty() {
            for (name, domu) in self.stacked_guests(system) {
                if let Some(guests) = found.get_mut(name) {
                    guests.push(domu.clone());
                }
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

    fn stacked_guests(&self, system: &dyn System) -> &[(ResourceName, DomuName)] {
        self.stacked_guests.get_or_init(|| {
            let mut found = Vec::new();
            for (domain, long) in self.domains_with_longs(system) {
                let Some(domu) = domu_of(&domain.name) else {
                    continue;
                };
                let disks = self.standby_disks(system, &long.disks);
                found.extend(resources_below(&disks).map(|name| (name.clone(), domu.clone())));
            }
            found.sort();
            found.dedup();
            found
        })
    }
}

fn resources_below<'d>(
    disks: impl IntoIterator<Item = &'d DiskSeen>,
) -> impl Iterator<Item = &'d ResourceName> {
    let stacked = disks.into_iter().filter(|disk| disk.resource.is_none());
    stacked
        .flat_map(|disk| &disk.stack)
        .flat_map(|stack| &stack.resources)
}
