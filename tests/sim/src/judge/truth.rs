//! What is really so on the simulated hosts.

use super::guests::Wish;
use crate::Fleet;
use crate::model::sync::Comparison;
use crate::model::{Domain, Replica, Resource};
use std::collections::BTreeSet;
use xen_drbd::core::drbd::Role;

const TABLE: &str = "/etc/xen/migrate-tab.txt";
const BOOT_FOLDER: &str = "/etc/xen/drbd-auto";

pub fn is_on(fleet: &Fleet, host: &str) -> bool {
    fleet.host(host).powered
}

pub fn living_hosts(fleet: &Fleet) -> Vec<String> {
    let hosts = fleet.hosts.values().filter(|host| host.powered);
    hosts.map(|host| host.name.clone()).collect()
}

/// Whether a host reaches another, and has a migration key that is accepted there.
pub fn can_ask(fleet: &Fleet, host: &str, other: &str) -> bool {
    let key = fleet
        .host(host)
        .files
        .text(&format!("/root/.ssh/xen-migrate-{host}.pub"));
    let accepted = fleet.host(other).files.text("/root/.ssh/authorized_keys");
    let is_accepted = |key: String| {
        let key = key.split(' ').nth(1);
        key.zip(accepted)
            .is_some_and(|(key, accepted)| accepted.contains(key))
    };
    host == other || fleet.ssh_path(host, other) && key.is_some_and(is_accepted)
}

/// All domains of a guest, with their hosts.
pub fn domains<'a>(fleet: &'a Fleet, guest: &str) -> Vec<(&'a str, &'a Domain)> {
    let mut domains = Vec::new();
    for host in fleet.hosts.values() {
        let own = host.domains.iter().filter(|domain| domain.guest == guest);
        domains.extend(own.map(|domain| (host.name.as_str(), domain)));
    }
    domains
}

pub fn runs_on<'a>(fleet: &'a Fleet, guest: &str) -> Option<&'a str> {
    let mut domains = domains(fleet, guest).into_iter();
    domains.find_map(|(host, domain)| domain.executes().then_some(host))
}

/// It runs, and no disk of it is missing or frozen.
pub fn works(fleet: &Fleet, guest: &str) -> bool {
    domains(fleet, guest).into_iter().any(|(host, domain)| {
        let is_served = |resource: &String| {
            fleet.replica(host, resource).is_some_and(|it| {
                let has_data = it.is_up_to_date() || it.has_good_peer();
                has_data && it.has_quorum() && it.suspensions().is_empty()
            })
        };
        domain.executes()
            && domain.disks.iter().all(|disk| disk.state == 4)
            && fleet.resources_of_domain(domain).iter().all(is_served)
    })
}

pub fn table_of(fleet: &Fleet, host: &str) -> Vec<String> {
    let table = fleet.host(host).files.text(TABLE).unwrap_or_default();
    let names = table.lines().filter_map(|it| it.split_whitespace().next());
    let names = names.filter(|name| !name.starts_with('#'));
    names.map(String::from).collect()
}

/// The first host whose table lists the guest.
pub fn home_of<'a>(fleet: &'a Fleet, guest: &str) -> Option<&'a str> {
    let mut hosts = fleet.hosts.keys().map(String::as_str);
    hosts.find(|host| table_of(fleet, host).iter().any(|it| it == guest))
}

/// The guests that the tables and the boot folders of all hosts name.
fn configured_guests(fleet: &Fleet) -> BTreeSet<String> {
    let mut guests = BTreeSet::new();
    for host in fleet.hosts.values() {
        guests.extend(table_of(fleet, &host.name));
        let files = host.files.list(BOOT_FOLDER).unwrap_or_default();
        for file in files.iter().filter(|file| !file.ends_with(".hidden")) {
            let text = host.files.text(&format!("{BOOT_FOLDER}/{file}"));
            let text = text.unwrap_or_default();
            let line = text.lines().find(|line| line.starts_with("name"));
            let name = line.and_then(|line| line.split(['"', '\'']).nth(1));
            guests.insert(name.unwrap_or(file).to_string());
        }
    }
    guests
}

/// The guests that have run, that the operator's files still name, and that nobody has stopped.
pub fn wanted_guests(fleet: &Fleet) -> Vec<String> {
    let mut guests = Vec::from_iter(configured_guests(fleet));
    guests.retain(|name| wish(fleet, name) == Some(Wish::Running));
    guests
}

fn wish(fleet: &Fleet, guest: &str) -> Option<Wish> {
    fleet.guests.get(guest).map(|guest| guest.wish)
}

