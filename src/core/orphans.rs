//! Which domUs a dead host leaves behind, and where each can start.

use crate::core::drbd::{Connection, Disk, Replica};
use crate::core::inventory::{Inventory, domu_of};
use crate::core::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, StatusRow};
use crate::core::status_line::leads_away;
use crate::core::xen::Domain;
use serde::Serialize;

/// A domU that runs on no host that answers, and that may have run on the dead one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Orphan {
    pub domu: DomuName,
    /// A host that has its config and its disks, first one where they are UpToDate, then its home;
    /// `None`: no host that answers has both.
    pub start_on: Option<HostName>,
    /// The state of its disk there, unless that is UpToDate. Its last writes may be missing, so it
    /// is only started if it is named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
}

impl Orphan {
    /// `failover ALL` starts it on this host.
    pub fn is_ready_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.disk.is_none()
    }

    /// It can start on this host, but its data there may be old.
    pub fn may_be_old_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.disk.is_some()
    }
}

/// Those that `xen-drbd-auto` waits to start at their home come last. `alive`: the inventories of the
/// hosts that answer, this one first.
pub fn orphans(dead: &HostName, alive: &[&Inventory]) -> Vec<Orphan> {
    let mut orphans = stopped(dead, alive, false);
    let at_home = stopped(dead, alive, true).into_iter();
    orphans.extend(at_home.filter(|orphan| waits_at_home(&orphan.domu, alive)));
    orphans
}

/// The domUs that share a disk with the dead host and run nowhere, although their home answers and
/// does not wait to start them. They may have been stopped on purpose.
pub fn stopped_at_home(dead: &HostName, alive: &[&Inventory]) -> Vec<Orphan> {
    let mut stopped = stopped(dead, alive, true);
    stopped.retain(|orphan| !waits_at_home(&orphan.domu, alive));
    stopped
}

fn waits_at_home(domu: &DomuName, alive: &[&Inventory]) -> bool {
    let mut homes = alive.iter().filter(|host| is_home(host, domu));
    homes.any(|home| home.waiting.contains(domu))
}

fn stopped(dead: &HostName, alive: &[&Inventory], at_home: bool) -> Vec<Orphan> {
    let mut domus: Vec<&DomuName> = Vec::new();
    for host in alive {
        let rows = host.rows.iter().filter(|row| row.host.same_host(dead));
        domus.extend(rows.map(|row| &row.domu));
        let is_shared = |name: &ResourceName| is_cut_off(host, name, dead);
        let configs = host.configs.iter();
        let shared = configs.filter(|config| config.resources.iter().any(is_shared));
        domus.extend(shared.map(|config| &config.domu));
    }
    let is_at_home = |domu: &DomuName| {
        !was_sent_to(domu, dead, alive) && alive.iter().any(|host| is_home(host, domu))
    };
    let domus = unique(domus).into_iter();
    domus
        .filter(|domu| !runs(domu, dead, alive) && is_at_home(domu) == at_home)
        .map(|domu| orphan(domu, alive))
        .collect()
}

/// The resource has a replica on `dead`, and is not connected to it.
fn is_cut_off(host: &Inventory, resource: &ResourceName, dead: &HostName) -> bool {
    let is_dead = |name: &String| {
        name.parse()
            .is_ok_and(|name: HostName| name.same_host(dead))
    };
    let mut unshown = host.unshown.iter().filter(|(name, _)| name == resource);
    let mut peers = host.replica(resource).into_iter().flat_map(|r| &r.peers);
    unshown.any(|(_, peer)| peer.as_ref().is_some_and(is_dead))
        || peers.any(|peer| peer.connection != Connection::Connected && peer.is_host(dead))
}

/// `xl` renames a copy and lets it run only when its memory is complete and the sender has
/// permitted it.
fn has_never_run(domu: &DomuName, copy: &Domain) -> bool {
    let state = &copy.state;
    copy.name == domu.incoming() && state.paused && state.shutdown.is_none() && !state.dying
}

