//! Finds the problems of a disk that a running domU uses: writes that are blocked or are not
//! replicated, and a second writer. That is a part of [`Domu::problems`].
//!
//! A [`DiskOnHost`] is a DRBD resource as the domU's host shows it. Its *links* are its connections
//! to the other hosts of the resource, whether they are up or not.

use super::problem::{DomuProblem, PeerName, Problem};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Disk, Replication};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::report::names::HostName;

/// The problems of a disk in use whose writes do not reach every replica. A resync is no problem.
pub(super) fn replication_problems(disk: &DiskOnHost<'_>) -> Vec<Problem> {
    let name = disk.name();
    let mut problems = Vec::new();
    // Only drbd.conf tells a failed disk from one that is missing on purpose.
    if disk.configured.is_some() && disk.has_failed() {
        // If no connected host can stand in for the failed disk, nothing else is reported.
        if let Some(problem) = failed_disk_with_absent_peer_problem(disk) {
            return vec![problem];
        }
        let Some(link) = link_to_good_disk(disk) else {
            return vec![no_good_disk_problem(disk)];
        };
        problems.push(Problem::LocalDiskFailed(name.clone(), PeerName::of(link)));
    }
    // A host that has no disk on purpose depends on a connected one all the time.
    if disk.reaches_no_disk() {
        let with_disk = disk.links.iter().filter(|link| !link.is_diskless);
        let peers = with_disk.map(PeerName::of).collect();
        problems.push(Problem::NoDiskReached(name.clone(), peers));
    }
    if disk.replica.has_lost_resync_source() {
        problems.push(Problem::ResyncSourceLost(name.clone()));
    }
    for link in disk.links.iter().filter(|link| link.is_connected()) {
        problems.extend(connected_peer_problem(disk, link));
    }
    problems
}

/// The problem of a connected host that does not get the writes: DRBD has let it fall behind, or
/// its disk has failed.
fn connected_peer_problem(disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> Option<Problem> {
    let peer = link.peer?;
    // A `client` has no disk on purpose.
    let volumes = || peer.volumes.iter().filter(|volume| !volume.client);
    if volumes().any(|volume| volume.replication == Replication::Ahead) {
        Some(Problem::PeerBehind(PeerName::of(link)))
    } else if volumes().any(|volume| volume.disk.is_lost()) {
        Some(Problem::PeerDiskFailed {
            resource: disk.name().clone(),
            peer: PeerName::of(link),
            is_replicated: disk.second_up_to_date_link().is_some(),
        })
    } else {
        None
    }
}

/// The problem of a failed `disk` if no connected host has the data, and a host with a disk is not
/// connected. The failed disk must not be replaced yet, because what was written since the
/// disconnect is only on it. That also holds for a domU that is down.
pub(super) fn failed_disk_with_absent_peer_problem(disk: &DiskOnHost<'_>) -> Option<Problem> {
    let mut links = disk.links.iter();
    let disconnected = links.find(|link| !link.is_connected() && !link.is_diskless)?;
    if link_to_good_disk(disk).is_some() {
        return None;
    }
    let peer = PeerName::of(disconnected);
    Some(Problem::OnlyDiskDisconnected(disk.name().clone(), peer))
}

/// The link to a connected host with an UpToDate disk, which can stand in for the local one.
fn link_to_good_disk<'d, 'a>(disk: &'d DiskOnHost<'a>) -> Option<&'d DrbdLink<'a>> {
    let mut connected = disk.links.iter().filter(|link| link.is_connected());
    connected.find(|link| {
        let mut volumes = link.peer.into_iter().flat_map(|peer| &peer.volumes);
        volumes.any(|volume| volume.disk == Disk::UpToDate)
    })
}

/// The problem that a shared resource in use is Secondary on the host to which the domU would
/// migrate, as after that host's boot.
pub(super) fn unpromoted_target_problem(
    on: &DomuOnHost<'_>,
    disk: &DiskOnHost<'_>,
) -> Option<Problem> {
    if !disk.is_shared() || !disk.replica.is_connected() || disk.replica.peer_is_primary() {
        return None;
    }
    // If blocks differ, the peer was demoted on purpose, for the repair after a verify.
    if disk.replica.differs_from_a_peer() {
        return None;
    }
    let mut targets = on.table_hosts.into_iter().flatten().chain(on.home());
    let host = targets.find(|host| {
        let mut links = disk.links.iter();
        links.any(|link| link.leads_to(host) && link.is_up_to_date())
    })?;
    Some(Problem::SharedNotPromoted(
        disk.name().clone(),
        host.clone(),
    ))
}

/// The problem of a domU that reaches no UpToDate disk. DRBD calls a connected disk UpToDate if it
/// has all that the guest has seen. So a peer's disk that is only Consistent or Outdated is usable,
/// but has older data.
fn no_good_disk_problem(disk: &DiskOnHost<'_>) -> Problem {
    let name = disk.name().clone();
    let has_older_data = |link: &&DrbdLink<'_>| {
        let mut volumes = link.peer.into_iter().flat_map(|peer| &peer.volumes);
        volumes.any(|volume| matches!(volume.disk, Disk::Consistent | Disk::Outdated))
    };
    match disk.links.iter().find(has_older_data) {
        Some(link) => Problem::OnlyOlderDisk {
            resource: name,
            peer: PeerName::of(link),
            is_standalone: false,
        },
        None => Problem::NoDiskLeft(name),
    }
}

