//! A start does not wait for a host that was declared dead. These two steps make sure that such a
//! host has not come back: [`wait_for_drbd`] before the decision to start, and
//! [`check_still_absent`] after the promotion.
//!
//! A declaration is saved with DRBD's bitmap UUIDs for that host. A connection replaces them, so
//! the declaration counts only while the metadata still has the same ones.

use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::stored::dead_host::DiskDeclaration;
use crate::host::observe::inspect::DrbdState;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// How long DRBD gets to find a peer. It tries every ten seconds (`connect-int`).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Gives DRBD the time to connect to a host that was declared dead and is up again. `resources` are
/// disks of the domU that is to start. The wait ends when each has a connected peer, after
/// [`CONNECT_TIMEOUT`], or at a signal.
///
/// Any peer counts, so nothing is waited for if a third host is connected. In either case the
/// caller then probes the dead host over ssh.
pub(super) fn wait_for_drbd(system: &dyn System, drbd: &DrbdState, resources: &[&ResourceName]) {
    let poll = Poll::new(system, CONNECT_TIMEOUT, Duration::from_secs(1)).interruptible(None);
    let mut replicas = drbd.replicas.clone();
    loop {
        let mut needed = replicas
            .iter()
            .filter(|replica| resources.contains(&&replica.resource));
        if needed.all(|replica| replica.has_connected_peer()) || !poll.pause() {
            return;
        }
        replicas = drbd.query_replicas(system).unwrap_or(replicas);
    }
}

/// Checks after the promotion, in the metadata, that no dead host has been connected meanwhile.
/// Since the decision, it may have come back, taken the guest, and been cut off again. `drbd` and
/// the UUIDs in `peers` are from the decision.
pub(super) fn check_still_absent(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    peers: &[DiskDeclaration],
) -> Result<(), Message> {
    // The decision has relied only on the declarations that counted then. Each must count with the
    // present UUIDs, too.
    let relied_on =
        |peer: &&DiskDeclaration| peer.resource == *name && peer.check_still_counts().is_ok();
    for peer in peers.iter().filter(relied_on) {
        let with_current_uuids = DiskDeclaration {
            uuids_now: drbd.bitmap_uuids(system, name, &peer.host),
            ..peer.clone()
        };
        with_current_uuids.check_still_counts()?;
    }
    Ok(())
}