/// The guests that should run and do not, unless a command is still busy with them.
pub fn missing_guests(fleet: &Fleet) -> Vec<String> {
    let is_busy = |guest: &str| {
        let mut locks = fleet.hosts.values().flat_map(|host| host.locks.keys());
        locks.any(|lock| lock.ends_with(&format!("-{guest}")))
    };
    let mut guests = wanted_guests(fleet);
    guests.retain(|guest| !works(fleet, guest) && !is_busy(guest));
    guests
}

pub fn resources_of<'a>(fleet: &'a Fleet, guest: &str) -> Vec<&'a Resource> {
    let names = fleet.guests.get(guest).into_iter();
    let names = names.flat_map(|guest| &guest.resources);
    names.filter_map(|name| fleet.resource(name)).collect()
}

/// The hosts whose files have this resource. If some agree with each other, any other is a former
/// one that has not heard of a move.
pub fn hosts_of(resource: &Resource) -> Vec<&str> {
    let hosts = resource.on.keys().map(String::as_str);
    let hosts: Vec<&str> = hosts.filter(|it| resource.is_in_file_of(it)).collect();
    let agrees = |host: &&str| {
        let named = resource.hosts_in_file_of(host);
        named
            .iter()
            .all(|it| resource.is_in_file_of(it) && resource.hosts_in_file_of(it) == named)
    };
    let agreeing: Vec<&str> = hosts.iter().copied().filter(agrees).collect();
    if agreeing.is_empty() { hosts } else { agreeing }
}

/// The hosts whose files have a disk of this guest.
pub fn holders<'a>(fleet: &'a Fleet, guest: &str) -> BTreeSet<&'a str> {
    let resources = resources_of(fleet, guest);
    resources.into_iter().flat_map(hosts_of).collect()
}

/// This host, and those that its files lead to from peer to peer, by way of hosts that it can ask.
fn linked_hosts<'a>(fleet: &'a Fleet, host: &'a str) -> Vec<&'a str> {
    let mut hosts = vec![host];
    let mut next = 0;
    while let Some(&known) = hosts.get(next) {
        next += 1;
        for resource in fleet.resources.iter().filter(|it| it.is_in_file_of(known)) {
            for peer in resource.hosts_in_file_of(known) {
                if !hosts.contains(&peer.as_str()) && can_ask(fleet, host, peer) {
                    hosts.push(peer);
                }
            }
        }
    }
    hosts
}

/// Whether a host has a disk of the guest, or finds a host with one by asking from peer to peer.
pub fn can_know_of(fleet: &Fleet, host: &str, guest: &str) -> bool {
    let mut asked = linked_hosts(fleet, host);
    if has_unasked_primary(fleet, guest, &asked) {
        return false;
    }
    asked.retain(|host| !fleet.guests[guest].unaware.contains(*host));
    // To them, its idle disks show that nothing is meant to run there.
    if runs_on(fleet, guest).is_none() && resources_of(fleet, guest).into_iter().all(is_replicated)
    {
        asked.retain(|host| !fleet.guests[guest].untold.contains(*host));
    }
    let has_data = |resource: &&Resource| {
        let mut hosts = hosts_of(resource).into_iter();
        hosts.any(|it| asked.contains(&it) && !resource.on[it].client && !resource.on[it].blank)
    };
    resources_of(fleet, guest).iter().any(has_data)
}

/// DRBD shows the guest's disk in use on a host that none of these can ask, as if it ran there.
fn has_unasked_primary(fleet: &Fleet, guest: &str, hosts: &[&str]) -> bool {
    let resources = resources_of(fleet, guest).into_iter();
    let own = resources.filter(|it| !it.is_shared());
    own.flat_map(|it| &it.on).any(|(primary, replica)| {
        replica.role == Role::Primary
            && replica
                .connected()
                .any(|(peer, _)| hosts.contains(&peer.as_str()))
            && hosts.iter().all(|host| !can_ask(fleet, host, primary))
    })
}

fn replicas(fleet: &Fleet) -> impl Iterator<Item = &Replica> {
    fleet.resources.iter().flat_map(|it| it.on.values())
}

pub fn has_unnoticed_loss(fleet: &Fleet) -> bool {
    let mut links = replicas(fleet).flat_map(Replica::connected);
    links.any(|(_, link)| link.silent_since.is_some())
}

pub fn has_resync(fleet: &Fleet) -> bool {
    let mut links = replicas(fleet).flat_map(Replica::connected);
    links.any(|(_, link)| link.sync_until.is_some())
}

