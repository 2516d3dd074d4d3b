//! Makes the inventory with which this host answers a command that asks several hosts.

use super::domus::default_listed_domus;
use super::{LocalStatus, full_view, inspect_when_settled};
use crate::core::drbd::Replica;
use crate::core::inventory::{HostProblem, Inventory, InventoryScope, ProblemKind};
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing};
use crate::core::report::xen::Toolstack;
use crate::core::view::DomuView;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::observe::inventory::take_inventory;
use crate::host::observe::{cluster_status, details, generations};
use crate::host::remember::inspect_host;
use crate::host::store::{notifier, record, resyncs};
use crate::msg;
use crate::peer::{PeerError, RemoteHost, ssh};
use crate::system::System;
use std::collections::HashMap;

/// The answer of this host to a peer's `status --fleet`, `where`, `failover` or `check`.
pub(crate) fn inventory_for_peer(
    context: Context<'_>,
    scope: &InventoryScope,
    peer: &HostName,
) -> Result<Inventory, InspectError> {
    if !scope.includes_health {
        return full_inventory(context, scope);
    }
    // The health needs the domUs' block devices, and `full_inventory` leaves those out.
    let host_state = inspect_host(context)?;
    resyncs::record_progress(context.system, &host_state.drbd.replicas);
    // This comes first, because the peer compares its clock with the time of the inventory.
    let mut way_back_error = None;
    if scope.includes_health {
        way_back_error = why_asker_is_unreachable(context.system, &host_state, peer);
    }
    let mut inventory = take_inventory(context.system, &host_state, scope, Some(peer), |_| true)?;
    if let Some(health) = &mut inventory.health
        && let Some(error) = way_back_error
    {
        health.reverse_ssh_error = Some(error.reason());
        health.reverse_ssh_got_no_answer = error.is_transient();
    }
    Ok(inventory)
}

/// What a failover here plans with. It is built like the answer to a failover elsewhere, but guests
/// are down meanwhile, so nothing is inspected that only `status` would print.
pub(crate) fn inventory_for_failover(
    context: Context<'_>,
    host_state: &HostState,
) -> Result<Inventory, InspectError> {
    let all_domus = InventoryScope::default();
    let status = LocalStatus::for_answer(context, host_state.clone(), Vec::new(), &all_domus)?;
    let mut inventory = status.fleet.here;
    own_inventory::add_failover_refusals(context.system, host_state, &mut inventory);
    Ok(inventory)
}

/// The inventory with what `status` and `failover` need besides: problems, the views of unusual
/// domUs, and what this host could start.
pub(crate) fn full_inventory(
    context: Context<'_>,
    scope: &InventoryScope,
) -> Result<Inventory, InspectError> {
    full_inventory_after(context, scope, |_| {})
}

/// The same, with a `first_step` that is taken before the domUs are inspected one by one.
pub(in crate::fleet) fn full_inventory_after(
    context: Context<'_>,
    scope: &InventoryScope,
    first_step: impl Fn(&HostState),
) -> Result<Inventory, InspectError> {
    let mut status = inspect_when_settled(context, |host_state| {
        first_step(&host_state);
        let host_state = host_state.prefetch_for_many_domus(context.system);
        let listed = default_listed_domus(context, &host_state);
        LocalStatus::for_answer(context, host_state, listed, scope)
    })?;
    let views = status.views_worth_sending();

    // What concerns the host as a whole is left out if only some domUs are asked for.
    let mut problems = if scope.domus.is_empty() {
        status.add_unmanaged_domains(context.system);
        status.host_problems(context.system)
    } else {
        let is_wanted = |domu: &_| scope.includes(domu);
        let host_state = &status.host_state;
        host_state.rival_config_problems(context.system, is_wanted)
    };

    // What a failover to this host needs to know: what fits here, and what the gate would refuse.
    status.add_capacity(context.system);
    status.add_start_refusals(context.system);
    let mut inventory = status.fleet.here;
    own_inventory::add_failover_refusals(context.system, &status.host_state, &mut inventory);

    // The `Fleet` has added the resources that are down, but an inventory is sent without them.
    inventory.replicas.retain(Replica::is_up);
    inventory.views = views;
    let host_state = &status.host_state;
    generations::add_to_inventory(context.system, &host_state.drbd, &mut inventory);
    problems.extend(unread_generation_problems(host_state, &inventory.replicas));
    let is_of_all_domus = scope.domus.is_empty();
    if is_of_all_domus {
        host_state.add_overview(context.system, inventory.capacity.get_or_insert_default());
        inventory.cluster =
            cluster_status::report(context.system, &host_state.host, &host_state.drbd);
    }
    Ok(Inventory {
        problems,
        notifier: notifier::read_if_active(context.system).filter(|_| is_of_all_domus),
        ..inventory
    })
}

