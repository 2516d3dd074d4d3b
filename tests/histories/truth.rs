//! What is really so on the simulated hosts.

use crate::site::Domu;
pub use sim::judge::truth::{can_ask, is_on};

use sim::model::sync::Comparison;
use sim::model::{Domain, Replica};
use sim::{Fleet, Quirk};
use xen_drbd::core::drbd::{Connection, Role};

const STATE_FILE: &str = "/etc/xen/migrate-status.txt";

/// All domains of a domU, with their hosts.
pub fn copies<'a>(fleet: &'a Fleet, domu: &Domu) -> Vec<(&'static str, &'a Domain)> {
    let mut copies = Vec::new();
    for &host in &domu.hosts {
        let domains = fleet.host(host).domains.iter();
        copies.extend(domains.filter(|d| d.guest == domu.name).map(|d| (host, d)));
    }
    copies
}

pub fn runs_on(fleet: &Fleet, domu: &Domu) -> Option<&'static str> {
    running_domain(fleet, domu).map(|(host, _)| host)
}

/// The host and the id of the domain that runs.
pub fn running_domain(fleet: &Fleet, domu: &Domu) -> Option<(&'static str, u32)> {
    let mut copies = copies(fleet, domu).into_iter();
    copies.find_map(|(host, domain)| domain.executes().then_some((host, domain.id)))
}

pub fn runs_twice(fleet: &Fleet, domu: &Domu) -> bool {
    let copies = copies(fleet, domu);
    copies.iter().filter(|(_, copy)| copy.executes()).count() > 1
}

/// The hosts on which a domain of the domU has another cap than the operator has given it.
pub fn slowed_on(fleet: &Fleet, domu: &Domu) -> Vec<&'static str> {
    let mut copies = copies(fleet, domu);
    copies.retain(|(_, copy)| copy.config.cap != copy.config.own_cap);
    copies.into_iter().map(|(host, _)| host).collect()
}

pub fn has_own_cap(fleet: &Fleet, domu: &Domu) -> bool {
    let copies = copies(fleet, domu);
    copies.iter().any(|(_, copy)| copy.config.own_cap != 0)
}

pub fn is_suspended_by_user(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let replica = fleet.replica(host, domu.name);
    replica.is_some_and(|it| it.suspended_by_user)
}

pub fn has_stalled_resync(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let replica = fleet.replica(host, domu.name);
    replica.is_some_and(|it| it.connected().any(|(_, link)| link.stalled.is_some()))
}

pub fn lacks_quorum(fleet: &Fleet, resource: &str, host: &str) -> bool {
    let replica = fleet.replica(host, resource);
    replica.is_some_and(|it| !it.has_quorum())
}

/// The host of a guest that runs and does not hang.
pub fn writer(fleet: &Fleet, domu: &Domu) -> Option<&'static str> {
    let host = runs_on(fleet, domu)?;
    let replicas = replicas(fleet, domu);
    let mut here = replicas.iter().filter(|(on, ..)| *on == host);
    let is_served = here.all(|(.., it)| {
        let has_data = it.is_up_to_date() || it.has_good_peer();
        it.role == Role::Primary && has_data && it.has_quorum() && it.suspensions().is_empty()
    });
    (is_served && !runs_without_disks(fleet, domu)).then_some(host)
}

pub fn runs_without_disks(fleet: &Fleet, domu: &Domu) -> bool {
    copies(fleet, domu)
        .iter()
        .any(|(_, copy)| copy.executes() && copy.disks.iter().any(|disk| disk.state != 4))
}

/// The host that runs the domU with all its disks, if no other has a domain of it or is Primary.
pub fn sole_owner(fleet: &Fleet, domu: &Domu) -> Option<&'static str> {
    let host = runs_on(fleet, domu)?;
    let replicas = replicas(fleet, domu);
    let has_right_roles = replicas
        .iter()
        .all(|(on, _, replica)| (replica.role == Role::Primary) == (*on == host));
    let is_alone = copies(fleet, domu).len() == 1;
    (is_alone && has_right_roles && !runs_without_disks(fleet, domu)).then_some(host)
}

/// All hosts are on, and no link is cut.
pub fn is_whole(fleet: &Fleet) -> bool {
    fleet.links.is_empty() && fleet.hosts.values().all(|host| host.powered)
}

