//! Keeps the remembered fleet up to date: from this host's own state, from the lists that arrive,
//! and from the answers of other hosts.

use std::collections::{BTreeMap, HashSet};

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::Fleet;
use crate::core::inventory::{ConfigSummary, Inventory, InventoryScope};
use crate::core::report::names::{DomuName, HostName, add_missing};
use crate::core::report::xen::Domain;
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::domu_record::{StopMark, Takeover};
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::fleet::namesakes;
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::peers::{Peers, roles};
use crate::host::store::{dead_hosts, maintenance, remembered_fleet};
use crate::host::{old_copies, placement};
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
            let configs = host_state.all_configs(system);
            let seen = SeenHost {
                host: &host_state.host,
                peers: &inventory::peers(host_state),
                maintenance: maintenance::description(system),
                configs,
                domains: &host_state.domains,
                state_entries: &host_state.state_file.state_entries,
                awaiting_autostart: &inventory::domus_awaiting_autostart(system, configs),
                in_table: host_state.table.entries.iter().map(|it| &it.domu).collect(),
                taken_over: host_state.takeovers_in_force(system),
                marks: &placement::marks(system),
                dead_hosts: &dead_hosts::read(system),
            };
            seen.record_in(remembered);
            namesakes::record_own(system, host_state, remembered);
        }
    })
}

/// The records travel with the lists, and those along DRBD's connections. So this asks each peer that
/// DRBD has lost, the members to which no disks lead, and the peers of each host that gives no answer.
/// Returns the lost peers' answers.
pub(crate) fn ask_past_absent_peers(system: &dyn System, host_state: &HostState) -> Vec<Inventory> {
    let (us, drbd) = (&host_state.host, &host_state.drbd);
    // A host without disks sends no list, with which it would correct its own record.
    if drbd.conf.resources.is_empty() {
        remember_this_host(system, host_state, &RememberedFleet::default());
    }
    let remembered = remembered_fleet::read(system);
    let is_absent = |host: &HostName| {
        let mut replicas = drbd.replicas.iter();
        (drbd.is_in_conf(host) && drbd.resource_connected_to(host).is_none())
            || replicas.any(|it| !it.is_connected() && drbd.is_cut_off_from(&it.resource, host))
    };
    let senders = host_state.received_lists(system).keys();
    let mut next: Vec<HostName> = senders.filter(|host| is_absent(host)).cloned().collect();
    // A host with a disk may never have sent a list.
    for replica in &drbd.replicas {
        let absent = drbd.absent_links(&replica.resource);
        add_missing(&mut next, absent.iter().filter_map(DrbdLink::host).cloned());
    }
    let mut known = inventory::peers(host_state);
    known.push(us.clone());
    next.extend_from_slice(remembered.distant_members(us));
    known.extend_from_slice(&next);

    let mut peers = Peers::new(system, us);
    let declared = dead_hosts::read(system);
    let (all_domus, to_probe) = ([InventoryScope::default()], []);
    let mut of_lost_peers = Vec::new();
    while !next.is_empty() {
        // A host that counts as dead would only cost a timeout each minute.
        let (mut unanswered, to_ask): (Vec<_>, Vec<_>) = next
            .into_iter()
            .partition(|host| declared.iter().any(|dead| dead.host == *host));
        let mut answers = Vec::new();
        for (host, answer) in peers.inventories(system, &to_ask, &all_domus, &to_probe) {
            match answer {
                Ok(inventory) => answers.push(inventory),
                Err(_) => unanswered.push(host),
            }
        }
        remember_answers(system, us, &Vec::from_iter(&answers));
        old_copies::learn_from_answers(system, us, &drbd.conf.resources, &answers);
        next = remembered.hosts_behind(&unanswered, &known);
        known.extend_from_slice(&next);
        of_lost_peers.extend(answers.into_iter().filter(|it| is_absent(&it.host)));
    }
    of_lost_peers
}

/// The remembered hosts that the present peers of this one lead to. Its own record may be older.
pub(super) fn other_hosts(system: &dyn System, here: &Inventory) -> Vec<HostName> {
    let mut remembered = remembered_fleet::read(system);
    if here.read_errors.is_empty() {
        SeenHost::of(here).record_in(&mut remembered);
    }
    remembered.record_members(&here.host, remembered_fleet::members(system));
    remembered.other_hosts(&here.host)
}

