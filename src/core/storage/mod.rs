//! What lies below a disk, and what follows from that: its [`DiskKind`].
//!
//! A domU that has a DRBD resource of its own is wherever that resource is Primary. Many domUs can
//! also share one resource, as logical volumes or as images on a cluster file system. That is
//! Primary on two hosts all the time, so its roles tell nothing about them, and this program never
//! changes its role or its options.

mod extent;
mod layers;
mod mapping;
pub(crate) mod shared;

pub use extent::{DiskExtent, DiskUse, DiskUser};
pub(crate) use layers::{Layer, LayerKind};
pub use mapping::MappingFault;
pub(crate) use mapping::{LogicalVolume, VolumeArea};

use crate::core::advice::Advice;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, join, unique};
use crate::core::snapshot::DiskSnapshot;
use crate::msg;
use serde::{Deserialize, Serialize};

/// How a disk is related to DRBD.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskKind<'a> {
    /// The disk is a DRBD device itself: a resource of the domU's own.
    OwnResource(&'a ResourceName),
    /// On top of DRBD, and two hosts can have it ready at the same time.
    Shared(&'a DiskStack),
    /// On top of DRBD, and usable on one host at a time.
    OneHostAtATime(&'a DiskStack, &'a ExclusiveReason),
    NotOnDrbd,
}

/// The way from a disk down to DRBD, as the kernel of one host shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStack {
    pub resources: Vec<ResourceName>,
    /// A text that is equal on two hosts if the data is the same, whatever it is called. It
    /// describes the layers from the top down, and its first word stands for the top layer.
    pub identity: String,
    #[serde(default)]
    pub extent: DiskExtent,
    /// The size of a volume. A host that has missed an `lvextend` still shows the old one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sectors: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusive: Option<ExclusiveReason>,
}

/// Why only one host at a time can use a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "by", rename_all = "snake_case")]
pub enum ExclusiveReason {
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
    pub stack: Option<DiskStack>,
    /// The disk has the signature of Linux's swap space, so a guest that boots needs nothing that
    /// is on it.
    pub is_swap: bool,
    /// The disk is a file that another machine serves.
    pub is_on_network: bool,
    pub lvm_uuid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mapping_fault: Option<MappingFault>,
}

impl DiskAtPath {
    /// Whether the disk is the logical volume at the top of this stack, whatever lies below it
    /// there.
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

impl DiskSnapshot {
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

    /// Whether its path does not exist, and may appear once a shared resource is ready.
    pub(crate) fn is_missing(&self) -> bool {
        !self.may_be_on.is_empty()
    }

    /// Whether the guest can write to it: it is writable, and not a CD drive.
    pub(crate) fn is_writable_disk(&self) -> bool {
        self.writable && !self.cdrom
    }

    /// Says why no other host can use this local disk.
    pub(crate) fn why_local(&self) -> Message {
        let (vdev, target) = (&self.vdev, &self.target);
        match self.kind() {
            DiskKind::OneHostAtATime(stack, why) => msg!(
                "disk {} ({}) is on DRBD {}, but usable on one host at a time ({})",
                vdev,
                target,
                join(&stack.resources, ", "),
                why.describe()
            ),
            _ => msg!("disk {} ({}) is not on DRBD", vdev, target),
        }
    }

    /// The problem of a disk that is shared here, but usable by one host only on `host`.
    pub(crate) fn exclusive_use_problem(
        &self,
        host: &HostName,
        why: &ExclusiveReason,
    ) -> (Message, Advice) {
        let what = msg!(
            "on {}, {} is usable on one host at a time ({})",
            host,
            self.target,
            why.describe()
        );
        let wait = msg!("If it has a snapshot there, wait until that is gone.");
        (what, Advice::Do(wait))
    }

    /// The advice for a disk that is there, and has missed an `lvextend` on another host.
    pub(crate) fn how_to_refresh(&self) -> Advice {
        match self.volume_path() {
            Some(path) => Advice::Fix(format!("lvchange --refresh {path}")),
            None => Advice::Do(msg!("Run lvchange --refresh on it.")),
        }
    }

    /// The disk's path, if that may be a logical volume and is one word to a shell.
    fn volume_path(&self) -> Option<&str> {
        let path = self.target.as_str();
        (path.starts_with("/dev/") && mapping::is_shell_safe(path)).then_some(path)
    }

