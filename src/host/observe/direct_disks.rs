//! Recognises a disk that is directly a DRBD device of a shared resource.
//!
//! Usually a disk that is a DRBD device has the resource to itself, and the disks on a shared
//! resource are logical volumes or images on top of it. But a domU may also be given a device of a
//! shared resource: its second DRBD volume, say, or the whole of it for a rescue system. That looks
//! like a resource of its own. Yet other domUs lie on it, so its role and its options must stay as
//! they are.

use crate::core::domu_config::DrbdUse;
use crate::core::drbd::ResourceConfig;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::DomainDisk;
use crate::core::storage::{DiskExtent, DiskStack, SingleHostReason};
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use std::collections::BTreeSet;

impl HostState {
    /// The stack of `disk`, which is a DRBD device of the resource `name`. A stack describes the
    /// way from a disk down to DRBD, and makes the disk count as lying on the resource.
    ///
    /// `None` if the resource is not shared, or the device cannot be examined.
    pub(super) fn stack_if_part_of_shared_resource(
        &self,
        system: &dyn Look,
        disk: &DomainDisk,
        name: &ResourceName,
    ) -> Option<DiskStack> {
        let configured = self.drbd.configured_resource(name)?;
        if !self.is_shared_by_guests(system, configured) {
            return None;
        }
        if disk.has_block_drbd() {
            return stack_of_block_drbd_disk(disk, configured);
        }
        let device = self.layers_below_path(system, &disk.target).ok()?;
        device.stack(&self.drbd.conf.resources)
    }

    /// Whether drbd.conf allows two Primaries for the resource, and some domU has a logical volume
    /// or an image on it.
    fn is_shared_by_guests(&self, system: &dyn Look, configured: &ResourceConfig) -> bool {
        if !configured.options.two_primaries {
            return false;
        }
        // The kernel is asked first whether anything at all lies on the resource. So a domU with a
        // resource of its own does not have to wait until all configs are read.
        let name = &configured.resource;
        let mut minors = configured.volumes.iter().map(|volume| volume.minor);
        minors.any(|minor| block_layers::has_active_volume_or_mount(system, minor))
            && self.resources_with_guests_on_top(system).contains(name)
    }

    /// The resources on which a config or a domain here has a logical volume or an image. What Dom0
    /// has mounted or activated for itself does not count. They are looked up only once.
    fn resources_with_guests_on_top(&self, system: &dyn Look) -> &BTreeSet<ResourceName> {
        self.lazy.with_guests_on_top.get_or_init(|| {
            let configured = &self.drbd.conf.resources;
            let mut names = BTreeSet::new();
            for top_layer in self.layers_of_all_disks(system) {
                // A disk that is itself a DRBD device does not lie on top of one.
                let is_drbd_device = top_layer.resource(configured).is_some();
                if !is_drbd_device && let Some(stack) = top_layer.stack(configured) {
                    names.extend(stack.resources);
                }
            }
            names
        })
    }
}

/// The stack of a disk that uses the hotplug script `block-drbd`. Such a disk names a resource
/// instead of a path, so there is no device from which the stack could be read.
fn stack_of_block_drbd_disk(disk: &DomainDisk, configured: &ResourceConfig) -> Option<DiskStack> {
    let name = &configured.resource;
    // A disk that gives no volume number means the first DRBD volume.
    let number = match disk.drbd_use() {
        Ok(DrbdUse::ResourceVolume(_, number)) => number,
        _ => configured.volumes.first()?.number,
    };
    // The part of the resource that the disk takes up. Its name is the same on every host, which is
    // what `identity` has to be.
    let extent = DiskExtent::of_volume(name, number);
    Some(DiskStack {
        resources: vec![name.clone()],
        identity: extent.name.clone(),
        extent,
        // No device has been examined, so the size is not known.
        sectors: None,
        // `block-drbd` promotes and demotes, and refuses a second Primary. So only one host at a
        // time can use the disk.
        exclusive: Some(SingleHostReason::Device {
            name: "block-drbd".to_string(),
        }),
    })
}
