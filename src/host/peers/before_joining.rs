//! Keeps a host that is up outside our cluster from starting a domU behind a standing fence.
//!
//! The host may have been fenced and have booted since. If it were cut off again before the others
//! had noticed it, they would start the domU too. A ping ends the fence on the host that gets it.

use crate::core::drbd::links::links;
use crate::core::names::unique;
use crate::core::names::{HostName, ResourceName};
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::store::fences;
use crate::peer::RemoteHost;
use crate::system::System;

/// Pings the members to which these resources are connected, unless this host has joined the
/// cluster. Returns the first that does not answer.
pub(crate) fn peer_that_cannot_be_told(
    system: &dyn System,
    host_state: &HostState,
    resources: &[&ResourceName],
) -> Option<HostName> {
    let config = cluster_status::our_config(system).filter(|_| !fences::is_watching(system))?;
    let drbd = &host_state.drbd;
    let mut peers = Vec::new();
    for replica in resources
        .iter()
        .filter_map(|name| drbd.kernel_replica(name))
    {
        for link in links(replica, drbd.configured_resource(&replica.resource)) {
            peers.extend(
                link.connected_host_with_disk()
                    .filter(|host| config.has_member(host))
                    .cloned(),
            );
        }
    }
    let is_silent = |peer: &HostName| {
        RemoteHost::new(system, &host_state.host, peer)
            .ping()
            .is_err()
    };
    unique(peers).into_iter().find(is_silent)
}