    /// The advice that makes the disk appear on a host whose resource is Primary. Without `host`,
    /// the advice names none.
    pub(crate) fn how_to_activate(&self, host: Option<&HostName>) -> Advice {
        let path = &self.target;
        match host {
            _ if self.volume_path().is_some() => {
                let command = format!("lvchange -ay {path}");
                // A thin pool or a snapshot that is active on two hosts destroys itself.
                let is_plain = msg!("it is a logical volume, not thin and without a snapshot");
                let advice = Advice::If(is_plain, command);
                match host {
                    Some(host) => advice.on(host),
                    None => advice,
                }
            }
            Some(host) => Advice::Do(msg!("Mount the file system with {} on {}.", path, host)),
            None => Advice::Do(msg!("Mount the file system with {}.", path)),
        }
    }
}

impl ExclusiveReason {
    pub(crate) fn describe(&self) -> Message {
        match self {
            ExclusiveReason::FileSystem { name } | ExclusiveReason::Device { name } => {
                Message::plain(name)
            }
            ExclusiveReason::LvmPool => msg!("an LVM snapshot, thin pool, cache or mirror"),
            ExclusiveReason::PartlyOutside => msg!("a part of it is on another disk"),
            ExclusiveReason::OnePrimary => msg!("one Primary"),
            ExclusiveReason::Unknown => msg!("unknown"),
        }
    }
}

/// The shared resources below these disks, each once.
pub fn shared_resources_of<'a>(
    disks: impl IntoIterator<Item = &'a DiskSnapshot>,
) -> Vec<&'a ResourceName> {
    let mut names = Vec::new();
    for disk in disks {
        if let DiskKind::Shared(stack) = disk.kind() {
            names.extend(&stack.resources);
        }
    }
    unique(names)
}

/// The writable disks on DRBD, each with whether it is the first of them. The first is assumed to
/// belong to this guest alone. Several guests may have a further one in common.
pub(crate) fn writable_drbd_disks(
    disks: &[DiskSnapshot],
) -> impl Iterator<Item = (&DiskSnapshot, bool)> {
    let written = disks
        .iter()
        .filter(|disk| disk.is_writable_disk() && disk.is_on_drbd());
    written.enumerate().map(|(at, disk)| (disk, at == 0))
}

/// The writable disks on DRBD among `disks` that `others` does not write to under any name. A disk
/// whose path does not exist counts too, because it may be on DRBD. It is compared by its path
/// alone.
pub(crate) fn writable_disks_only_in<'a>(
    disks: &'a [DiskSnapshot],
    others: &[DiskSnapshot],
) -> impl Iterator<Item = &'a DiskSnapshot> {
    let is_same = |one: &DiskSnapshot, other: &DiskSnapshot| {
        let stacks = one.stack.as_ref().zip(other.stack.as_ref());
        one.target == other.target
            || (one.resource.is_some() && one.resource == other.resource)
            || stacks.is_some_and(|(one, other)| one.extent == other.extent)
    };
    disks.iter().filter(move |disk| {
        let mut written = others.iter().filter(|other| other.is_writable_disk());
        disk.is_writable_disk()
            && (disk.is_on_drbd() || disk.is_missing())
            && !written.any(|other| is_same(disk, other))
    })
}

/// The resources of these disks: their own, and the shared ones below them.
pub(crate) fn all_resources_of(disks: &[DiskSnapshot]) -> Vec<&ResourceName> {
    let own = disks.iter().filter_map(|disk| disk.resource.as_ref());
    unique(own.chain(shared_resources_of(disks)))
}

/// Whether the domU is on a shared resource, or may be, and writes to no resource of its own. Then
/// DRBD cannot tell where it is, nor keep it from starting twice.
pub(crate) fn is_shared_only(disks: &[DiskSnapshot]) -> bool {
    let mut has_shared = false;
    for disk in disks {
        match disk.kind() {
            DiskKind::OwnResource(_) if disk.writable => return false,
            DiskKind::Shared(_) => has_shared = true,
            _ => has_shared |= disk.is_missing(),
        }
    }
    has_shared
}

/// Whether a start needs every host of the domU's shared resources to say that it does not have the
/// domU. A further resource of its own does not replace that: the domU may run there from an older
/// config without that resource.
pub(crate) fn start_needs_all_sharing_hosts(disks: &[DiskSnapshot]) -> bool {
    let written = disks.iter().filter(|disk| disk.is_writable_disk());
    is_shared_only(disks) || !shared_resources_of(written).is_empty()
}

/// Why this program does not manage a domU with these disks. `None` if it manages the domU.
pub(crate) fn why_unmanaged(disks: &[DiskSnapshot]) -> Option<Message> {
    if !all_resources_of(disks).is_empty() || is_shared_only(disks) {
        return None;
    }
    let stacked = disks.iter().find(|disk| disk.stack.is_some());
    Some(stacked.map_or_else(|| msg!("no disk is on DRBD"), DiskSnapshot::why_local))
}

/// The advice for a disk that only one host can use.
pub(crate) fn own_resource_advice() -> Advice {
    Advice::Do(msg!(
        "See \"Give a guest its own resource\" in docs/shared-storage.md."
    ))
}
