//! Finds the disk that a reconnect would leave without some writes, although DRBD calls it UpToDate.
//!
//! DRBD 9 writes to no disk that is Outdated or only Consistent, but may leave it in the Primary's
//! generation. The other hosts mark what that disk misses. When two disks of one generation connect, DRBD clears
//! those marks and copies nothing. So that disk is invalidated first, which only its host can do,
//! or it gets the marked blocks without a reconnect.

use super::mismatch::HostReplica;
use crate::core::drbd::{Disk, Peer, PeerVolume, Replica, Role};
use crate::core::report::names::ResourceName;

/// The end of a link whose disk lacks writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behind {
    Here,
    There,
    /// Neither disk is good, and DRBD may take the worse one for newer. An `invalidate` would leave
    /// both Inconsistent.
    Unknown,
}

/// Which end would lack writes if the link to `peer` were only reconnected. `far` is what that
/// peer's host shows. A generation or marks that could not be seen rule nothing out.
pub(crate) fn behind_after_reconnect(
    near: HostReplica<'_>,
    peer: &Peer,
    far: Option<HostReplica<'_>>,
) -> Option<Behind> {
    let far_replica = far.map(|it| it.replica);
    if has_no_safe_source(near.replica, far_replica) {
        return Some(Behind::Unknown);
    }
    if has_hidden_gaps(near.replica, far_replica) {
        return Some(Behind::Here);
    }
    if far_replica.is_some_and(|it| has_hidden_gaps(it, Some(near.replica))) {
        return Some(Behind::There);
    }
    // Only the writes of a third host can pass one of two connected Secondaries by.
    if !near.configured.has_three_disks() {
        return None;
    }
    if far.is_some_and(|far| have_other_generations(near.replica, far.replica)) {
        return None;
    }
    let seen_from_far = far.and_then(|far| far.peer(near));
    if has_writes_for(near.replica, peer, seen_from_far) {
        return Some(Behind::There);
    }
    let is_behind = match far.zip(seen_from_far) {
        Some((far, us)) => has_writes_for(far.replica, us, Some(peer)),
        None => near.replica.role == Role::Secondary && near.replica.better_peer() == Some(peer),
    };
    is_behind.then_some(Behind::Here)
}

/// Whether the replica may be an end of a stuck resync, whose generation can spare a full resync.
pub(crate) fn needs_generation(replica: &Replica) -> bool {
    let mut volumes = replica.peers.iter().flat_map(|peer| &peer.volumes);
    let is_beginning = volumes.any(|it| it.replication.is_beginning());
    let may_be_far_end = replica.is_outdated() && replica.has_connected_peer();
    replica.peers.iter().any(Peer::is_named) && (is_beginning || may_be_far_end)
}

/// Whether the disk here misses writes, which DRBD forgets as soon as a link flaps, or has forgotten.
pub(crate) fn misses_writes(replica: &Replica) -> bool {
    replica.owes_full_resync || (replica.gets_no_writes() && replica.peer_is_primary())
}

/// Whether no good disk is in reach, and the generations do not prove which of these is better.
fn has_no_safe_source(one: &Replica, other: Option<&Replica>) -> bool {
    let has_no_good_disk = |replica: &Replica| {
        let mut old = replica
            .volumes
            .iter()
            .filter(|it| it.disk != Disk::UpToDate);
        old.any(|it| !replica.is_up_to_date_on_peer(it.number))
    };
    let is_in_doubt_beside = |other: &Replica| {
        let is_ordered = one.is_idle_and_older_than(other) || other.is_idle_and_older_than(one);
        has_no_good_disk(other) && have_other_generations(one, other) && !is_ordered
    };
    has_no_good_disk(one) && (one.owes_full_resync || other.is_some_and(is_in_doubt_beside))
}

/// Whether a disk lacks writes, and DRBD may not know that it is behind `other`. It takes the
/// Primary's generations without the data, so it even looks newer than one that has lost the Primary.
fn has_hidden_gaps(replica: &Replica, other: Option<&Replica>) -> bool {
    let mut peers = replica.connected_peers();
    let is_passed_over = peers.any(|it| replica.is_passed_over_by(it));
    let is_known_older = other.is_some_and(|it| replica.is_idle_and_older_than(it));
    replica.owes_full_resync || (is_passed_over && !is_known_older)
}

/// The empty files that tell of [`Replica::owes_full_resync`]. The second one is for when the first
/// cannot be written.
pub(crate) fn owed_resync_paths(name: &ResourceName) -> [String; 2] {
    [
        format!("/var/lib/xen-migrate/owed-resync-{name}"),
        format!("/run/xen-migrate/owed-resync-{name}"),
    ]
}

/// The peers that get none of this Primary's writes. DRBD may call them UpToDate at its demotion.
pub(crate) fn peers_passed_over(replica: &Replica) -> Vec<&Peer> {
    let is_only_writer = replica.role == Role::Primary && !replica.peer_is_primary();
    if !is_only_writer || !replica.is_up_to_date() {
        return Vec::new();
    }
    // DRBD 8 has no resync of only the marked blocks, and leaves no connected disk behind.
    let peers = replica.connected_peers().filter(|it| it.is_named());
    peers.filter(|it| it.is_passed_over()).collect()
}

/// Then DRBD keeps the marks, and copies those blocks by itself.
fn have_other_generations(one: &Replica, other: &Replica) -> bool {
    match (&one.data_generation, &other.data_generation) {
        (Some(one), Some(other)) => one.current.is_disjoint(&other.current),
        _ => false,
    }
}

/// Whether `source` has writes that `target` lacks, and `target` has none that `source` needs.
/// `seen_from_target` is the same link at its other end.
fn has_writes_for(source: &Replica, target: &Peer, seen_from_target: Option<&Peer>) -> bool {
    let is_in_use = source.role == Role::Primary || source.peer_is_primary();
    let has_no_marks_itself = seen_from_target.is_some_and(|it| it.out_of_sync_kib() == 0);
    let lacks_writes = |volume: &PeerVolume| {
        let is_marked = volume.out_of_sync_kib.is_some_and(|kib| kib > 0);
        match volume.disk {
            // The guest may write between this look and the reconnect.
            Disk::Outdated | Disk::Consistent => is_marked || is_in_use,
            Disk::UpToDate => is_marked && has_no_marks_itself,
            // DRBD keeps the marks for an Inconsistent disk.
            _ => false,
        }
    };
    source.is_up_to_date()
        && target.role == Role::Secondary
        && target.volumes.iter().any(lacks_writes)
}

#[cfg(test)]
#[path = "forgotten_writes_tests.rs"]
mod tests;
