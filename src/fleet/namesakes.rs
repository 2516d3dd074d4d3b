//! Keeps a host that was away from starting a guest that has been restored elsewhere meanwhile.
//!
//! DRBD cannot prevent that, because the restored guest has other disks. Its name is all that the
//! two have in common. So each host records which of its guests have run beside a namesake, and starts
//! no other by itself while a namesake exists.

use super::memory;
use crate::core::drbd::links::hosts_of_section;
use crate::core::inventory::InventoryScope;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::remembered_fleet::{OwnGuest, RememberedFleet};
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::peers::{PeerState, Peers};
use crate::host::store::{dead_hosts, record, remembered_fleet};
use crate::system::System;
use std::slice;

/// Records which of the guests that run here have a namesake.
pub(super) fn record_own(
    system: &dyn System,
    host_state: &HostState,
    remembered: &mut RememberedFleet,
) {
    let configs = host_state.all_configs(system);
    let mut running = Vec::new();
    for config in configs.iter().filter(|it| host_state.has_domain(&it.domu)) {
        let resources = config.all_resources().cloned().collect();
        running.extend(own_guest(system, host_state, &config.domu, resources));
    }
    let has_config = |domu: &DomuName| configs.iter().any(|config| config.domu == *domu);
    remembered.record_namesakes(&host_state.host, &running, has_config);
}

/// Brings what this host remembers up to date, after it may have been away. In a fleet in which all
/// hosts are its peers, their answers about each domU are enough. They are asked only for what
/// they have seen of a host that counts as dead here.
pub(crate) fn catch_up(
    system: &dyn System,
    host_state: &HostState,
    peers: &mut Peers,
) -> RememberedFleet {
    let us = &host_state.host;
    let mut remembered = remembered_fleet::read(system);
    let own_peers = inventory::peers(host_state);
    let dead = Vec::from_iter(dead_hosts::read(system).into_iter().map(|it| it.host));
    let mut asked: Vec<HostName> = Vec::new();
    loop {
        let mut next = remembered.other_hosts(us);
        let are_all_peers = next.iter().all(|host| own_peers.contains(host));
        if (are_all_peers && dead.is_empty()) || !peers.has_key() {
            return remembered;
        }
        next.retain(|host| {
            !asked.contains(host)
                && !dead.contains(host)
                && matches!(peers.state(host), PeerState::NotAsked | PeerState::Answered)
        });
        if next.is_empty() {
            return remembered;
        }
        let answers = peers.inventories(system, &next, &[InventoryScope::default()], &[]);
        let inventories = Vec::from_iter(answers.iter().flat_map(|(_, answer)| answer));
        remembered = memory::remember_answers(system, us, &inventories);
        asked.extend(next);
    }
}

/// The host that has started a guest of this name on other disks while this one was down.
pub(crate) fn host_that_took_the_name(
    system: &dyn System,
    host_state: &HostState,
    remembered: &RememberedFleet,
    peers: &Peers,
    domu: &DomuName,
    resources: Vec<ResourceName>,
) -> Option<HostName> {
    let guest = own_guest(system, host_state, domu, resources)?;
    let has_answered = |host: &HostName| matches!(peers.state(host), PeerState::Answered);
    let host = remembered.host_with_new_namesake(&host_state.host, &guest, has_answered);
    host.cloned()
}

/// Such a host, if it cannot say whether that guest runs. Otherwise the operator may choose.
pub(crate) fn silent_host_with_the_name(
    system: &dyn System,
    host_state: &HostState,
    peers: &mut Peers,
    domu: &DomuName,
    resources: Vec<ResourceName>,
) -> Option<HostName> {
    let remembered = remembered_fleet::read(system);
    let host = host_that_took_the_name(system, host_state, &remembered, peers, domu, resources)?;
    if matches!(peers.state(&host), PeerState::NotAsked) {
        let all_domus = [InventoryScope::default()];
        peers.inventories(system, slice::from_ref(&host), &all_domus, &[]);
    }
    (!matches!(peers.state(&host), PeerState::Answered)).then_some(host)
}

/// `None` if drbd.conf does not tell which hosts have its disks.
fn own_guest<'a>(
    system: &dyn System,
    host_state: &HostState,
    name: &'a DomuName,
    resources: Vec<ResourceName>,
) -> Option<OwnGuest<'a>> {
    let mut disk_hosts = Vec::new();
    for resource in &resources {
        let configured = host_state.drbd.configured_resource(resource)?;
        if configured.is_floating() {
            return None;
        }
        disk_hosts.extend(configured.peers.iter().flat_map(hosts_of_section));
    }
    for former in record::known(system).former_replicas.clone() {
        if resources.contains(&former.resource) {
            disk_hosts.push(former.host);
        }
    }
    (!resources.is_empty()).then_some(OwnGuest {
        name,
        resources,
        disk_hosts,
    })
}
