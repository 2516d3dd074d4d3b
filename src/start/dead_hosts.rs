//! Looks for the hosts that were called dead, before and during a start that relies on that.

use crate::core::dead_host::DeadPeer;
use crate::core::inventory::Reachability;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName};
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::{inventory, reachability};
use crate::host::store::dead_hosts;
use crate::peer::RemoteHost;
use crate::system::{SleepEnd, System};
use std::time::Duration;

/// DRBD calls a peer every ten seconds (`connect-int`).
const CONNECTING_TIME: Duration = Duration::from_secs(15);

/// Gives DRBD time to find a peer, if one of these resources has none.
pub(super) fn wait_for_drbd(system: &dyn System, drbd: &DrbdState, resources: &[&ResourceName]) {
    let until = system.clock() + CONNECTING_TIME;
    let mut replicas = drbd.replicas.clone();
    loop {
        let mut ours = replicas
            .iter()
            .filter(|it| resources.contains(&&it.resource));
        if !ours.any(|replica| !replica.has_connected_peer())
            || system.clock() >= until
            || system.sleep(Duration::from_secs(1)) == SleepEnd::Stopped
        {
            return;
        }
        replicas = drbd.replicas_now(system).unwrap_or(replicas);
    }
}

/// Calls these hosts, and has the witnesses call them. Returns those that respond in any way; they no
/// longer count as dead.
pub(crate) fn find_alive(
    system: &dyn System,
    us: &HostName,
    hosts: &[HostName],
    witnesses: &[HostName],
) -> Vec<HostName> {
    let mut heard = reachability::heard(system, us, hosts);
    let witnesses: Vec<_> = witnesses
        .iter()
        .map(|host| RemoteHost::new(system, us, host))
        .collect();
    let calls: Vec<_> = witnesses.iter().map(|it| it.hear_call(hosts)).collect();
    let answers = system.run_all(&calls, inventory::AT_ONCE);
    for (witness, answer) in witnesses.iter().zip(answers) {
        heard.extend(witness.heard(answer).unwrap_or_default());
    }
    let mut alive = Vec::new();
    for (host, reachability) in heard {
        if matches!(reachability, Reachability::Alive(_)) {
            dead_hosts::note_alive(system, &host, "it responds");
            alive.push(host);
        }
    }
    alive
}

/// Reads the metadata again after the promotion. Since the decision, the host may have come back, taken
/// the guest, and been cut off again. `drbd` is the state at the decision.
pub(super) fn check_again(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    peers: &[DeadPeer],
) -> Result<(), Message> {
    let relied_on = |peer: &&DeadPeer| peer.resource == *name && peer.check().is_ok();
    for peer in peers.iter().filter(relied_on) {
        let again = DeadPeer {
            now: drbd.bitmap_uuids(system, name, &peer.host),
            ..peer.clone()
        };
        again.check()?;
    }
    Ok(())
}
