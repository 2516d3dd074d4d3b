//! Asks other hosts for their inventories, and then the hosts that their answers name.
//!
//! The result is a [`Fleet`]: this host's inventory, and each other host's answer or the reason why
//! it gave none. Four functions take this host's inventory and build the request themselves:
//!
//! * [`ask_all`] gives an overview, as for `status --fleet`, `where` and `rebalance`.
//! * [`ask_all_except_failed`] is for `check`, which has asked some hosts before.
//! * [`locate`] is like `ask_all`, but spares the hosts that have nothing to do with one domU.
//! * [`ask_for_views`] gets every detail of one domU, as for `stop`, `start` and `forget`.
//!
//! They call [`ask`], and so do commands with a request of their own, such as `failover`. It
//! chooses the hosts, and [`ask_transitively`] sends the request.
//!
//! Asking has side effects. A host that responds is no longer declared dead, here or on the hosts
//! that have answered. What they know of old data is saved.

mod declarations;
mod old_data;
mod request;
mod transitive;

pub(crate) use request::{FleetRequest, WithoutKey};
pub(crate) use transitive::ask_transitively;

use super::{dependency_facts, local};
use crate::core::fleet::model::{Fleet, HostAnswer};
use crate::core::inventory::{HostProblem, Inventory, InventoryScope, hosts_that_may_have_domus};
use crate::core::report::names::{DomuName, HostName, add_missing, unique};
use crate::core::view::DomuView;
use crate::fleet::{memory, own_inventory};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::observe::{cluster_status, inventory};
use crate::host::peers::Peers;
use crate::host::{old_copies, peers};
use crate::system::System;
use std::slice;

/// Asks all hosts about these domUs, or about all domUs if there are no names. Those that answer
/// are then asked, as witnesses, whether they can reach the silent ones. It also saves what they
/// know of old data, and ends the declarations of dead hosts that respond.
pub(crate) fn ask_all(context: Context<'_>, domus: &[DomuName]) -> Result<Fleet, InspectError> {
    let system = context.system;
    // A request about all domUs needs nothing from this host's inventory, so all hosts work at once.
    let here = local::full_inventory_after(context, &InventoryScope::of_domus(domus), |state| {
        if domus.is_empty() {
            peers::begin_inventories(system, &state.host, &inventory::peers(state));
        }
    });
    let fleet = here.map(|here| {
        let request = FleetRequest::about(&here, domus, WithoutKey::AskNobody);
        ask(system, here, &request, &[])
    });
    // No later request may get an answer that was left over.
    system.start_early(&[]);
    let mut fleet = fleet?;
    let silent: Vec<HostName> = fleet
        .unanswered_hosts()
        .filter(|(_, no_answer)| no_answer.is_silence())
        .map(|(host, _)| host.clone())
        .collect();
    ask_witnesses(system, &mut fleet, &silent);
    Ok(fleet)
}

/// Asks all hosts, and has each probe the dead ones.
pub(crate) fn ask_about_dead(system: &dyn System, here: Inventory, dead: &[HostName]) -> Fleet {
    // No domU is named, so the request is about all. The hosts are contacted even without a
    // migration key, because a refused login is a sign of life too.
    let request = FleetRequest {
        said_to_be_dead: dead.to_vec(),
        ..FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway)
    };
    ask(system, here, &request, dead)
}

/// Asks the hosts with the disks of a domU about it, and all hosts only if none of those has it.
pub(crate) fn locate(context: Context<'_>, domu: &DomuName) -> Result<Fleet, InspectError> {
    let domus = slice::from_ref(domu);
    let here = local::full_inventory(context, &InventoryScope::of_domus(domus))?;
    let mut hosts = here.peers.clone();
    hosts.retain(|host| here.may_have_disk_on(domu, host));
    let request = FleetRequest::about(&here, domus, WithoutKey::AskNobody);
    let answers = ask_transitively(context.system, &here, hosts, &request, |_| Vec::new());
    let mut fleet = Fleet::new(here, answers);
    if fleet.domu(domu).current_host().is_none() {
        return ask_all(context, domus);
    }
    old_data::share(context.system, &mut fleet);
    Ok(fleet)
}

/// Asks all hosts and tiebreakers about all domUs, except the hosts that have failed among the
/// `earlier` answers, and those that [`Context::survey`] has. It saves the same as [`ask_all`], but
/// asks no witnesses.
pub(crate) fn ask_all_except_failed(
    context: Context<'_>,
    host_state: &HostState,
    earlier: &[HostAnswer],
) -> Result<Fleet, InspectError> {
    let here = local::full_inventory(context, &InventoryScope::default())?;
    let failed = earlier.iter().filter(|asked| asked.answer.is_err());
    let surveyed = context.survey.iter().map(|inventory| HostAnswer {
        host: inventory.host.clone(),
        answer: Ok(inventory.clone()),
    });
    let request = FleetRequest {
        known_answers: failed.cloned().chain(surveyed).collect(),
        ..FleetRequest::about(&here, &[], WithoutKey::AskNobody)
    };
    // `check` needs to know which domUs would lose their quorum, so the tiebreakers that DRBD here
    // is connected to are asked too. No migration is planned.
    let planned_uses = &[];
    let tiebreakers = dependency_facts(host_state, planned_uses, None).tiebreakers();
    Ok(ask(context.system, here, &request, &tiebreakers))
}

