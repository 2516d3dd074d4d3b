//! What lies below a disk, and what follows from that: its [`DiskKind`].
//!
//! A domU that has a DRBD resource of its own is wherever that resource is Primary. Many domUs can
//! also share one resource, as logical volumes or as images on a cluster file system. That is
//! Primary on two hosts all the time, so its roles tell nothing about them, and this program never
//! changes its role or its options.
//!
//! This file describes a single disk. `disk_list.rs` has the questions about all disks of a domU,
//! and `wording.rs` the messages and advice.

mod disk;
mod disk_list;
mod extent;
pub(crate) mod extent_runs;
pub(crate) mod image_format;
mod layers;
pub(crate) mod lvm;
pub(crate) mod lvm_archive;
mod mapping;
pub(crate) mod superblock;
pub mod volumes;
mod wording;

pub use disk::{DiskView, Promoter, own_resources_of};
pub use disk_list::shared_resources_of;
pub(crate) use disk_list::{
    all_resources_of, is_shared_only, start_needs_all_sharing_hosts, why_unmanaged,
    writable_disks_only_in, writable_drbd_disks,
};
pub use extent::{DiskExtent, DiskUse, DiskUser};
pub(crate) use layers::{Layer, LayerKind};
pub use mapping::MappingFault;
pub(crate) use mapping::{LogicalVolume, VolumeArea};
pub(crate) use wording::own_resource_advice;

use crate::core::report::names::ResourceName;
use serde::{Deserialize, Serialize};

/// How a disk is related to DRBD.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskKind<'a> {
    /// The disk is a DRBD device itself: a resource of the domU's own.
    OwnResource(&'a ResourceName),
    /// On top of DRBD, and two hosts can have it ready at the same time.
    Shared(&'a DiskStack),
    /// On top of DRBD, and usable on one host at a time.
    OneHostAtATime(&'a DiskStack, &'a SingleHostReason),
    NotOnDrbd,
}

/// The way from a disk down to DRBD, as the kernel of one host shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStack {
    /// The DRBD resources at the bottom.
    pub resources: Vec<ResourceName>,
    /// A text that is equal on two hosts if the data is the same, whatever it is called. It
    /// describes the layers from the top down, and its first word stands for the top layer.
    pub identity: String,
    /// The part of those resources that the disk takes up.
    #[serde(default)]
    pub extent: DiskExtent,
    /// The size of a volume. A host that has missed an `lvextend` still shows the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sectors: Option<u64>,
    /// `None`: two hosts can use the disk at the same time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusive: Option<SingleHostReason>,
}

/// Why only one host at a time can use a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "by", rename_all = "snake_case")]
pub enum SingleHostReason {
    /// A file system that only one host can have mounted.
    FileSystem { name: String },
    /// A pool of LVM, whose state is kept in the memory of one host.
    LvmPool,
    /// A device such as md or bcache.
    Device { name: String },
    /// A part of the disk lies on a device that is not DRBD.
    PartlyOutside,
    /// drbd.conf has no `allow-two-primaries`.
    OnePrimary,
    /// A reason that a later version has sent.
    #[serde(other)]
    Unknown,
}

/// What a host has under the path of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskAtPath {
    pub exists: bool,
    /// `None`: the disk does not lie on DRBD.
    pub stack: Option<DiskStack>,
    /// The disk has the signature of Linux's swap space, so a guest that boots needs nothing that
    /// is on it.
    pub is_swap: bool,
    /// The disk is a file on a network file system.
    pub is_on_network: bool,
    /// The uuid of the logical volume, if the disk is one.
    pub lvm_uuid: Option<String>,
    /// What was found wrong when the mapping of its volumes was compared with LVM's metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mapping_fault: Option<MappingFault>,
}

impl DiskAtPath {
    /// Whether the disk is the same logical volume as the top of `stack`, which another host shows.
    /// The layers below the volume may differ between the two hosts.
    pub(crate) fn is_volume_of(&self, stack: &DiskStack) -> bool {
        self.lvm_uuid.as_deref() == Some(stack.top_layer_id())
    }
}

impl DiskStack {
    pub(crate) fn has_logical_volume(&self) -> bool {
        self.identity.contains(layers::LVM_UUID_PREFIX)
    }

    /// The uuid of a logical volume, or else the kind of the top layer.
    pub(crate) fn top_layer_id(&self) -> &str {
        self.identity.split(' ').next().unwrap_or_default()
    }
}

impl DiskView {
    pub(crate) fn kind(&self) -> DiskKind<'_> {
        match (&self.resource, &self.stack) {
            (Some(name), _) => DiskKind::OwnResource(name),
            (None, Some(stack)) => match &stack.exclusive {
                Some(why) => DiskKind::OneHostAtATime(stack, why),
                None => DiskKind::Shared(stack),
            },
            (None, None) => DiskKind::NotOnDrbd,
        }
    }

    pub(crate) fn is_on_drbd(&self) -> bool {
        self.kind() != DiskKind::NotOnDrbd
    }

    /// Whether the guest writes to this disk, and no other host can use what it has written.
    pub(crate) fn is_local(&self) -> bool {
        let is_elsewhere_too =
            matches!(self.kind(), DiskKind::OwnResource(_) | DiskKind::Shared(_));
        !is_elsewhere_too && self.is_writable_disk()
    }

    /// Whether its path does not exist, but may appear once one of the shared resources in
    /// `may_be_on` is ready. An absent disk without any such resource is not *missing*.
    pub(crate) fn is_missing(&self) -> bool {
        !self.may_be_on.is_empty()
    }

    /// Whether the guest can write to it: it is writable, and not a CD drive.
    pub(crate) fn is_writable_disk(&self) -> bool {
        self.writable && !self.cdrom
    }
}
