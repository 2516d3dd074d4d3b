//! Lists the domUs of a fleet, and builds a [`Domu`] for each from the inventories of the hosts.
//!
//! An inventory is what one host shows of all domUs, and a [`Domu`] is what all hosts show of one.
//! The way from one to the other has three steps:
//!
//! 1. An [`InventoryIndex`] for each host makes its inventory searchable by name.
//! 2. [`Fleet::domus_including`] chooses the names to list.
//! 3. [`Fleet::assemble`] takes a [`DomuOnHost`] from each index, and completes its disks.

use super::hosts::Fleet;
use super::links::DrbdLink;
use super::location::Domu;
use super::on_host::DiskSharing;
use super::on_host::{Activity, DiskOnHost, DomuDomain, DomuOnHost};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::inventory::{ConfigSummary, Inventory, domu_of};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::{DomainNameKind, DomuSnapshot, domain_name_kind};
use crate::core::status_file::StateEntry;
use std::collections::{BTreeSet, HashMap, HashSet};

impl Fleet {
    /// The domUs of this host's table and state file, in the order of those files. All other domUs
    /// on DRBD follow, sorted by name.
    pub fn domus(&self) -> Vec<Domu<'_>> {
        self.domus_including(&[])
    }

    /// Like `domus`, but also includes those of `named` that are known only from a config file.
    pub(crate) fn domus_including(&self, named: &[DomuName]) -> Vec<Domu<'_>> {
        let indexes = self.indexes();
        let others: BTreeSet<&DomuName> = indexes
            .iter()
            .flat_map(|index| index.domus_to_list(&indexes))
            .collect();
        let with_config = named
            .iter()
            .filter(|domu| indexes.iter().any(|index| index.configs.contains_key(domu)));
        let mut seen = HashSet::new();
        let this_host = &indexes[0];
        this_host
            .domus_with_entry()
            .chain(others)
            .chain(with_config)
            .filter(|domu| seen.insert(*domu))
            .map(|domu| self.assemble(domu, &indexes))
            .collect()
    }

    /// The domUs with these names, whether or not a host knows them.
    pub fn domus_named<'n>(&self, names: impl IntoIterator<Item = &'n DomuName>) -> Vec<Domu<'_>> {
        let indexes = self.indexes();
        names
            .into_iter()
            .map(|domu| self.assemble(domu, &indexes))
            .collect()
    }

    /// The domU with this name. For several, [`Fleet::domus_named`] is faster.
    pub fn domu(&self, name: &DomuName) -> Domu<'_> {
        self.assemble(name, &self.indexes())
    }

    /// An index for each host that has answered, this one first.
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
        let known_disks: Vec<DiskOnHost<'a>> = hosts
            .iter()
            .flat_map(|on_host| on_host.disks.clone())
            .collect();
        let read_only = nowhere_exclusive(&known_disks);
        for (on_host, index) in hosts.iter_mut().zip(indexes) {
            index.add_missing_disks(on_host, &known_disks);
            // A resource that is shared on this host is so even for a domU whose config names the
            // whole device: its role does not tell where that domU is, and must not be changed.
            for disk in &mut on_host.disks {
                if index.shared.contains(disk.name()) {
                    disk.sharing = DiskSharing::SharedResource;
                }
            }
            // This passes over shared disks, so they have to be marked first.
            on_host.mark_read_only(&read_only);
            on_host.mark_disconnected_for_move();
            for disk in &mut on_host.disks {
                index.add_inventory_facts(disk);
            }
        }
        Domu::new(domu.clone(), hosts, Some(self))
    }
}

/// The resources of a domU that count as read-only, on all hosts. Their configs may disagree about
/// whether the domU only reads a disk, so these are the ones that no host has as exclusive.
fn nowhere_exclusive<'a>(disks: &[DiskOnHost<'a>]) -> Vec<&'a ResourceName> {
    let mut names: Vec<&'a ResourceName> = disks.iter().map(DiskOnHost::name).collect();
    names.retain(|name| {
        disks
            .iter()
            .all(|disk| disk.name() != *name || !disk.is_exclusive())
    });
    names
}

