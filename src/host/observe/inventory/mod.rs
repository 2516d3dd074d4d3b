//! Builds the [`Inventory`] of this host: the summary of its domUs from which commands such as
//! `status` and `check` work, here or on a peer that asks for it.
//!
//! An inventory may be limited to some domUs, its *scope*. `scope_filter.rs` tells what belongs to
//! them. `other_hosts.rs` finds the hosts that this one has to do with.

mod other_hosts;
mod scope_filter;

use crate::core::config::migrate_tab::TableEntry;
use crate::core::drbd::Replica;
use crate::core::inventory::{
    ConfigSummary, Inventory, InventoryScope, InventoryTableEntry, domu_of,
};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::standby::selection::last_seen_elsewhere;
use crate::core::stored::state_file::{Moment, StateFile};
use crate::core::view::PROTOCOL;
use crate::host::cut_links;
use crate::host::observe::health;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::store::{
    autostart_files, domu_lock, domu_records, maintenance, resyncs, shutdown_mark,
};
use crate::host::store::{disk_jobs, record};
use crate::peer::ssh;
use crate::system::Look;
use other_hosts::peers_with_unknown_role;
use scope_filter::ScopeFilter;
use std::collections::{BTreeMap, BTreeSet, HashSet};

pub(crate) use other_hosts::peers;

/// The hotplug script for `drbd:` disks, for the modules that inspect it. It may be ours, or that
/// of drbd-utils, which had one until 9.31 dropped it.
pub(crate) const BLOCK_DRBD: &str = "/etc/xen/scripts/block-drbd";

/// The inventory of this host, limited to the domUs of `scope`. `asker` is the peer that has asked
/// for it. Reading DRBD's metadata runs a program for each disk, so it is read only for the
/// resources that `wants_metadata` accepts.
///
/// The fields that only some commands need are left empty, and `crate::fleet` adds them.
pub(crate) fn take_inventory(
    system: &dyn Look,
    host_state: &HostState,
    scope: &InventoryScope,
    asker: Option<&HostName>,
    wants_metadata: impl Fn(&ResourceName) -> bool,
) -> Result<Inventory, InspectError> {
    let (us, drbd) = (&host_state.host, &host_state.drbd);
    let mut configs = host_state.all_configs(system).to_vec();
    let filter = ScopeFilter::new(host_state, &configs, scope);
    configs.retain(|config| filter.has_domu(&config.domu));
    let (mut health, mut problems) = (None, Vec::new());
    if scope.includes_health {
        health = Some(health::inspect(system, host_state, scope, &configs, asker)?);
        problems.extend(record::problem(system));
    }

    let peers = peers(host_state);
    let record = record::known(system);
    let (stalled_resyncs, still_resyncs) = resyncs::stalled(system, &drbd.replicas);
    let needs_metadata = |name: &ResourceName| filter.has_resource(name) && wants_metadata(name);
    let mut dead_hosts = drbd.valid_dead_declarations(system, needs_metadata);
    // A declaration without disks cannot lapse, so it ends when its host is retired.
    let is_in_fleet =
        |host: &_| peers.contains(host) || record.fleet.other_hosts(us).contains(host);
    dead_hosts.retain(|dead| !dead.disks.is_empty() || is_in_fleet(&dead.host));
    let ages = DataAges::read(system, host_state, needs_metadata);
    // The advice for a split brain must spare the guests that run here on a shared resource.
    let is_shared = |name: &_| configs.iter().any(|it| it.shared_resources.contains(name));
    let own_list = host_state.own_list(system);
    let lists = host_state.received_lists(system);
    let (busy_domus, receiving) = locked_domus(system, &host_state.state_file, &configs);
    let without_options = |entry: &TableEntry| InventoryTableEntry {
        domu: entry.domu.clone(),
        hosts: entry.hosts.clone(),
    };

    let mut inventory = Inventory {
        protocol: PROTOCOL,
        version: env!("CARGO_PKG_VERSION").to_string(),
        host: us.clone(),
        toolstack: host_state.toolstack,
        now: Moment::from(system.now()),
        domains: host_state.domains.clone(),
        replicas: drbd.replicas.clone(),
        configured: drbd.conf.resources.clone(),
        drbd_addresses: drbd.conf.addresses.clone(),
        read_errors: drbd.read_errors.clone(),
        state_entries: host_state.state_file.state_entries.clone(),
        table_entries: Vec::from_iter(host_state.table.entries.iter().map(without_options)),
        last_replicated: record.last_replicated.clone(),
        last_primaries: record.last_primaries.clone(),
        cancelled_disk_jobs: record.cancelled_disk_jobs.clone(),
        former_replicas: record.former_replicas.clone(),
        remembered: record.fleet.clone(),
        unfinished_disks: disk_jobs::with_old_volumes(system, us),
        marks: domu_records::marks(system),
        taken_over: host_state.takeovers_in_force(system).clone(),
        with_outdated_data: ages.old,
        left_behind: host_state
            .left_behind(system)
            .about(|name| filter.has_resource(name)),
        guests_while_disconnected: host_state.guests_while_disconnected(system, is_shared),
        bridges: host_state.bridges(system).clone(),
        received_lists: lists.clone(),
        listed_domus: own_list.domus.keys().cloned().collect(),
        last_seen_elsewhere: last_seen_elsewhere(own_list, lists)
            .into_iter()
            .cloned()
            .collect(),
        lost_replicas: drbd.lost_replicas(system),
        awaiting_autostart: domus_awaiting_autostart(system, &configs),
        peers_not_shown_by_kernel: peers_with_unknown_role(&drbd.conf.resources, &drbd.replicas),
        maintenance: maintenance::description(system),
        may_go_down: shutdown_mark::may_go_down(system),
        has_narrow_keys: ssh::has_narrow_keys(system),
        health: health.map(Box::new),
        stalled_resyncs,
        still_resyncs,
        dead_hosts,
        consistent_but_newest: ages.newest,
        unwatched: ages.unwatched,
        busy_domus,
        receiving,
        peers,
        configs,
        problems,
        // Added by the commands that need them.
        accepts_commands: false,
        notifier: None,
        cluster: None,
        failover_refusals: BTreeMap::new(),
        unmanaged_domains: vec![],
        disk_users: vec![],
        views: vec![],
        capacity: None,
    };
    filter.apply_to(&mut inventory);
    leave_out_what_nobody_needs(system, host_state, scope, &mut inventory);
    Ok(inventory)
}

