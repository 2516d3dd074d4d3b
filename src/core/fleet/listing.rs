//! Which domUs a fleet has, and what each host has of them.

use super::hosts::Fleet;
use super::links::DrbdLink;
use super::location::Domu;
use super::on_host::{Activity, DiskOnHost, DomuCopy, DomuOnHost};
use crate::core::drbd::{Configured, Replica};
use crate::core::inventory::{Config, Inventory, domu_of};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::{CopyName, DomuSnapshot, copy_name};
use crate::core::status_file::StateEntry;
use std::collections::{BTreeSet, HashMap, HashSet};

impl Fleet {
    /// The domUs of the table and the state file here, then all others on DRBD by name.
    pub fn domus(&self) -> Vec<Domu<'_>> {
        self.domus_with(&[])
    }

    /// Like `domus`, with those of `named` that only a config file knows.
    pub(crate) fn domus_with(&self, named: &[DomuName]) -> Vec<Domu<'_>> {
        let indexes = self.indexes();
        let mut others = BTreeSet::new();
        for index in &indexes {
            others.extend(index.entries());
            others.extend(index.inventory.taken_over.keys());
            others.extend(&index.inventory.waiting);
            let on_drbd = index.configs_on_drbd();
            others.extend(on_drbd.filter(|domu| !has_only_local_disks(domu, &indexes)));
            for (domu, copies) in &index.copies {
                let migrates = copies.iter().any(|copy| copy.called != CopyName::Plain);
                // A domU without DRBD is listed only if it has a domain of a migration.
                if migrates || !has_only_local_disks(domu, &indexes) {
                    others.insert(domu);
                }
            }
        }
        let with_config = named
            .iter()
            .filter(|domu| indexes.iter().any(|index| index.configs.contains_key(domu)));
        let mut seen = HashSet::new();
        indexes[0]
            .entries()
            .chain(others)
            .chain(with_config)
            .filter(|domu| seen.insert(*domu))
            .map(|domu| self.assemble(domu, &indexes))
            .collect()
    }

    /// The domUs with these names, whether or not a host knows them.
    pub fn named<'n>(&self, names: impl IntoIterator<Item = &'n DomuName>) -> Vec<Domu<'_>> {
        let indexes = self.indexes();
        names
            .into_iter()
            .map(|domu| self.assemble(domu, &indexes))
            .collect()
    }

    /// The domU with this name. For several, [`Fleet::named`] is faster.
    pub fn domu(&self, name: &DomuName) -> Domu<'_> {
        self.assemble(name, &self.indexes())
    }

    fn indexes(&self) -> Vec<InventoryIndex<'_>> {
        self.inventories()
            .into_iter()
            .map(InventoryIndex::new)
            .collect()
    }

    /// Puts a domU together from what each host has of it. A host without its config learns its
    /// disks from the others.
    fn assemble<'a>(&'a self, domu: &DomuName, indexes: &[InventoryIndex<'a>]) -> Domu<'a> {
        let mut hosts: Vec<DomuOnHost<'a>> =
            indexes.iter().map(|index| index.on_host(domu)).collect();
        // A host without a config, or with an old one, does not know which disks are the domU's. So
        // each host also gets those that the others know.
        let known: Vec<DiskOnHost<'a>> = hosts.iter().flat_map(|on| on.disks.clone()).collect();
        // A disk counts as shareable only if it is so on every host that knows it.
        let mut read_only: Vec<&ResourceName> = known.iter().map(DiskOnHost::name).collect();
        read_only.retain(|name| {
            known
                .iter()
                .all(|other| other.name() != *name || other.is_shareable)
        });
        for (on, index) in hosts.iter_mut().zip(indexes) {
            for disk in &known {
                if on.disk(disk.name()).is_none() && disk.may_be_on(on.host) {
                    let theirs = index.disk(disk.name());
                    on.disks.extend(theirs.map(|other| {
                        if disk.is_shared {
                            other.shared()
                        } else {
                            other
                        }
                    }));
                }
            }
            // A resource that is shared on this host is so even for a domU whose config names the
            // whole device: its role does not tell where that domU is, and must not be changed.
            for disk in &mut on.disks {
                disk.is_shared |= index.shared.contains(disk.name());
            }
            on.mark_shareable(&read_only);
            on.mark_disconnected_for_move();
            // Add what only the inventory knows about each disk.
            for disk in &mut on.disks {
                let (name, inventory) = (disk.name(), index.inventory);
                disk.user = index.users.get(name).copied();
                disk.stalled_since = inventory.stalled.get(name).copied();
                let guests = inventory
                    .guests_while_disconnected
                    .get(name)
                    .map(Vec::as_slice);
                disk.guests = disk.guests.or(guests);
                disk.is_ahead = inventory.ahead.contains(name);
                for dead in &inventory.dead_hosts {
                    if dead.disks.contains_key(name) {
                        disk.dead.push(&dead.host);
                    }
                }
            }
        }
        Domu::new(domu.clone(), hosts, Some(self))
    }
}

