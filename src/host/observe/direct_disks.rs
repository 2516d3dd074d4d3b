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
    /// The stack of a disk that is a device of this resource. `None`: no other domU lies on top of
    /// the resource.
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
        if !volumes.any(|volume| block_layers::has_active_volume_or_mount(system, volume.minor))
            || !self.resources_with_guests_on_top(system).contains(name)
        {
            return None;
        }
        if !disk.has_block_drbd() {
            let device = self.layers_below_path(system, &disk.target).ok()?;
            return device.stack(&self.drbd.conf.resources);
        }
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
                if top.resource(configured).is_none()
                    && let Some(stack) = top.stack(configured)
                {
                    names.extend(stack.resources);
                }
            }
            names
        })
    }
}
