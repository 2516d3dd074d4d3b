//! One disk of a domU, as a host shows it.

use super::DiskStack;
use crate::core::report::names::{ResourceName, unique};
use serde::{Deserialize, Serialize};

/// One disk of a domU, and what lies below it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskView {
    /// The disk's name in the guest, such as `xvda`.
    pub vdev: String,
    /// A device, a file or a resource, as the config has it.
    pub target: String,
    /// The DRBD resource that the disk itself is. `None`: it is no DRBD device, though it may lie
    /// on one. [`DiskView::kind`] tells these cases apart, so decisions go by that.
    pub resource: Option<ResourceName>,
    /// The layers down to DRBD, for a disk that does not name a DRBD device but leads to one, such
    /// as a logical volume on top of DRBD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<DiskStack>,
    /// If its path does not exist: the shared resources on which it may appear once they are ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_be_on: Vec<ResourceName>,
    pub promoter: Promoter,
    pub writable: bool,
    pub cdrom: bool,
}

/// What promotes a resource when a domU starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Promoter {
    /// The hotplug script `block-drbd`.
    #[serde(rename = "script")]
    HotplugScript,
    /// DRBD 9 itself, when the device is opened (`auto-promote`).
    #[serde(rename = "opening")]
    AutoPromote,
    /// Neither of them, so this program must do it.
    Nobody,
}

/// The resources of these disks, each once, in their order.
pub fn own_resources_of<'a>(
    disks: impl IntoIterator<Item = &'a DiskView>,
) -> Vec<&'a ResourceName> {
    unique(disks.into_iter().filter_map(|disk| disk.resource.as_ref()))
}