pub fn has_lost_replication(fleet: &Fleet) -> bool {
    fleet.links.values().any(|link| link.drbd_cut) || fleet.hosts.values().any(|host| !host.powered)
}

pub fn uses_added_disk(fleet: &Fleet, domu: &Domu) -> bool {
    fleet.guest_uses(domu.name, &domu.added_resource())
}

pub fn is_added_disk_down(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let replica = fleet.replica(host, &domu.added_resource());
    is_on(fleet, host) && replica.is_some_and(|replica| !replica.up)
}

/// Whether a Dom0 holds a disk open, or will when its guest closes it.
pub fn holds_disks_open(fleet: &Fleet) -> bool {
    let mut replicas = fleet.resources.iter().flat_map(|it| it.on.values());
    let mut quirks = fleet.quirks.iter();
    replicas.any(|replica| replica.held_until > fleet.clock)
        || quirks.any(|quirk| matches!(quirk, Quirk::HeldOpen(..)))
}

/// The resources that the domU has or may get.
pub fn possible_resources(domu: &Domu) -> Vec<String> {
    let mut names = domu.resources();
    names.push(domu.added_resource());
    names
}

/// Those of the resources that the domU uses.
fn replicas<'a>(fleet: &'a Fleet, domu: &Domu) -> Vec<(&'a str, &'a str, &'a Replica)> {
    if uses_added_disk(fleet, domu) {
        replicas_of(fleet, &possible_resources(domu))
    } else {
        replicas_of(fleet, &domu.resources())
    }
}

fn replicas_of<'a>(fleet: &'a Fleet, names: &[String]) -> Vec<(&'a str, &'a str, &'a Replica)> {
    let mut replicas = Vec::new();
    for resource in fleet.resources.iter().filter(|r| names.contains(&r.name)) {
        for (host, replica) in &resource.on {
            replicas.push((host.as_str(), resource.name.as_str(), replica));
        }
    }
    replicas
}

/// DRBD 9 has promoted a disk when it was opened, and demotes it when it is closed.
pub fn is_auto_promoted(fleet: &Fleet, domu: &Domu) -> bool {
    let replicas = replicas(fleet, domu);
    replicas
        .iter()
        .any(|(.., it)| it.role == Role::Primary && !it.explicit)
}

/// A Primary of the domU lacks a peer, whether DRBD has noticed that or not.
pub fn lacks_a_peer(fleet: &Fleet, domu: &Domu) -> bool {
    let replicas = replicas(fleet, domu);
    let mut primaries = replicas.iter().filter(|(.., it)| it.role == Role::Primary);
    primaries.any(|(host, _, replica)| {
        let reached = replica.connected();
        let reached = reached.filter(|(peer, _)| fleet.drbd_path(host, peer));
        reached.count() < replica.peers.len()
    })
}

pub fn is_primary_anywhere(fleet: &Fleet, domu: &Domu) -> bool {
    let replicas = replicas(fleet, domu);
    replicas.iter().any(|(.., it)| it.role == Role::Primary)
}

pub fn has_two_primaries(fleet: &Fleet, domu: &Domu) -> bool {
    let replicas = replicas_of(fleet, &[domu.name.to_string()]);
    replicas
        .iter()
        .filter(|(.., it)| it.role == Role::Primary)
        .count()
        > 1
}

/// Whether a Dom0 has a disk of the domU open now, so that it cannot be demoted.
pub fn is_held_open(fleet: &Fleet, domu: &Domu) -> bool {
    let replicas = replicas(fleet, domu);
    replicas.iter().any(|(.., it)| it.held_until > fleet.clock)
}

/// ssh is cut between two hosts other than this one.
pub fn is_cut_beyond(fleet: &Fleet, host: &str) -> bool {
    let others = || {
        fleet
            .hosts
            .keys()
            .filter(|it| *it != host && is_on(fleet, it))
    };
    others().any(|a| others().any(|b| a != b && !fleet.ssh_path(a, b)))
}

pub fn is_standalone(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    replicas_of(fleet, &possible_resources(domu))
        .into_iter()
        .filter(|(on, ..)| *on == host)
        .flat_map(|(.., replica)| replica.peers.values())
        .any(|link| link.state == Connection::StandAlone)
}