/// Whether the domU's configs have no DRBD disk. Without a config it may be on DRBD.
fn has_only_local_disks(domu: &DomuName, indexes: &[InventoryIndex<'_>]) -> bool {
    let configs: Vec<_> = indexes
        .iter()
        .filter_map(|index| index.configs.get(domu))
        .collect();
    let is_local = |config: &ConfigSummary| config.all_resources().next().is_none();
    // A host that lacks a disk can only guess that it is on a shared resource.
    let is_guess =
        |config: &ConfigSummary| config.missing_disk.is_some() && config.resources.is_empty();
    // The host that runs the domU sees that disk, so its config overrules the guess.
    let runs_locally = indexes.iter().any(|index| {
        index.domains.contains_key(domu)
            && index
                .configs
                .get(domu)
                .is_some_and(|config| is_local(config))
    });
    !configs.is_empty()
        && configs
            .iter()
            .all(|config| is_local(config) || (runs_locally && is_guess(config)))
}

/// Looks up the parts of an inventory by name, so that the time to list the domUs grows only
/// linearly with their number.
struct InventoryIndex<'a> {
    inventory: &'a Inventory,
    domains: HashMap<DomuName, Vec<DomuDomain<'a>>>,
    state_entries: HashMap<&'a DomuName, &'a StateEntry>,
    table_hosts: HashMap<&'a DomuName, &'a [HostName]>,
    configs: HashMap<&'a DomuName, &'a ConfigSummary>,
    snapshots: HashMap<&'a DomuName, &'a DomuSnapshot>,
    activities: HashMap<&'a DomuName, Activity>,
    awaiting_autostart: HashSet<&'a DomuName>,
    /// For each resource, a domU that has it in its config and has a domain here.
    users: HashMap<&'a ResourceName, &'a DomuName>,
    /// The resources on which some domU has a volume or an image.
    shared: HashSet<&'a ResourceName>,
    replicas: HashMap<&'a ResourceName, &'a Replica>,
    resource_configs: HashMap<&'a ResourceName, &'a ResourceConfig>,
    /// For each resource, the hosts of the peers that the kernel does not name. Older releases send
    /// them instead of drbd.conf. `None`: the name is missing or invalid.
    unnamed_peer_hosts: HashMap<&'a ResourceName, Vec<Option<HostName>>>,
}

