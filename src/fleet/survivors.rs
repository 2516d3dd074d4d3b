//! Compares with the other survivors since when a host has been absent.
//!
//! The *survivors* of a resource are the hosts with a disk that are still connected while another
//! host is absent. Their *proof* that a dead host has not been back is its bitmap UUID in DRBD's
//! metadata. A resync between survivors rewrites that UUID on its target. So they exchange their
//! *views*, one [`PeerAbsence`] for each resource and absent host, and the target saves what its
//! new UUID stands for. [`crate::core::absence`] has the details.

use crate::core::absence::{AbsentPeer, PeerAbsence};
use crate::core::dead_host::{BitmapUuids, DeadHost};
use crate::core::fleet::links;
use crate::core::names::{HostName, ResourceName, has_host, unique};
use crate::host::observe::inspect::DrbdState;
use crate::host::store::{dead_hosts, rewritten_uuids};
use crate::peer::{RemoteHost, ssh};
use crate::system::System;

/// Lets this host and its connected peers restore each other's proofs that a dead host has not been
/// back, for these resources. It does nothing unless one replica is absent and another is
/// connected.
///
/// Returns the resources for which it has to be repeated, because a resync is still running here.
pub(crate) fn renew_absence_proofs(
    system: &dyn System,
    this_host: &HostName,
    drbd: &DrbdState,
    resources: &[&ResourceName],
) -> Vec<ResourceName> {
    let mut resources = resources.to_vec();
    resources.retain(|name| !drbd.absent_links(name).is_empty());
    let hosts = unique(resources.iter().flat_map(|name| survivors(drbd, name)));
    if hosts.is_empty() || !ssh::has_key(system, this_host) {
        return Vec::new();
    }
    // The resources that have a host which is declared dead, here or on another survivor.
    let mut with_dead_host = Vec::new();
    for dead in dead_hosts::read(system) {
        with_dead_host.extend(dead.disks.into_keys());
    }
    // This host may learn the proof only from the last peer. All before that one get a second turn,
    // so that they can learn it from this host.
    let all_but_last = &hosts[..hosts.len() - 1];
    for host in hosts.iter().chain(all_but_last) {
        let our_view = view_for(system, drbd, host, &resources);
        match RemoteHost::new(system, this_host, host).exchange_absences(&our_view) {
            Ok(their_view) => {
                // An equal view proves nothing new. What another one proves is saved as if the peer
                // had sent it in a request, but the answer is not needed.
                if their_view != our_view {
                    answer_absences(system, drbd, host, &their_view);
                }
                let proved = their_view
                    .into_iter()
                    .filter(|absence| absence.is_declared_dead);
                with_dead_host.extend(proved.map(|absence| absence.resource));
            }
            // An older release does not know this request.
            Err(error) if error.is_unknown_request() => {}
            Err(error) => system.log(&error.reason()),
        }
    }
    // A resync rewrites the UUID only on its target, and without a declaration there is no proof to
    // keep.
    resources.retain(|name| with_dead_host.contains(name) && is_resync_target(drbd, name));
    resources.into_iter().cloned().collect()
}

/// Learns from the view that `peer` has sent, and returns this host's view of the same resources.
pub(crate) fn answer_absences(
    system: &dyn System,
    drbd: &DrbdState,
    peer: &HostName,
    their_view: &[PeerAbsence],
) -> Vec<PeerAbsence> {
    let resources = unique(their_view.iter().map(|absence| &absence.resource));
    compare_absences(system, drbd, peer, &resources, their_view)
}

/// This host's view of the resources that it has in common with `peer`. Nothing is saved.
fn view_for(
    system: &dyn System,
    drbd: &DrbdState,
    peer: &HostName,
    resources: &[&ResourceName],
) -> Vec<PeerAbsence> {
    compare_absences(system, drbd, peer, resources, &[])
}

/// Learns from a peer's view of the absent hosts, saves what is new, and returns this host's view.
fn compare_absences(
    system: &dyn System,
    drbd: &DrbdState,
    peer: &HostName,
    resources: &[&ResourceName],
    their_view: &[PeerAbsence],
) -> Vec<PeerAbsence> {
    let dead_hosts = dead_hosts::read(system);
    let mut our_view = Vec::new();
    for &name in resources {
        // Views are exchanged only between the survivors of the same resource.
        if !has_host(&survivors(drbd, name), peer) {
            continue;
        }
        for mut absent in drbd.absent_peers(system, name) {
            let declared = declared_uuids(&dead_hosts, &absent);
            let theirs = their_view
                .iter()
                .find(|theirs| theirs.resource == *name && theirs.host.same_host(&absent.host));
            if let Some(rewritten) =
                theirs.and_then(|theirs| absent.note_from_survivor(theirs, declared))
            {
                rewritten_uuids::save(system, rewritten.clone());
                absent.rewritten_uuids = Some(rewritten);
            }
            our_view.push(absent.to_peer_absence(declared));
        }
    }
    our_view
}

/// The hosts that have a disk of the resource and are connected.
fn survivors(drbd: &DrbdState, name: &ResourceName) -> Vec<HostName> {
    let Some(replica) = drbd.kernel_replica(name) else {
        return Vec::new();
    };
    links(replica, drbd.configured_resource(name))
        .iter()
        .filter_map(|link| link.connected_host_with_disk().cloned())
        .collect()
}

fn is_resync_target(drbd: &DrbdState, name: &ResourceName) -> bool {
    drbd.kernel_replica(name)
        .is_some_and(|replica| replica.is_resync_target())
}

/// The bitmap UUIDs that were saved for this resource when the absent host was declared dead.
fn declared_uuids<'a>(dead_hosts: &'a [DeadHost], absent: &AbsentPeer) -> Option<&'a BitmapUuids> {
    let mut dead_hosts = dead_hosts.iter();
    let dead = dead_hosts.find(|dead| dead.host.same_host(&absent.host))?;
    dead.disks.get(&absent.resource)
}
