//! Sends a request to some hosts, and then to the further hosts that their answers name. A request
//! that fails becomes a [`NoAnswer`], which tells whether the host may be dead.

use super::{FleetRequest, WithoutKey};
use crate::core::fleet::model::{HostAnswer, NoAnswer, NoAnswerKind, mark_mistyped_hosts};
use crate::core::inventory::Inventory;
use crate::core::report::names::{HostName, add_missing};
use crate::core::stored::rename::HostRename;
use crate::host::observe::renames;
use crate::host::peers::Peers;
use crate::msg;
use crate::peer::other_addresses::OtherAddressProbes;
use crate::peer::ssh::{SshFailure, missing_key_advice};
use crate::peer::{PeerError, PeerFault, printable};
use crate::system::System;

/// How many hosts the answers may add to those that are asked first. Without a limit they could
/// name any number.
const MAX_FOLLOWED_HOSTS: usize = 100;

/// Asks `hosts`, and then those that `hosts_named_by` finds in each answer, until none is new.
/// Returns an answer or an error for each host but this one. If a host has no address and its name
/// is similar to a known one, its error says that the name may be mistyped.
pub(crate) fn ask_transitively(
    system: &dyn System,
    here: &Inventory,
    hosts: Vec<HostName>,
    request: &FleetRequest,
    hosts_named_by: impl FnMut(&Inventory) -> Vec<HostName>,
) -> Vec<HostAnswer> {
    let peers = &mut Peers::new(system, &here.host);
    ask_through(system, peers, here, hosts, request, hosts_named_by)
}

/// Like [`ask_transitively`], for a caller that wants what `peers` learns on the way.
pub(super) fn ask_through(
    system: &dyn System,
    peers: &mut Peers,
    here: &Inventory,
    mut hosts: Vec<HostName>,
    request: &FleetRequest,
    mut hosts_named_by: impl FnMut(&Inventory) -> Vec<HostName>,
) -> Vec<HostAnswer> {
    let this_host = &here.host;
    hosts.retain(|host| host != this_host);
    if request.without_key == WithoutKey::AskNobody && !peers.has_key() {
        let old_name = renames::own_old_name(system, this_host);
        let new = this_host;
        let rename = old_name.as_ref().map(|old| HostRename { old, new });
        return Vec::from_iter(hosts.iter().map(|host| no_key(system, host, rename)));
    }
    let limit = hosts.len() + MAX_FOLLOWED_HOSTS;
    let mut answers: Vec<HostAnswer> = Vec::new();
    // Each host gets exactly one answer, and new hosts are appended. So the hosts beyond
    // `answers.len()` are yet to be asked.
    while answers.len() < hosts.len() {
        let unasked = &hosts[answers.len()..];
        answers.extend(ask_unless_known(system, peers, here, unasked, request));

        let inventories: Vec<&Inventory> = answers.iter().flat_map(|asked| &asked.answer).collect();
        for host in inventories.iter().flat_map(|it| hosts_named_by(it)) {
            // A host that was asked by its address is in `hosts` under that, while the others give
            // its name. Its inventory shows that it is not new.
            let has_answered = inventories.iter().any(|inventory| inventory.host == host);
            if !has_answered && host != *this_host && hosts.len() < limit {
                add_missing(&mut hosts, [host]);
            }
        }
    }
    mark_mistyped_hosts(here, &mut answers);
    advise_on_denied_keys(system, &mut answers);
    answers
}

/// Only all answers together tell which hosts a `setup ALL` has to go without.
fn advise_on_denied_keys(system: &dyn System, answers: &mut [HostAnswer]) {
    let is_silent = |asked: &&HostAnswer| asked.answer.as_ref().is_err_and(NoAnswer::is_silence);
    let silent = Vec::from_iter(answers.iter().filter(is_silent).map(|it| it.host.clone()));
    for HostAnswer { host, answer } in answers {
        if let Err(no_answer) = answer
            && no_answer.kind == NoAnswerKind::KeyDenied
        {
            no_answer.advice = Some(missing_key_advice(system, host, &silent));
        }
    }
}

/// Asks the `hosts` in parallel, and returns an answer or an error for each. One that has failed
/// earlier in this command is not asked again, and keeps that error. Nor is one that another host
/// has just surveyed.
fn ask_unless_known(
    system: &dyn System,
    peers: &mut Peers,
    here: &Inventory,
    hosts: &[HostName],
    request: &FleetRequest,
) -> Vec<HostAnswer> {
    let mut answers = Vec::new();
    let mut to_ask = Vec::new();
    for host in hosts {
        match request.known_answers.iter().find(|it| it.host == *host) {
            Some(known) => answers.push(known.clone()),
            None => to_ask.push(host.clone()),
        }
    }
    let probes = probe_other_addresses(system, here, &to_ask);
    let inventories = peers.inventories(system, &to_ask, &request.scopes, &request.said_to_be_dead);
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

/// The error for a host that was not asked, because this one has no migration key.
fn no_key(system: &dyn System, host: &HostName, rename: Option<HostRename<'_>>) -> HostAnswer {
    let setup = missing_key_advice(system, host, &[]).when(msg!("{} is up", host));
    HostAnswer {
        host: host.clone(),
        answer: Err(NoAnswer {
            kind: NoAnswerKind::NoKey,
            detail: "no migration key here".to_string(),
            advice: Some(rename.map_or(setup, HostRename::advice)),
        }),
    }
}

/// Converts the error of a request. Its text leaves out the name of the host, which the caller
/// prints.
fn no_answer(error: PeerError) -> NoAnswer {
    let kind = match error.fault {
        PeerFault::Unreachable(SshFailure::Unreachable) => NoAnswerKind::NoReaction,
        PeerFault::Unreachable(SshFailure::NoNetwork) => NoAnswerKind::NoNetwork,
        PeerFault::Unreachable(SshFailure::NoSuchHost) => NoAnswerKind::NoAddress,
        PeerFault::Unreachable(SshFailure::HostKeyChanged) => NoAnswerKind::OtherMachine,
        PeerFault::UnsupportedVersion => NoAnswerKind::UnsupportedVersion,
        _ if error.is_key_denied() => NoAnswerKind::KeyDenied,
        // Any other failure, such as a lost connection, is no reason to take the host for dead.
        _ => NoAnswerKind::Responded,
    };
    let text = match error.fault {
        PeerFault::Unreachable(_) | PeerFault::UnsupportedVersion => error.detail.english(),
        _ => error.reason(),
    };
    NoAnswer {
        kind,
        detail: printable(&text),
        advice: error.advice,
    }
}
