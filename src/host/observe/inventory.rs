//! Builds the [`Inventory`] of this host: the summary of its domUs from which commands such as
//! `status` and `check` work, here or on a peer that asks for it.

use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::inventory::*;
use crate::core::migrate_tab::TableEntry;
use crate::core::names::{DomuName, HostName, ResourceName, add_host};
use crate::core::snapshot::PROTOCOL;
use crate::core::status_file::{Moment, StateFile};
use crate::host::context::Context;
use crate::host::observe::health;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::store::domu_lock;
use crate::host::store::domu_notes;
use crate::host::store::{autostart_files, maintenance, resyncs, shutdown_mark};
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// The hotplug script of drbd-utils before 9.31.
pub(crate) const BLOCK_DRBD: &str = "/etc/xen/scripts/block-drbd";

/// Tells which domUs, domains and resources belong in the inventory for a scope.
struct ScopeFilter<'a> {
    scope: &'a InventoryScope,
    /// The domUs that are included although the scope does not name them: see [`users_of_disks`].
    users_of_disks: Vec<DomuName>,
    /// The resources of the included domUs: those in their configs, and those the asker knows.
    resources: HashSet<ResourceName>,
}

impl<'a> ScopeFilter<'a> {
    fn new(
        host_state: &HostState,
        all_configs: &[ConfigSummary],
        scope: &'a InventoryScope,
    ) -> Self {
        let known_to_asker = scope.domus.iter().flat_map(|(_, resources)| resources);
        let mut filter = ScopeFilter {
            scope,
            users_of_disks: users_of_disks(host_state, all_configs, scope),
            resources: known_to_asker.cloned().collect(),
        };
        for config in all_configs {
            if filter.has_domu(&config.domu) {
                filter.resources.extend(config.all_resources().cloned());
            }
        }
        filter
    }

    fn has_domu(&self, domu: &DomuName) -> bool {
        self.scope.includes(domu) || self.users_of_disks.contains(domu)
    }

    fn has_domain(&self, name: &str) -> bool {
        // A domain is called `(null)` while it is created or destroyed, so it may be of any domU.
        name == "(null)" || domu_of(name).is_some_and(|domu| self.has_domu(&domu))
    }

    fn has_resource(&self, name: &ResourceName) -> bool {
        let is_for_all_domus = self.scope.domus.is_empty();
        is_for_all_domus || self.resources.contains(name)
    }
}

/// The inventory of this host, limited to the domUs of `scope`. `asker` is the peer that has asked
/// for it. DRBD's metadata is read only for the resources that `is_wanted` accepts.
///
/// The fields that only some commands need are left empty, and `crate::fleet` adds them.
pub(crate) fn take_inventory(
    context: Context<'_>,
    host_state: HostState,
    scope: &InventoryScope,
    asker: Option<&HostName>,
    is_wanted: impl Fn(&ResourceName) -> bool,
) -> Result<Inventory, InspectError> {
    let system = context.system;
    let mut configs = host_state.all_configs(system).to_vec();
    let filter = ScopeFilter::new(&host_state, &configs, scope);
    configs.retain(|c| filter.has_domu(&c.domu));
    let health = if scope.health {
        Some(health::inspect(
            context,
            &host_state,
            scope,
            &configs,
            asker,
        )?)
    } else {
        None
    };

    // Gather the facts that need the whole `host_state`.
    let peers = peers(&host_state);
    let stalled_resyncs = resyncs::stalled(system, &host_state.drbd.replicas);
    let needs_metadata = |name: &ResourceName| filter.has_resource(name) && is_wanted(name);
    let dead_hosts = host_state
        .drbd
        .valid_dead_declarations(system, needs_metadata);
    let mut taken_over = host_state.taken_over(system).clone();
    taken_over.retain(|domu, _| filter.has_domu(domu));
    let resources = host_state
        .drbd
        .replicas
        .iter()
        .map(|replica| &replica.resource);
    let consistent_but_newest = resources
        .filter(|name| needs_metadata(name) && host_state.drbd.has_newest_data(system, name))
        .cloned()
        .collect();
    let is_shared = |name: &ResourceName| {
        configs
            .iter()
            .any(|config| config.shared_resources.contains(name))
    };
    let guests_while_disconnected = host_state.guests_while_disconnected(system, is_shared);
    let bridges = host_state.bridges(system).clone();
    let mut received_lists = host_state.received_lists(system).clone();
    for list in received_lists.values_mut() {
        list.domus.retain(|domu, _| filter.has_domu(domu));
        // Only the host that keeps a list needs the versions of its configs.
        for domu_in_list in list.domus.values_mut() {
            domu_in_list.config = None;
        }
    }

    // Take `host_state` apart, and keep of each part what is in the scope.
    let HostState {
        mut domains,
        mut drbd,
        mut table,
        mut status_file,
        ..
    } = host_state;
    let (busy_domus, receiving) = locked_domus(system, &status_file, &configs);
    domains.retain(|d| d.id != 0 && filter.has_domain(&d.name));
    drbd.replicas.retain(|r| filter.has_resource(&r.resource));
    drbd.conf
        .resources
        .retain(|config| filter.has_resource(&config.resource));
    status_file
        .state_entries
        .retain(|state_entry| filter.has_domu(&state_entry.domu));
    table.entries.retain(|entry| filter.has_domu(&entry.domu));
    let awaiting_autostart = domus_awaiting_autostart(system, &configs);
    let without_options = |entry: TableEntry| InventoryTableEntry {
        domu: entry.domu,
        hosts: entry.hosts,
    };
    let mut marks = domu_notes::marks(system);
    marks.retain(|domu, _| filter.has_domu(domu));
    Ok(Inventory {
        marks,
        stalled_resyncs,
        damaged_marks: domu_notes::read_errors(system, configs.iter().map(|config| &config.domu)),
        dead_hosts,
        taken_over,
        consistent_but_newest,
        guests_while_disconnected,
        bridges,
        received_lists,
        busy_domus,
        receiving,
        awaiting_autostart,
        peers,
        peers_with_unknown_role: peers_with_unknown_role(&drbd.conf.resources, &drbd.replicas),
        drbd_addresses: drbd.conf.addresses,
        configured: drbd.conf.resources,
        protocol: PROTOCOL,
        version: env!("CARGO_PKG_VERSION").to_string(),
        toolstack: host_state.toolstack,
        now: Moment::from(system.now()),
        domains,
        replicas: drbd.replicas,
        state_entries: status_file.state_entries,
        table_entries: table.entries.into_iter().map(without_options).collect(),
        read_errors: drbd.read_errors,
        maintenance: maintenance::description(system),
        may_go_down: shutdown_mark::may_go_down(system),
        configs,
        health: health.map(Box::new),
        host: host_state.host,
        // Added by the commands that need them.
        failover_refusals: BTreeMap::new(),
        unmanaged_domains: vec![],
        disk_users: vec![],
        snapshots: vec![],
        problems: vec![],
        capacity: None,
    })
}

