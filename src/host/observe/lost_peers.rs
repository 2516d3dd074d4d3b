//! Reads the data generations by which hosts compare their replicas while DRBD cannot connect them.

use crate::core::drbd::Role;
use crate::core::drbd::generation::DataGeneration;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::DomuView;
use crate::drbd::get_gi;
use crate::host::observe::inspect::DrbdState;
use crate::system::Look;
use std::collections::BTreeMap;

impl DrbdState {
    /// Whether that host has a disk of the resource, and is not connected.
    pub(crate) fn is_cut_off_from(&self, name: &ResourceName, host: &HostName) -> bool {
        let absent = self.absent_links(name);
        absent.iter().any(|link| link.leads_only_to(host))
    }

    /// The generations of these resources. One that cannot be read or trusted is left out.
    pub(crate) fn generations(
        &self,
        system: &dyn Look,
        names: &[ResourceName],
    ) -> BTreeMap<ResourceName, DataGeneration> {
        let mut names = names.to_vec();
        names.retain(|name| self.has_trusted_uuids(name));
        // A permission rests on these, so nothing that was read earlier is used.
        self.metadata_of(&names).generations(system, &names)
    }

    /// The way to the UUIDs of these resources, which reads several with one call.
    pub(crate) fn metadata_of(&self, names: &[ResourceName]) -> get_gi::ReadAhead {
        let mut configs = self.conf.resources.clone();
        configs.retain(|it| names.len() > 1 && names.contains(&it.resource));
        get_gi::ReadAhead::of(&configs, &self.replicas)
    }

    /// Shows a host that DRBD has lost how old the idle replicas here are.
    pub(crate) fn add_generations_for_lost_peer(
        &self,
        system: &dyn Look,
        peer: &HostName,
        view: &mut DomuView,
    ) {
        let names = view.resources_where(|it| {
            it.replica.role == Role::Secondary && self.is_cut_off_from(&it.replica.resource, peer)
        });
        let mut generations = self.generations(system, &names);
        for resource in &mut view.replicas {
            if let Some(generation) = generations.remove(&resource.replica.resource) {
                resource.replica.data_generation = Some(generation);
            }
        }
    }
}
