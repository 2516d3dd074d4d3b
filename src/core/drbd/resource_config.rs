//! A resource as drbd.conf defines it, and what of that the kernel lacks. "The file" always means
//! drbd.conf.

use crate::core::drbd::links::hosts_of_section;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{Options, Peer, Protocol, Replica};
use crate::core::report::names::{HostName, ResourceName, join};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;

/// A resource as drbd.conf defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceConfig {
    pub resource: ResourceName,
    /// The volumes on this host.
    pub volumes: Vec<ConfiguredVolume>,
    /// The options of the file, else DRBD's defaults. Of several connections the weakest `fencing`
    /// counts, and two Primaries are allowed if one of them allows it.
    pub options: Options,
    /// Every other host of the resource.
    #[serde(default)]
    pub peers: Vec<ConfiguredPeer>,
    /// DRBD 9, `auto-promote`.
    pub auto_promote: bool,
    /// DRBD 9: `quorum` is not `off`, its default. With `off` the kernel always shows `quorum:yes`.
    #[serde(default)]
    pub quorum: bool,
    /// An address that the file gives this host, and that the host lacks now. That is only looked
    /// for if the resource is down, or has given up its link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_address: Option<IpAddr>,
}

impl ResourceConfig {
    /// The names of the other hosts, if the file has any.
    pub fn hosts(&self) -> impl Iterator<Item = &String> {
        self.peers.iter().flat_map(|peer| &peer.hosts)
    }

    pub(crate) fn has_host(&self, host: &HostName) -> bool {
        self.peer_on(host).is_some()
    }

    /// Whether the file names that host, or has a `floating` peer, which can be any host.
    pub(crate) fn may_have_host(&self, host: &HostName) -> bool {
        self.has_host(host) || self.is_floating()
    }

    /// Whether this host and at least two that it connects to have a disk.
    pub(crate) fn has_three_disks(&self) -> bool {
        let others = self
            .peers
            .iter()
            .filter(|peer| peer.has_connection && !peer.diskless);
        !self.has_diskless_volume() && others.count() > 1
    }

    /// Whether the file has addresses, and no host names.
    pub(crate) fn is_floating(&self) -> bool {
        let is_unnamed = |peer: &ConfiguredPeer| peer.name.is_none() && peer.hosts.is_empty();
        self.peers.iter().any(is_unnamed)
    }

    /// The section of the file that names `host`.
    pub(crate) fn peer_on(&self, host: &HostName) -> Option<&ConfiguredPeer> {
        self.peers
            .iter()
            .find(|peer| hosts_of_section(peer).contains(host))
    }

    /// The section of the only other host, whatever the file calls it. With several other hosts it
    /// is the section that names `host`.
    pub(crate) fn only_peer_or_peer_on(&self, host: &HostName) -> Option<&ConfiguredPeer> {
        match self.peers.as_slice() {
            [only] => Some(only),
            _ => self.peer_on(host),
        }
    }

    /// Whether the file asks for a quorum, and the kernel does not show one.
    pub(crate) fn lacks_quorum(&self, replica: &Replica) -> bool {
        self.quorum && replica.volumes.iter().any(|v| v.quorum != Some(true))
    }

    /// Whether a quorum here means that no other host has one. That takes the same voters on all
    /// hosts: one whose vote does not count here may count only itself.
    pub(crate) fn has_exclusive_quorum(&self) -> bool {
        self.quorum
            && self
                .peers
                .iter()
                .all(|peer| peer.diskless || !peer.has_no_vote)
    }

    /// Whether the peer that has these hosts votes here, or breaks a tie.
    pub(crate) fn is_helped_to_quorum_by(&self, hosts: &[HostName]) -> bool {
        let mut peers = hosts.iter().filter_map(|host| self.peer_on(host));
        peers.all(|peer| !peer.has_no_vote && !peer.breaks_no_tie)
    }

    /// Whether the peer that has these hosts counts for the quorum here.
    pub(crate) fn counts_vote_of(&self, hosts: &[HostName]) -> bool {
        let mut peers = hosts.iter().filter_map(|host| self.peer_on(host));
        peers.all(|peer| !peer.has_no_vote)
    }

    /// Whether this host has `disk none` for at least one volume.
    pub fn has_diskless_volume(&self) -> bool {
        self.volumes.iter().any(|volume| volume.disk == NO_DISK)
    }

    /// Whether this host has `disk none` for every volume.
    pub(crate) fn has_no_disk_at_all(&self) -> bool {
        self.volumes.iter().all(|volume| volume.disk == NO_DISK)
    }

    /// The `after-sb` policies of each connection.
    pub(crate) fn policies(&self) -> impl Iterator<Item = &SplitBrainPolicies> {
        self.peers.iter().map(|peer| &peer.policies)
    }

    /// The options of the file for the DRBD 9 connection of this name.
    pub(crate) fn options_of(&self, connection: &str) -> Option<&Options> {
        let peer = self
            .peers
            .iter()
            .find(|peer| peer.has_connection && peer.name.as_deref() == Some(connection))?;
        Some(peer.options.as_ref().unwrap_or(&self.options))
    }

    /// `RESOURCE:HOST`, by which drbdadm finds a connection of DRBD 9. The name of the connection
    /// is replaced by that of its host, because drbdadm crashes on a name that is not a host's
    /// (`ctx_by_name` in its source).
    pub(crate) fn resource_and_host_operand(&self, connection: &str) -> String {
        let mut peers = self.peers.iter();
        let peer = peers.find(|peer| peer.name.as_deref() == Some(connection));
        let host = peer.and_then(|peer| peer.hosts.first());
        let host = host.map_or(connection, String::as_str);
        format!("{}:{host}", self.resource)
    }