/// The problem of a disk in use to which the domU cannot write.
pub(super) fn blocked_io_problem(domu: &Domu<'_>, disk: &DiskOnHost<'_>) -> Option<Problem> {
    let name = disk.name().clone();
    if disk.lacks_quorum() {
        let missing = disk.links.iter().filter(|link| !link.is_connected());
        return Some(Problem::NoQuorum {
            resource: name,
            missing: missing.map(PeerName::of).collect(),
            fail_over_without: hosts_to_declare_dead(domu, disk).unwrap_or_default(),
        });
    }
    let suspension = disk.suspension()?;
    Some(Problem::IoSuspended(name, suspension.clone()))
}

/// The disconnected hosts of a disk without a quorum, which a failover would have to declare dead.
/// `None`: no failover would be accepted, because one of them is up or has no name, the disk here
/// is not UpToDate, or the resource is shared.
fn hosts_to_declare_dead(domu: &Domu<'_>, disk: &DiskOnHost<'_>) -> Option<Vec<HostName>> {
    if disk.is_shared() || !disk.replica.is_up_to_date() {
        return None;
    }
    let mut hosts = Vec::new();
    for link in disk.links.iter().filter(|link| !link.is_connected()) {
        let host = link.host()?;
        if shows_sign_of_life(domu, host) {
            return None;
        }
        hosts.push(host.clone());
    }
    Some(hosts)
}

/// Whether the host is known to be up, or must be taken to be for lack of a key.
fn shows_sign_of_life(domu: &Domu<'_>, host: &HostName) -> bool {
    let is_up = |fleet: &Fleet| {
        let mut up = fleet.up_without_answer();
        fleet.sign_of_life(host).is_some() || up.any(|(other, _)| other == host)
    };
    domu.has_answered(host) || domu.fleet.is_some_and(is_up)
}

impl Domu<'_> {
    /// The problem that another domU writes to the same volume, as after an `xl create` of a copied
    /// config.
    pub(super) fn second_writer_problem(&self) -> Option<DomuProblem> {
        let mut users = Vec::new();
        for inventory in self.inventories() {
            for user in &inventory.disk_users {
                users.push((&inventory.host, user));
            }
        }
        // `collides_with` is false for two uses by the same domU.
        for (host, own_use) in users.iter().filter(|(_, user)| user.domu == self.name) {
            if let Some((there, other)) = users.iter().find(|(_, user)| own_use.collides_with(user))
            {
                let problem = Problem::SecondWriter(other.domu.clone(), (*there).clone());
                return Some(self.problem_on(self.on(host)?, problem));
            }
        }
        None
    }
}