/// The domUs of these configs that `xen-drbd-auto` is waiting to start.
fn domus_awaiting_autostart(system: &dyn System, configs: &[ConfigSummary]) -> Vec<DomuName> {
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    let awaited: HashSet<&str> = boot_state
        .waiting_domus()
        .filter_map(|(_, waits)| waits.domu.as_deref())
        .collect();
    configs
        .iter()
        .filter(|config| awaited.contains(config.domu.as_str()))
        .map(|config| config.domu.clone())
        .collect()
}

/// The domUs outside the scope that run here on the disks of a domU in it, as after a domU was
/// renamed. Without them, the disks would seem to be Primary for no reason.
fn users_of_disks(
    host_state: &HostState,
    configs: &[ConfigSummary],
    scope: &InventoryScope,
) -> Vec<DomuName> {
    // No domU is outside a scope of all domUs. An inventory for `check` keeps to the domUs that are
    // checked, and has a snapshot of each.
    if scope.domus.is_empty() || scope.health {
        return Vec::new();
    }
    let (asked, others): (Vec<&ConfigSummary>, Vec<&ConfigSummary>) = configs
        .iter()
        .partition(|config| scope.includes(&config.domu));
    let disks: HashSet<&ResourceName> = asked.iter().flat_map(|config| &config.resources).collect();
    others
        .into_iter()
        .filter(|config| config.resources.iter().any(|name| disks.contains(name)))
        .filter(|config| host_state.has_domain(&config.domu))
        .map(|config| config.domu.clone())
        .collect()
}

/// The domUs that a process works on, and those of them that are only being received.
fn locked_domus(
    system: &dyn System,
    status_file: &StateFile,
    configs: &[ConfigSummary],
) -> (Vec<DomuName>, Vec<DomuName>) {
    let in_state_file = status_file.state_entries.iter().map(|entry| &entry.domu);
    let domus: BTreeSet<&DomuName> = in_state_file
        .chain(configs.iter().map(|config| &config.domu))
        .collect();
    let (mut busy, mut receiving) = (vec![], vec![]);
    let is_held = |lock: String| system.lock_holder(&lock).is_some();
    for domu in domus {
        if is_held(domu_lock::lock_name(domu)) {
            busy.push(domu.clone());
        } else if is_held(domu_lock::receive_lock_name(domu)) {
            busy.push(domu.clone());
            receiving.push(domu.clone());
        }
    }
    (busy, receiving)
}

/// The other hosts of the table, of the state file and of drbd.conf.
pub(crate) fn peers(host_state: &HostState) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for host in host_state
        .table
        .entries
        .iter()
        .flat_map(|entry| &entry.hosts)
    {
        add_host(&mut hosts, host);
    }
    for entry in &host_state.status_file.state_entries {
        for host in [&entry.host]
            .into_iter()
            .chain(&entry.home)
            .chain(&entry.previous_host)
        {
            add_host(&mut hosts, host);
        }
    }
    for host in host_state
        .drbd
        .peer_names()
        .filter_map(|name| name.parse().ok())
    {
        add_host(&mut hosts, &host);
    }
    hosts.retain(|host| !host.same_host(&host_state.host));
    hosts
}

/// The pairs of a resource and a host of drbd.conf for which the kernel does not show whether that
/// host uses the resource. That is so if the resource is down or has no connection to that host, or
/// if DRBD 8 shows one peer without a name that is not Secondary. The host is `None` if drbd.conf
/// does not name it.
fn peers_with_unknown_role(
    configured: &[ResourceConfig],
    replicas: &[Replica],
) -> Vec<(ResourceName, Option<String>)> {
    let replicas: HashMap<_, _> = replicas
        .iter()
        .map(|replica| (&replica.resource, replica))
        .collect();
    let is_attributable = |peer: &Peer| peer.is_named() || peer.role == Role::Secondary;
    let mut pairs = Vec::new();
    for config in configured {
        let unknown_peers = match replicas.get(&config.resource) {
            Some(replica) if replica.peers.iter().all(is_attributable) => {
                config.peers_missing_in_kernel(replica)
            }
            _ => config.peers.iter().collect(),
        };
        for peer in unknown_peers {
            if peer.hosts.is_empty() {
                pairs.push((config.resource.clone(), None));
            }
            for host in &peer.hosts {
                pairs.push((config.resource.clone(), Some(host.clone())));
            }
        }
    }
    pairs
}