/// The copy that is left here when the target of a migration dies at the end. `xl` gives it this
/// name when the target has received everything, and then the target runs: so this copy is older
/// than the disks.
fn has_left(copy: &Domain, row: &StatusRow) -> bool {
    let state = &copy.state;
    row.state == MigrationState::Leaving
        && copy.name == row.domu.migrated_away()
        && state.is_suspended()
        && !state.dying
}

/// The copy is useless once the other host of that migration is dead, and `failover` removes it.
/// The caller must hold the domU's lock, so that no `xl migrate` continues with it.
pub fn is_left_over(copy: &Domain, row: &StatusRow) -> bool {
    row.state.comes() && has_never_run(&row.domu, copy) || has_left(copy, row)
}

/// The command that starts the domU here if its host is dead. Copies that `failover` does not
/// remove are destroyed first.
pub fn command(end: &DomuSnapshot) -> String {
    let row = end.row.as_ref();
    let removes = match &end.copies[..] {
        [only] => row.is_some_and(|row| is_left_over(&only.domain, row)),
        _ => false,
    };
    let copies = end.copies.iter().filter(|_| !removes);
    let destroy = copies.map(|c| format!("{} destroy {}; ", end.toolstack, c.domain.id));
    let domu = &end.domu;
    format!(
        "{}xen-migrate failover {domu} --reason '...'",
        join(destroy, "")
    )
}

fn runs(domu: &DomuName, dead: &HostName, alive: &[&Inventory]) -> bool {
    alive.iter().any(|host| {
        let sent = host.row(domu).filter(|row| row.host.same_host(dead));
        let is_over = |copy: &Domain| {
            has_never_run(domu, copy) || sent.is_some_and(|row| has_left(copy, row))
        };
        let mut domains = host.domains.iter();
        domains.any(|copy| domu_of(&copy.name).as_ref() == Some(domu) && !is_over(copy))
    })
}

/// By a state file.
fn was_sent_to(domu: &DomuName, dead: &HostName, alive: &[&Inventory]) -> bool {
    let mut rows = alive.iter().filter_map(|host| host.row(domu));
    rows.any(|row| row.host.same_host(dead))
}

fn is_home(host: &Inventory, domu: &DomuName) -> bool {
    let entry = host.listed.iter().find(|listed| listed.domu == *domu);
    leads_away(&host.host, entry.map(|entry| &*entry.hosts))
}

fn orphan(domu: &DomuName, alive: &[&Inventory]) -> Orphan {
    let hosts = alive.iter().filter_map(|host| {
        let mut replicas = usable_replicas(host, domu)?.into_iter();
        let old = replicas.find(|replica| !replica.is_up_to_date());
        Some((*host, old))
    });
    let best = hosts.min_by_key(|(host, old)| (old.is_some(), !is_home(host, domu)));
    Orphan {
        domu: domu.clone(),
        start_on: best.map(|(host, _)| host.host.clone()),
        disk: best.and_then(|(_, old)| Some(old_disk(old?))),
    }
}

/// `None`: the host does not have its config and all of its disks, or cannot use one.
fn usable_replicas<'a>(host: &'a Inventory, domu: &DomuName) -> Option<Vec<&'a Replica>> {
    let config = host.config(domu).filter(|c| !c.resources.is_empty())?;
    let is_usable = |replica: &&Replica| !replica.volumes.iter().any(|v| v.disk.is_unusable());
    let replicas = config.resources.iter().map(|name| host.replica(name));
    replicas.map(|replica| replica.filter(is_usable)).collect()
}

fn old_disk(replica: &Replica) -> Disk {
    let mut disks = replica.volumes.iter().map(|volume| &volume.disk);
    let old = disks.find(|disk| **disk != Disk::UpToDate);
    old.cloned().unwrap_or(Disk::Unknown)
}