/// Records what the hosts have answered when they were asked about all their domUs.
pub(crate) fn remember_answers(
    system: &dyn System,
    us: &HostName,
    inventories: &[&Inventory],
) -> RememberedFleet {
    let complete = inventories.iter().filter(|it| it.read_errors.is_empty());
    roles::record_news_from(system, &Vec::from_iter(complete.clone().map(|it| &it.host)));
    remembered_fleet::update(system, us, |remembered| {
        merge_records(remembered, inventories);
        for inventory in complete.clone() {
            SeenHost::of(inventory).record_in(remembered);
        }
    })
}

/// What the hosts remember of the domUs that they were asked about. Any other domU would seem to be
/// missing from their answers.
pub(super) fn recall(inventories: &[&Inventory], scopes: &[InventoryScope]) -> RememberedFleet {
    let mut remembered = RememberedFleet::default();
    merge_records(&mut remembered, inventories);
    let asked = scopes.iter().flat_map(|scope| &scope.domus);
    let asked: HashSet<&DomuName> = asked.map(|(domu, _)| domu).collect();
    remembered.keep_only(|domu| asked.contains(domu));
    remembered
}

/// Saves the records that the other hosts have sent with their answers.
pub(crate) fn take_records_of_others(system: &dyn System, fleet: &Fleet) {
    let others = Vec::from_iter(fleet.others.iter().flat_map(|other| &other.answer));
    remembered_fleet::update(system, &fleet.here.host, |remembered| {
        merge_records(remembered, &others);
    });
}

fn merge_records(remembered: &mut RememberedFleet, inventories: &[&Inventory]) {
    for inventory in inventories {
        remembered.merge(&inventory.remembered);
    }
}

/// What one host shows of itself.
struct SeenHost<'a> {
    host: &'a HostName,
    peers: &'a [HostName],
    maintenance: Option<String>,
    configs: &'a [ConfigSummary],
    domains: &'a [Domain],
    state_entries: &'a [StateEntry],
    awaiting_autostart: &'a [DomuName],
    in_table: HashSet<&'a DomuName>,
    taken_over: &'a BTreeMap<DomuName, Takeover>,
    marks: &'a BTreeMap<DomuName, StopMark>,
    dead_hosts: &'a [DeadHost],
}

impl<'a> SeenHost<'a> {
    fn of(inventory: &'a Inventory) -> SeenHost<'a> {
        SeenHost {
            host: &inventory.host,
            peers: &inventory.peers,
            maintenance: inventory.maintenance.clone(),
            configs: &inventory.configs,
            domains: &inventory.domains,
            state_entries: &inventory.state_entries,
            awaiting_autostart: &inventory.awaiting_autostart,
            in_table: inventory.table_entries.iter().map(|it| &it.domu).collect(),
            taken_over: &inventory.taken_over,
            marks: &inventory.marks,
            dead_hosts: &inventory.dead_hosts,
        }
    }

    /// Whether the host is more than a standby of the domU.
    fn keeps(&self, domu: &DomuName) -> bool {
        self.in_table.contains(domu)
            || self.taken_over.contains_key(domu)
            || self.state_entries.iter().any(|entry| entry.domu == *domu)
    }

    fn record_in(self, remembered: &mut RememberedFleet) {
        remembered.record(self.host, self.peers.to_vec(), domus_to_miss(&self));
        remembered.record_down(self.host, wanted_domus(&self));
        remembered.record_starts(self.host, self.marks);
        remembered.record_dead(self.host, self.dead_hosts);
        remembered.record_maintenance(self.host, self.maintenance);
    }
}

/// The domUs on DRBD that a record of the host wants running.
fn wanted_domus(host: &SeenHost<'_>) -> Vec<DomuName> {
    let mut domus = Vec::new();
    for config in host.configs {
        let domu = &config.domu;
        let is_off = host.marks.get(domu).is_some_and(|mark| mark.off);
        if config.is_on_drbd() && !is_off && (config.is_for_boot() || host.keeps(domu)) {
            domus.push(domu.clone());
        }
    }
    domus
}

/// The domUs on DRBD that a host runs, waits to start after its boot, or has sent away. The host
/// that has received one may die before it has told anybody.
fn domus_to_miss(host: &SeenHost<'_>) -> Vec<DomuName> {
    let mut names: HashSet<&str> = host.domains.iter().map(|it| it.name.as_str()).collect();
    for entry in host.state_entries {
        if entry.state == MigrationState::Away {
            names.insert(entry.domu.as_str());
        }
    }
    // A standby may wait too, for a domU that it has never run.
    for domu in host.awaiting_autostart {
        if host.keeps(domu) {
            names.insert(domu.as_str());
        }
    }
    host.configs
        .iter()
        .filter(|config| config.is_on_drbd() && names.contains(config.domu.as_str()))
        .map(|config| config.domu.clone())
        .collect()
}
