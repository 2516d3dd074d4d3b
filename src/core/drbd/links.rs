//! Finds out which host a DRBD peer is, wherever a connection has to be matched with a host.
//!
//! DRBD 8 does not name its only peer. DRBD 9 names each connection: after its host, unless
//! drbd.conf gives it another name. So only drbd.conf can tell which host is at the other end.
//!
//! A [`DrbdLink`] joins the two views of one peer: the connection that the kernel shows, and the
//! *section* of drbd.conf (`on HOST { … }`) that names its host. A [`ResourceConfig`] is one
//! resource as drbd.conf defines it.

use crate::core::drbd::{
    ConfiguredPeer, Connection, Disk, Peer, PeerVolume, Replica, ResourceConfig, Role,
};
use crate::core::report::names::{HostName, ResourceName, sole};
use std::collections::HashMap;

/// Another host of a resource, as one host sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrbdLink<'a> {
    /// The hosts at the other end, usually one. There are several for a section `on alpha beta`, of
    /// which one has the disk, and none if drbd.conf names no host (`floating`) or is not known.
    pub hosts: Vec<HostName>,
    /// The connection as the kernel shows it. `None`: only drbd.conf has it.
    pub peer: Option<&'a Peer>,
    /// The kernel or drbd.conf has a connection between the two hosts. DRBD 9 allows replicas
    /// without one.
    pub has_connection: bool,
    /// The peer has no disk on purpose. Such a tiebreaker need not be a Dom0.
    pub is_diskless: bool,
    /// drbd.conf has fencing for the resource.
    pub has_fencing: bool,
}

/// The links of a replica: first to the peers that the kernel shows, then to those that only
/// drbd.conf has. `configured` is the resource as drbd.conf defines it.
pub fn links<'a>(replica: &'a Replica, configured: Option<&ResourceConfig>) -> Vec<DrbdLink<'a>> {
    let mut links = Vec::from_iter(replica.peers.iter().map(|it| DrbdLink::of(it, configured)));
    let Some(configured) = configured else {
        return links;
    };
    for section in configured.peers_missing_in_kernel(replica) {
        links.push(DrbdLink {
            hosts: hosts_of_section(section),
            peer: None,
            has_connection: section.has_connection,
            is_diskless: section.diskless,
            has_fencing: configured.has_fencing(),
        });
    }
    links
}

/// A resource that is connected to `host`, which proves that `host` is up.
pub(crate) fn resource_connected_to<'a>(
    replicas: &'a [Replica],
    configured: &[ResourceConfig],
    host: &HostName,
) -> Option<&'a ResourceName> {
    for (resource, link) in all_links(replicas, configured) {
        if link.is_connected() && link.leads_only_to(host) {
            return Some(resource);
        }
    }
    None
}

/// Whether the replica is connected to the host of a request or a migration.
pub(crate) fn is_connected_to_partner(
    replica: &Replica,
    configured: &ResourceConfig,
    partner: &HostName,
) -> bool {
    links(replica, Some(configured))
        .iter()
        .any(|link| link.is_to_partner(partner) && link.is_connected())
}

/// The links of all these replicas, each with the name of its resource.
pub(crate) fn all_links<'a>(
    replicas: &'a [Replica],
    configured: &[ResourceConfig],
) -> Vec<(&'a ResourceName, DrbdLink<'a>)> {
    let by_name: HashMap<&ResourceName, &ResourceConfig> = configured
        .iter()
        .map(|config| (&config.resource, config))
        .collect();
    let mut all = Vec::new();
    for replica in replicas {
        for link in links(replica, by_name.get(&replica.resource).copied()) {
            all.push((&replica.resource, link));
        }
    }
    all
}

/// The hosts that a section of drbd.conf names.
pub(crate) fn hosts_of_section(section: &ConfiguredPeer) -> Vec<HostName> {
    section
        .hosts
        .iter()
        .filter_map(|name| name.parse().ok())
        .collect()
}