/// Whether the domU's configs have no DRBD disk. Without a config it may be on DRBD.
fn has_only_local_disks(domu: &DomuName, indexes: &[InventoryIndex<'_>]) -> bool {
    let configs: Vec<_> = indexes
        .iter()
        .filter_map(|index| index.configs.get(domu))
        .collect();
    let is_local = |config: &Config| config.all_resources().next().is_none();
    // A host that lacks a disk can only guess that it is on a shared resource. The host that runs
    // the domU sees that disk, so its config overrules the guess.
    let runs_locally = indexes.iter().any(|index| {
        index.copies.contains_key(domu)
            && index
                .configs
                .get(domu)
                .is_some_and(|config| is_local(config))
    });
    let is_guess = |config: &Config| config.missing_disk.is_some() && config.resources.is_empty();
    !configs.is_empty()
        && configs
            .iter()
            .all(|config| is_local(config) || runs_locally && is_guess(config))
}

/// An inventory by names, so that the time grows linearly with the number of domUs.
struct InventoryIndex<'a> {
    inventory: &'a Inventory,
    copies: HashMap<DomuName, Vec<DomuCopy<'a>>>,
    state_entries: HashMap<&'a DomuName, &'a StateEntry>,
    listed: HashMap<&'a DomuName, &'a [HostName]>,
    configs: HashMap<&'a DomuName, &'a Config>,
    snapshots: HashMap<&'a DomuName, &'a DomuSnapshot>,
    activities: HashMap<&'a DomuName, Activity>,
    awaited: HashSet<&'a DomuName>,
    /// The domUs that have a domain here, by the resources in their configs.
    users: HashMap<&'a ResourceName, &'a DomuName>,
    /// The resources on which some domU has a volume or an image.
    shared: HashSet<&'a ResourceName>,
    replicas: HashMap<&'a ResourceName, &'a Replica>,
    files: HashMap<&'a ResourceName, &'a Configured>,
    unshown: HashMap<&'a ResourceName, Vec<Option<HostName>>>,
}

