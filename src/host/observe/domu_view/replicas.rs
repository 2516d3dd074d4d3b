//! Adds to a view what DRBD shows of the domU's disks, and which other domUs use them.
//!
//! A view keeps two lists of such users. `resources_used_by_others` is about the domU's own
//! resources, and `disk_users` about its volumes and images on shared resources.

use super::ViewPurpose;
use crate::core::host_facts::asked::IfRequested;
use crate::core::report::names::{DomuName, ResourceName, unique};
use crate::core::storage::own_resources_of;
use crate::core::view::{DomuView, ResourceView, domain_name_kind};
use crate::host::observe::generations;
use crate::host::observe::inspect::HostState;
use crate::host::observe::shared_resources::resources_below;
use crate::system::Look;

impl HostState {
    /// Adds the domU's replicas, and what else DRBD knows about them. `view` must have its
    /// disks and its config already.
    pub(super) fn add_drbd_facts(
        &self,
        system: &dyn Look,
        known_resources: &[ResourceName],
        purpose: ViewPurpose,
        view: &mut DomuView,
    ) {
        let is_arrival = purpose == ViewPurpose::Arrival;
        self.add_replicas(system, known_resources, view);
        self.add_other_replicas_of_config(view);
        let of_config = view.config_requirements().map_or(&[][..], |it| &it.disks);
        view.shared_replicas = self.shared_replicas(view.disks.iter().chain(of_config));
        if !is_arrival {
            view.disk_users = self.conflicting_disk_users(system, view);
        }
        self.add_guests_of_disconnected_resources(system, view);
        if is_arrival {
            return;
        }
        self.add_absent_hosts(system, view);
        // For many domUs, a caller that needs the data generations reads them all together.
        if !self.is_for_many_domus {
            self.drbd
                .add_generations(system, generations::replicas_of(view));
        }
    }

    /// Adds the replicas of the domU's resources: those of its disks, those whose options a
    /// migration has changed, and the `known_resources`.
    fn add_replicas(
        &self,
        system: &dyn Look,
        known_resources: &[ResourceName],
        view: &mut DomuView,
    ) {
        let entry = view.state_entry.iter();
        let with_changed_options = entry.flat_map(|entry| &entry.resources_to_restore);
        let of_disks = view.disks.iter().filter_map(|it| it.resource.as_ref());
        let names = unique(of_disks.chain(with_changed_options).chain(known_resources)).into_iter();
        let replicas = names.filter_map(|name| {
            let mut resource = self.drbd.resource_without_options(name)?;
            resource.owed_verify = self.drbd.owed_verify(system, name);
            self.drbd
                .add_options(system, &mut resource, self.drbd_options.get());
            Some(resource)
        });
        view.replicas = replicas.collect();
    }

    /// Adds the replicas that only the config names, because the running domain does not use them.
    fn add_other_replicas_of_config(&self, view: &mut DomuView) {
        let in_use = Vec::from_iter(view.resources().cloned());
        if let IfRequested::Known(Some(config)) = &mut view.config
            && let Some(requirements) = &mut config.requirements
        {
            let mut names = own_resources_of(&requirements.disks);
            names.retain(|name| !in_use.contains(name));
            let replica = |name| self.drbd.resource_without_options(name);
            requirements.other_replicas = names.into_iter().filter_map(replica).collect();
        }
    }

    /// For each resource of the domU that is disconnected, adds the domUs that run on top of it
    /// here. It may have a split brain, and the advice for that must spare all of them.
    fn add_guests_of_disconnected_resources(&self, system: &dyn Look, view: &mut DomuView) {
        // Besides a shared resource, one of the domU itself can have volumes or images of guests.
        let may_carry_guests = |name: &ResourceName| {
            view.shared_replica(name).is_some()
                || (view.replica(name).is_some() && self.has_guest_on_top(system, name))
        };
        let guests = self.guests_while_disconnected(system, may_carry_guests);
        view.guests_while_disconnected = guests;
    }

    /// Adds what this host knows about absent hosts: which of them count as dead, and which of them
    /// its disks are ahead of. That is for a peer which is still connected, so it only matters for
    /// a resource with at least three hosts.
    fn add_absent_hosts(&self, system: &dyn Look, view: &mut DomuView) {
        let with_thirds: Vec<ResourceName> = view
            .all_replicas()
            .filter(|resource| has_third_host(resource))
            .map(|resource| resource.replica.resource.clone())
            .collect();
        if with_thirds.is_empty() {
            return;
        }
        view.dead_hosts = self
            .drbd
            .valid_dead_declarations(system, |name| with_thirds.contains(name));
        for name in &with_thirds {
            for host in self.drbd.absent_hosts_left_behind(system, name) {
                view.ahead_of_absent_hosts.push((name.clone(), host));
            }
        }
    }

    /// The other domUs that have a domain here and use a resource of `replicas`, each with that
    /// resource.
    pub(super) fn other_users_of_resources(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        replicas: &[ResourceView],
    ) -> Vec<(ResourceName, DomuName)> {
        let mut users = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            let is_own_domain = domain_name_kind(domu, &domain.name).is_some();
            if is_own_domain {
                continue;
            }
            let Ok(user) = domain.name.parse::<DomuName>() else {
                continue;
            };
            // A disk either is a resource, or lies on top of some, as a logical volume does.
            for resource in unique([own_resources_of(disks), resources_below(disks)].concat()) {
                if replicas.iter().any(|r| r.replica.resource == *resource) {
                    users.push((resource.clone(), user.clone()));
                }
            }
        }
        users
    }
}

fn has_third_host(resource: &ResourceView) -> bool {
    resource.configured.peers.len() > 1
}
