//! The data generations by which DRBD tells which of two disks is newer.
//!
//! DRBD names each generation of a volume's data by a UUID. When a host goes on writing without a
//! peer, it makes a new *current* UUID, and keeps the former one as the *bitmap* UUID for that
//! peer. So a disk whose bitmap UUID is the current UUID of another disk has continued from it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The lowest bit of a UUID. It holds the role, and is ignored when generations are compared.
pub(crate) const ROLE_BIT: u64 = 1;

/// The UUID of all new metadata (`UUID_JUST_CREATED`).
pub(crate) const JUST_CREATED: u64 = 4;

/// What the metadata of one volume has about one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeUuids {
    pub current: u64,
    /// 0 if there is none.
    pub bitmap: u64,
}

/// The generation of a replica's data, over all its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataGeneration {
    /// The current UUID of each volume.
    pub current: BTreeSet<u64>,
    /// The bitmap UUIDs: for each absent peer, the last generation that it shared with this disk.
    #[serde(rename = "earlier")]
    pub bitmap_uuids: BTreeSet<u64>,
}

impl DataGeneration {
    pub(crate) fn of(volumes: &[VolumeUuids]) -> DataGeneration {
        let mut current = BTreeSet::new();
        let mut bitmap_uuids = BTreeSet::new();
        for volume in volumes {
            current.insert(volume.current & !ROLE_BIT);
            bitmap_uuids.insert(volume.bitmap & !ROLE_BIT);
        }
        bitmap_uuids.remove(&0);
        DataGeneration {
            current,
            bitmap_uuids,
        }
    }

    /// Whether this generation is known to have come after `other`. DRBD's history UUIDs are not
    /// used, because they can mislead: after a cut between two Primaries, a third host has the
    /// newer generation in its history.
    pub(crate) fn is_newer_than(&self, other: &DataGeneration) -> bool {
        self.descends_from(other) && !other.descends_from(self)
    }

    /// Whether the two have a generation in common. Only then does a bitmap tell how they differ.
    /// New metadata has no data to compare.
    pub(crate) fn is_related_to(&self, other: &DataGeneration) -> bool {
        let known = |it: &DataGeneration| {
            let mut uuids = &it.current | &it.bitmap_uuids;
            uuids.remove(&JUST_CREATED);
            uuids
        };
        let (ours, theirs) = (known(self), known(other));
        ours.is_empty() || theirs.is_empty() || !ours.is_disjoint(&theirs)
    }

    /// Whether each current UUID of `other` is a current or a bitmap UUID here.
    fn descends_from(&self, other: &DataGeneration) -> bool {
        other
            .current
            .difference(&self.current)
            .all(|uuid| self.bitmap_uuids.contains(uuid))
    }
}
