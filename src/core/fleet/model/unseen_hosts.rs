//! Finds out, from DRBD, which of the hosts that have not answered may have a domU.
//!
//! A host is *unseen* if it was asked and has not answered, or was not asked. DRBD on the other
//! hosts still has a link to it, if it has a disk of the domU. That link rules the host out if it
//! shows it as Secondary, or if the host counts as dead. Every other unseen host to which a link
//! leads is a *possible* host of the domU.

use super::{DiskOnHost, Domu, DomuOnHost, Fleet, Location, NoAnswer};
use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::{HostName, unique};

// The possible hosts.
impl<'a> Domu<'a> {
    /// The unseen hosts that may run the domU, as far as the links to them have names.
    pub(crate) fn possible_unseen_hosts(&self) -> Vec<HostName> {
        let links = self.links_to_possible_hosts().into_iter();
        unique(links.flat_map(|link| &link.hosts).cloned())
    }

    /// The links to the unseen hosts that may run the domU, from all hosts that have answered.
    pub(in crate::core::fleet) fn links_to_possible_hosts(&self) -> Vec<&DrbdLink<'a>> {
        let mut possible_links = Vec::new();
        let is_shared_only = self.is_only_on_shared_resources();
        // The exclusive disks tell where the domU is. If it has none, the shared ones must do.
        let tells_location =
            |disk: &&DiskOnHost<'_>| disk.is_exclusive() || (is_shared_only && disk.is_shared());
        for disk in self.disks().filter(tells_location) {
            for link in &disk.links {
                if self.leads_to_unseen_host(disk, link)
                    && !self.is_seen_secondary(disk, link)
                    && !self.leads_to_dead_host(disk, link)
                {
                    possible_links.push(link);
                }
            }
        }
        possible_links
    }

    /// Whether the link leads to an unseen host: one that has not answered, or was not asked.
    pub(crate) fn leads_to_unseen_host(&self, disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> bool {
        if link.hosts.is_empty() {
            // drbd.conf does not name this peer, so count instead. A disk with N links has N + 1
            // replicas. If no more than N hosts have answered with it, one is unseen.
            let answered = self.hosts.iter().filter_map(|on| on.disk(disk.name()));
            return answered.count() <= disk.links.len();
        }
        link.hosts.iter().all(|host| !self.has_answered(host))
    }

    /// Whether some host that has answered sees the other end of the link as Secondary. A role is
    /// trusted only if DRBD's output about that disk was complete, and was understood.
    fn is_seen_secondary(&self, disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> bool {
        if link.is_secondary() {
            return disk.is_state_fully_known();
        }
        if link.is_primary() {
            return false;
        }
        // This link does not show the role, but the link from another replica may.
        let Some(host) = link.host() else {
            return false;
        };
        self.replicas_of(disk.name())
            .filter(|other| other.is_state_fully_known())
            .any(|other| other.link_to(host).is_some_and(DrbdLink::is_secondary))
    }

    /// Whether DRBD is trying to connect the link, and some host counts its other end as dead for
    /// this disk.
    pub(in crate::core::fleet) fn leads_to_dead_host(
        &self,
        disk: &DiskOnHost<'_>,
        link: &DrbdLink<'_>,
    ) -> bool {
        let replicas = self.replicas_of(disk.name());
        let mut dead = replicas.flat_map(|other| &other.dead_hosts);
        link.is_trying_to_connect() && dead.any(|host| link.leads_only_to(host))
    }

    /// Whether DRBD shows the domU's disks Primary on an unseen host.
    pub(crate) fn has_primary_on_unseen_host(&self) -> bool {
        self.link_to_unseen_primary().is_some()
    }

    /// The link to an unseen host that is Primary for an exclusive disk of the domU.
    pub(in crate::core::fleet) fn link_to_unseen_primary(&self) -> Option<&DrbdLink<'a>> {
        // A shared resource is always Primary on two hosts, wherever the domU is.
        if self.is_only_on_shared_resources() {
            return None;
        }
        let mut possible_links = self.links_to_possible_hosts().into_iter();
        possible_links.find(|link| link.is_primary())
    }
}

// The hosts that were asked and have not answered.
impl<'a> Domu<'a> {
    /// The hosts of the fleet that have an unsupported version. Any of them may run the domU on other disks.
    pub(crate) fn unsupported_hosts(&self) -> Vec<(&'a HostName, &'a NoAnswer)> {
        Vec::from_iter(self.fleet.into_iter().flat_map(Fleet::unsupported_hosts))
    }

    /// The unanswered hosts that may run the domU or keep something of it, and what happened
    /// when they were asked. If it has no disks here, that can be any host.
    pub(crate) fn relevant_unanswered_hosts(&self) -> Vec<(&'a HostName, &'a NoAnswer)> {
        let here = self.here();
        // A host may run the domU if DRBD does not rule that out. It may keep something of it if
        // the table or a state file names it, or if it has a replica.
        let mut named = self.possible_unseen_hosts();
        named.extend(here.table_hosts.into_iter().flatten().cloned());
        for entry in self.state_entries() {
            named.push(entry.host.clone());
            named.extend(entry.home.clone());
        }
        for link in here.links().filter(|link| !link.is_diskless) {
            named.extend(link.hosts.iter().cloned());
        }
        self.unanswered_hosts()
            .filter(|(host, _)| here.disks.is_empty() || named.contains(host))
            .collect()
    }

    /// Whether every host that may have the domU was declared dead, and is still silent. The
    /// declaration need not cover its disks, so this permits no start.
    pub(crate) fn may_only_be_on_dead_hosts(&self) -> bool {
        let Some(fleet) = self.fleet else {
            return false;
        };
        let mut hosts = match &self.location {
            Location::ByStateFile(host) => vec![(*host).clone()],
            Location::Unknown(hosts) => hosts.clone(),
            _ => return false,
        };
        hosts.extend(self.possible_unseen_hosts());
        let is_dead = |host: &HostName| {
            let mut inventories = fleet.inventories().into_iter();
            inventories.any(|it| it.has_declared_dead(host)) && fleet.may_be_dead(host)
        };
        let mut links = self.links_to_possible_hosts().into_iter();
        !hosts.is_empty() && hosts.iter().all(is_dead) && links.all(|it| !it.hosts.is_empty())
    }

    /// Whether a host with the domU's disks was asked and has not answered. It makes no difference
    /// whether a witness reaches it.
    pub(crate) fn has_unanswered_disk_host(&self) -> bool {
        let links = self.hosts.iter().flat_map(DomuOnHost::links);
        let mut hosts = links
            .filter(|it| !it.is_diskless)
            .filter_map(DrbdLink::host);
        hosts.any(|host| self.was_asked(host) && !self.has_answered(host))
    }

    /// All unanswered hosts of the fleet, whatever disks they have.
    pub(in crate::core::fleet) fn unanswered_hosts(
        &self,
    ) -> impl Iterator<Item = (&'a HostName, &'a NoAnswer)> {
        self.fleet.into_iter().flat_map(Fleet::unanswered_hosts)
    }
}
