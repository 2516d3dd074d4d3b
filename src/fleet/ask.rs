//! Asks other hosts for their inventories, and then the hosts that their answers name.
//!
//! The result is a [`Fleet`]: this host's inventory, and each other host's answer or the reason why
//! it gave none. [`ask_all`], [`ask_all_except_failed`] and [`ask_for_snapshots`] build a request
//! and pass it to [`ask`]. [`ask_transitively`] sends it, in rounds, until no new host turns up.
//!
//! Asking has side effects. A host that responds is no longer declared dead, here or on the hosts
//! that have answered. Some callers also save the others' notes of *old data*, which say that a
//! replica of a disk is out of date.

use super::{dependents, local};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::dead_host::DeadHost;
use crate::core::fleet::{
    Fleet, HostAnswer, NoAnswer, NoAnswerKind, hosts_that_may_have_domus, mark_mistyped_hosts,
};
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::names::{DomuName, HostName, add_host};
use crate::core::snapshot::DomuSnapshot;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::peers::{self, Peers, signs_of_life};
use crate::host::store::{dead_hosts, domu_notes};
use crate::msg;
use crate::peer::other_addresses::OtherAddressProbes;
use crate::peer::ssh::SshFailure;
use crate::peer::{PeerError, PeerFault, printable};
use crate::system::System;

/// How many hosts the answers may add to those that are asked first. Without a limit they could
/// name any number.
const MAX_FOLLOWED_HOSTS: usize = 100;

/// What is asked of each host.
pub(crate) struct FleetRequest {
    /// One request is sent for each scope, and the answers are merged.
    pub scopes: Vec<InventoryScope>,
    pub without_key: WithoutKey,
    /// The hosts that have already failed to answer this command. They are not waited for again.
    pub earlier_failures: Vec<HostAnswer>,
}

/// What happens if this host has no migration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WithoutKey {
    AskNobody,
    /// Tries to log in all the same: a host that is up refuses the login, and a dead one does not
    /// respond.
    ConnectAnyway,
}

impl FleetRequest {
    /// The request about these domUs, or about all if there are none.
    pub(crate) fn about(
        here: &Inventory,
        domus: &[DomuName],
        without_key: WithoutKey,
    ) -> FleetRequest {
        // The request names each domU's resources, because a peer without its config would not know
        // them.
        let domus = domus.iter().map(|domu| {
            let resources = here.config(domu).map(|config| config.resources.clone());
            (domu.clone(), resources.unwrap_or_default())
        });
        let scope = InventoryScope {
            domus: domus.collect(),
            health: false,
        };
        FleetRequest {
            scopes: vec![scope],
            without_key,
            earlier_failures: Vec::new(),
        }
    }
}

/// Asks all hosts about these domUs, or about all domUs if there are no names. Those that answer
/// are then asked, as witnesses, whether they can reach the silent ones. It also saves what they
/// know of old data, and ends the declarations of dead hosts that respond.
pub(crate) fn ask_all(context: Context<'_>, domus: &[DomuName]) -> Result<Fleet, InspectError> {
    let scope = InventoryScope {
        domus: domus.iter().map(|domu| (domu.clone(), vec![])).collect(),
        health: false,
    };
    let here = local::full_inventory(context, &scope, None)?;
    let request = FleetRequest::about(&here, domus, WithoutKey::AskNobody);
    let mut fleet = ask(context.system, here, &request, &[]);
    let silent: Vec<HostName> = fleet
        .unanswered_hosts()
        .filter(|(_, no_answer)| no_answer.is_silence())
        .map(|(host, _)| host.clone())
        .collect();
    ask_witnesses(context.system, &mut fleet, &silent);
    note_old_data(context.system, &fleet);
    Ok(fleet)
}

/// Asks all hosts and tiebreakers about all domUs, except the hosts that have failed among the
/// `earlier` answers. It saves the same as [`ask_all`], but asks no witnesses.
pub(crate) fn ask_all_except_failed(
    context: Context<'_>,
    host_state: &HostState,
    earlier: &[HostAnswer],
) -> Result<Fleet, InspectError> {
    let here = local::full_inventory(context, &InventoryScope::default(), None)?;
    let failed = earlier.iter().filter(|asked| asked.answer.is_err());
    let request = FleetRequest {
        earlier_failures: failed.cloned().collect(),
        ..FleetRequest::about(&here, &[], WithoutKey::AskNobody)
    };
    let tiebreakers = dependents::facts(host_state, &[]).tiebreakers();
    let fleet = ask(context.system, here, &request, &tiebreakers);
    note_old_data(context.system, &fleet);
    Ok(fleet)
}

