//! The volumes and images of a domU on a shared resource. All domUs there have the same resource,
//! so only these tell whether a config has the right disks.

use crate::core::storage::{DiskKind, DiskView};
use serde::{Deserialize, Serialize};

/// A disk on a shared resource to which a domU writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedVolume {
    pub path: String,
    /// What tells the volume apart whatever its path is. See
    /// [`crate::core::storage::DiskStack::identity`].
    pub identity: String,
}

/// Those of the disks that are writable and on a shared resource.
pub(crate) fn written_shared_volumes(disks: &[DiskView]) -> Vec<SharedVolume> {
    let mut volumes = Vec::new();
    for disk in disks.iter().filter(|disk| disk.is_writable_disk()) {
        if let DiskKind::Shared(stack) = disk.kind() {
            volumes.push(SharedVolume {
                path: disk.target.clone(),
                identity: stack.identity.clone(),
            });
        }
    }
    volumes
}

/// The first of the volumes that the others lack. The same path or the same identity is enough for
/// a match: two hosts may have different paths for a volume, and moving it changes its identity.
pub(crate) fn first_not_in<'a>(
    volumes: &'a [SharedVolume],
    others: &[SharedVolume],
) -> Option<&'a SharedVolume> {
    volumes.iter().find(|volume| {
        let mut others = others.iter();
        !others.any(|other| other.path == volume.path || other.identity == volume.identity)
    })
}
