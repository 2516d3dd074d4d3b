//! Looks for the hosts that were declared dead, before and during a start that relies on that.

use crate::core::dead_host::DeadPeer;
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::host::observe::inspect::DrbdState;
use crate::system::{SleepEnd, System};
use std::time::Duration;

/// How long DRBD gets to find a peer. It tries every ten seconds (`connect-int`).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Gives DRBD time to find a peer, if one of these resources has none.
pub(super) fn wait_for_drbd(system: &dyn System, drbd: &DrbdState, resources: &[&ResourceName]) {
    let until = system.clock() + CONNECT_TIMEOUT;
    let mut replicas = drbd.replicas.clone();
    loop {
        let mut needed = replicas
            .iter()
            .filter(|replica| resources.contains(&&replica.resource));
        if !needed.any(|replica| !replica.has_connected_peer())
            || system.clock() >= until
            || system.sleep(Duration::from_secs(1)) == SleepEnd::Interrupted
        {
            return;
        }
        replicas = drbd.query_replicas(system).unwrap_or(replicas);
    }
}

/// Checks after the promotion, in the metadata, that no dead host has been connected meanwhile.
/// Since the decision, it may have come back, taken the guest, and been cut off again. `drbd` is
/// the state at the decision.
pub(super) fn check_still_absent(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    peers: &[DeadPeer],
) -> Result<(), Message> {
    let relied_on = |peer: &&DeadPeer| peer.resource == *name && peer.check_still_counts().is_ok();
    for peer in peers.iter().filter(relied_on) {
        let again = DeadPeer {
            uuids_now: drbd.bitmap_uuids(system, name, &peer.host),
            ..peer.clone()
        };
        again.check_still_counts()?;
    }
    Ok(())
}
