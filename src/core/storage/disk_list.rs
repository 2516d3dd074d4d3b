//! Questions about all disks of a domU: which resources they need, and whether DRBD can tell where
//! the domU runs.

use crate::core::report::message::Message;
use crate::core::report::names::{ResourceName, unique};
use crate::core::storage::{DiskKind, DiskView};
use crate::msg;

/// The shared resources below these disks, each once.
pub fn shared_resources_of<'a>(
    disks: impl IntoIterator<Item = &'a DiskView>,
) -> Vec<&'a ResourceName> {
    let mut names = Vec::new();
    for disk in disks {
        if let DiskKind::Shared(stack) = disk.kind() {
            names.extend(&stack.resources);
        }
    }
    unique(names)
}

/// The resources of these disks: their own, and the shared ones below them.
pub(crate) fn all_resources_of(disks: &[DiskView]) -> Vec<&ResourceName> {
    let own = disks.iter().filter_map(|disk| disk.resource.as_ref());
    unique(own.chain(shared_resources_of(disks)))
}

/// The writable disks on DRBD, as pairs `(disk, is_first_disk)`. The first is assumed to belong to
/// this guest alone. Several guests may have a further one in common.
pub(crate) fn writable_drbd_disks(disks: &[DiskView]) -> impl Iterator<Item = (&DiskView, bool)> {
    let written = disks
        .iter()
        .filter(|disk| disk.is_writable_disk() && disk.is_on_drbd());
    written.enumerate().map(|(at, disk)| (disk, at == 0))
}

/// The writable disks on DRBD that `disks` has and `others` lacks, as when two configs of a domU
/// are compared. A disk whose path does not exist counts too, because it may be on DRBD.
pub(crate) fn writable_disks_only_in<'a>(
    disks: &'a [DiskView],
    others: &[DiskView],
) -> impl Iterator<Item = &'a DiskView> {
    disks.iter().filter(move |disk| {
        let mut written = others.iter().filter(|other| other.is_writable_disk());
        disk.is_writable_disk()
            && (disk.is_on_drbd() || disk.is_missing())
            && !written.any(|other| is_same_disk(disk, other))
    })
}

/// Whether the two have the same path, or are the same resource or the same part of one.
fn is_same_disk(one: &DiskView, other: &DiskView) -> bool {
    let stacks = one.stack.as_ref().zip(other.stack.as_ref());
    one.target == other.target
        || (one.resource.is_some() && one.resource == other.resource)
        || stacks.is_some_and(|(one, other)| one.extent == other.extent)
}

/// Whether the domU is on a shared resource, or may be, and writes to no resource of its own. Then
/// DRBD cannot tell where it is, nor keep it from starting twice.
pub(crate) fn is_shared_only(disks: &[DiskView]) -> bool {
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
/// domU.
///
/// A domU that writes to a shared resource needs that even if it also has a resource of its own.
/// Another host may run it from an older config without that resource, and DRBD's roles would not
/// show it.
pub(crate) fn start_needs_all_sharing_hosts(disks: &[DiskView]) -> bool {
    let written = disks.iter().filter(|disk| disk.is_writable_disk());
    is_shared_only(disks) || !shared_resources_of(written).is_empty()
}

/// Why this program does not manage a domU with these disks. `None` if it manages the domU.
pub(crate) fn why_unmanaged(disks: &[DiskView]) -> Option<Message> {
    if !all_resources_of(disks).is_empty() || is_shared_only(disks) {
        return None;
    }
    let stacked = disks.iter().find(|disk| disk.stack.is_some());
    Some(stacked.map_or_else(
        || msg!("no disk is on DRBD"),
        DiskView::why_unusable_elsewhere,
    ))
}
