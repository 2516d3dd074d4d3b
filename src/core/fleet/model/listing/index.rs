//! Makes the inventory of one host searchable by name, and takes from it what that host has of one
//! domU.

use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::fleet::model::on_host::{Activity, DiskOnHost, DomuDomain, DomuOnHost};
use crate::core::inventory::{ConfigSummary, Inventory, InventoryTableEntry, domu_of};
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::storage::own_resources_of;
use crate::core::stored::domu_list::listed_homes;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::{DomuView, domain_name_kind};
use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// Looks up the parts of an inventory by name, so that the time to list the domUs grows only
/// linearly with their number.
pub(super) struct InventoryIndex<'a> {
    pub inventory: &'a Inventory,

    // By domU.
    pub domains: HashMap<DomuName, Vec<DomuDomain<'a>>>,
    state_entries: HashMap<&'a DomuName, &'a StateEntry>,
    table_entries: HashMap<&'a DomuName, &'a InventoryTableEntry>,
    pub configs: HashMap<&'a DomuName, &'a ConfigSummary>,
    views: HashMap<&'a DomuName, &'a DomuView>,
    activities: HashMap<&'a DomuName, Activity>,
    awaiting_autostart: HashSet<&'a DomuName>,

    // By resource.
    /// For each resource, a domU that has it in its config and has a domain here.
    users: HashMap<&'a ResourceName, &'a DomuName>,
    /// The resources on which some domU has a volume or an image.
    pub shared: HashSet<&'a ResourceName>,
    pub replicas: HashMap<&'a ResourceName, &'a Replica>,
    /// drbd.conf.
    resource_configs: HashMap<&'a ResourceName, &'a ResourceConfig>,
}

impl<'a> InventoryIndex<'a> {
    pub(super) fn new(inventory: &'a Inventory) -> InventoryIndex<'a> {
        let mut domains: HashMap<DomuName, Vec<DomuDomain<'a>>> = HashMap::new();
        for domain in &inventory.domains {
            if let Some(domu) = domu_of(&domain.name)
                && let Some(name_kind) = domain_name_kind(&domu, &domain.name)
            {
                let of_domu = domains.entry(domu).or_default();
                of_domu.push(DomuDomain { name_kind, domain });
            }
        }
        let mut activities = HashMap::new();
        for domu in &inventory.busy_domus {
            activities.insert(domu, Activity::Working);
        }
        // A domU that is being received is among the busy ones too. The more exact activity wins.
        for domu in &inventory.receiving {
            activities.insert(domu, Activity::Receiving);
        }
        // A host sends views for `status` and for `check`. If a domU has both, the latter wins.
        let views_for_check = inventory.health.iter().flat_map(|health| &health.views);
        let views = inventory.views.iter().chain(views_for_check);
        let mut users = HashMap::new();
        for config in &inventory.configs {
            if domains.contains_key(&config.domu) {
                users.extend(config.resources.iter().map(|name| (name, &config.domu)));
            }
        }
        // The config may have been edited since the start, so the disks of a domain count more.
        for view in views.clone().filter(|it| !it.domains.is_empty()) {
            for name in own_resources_of(&view.disks) {
                users.insert(name, &view.domu);
            }
        }
        // If the path of a disk does not exist, the host can only guess on which shared resources
        // it may appear. Such a guess does not make a resource count as shared.
        let configs = inventory.configs.iter();
        let with_all_disks = configs.filter(|config| config.missing_disk.is_none());
        InventoryIndex {
            inventory,
            users,
            shared: with_all_disks.flat_map(|it| &it.shared_resources).collect(),
            domains,
            state_entries: index_by(&inventory.state_entries, |it| &it.domu),
            table_entries: index_by(&inventory.table_entries, |it| &it.domu),
            configs: index_by(&inventory.configs, |it| &it.domu),
            views: index_by(views, |it| &it.domu),
            activities,
            awaiting_autostart: inventory.awaiting_autostart.iter().collect(),
            replicas: index_by(&inventory.replicas, |it| &it.resource),
            resource_configs: index_by(&inventory.configured, |it| &it.resource),
        }
    }

    /// What this host has of a domU: from its view if it has sent one, and else from the
    /// inventory.
    pub(super) fn on_host(&self, domu: &DomuName) -> DomuOnHost<'a> {
        let inventory = self.inventory;
        let awaits_autostart = self.awaiting_autostart.contains(domu);
        let config = self.configs.get(domu);
        let resources = Vec::from_iter(config.iter().flat_map(|it| it.all_resources()));
        let listed_homes = listed_homes(&inventory.received_lists, domu, &resources);
        let was_last_seen_elsewhere = inventory.last_seen_elsewhere.contains(domu);
        if let Some(view) = self.views.get(domu) {
            return DomuOnHost {
                awaits_autostart,
                listed_homes,
                was_last_seen_elsewhere,
                bridges: Some(&inventory.bridges),
                read_errors: &inventory.read_errors,
                ..DomuOnHost::of(view)
            };
        }
        let own = config.iter().flat_map(|config| &config.resources);
        let shared = config.iter().flat_map(|config| &config.shared_resources);
        let mut disks = Vec::from_iter(own.filter_map(|name| self.disk(name)));
        disks.extend(shared.filter_map(|name| Some(self.disk(name)?.into_shared())));
        let mut on_host = DomuOnHost {
            host: &inventory.host,
            toolstack: inventory.toolstack,
            domains: self.domains.get(domu).cloned().unwrap_or_default(),
            state_entry: self.state_entries.get(domu).copied(),
            table_hosts: self.table_entries.get(domu).map(|entry| &entry.hosts[..]),
            has_config: config.is_some(),
            config_path: config.map(|config| config.path.as_str()),
            has_config_for_boot: config.is_some_and(|config| config.is_for_boot()),
            disks,
            missing_disk: config.and_then(|config| config.missing_disk.as_ref()),
            activity: *self.activities.get(domu).unwrap_or(&Activity::Idle),
            awaits_autostart,
            stop_mark: inventory.marks.get(domu),
            takeover: inventory.taken_over.get(domu),
            is_in_maintenance: inventory.maintenance.is_some(),
            bridges: Some(&inventory.bridges),
            read_errors: &inventory.read_errors,
            listed_homes,
            was_last_seen_elsewhere,
            view: None,
        };
        let read_only: Vec<_> = config.iter().flat_map(|config| &config.read_only).collect();
        on_host.mark_read_only(&read_only);
        on_host
    }

