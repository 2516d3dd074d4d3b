//! Tells what belongs in an inventory that is limited to some domUs.
//!
//! `scope.domus` has those domUs, each with the resources that the asking host knows of it. If it
//! is empty, the inventory is for all domUs.

use crate::core::inventory::{ConfigSummary, Inventory, InventoryScope, domu_of};
use crate::core::report::names::{DomuName, ResourceName};
use crate::host::observe::inspect::HostState;
use std::collections::HashSet;

/// Tells which domUs, domains and resources belong in the inventory for a scope.
pub(super) struct ScopeFilter<'a> {
    scope: &'a InventoryScope,
    /// The domUs that are included although the scope does not name them: see [`users_of_disks`].
    users_of_disks: Vec<DomuName>,
    /// The resources of the included domUs: those in their configs, and those the asker knows.
    resources: HashSet<ResourceName>,
}

impl<'a> ScopeFilter<'a> {
    pub(super) fn new(
        host_state: &HostState,
        all_configs: &[ConfigSummary],
        scope: &'a InventoryScope,
    ) -> Self {
        let known_to_asker = scope.domus.iter().flat_map(|(_, resources)| resources);
        let mut filter = ScopeFilter {
            scope,
            users_of_disks: users_of_disks(host_state, all_configs, scope),
            resources: known_to_asker.cloned().collect(),
        };
        for config in all_configs {
            if filter.has_domu(&config.domu) {
                filter.resources.extend(config.all_resources().cloned());
            }
        }
        filter
    }

    pub(super) fn has_domu(&self, domu: &DomuName) -> bool {
        self.scope.includes(domu) || self.users_of_disks.contains(domu)
    }

    /// Takes out what belongs to other domUs.
    pub(super) fn apply_to(&self, all: &mut Inventory) {
        // A domain is called `(null)` while it is created or destroyed, so it may be of any domU.
        all.domains.retain(|domain| {
            domain.name == "(null)" || domu_of(&domain.name).is_some_and(|it| self.has_domu(&it))
        });
        all.state_entries.retain(|entry| self.has_domu(&entry.domu));
        all.table_entries.retain(|entry| self.has_domu(&entry.domu));
        all.marks.retain(|domu, _| self.has_domu(domu));
        all.taken_over.retain(|domu, _| self.has_domu(domu));
        all.last_seen_elsewhere.retain(|domu| self.has_domu(domu));
        for list in all.received_lists.values_mut() {
            list.domus.retain(|domu, _| self.has_domu(domu));
        }
        all.replicas.retain(|it| self.has_resource(&it.resource));
        all.configured.retain(|it| self.has_resource(&it.resource));
        all.last_primaries.retain(|name, _| self.has_resource(name));
        all.last_replicated
            .retain(|name, _| self.has_resource(name));
        all.peers_not_shown_by_kernel
            .retain(|(name, _)| self.has_resource(name));
    }

    pub(super) fn has_resource(&self, name: &ResourceName) -> bool {
        let is_for_all_domus = self.scope.domus.is_empty();
        is_for_all_domus || self.resources.contains(name)
    }
}

/// The domUs outside the scope that run here on the disks of a domU in it, as after a domU was
/// renamed. Without them, the disks would seem to be Primary for no reason.
fn users_of_disks(
    host_state: &HostState,
    configs: &[ConfigSummary],
    scope: &InventoryScope,
) -> Vec<DomuName> {
    // No domU is outside a scope of all domUs. An inventory for `check` (`scope.health`) keeps to
    // the domUs that are checked, and has a view of each.
    if scope.domus.is_empty() || scope.includes_health {
        return Vec::new();
    }
    let (asked, others): (Vec<_>, Vec<_>) = configs.iter().partition(|it| scope.includes(&it.domu));
    let disks: HashSet<&ResourceName> = asked.iter().flat_map(|config| &config.resources).collect();
    others
        .into_iter()
        .filter(|config| config.resources.iter().any(|name| disks.contains(name)))
        .filter(|config| host_state.has_domain(&config.domu))
        .map(|config| config.domu.clone())
        .collect()
}