/// What DRBD's metadata and the record tell of the replicas here, and DRBD's states do not.
struct DataAges {
    old: Vec<ResourceName>,
    /// They have the newest data, although they are not UpToDate.
    newest: Vec<ResourceName>,
    /// A guest may have written elsewhere while this host was not looking.
    unwatched: Vec<ResourceName>,
}

impl DataAges {
    fn read(
        system: &dyn Look,
        host_state: &HostState,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> DataAges {
        let (us, drbd) = (&host_state.host, &host_state.drbd);
        let left_behind = host_state.left_behind(system);
        let mut ages = DataAges {
            old: drbd
                .disks(system, us)
                .with_old_data(left_behind, &is_wanted),
            newest: Vec::new(),
            unwatched: Vec::new(),
        };
        let names = drbd.replicas.iter().map(|replica| &replica.resource);
        for name in names.filter(|name| is_wanted(name)) {
            if host_state.is_newest_despite_drbd(system, name) {
                ages.newest.push(name.clone());
            }
            if cut_links::may_have_slept_through_writes(system, drbd, name) {
                ages.unwatched.push(name.clone());
            }
            if drbd.is_old_by_merge(system, us, name) {
                ages.old.push(name.clone());
            }
        }
        ages
    }
}

fn leave_out_what_nobody_needs(
    system: &dyn Look,
    host_state: &HostState,
    scope: &InventoryScope,
    inventory: &mut Inventory,
) {
    let drbd = &host_state.drbd;
    // Domain 0 is this host itself. Xen's service domains are left out too.
    inventory.domains.retain(|domain| {
        let is_in_scope = domu_of(&domain.name).is_none_or(|domu| scope.includes(&domu));
        domain.id != 0 && (!is_in_scope || host_state.is_guest(system, domain))
    });
    inventory
        .last_replicated
        .retain(|name, _| !drbd.kernel_replica(name).is_some_and(Replica::is_connected));
    // Only the host that keeps a list needs the versions of its configs.
    for list in inventory.received_lists.values_mut() {
        for listed in list.domus.values_mut() {
            listed.config = None;
        }
    }
}

/// The domUs of these configs that `xen-drbd-auto` is waiting to start.
pub(crate) fn domus_awaiting_autostart(
    system: &dyn Look,
    configs: &[ConfigSummary],
) -> Vec<DomuName> {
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

/// Two lists: the domUs that a process works on, and those of them that are only being received.
fn locked_domus(
    system: &dyn Look,
    state_file: &StateFile,
    configs: &[ConfigSummary],
) -> (Vec<DomuName>, Vec<DomuName>) {
    let with_config = configs.iter().map(|config| &config.domu);
    let domus = BTreeSet::from_iter(state_file.domus().chain(with_config));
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