/// Asks all hosts for their views of one domU. The caller holds the domU's lock, and has taken
/// the `view` of this host under it. That one becomes part of the fleet.
pub(crate) fn ask_for_views(
    context: Context<'_>,
    host_state: &HostState,
    view: &DomuView,
) -> Result<Fleet, InspectError> {
    let resources = view.resources().cloned().collect();
    let scope = InventoryScope {
        domus: vec![(view.domu.clone(), resources)],
        includes_health: false,
    };
    let mut here = own_inventory::from_host_state(context, host_state.clone(), &scope)?;
    here.views = vec![view.clone()];
    // A plain inventory has a view of a domU only if there is something unusual about it. With
    // `health`, which asks for all that `check` needs, it has one for each.
    let scope_for_others = InventoryScope {
        includes_health: true,
        ..scope
    };
    let request = FleetRequest::new(vec![scope_for_others], WithoutKey::AskNobody);
    Ok(ask(context.system, here, &request, &[]))
}

/// Asks the hosts that this one knows, those in `also`, and the peers of all that answer. A host
/// that responds stops counting as dead, here and on the others.
pub(crate) fn ask(
    system: &dyn System,
    here: Inventory,
    request: &FleetRequest,
    also: &[HostName],
) -> Fleet {
    ask_with_optional_hosts(system, here, request, also, &[])
}

/// Like [`ask`], but also asks the `optional_hosts`, which need not answer.
///
/// More hosts are asked than are *needed*. If a needed host gives no answer, the fleet has it as
/// unanswered. Any other that gives none is set aside in [`Fleet::unrelated_hosts`], as if it had
/// not been asked: it may never have been given this host's key. These hosts are needed:
///
/// * the peers of this host, and those in `also`;
/// * those that may have a domU of this host, or of a host that has answered;
/// * the last host of a domU that was asked for by name, and that no answer has.
pub(crate) fn ask_with_optional_hosts(
    system: &dyn System,
    here: Inventory,
    request: &FleetRequest,
    also: &[HostName],
    optional_hosts: &[HostName],
) -> Fleet {
    // A member without disks has no peers, and may yet have to do the cluster's failover.
    let members = cluster_status::members(system);
    let optional_hosts = &[optional_hosts, &members, &here.hosts_of_disk_jobs()].concat();
    let mut needed = [&here.peers, &hosts_that_may_have_domus(&here), also].concat();
    // The remembered hosts may lie behind one that is dead, and cannot name them.
    let remembered_hosts = memory::other_hosts(system, &here);
    let mut asked_first = unique([&needed[..], optional_hosts, &remembered_hosts].concat());
    let former_hosts = old_copies::possible_runners(system, &here.host).into_iter();
    add_missing(&mut asked_first, former_hosts.map(|it| it.host));
    let mut peers = Peers::new(system, &here.host);
    let all_answers =
        transitive::ask_through(system, &mut peers, &here, asked_first, request, |there| {
            let remembered_there = there.remembered.other_hosts(&there.host);
            [there.known_hosts(), remembered_there].concat()
        });
    for there in all_answers.iter().flat_map(|asked| &asked.answer) {
        needed.extend(hosts_that_may_have_domus(there));
    }

    let (answers, unrelated_hosts) = all_answers
        .into_iter()
        .partition(|asked: &HostAnswer| asked.answer.is_ok() || needed.contains(&asked.host));
    let mut fleet = Fleet {
        unrelated_hosts,
        ..Fleet::new(here, answers)
    };
    // Only a host that has answered, in whatever version, is a witness, and only a silent one needs any.
    let is_witness =
        |host: &HostName| fleet.has_answered(host) || fleet.check_is_supported(host).is_err();
    peers
        .probe_results
        .retain(|result| is_witness(&result.witness) && fleet.may_be_dead(&result.host));
    fleet.probe_results = peers.probe_results;
    declarations::end_for_responding_hosts(system, &mut fleet);
    let (here, answers) = (&fleet.here, fleet.others.iter().flat_map(|it| &it.answer));
    old_copies::learn_from_answers(system, &here.host, &here.configured, answers);
    drop_old_copies_of_others(&mut fleet);
    old_data::share(system, &mut fleet);
    if request.scopes.iter().all(|scope| scope.domus.is_empty()) {
        // No plan may count on them. For a domU that is named, the gate says why it cannot start.
        let records = old_copies::in_inventory(system, &fleet.here);
        fleet.here.drop_old_copies(&records);
        fleet.here.remembered =
            memory::remember_answers(system, &fleet.here.host, &fleet.inventories());
        // Only an old record may have named it, which the answers have just corrected.
        let mut still_named = fleet.here.remembered.other_hosts(&fleet.here.host);
        still_named.extend_from_slice(optional_hosts);
        still_named.extend(fleet.inventories().iter().flat_map(|it| it.known_hosts()));
        fleet
            .unrelated_hosts
            .retain(|asked| still_named.contains(&asked.host));
    } else {
        fleet.here.remembered = memory::recall(&fleet.inventories(), &request.scopes);
        fleet.need_last_hosts_of_unseen_domus();
    }
    fleet
}

/// A host that is back may not have heard yet that its replicas have moved.
fn drop_old_copies_of_others(fleet: &mut Fleet) {
    for position in 0..fleet.others.len() {
        let Ok(former) = &fleet.others[position].answer else {
            continue;
        };
        let records = former.unknown_old_copies(&fleet.inventories());
        if let Ok(former) = &mut fleet.others[position].answer {
            former.drop_old_copies(&records);
            let problems = records.iter().map(|it| HostProblem::of_old_copy(it, &[]));
            former.problems.extend(problems);
        }
    }
}

/// Asks each host that has answered whether it can reach the `silent` ones. One that is reached
/// stops counting as dead.
pub(crate) fn ask_witnesses(system: &dyn System, fleet: &mut Fleet, silent: &[HostName]) {
    if silent.is_empty() {
        return;
    }
    let probe_results = peers::ask_witnesses(system, &fleet.here.host, &fleet.witnesses(), silent);
    fleet.probe_results.extend(probe_results);
    declarations::end_for_responding_hosts(system, fleet);
}
