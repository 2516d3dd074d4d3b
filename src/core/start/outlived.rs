//! Lets a domU start although a peer's disk has failed, if that disk provably has nothing newer
//! than the disk here.
//!
//! DRBD cannot compare its data with a disk that is not attached, so a failed disk could have the
//! newer data. It does not if the guest has *outlived* it: the guest ran here while the peer was
//! connected and had already lost its disk.
//!
//! When such a guest ends, `host/outlived_disks.rs` saves an [`OutlivedDisk`], with DRBD's bitmap
//! UUIDs for the peer. It passes the record to a later start only if DRBD still shows the same
//! UUIDs. A resync replaces them, so the record holds only for this one failure. It does not
//! outlast a boot, because the peer may have taken over while this host was down.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Peer, Replica, ResourceConfig, Role};
use crate::core::start::{StartFacts, absent};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::words::names::ResourceName;
use serde::{Deserialize, Serialize};

/// A resource whose guest has run on here after the peer's disk had failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlivedDisk {
    pub resource: ResourceName,
    /// The bitmap UUIDs for the peer, which identify the data generation of its failed disk.
    #[serde(rename = "left_in")]
    pub bitmap_uuids: BitmapUuids,
}

/// The peer, if it is a connected Secondary that has lost its disks, and the disks here are
/// UpToDate. `None` if there are several peers: the failed disk could then get newer data from a
/// third host, without this host seeing it.
pub(crate) fn peer_without_disk(replica: &Replica) -> Option<&Peer> {
    let [peer] = &replica.peers[..] else {
        return None;
    };
    // A `client` has no disk on purpose, and so has lost none.
    let has_lost_its_disks = peer.connection == Connection::Connected
        && peer.role == Role::Secondary
        && !peer.volumes.is_empty()
        && peer
            .volumes
            .iter()
            .all(|volume| volume.disk.is_lost() && !volume.client);
    (has_lost_its_disks && replica.is_up_to_date()).then_some(peer)
}

/// Whether the peer's failed disk counts as older than the disk here. That needs a record of it,
/// and the peer's word that it has not gone on without this host since.
pub(super) fn is_peer_disk_older(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> bool {
    let name = &replica.resource;
    let outlived = facts
        .outlived_peer_disks
        .iter()
        .find(|outlived| outlived.resource == *name);
    let (Some(outlived), Some(peer)) = (outlived, peer_without_disk(replica)) else {
        return false;
    };
    // The gate's preview has no answers yet. It assumes the best, so that the start goes on to ask
    // the peer. The gate then decides again, with the answer.
    if !facts.answers.were_asked {
        return true;
    }
    // While the link was cut, the peer's disk may have worked again and been used for a failover.
    // The peer would then have noted the data here as abandoned. Without its notes, that cannot be
    // ruled out.
    let there = absent::answer_of(facts, &DrbdLink::of(peer, Some(configured)));
    let Some(notes) = there.and_then(|snapshot| snapshot.notes.as_ref()) else {
        return false;
    };
    let has_abandoned_our_data = notes
        .abandoned
        .iter()
        .any(|old| old.resource == *name && old.uuids == outlived.bitmap_uuids);
    !has_abandoned_our_data
}