/// All hosts with their snapshots of one domU, for a command that holds its lock here.
pub(crate) fn ask_for_snapshots(
    context: Context<'_>,
    host_state: &HostState,
    snapshot: &DomuSnapshot,
) -> Result<Fleet, InspectError> {
    let resources = snapshot.resources().cloned().collect();
    let mut scope = InventoryScope {
        domus: vec![(snapshot.domu.clone(), resources)],
        health: false,
    };
    let mut here = own_inventory::of(context, host_state.clone(), &scope, None)?;
    here.snapshots = vec![snapshot.clone()];
    // With this, every release sends a snapshot, also of a domU that has no problem.
    scope.health = true;
    let request = FleetRequest {
        scopes: vec![scope],
        without_key: WithoutKey::AskNobody,
        earlier_failures: Vec::new(),
    };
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

/// Like `ask`, but also asks the `optional_hosts`. One of them that gives no answer does not count
/// as missing, unless a host depends on it.
pub(crate) fn ask_with_optional_hosts(
    system: &dyn System,
    here: Inventory,
    request: &FleetRequest,
    also: &[HostName],
    optional_hosts: &[HostName],
) -> Fleet {
    // `needed` has the hosts whose answers are required. It grows with each answer.
    let mut needed = here.peers.clone();
    for host in hosts_that_may_have_domus(&here).iter().chain(also) {
        add_host(&mut needed, host);
    }
    let mut asked_first = needed.clone();
    for host in optional_hosts {
        add_host(&mut asked_first, host);
    }
    let answers = ask_transitively(system, &here, asked_first, request, |inventory| {
        // Every host that the answer names is asked, but only those that may have a domU of the
        // answering host are needed.
        let depended_on = hosts_that_may_have_domus(inventory);
        for host in &depended_on {
            add_host(&mut needed, host);
        }
        [depended_on, inventory.known_hosts()].concat()
    });
    // A host that gave no answer and is not needed counts as not asked. It need not accept the key
    // of this host.
    let (answers, unrelated_hosts) = answers.into_iter().partition(|asked: &HostAnswer| {
        asked.answer.is_ok() || needed.iter().any(|host| host.same_host(&asked.host))
    });
    let mut fleet = Fleet {
        unrelated_hosts,
        ..Fleet::new(here, answers)
    };
    note_signs_of_life(system, &mut fleet);
    fleet
}

/// Saves here what other hosts know of old data. `xl create` asks no other host, and relies on it.
fn note_old_data(system: &dyn System, fleet: &Fleet) {
    let inventories = fleet.others.iter().flat_map(|other| &other.answer);
    for there in inventories.flat_map(|inventory| &inventory.snapshots) {
        for old in &there.old_data {
            let has_disk = fleet.here.replica(&old.resource).is_some();
            if has_disk && fleet.here.config(&there.domu).is_some() {
                domu_notes::note_old_data(system, &there.domu, old);
            }
        }
    }
}

/// Ends the declaration that a host is dead, on every host that has answered, if it responds here
/// or to a witness.
fn note_signs_of_life(system: &dyn System, fleet: &mut Fleet) {
    for DeadHost { host, .. } in dead_hosts::read(system) {
        if has_responded(fleet, &host) {
            signs_of_life::record(system, &host, "it responds");
        }
    }
    let mut still_dead = fleet.here.dead_hosts.clone();
    still_dead.retain(|dead| !has_responded(fleet, &dead.host));
    fleet.here.dead_hosts = still_dead;
    report_signs_of_life_to_peers(system, fleet);
}

/// Tells each host that has answered which of the hosts that it counts as dead have responded, and
/// removes those declarations from its answer. A declaration stays if the host cannot be told.
fn report_signs_of_life_to_peers(system: &dyn System, fleet: &mut Fleet) {
    let mut alive = Vec::new();
    for there in fleet.others.iter().flat_map(|other| &other.answer) {
        let declared_dead = there.dead_hosts.iter().map(|dead| &dead.host);
        alive.extend(
            declared_dead
                .filter(|host| has_responded(fleet, host))
                .cloned(),
        );
    }
    for other in &mut fleet.others {
        if let Ok(there) = &mut other.answer {
            there.dead_hosts.retain(|dead| {
                let is_ended = alive.contains(&dead.host)
                    && signs_of_life::report_to_peer(
                        system,
                        &fleet.here.host,
                        &other.host,
                        &dead.host,
                    );
                !is_ended
            });
        }
    }
}

fn has_responded(fleet: &Fleet, host: &HostName) -> bool {
    let no_answer = fleet.no_answer(host);
    fleet.has_answered(host)
        || no_answer.is_some_and(|no_answer| no_answer.kind == NoAnswerKind::Responded)
        || fleet.witness_that_reaches(host).is_some()
}

/// Asks `hosts`, and then those that `hosts_named_by` finds in each answer, until none is new.
pub(crate) fn ask_transitively(
    system: &dyn System,
    here: &Inventory,
    mut hosts: Vec<HostName>,
    request: &FleetRequest,
    mut hosts_named_by: impl FnMut(&Inventory) -> Vec<HostName>,
) -> Vec<HostAnswer> {
    let this_host = &here.host;
    hosts.retain(|host| !host.same_host(this_host));
    let mut peers = Peers::new(system, this_host);
    if request.without_key == WithoutKey::AskNobody && !peers.has_key() {
        return hosts.iter().map(no_key).collect();
    }
    let limit = hosts.len() + MAX_FOLLOWED_HOSTS;
    let mut answers: Vec<HostAnswer> = Vec::new();
    // Each host gets exactly one answer, so the hosts beyond `answers.len()` are yet to be asked.
    while answers.len() < hosts.len() {
        let mut round = Vec::new();
        for host in &hosts[answers.len()..] {
            match request
                .earlier_failures
                .iter()
                .find(|asked| asked.host.same_host(host))
            {
                Some(failed) => answers.push(failed.clone()),
                None => round.push(host.clone()),
            }
        }
        answers.extend(ask_round(system, &mut peers, here, &round, &request.scopes));
        let inventories: Vec<&Inventory> = answers.iter().flat_map(|asked| &asked.answer).collect();
        for host in inventories
            .iter()
            .flat_map(|inventory| hosts_named_by(inventory))
        {
            // A host that was asked by its address is known to the others by its name.
            let has_answered = inventories
                .iter()
                .any(|inventory| inventory.host.same_host(&host));
            if !has_answered && !host.same_host(this_host) && hosts.len() < limit {
                add_host(&mut hosts, &host);
            }
        }
    }
    mark_mistyped_hosts(here, &mut answers);
    answers
}

/// Asks these hosts for their inventories. Returns an answer or an error for each of them.
fn ask_round(
    system: &dyn System,
    peers: &mut Peers,
    here: &Inventory,
    hosts: &[HostName],
    scopes: &[InventoryScope],
) -> Vec<HostAnswer> {
    let probes = probe_other_addresses(system, here, hosts);
    let inventories = peers.inventories(system, hosts, scopes);
    let mut answers = Vec::new();
    for ((host, answer), probes) in inventories.into_iter().zip(probes) {
        let answer = answer.map_err(|error| with_probe_result(system, no_answer(error), probes));
        answers.push(HostAnswer { host, answer });
    }
    answers
}

/// Begins to try the addresses that DRBD has for the hosts to which it is not connected. A failover
/// here could take such a host for dead, although only its address for ssh is silent.
///
/// The result has one item for each of `hosts`. For a host that is not tried, the item is empty.
fn probe_other_addresses<'a>(
    system: &'a dyn System,
    here: &Inventory,
    hosts: &[HostName],
) -> Vec<OtherAddressProbes<'a>> {
    let unconnected = here.unconnected_among(hosts);
    let start = |host| {
        if unconnected.contains(host) {
            OtherAddressProbes::start(system, host, &here.drbd_addresses)
        } else {
            OtherAddressProbes::default()
        }
    };
    hosts.iter().map(start).collect()
}