/// Nothing is armed, no command is at work, and the living hosts with disks can ask each other.
pub fn is_calm(fleet: &Fleet) -> bool {
    let mut hosts = living_hosts(fleet);
    hosts.retain(|host| !fleet.resources_of(host).is_empty());
    let mut locks = fleet.hosts.values().flat_map(|host| host.locks.keys());
    fleet.quirks.is_empty()
        && locks.all(|lock| lock.ends_with("-daemon"))
        && hosts
            .iter()
            .all(|host| hosts.iter().all(|other| can_ask(fleet, host, other)))
}

/// All hosts and links are up, and nothing is armed or at work.
pub fn is_whole(fleet: &Fleet) -> bool {
    fleet.links.is_empty() && fleet.hosts.values().all(|host| host.powered) && is_calm(fleet)
}

/// Each replica is up, connected to all others, and has the data.
pub fn is_replicated(resource: &Resource) -> bool {
    let hosts = hosts_of(resource);
    hosts.iter().all(|host| {
        let replica = &resource.on[*host];
        replica.up
            && replica.connected().count() + 1 == hosts.len()
            && replica.peers.len() + 1 == hosts.len()
            && (replica.client || replica.is_up_to_date())
    })
}

pub fn last_write(replica: &Replica) -> u64 {
    let beats = replica.data.iter().flat_map(|volume| volume.values());
    beats.copied().max().unwrap_or(0)
}

/// The host has the guest's last write on each of its disks.
pub fn has_last_write(fleet: &Fleet, guest: &str, host: &str) -> bool {
    let last = fleet.acknowledged.get(guest).copied().unwrap_or(0);
    let mut resources = resources_of(fleet, guest).into_iter();
    resources.all(|it| fleet.read_beat(host, &it.name, 0, guest) >= last)
}

pub fn lacks_writes(fleet: &Fleet, resource: &str, host: &str, other: &str) -> bool {
    let comparison = fleet.compare_data(resource, host, other);
    matches!(comparison, Comparison::SecondNewer | Comparison::SplitBrain)
}

/// The host with the data to keep: where the guest runs, or else where it wrote last.
pub fn keeper<'a>(fleet: &'a Fleet, guest: &str) -> Option<&'a str> {
    let (domains, home) = (domains(fleet, guest), home_of(fleet, guest));
    let hosts = holders(fleet, guest).into_iter().rev();
    let newest = hosts.max_by_key(|host| {
        // All resources count, so that the choice stays the same while one after the other is synced.
        let resources = resources_of(fleet, guest).into_iter();
        let last_write: u64 = resources
            .map(|it| fleet.read_beat(host, &it.name, 0, guest))
            .sum();
        // A third replica has the same data as the host of a paused guest.
        let is_paused_here = domains
            .iter()
            .any(|(on, it)| on == host && it.name == guest);
        (last_write, is_paused_here, home == Some(host))
    });
    runs_on(fleet, guest).or(newest)
}

/// Two guests write to one disk on DRBD.
fn has_second_writer(fleet: &Fleet) -> bool {
    let mut written = BTreeSet::new();
    let domains = fleet.hosts.values().flat_map(|host| &host.domains);
    let disks = domains.flat_map(|domain| &domain.disks);
    let mut paths = disks.filter(|disk| disk.writable && disk.open);
    paths.any(|disk| !written.insert(&disk.target))
}

/// Each guest works or was stopped, its disks are replicated on the same hosts, and nothing is left
/// of a migration.
pub fn is_healthy(fleet: &Fleet) -> bool {
    let is_in_order = |guest: &String| {
        let resources = resources_of(fleet, guest);
        let has_its_place = match domains(fleet, guest)[..] {
            [] => wish(fleet, guest) == Some(Wish::Off),
            [(_, domain)] => domain.name == *guest && works(fleet, guest),
            _ => false,
        };
        has_its_place
            && resources
                .iter()
                .all(|it| hosts_of(it) == hosts_of(resources[0]))
    };
    let is_as_configured = |resource: &Resource| {
        resource.on.values().filter(|it| it.up).all(|it| {
            let has_its_role = (it.role == Role::Primary) != it.openers.is_empty();
            it.options == it.configured && (has_its_role || resource.is_shared())
        })
    };
    let mut guests = configured_guests(fleet);
    guests.extend(fleet.guests.keys().cloned());
    is_whole(fleet)
        && guests.iter().all(is_in_order)
        && !has_second_writer(fleet)
        && fleet.resources.iter().all(is_replicated)
        && fleet.resources.iter().all(is_as_configured)
}
