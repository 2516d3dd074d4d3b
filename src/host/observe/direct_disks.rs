//! Recognises a disk that names a DRBD device of a shared resource directly, such as its second
//! volume, or the whole of it for a rescue system. Such a disk looks as if the domU had the
//! resource to itself. But other domUs lie on top of it, so its role and its options must stay as
//! they are.

use crate::core::domu_config::DrbdUse;
use crate::core::names::ResourceName;
use crate::core::storage::{DiskExtent, DiskStack, ExclusiveReason};
use crate::core::xen::DomainDisk;
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::system::System;
use std::collections::BTreeSet;

impl HostState {
    /// For a disk that is a DRBD device of the resource `name`: its stack, which describes the way
    /// from a disk down to DRBD, if that resource is shared. It is shared if drbd.conf allows two
    /// Primaries and a domU has a volume or an image on it. `None` otherwise, or if the device
    /// cannot be examined.
    pub(super) fn stack_if_part_of_shared_resource(
        &self,
        system: &dyn System,
        disk: &DomainDisk,
        name: &ResourceName,
    ) -> Option<DiskStack> {
        let file = self
            .drbd
            .configured_resource(name)
            .filter(|file| file.options.two_primaries)?;
        // The kernel is asked first, so that a domU with a resource of its own does not have to
        // wait until all configs are read.
        let mut volumes = file.volumes.iter();
        let has_something_on_top =
            volumes.any(|volume| block_layers::has_active_volume_or_mount(system, volume.minor));
        if !has_something_on_top || !self.resources_with_guests_on_top(system).contains(name) {
            return None;
        }
        if !disk.has_block_drbd() {
            let device = self.layers_below_path(system, &disk.target).ok()?;
            return device.stack(&self.drbd.conf.resources);
        }
        // A disk for `block-drbd` names a resource instead of a path, so its stack is built here.
        // Without a volume number, it is the first volume.
        let number = match disk.drbd_use() {
            Ok(DrbdUse::ResourceVolume(_, number)) => number,
            _ => file.volumes.first()?.number,
        };
        let extent = DiskExtent::of_volume(name, number);
        Some(DiskStack {
            resources: vec![name.clone()],
            identity: extent.name.clone(),
            extent,
            sectors: None,
            // `block-drbd` promotes and demotes, and refuses a second Primary. So only one host at
            // a time can use the disk.
            exclusive: Some(ExclusiveReason::Device {
                name: "block-drbd".to_string(),
            }),
        })
    }

    /// The resources on which a config or a domain here has a volume or an image. What Dom0 has
    /// mounted or activated for itself does not count.
    fn resources_with_guests_on_top(&self, system: &dyn System) -> &BTreeSet<ResourceName> {
        self.with_guests_on_top.get_or_init(|| {
            let configured = &self.drbd.conf.resources;
            let mut names = BTreeSet::new();
            for top in self.layers_of_all_disks(system) {
                let is_drbd_device = top.resource(configured).is_some();
                if !is_drbd_device && let Some(stack) = top.stack(configured) {
                    names.extend(stack.resources);
                }
            }
            names
        })
    }
}