/// Corrects the error of a host that responds at another address. A host counts as silent only if
/// none of its addresses responds.
fn with_probe_result(
    system: &dyn System,
    no_answer: NoAnswer,
    probes: OtherAddressProbes<'_>,
) -> NoAnswer {
    if no_answer.is_silence()
        && let Some(address) = probes.responding_address(system)
    {
        return NoAnswer {
            kind: NoAnswerKind::Responded,
            detail: format!("{}, but it responds at {address}", no_answer.detail),
            advice: no_answer.advice,
        };
    }
    no_answer
}

/// Asks each host that has answered whether it can reach the `silent` ones. One that is reached
/// stops counting as dead.
pub(crate) fn ask_witnesses(system: &dyn System, fleet: &mut Fleet, silent: &[HostName]) {
    if silent.is_empty() {
        return;
    }
    let probe_results = peers::ask_witnesses(system, &fleet.here.host, &fleet.witnesses(), silent);
    fleet.probe_results.extend(probe_results);
    note_signs_of_life(system, fleet);
}

fn no_key(host: &HostName) -> HostAnswer {
    HostAnswer {
        host: host.clone(),
        answer: Err(NoAnswer {
            kind: NoAnswerKind::NoKey,
            detail: "no migration key here".to_string(),
            advice: Some(OwnCommand::Setup(host.as_str()).as_fix()),
        }),
    }
}

/// Converts the error of a request. Its text leaves out the name of the host, which the caller
/// prints.
fn no_answer(error: PeerError) -> NoAnswer {
    if error.is_unknown_request() {
        return NoAnswer {
            kind: NoAnswerKind::Responded,
            detail: printable(&format!(
                "has an older xen-migrate ({})",
                error.detail.english()
            )),
            advice: Some(Advice::Do(msg!("Install the same version on all hosts."))),
        };
    }
    let kind = match error.fault {
        PeerFault::Unreachable(SshFailure::Unreachable) => NoAnswerKind::NoReaction,
        PeerFault::Unreachable(SshFailure::NoNetwork) => NoAnswerKind::NoNetwork,
        PeerFault::Unreachable(SshFailure::NoSuchHost) => NoAnswerKind::NoAddress,
        // Any other failure, such as a refused login or a lost connection, is no reason to take the
        // host for dead.
        _ => NoAnswerKind::Responded,
    };
    let text = match error.fault {
        PeerFault::Unreachable(_) => error.detail.english(),
        _ => error.reason(),
    };
    NoAnswer {
        kind,
        detail: printable(&text),
        advice: error.advice,
    }
}
