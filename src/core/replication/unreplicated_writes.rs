//! When a replica refuses to be overwritten. DRBD ends a split brain by itself in two ways:
//!
//! * When two replicas connect, it overwrites the side without a quorum, or the side that an
//!   `after-sb` policy chooses. It calls the handler `initial-split-brain` first.
//! * DRBD 9 ignores a split brain with a Primary's neighbor, and connects the two. As soon as that
//!   neighbor has no Primary any more, it overwrites the other (`drbd_receiver.c`,
//!   `resolve_splitbrain_from_disk_states`). Only `before-resync-target` tells of that.
//!
//! A Primary begins a generation only with a quorum. So the writes of a crashed one, which were
//! never confirmed, make no split brain.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::policies::AFTER_SB;
use crate::core::drbd::{Disk, Peer, Replica, Replication, ResourceConfig, Role};
use crate::core::report::names::ResourceName;
use crate::core::view::ResourceView;

/// While this file exists, the operator has given up the writes of the replica on its host. Root's
/// own login can make it, and no migration key.
pub(crate) fn consent_path(name: &ResourceName) -> String {
    format!("/run/{CONSENT_PREFIX}{name}")
}

pub(crate) const CONSENT_PREFIX: &str = "xen-migrate-discard-";

/// Whether DRBD could choose a side with changes as the loser when it connects. Otherwise only a
/// person can, with `--discard-my-data`.
pub(crate) fn may_choose_a_loser(resource: &ResourceView) -> bool {
    resource.configured.quorum || AFTER_SB.iter().any(|it| can_discard(resource, it))
}

fn can_discard(resource: &ResourceView, option: &str) -> bool {
    let mut policies = resource.configured.policies().chain(&resource.policies);
    policies.any(|it| it.can_discard_changes(option))
}

/// Whether DRBD may discard changes of this replica in the split brain that it has just found.
/// `may_peer_be` is asked only if the other side's role matters.
pub(crate) fn is_at_risk(resource: &ResourceView, may_peer_be: impl Fn(Role) -> bool) -> bool {
    let replica = &resource.replica;
    let has_changes = resource.links().iter().any(|link| {
        let written = link.peer.and_then(|it| replica.kib_written_without(it));
        !link.is_diskless && written != Some(0)
    });
    if replica.role == Role::Primary || !has_changes || is_given_up(replica) {
        return false;
    }
    resource.configured.quorum
        || (can_discard(resource, AFTER_SB[0]) && may_peer_be(Role::Secondary))
        || (can_discard(resource, AFTER_SB[1]) && may_peer_be(Role::Primary))
}

/// It was invalidated, or another resync has begun to overwrite it.
pub(crate) fn is_given_up(replica: &Replica) -> bool {
    let mut volumes = replica.volumes.iter();
    volumes.all(|it| it.disk == Disk::Inconsistent || it.disk.is_lost())
}

/// Whether the peer is about to overwrite the disk here.
fn is_source(peer: &Peer) -> bool {
    let mut volumes = peer.volumes.iter();
    volumes.any(|it| it.replication == Replication::BitMapTarget)
}

fn is_idle_and_good(peer: &Peer) -> bool {
    let mut volumes = peer.volumes.iter();
    volumes.all(|it| it.replication.is_established() && it.disk == Disk::UpToDate)
}

/// Whether a replica that follows a Primary is about to get the data of a host that does not.
pub(crate) fn would_leave_its_primary(replica: &Replica) -> bool {
    let is_followed = |peer: &Peer| peer.role == Role::Primary && is_idle_and_good(peer);
    let is_other_side = |peer: &Peer| is_source(peer) && !DrbdLink::of(peer, None).is_up_to_date();
    !is_given_up(replica)
        && replica.peers.iter().any(is_followed)
        && replica.peers.iter().any(is_other_side)
}

/// The peers that are absent or have lost their disk, and may lack writes of this replica. Marks
/// alone may come from a crash or a verify.
fn absent_peers_with_marks(replica: &Replica) -> Vec<&Peer> {
    let mut absent = links(replica, None);
    absent.retain(|link| {
        (!link.is_connected() || link.has_lost_its_disk())
            && !link.is_diskless
            && !is_given_up(replica)
    });
    let peers = absent.iter().filter_map(|link| link.peer);
    peers.filter(|it| it.out_of_sync_kib() > 0).collect()
}

/// Whether the replica has written without the source of its resync, and without another host too.
/// `is_ahead_of` tells whether it has begun a generation without a peer.
pub(crate) fn has_lone_writes(replica: &Replica, is_ahead_of: impl Fn(&Peer) -> bool) -> bool {
    let mut sources = replica.peers.iter().filter(|it| is_source(it));
    absent_peers_with_marks(replica)
        .into_iter()
        .any(&is_ahead_of)
        && sources.any(is_ahead_of)
}

