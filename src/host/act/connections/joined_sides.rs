//! Keeps the two sides of a split brain apart where DRBD 9 connects them without a word.
//! [`joined_rivals`] tells when it does.

use super::ATTEMPTS;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Peer, Replica, ResourceConfig};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::replication::forgotten_writes::peers_passed_over;
use crate::core::replication::unreplicated_writes::joined_rivals;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::drbd::{PeerConnection, get_gi};
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::stale_generations;
use crate::host::store::refused_resyncs;
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::System;
use crate::system::poll::with_retries;

/// Disconnects a replica that has writes of its own, and has joined the side of a Primary. Returns
/// whether it has such writes.
pub(crate) fn leave(system: &dyn System, replica: &Replica, configured: &ResourceConfig) -> bool {
    let is_ahead_of = |peer| get_gi::is_ahead_of(system, configured, peer).unwrap_or(false);
    if !joined_rivals(replica).into_iter().any(is_ahead_of) {
        return false;
    }
    for peer in replica.connected_peers().filter(|it| !it.is_client()) {
        let left = PeerConnection { configured, peer }.disconnect(system);
        system.log_error(left.map_err(Message::from));
    }
    refused_resyncs::remember(system, replica.resource.as_str());
    true
}

/// The peers to which this Primary has to resync what they have missed. A host that a failover has
/// left may have writes of its own. It is asked to [`leave`] then, and spared if it does not answer.
pub(crate) fn peers_to_resync<'a>(
    system: &dyn System,
    replica: &'a Replica,
    configured: &ResourceConfig,
) -> Vec<&'a Peer> {
    let has_checked = |host: &HostName| {
        hostname::host(system).is_ok_and(|us| {
            let peer = RemoteHost::new(system, &us, host);
            peer.protect_lone_writes(&replica.resource).is_ok()
        })
    };
    let mut peers = peers_passed_over(replica);
    peers.retain(|peer| {
        let record = stale_generations::read(system);
        let link = DrbdLink::of(peer, Some(configured));
        let mut left = record.of_failovers();
        let left = left.find(|it| it.resource == replica.resource && link.leads_to(&it.host));
        left.is_none_or(|it| has_checked(&it.host))
    });
    peers
}

/// For the timer, and for the request of a Primary.
pub(crate) fn leave_all(system: &dyn System, drbd: &DrbdState) {
    for replica in &drbd.replicas {
        if let Some(configured) = drbd.configured_resource(&replica.resource) {
            leave(system, replica, configured);
        }
    }
}

/// Runs `attach` while the replica is not connected, so that DRBD compares the disks as at a boot.
/// With a quorum, the Primary may need this host, so the timer has to find a split brain.
pub(crate) fn attach_apart(
    system: &dyn System,
    replica: &Replica,
    configured: &ResourceConfig,
    attach: impl FnOnce(),
) {
    let mut peers = Vec::from_iter(replica.connected_peers());
    peers.retain(|it| it.is_named() && replica.peer_is_primary() && !configured.quorum);
    let mut left = Vec::new();
    for peer in peers {
        let this_end = LinkEnd::from_replica(msg!("this host"), configured, replica, Some(peer));
        let far_end = LinkEnd::far_end_of(&replica.resource, &DrbdLink::of(peer, Some(configured)));
        let link = PeerConnection { configured, peer };
        if let Ok(permit) = may_connect(&this_end, &far_end, ConnectIntent::KeepBothSides)
            && link.drop_connection(system).is_ok()
        {
            left.push((link, permit));
        }
    }
    attach();
    for (link, permit) in left {
        let connected = with_retries(system, ATTEMPTS, || link.connect(system, permit.clone()));
        system.log_error(connected.map_err(Message::from));
    }
}
