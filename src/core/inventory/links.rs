//! The other hosts that DRBD shows in an inventory.

use super::Inventory;
use crate::core::drbd::links::{DrbdLink, all_links, hosts_of_section, resource_connected_to};
use crate::core::report::names::{HostName, ResourceName, unique};

impl Inventory {
    /// The links of all resources of this host.
    pub fn links(&self) -> impl Iterator<Item = DrbdLink<'_>> {
        let all = all_links(&self.replicas, &self.configured);
        all.into_iter().map(|(_, link)| link)
    }

    pub(crate) fn resource_connected_to(&self, host: &HostName) -> Option<&ResourceName> {
        resource_connected_to(&self.replicas, &self.configured, host)
    }

    /// The hosts among `hosts` that may have a replica of one of this host's resources, and to
    /// which no resource is connected.
    pub(crate) fn unconnected_among(&self, hosts: &[HostName]) -> Vec<HostName> {
        let (connected, unconnected): (Vec<_>, Vec<_>) =
            self.links().partition(DrbdLink::is_connected);
        let named_in_drbd_conf = self.drbd_peer_hosts();
        let mut found = hosts.to_vec();
        // A host may have a replica if drbd.conf names it, even for a resource that is not up. It
        // may also be at the end of an unconnected link for which no host is named, as with
        // `floating`.
        found.retain(|host| {
            named_in_drbd_conf.contains(host)
                || unconnected.iter().any(|link| link.may_lead_to(host))
        });
        // A connection rules a host out only if it is certain which host is at its other end.
        for connected_host in connected.iter().filter_map(DrbdLink::host) {
            found.retain(|host| host != connected_host);
        }
        found
    }

    /// The other hosts that drbd.conf names for the resources of this host.
    pub(crate) fn drbd_peer_hosts(&self) -> Vec<HostName> {
        let sections = self.configured.iter().flat_map(|config| &config.peers);
        unique(sections.flat_map(hosts_of_section))
    }
}

/// The hosts that must be asked to find the domUs of this inventory: those of its state file, and
/// those that may use one of its disks.
pub(crate) fn hosts_that_may_have_domus(inventory: &Inventory) -> Vec<HostName> {
    let mut hosts = Vec::from_iter(inventory.state_entries.iter().map(|it| it.host.clone()));
    // The peers that the kernel shows, unless it shows them as Secondary.
    for link in inventory.links() {
        if link.peer.is_some() && !link.is_secondary() {
            hosts.extend(link.hosts);
        }
    }
    // The peers that drbd.conf names and whose role is unknown, as when the resource is down.
    // One without a host name cannot be asked.
    for (_resource, host) in &inventory.peers_not_shown_by_kernel {
        hosts.extend(host.as_deref().and_then(|it| it.parse().ok()));
    }
    unique(hosts)
}