    /// The operand of `drbdadm connect` for a peer. On DRBD 9 it has to name the peer: given only
    /// the resource, the command stops at the first one that is not StandAlone. On DRBD 8, and with
    /// `floating`, there is no name to give.
    pub(crate) fn connect_operand(&self, peer: &Peer) -> String {
        if peer.is_named() && !self.is_floating() {
            self.resource_and_host_operand(&peer.name)
        } else {
            self.resource.to_string()
        }
    }

    /// The peers of the file that the kernel does not show. Peers are paired by name. One that has
    /// no name in the file (`floating`) or in the kernel (DRBD 8) is paired with any that is left.
    pub(crate) fn peers_missing_in_kernel(&self, replica: &Replica) -> Vec<&ConfiguredPeer> {
        let mut unpaired_in_kernel: Vec<&Peer> = replica.peers.iter().collect();
        let mut unpaired_in_file = Vec::new();
        for configured in &self.peers {
            let has_same_name = |shown: &&Peer| configured.name.as_ref() == Some(&shown.name);
            if let Some(index) = unpaired_in_kernel.iter().position(has_same_name) {
                unpaired_in_kernel.remove(index);
            } else {
                unpaired_in_file.push(configured);
            }
        }
        let mut missing = Vec::new();
        for configured in unpaired_in_file {
            let either_is_unnamed = |shown: &&Peer| configured.name.is_none() || !shown.is_named();
            // Without a name to go by, only a peer that the file connects can be the kernel's.
            if configured.has_connection
                && let Some(index) = unpaired_in_kernel.iter().position(either_is_unnamed)
            {
                unpaired_in_kernel.remove(index);
            } else {
                missing.push(configured);
            }
        }
        missing
    }

    /// The volumes of the file that the kernel does not show.
    pub(crate) fn volumes_missing_in_kernel(&self, replica: &Replica) -> Vec<&ConfiguredVolume> {
        self.volumes
            .iter()
            .filter(|c| !replica.volumes.iter().any(|v| v.number == c.number))
            .collect()
    }

    /// Whether the kernel shows all peers and volumes of drbd.conf, and nothing that was not
    /// understood.
    pub(crate) fn is_all_in_kernel(&self, replica: &Replica) -> bool {
        replica.unrecognized_line.is_none()
            && self.peers_missing_in_kernel(replica).is_empty()
            && self.volumes_missing_in_kernel(replica).is_empty()
    }

    /// Whether DRBD outdates a replica that is disconnected on purpose beside a Primary.
    pub(crate) fn has_fencing(&self) -> bool {
        self.options.fencing.prevents_lone_promotion()
    }

    /// The devices, for a command: `/dev/drbd0 /dev/drbd1`.
    pub fn devices(&self) -> String {
        join(self.volumes.iter().map(|v| &v.device), " ")
    }
}

/// A resource of drbd.conf that cannot be used for a domU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnusableResource {
    pub resource: String,
    /// `/dev/drbd50`, and its other names.
    pub devices: Vec<String>,
    pub why: String,
}

impl fmt::Display for UnusableResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the DRBD resource {} cannot be used: {}",
            self.resource, self.why
        )
    }
}

/// Another host of a resource, as drbd.conf defines it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfiguredPeer {
    /// The name of the connection in drbdadm; `None`: the file names no hosts (`floating`).
    pub name: Option<String>,
    /// The hosts of its section (`on alpha beta`), each by its `uname -n`. Empty if the file names
    /// none.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The file connects it with this host. With DRBD 9, two hosts can have the same resource and
    /// no connection to each other.
    #[serde(rename = "connected")]
    pub has_connection: bool,
    /// The options of the connection to it, if they are not [`ResourceConfig::options`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<Options>,
    /// The protocol of the connection to it, if that is not `C`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// The connection has no `verify-alg`, so no online verify can run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_verify_alg: bool,
    /// The peer has `disk none` for every volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub diskless: bool,
    /// The connection has `allow-remote-read no`, so DRBD 9 does not count the peer for a quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_vote: bool,
    /// The peer is diskless and has `tiebreaker no`, as the kernel shows since DRBD 9.3.1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub breaks_no_tie: bool,
    /// The `after-sb` policies of the connection to it.
    #[serde(default, skip_serializing_if = "SplitBrainPolicies::is_default")]
    pub policies: SplitBrainPolicies,
}

impl ConfiguredPeer {
    /// Whether the peer's section is neither `floating` nor for several hosts.
    pub(crate) fn is_one_host(&self) -> bool {
        self.hosts.len() == 1
    }

    /// Whether `peer` is the kernel's connection to this host of the file. On DRBD 8 it always is,
    /// because there is only one.
    pub fn matches_kernel_peer(&self, peer: &Peer) -> bool {
        !peer.is_named() || self.name.as_ref() == Some(&peer.name)
    }

    /// The peer's name in messages.
    pub fn display_name(&self) -> &str {
        self.name.as_deref().unwrap_or("another host")
    }
}

/// DRBD 9: the lower disk of a volume that has none on purpose.
pub(crate) const NO_DISK: &str = "none";

/// A volume as drbd.conf defines it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfiguredVolume {
    pub number: u32,
    pub minor: u32,
    /// `/dev/drbd1`, or a name chosen in the file.
    pub device: String,
    /// The lower disk, or [`NO_DISK`].
    pub disk: String,
    /// The file has no `volume` section, so this is the implicit volume 0. Then
    /// `/dev/drbd/by-res/RESOURCE` is a link to the device, and not a directory of volumes.
    pub implicit: bool,
}