impl<'a> InventoryIndex<'a> {
    fn new(inventory: &'a Inventory) -> InventoryIndex<'a> {
        let mut domains: HashMap<DomuName, Vec<DomuDomain<'a>>> = HashMap::new();
        for domain in &inventory.domains {
            if let Some(domu) = domu_of(&domain.name)
                && let Some(name_kind) = domain_name_kind(&domu, &domain.name)
            {
                domains
                    .entry(domu)
                    .or_default()
                    .push(DomuDomain { name_kind, domain });
            }
        }
        let mut unnamed_peer_hosts: HashMap<&ResourceName, Vec<Option<HostName>>> = HashMap::new();
        for (resource, host) in &inventory.peers_with_unknown_role {
            let host = host.as_ref().and_then(|host| host.parse().ok());
            unnamed_peer_hosts.entry(resource).or_default().push(host);
        }
        let mut activities = HashMap::new();
        activities.extend(
            inventory
                .busy_domus
                .iter()
                .map(|domu| (domu, Activity::Working)),
        );
        // These are among the busy domUs, and get the more exact activity.
        for domu in &inventory.receiving {
            activities.insert(domu, Activity::Receiving);
        }
        // A host sends snapshots for `status` and for `check`. If a domU has both, the latter wins.
        let snapshots_for_check = inventory.health.iter().flat_map(|health| &health.snapshots);
        let snapshots = inventory.snapshots.iter().chain(snapshots_for_check);
        let mut users = HashMap::new();
        for config in &inventory.configs {
            if domains.contains_key(&config.domu) {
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
            shared: with_disks
                .flat_map(|config| &config.shared_resources)
                .collect(),
            domains,
            state_entries: inventory
                .state_entries
                .iter()
                .map(|entry| (&entry.domu, entry))
                .collect(),
            table_hosts: inventory
                .table_entries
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
            awaiting_autostart: inventory.awaiting_autostart.iter().collect(),
            replicas: inventory
                .replicas
                .iter()
                .map(|replica| (&replica.resource, replica))
                .collect(),
            resource_configs: inventory
                .configured
                .iter()
                .map(|file| (&file.resource, file))
                .collect(),
            unnamed_peer_hosts,
        }
    }

    /// The domUs that this host gives a reason to list. `all` has the indexes of all hosts.
    fn domus_to_list(&self, all: &[InventoryIndex<'_>]) -> BTreeSet<&DomuName> {
        // Those that this host has a record of are listed whatever their disks are.
        let mut domus: BTreeSet<&DomuName> = self.domus_with_entry().collect();
        domus.extend(self.inventory.taken_over.keys());
        domus.extend(&self.inventory.awaiting_autostart);
        // A config or a domain counts if the domU may be on DRBD.
        let on_drbd = self.configs_on_drbd();
        domus.extend(on_drbd.filter(|domu| !has_only_local_disks(domu, all)));
        for (domu, domains) in &self.domains {
            // A domain of a migration counts even without DRBD.
            let migrates = domains
                .iter()
                .any(|domain| domain.name_kind != DomainNameKind::Plain);
            if migrates || !has_only_local_disks(domu, all) {
                domus.insert(domu);
            }
        }
        domus
    }

    /// The domUs of the table and of the state file.
    fn domus_with_entry(&self) -> impl Iterator<Item = &DomuName> {
        let listed = self.inventory.table_entries.iter().map(|entry| &entry.domu);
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
        let awaits_autostart = self.awaiting_autostart.contains(domu);
        let stop_mark_error = inventory.damaged_marks.get(domu).map(String::as_str);
        if let Some(snapshot) = self.snapshots.get(domu) {
            return DomuOnHost {
                awaits_autostart,
                stop_mark_error,
                bridges: Some(&inventory.bridges),
                read_errors: &inventory.read_errors,
                ..DomuOnHost::of(snapshot)
            };
        }
        let config = self.configs.get(domu);
        let mut on_host = DomuOnHost {
            host: &inventory.host,
            toolstack: inventory.toolstack,
            domains: self.domains.get(domu).cloned().unwrap_or_default(),
            state_entry: self.state_entries.get(domu).copied(),
            table_hosts: self.table_hosts.get(domu).copied(),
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
            awaits_autostart,
            stop_mark: inventory.marks.get(domu),
            stop_mark_error,
            takeover: inventory.taken_over.get(domu),
            is_in_maintenance: inventory.maintenance.is_some(),
            release: inventory.release(),
            bridges: Some(&inventory.bridges),
            read_errors: &inventory.read_errors,
            snapshot: None,
        };
        let shared = config.iter().flat_map(|config| &config.shared_resources);
        on_host
            .disks
            .extend(shared.filter_map(|name| Some(self.disk(name)?.into_shared())));
        let read_only: Vec<_> = config.iter().flat_map(|config| &config.read_only).collect();
        on_host.mark_read_only(&read_only);
        on_host
    }

    /// Gives `on_host` those of `known_disks` that it lacks and of which this host has a replica.
    /// A host without a config, or with an old one, does not know which disks are the domU's.
    fn add_missing_disks(&self, on_host: &mut DomuOnHost<'a>, known_disks: &[DiskOnHost<'a>]) {
        for disk in known_disks {
            if on_host.disk(disk.name()).is_none() && disk.may_be_on(on_host.host) {
                match self.disk(disk.name()) {
                    Some(added) if disk.is_shared() => on_host.disks.push(added.into_shared()),
                    Some(added) => on_host.disks.push(added),
                    None => {}
                }
            }
        }
    }

    /// Adds what only the inventory knows about a disk.
    fn add_inventory_facts(&self, disk: &mut DiskOnHost<'a>) {
        let (name, inventory) = (disk.name(), self.inventory);
        disk.used_by = self.users.get(name).copied();
        disk.resync_stalled_since = inventory.stalled_resyncs.get(name).copied();
        let guests = inventory
            .guests_while_disconnected
            .get(name)
            .map(Vec::as_slice);
        disk.guests_while_disconnected = disk.guests_while_disconnected.or(guests);
        disk.is_ahead_of_absent_peers = inventory.consistent_but_newest.contains(name);
        for dead in &inventory.dead_hosts {
            if dead.disks.contains_key(name) {
                disk.dead_hosts.push(&dead.host);
            }
        }
    }

    /// The resource on this host, with its links. `None`: the host does not have it.
    fn disk(&self, name: &ResourceName) -> Option<DiskOnHost<'a>> {
        let mut disk = DiskOnHost::new(
            self.replicas.get(name)?,
            self.resource_configs.get(name).copied(),
        );
        if disk.configured.is_some() {
            return Some(disk);
        }
        // Older releases send, instead of drbd.conf, the hosts that the kernel does not name. Each
        // is taken for the peer of the next link that has no host. If there is no such link, the
        // host gets one that is not connected.
        for host in self.unnamed_peer_hosts.get(name).into_iter().flatten() {
            let hosts = host.iter().cloned().collect();
            match disk.links.iter_mut().find(|link| link.hosts.is_empty()) {
                Some(unnamed) => unnamed.hosts = hosts,
                None => disk.links.push(DrbdLink {
                    hosts,
                    peer: None,
                    has_connection: false,
                    is_diskless: false,
                }),
            }
        }
        Some(disk)
    }
}
