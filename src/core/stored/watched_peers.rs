//! The other hosts whose role DRBD has shown for as long as they were known to be up.
//!
//! A lost peer looks the same whether it has died or has gone on alone. That it was never seen
//! Primary proves something only if this host was there to see it.

use crate::core::drbd::links::{all_links, resource_connected_to};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::report::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};

/// The connections to a host that has died do not all time out at once.
const SECONDS_TO_LOSE_ALL: u64 = 30;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchedPeer {
    pub resource: ResourceName,
    pub host: HostName,
    /// When the connection was first missed, in seconds since 1970.
    pub lost_at: Option<u64>,
}

/// The records that follow `before`. One ends when this host stops waiting for the peer, or when
/// another resource shows that the peer has outlived the connection.
pub(crate) fn update(
    before: &[WatchedPeer],
    replicas: &[Replica],
    configured: &[ResourceConfig],
    now: u64,
) -> Vec<WatchedPeer> {
    let mut after = Vec::new();
    for (resource, link) in all_links(replicas, configured) {
        let Some(host) = link.host() else {
            continue;
        };
        let mut lost_at = None;
        if !link.is_connected() {
            let known = before.iter().find(|it| it.is_about(resource, host));
            let Some(known) = known.filter(|_| link.is_trying_to_connect()) else {
                continue;
            };
            let since = known.lost_at.unwrap_or(now);
            if now.abs_diff(since) > SECONDS_TO_LOSE_ALL
                && resource_connected_to(replicas, configured, host).is_some()
            {
                continue;
            }
            lost_at = Some(since);
        }
        after.push(WatchedPeer {
            resource: resource.clone(),
            host: host.clone(),
            lost_at,
        });
    }
    after
}

impl WatchedPeer {
    pub(crate) fn is_about(&self, resource: &ResourceName, host: &HostName) -> bool {
        self.resource == *resource && self.host == *host
    }
}
