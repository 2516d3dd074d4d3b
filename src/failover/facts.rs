//! Gathers the facts for the failover of one domU, from this host and the others, and has
//! [`crate::core::failover`] decide on them.

use super::silence;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::CommandResult;
use crate::core::failover::{self, FailoverDecision, FailoverFacts, FailoverPlan, LocalFacts};
use crate::core::fleet::Fleet;
use crate::core::inventory::InventoryScope;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::fleet::own_inventory;
use crate::fleet::{self, FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::start::procedure::StartCheck;
use crate::system::System;

/// The facts for a failover that this host knows without asking another one.
pub(super) fn local_facts(
    system: &dyn System,
    check: &StartCheck<'_>,
    args: &FailoverArgs,
) -> LocalFacts {
    let disks = check.wanted.own_resources();
    // A disk is ahead if no absent host can have newer data. That is not used for a start by
    // Pacemaker, which has its own rules for absent hosts.
    let mut disks_ahead_of_absent_hosts = Vec::new();
    if !check.wanted.cause.is_for_cluster() {
        for name in &disks {
            if check.host_state.drbd.has_newest_data(system, name) {
                disks_ahead_of_absent_hosts.push(name.clone());
            }
        }
    }
    LocalFacts {
        disks,
        disks_ahead_of_absent_hosts,
        accepts_old_data: args.accept_old_data,
        permit: check.permit.clone(),
    }
}

/// Asks every host that this one knows about the domU, and decides on its failover. Returns the
/// plan, and the answers on which it is based.
pub(super) fn ask_hosts_and_plan(
    context: Context<'_>,
    check: &StartCheck<'_>,
    snapshot: &DomuSnapshot,
    args: &FailoverArgs,
) -> CommandResult<(FailoverPlan, Fleet)> {
    let local = local_facts(context.system, check, args);
    let name = &snapshot.domu;
    let mut fleet = ask_hosts(context, check, snapshot, &local, args)?;
    // The decision may first ask for witnesses. It is then made again with their answers, and does
    // not ask twice: a witness that fails to answer has a result too.
    loop {
        // The other processes of a `failover ALL` must learn if a host that is named as dead has
        // responded, to this host or to a witness. This comes first, because a refusal returns.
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

/// Gathers what this host shows of the domU, and asks the same of the hosts that are named as dead
/// and of those that have its resources.
fn ask_hosts(
    context: Context<'_>,
    check: &StartCheck<'_>,
    snapshot: &DomuSnapshot,
    local: &LocalFacts,
    args: &FailoverArgs,
) -> CommandResult<Fleet> {
    let mut resources = local.disks.clone();
    for resource in &snapshot.shared_replicas {
        resources.push(resource.replica.resource.clone());
    }
    let mut here = own_inventory::for_start(context, check.host_state.clone(), &resources)?;
    here.snapshots = vec![snapshot.clone()];
    let request = FleetRequest {
        scopes: vec![InventoryScope {
            domus: vec![(snapshot.domu.clone(), resources)],
            health: false,
        }],
        // Even a login that is refused shows that a host is not dead.
        without_key: WithoutKey::ConnectAnyway,
        earlier_failures: Vec::new(),
    };
    let mut to_ask = args.dead.clone();
    for link in snapshot.all_replicas().flat_map(ResourceSnapshot::links) {
        // A tiebreaker need not answer: it may have no xen-drbd, and DRBD shows that it does not
        // run the domU.
        let is_tiebreaker = link.is_diskless && link.is_secondary();
        if !is_tiebreaker {
            to_ask.extend(link.hosts);
        }
    }
    // If a tiebreaker still sees the dead host, DRBD refuses to promote here. A shared resource
    // needs no promotion and so lacks that protection. Its hosts, including the tiebreakers, are
    // asked as witnesses instead.
    let links = snapshot
        .shared_replicas
        .iter()
        .flat_map(ResourceSnapshot::links);
    let witnesses: Vec<_> = links.flat_map(|link| link.hosts).collect();
    Ok(fleet::ask_with_optional_hosts(
        context.system,
        here,
        &request,
        &to_ask,
        &witnesses,
    ))
}
