//! Lets a domU start although a peer's disk has failed, if that disk provably has nothing newer
//! than the disk here.
//!
//! DRBD compares nothing with a disk that is not attached, so its data may be newer. But if a guest
//! has run here while that peer was connected and had lost its disk already, the data here is the
//! one in service. That is noted when the guest ends, with the bitmap UUIDs for the peer, which a
//! resync replaces. The note does not outlast a boot: the peer may have taken over while this host
//! was down.

use crate::core::dead_host::BitmapUuids;
use crate::core::drbd::{Connection, Peer, Replica, ResourceConfig, Role};
use crate::core::fleet::DrbdLink;
use crate::core::names::ResourceName;
use crate::core::start::{StartFacts, absent};
use serde::{Deserialize, Serialize};

/// A resource whose guest has run on here after the peer's disk had failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlivedDisk {
    pub resource: ResourceName,
    /// The bitmap UUIDs for the peer, which identify the data generation of its failed disk.
    #[serde(rename = "left_in")]
    pub bitmap_uuids: BitmapUuids,
}

/// The only peer, if it is a connected Secondary without its disks, and those here are UpToDate.
/// Through a third host, a disk could catch up unseen.
pub(crate) fn peer_without_disk(replica: &Replica) -> Option<&Peer> {
    let [peer] = &replica.peers[..] else {
        return None;
    };
    let has_lost_its_disks = peer.connection == Connection::Connected
        && peer.role == Role::Secondary
        && !peer.volumes.is_empty()
        && peer
            .volumes
            .iter()
            .all(|volume| volume.disk.is_lost() && !volume.client);
    (has_lost_its_disks && replica.is_up_to_date()).then_some(peer)
}

/// Whether the peer's failed disk is known to be older. Behind a cut link it may have worked again
/// for a time, so the peer has to answer that no failover has gone on from it.
pub(super) fn is_peer_disk_older(
    facts: &StartFacts<'_>,
    replica: &Replica,
    file: &ResourceConfig,
) -> bool {
    let name = &replica.resource;
    let noted = facts
        .outlived_peer_disks
        .iter()
        .find(|outlived| outlived.resource == *name);
    let (Some(noted), Some(peer)) = (noted, peer_without_disk(replica)) else {
        return false;
    };
    // The first decision only finds out whether it is worth asking the peer.
    if !facts.answers.were_asked {
        return true;
    }
    let there = absent::answer_of(facts, &DrbdLink::of(peer, Some(file)));
    let Some(notes) = there.and_then(|snapshot| snapshot.notes.as_ref()) else {
        return false;
    };
    let mut abandoned = notes.abandoned.iter();
    !abandoned.any(|old| old.resource == *name && old.uuids == noted.bitmap_uuids)
}
