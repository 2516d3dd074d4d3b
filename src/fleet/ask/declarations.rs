//! Ends the declaration that a host is dead, if it has responded while the fleet was asked.

use crate::core::fleet::model::{Fleet, NoAnswerKind};
use crate::core::report::names::HostName;
use crate::core::stored::dead_host::DeadHost;
use crate::host::peers::signs_of_life;
use crate::host::store::dead_hosts;
use crate::system::System;

/// Ends the declarations of all hosts that have responded, on this host and on each that has
/// answered. The inventories in `fleet` were taken before, so they are corrected too.
pub(super) fn end_for_responding_hosts(system: &dyn System, fleet: &mut Fleet) {
    end_here(system, fleet);
    end_on_peers(system, fleet);
}

fn end_here(system: &dyn System, fleet: &mut Fleet) {
    // The file has all declarations. The inventory leaves out those that have lapsed.
    for DeadHost { host, .. } in dead_hosts::read(system) {
        if has_responded(fleet, &host) {
            signs_of_life::record(system, &host, "it responds");
        }
    }
    let mut still_dead = fleet.here.dead_hosts.clone();
    still_dead.retain(|dead| !has_responded(fleet, &dead.host));
    fleet.here.dead_hosts = still_dead;
}

/// Sends a peer one request for each of its declarations that has to end. If the request fails,
/// the declaration stays on the peer, and so also in its inventory.
fn end_on_peers(system: &dyn System, fleet: &mut Fleet) {
    let answers = fleet.others.iter().flat_map(|other| &other.answer);
    let declared = answers.flat_map(|there| &there.dead_hosts);
    let mut alive = Vec::from_iter(declared.map(|dead| dead.host.clone()));
    alive.retain(|host| has_responded(fleet, host));
    let us = &fleet.here.host;
    for other in &mut fleet.others {
        let Ok(there) = &mut other.answer else {
            continue;
        };
        let report = |host: &_| signs_of_life::report_to_peer(system, us, &other.host, host);
        there
            .dead_hosts
            .retain(|dead| !(alive.contains(&dead.host) && report(&dead.host)));
    }
}

/// Whether anything has come back from the host, to this one or to a witness.
fn has_responded(fleet: &Fleet, host: &HostName) -> bool {
    let no_answer = fleet.no_answer(host);
    fleet.has_answered(host)
        || no_answer.is_some_and(|it| it.has_responded() && it.kind != NoAnswerKind::OtherMachine)
        || fleet.witness_that_reaches(host).is_some()
}
