//! Whether other hosts can reach a host that does not answer this one. A cut link looks like a dead
//! peer from both sides; a third host can tell the difference.

use crate::core::fleet::connected_to;
use crate::core::inventory::Reachability;
use crate::core::names::HostName;
use crate::host::observe::inspect;
use crate::host::observe::inventory;
use crate::host::store::dead_hosts;
use crate::peer::other_addresses::Knocks;
use crate::peer::ssh::Trouble;
use crate::peer::{PeerError, PeerFault, Pong, RemoteHost};
use crate::system::System;

/// Whether this host can reach each of these hosts, by its DRBD connections and by ssh. One that it reaches
/// no longer counts as dead here.
pub(crate) fn heard(
    system: &dyn System,
    us: &HostName,
    hosts: &[HostName],
) -> Vec<(HostName, Reachability)> {
    let drbd = inspect::drbd_state(system, us);
    let peers: Vec<RemoteHost<'_>> = hosts
        .iter()
        .map(|host| RemoteHost::new(system, us, host))
        .collect();
    let calls: Vec<_> = peers.iter().map(RemoteHost::ping_call).collect();
    let connection = |host: &HostName| connected_to(&drbd.replicas, &drbd.files.resources, host);
    let knock = |host: &HostName| match connection(host) {
        Some(_) => Knocks::default(),
        None => Knocks::start(system, host, &drbd.files.addresses),
    };
    let knocks: Vec<_> = hosts.iter().map(knock).collect();
    let answers = system.run_all(&calls, inventory::AT_ONCE);
    let mut heard = Vec::new();
    for ((peer, answer), knocks) in peers.iter().zip(answers).zip(knocks) {
        let hearing = match connection(&peer.host) {
            Some(name) => Reachability::Alive(format!("{name} is connected to it")),
            None => by_ssh(system, &peer.host, peer.pinged(answer), knocks),
        };
        let hearing = if hearing == Reachability::Silent && !drbd.unseen.is_empty() {
            Reachability::Unknown(drbd.unseen.join("; "))
        } else {
            hearing
        };
        if matches!(hearing, Reachability::Alive(_)) {
            dead_hosts::note_alive(system, &peer.host, "it responds");
        }
        heard.push((peer.host.clone(), hearing));
    }
    heard
}

/// Tells `holder` that a host which counts as dead there has responded. Starts here go by that word, too.
pub(crate) fn pass_on_sign_of_life(
    system: &dyn System,
    us: &HostName,
    holder: &HostName,
    alive: &HostName,
) -> bool {
    let told = RemoteHost::new(system, us, holder).end_word(alive);
    told.inspect_err(|error| system.log(&error.reason()))
        .is_ok()
}

fn by_ssh(
    system: &dyn System,
    host: &HostName,
    answer: Result<Pong, PeerError>,
    knocks: Knocks<'_>,
) -> Reachability {
    if answer.as_ref().is_err_and(PeerError::is_silence)
        && let Some(address) = knocks.responding_address(system)
    {
        return Reachability::Alive(format!("it responds at {address}"));
    }
    match answer {
        Ok(pong) if pong.host.same_host(host) => Reachability::Alive("it answers".to_string()),
        Ok(pong) => Reachability::Unknown(format!("it answers that it is {}", pong.host)),
        Err(error) => match error.fault {
            PeerFault::Unreachable(Trouble::NoSuchHost) => Reachability::Stranger,
            PeerFault::Unreachable(Trouble::Unreachable) => Reachability::Silent,
            PeerFault::Unreachable(Trouble::NoNetwork | Trouble::NoClient) => {
                Reachability::Unknown(error.reason())
            }
            _ => Reachability::Alive(error.reason()),
        },
    }
}
