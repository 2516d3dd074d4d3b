//! Builds the [`Inventory`] of this host: the summary of its domUs from which commands such as
//! `status` and `check` work, here or on a peer that asks for it.
//!
//! An inventory may be limited to some domUs, its *scope*. `scope_filter.rs` tells what belongs to
//! them. `other_hosts.rs` finds the hosts that this one has to do with.

mod other_hosts;
mod scope_filter;

use crate::core::config::migrate_tab::TableEntry;
use crate::core::inventory::{ConfigSummary, Inventory, InventoryScope, InventoryTableEntry};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::PROTOCOL;
use crate::core::standby::selection::last_seen_elsewhere;
use crate::core::stored::state_file::{Moment, StateFile};
use crate::host::context::Context;
use crate::host::cut_links;
use crate::host::observe::health;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::store::disk_jobs;
use crate::host::store::record;
use crate::host::store::{
    autostart_files, domu_lock, domu_records, maintenance, remembered_fleet, resyncs, shutdown_mark,
};
use crate::peer::ssh;
use crate::system::System;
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
    context: Context<'_>,
    host_state: HostState,
    scope: &InventoryScope,
    asker: Option<&HostName>,
    wants_metadata: impl Fn(&ResourceName) -> bool,
) -> Result<Inventory, InspectError> {
    let system = context.system;
    let mut configs = host_state.all_configs(system).to_vec();
    let filter = ScopeFilter::new(&host_state, &configs, scope);
    configs.retain(|c| filter.has_domu(&c.domu));
    // The further facts that `check` needs.
    let health = if scope.includes_health {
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
    let remembered = remembered_fleet::read(system);
    let (stalled_resyncs, still_resyncs) = resyncs::stalled(system, &host_state.drbd.replicas);
    let needs_metadata = |name: &ResourceName| filter.has_resource(name) && wants_metadata(name);
    // The hosts that were declared dead, each with the disks for which that still counts.
    let mut dead_hosts = host_state
        .drbd
        .valid_dead_declarations(system, needs_metadata);
    // A declaration without disks cannot lapse, so it ends when its host is retired.
    dead_hosts.retain(|dead| {
        !dead.disks.is_empty()
            || peers.contains(&dead.host)
            || remembered
                .other_hosts(&host_state.host)
                .contains(&dead.host)
    });
    let mut taken_over = host_state.takeovers_in_force(system).clone();
    taken_over.retain(|domu, _| filter.has_domu(domu));
    // The disks that DRBD does not call UpToDate, although no absent host has newer data.
    let resources = host_state
        .drbd
        .replicas
        .iter()
        .map(|replica| &replica.resource);
    let consistent_but_newest = resources
        .filter(|name| needs_metadata(name) && host_state.is_newest_despite_drbd(system, name))
        .cloned()
        .collect();
    let mut unwatched = Vec::from_iter(
        host_state
            .drbd
            .replicas
            .iter()
            .map(|it| it.resource.clone()),
    );
    unwatched.retain(|name| {
        needs_metadata(name)
            && cut_links::may_have_slept_through_writes(system, &host_state.drbd, name)
    });
    let known = host_state.left_behind(system);
    let disks = host_state.drbd.disks(system, &host_state.host);
    let with_outdated_data = disks.with_old_data(known, needs_metadata);
    let left_behind = known.about(|name| filter.has_resource(name));
    // The guests that run here on a shared resource which is not connected. The advice for a split
    // brain must spare them.
    let is_shared = |name: &ResourceName| {
        configs
            .iter()
            .any(|config| config.shared_resources.contains(name))
    };
    let guests_while_disconnected = host_state.guests_while_disconnected(system, is_shared);
    let bridges = host_state.bridges(system).clone();
    let last_seen_elsewhere = last_seen_elsewhere(
        host_state.own_list(system),
        host_state.received_lists(system),
    )
    .into_iter()
    .filter(|domu| filter.has_domu(domu))
    .cloned()
    .collect();
    let mut received_lists = host_state.received_lists(system).clone();
    for list in received_lists.values_mut() {
        list.domus.retain(|domu, _| filter.has_domu(domu));
        // Only the host that keeps a list needs the versions of its configs.
        for domu_in_list in list.domus.values_mut() {
            domu_in_list.config = None;
        }
    }

    let listed_domus = host_state.own_list(system).domus.keys().cloned().collect();
    let lost_replicas = host_state.drbd.lost_replicas(system);

    // Take `host_state` apart, and keep of each part what is in the scope.
    let HostState {
        mut domains,
        mut drbd,
        mut table,
        mut state_file,
        ..
    } = host_state;
    let (busy_domus, receiving) = locked_domus(system, &state_file, &configs);
    // Domain 0 is this host itself.
    domains.retain(|d| d.id != 0 && filter.has_domain(&d.name));
    drbd.replicas.retain(|r| filter.has_resource(&r.resource));
    drbd.conf
        .resources
        .retain(|config| filter.has_resource(&config.resource));
    state_file
        .state_entries
        .retain(|state_entry| filter.has_domu(&state_entry.domu));
    table.entries.retain(|entry| filter.has_domu(&entry.domu));
    let awaiting_autostart = domus_awaiting_autostart(system, &configs);
    let without_options = |entry: TableEntry| InventoryTableEntry {
        domu: entry.domu,
        hosts: entry.hosts,
    };
    let mut marks = domu_records::marks(system);
    marks.retain(|domu, _| filter.has_domu(domu));
    let mut last_primaries = record::known(system).last_primaries.clone();
    last_primaries.retain(|name, _| filter.has_resource(name));
    let mut last_replicated = record::known(system).last_replicated.clone();
    last_replicated.retain(|name, _| {
        filter.has_resource(name)
            && drbd
                .kernel_replica(name)
                .is_none_or(|it| !it.is_connected())
    });
    Ok(Inventory {
        last_replicated,
        last_primaries,
        unfinished_disks: disk_jobs::with_old_volumes(system, &host_state.host),
        cancelled_disk_jobs: record::known(system).cancelled_disk_jobs.clone(),
        former_replicas: record::known(system).former_replicas.clone(),
        marks,
        stalled_resyncs,
        still_resyncs,
        damaged_marks: Default::default(),
        dead_hosts,
        taken_over,
        consistent_but_newest,
        unwatched,
        with_outdated_data,
        left_behind,
        guests_while_disconnected,
        bridges,
        received_lists,
        listed_domus,
        lost_replicas,
        busy_domus,
        receiving,
        awaiting_autostart,
        last_seen_elsewhere,
        peers,
        peers_not_shown_by_kernel: peers_with_unknown_role(&drbd.conf.resources, &drbd.replicas),
        drbd_addresses: drbd.conf.addresses,
        configured: drbd.conf.resources,
        protocol: PROTOCOL,
        version: env!("CARGO_PKG_VERSION").to_string(),
        toolstack: host_state.toolstack,
        now: Moment::from(system.now()),
        domains,
        replicas: drbd.replicas,
        state_entries: state_file.state_entries,
        table_entries: table.entries.into_iter().map(without_options).collect(),
        read_errors: drbd.read_errors,
        maintenance: maintenance::description(system),
        may_go_down: shutdown_mark::may_go_down(system),
        configs,
        problems: Vec::from_iter(health.as_ref().and_then(|_| record::problem(system))),
        health: health.map(Box::new),
        host: host_state.host,
        remembered,
        // Added by the commands that need them.
        accepts_commands: false,
        has_narrow_keys: ssh::has_narrow_keys(system),
        notifier: None,
        cluster: None,
        failover_refusals: BTreeMap::new(),
        unmanaged_domains: vec![],
        disk_users: vec![],
        snapshots: vec![],
        capacity: None,
    })
}

/// The domUs of these configs that `xen-drbd-auto` is waiting to start.
pub(crate) fn domus_awaiting_autostart(
    system: &dyn System,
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
    system: &dyn System,
    state_file: &StateFile,
    configs: &[ConfigSummary],
) -> (Vec<DomuName>, Vec<DomuName>) {
    let in_state_file = state_file.state_entries.iter().map(|entry| &entry.domu);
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
