//! Keeps the remembered fleet up to date: from this host's own state, from the lists that arrive,
//! and from the answers of other hosts.

use std::collections::HashSet;

use crate::core::drbd::links::resource_connected_to;
use crate::core::inventory::{ConfigSummary, Inventory, InventoryScope};
use crate::core::names::{DomuName, HostName};
use crate::core::remembered_fleet::RememberedFleet;
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::xen::Domain;
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::peers::Peers;
use crate::host::store::{maintenance, remembered_fleet};
use crate::system::System;

/// Takes the records that a peer has `told`, and then corrects that of this host.
pub(crate) fn remember_this_host(
    system: &dyn System,
    host_state: &HostState,
    told: &RememberedFleet,
) -> RememberedFleet {
    remembered_fleet::update(system, &host_state.host, |remembered| {
        remembered.merge(told);
        // Without drbd.conf this host would seem to have no peers.
        if host_state.drbd.read_errors.is_empty() {
            let domus = domus_to_miss(
                host_state.all_configs(system),
                &host_state.domains,
                &host_state.status_file.state_entries,
            );
            remembered.note(&host_state.host, inventory::peers(host_state), domus);
            remembered.note_maintenance(&host_state.host, maintenance::description(system));
        }
    })
}

/// The records travel with the lists, from peer to peer, so an absent peer may cut the fleet in
/// two. This asks its other peers instead, and those of each that fails to answer too.
pub(crate) fn ask_past_absent_peers(system: &dyn System, host_state: &HostState) {
    let (us, drbd) = (&host_state.host, &host_state.drbd);
    let mut known = inventory::peers(host_state);
    let mut absent = known.clone();
    absent
        .retain(|peer| resource_connected_to(&drbd.replicas, &drbd.conf.resources, peer).is_none());
    known.push(us.clone());

    let remembered = remembered_fleet::read(system);
    let mut peers = Peers::new(system, us);
    let (all_domus, to_probe) = ([InventoryScope::default()], []);
    loop {
        let behind = remembered.hosts_behind(&absent, &known);
        if behind.is_empty() {
            return;
        }
        absent.clear();
        for (host, answer) in peers.inventories(system, &behind, &all_domus, &to_probe) {
            match answer {
                Ok(inventory) => {
                    remember_answers(system, us, &[&inventory]);
                }
                Err(_) => absent.push(host),
            }
        }
        known.extend(behind);
    }
}

/// Notes what the hosts have answered when they were asked about all their domUs.
pub(super) fn remember_answers(
    system: &dyn System,
    us: &HostName,
    inventories: &[&Inventory],
) -> RememberedFleet {
    remembered_fleet::update(system, us, |remembered| {
        for inventory in inventories {
            remembered.merge(&inventory.remembered);
        }
        for inventory in inventories.iter().filter(|it| it.read_errors.is_empty()) {
            let domus = domus_to_miss(
                &inventory.configs,
                &inventory.domains,
                &inventory.state_entries,
            );
            remembered.note(&inventory.host, inventory.peers.clone(), domus);
            remembered.note_maintenance(&inventory.host, inventory.maintenance.clone());
        }
    })
}

/// The domUs on DRBD that a host runs, or has sent away. The host that has received one may die
/// before it has told anybody.
fn domus_to_miss(
    configs: &[ConfigSummary],
    domains: &[Domain],
    entries: &[StateEntry],
) -> Vec<DomuName> {
    let mut running: HashSet<&str> = domains.iter().map(|domain| domain.name.as_str()).collect();
    let away = entries
        .iter()
        .filter(|entry| entry.state == MigrationState::Away);
    running.extend(away.map(|entry| entry.domu.as_str()));
    configs
        .iter()
        .filter(|config| config.all_resources().next().is_some())
        .filter(|config| running.contains(config.domu.as_str()))
        .map(|config| config.domu.clone())
        .collect()
}
