//! Finds the problems of *stray* replicas: those on this host that belong to no listed domU, and
//! so are in no view. Mostly this host is only a standby for their domUs.

use super::LocalStatus;
use crate::core::drbd::{Replica, Role};
use crate::core::fleet::diagnosis::failed_disk_problem;
use crate::core::inventory::HostProblem;
use crate::core::migration::split_brain::{self, ResourceProblem};
use crate::core::replication::shared::{SharedSide, SharedSplitBrain};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};
use crate::host::observe::inspect::HostState;
use crate::system::System;
use std::collections::HashSet;

impl LocalStatus {
    /// The problems of the stray replicas that are StandAlone, and of those that are still Primary
    /// although their domU has gone, and no process is working on it.
    pub(crate) fn stray_replica_problems(&self, system: &dyn System) -> Vec<ResourceProblem> {
        let stray = self.stray_replicas();
        let mut problems = self.standalone_problems(system, &stray);
        let primary = stray.iter().copied().filter(|it| it.role == Role::Primary);
        for (name, domu) in owners(system, &self.host_state, primary) {
            if !self.fleet.here.busy_domus.contains(&domu) {
                let file = self.host_state.drbd.configured_resource(&name);
                problems.push(split_brain::unused_primary_problem(&name, &domu, file));
            }
        }
        problems
    }

    /// The problems of those `stray` replicas that are StandAlone, as after a split brain. A
    /// shared resource gets other advice than that of one domU, because each host may have the
    /// newest data of some of its guests.
    fn standalone_problems(&self, system: &dyn System, stray: &[&Replica]) -> Vec<ResourceProblem> {
        let HostState { host, drbd, .. } = &self.host_state;
        let standalone = stray.iter().copied().filter(|it| it.is_standalone());
        let owned_by_domus = owners(system, &self.host_state, standalone.clone());
        let mut found = Vec::new();
        for resource in
            standalone.filter_map(|replica| drbd.replica_with_options(system, &replica.resource))
        {
            let name = &resource.replica.resource;
            // A resource that allows two Primaries and that no domU owns may be shared, even if no
            // volume on it is active here.
            let owner = owned_by_domus.iter().find(|(owned, _)| owned == name);
            let may_be_shared = resource.configured.options.two_primaries && owner.is_none();
            if may_be_shared || self.host_state.has_guest_on_top(system, name) {
                found.extend(self.shared_split_brain_problem(system, &resource));
            } else {
                let domu = owner.map(|(_, domu)| domu);
                let problem = split_brain::standalone_replica_problem(&resource, host, domu);
                found.extend(problem);
            }
        }
        found
    }

    /// The split brain of a shared resource, as far as this host alone shows it. `None` if the
    /// sides may well join again.
    fn shared_split_brain_problem(
        &self,
        system: &dyn System,
        resource: &ResourceView,
    ) -> Option<ResourceProblem> {
        let name = &resource.replica.resource;
        // The advice must spare the guests that run on the resource here.
        let guests = self
            .host_state
            .guests_while_disconnected(system, |other| other == name);
        let side = SharedSide {
            host: &self.host_state.host,
            replica: &resource.replica,
            file: Some(&resource.configured),
            guests: guests.get(name).map(Vec::as_slice),
        };
        SharedSplitBrain::between(name, &[side]).map(ResourceProblem::from)
    }

    /// The problems of the stray replicas that have lost their disk.
    pub(super) fn failed_disk_problems(&self) -> Vec<HostProblem> {
        let stray = self.stray_replicas().into_iter();
        stray.filter_map(|it| self.failed_disk(it)).collect()
    }

    fn failed_disk(&self, replica: &Replica) -> Option<HostProblem> {
        let drbd = &self.host_state.drbd;
        failed_disk_problem(replica, drbd.configured_resource(&replica.resource)?)
    }

    /// The peers and disks that the stray replicas miss.
    pub(crate) fn stray_gaps(&self, reported: &[HostName]) -> Vec<Note> {
        let listed = self.listed_resources();
        self.fleet
            .gaps_here(reported, |name| !listed.contains(name))
    }

    /// The peers and disks that any replica here misses.
    pub(crate) fn all_gaps(&self) -> Vec<Note> {
        let mut gaps = self.fleet.gaps_here(&[], |_| true);
        for replica in &self.host_state.drbd.replicas {
            let failed = self.failed_disk(replica);
            let see = OwnCommand::StatusOfFleet.as_see();
            gaps.extend(failed.map(|problem| Note::new(problem.what, [see])));
        }
        gaps
    }

    fn stray_replicas(&self) -> Vec<&Replica> {
        let listed = self.listed_resources();
        let replicas = self.host_state.drbd.replicas.iter();
        Vec::from_iter(replicas.filter(|replica| !listed.contains(&replica.resource)))
    }

    fn listed_resources(&self) -> HashSet<&ResourceName> {
        let views = &self.fleet.here.views;
        let listed = views.iter().flat_map(DomuView::all_replicas);
        let mut listed: HashSet<_> = listed.map(|resource| &resource.replica.resource).collect();
        // These have a problem of their own.
        listed.extend(self.old_copies.iter().map(|it| &it.resource));
        listed
    }
}

/// Pairs the resources of these replicas with the domUs whose configs have them as their own.
/// Reading the configs takes time, so without any replica they are not read.
pub(super) fn owners<'a>(
    system: &dyn System,
    host_state: &HostState,
    replicas: impl Iterator<Item = &'a Replica>,
) -> Vec<(ResourceName, DomuName)> {
    let names: HashSet<&ResourceName> = replicas.map(|replica| &replica.resource).collect();
    if names.is_empty() {
        return Vec::new();
    }
    let mut owners = host_state.resource_owners(system);
    owners.retain(|(name, _)| names.contains(name));
    owners
}
