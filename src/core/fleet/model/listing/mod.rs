//! Lists the domUs of a fleet, and builds a [`Domu`] for each from the inventories of the hosts.
//!
//! An inventory is what one host shows of all domUs, and a [`Domu`] is what all hosts show of one.
//! The way from one to the other has three steps:
//!
//! 1. An [`InventoryIndex`] for each host makes its inventory searchable by name (`index.rs`).
//! 2. The names of the domUs are chosen (`selection.rs`).
//! 3. [`Fleet::assemble`] takes a [`DomuOnHost`] from each index, and completes its disks.

mod index;
mod selection;

use self::index::InventoryIndex;
use super::namesakes;
use super::on_host::{DiskOnHost, DiskSharing, DomuOnHost};
use super::{Domu, Fleet};
use crate::core::report::names::{DomuName, ResourceName};
use std::collections::{BTreeSet, HashSet};

impl Fleet {
    /// The domUs of this host's table and state file, in the order of those files. All other domUs
    /// on DRBD follow, sorted by name.
    pub fn domus(&self) -> Vec<Domu<'_>> {
        self.domus_including(&[])
    }

    /// Like `domus`, but each of `named` is included if any host has a config for it, even if it is
    /// not on DRBD.
    pub(crate) fn domus_including(&self, named: &[DomuName]) -> Vec<Domu<'_>> {
        let indexes = self.indexes();
        let of_any_host: BTreeSet<&DomuName> = indexes
            .iter()
            .flat_map(|index| selection::domus_to_list(index, &indexes))
            .collect();
        let named_with_config = named
            .iter()
            .filter(|domu| indexes.iter().any(|index| index.configs.contains_key(domu)));
        let mut seen = HashSet::new();
        let this_host = &indexes[0];
        selection::domus_with_entry(this_host)
            .chain(of_any_host)
            .chain(named_with_config)
            .filter(|domu| seen.insert(*domu))
            .map(|domu| self.assemble(domu, &indexes))
            .collect()
    }

    /// The domUs with these names, whether or not a host knows them.
    pub fn domus_named<'n>(&self, names: impl IntoIterator<Item = &'n DomuName>) -> Vec<Domu<'_>> {
        let (indexes, names) = (self.indexes(), names.into_iter());
        names.map(|domu| self.assemble(domu, &indexes)).collect()
    }

    /// The domU with this name. For several, [`Fleet::domus_named`] is faster.
    pub fn domu(&self, name: &DomuName) -> Domu<'_> {
        self.assemble(name, &self.indexes())
    }

    /// An index for each host that has answered, this one first.
    fn indexes(&self) -> Vec<InventoryIndex<'_>> {
        let inventories = self.inventories().into_iter();
        inventories.map(InventoryIndex::new).collect()
    }

    /// Puts a domU together from what each host has of it. A host without its config learns its
    /// disks from the others.
    fn assemble<'a>(&'a self, domu: &DomuName, indexes: &[InventoryIndex<'a>]) -> Domu<'a> {
        let mut hosts: Vec<DomuOnHost<'a>> =
            indexes.iter().map(|index| index.on_host(domu)).collect();
        let namesakes = namesakes::separate(&mut hosts, Some(self));
        let known_disks = Vec::from_iter(hosts.iter().flat_map(|it| it.disks.clone()));
        let read_only = nowhere_exclusive(&known_disks);
        for (on_host, index) in hosts.iter_mut().zip(indexes) {
            index.add_missing_disks(on_host, &known_disks);
            // If other domUs have their volumes on a resource here, it is shared for this domU too,
            // even if its config names the whole device. The role of that resource does not tell
            // where this domU is, and must not be changed.
            for disk in &mut on_host.disks {
                if index.shared.contains(disk.name()) {
                    disk.sharing = DiskSharing::SharedResource;
                }
            }
            // This passes over shared disks, so they have to be marked first.
            on_host.mark_read_only(&read_only);
            // A link that the domU's own migration has disconnected must not look like a fault.
            on_host.mark_disconnected_for_migration();
            for disk in &mut on_host.disks {
                index.add_inventory_facts(disk);
            }
        }
        Domu {
            namesakes,
            ..Domu::new(domu.clone(), hosts, Some(self))
        }
    }
}

/// The resources of a domU that count as read-only, on all hosts. Their configs may disagree about
/// whether the domU only reads a disk, so these are the ones that no host has as exclusive.
fn nowhere_exclusive<'a>(disks: &[DiskOnHost<'a>]) -> Vec<&'a ResourceName> {
    let mut names = Vec::from_iter(disks.iter().map(DiskOnHost::name));
    for disk in disks.iter().filter(|disk| disk.is_exclusive()) {
        names.retain(|name| *name != disk.name());
    }
    names
}
