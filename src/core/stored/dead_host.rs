//! An operator's declaration that a host is dead, and what shows that it is still true.
//!
//! Starts do not wait for a host that was declared dead. That is only safe while the host has not
//! been back, and DRBD's metadata shows whether it has:
//!
//! 1. A disk that goes on without a peer begins a new data generation. DRBD records the last
//!    generation that both had in its metadata, as the *bitmap UUID* for that peer.
//! 2. That UUID survives reboots and power failures. The resync at the next connection replaces it,
//!    whether or not any program is watching.
//! 3. So the declaration is saved with the bitmap UUIDs ([`DeadHost`]), and counts for a disk only
//!    while that disk still has the same ones ([`DiskDeclaration`]). A disk that was added later
//!    has no saved UUIDs, so it needs a failover of its own.
//!
//! With three or more disks, a resync between two survivors can change these UUIDs too, although
//! the dead host has stayed away. [`crate::core::stored::absence`] deals with that.
//!
//! A disk that has not begun a generation of its own proves nothing: the peer can connect, take the
//! guest and be cut off again without a trace in the metadata here.

use crate::core::drbd::generation::{DataGeneration, JUST_CREATED, ROLE_BIT, VolumeUuids};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A host that an operator has declared dead, by a failover on this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadHost {
    pub host: HostName,
    pub since: Moment,
    #[serde(rename = "by")]
    pub declared_by: String,
    pub reason: String,
    /// The disks for which the host was declared dead, with their UUIDs at that time.
    pub disks: BTreeMap<ResourceName, BitmapUuids>,
    /// The domUs for which the host was declared dead. On a shared resource the declaration counts
    /// for no others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domus: Vec<DomuName>,
    /// If the host had called this one dead before: the serial of the record that told so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overruled_record: Option<u32>,
}

/// For each volume of a resource, the last data generation that an absent peer has of it.
///
/// DRBD keeps the role in the lowest bit of a UUID. That `ROLE_BIT` is cleared in these, and in
/// every UUID that is compared with them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BitmapUuids(pub(super) Vec<u64>);

impl BitmapUuids {
    /// What a peer would have of these volumes if it were lost now.
    pub(crate) fn of_current(volumes: &[VolumeUuids]) -> BitmapUuids {
        BitmapUuids(volumes.iter().map(|it| it.current & !ROLE_BIT).collect())
    }

    /// Whether any volume of a disk with this generation has the data that the peer was left with.
    pub(crate) fn is_current_in(&self, generation: &DataGeneration) -> bool {
        self.0.iter().any(|it| generation.current.contains(it))
    }

    /// Whether a disk with this generation has gone on from these without a peer.
    pub(crate) fn is_bitmap_in(&self, generation: &DataGeneration) -> bool {
        self.0.iter().all(|it| generation.bitmap_uuids.contains(it))
    }

    /// Whether the two name the same generation of any volume.
    pub(crate) fn overlaps(&self, other: &BitmapUuids) -> bool {
        self.0.iter().any(|it| other.0.contains(it))
    }

    /// The bitmap UUIDs of these volumes. `None` unless every volume is ahead of the peer, which
    /// means that it has begun a generation that the peer lacks.
    pub fn if_ahead_of_peer(volumes: &[VolumeUuids]) -> Option<BitmapUuids> {
        let mut uuids = Vec::new();
        for volume in volumes {
            let bitmap = volume.bitmap & !ROLE_BIT;
            let names_no_generation = bitmap <= JUST_CREATED;
            // DRBD 9 sets the bitmap UUID to the current one for a peer that gets the same data by
            // way of another host.
            let peer_has_same_data = bitmap == volume.current & !ROLE_BIT;
            if names_no_generation || peer_has_same_data {
                return None;
            }
            uuids.push(bitmap);
        }
        (!uuids.is_empty()).then_some(BitmapUuids(uuids))
    }
}

/// The declaration about one host for one disk, and the metadata of that disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskDeclaration {
    pub resource: ResourceName,
    pub host: HostName,
    /// The UUIDs when the host was declared dead.
    pub uuids_at_declaration: BitmapUuids,
    /// The UUIDs now. `None`: the disk is not ahead of that host, or its metadata could not be
    /// read.
    pub uuids_now: Option<BitmapUuids>,
}

impl DiskDeclaration {
    /// Checks that the declaration still counts for this disk. The error says why it does not.
    pub fn check_still_counts(&self) -> Result<(), Message> {
        if self.uuids_now.as_ref() == Some(&self.uuids_at_declaration) {
            return Ok(());
        }
        Err(msg!(
            "{} was called dead, but DRBD {} may have been connected to it since",
            self.host,
            self.resource
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uuids(volumes: &[(u64, u64)]) -> Option<BitmapUuids> {
        let volume = |&(current, bitmap)| VolumeUuids { current, bitmap };
        BitmapUuids::if_ahead_of_peer(&volumes.iter().map(volume).collect::<Vec<_>>())
    }

    fn counts(now: &[(u64, u64)]) -> bool {
        let peer = DiskDeclaration {
            resource: "r0".parse().unwrap(),
            host: "beta".parse().unwrap(),
            uuids_at_declaration: uuids(&[(0x21, 0x11), (0x41, 0x30)]).unwrap(),
            uuids_now: uuids(now),
        };
        peer.check_still_counts().is_ok()
    }

    #[test]
    fn roles_and_later_generations_here_change_nothing() {
        assert!(counts(&[(0x20, 0x10), (0x40, 0x31)]));
        assert!(counts(&[(0x50, 0x11), (0x60, 0x30)]));
    }

    #[test]
    fn a_resync_of_any_volume_ends_the_word() {
        assert!(!counts(&[(0x20, 0x11), (0x40, 0)]));
        assert!(!counts(&[(0x20, 0x11), (0x60, 0x40)]));
        assert!(!counts(&[(0x20, 0x11)]));
        assert!(!counts(&[]));
    }

    #[test]
    fn a_disk_that_is_not_ahead_proves_nothing() {
        for volume in [(0x20, 0), (0x20, 1), (0x20, JUST_CREATED), (0x21, 0x20)] {
            assert_eq!(uuids(&[volume]), None, "{volume:?}");
        }
    }
}