/// Whether these two hosts have each written what the other lacks.
pub fn are_split(fleet: &Fleet, domu: &Domu, a: &str, b: &str) -> bool {
    let is_split = |resource: &String| fleet.compare(resource, a, b) == Comparison::SplitBrain;
    possible_resources(domu).iter().any(is_split)
}

/// Whether a host has blocks of the domU marked as out of sync with a peer.
pub fn has_marks(fleet: &Fleet, domu: &Domu, host: &str, peer: &str) -> bool {
    let link = fleet
        .replica(host, domu.name)
        .and_then(|it| it.peers.get(peer));
    link.is_some_and(|it| it.out_of_sync() > 0)
}

/// Whether another host has data of the domU that this one lacks.
pub fn is_behind(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let last_write = fleet.acknowledged.get(domu.name).copied().unwrap_or(0);
    let lacks_data_of = |resource: &str, other: &str| {
        let comparison = fleet.compare_data(resource, host, other);
        matches!(comparison, Comparison::SecondNewer | Comparison::SplitBrain)
    };
    domu.resources().iter().any(|resource| {
        fleet.read_beat(host, resource, 0, domu.name) < last_write
            || domu.hosts.iter().any(|it| lacks_data_of(resource, it))
    })
}

/// Whether another host has begun a generation that this one lacks, with or without a write.
pub fn lacks_a_generation(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let lacks_that_of = |resource: &str, other: &str| {
        let comparison = fleet.compare(resource, host, other);
        matches!(comparison, Comparison::SecondNewer | Comparison::SplitBrain)
    };
    let resources = domu.resources();
    resources
        .iter()
        .any(|resource| domu.hosts.iter().any(|it| lacks_that_of(resource, it)))
}

/// According to DRBD, which may not know better.
pub fn is_up_to_date(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let replicas = replicas_of(fleet, &domu.resources());
    let mut here = replicas.iter().filter(|(on, ..)| *on == host);
    here.all(|(.., replica)| replica.is_up_to_date())
}

pub fn has_split_brain(fleet: &Fleet, domu: &Domu) -> bool {
    let hosts = &domu.hosts;
    hosts
        .iter()
        .any(|a| hosts.iter().any(|b| are_split(fleet, domu, a, b)))
}

/// The words of the domU's row in the state file of a host, after its name.
pub fn row(fleet: &Fleet, domu: &Domu, host: &str) -> Option<Vec<String>> {
    let text = fleet.host(host).files.text(STATE_FILE)?;
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some(domu.name)).then(|| words.map(str::to_string).collect())
    })
}

fn is_sound(replica: &Replica) -> bool {
    replica.client || replica.is_up_to_date()
}

pub fn are_connected(fleet: &Fleet, domu: &Domu, a: &str, b: &str) -> bool {
    let is_connected = |resource: &String| {
        let replica = fleet.replica(a, resource);
        replica.is_some_and(|it| it.connected().any(|(peer, _)| peer == b))
    };
    fleet.drbd_path(a, b) && domu.resources().iter().all(is_connected)
}

pub fn is_connected_to_all(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let mut others = domu.hosts.iter().filter(|other| **other != host);
    others.all(|other| are_connected(fleet, domu, host, other))
}

pub fn has_failed_disk(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let replica = fleet.replica(host, domu.name);
    replica.is_some_and(|it| it.broken || it.blank)
}

/// This host's disks have all data of the domU, and get what it writes.
pub fn has_every_write(fleet: &Fleet, domu: &Domu, host: &str) -> bool {
    let gets_writes = |on: &str| on == host || are_connected(fleet, domu, on, host);
    is_on(fleet, host)
        && is_up_to_date(fleet, domu, host)
        && !is_behind(fleet, domu, host)
        && copies(fleet, domu).iter().all(|(on, _)| gets_writes(on))
}