impl LocalStatus {
    /// Inspects the `listed` domUs, and those of which any start has to hear.
    fn for_answer(
        context: Context<'_>,
        host_state: HostState,
        mut listed: Vec<DomuName>,
        scope: &InventoryScope,
    ) -> Result<LocalStatus, InspectError> {
        // A standby does not list a domU, but a start elsewhere has to hear that its record is lost.
        if record::read(context.system).is_err() {
            let owners = host_state.resource_owners(context.system).into_iter();
            add_missing(&mut listed, Vec::from_iter(owners.map(|(_, domu)| domu)));
        }
        listed.retain(|domu| scope.includes(domu));
        let mut status = LocalStatus::without_views(context, host_state, listed, scope)?;
        // The inventory is usable without the view of a domU.
        let _ = status.add_views(context.system);
        Ok(status)
    }

    /// Adds the gate's answer for each domU of the boot folder that may be down. Only all hosts
    /// together show that such a domU is wanted, so this one need not list it.
    fn add_start_refusals(&mut self, system: &dyn System) {
        let (host_state, here) = (&self.host_state, &mut self.fleet.here);
        let Some(capacity) = &mut here.capacity else {
            return;
        };
        let is_used_elsewhere = |name: &ResourceName| {
            let replica = host_state.drbd.kernel_replica(name);
            replica.is_some_and(Replica::peer_is_primary)
        };
        for config in here.configs.iter().filter(|it| it.is_for_boot()) {
            let domu = &config.domu;
            if !host_state.has_domain(domu)
                && !config.resources.iter().any(is_used_elsewhere)
                && let Some(needs) = capacity.configs.get_mut(domu)
            {
                let listed = here.views.iter().find(|it| it.domu == *domu).cloned();
                let view = listed.or_else(|| full_view(system, host_state, domu).ok());
                needs.start_refusal = view.and_then(|it| it.start_refusal);
            }
        }
    }

    /// The views that are worth sending, because they tell more than the rest of the inventory:
    /// disks that the domU's config lacks, a reboot, a lost uplink, lost records, or a problem.
    fn views_worth_sending(&self) -> Vec<DomuView> {
        let here = &self.fleet.here;
        let configs: HashMap<_, _> = here.configs.iter().map(|it| (&it.domu, it)).collect();
        let mut views = Vec::new();
        for domu in self.domus() {
            let Some(view) = domu.here().view else {
                continue;
            };
            let config = configs.get(&domu.name);
            let configured = Vec::from_iter(config.iter().flat_map(|it| it.all_resources()));
            let mut in_use = view.all_replicas();
            let has_other_disks = in_use.any(|it| !configured.contains(&&it.replica.resource));
            if has_other_disks
                || view.is_rebooting
                || (view.has_no_key && view.has_three_or_more_replicas())
                || view.lacks_an_uplink()
                || view.lost_record.is_some()
                || !domu.problems().is_empty()
            {
                views.push(view.clone());
            }
        }
        views
    }
}

/// A problem for each replica whose data generation is needed, but could not be read. A
/// disagreement with its peers would go unseen.
fn unread_generation_problems(host_state: &HostState, replicas: &[Replica]) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for replica in replicas {
        if replica.data_generation.is_none() && host_state.drbd.needs_data_generation(replica) {
            let what = msg!(
                "cannot read the data generation of DRBD {}",
                replica.resource
            );
            problems.push(HostProblem {
                resource: Some(replica.resource.clone()),
                ..HostProblem::new(ProblemKind::UnreadableGeneration, what, None)
            });
        }
    }
    problems
}

/// Why this host could not send a domU back to `asker`. Without a migration key it still can with
/// xend, or with `xl` if root's own ssh gets there.
fn why_asker_is_unreachable(
    system: &dyn System,
    host_state: &HostState,
    asker: &HostName,
) -> Option<PeerError> {
    let us = &host_state.host;
    if !ssh::has_key(system, us)
        && (host_state.toolstack == Toolstack::Xm
            || details::can_log_in(system, asker) == Some(true))
    {
        return None;
    }
    RemoteHost::new(system, us, asker).ping().err()
}