    /// Gives `on_host` those of `known_disks` that it lacks and of which this host has a replica.
    /// A host without a config, or with an old one, does not know which disks are the domU's.
    pub(super) fn add_missing_disks(
        &self,
        on_host: &mut DomuOnHost<'a>,
        known_disks: &[DiskOnHost<'a>],
    ) {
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
    pub(super) fn add_inventory_facts(&self, disk: &mut DiskOnHost<'a>) {
        let (name, inventory) = (disk.name(), self.inventory);
        disk.used_by = self.users.get(name).copied();
        disk.last_primary = inventory.last_primaries.get(name);
        disk.last_replicated = inventory.last_replicated.get(name).copied();
        // A disk that comes from a view may have its guests already.
        if let Some(guests) = inventory.guests_while_disconnected.get(name) {
            disk.guests_while_disconnected.get_or_insert(guests);
        }
        disk.is_consistent_but_newest = inventory.consistent_but_newest.contains(name);
        disk.is_unwatched = inventory.unwatched.contains(name);
        disk.has_outdated_data = inventory.with_outdated_data.contains(name);
        for dead in &inventory.dead_hosts {
            if dead.disks.contains_key(name) {
                disk.dead_hosts.push(&dead.host);
            }
        }
    }

    /// The resource on this host, with its links. `None`: the host does not have it.
    fn disk(&self, name: &ResourceName) -> Option<DiskOnHost<'a>> {
        let configured = self.resource_configs.get(name).copied();
        Some(DiskOnHost::new(self.replicas.get(name)?, configured))
    }
}

/// The items by their names. Of two with one name, the later counts.
fn index_by<'a, T, K: Eq + Hash>(
    items: impl IntoIterator<Item = &'a T>,
    name_of: fn(&T) -> &K,
) -> HashMap<&'a K, &'a T> {
    items.into_iter().map(|it| (name_of(it), it)).collect()
}