impl<'a> InventoryIndex<'a> {
    fn new(inventory: &'a Inventory) -> InventoryIndex<'a> {
        let mut copies: HashMap<DomuName, Vec<DomuCopy<'a>>> = HashMap::new();
        for domain in &inventory.domains {
            if let Some(domu) = domu_of(&domain.name)
                && let Some(called) = copy_name(&domu, &domain.name)
            {
                let copy = DomuCopy { called, domain };
                copies.entry(domu).or_default().push(copy);
            }
        }
        let mut unshown: HashMap<&ResourceName, Vec<Option<HostName>>> = HashMap::new();
        for (resource, host) in &inventory.unshown {
            let host = host.as_ref().and_then(|host| host.parse().ok());
            unshown.entry(resource).or_default().push(host);
        }
        let mut activities = HashMap::new();
        activities.extend(
            inventory
                .working
                .iter()
                .map(|holder| (holder, Activity::Working)),
        );
        for domu in &inventory.receiving {
            activities.insert(domu, Activity::Receiving);
        }
        let checked = inventory.health.iter().flat_map(|health| &health.ends);
        let snapshots = inventory.ends.iter().chain(checked);
        let mut users = HashMap::new();
        for config in &inventory.configs {
            if copies.contains_key(&config.domu) {
                users.extend(config.resources.iter().map(|name| (name, &config.domu)));
            }
        }
        // If a config's disk is missing, its shared resources are only a guess, and do not count.
        let with_disks = inventory
            .configs
            .iter()
            .filter(|config| config.missing_disk.is_none());
        InventoryIndex {
            inventory,
            users,
            shared: with_disks.flat_map(|config| &config.shared).collect(),
            copies,
            state_entries: inventory
                .state_entries
                .iter()
                .map(|entry| (&entry.domu, entry))
                .collect(),
            listed: inventory
                .listed
                .iter()
                .map(|entry| (&entry.domu, &entry.hosts[..]))
                .collect(),
            configs: inventory
                .configs
                .iter()
                .map(|config| (&config.domu, config))
                .collect(),
            snapshots: snapshots
                .map(|snapshot| (&snapshot.domu, snapshot))
                .collect(),
            activities,
            awaited: inventory.waiting.iter().collect(),
            replicas: inventory
                .replicas
                .iter()
                .map(|replica| (&replica.resource, replica))
                .collect(),
            files: inventory
                .configured
                .iter()
                .map(|file| (&file.resource, file))
                .collect(),
            unshown,
        }
    }

    /// The domUs of the table and of the state file.
    fn entries(&self) -> impl Iterator<Item = &DomuName> {
        let listed = self.inventory.listed.iter().map(|entry| &entry.domu);
        listed.chain(
            self.inventory
                .state_entries
                .iter()
                .map(|state_entry| &state_entry.domu),
        )
    }

    /// The domUs whose config uses a resource that is up. They are listed even if they are stopped
    /// and in no table, because the table that had them may be lost with its host.
    fn configs_on_drbd(&self) -> impl Iterator<Item = &DomuName> {
        let is_up = |name| {
            self.replicas
                .get(name)
                .is_some_and(|replica| replica.is_up())
        };
        self.inventory
            .configs
            .iter()
            .filter(move |config| config.all_resources().any(is_up))
            .map(|config| &config.domu)
    }

    /// What this host has of a domU: from its snapshot if it has sent one, and else from the
    /// inventory.
    fn on_host(&self, domu: &DomuName) -> DomuOnHost<'a> {
        let inventory = self.inventory;
        let is_awaited = self.awaited.contains(domu);
        let damaged_mark = inventory.damaged_marks.get(domu).map(String::as_str);
        if let Some(snapshot) = self.snapshots.get(domu) {
            return DomuOnHost {
                is_awaited,
                damaged_mark,
                bridges: Some(&inventory.bridges),
                read_errors: &inventory.read_errors,
                ..DomuOnHost::of(snapshot)
            };
        }
        let config = self.configs.get(domu);
        let mut on = DomuOnHost {
            host: &inventory.host,
            toolstack: inventory.toolstack,
            copies: self.copies.get(domu).cloned().unwrap_or_default(),
            state_entry: self.state_entries.get(domu).copied(),
            listed: self.listed.get(domu).copied(),
            has_config: config.is_some(),
            config_path: config.map(|config| config.path.as_str()),
            has_config_for_boot: config.is_some_and(|config| config.is_for_boot()),
            disks: config
                .iter()
                .flat_map(|config| &config.resources)
                .filter_map(|name| self.disk(name))
                .collect(),
            missing_disk: config.and_then(|config| config.missing_disk.as_ref()),
            activity: *self.activities.get(domu).unwrap_or(&Activity::Idle),
            is_awaited,
            mark: inventory.marks.get(domu),
            damaged_mark,
            takeover: inventory.taken_over.get(domu),
            is_in_maintenance: inventory.maintenance.is_some(),
            release: inventory.release(),
            bridges: Some(&inventory.bridges),
            read_errors: &inventory.read_errors,
            snapshot: None,
        };
        let shared = config.iter().flat_map(|config| &config.shared);
        on.disks
            .extend(shared.filter_map(|name| Some(self.disk(name)?.shared())));
        let read_only: Vec<_> = config.iter().flat_map(|config| &config.read_only).collect();
        on.mark_shareable(&read_only);
        on
    }

    /// The resource on this host, with its links. `None`: the host does not have it.
    fn disk(&self, name: &ResourceName) -> Option<DiskOnHost<'a>> {
        let mut disk = DiskOnHost::new(self.replicas.get(name)?, self.files.get(name).copied());
        if disk.file.is_some() {
            return Some(disk);
        }
        // Older releases send, instead of drbd.conf, the hosts that the kernel does not name.
        for host in self.unshown.get(name).into_iter().flatten() {
            let hosts = host.iter().cloned().collect();
            match disk.links.iter_mut().find(|link| link.hosts.is_empty()) {
                Some(unnamed) => unnamed.hosts = hosts,
                None => disk.links.push(DrbdLink {
                    hosts,
                    peer: None,
                    is_wanted: false,
                    is_diskless: false,
                }),
            }
        }
        Some(disk)
    }
}
