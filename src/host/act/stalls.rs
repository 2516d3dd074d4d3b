//! Ends the stall of a Primary whose writes wait for peers that are known to be off.
//!
//! DRBD runs its handler only once, and that gives up after some minutes. `resume-io` then takes
//! the place of its answer. It begins a new data generation too, but does not mark the peer as
//! Outdated. So later starts rest on the declaration that the peer is dead, which must follow.

use super::cluster_attributes;
use crate::core::cluster::status::ClusterStatus;
use crate::core::cluster::unattended::is_stalled_by_fencing;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{DrbdVersion, ResourceConfig};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::drbd;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::DrbdState;
use crate::system::System;

/// A resource whose writes wait for an answer about lost peers.
pub(crate) struct Stall<'a> {
    pub resource: &'a ResourceName,
    pub lost_links: Vec<DrbdLink<'a>>,
    configured: &'a ResourceConfig,
    version: Option<DrbdVersion>,
}

/// The lock that DRBD's handler holds while it works on the resource.
pub(crate) fn handler_lock(resource: &ResourceName) -> String {
    format!("fence-peer-{resource}")
}

pub(crate) fn find(drbd: &DrbdState) -> Vec<Stall<'_>> {
    let mut stalls = Vec::new();
    for configured in &drbd.conf.resources {
        let resource = &configured.resource;
        let replica = drbd.kernel_replica(resource);
        if replica.is_some_and(|replica| is_stalled_by_fencing(replica, configured)) {
            let mut lost_links = drbd.absent_links(resource);
            lost_links.retain(|link| !link.is_outdated());
            stalls.push(Stall {
                resource,
                lost_links,
                configured,
                version: drbd.major_version,
            });
        }
    }
    stalls
}

/// The stalls for which no handler is at work.
pub(crate) fn abandoned<'a>(system: &dyn System, drbd: &'a DrbdState) -> Vec<Stall<'a>> {
    let mut stalls = find(drbd);
    stalls.retain(|stall| !stall.has_handler(system));
    stalls
}

/// Ends the abandoned stalls that wait only for hosts that our cluster has fenced. That takes no
/// time, so it comes before any start.
pub(crate) fn end_after_fences(system: &dyn System, us: &HostName, drbd: &DrbdState) {
    let stalls = abandoned(system, drbd);
    if stalls.is_empty() {
        return;
    }
    let Some(status) = cluster_status::own_cluster(system) else {
        return;
    };
    for stall in stalls {
        if stall.waits_only_for_dead(&status, &[]) {
            system.log_error(stall.end(system, us, &status));
        }
    }
}

impl Stall<'_> {
    pub(crate) fn has_handler(&self, system: &dyn System) -> bool {
        system.lock_holder(&handler_lock(self.resource)).is_some()
    }

    /// Whether each lost peer is fenced, or one of the hosts that are `vouched_for`.
    pub(crate) fn waits_only_for_dead(
        &self,
        status: &ClusterStatus,
        vouched_for: &[HostName],
    ) -> bool {
        let is_dead = |host: &HostName| status.is_down(host) || vouched_for.contains(host);
        self.lost_links
            .iter()
            .all(|link| link.host().is_some_and(is_dead))
    }

    /// Records in the cluster that the lost peers have old data, and lets the writes go on.
    pub(crate) fn end(
        &self,
        system: &dyn System,
        us: &HostName,
        status: &ClusterStatus,
    ) -> Result<(), Message> {
        let resource = self.resource;
        for link in self.lost_links.iter().filter(|link| !link.is_diskless) {
            // The next `monitor` writes an attribute that is missing, long before its host has booted.
            if let Some(node) = link.host().and_then(|host| status.node(host))
                && let Err(why) =
                    cluster_attributes::record_old_data(system, us, &node.name, resource)
            {
                system.log(&format!("{resource}: {}", why.english()));
            }
        }
        drbd::resume_io(system, self.version, self.configured)?;
        system.log(&format!("{resource}: its writes go on without its peer"));
        Ok(())
    }
}
