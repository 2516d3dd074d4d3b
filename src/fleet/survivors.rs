//! Keeps a host declared dead although a resync between the survivors has changed DRBD's metadata.
//! This matters only for a resource with three or more disks.
//!
//! Say that C is dead, and that A and B, the *survivors*, are still connected:
//!
//! 1. A and B have the bitmap UUID 10 for C. As long as it stays 10, it is a *proof* that C has not
//!    been back, and the declaration that C is dead counts.
//! 2. A resyncs B. DRBD thereby changes B's bitmap UUID for C, say to 20, and B has lost its proof.
//! 3. A and B exchange their *views*: a [`SurvivorView`] for each resource and absent host.
//! 4. B learns that A has the same data, and still has 10. It saves an alias that its 20 stands
//!    for 10, and so has its proof again.
//!
//! This file does the exchange and saves the aliases. [`crate::core::stored::absence`] decides on them.

use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::stored::absence::{AbsentPeer, SurvivorView};
use crate::core::stored::dead_host::{BitmapUuids, DeadHost};
use crate::host::observe::inspect::DrbdState;
use crate::host::store::{dead_hosts, rewritten_uuids};
use crate::peer::{RemoteHost, ssh};
use crate::system::System;

/// Exchanges views about these resources with the other survivors, so that each can restore its
/// proofs. It does nothing unless one replica is absent and another is connected.
///
/// Returns the resources for which it has to be repeated later, because a resync to this host is
/// still running, and may change the bitmap UUIDs here.
pub(crate) fn renew_absence_proofs(
    system: &dyn System,
    this_host: &HostName,
    drbd: &DrbdState,
    resources: &[&ResourceName],
) -> Vec<ResourceName> {
    let mut resources = resources.to_vec();
    resources.retain(|name| !drbd.absent_links(name).is_empty());
    let hosts = unique(resources.iter().flat_map(|name| drbd.connected_hosts(name)));
    if hosts.is_empty() || !ssh::has_key(system, this_host) {
        return Vec::new();
    }
    // The resources that have a host which is declared dead, here or on another survivor.
    let mut with_dead_host = Vec::new();
    for dead in dead_hosts::read(system) {
        with_dead_host.extend(dead.disks.into_keys());
    }
    // Perhaps only the last peer has a proof. This host then learns it last, so all other peers get
    // a second turn, in which they can learn it from this host.
    let all_but_last = &hosts[..hosts.len() - 1];
    for host in hosts.iter().chain(all_but_last) {
        let their_view = exchange_views(system, this_host, drbd, host, &resources);
        for absence in their_view {
            if absence.is_declared_dead {
                with_dead_host.push(absence.resource);
            }
        }
    }
    // Without a declaration there is no proof to keep.
    resources.retain(|name| {
        let replica = drbd.kernel_replica(name);
        with_dead_host.contains(name) && replica.is_some_and(|it| it.is_resync_target())
    });
    resources.into_iter().cloned().collect()
}

/// Sends this host's view to `peer`, and learns from the one that comes back. Returns the peer's
/// view, which is empty if the request has failed.
fn exchange_views(
    system: &dyn System,
    this_host: &HostName,
    drbd: &DrbdState,
    peer: &HostName,
    resources: &[&ResourceName],
) -> Vec<SurvivorView> {
    // The peer has told nothing yet, so this only reads the view.
    let our_view = learn_and_make_view(system, drbd, peer, resources, &[]);
    let their_view = match RemoteHost::new(system, this_host, peer).exchange_absences(&our_view) {
        Ok(their_view) => their_view,
        Err(error) => {
            system.log(&error.reason());
            return Vec::new();
        }
    };
    // There is nothing to learn from an equal view.
    if their_view != our_view {
        answer_absences(system, drbd, peer, &their_view);
    }
    their_view
}

/// The other end of the exchange: learns from the view that `peer` has sent, and returns this
/// host's view of the same resources.
pub(crate) fn answer_absences(
    system: &dyn System,
    drbd: &DrbdState,
    peer: &HostName,
    their_view: &[SurvivorView],
) -> Vec<SurvivorView> {
    let resources = unique(their_view.iter().map(|absence| &absence.resource));
    learn_and_make_view(system, drbd, peer, &resources, their_view)
}

/// Saves an alias for each proof that this host can adopt from `their_view`, which is that of `peer`.
/// Returns this host's view of the resources, with what it has just learned.
fn learn_and_make_view(
    system: &dyn System,
    drbd: &DrbdState,
    peer: &HostName,
    resources: &[&ResourceName],
    their_view: &[SurvivorView],
) -> Vec<SurvivorView> {
    let dead_hosts = dead_hosts::read(system);
    let mut our_view = Vec::new();
    for &name in resources {
        // Views are exchanged only between the survivors of the same resource.
        if !drbd.connected_hosts(name).contains(peer) {
            continue;
        }
        for mut absent in drbd.absent_peers(system, name) {
            let declared = declared_uuids(&dead_hosts, &absent);
            let theirs = their_view
                .iter()
                .find(|theirs| theirs.resource == *name && theirs.host == absent.host);
            // There is an alias to save if the peer has a proof that this host lacks, and both have
            // the same data generation.
            if let Some(rewritten) =
                theirs.and_then(|theirs| absent.alias_for_adopted_proof(theirs, declared))
            {
                rewritten_uuids::save(system, rewritten.clone());
                absent.rewritten_uuids = Some(rewritten);
            }
            our_view.push(absent.to_survivor_view(declared));
        }
    }
    our_view
}

/// The bitmap UUIDs that were saved for this resource when the absent host was declared dead.
fn declared_uuids<'a>(dead_hosts: &'a [DeadHost], absent: &AbsentPeer) -> Option<&'a BitmapUuids> {
    let mut dead_hosts = dead_hosts.iter();
    let dead = dead_hosts.find(|dead| dead.host == absent.host)?;
    dead.disks.get(&absent.resource)
}
