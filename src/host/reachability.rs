//! Whether other hosts can reach a host that does not answer this one. A cut link looks like a dead
//! peer from both sides; a third host can tell the difference.

use crate::core::drbd::{ConfiguredPeer, Connection, Peer, Replica};
use crate::core::inventory::Reachability;
use crate::core::names::{HostName, ResourceName};
use crate::host::inspect::{self, DrbdState};
use crate::host::inventory;
use crate::peer::ssh::Trouble;
use crate::peer::{PeerError, PeerFault, Pong, RemoteHost, retry};
use crate::system::System;

/// Whether this host can reach each of these hosts, by its DRBD connections and by ssh.
pub fn heard(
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
    let answers = system.run_all(&calls, inventory::AT_ONCE);
    let hear = |(peer, answer): (&RemoteHost<'_>, _)| {
        let hearing = match connected_to(&drbd, &peer.host) {
            Some(name) => Reachability::Alive(format!("{name} is connected to it")),
            None => by_ssh(&peer.host, peer.pinged(answer)),
        };
        let hearing = match hearing == Reachability::Silent && !drbd.unseen.is_empty() {
            true => Reachability::Unknown(drbd.unseen.join("; ")),
            false => hearing,
        };
        (peer.host.clone(), hearing)
    };
    peers.iter().zip(answers).map(hear).collect()
}

fn by_ssh(host: &HostName, answer: Result<Pong, PeerError>) -> Reachability {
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

/// Asks each of `hosts` whether it can reach the `silent` ones, all at the same time.
pub fn ask(
    system: &dyn System,
    us: &HostName,
    hosts: &[&HostName],
    silent: &[HostName],
) -> Vec<Result<Vec<(HostName, Reachability)>, PeerError>> {
    let peers: Vec<RemoteHost<'_>> = hosts
        .iter()
        .map(|host| RemoteHost::new(system, us, host))
        .collect();
    let calls: Vec<_> = peers.iter().map(|peer| peer.hear_call(silent)).collect();
    peers
        .iter()
        .zip(retry::run_all(system, &calls, inventory::AT_ONCE))
        .map(|(peer, answer)| peer.heard(answer))
        .collect()
}

/// A silent host that another host reaches.
pub struct Reached<'a> {
    pub host: HostName,
    pub by: &'a HostName,
    /// How the other host knows.
    pub how: String,
}

/// Which of the `silent` hosts the others can reach. Those that cannot tell are left out.
pub fn reached<'a>(
    system: &dyn System,
    us: &HostName,
    others: &[&'a HostName],
    silent: &[HostName],
) -> Vec<Reached<'a>> {
    let answers = ask(system, us, others, silent).into_iter();
    let of_other = |(by, answer): (&&'a HostName, Result<Vec<_>, _>)| {
        let by = *by;
        let seen = answer.unwrap_or_default().into_iter();
        seen.filter_map(move |(host, reachability)| match reachability {
            Reachability::Alive(how) => Some(Reached { host, by, how }),
            _ => None,
        })
    };
    others.iter().zip(answers).flat_map(of_other).collect()
}

/// A DRBD resource that is connected to this host. DRBD 8 does not name the peer: then it is the
/// one other host that drbd.conf has for the resource.
pub fn connected_to<'a>(drbd: &'a DrbdState, host: &HostName) -> Option<&'a ResourceName> {
    let is_host = |name: &String| {
        name.parse()
            .is_ok_and(|name: HostName| name.same_host(host))
    };
    let is_its_own = |file: &&ConfiguredPeer| matches!(&file.hosts[..], [only] if is_host(only));
    let leads_there = |replica: &Replica, peer: &Peer| {
        let file = drbd.file(&replica.resource);
        let peers = file.map(|file| &file.peers[..]).unwrap_or_default();
        let mut its_own = peers.iter().filter(is_its_own);
        peer.is_host(host)
            || match peer.is_named() {
                true => its_own.any(|file| file.name.as_ref() == Some(&peer.name)),
                false => peers.len() == 1 && its_own.next().is_some(),
            }
    };
    let is_connected = |replica: &&Replica| {
        let mut peers = replica.peers.iter();
        peers.any(|p| p.connection == Connection::Connected && leads_there(replica, p))
    };
    let replica = drbd.replicas.iter().find(is_connected);
    replica.map(|replica| &replica.resource)
}