/// Like [`in_order`], but hosts may be off, and the state files may wait for them.
pub fn in_order_among_the_living(fleet: &Fleet, domu: &Domu) -> Option<&'static str> {
    if domu.members().iter().all(|host| is_on(fleet, host)) {
        return in_order(fleet, domu).ok();
    }
    let host = writer(fleet, domu).filter(|_| sole_owner(fleet, domu).is_some())?;
    for (on, _, replica) in replicas(fleet, domu) {
        let is_as_it_can_be = replica.peers.iter().all(|(peer, link)| match link.state {
            Connection::Connected => is_on(fleet, peer),
            Connection::Connecting => !is_on(fleet, peer),
            _ => false,
        });
        let is_in_order = !replica.suspended_by_user
            && is_as_it_can_be
            && is_sound(replica)
            && replica.options == replica.configured;
        if is_on(fleet, on) && !is_in_order {
            return None;
        }
    }
    for &on in domu.hosts.iter().filter(|on| is_on(fleet, on)) {
        let row = row(fleet, domu, on).unwrap_or_default();
        let is_true = match row.first().map(String::as_str) {
            None if is_on(fleet, domu.home()) => {
                host == domu.home() || ![host, domu.home()].contains(&on)
            }
            None => true,
            Some("here" | "visiting") => on == host,
            Some("away" | "passed") => on != host && row[1] == host,
            Some(_) => false,
        };
        if !is_true || row.iter().any(|word| word.starts_with("open=")) {
            return None;
        }
    }
    Some(host)
}

/// Checks that a domU runs, at home or migrated from there, and that nothing is left to do. Returns
/// its host.
pub fn in_order(fleet: &Fleet, domu: &Domu) -> Result<&'static str, String> {
    let [(host, domain)] = copies(fleet, domu)[..] else {
        return Err(format!("it has {} domains", copies(fleet, domu).len()));
    };
    if !domain.executes() || domain.name != domu.name {
        return Err(format!("{} is {} on {host}", domain.name, domain.letters()));
    }
    if domain.disks.iter().any(|disk| disk.state != 4) {
        return Err(format!("it runs without a disk on {host}"));
    }
    if !slowed_on(fleet, domu).is_empty() {
        return Err(format!("it is slowed on {host}"));
    }
    for (on, resource, replica) in replicas(fleet, domu) {
        if replica.suspended_by_user {
            return Err(format!("{resource} is suspended on {on}"));
        }
        if (replica.role == Role::Primary) != (on == host) {
            return Err(format!("{resource} is {} on {on}", replica.role));
        }
        if replica.options != replica.configured {
            return Err(format!("{resource} lacks the options of drbd.conf on {on}"));
        }
        if replica.connected().count() < replica.peers.len() || !is_sound(replica) {
            return Err(format!("{resource} is not connected and UpToDate on {on}"));
        }
    }
    for (on, resource, replica) in replicas_of(fleet, &[domu.added_resource()]) {
        let is_left_primary = replica.role == Role::Primary && !uses_added_disk(fleet, domu);
        if is_left_primary || replica.up && replica.options != replica.configured {
            return Err(format!("{resource} was not put back on {on}"));
        }
    }
    for &on in &domu.hosts {
        let row = row(fleet, domu, on).unwrap_or_default();
        let expected = match on {
            _ if host == domu.home() => vec![],
            on if on == domu.home() => vec!["away", host],
            on if on == host => vec!["visiting", domu.home()],
            _ => vec![],
        };
        let is_true = expected
            .iter()
            .all(|word| row.iter().any(|has| has == word));
        let is_open = row.iter().any(|word| word.starts_with("open="));
        if !is_true || is_open || row.is_empty() != expected.is_empty() {
            return Err(format!("the state file of {on} has {:?}", row.get(..2)));
        }
        let suffix = format!("-{}", domu.name);
        let mut locks = fleet.host(on).locks.keys();
        if let Some(lock) = locks.find(|lock| lock.ends_with(&suffix)) {
            return Err(format!("the lock {lock} is held on {on}"));
        }
    }
    Ok(host)
}

/// All that a command can change of a domU, for a comparison.
pub fn summary(fleet: &Fleet, domu: &Domu) -> Vec<String> {
    let mut lines = Vec::new();
    for (host, domain) in copies(fleet, domu) {
        lines.push(format!("{host}: {} {}", domain.name, domain.letters()));
    }
    for (host, resource, replica) in replicas_of(fleet, &possible_resources(domu)) {
        lines.push(format!(
            "{host}: {resource} {} {:?}",
            replica.role, replica.options
        ));
    }
    for host in &domu.hosts {
        lines.push(format!("{host}: {:?}", row(fleet, domu, host)));
    }
    lines
}
