//! Decides when a domU on a shared resource may start without an answer from the resource's peer.
//!
//! Normally the peer must say that it does not run the domU. That is not needed if it is *idle*:
//! DRBD shows it as a connected Secondary, which can have no guest on the resource. If it is
//! promoted later and wants to start the domU, it asks this host first, and finds the domU's lock
//! or its domain. There are three more conditions:
//!
//! * The peer is a connected Secondary for every resource that it has with this host. Otherwise it
//!   could run the domU on other disks than the config here names.
//! * The shared resources have no third host. With one, only the peer's answer tells of writes that
//!   did not reach this host.
//! * The domU is at home here. Otherwise only the peer's answer tells of disks that this host does
//!   not have.

use crate::core::drbd::ResourceConfig;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::report::names::HostName;
use crate::core::start::StartFacts;
use crate::core::storage::shared_resources_of;

/// Whether the host behind this link, which is a connected Secondary, need not answer before a start.
pub(super) fn is_idle(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    let Some(host) = link.host() else {
        return false;
    };
    let mut shared = shared_resources_of(facts.disks).into_iter();
    let has_no_third_host = shared.all(|name| {
        facts
            .resource_config(name)
            .is_some_and(|file| file.peers.len() == 1)
    });
    let mut common_resources = facts
        .configured
        .iter()
        .filter(|file| file.may_have_host(host));
    facts.placement.is_only_here()
        && has_no_third_host
        && common_resources.all(|file| is_secondary_for(facts, file, host))
}

/// Whether `host` is a connected Secondary for the resource that `file` defines in drbd.conf. The
/// kernel must know all of its peers and volumes, or else its view proves nothing.
fn is_secondary_for(facts: &StartFacts<'_>, file: &ResourceConfig, host: &HostName) -> bool {
    facts.replica(&file.resource).is_some_and(|replica| {
        let is_secondary_there =
            |link: &DrbdLink<'_>| link.leads_only_to(host) && link.is_secondary();
        file.is_all_in_kernel(replica) && links(replica, Some(file)).iter().any(is_secondary_there)
    })
}
