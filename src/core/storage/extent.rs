//! Which part of a DRBD device a disk takes up, and whether two guests would write to the same
//! blocks.
//!
//! An *extent* is such a part: a whole DRBD device, a logical volume on it, a partition of that,
//! and so on. Two guests must never write to extents of which one lies within the other. They may
//! write to the very same extent, as for a cluster file system. But a guest's *first disk*, the
//! first one on DRBD that it writes to, is assumed to belong to it alone.

use super::writable_drbd_disks;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::storage::DiskView;
use serde::{Deserialize, Serialize};

/// The part of a DRBD device that a disk uses, or the whole device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskExtent {
    /// Extents are compared by this name. It is the same on every host, and does not change when an
    /// LVM snapshot is taken of a logical volume.
    pub name: String,
    /// The names of all extents that it is a part of, down to the DRBD devices.
    pub within: Vec<String>,
}

impl DiskExtent {
    /// A whole DRBD device.
    pub(crate) fn of_volume(resource: &ResourceName, number: u32) -> DiskExtent {
        DiskExtent {
            name: format!("drbd {resource}/{number}"),
            within: Vec::new(),
        }
    }

    /// An extent that lies on the `lower` ones.
    pub(super) fn on_top_of(name: String, lower: Vec<DiskExtent>) -> DiskExtent {
        let mut within = Vec::new();
        for extent in lower {
            within.push(extent.name);
            within.extend(extent.within);
        }
        within.sort_unstable();
        within.dedup();
        DiskExtent { name, within }
    }

    /// Whether one of the two extents lies within the other.
    fn is_nested_with(&self, other: &DiskExtent) -> bool {
        self.within.contains(&other.name) || other.within.contains(&self.name)
    }
}

/// A domU that writes to a disk, or is about to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUser {
    pub domu: DomuName,
    pub extent: DiskExtent,
    /// This is the domU's first disk, which no other guest may write to.
    #[serde(rename = "is_first")]
    pub is_first_disk: bool,
    /// The disk is a DRBD resource of its own, as opposed to a part of a shared resource.
    #[serde(default, rename = "is_own")]
    pub is_own_resource: bool,
    #[serde(default, rename = "how")]
    pub usage: DiskUse,
}

/// How far a domU is in using a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskUse {
    /// The guest reboots, or is being handed over. The disk is that of its config.
    BetweenDomains,
    /// A process has its lock, and may be starting it.
    Locked,
    /// The guest runs. A missing or unknown value counts as this, too.
    #[default]
    #[serde(other)]
    Running,
}

impl DiskUser {
    /// Which of another guest's `disks` that guest must not write to while this domU uses its
    /// extent. Of several, the earliest is returned.
    pub(crate) fn find_blocked_disk<'d>(&self, disks: &'d [DiskView]) -> Option<&'d DiskView> {
        for (disk, is_first) in writable_drbd_disks(disks) {
            if let Some(stack) = &disk.stack
                && self.blocks_writing_to(&stack.extent, is_first)
            {
                return Some(disk);
            }
        }
        None
    }

    /// Whether two running domUs write to the same blocks by mistake, which `status` reports. This
    /// is more lenient than [`Self::blocks_writing_to`], which prevents a second writer beforehand:
    /// the very same disk is reported only if both domUs have it as their first disk.
    pub(crate) fn collides_with(&self, other: &DiskUser) -> bool {
        // A resource of their own that two domUs both use is reported as another problem.
        let are_own_resources = self.is_own_resource && other.is_own_resource;
        if self.domu == other.domu || are_own_resources {
            return false;
        }
        if self.extent.name == other.extent.name {
            return self.is_first_disk && other.is_first_disk;
        }
        self.extent.is_nested_with(&other.extent)
    }

    /// Whether this use keeps another guest from writing to `other`. `is_first`: that is the other
    /// guest's first disk. Two guests may have a disk in common on purpose, but only the very same
    /// one, and only if it is the first of neither.
    pub(crate) fn blocks_writing_to(&self, other: &DiskExtent, is_first: bool) -> bool {
        let used = &self.extent;
        if used.name == other.name {
            return self.is_first_disk || is_first;
        }
        used.is_nested_with(other)
    }
}
