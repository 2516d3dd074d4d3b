//! Gathers what [`crate::core::failover`] decides by.

use super::silence;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::CommandResult;
use crate::core::failover::{self, FailoverDecision, FailoverFacts, FailoverPlan, LocalFacts};
use crate::core::fleet::Fleet;
use crate::core::inventory::Scope;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::fleet::own_inventory;
use crate::fleet::{self, FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::start::procedure::StartCheck;
use crate::system::System;

/// What DRBD here says about a failover.
pub(super) fn local_facts(
    system: &dyn System,
    check: &StartCheck<'_>,
    args: &FailoverArgs,
) -> LocalFacts {
    let disks = check.wanted.own_resources();
    let mut ahead = disks.clone();
    let is_for_cluster = check.wanted.cause.is_for_cluster();
    // For a start by the cluster, no disk counts as ahead.
    ahead.retain(|name| !is_for_cluster && check.host_state.drbd.is_newest(system, name));
    LocalFacts {
        disks,
        ahead,
        accepts_old_data: args.accept_old_data,
        permit: check.permit.clone(),
    }
}

/// Asks every host that this one knows, and decides.
pub(super) fn plan(
    context: Context<'_>,
    check: &StartCheck<'_>,
    snapshot: &DomuSnapshot,
    args: &FailoverArgs,
) -> CommandResult<(FailoverPlan, Fleet)> {
    let local = local_facts(context.system, check, args);
    let name = &snapshot.domu;
    let shared = snapshot.shared_replicas.iter();
    let mut resources = local.disks.clone();
    resources.extend(
        shared
            .clone()
            .map(|resource| resource.replica.resource.clone()),
    );
    let mut here = own_inventory::for_start(context, check.host_state.clone(), &resources)?;
    here.ends = vec![snapshot.clone()];
    let request = FleetRequest {
        scopes: vec![Scope {
            domus: vec![(name.clone(), resources)],
            health: false,
        }],
        without_key: WithoutKey::CallAnyway,
        failed: Vec::new(),
    };
    let mut to_ask = args.dead.clone();
    for link in snapshot.all_replicas().flat_map(ResourceSnapshot::links) {
        // A tiebreaker may have no xen-drbd, and DRBD shows that it does not run the domU.
        if !(link.is_diskless && link.is_secondary()) {
            to_ask.extend(link.hosts);
        }
    }
    // A tiebreaker that sees the dead host prevents a promotion. A shared resource needs no
    // promotion, so its tiebreakers are asked as witnesses instead.
    let links = shared.flat_map(ResourceSnapshot::links);
    let witnesses: Vec<_> = links.flat_map(|link| link.hosts).collect();
    let mut fleet = fleet::ask_with_strangers(context.system, here, &request, &to_ask, &witnesses);
    // The decision may first ask for witnesses. It is then made again with their answers.
    loop {
        silence::share_responses(context.system, &fleet, &args.dead);
        let decision = failover::decide(&FailoverFacts {
            fleet: &fleet,
            domu: &fleet.domu(name),
            local: &local,
            named_dead: &args.dead,
        });
        match decision.map_err(|refusal| refusal.failure(name, &args.dead))? {
            FailoverDecision::Start(plan) => return Ok((plan, fleet)),
            FailoverDecision::AskWitnesses(dead) => {
                fleet::ask_witnesses(context.system, &mut fleet, &dead);
            }
        }
    }
}
