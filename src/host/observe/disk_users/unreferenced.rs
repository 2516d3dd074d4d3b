//! Finds the logical volumes on a resource that no config or domain here uses. A failover warns of
//! them, because it cannot start the domUs that they may belong to.

use crate::core::report::names::ResourceName;
use crate::host::observe::block_layers;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use std::collections::HashSet;

impl HostState {
    /// The names of the logical volumes that are active on this resource, and that no config or
    /// domain here refers to.
    pub(crate) fn unreferenced_logical_volumes(
        &self,
        system: &dyn Look,
        resource: &ResourceName,
    ) -> Vec<String> {
        // An extent that contains the extent of a disk is referred to as well.
        let mut referenced = HashSet::new();
        for device in self.layers_of_all_disks(system) {
            let extent = device.extent(&self.drbd.conf.resources);
            referenced.insert(extent.name);
            referenced.extend(extent.within);
        }
        let mut unreferenced = Vec::new();
        for drbd_volume in self.drbd.configured_volumes(resource) {
            // The extent of a logical volume is named by its uuid.
            for (uuid, name) in block_layers::logical_volumes_on(system, drbd_volume.minor) {
                if !referenced.contains(&uuid) {
                    unreferenced.push(name);
                }
            }
        }
        unreferenced
    }
}
