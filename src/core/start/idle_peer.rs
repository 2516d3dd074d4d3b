//! When a peer of a shared resource need not answer before a start, because DRBD alone shows that
//! it runs nothing.
//!
//! A Secondary has no guest on the resource. If it is promoted and starts the domU, it asks here,
//! and finds the lock or the domain. There are three more conditions:
//!
//! * The peer is a connected Secondary for every resource that it has with this host. Otherwise it
//!   could run the domU on other disks than the config here names.
//! * The shared resources have no third host. With one, only the peer's answer tells of writes that
//!   did not reach this host.
//! * The domU is at home here. Otherwise only the peer's answer tells of disks that this host does
//!   not have.

use crate::core::drbd::ResourceConfig;
use crate::core::fleet::{DrbdLink, links};
use crate::core::names::HostName;
use crate::core::start::StartFacts;
use crate::core::storage::shared_resources_of;

/// Whether the host behind this link need not answer before a start.
pub(super) fn is_idle(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    let Some(host) = link.host().filter(|_| link.is_secondary()) else {
        return false;
    };
    let mut shared = shared_resources_of(facts.disks).into_iter();
    let is_pair = shared.all(|name| {
        facts
            .resource_config(name)
            .is_some_and(|file| file.peers.len() == 1)
    });
    let mut common = facts
        .configured
        .iter()
        .filter(|file| file.may_have_host(host));
    facts.placement.is_only_here()
        && is_pair
        && common.all(|file| is_secondary_for(facts, file, host))
}

fn is_secondary_for(facts: &StartFacts<'_>, file: &ResourceConfig, host: &HostName) -> bool {
    facts.replica(&file.resource).is_some_and(|replica| {
        let is_secondary_there =
            |link: &DrbdLink<'_>| link.leads_only_to(host) && link.is_secondary();
        file.describe_missing_in_kernel(replica).is_none()
            && links(replica, Some(file)).iter().any(is_secondary_there)
    })
}
