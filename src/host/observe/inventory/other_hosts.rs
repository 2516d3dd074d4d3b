//! Finds the other hosts that this host's files name, and those whose DRBD role it cannot see.

use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::host::observe::inspect::HostState;
use std::collections::HashMap;

/// The other hosts of the table, of the state file and of drbd.conf.
pub(crate) fn peers(host_state: &HostState) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for entry in &host_state.table.entries {
        hosts.extend_from_slice(&entry.hosts);
    }
    for entry in &host_state.state_file.state_entries {
        hosts.push(entry.host.clone());
        hosts.extend(entry.home.iter().chain(&entry.previous_host).cloned());
    }
    hosts.extend(host_state.drbd.peer_names().flat_map(|name| name.parse()));
    hosts.retain(|host| *host != host_state.host);
    unique(hosts)
}

/// The hosts that may be using a resource without the kernel here showing it, each with that
/// resource. A host is `None` if drbd.conf does not name it.
pub(super) fn peers_with_unknown_role(
    configured: &[ResourceConfig],
    replicas: &[Replica],
) -> Vec<(ResourceName, Option<String>)> {
    let replicas: HashMap<_, _> = replicas.iter().map(|it| (&it.resource, it)).collect();
    // DRBD 8 does not name its peer. Unless that is Secondary, it is not known which host of
    // drbd.conf may be using the resource.
    let is_named_or_secondary = |peer: &Peer| peer.is_named() || peer.role == Role::Secondary;
    let mut pairs = Vec::new();
    for config in configured {
        let unknown_peers = match replicas.get(&config.resource) {
            // Only the hosts to which the kernel has no connection are in doubt.
            Some(replica) if replica.peers.iter().all(is_named_or_secondary) => {
                config.peers_missing_in_kernel(replica)
            }
            // The resource is down, or has such an unnamed peer. So all its hosts are in doubt.
            _ => config.peers.iter().collect(),
        };
        for peer in unknown_peers {
            if peer.hosts.is_empty() {
                pairs.push((config.resource.clone(), None));
            }
            for host in &peer.hosts {
                pairs.push((config.resource.clone(), Some(host.clone())));
            }
        }
    }
    pairs
}
