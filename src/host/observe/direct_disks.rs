//! Disks that name a DRBD device of a shared resource: its second volume, or the whole of it for a
//! rescue system. The resource is not theirs, so its role and its options must stay as they are.

use crate::core::domu_config::DrbdUse;
use crate::core::names::ResourceName;
use crate::core::storage::{DiskExtent, Exclusive, Stack};
use crate::core::xen::DomainDisk;
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::system::System;
use std::collections::BTreeSet;

impl HostState {
    /// The stack of a disk that is a device of this resource. `None`: no other domU lies on top of
    /// the resource.
    pub(super) fn part_of_shared(
        &self,
        system: &dyn System,
        disk: &DomainDisk,
        name: &ResourceName,
    ) -> Option<Stack> {
        let file = self
            .drbd
            .file(name)
            .filter(|file| file.options.two_primaries)?;
        // The kernel is asked first, so that a domU with a resource of its own does not have to
        // wait until all configs are read.
        let mut volumes = file.volumes.iter();
        if !volumes.any(|volume| block_layers::is_built_on(system, volume.minor))
            || !self.resources_with_guests_on_top(system).contains(name)
        {
            return None;
        }
        if !disk.has_block_drbd() {
            let device = self.below(system, &disk.target).ok()?;
            return device.stack(&self.drbd.files.resources);
        }
        let number = match disk.drbd_use() {
            Ok(DrbdUse::ResourceVolume(_, number)) => number,
            _ => file.volumes.first()?.number,
        };
        let extent = DiskExtent::of_volume(name, number);
        Some(Stack {
            resources: vec![name.clone()],
            identity: extent.name.clone(),
            extent,
            sectors: None,
            // `block-drbd` promotes and demotes, and refuses a second Primary. So only one host at
            // a time can use the disk.
            exclusive: Some(Exclusive::Device {
                name: "block-drbd".to_string(),
            }),
        })
    }

    /// The resources on which a config or a domain here has a volume or an image. What Dom0 has
    /// mounted or activated for itself does not count.
    fn resources_with_guests_on_top(&self, system: &dyn System) -> &BTreeSet<ResourceName> {
        self.with_guests_on_top.get_or_init(|| {
            let configured = &self.drbd.files.resources;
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