impl<'a> DrbdLink<'a> {
    /// The link of a connection that the kernel shows, with the hosts that drbd.conf has for it.
    pub fn of(peer: &'a Peer, configured: Option<&ResourceConfig>) -> DrbdLink<'a> {
        let sections = configured.map_or(&[][..], |it| &it.peers);
        // The unnamed peer of DRBD 8 belongs to the only section. DRBD 9 is matched by name.
        let section = match sections {
            [only] if !peer.is_named() => Some(only),
            _ => sections
                .iter()
                .find(|section| section.name.as_ref() == Some(&peer.name)),
        };
        let hosts = match section {
            Some(section) => hosts_of_section(section),
            // Without a section, the name of the connection is taken for that of its host.
            None if peer.is_named() => peer.name.parse().into_iter().collect(),
            None => Vec::new(),
        };
        DrbdLink {
            hosts,
            peer: Some(peer),
            has_connection: true,
            is_diskless: peer.is_client() || section.is_some_and(|section| section.diskless),
            has_fencing: configured.is_some_and(ResourceConfig::has_fencing),
        }
    }

    /// The host, if it is certain which.
    pub fn host(&self) -> Option<&HostName> {
        sole(&self.hosts)
    }

    /// Whether the link names that host. For a section `on alpha beta`, it names both.
    pub(crate) fn leads_to(&self, host: &HostName) -> bool {
        self.hosts.contains(host)
    }

    /// Whether the link leads to that host, and drbd.conf names no other host for it.
    pub(crate) fn leads_only_to(&self, host: &HostName) -> bool {
        self.host() == Some(host)
    }

    /// Whether the link leads to that host, or nothing says to which one it leads.
    pub(crate) fn may_lead_to(&self, host: &HostName) -> bool {
        self.hosts.is_empty() || self.leads_to(host)
    }

    /// Whether the kernel has a name for the connection (DRBD 9).
    pub(crate) fn has_connection_name(&self) -> bool {
        self.peer.is_some_and(Peer::is_named)
    }

    /// Whether this link leads to `partner`, the other host of a request or migration. With DRBD 8
    /// it always does, because there is only one peer.
    pub(crate) fn is_to_partner(&self, partner: &HostName) -> bool {
        self.peer.is_some() && (!self.has_connection_name() || self.leads_to(partner))
    }

    /// The peer's name in messages.
    pub fn display_name(&self) -> String {
        match (self.host(), self.peer) {
            (Some(host), _) => host.to_string(),
            (None, Some(peer)) if peer.is_named() => peer.name.clone(),
            (None, _) => "the peer".to_string(),
        }
    }

    pub fn connection(&self) -> Option<&'a Connection> {
        self.peer.map(|peer| &peer.connection)
    }

    pub fn is_connected(&self) -> bool {
        self.connection() == Some(&Connection::Connected)
    }

    /// The host, if it is connected and meant to have a disk.
    pub(crate) fn connected_host_with_disk(&self) -> Option<&HostName> {
        self.host()
            .filter(|_| self.is_connected() && !self.is_diskless)
    }

    pub fn is_standalone(&self) -> bool {
        self.connection() == Some(&Connection::StandAlone)
    }

    /// Whether the kernel has the connection, and it is neither Connected nor StandAlone.
    pub fn is_trying_to_connect(&self) -> bool {
        self.peer.is_some() && !self.is_connected() && !self.is_standalone()
    }

    /// Whether the kernel shows volumes of the peer, and the condition holds for each.
    fn has_only_volumes(&self, condition: impl Fn(&PeerVolume) -> bool) -> bool {
        self.peer
            .is_some_and(|peer| peer.has_only_volumes(condition))
    }

    /// Whether the link is StandAlone, and that says no more than if it were trying to connect. With
    /// fencing, a disconnect beside a Primary would have left the disk Outdated. And one side of a
    /// split brain would have writes of its own.
    pub(crate) fn is_standalone_but_idle(&self) -> bool {
        self.is_standalone()
            && self.has_fencing
            && self.has_only_volumes(|it| it.out_of_sync_kib == Some(0))
    }

    pub fn is_primary(&self) -> bool {
        self.peer.is_some_and(|peer| peer.role == Role::Primary)
    }

    /// Whether the peer is connected, and its disk there has every write.
    pub(crate) fn is_up_to_date(&self) -> bool {
        self.is_connected() && self.has_only_volumes(|it| it.disk == Disk::UpToDate)
    }

    /// Whether this host shows every disk of the peer as Outdated.
    pub(crate) fn is_outdated(&self) -> bool {
        self.has_only_volumes(|it| it.disk == Disk::Outdated)
    }

    /// Whether the peer is a connected Secondary that should have disks, and has lost them all.
    pub(crate) fn has_lost_its_disk(&self) -> bool {
        self.is_secondary()
            && !self.is_diskless
            && self.has_only_volumes(|it| it.disk.is_lost() && !it.client)
    }

    /// Whether the peer is connected and Secondary, and so does not use the disk.
    pub(crate) fn is_secondary(&self) -> bool {
        self.is_connected() && self.peer.is_some_and(|peer| peer.role == Role::Secondary)
    }
}
