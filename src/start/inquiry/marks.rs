//! Learns from the other hosts of a `stop` or `start` that this host has missed, and saves the
//! *mark* that records it.
//!
//! Each answer about a domU brings that host's mark along. For the domUs that this host does not
//! start at boot, [`PeerQuery::learn_missed_marks`] asks just for that.

use super::{PeerQuery, log_error};
use crate::core::lifecycle::events::PlacementWrite;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::storage::{all_resources_of, own_resources_of};
use crate::core::view::{DomuView, ResourceView};
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::placement;
use crate::host::store::autostart_files::PlannedStart;

impl PeerQuery<'_> {
    /// Fetches and saves the marks that this host has missed, for the domUs that it does not start
    /// at boot but might start in a failover. `planned` are those that it starts at boot.
    ///
    /// It asks about a domU that is off here, which may have been started since, and about one with
    /// a disk that no host uses, which may have been turned off.
    pub(crate) fn learn_missed_marks(&mut self, planned: &[&PlannedStart]) {
        let (system, host_state) = (self.system, self.host_state);
        let starts_at_boot = |domu: &DomuName| planned.iter().any(|start| start.domu == *domu);
        let marks = placement::marks(system);
        let is_other_off = marks
            .iter()
            .any(|(domu, mark)| mark.off && !starts_at_boot(domu));
        // Usually there is no such domU. That can be seen without reading any config.
        if !has_other_unused_resource(host_state, planned) && !is_other_off {
            return;
        }
        let owners = host_state.resource_owners(system);
        let mut domus = Vec::new();
        for (name, domu) in &owners {
            let is_off = marks.get(domu).is_some_and(|mark| mark.off);
            if !starts_at_boot(domu) && (is_off || is_unused(host_state, name)) {
                domus.push((domu, vec![name]));
            }
        }
        // `owners` has a domU's resources in a row. The domU is asked about once, with the first.
        domus.dedup_by_key(|(domu, _)| *domu);
        self.ask_hosts(inventory::peers(host_state), &domus, &[]);
    }

    /// Saves the mark in another host's view, if drbd.conf gives that host one of the resources
    /// that `domus` has for the domU. A host without its disks must not turn a domU off or on, nor
    /// may the mark of another guest of that name.
    pub(super) fn save_trusted_mark(
        &self,
        there: &DomuView,
        domus: &[(&DomuName, Vec<&ResourceName>)],
    ) {
        let (system, host_state) = (self.system, self.host_state);
        let Some(mark) = there.mark() else { return };
        let of_domu = domus.iter().filter(|(domu, _)| **domu == there.domu);
        let has_a_disk = of_domu
            .flat_map(|(_, resources)| resources)
            .filter_map(|name| host_state.drbd.configured_resource(name))
            .any(|resource| resource.has_host(&there.host));
        let resources_there = all_resources_of(there.disks.iter().as_slice());
        let is_of_namesake = host_state.has_own_namesake(system, &there.domu, &resources_there);
        if has_a_disk && !is_of_namesake {
            let write = PlacementWrite::Mark(mark.clone());
            let saved = placement::save_here(system, &there.domu, &write);
            log_error(system, &there.domu, saved);
        }
    }
}

/// Whether no host uses the resource.
fn is_unused(host_state: &HostState, name: &ResourceName) -> bool {
    let resource = host_state.drbd.resource_without_options(name);
    resource
        .as_ref()
        .is_some_and(ResourceView::is_secondary_everywhere)
}

/// Whether there is an unused resource that belongs to none of the `planned` starts.
fn has_other_unused_resource(host_state: &HostState, planned: &[&PlannedStart]) -> bool {
    let planned_resources: Vec<_> = planned
        .iter()
        .flat_map(|start| own_resources_of(&start.disks))
        .collect();
    let replicas = host_state.drbd.replicas.iter();
    replicas
        .map(|replica| &replica.resource)
        .any(|name| !planned_resources.contains(&name) && is_unused(host_state, name))
}
