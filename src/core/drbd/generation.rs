//! The data generations by which DRBD tells which of two disks is newer.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The lowest bit of a UUID. It holds the role, and is ignored when generations are compared.
pub(crate) const ROLE_BIT: u64 = 1;

/// What the metadata of one volume has about one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VolumeUuids {
    pub current: u64,
    pub bitmap: u64,
}

/// The generation of a replica's data, over all its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataGeneration {
    pub current: BTreeSet<u64>,
    /// The bitmap UUIDs: for each absent peer, the last generation that it shared with this disk.
    #[serde(rename = "earlier")]
    pub bitmap_uuids: BTreeSet<u64>,
}

impl DataGeneration {
    pub(crate) fn of(volumes: &[VolumeUuids]) -> DataGeneration {
        let mut current = BTreeSet::new();
        let mut earlier = BTreeSet::new();
        for volume in volumes {
            current.insert(volume.current & !ROLE_BIT);
            earlier.insert(volume.bitmap & !ROLE_BIT);
        }
        earlier.remove(&0);
        DataGeneration {
            current,
            bitmap_uuids: earlier,
        }
    }

    /// Whether this generation is known to have come after `other`. The history UUIDs do not tell:
    /// after a cut between two Primaries, a third host has the newer generation in its history.
    pub(crate) fn is_newer_than(&self, other: &DataGeneration) -> bool {
        self.descends_from(other) && !other.descends_from(self)
    }

    fn descends_from(&self, other: &DataGeneration) -> bool {
        other
            .current
            .difference(&self.current)
            .all(|uuid| self.bitmap_uuids.contains(uuid))
    }
}