/// The peers that an unused side of a split brain has to leave if it is ahead of them. Its metadata
/// now has the other side's generations too, so DRBD may take a follower of that side for older.
pub(crate) fn thirds_to_leave(resource: &ResourceView) -> Vec<&Peer> {
    let replica = &resource.replica;
    if !may_join_a_third(&resource.configured)
        || replica.role != Role::Secondary
        || absent_peers_with_marks(replica).is_empty()
    {
        return Vec::new();
    }
    let mut thirds = resource.links();
    // A peer that gets a resync from here is not UpToDate.
    thirds.retain(|it| !it.is_diskless && (it.is_trying_to_connect() || it.is_up_to_date()));
    thirds.iter().filter_map(|link| link.peer).collect()
}

/// The connected peers with which a replica beside a Primary has a split brain if it is ahead of
/// them. DRBD 9 ignores one at an attach, and while the Primary has no disk, and calls no handler.
pub(crate) fn joined_rivals(replica: &Replica) -> Vec<&Peer> {
    if replica.role != Role::Secondary || !replica.peer_is_primary() || is_given_up(replica) {
        return Vec::new();
    }
    let is_rival = |peer: &&Peer| {
        is_idle_and_good(peer)
            && peer.out_of_sync_kib() > 0
            && (peer.role == Role::Primary || !replica.is_up_to_date())
    };
    replica.connected_peers().filter(is_rival).collect()
}

/// Whether a third replica can join one side of a split brain, and stay connected to it.
pub(crate) fn may_join_a_third(configured: &ResourceConfig) -> bool {
    configured.has_three_disks() && !configured.quorum
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{Connection, testing};

    /// A third replica that follows beta, and is about to get a resync from alpha.
    fn third(disk_of_alpha: Disk) -> Replica {
        let mut replica = testing::healthy("r0", "beta");
        let mut alpha = replica.peers[0].clone();
        alpha.name = "alpha".into();
        alpha.volumes[0].replication = Replication::BitMapTarget;
        alpha.volumes[0].disk = disk_of_alpha;
        replica.role = Role::Secondary;
        replica.volumes[0].disk = Disk::Outdated;
        replica.peers[0].role = Role::Primary;
        replica.peers.push(alpha);
        replica
    }

    #[test]
    fn a_follower_of_a_primary_takes_data_only_from_its_side() {
        assert!(would_leave_its_primary(&third(Disk::Outdated)));
        assert!(!would_leave_its_primary(&third(Disk::UpToDate)));

        let mut returning = third(Disk::Outdated);
        returning.peers[0].volumes[0].replication = Replication::BitMapTarget;
        assert!(!would_leave_its_primary(&returning));

        let mut invalidated = third(Disk::Outdated);
        invalidated.volumes[0].disk = Disk::Inconsistent;
        assert!(!would_leave_its_primary(&invalidated));
    }

    #[test]
    fn writes_are_lone_if_the_source_and_an_absent_peer_lack_them() {
        let mut replica = third(Disk::UpToDate);
        assert!(!has_lone_writes(&replica, |_| true));

        replica.peers[0].connection = Connection::StandAlone;
        replica.peers[0].volumes[0].out_of_sync_kib = Some(4);
        assert!(has_lone_writes(&replica, |_| true));
        assert!(!has_lone_writes(&replica, |it| it.name == "alpha"));
        assert!(!has_lone_writes(&replica, |it| it.name == "beta"));

        replica.peers[0].volumes[0].out_of_sync_kib = Some(0);
        assert!(!has_lone_writes(&replica, |_| true));
    }

    #[test]
    fn one_bad_volume_does_not_give_up_the_writes_on_another() {
        for bad in [Disk::Inconsistent, Disk::Diskless] {
            let mut replica = third(Disk::UpToDate);
            replica.peers[0].connection = Connection::StandAlone;
            replica.peers[0].volumes[0].out_of_sync_kib = Some(4);
            let mut second = replica.volumes[0].clone();
            (second.number, second.disk) = (1, bad.clone());
            replica.volumes.push(second);
            assert!(has_lone_writes(&replica, |_| true), "{bad:?}");
            assert!(!is_given_up(&replica), "{bad:?}");

            replica.volumes[0].disk = Disk::Inconsistent;
            assert!(!has_lone_writes(&replica, |_| true), "{bad:?}");
            assert!(is_given_up(&replica), "{bad:?}");
        }
    }
}
