//! DRBD's terms, and what one host shows of a resource.
//!
//! There are two views of a resource. [`Replica`], with its [`Volume`]s and [`Peer`]s, is what the
//! kernel shows. [`ResourceConfig`], with its [`ConfiguredVolume`]s and [`ConfiguredPeer`]s, is
//! what drbd.conf says; "the file" always means drbd.conf.
//!
//! Each enum keeps a word that this version does not know in `Other`, so that the output of a newer
//! DRBD can be read. An unknown word never counts as permission.

pub(crate) mod connect;
pub mod generation;
pub(crate) mod mismatch;
mod options;
pub(crate) mod policies;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod verify;

pub(crate) use options::OptionChange;

use crate::core::advice::Advice;
use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, join};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Defines an enum of DRBD's words, with its conversions from and to text. In
/// `Variant = "word" | "alias"`, both are read, and only the word is written.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal $(| $alias:literal)*),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum $name {
            $($variant,)+
            Other(String),
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word $(| $alias)* => Self::$variant,)+
                    _ => Self::Other(word.to_string()),
                }
            }
        }

        impl From<String> for $name {
            fn from(word: String) -> Self {
                Self::from(word.as_str())
            }
        }

        impl From<$name> for String {
            fn from(word: $name) -> String {
                word.to_string()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$variant => f.pad($word),)+
                    Self::Other(word) => f.pad(word),
                }
            }
        }
    };
}

words!(
    /// The role of a replica. The names of this and the next enums are in `drbd_strings.c`.
    Role { Primary = "Primary", Secondary = "Secondary", Unknown = "Unknown" }
);
words!(
    /// The connection to one peer. What DRBD 8 calls `WFConnection` is `Connecting` in DRBD 9 and
    /// here.
    Connection {
        StandAlone = "StandAlone", Disconnecting = "Disconnecting", Unconnected = "Unconnected", Timeout = "Timeout",
        BrokenPipe = "BrokenPipe", NetworkFailure = "NetworkFailure", ProtocolError = "ProtocolError", TearDown = "TearDown",
        Connecting = "Connecting" | "WFConnection", Handshake = "WFReportParams", Connected = "Connected",
    }
);
words!(
    /// The state of a disk.
    Disk {
        Diskless = "Diskless", Attaching = "Attaching", Detaching = "Detaching", Failed = "Failed", Negotiating = "Negotiating",
        Inconsistent = "Inconsistent", Outdated = "Outdated", Unknown = "DUnknown", Consistent = "Consistent", UpToDate = "UpToDate",
    }
);
words!(
    /// The replication state between two disks.
    Replication {
        Off = "Off", Established = "Established", StartingSyncSource = "StartingSyncS", StartingSyncTarget = "StartingSyncT",
        BitMapSource = "WFBitMapS", BitMapTarget = "WFBitMapT", SyncUuid = "WFSyncUUID", SyncSource = "SyncSource",
        SyncTarget = "SyncTarget", VerifySource = "VerifyS", VerifyTarget = "VerifyT", PausedSource = "PausedSyncS",
        PausedTarget = "PausedSyncT", Ahead = "Ahead", Behind = "Behind",
    }
);
words!(
    /// The fencing policy, weakest first.
    Fencing { DontCare = "dont-care", ResourceOnly = "resource-only", Stonith = "resource-and-stonith" }
);
words!(
    /// When a write is complete. Only with `C` it has reached the disk of the peer by then.
    Protocol { A = "A", B = "B", C = "C" }
);

words!(
    /// Why DRBD holds back all reads and writes. `/proc/drbd` gives no reason.
    Suspension { User = "user", NoData = "no-data", Fencing = "fencing", Quorum = "quorum", Unexplained = "yes" }
);

impl Replication {
    /// Whether every write goes to the peer, and no resync is running. An online verify only reads.
    pub(crate) fn is_established(&self) -> bool {
        matches!(
            self,
            Replication::Established | Replication::VerifySource | Replication::VerifyTarget
        )
    }

    /// Whether the local disk is being resynced from the peer, or is about to be.
    fn is_resync_target(&self) -> bool {
        matches!(
            self,
            Replication::StartingSyncTarget
                | Replication::BitMapTarget
                | Replication::SyncUuid
                | Replication::SyncTarget
                | Replication::PausedTarget
        )
    }
}

impl Fencing {
    /// Whether DRBD refuses to promote while a peer is unreachable.
    pub fn prevents_lone_promotion(&self) -> bool {
        matches!(self, Fencing::ResourceOnly | Fencing::Stonith)
    }
}

impl Disk {
    /// Whether DRBD does not use the disk, or is about to stop using it.
    pub fn is_lost(&self) -> bool {
        matches!(self, Disk::Diskless | Disk::Failed | Disk::Detaching)
    }

    /// Whether nothing says that another disk has newer data.
    pub(crate) fn may_be_newest(&self) -> bool {
        matches!(self, Disk::UpToDate | Disk::Consistent)
    }

    /// Whether no domU can start from it, not even with older data. Unlike [`Disk::is_lost`], this
    /// is about the data: an Inconsistent disk is attached, and yet unusable.
    pub(crate) fn is_unusable(&self) -> bool {
        matches!(self, Disk::Diskless | Disk::Failed | Disk::Inconsistent)
    }
}

/// The versions of DRBD that differ in their tools or their behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrbdVersion {
    /// 8.3: shows its state in `/proc/drbd` only, and its options can only be set in the file.
    V83,
    /// 8.4: one peer, `fencing` is a disk option.
    V84,
    /// 9: many peers, auto-promote, `fencing` is a net option.
    V9,
}

/// The options that decide which host may be Primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub two_primaries: bool,
    pub fencing: Fencing,
}

impl Default for Options {
    /// DRBD's defaults.
    fn default() -> Self {
        Options {
            two_primaries: false,
            fencing: Fencing::DontCare,
        }
    }
}

/// A volume of a resource on this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub number: u32,
    /// The minor number of the device. `None`: DRBD does not show it.
    pub minor: Option<u32>,
    pub disk: Disk,
    /// Whether the volume has a quorum. `None`: DRBD does not show it, as before version 9.
    pub quorum: Option<bool>,
}

/// A volume on a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerVolume {
    pub number: u32,
    pub disk: Disk,
    pub replication: Replication,
    /// DRBD 9: it has no disk on purpose (`peer-client:yes`).
    #[serde(default)]
    pub client: bool,
    /// How much is out of sync with the peer, in KiB: written here without it, or found different
    /// by an online verify. During a resync it is what is left to copy. `None`: not shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unsent")]
    pub out_of_sync_kib: Option<u64>,
    /// The progress of a resync or an online verify, in hundredths of a percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "done")]
    pub sync_progress: Option<u16>,
}

impl PeerVolume {
    /// Whether the two hosts have compared their data, and the older disk is marked as such. A disk
    /// that is not attached takes no part in that (`drbd_receiver.c`, `receive_state`: no handshake
    /// below `D_NEGOTIATING`), so an older disk here still says UpToDate.
    fn is_compared(&self) -> bool {
        self.client
            || matches!(
                self.disk,
                Disk::Inconsistent | Disk::Outdated | Disk::Consistent | Disk::UpToDate
            )
    }
}

/// The name of the only peer of DRBD 8, for which the kernel has no name.
pub(crate) const UNNAMED_PEER: &str = "peer";

/// The connection to another host of a resource, and what DRBD here knows of that host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The name of the connection, or [`UNNAMED_PEER`].
    pub name: String,
    pub connection: Connection,
    /// The peer's role as shown here, which can be ten seconds late.
    pub role: Role,
    pub volumes: Vec<PeerVolume>,
}

impl Peer {
    /// Whether the kernel has a name for it (DRBD 9).
    pub(crate) fn is_named(&self) -> bool {
        self.name != UNNAMED_PEER
    }

    /// Whether the peer has no disk on purpose, like a tiebreaker that only votes for the quorum.
    pub fn is_client(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(|volume| volume.client)
    }

    /// How many KiB are marked as out of sync although the peer's disk is UpToDate. An online
    /// verify marks such blocks, and DRBD does not copy them by itself.
    pub(crate) fn differing_kib(&self) -> u64 {
        self.volumes
            .iter()
            .filter(|volume| volume.disk == Disk::UpToDate && volume.replication.is_established())
            .filter_map(|volume| volume.out_of_sync_kib)
            .sum()
    }

    /// Whether the peer is connected, needs no resync, and all its disks are UpToDate or
    /// Consistent.
    pub(crate) fn is_in_sync(&self) -> bool {
        !self.volumes.is_empty()
            && self.volumes.iter().all(|volume| {
                volume.disk.may_be_newest() && volume.replication == Replication::Established
            })
    }

    /// Whether a disk of the peer is Consistent. A Primary of DRBD 9 does not write to such a disk.
    pub(crate) fn has_consistent_disk(&self) -> bool {
        self.volumes
            .iter()
            .any(|volume| volume.disk == Disk::Consistent)
    }

    /// How many KiB this host has marked as out of sync with the peer, whatever its state.
    pub(crate) fn out_of_sync_kib(&self) -> u64 {
        self.volumes
            .iter()
            .filter_map(|volume| volume.out_of_sync_kib)
            .sum()
    }

    /// The peer's name in messages.
    pub fn display_name(&self) -> &str {
        if self.is_named() {
            &self.name
        } else {
            "the other host"
        }
    }
}

/// A resource on this host, as the kernel shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub resource: ResourceName,
    /// `Unknown` if the resource is not up.
    pub role: Role,
    pub volumes: Vec<Volume>,
    pub peers: Vec<Peer>,
    /// Whether DRBD 9 would permit a promotion. `None`: not shown. With `quorum off` it proves
    /// nothing, because DRBD then says yes even while StandAlone.
    pub may_promote: Option<bool>,
    /// Why reads and writes are suspended. A Secondary without a quorum has a reason, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspended: Vec<Suspension>,
    /// A line of DRBD's output that this version does not understand. It may mean that another host
    /// uses the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "strange")]
    pub unrecognized_line: Option<String>,
    /// The data generation from the metadata. `None` with fewer than three disks, from an older
    /// release, and for a request that compares no hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_generation: Option<DataGeneration>,
}

impl Replica {
    /// A resource of which nothing is known, as if it were not up.
    pub fn unknown(resource: &ResourceName) -> Replica {
        Replica {
            resource: resource.clone(),
            role: Role::Unknown,
            volumes: vec![],
            peers: vec![],
            may_promote: None,
            suspended: vec![],
            unrecognized_line: None,
            data_generation: None,
        }
    }

    /// Whether the kernel knows the resource.
    pub(crate) fn is_up(&self) -> bool {
        !self.volumes.is_empty() || self.role != Role::Unknown
    }

    /// Whether there is a peer, and every peer is connected.
    pub fn is_connected(&self) -> bool {
        !self.peers.is_empty()
            && self
                .peers
                .iter()
                .all(|p| p.connection == Connection::Connected)
    }

    pub(crate) fn has_connected_peer(&self) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|p| p.connection == Connection::Connected)
    }

    /// Whether the replica does not try to connect to one of its peers.
    pub fn is_standalone(&self) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|p| p.connection == Connection::StandAlone)
    }

    pub fn is_up_to_date(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(|v| v.disk == Disk::UpToDate)
    }

    /// Whether every local disk is attached, and nothing says that another has newer data.
    pub(crate) fn may_be_newest(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(|v| v.disk.may_be_newest())
    }

    /// Whether a connected disk may disagree with this one although DRBD does not show it. That
    /// happens only with three or more disks, see [`mismatch`].
    pub(crate) fn may_have_hidden_mismatch(&self, file: &ResourceConfig) -> bool {
        file.has_three_disks()
            && self.peers.len() > 1
            && self.may_be_newest()
            && self.peers_in_sync().next().is_some()
    }

    pub(crate) fn is_resync_target(&self) -> bool {
        let mut volumes = self.peers.iter().flat_map(|peer| &peer.volumes);
        volumes.any(|volume| volume.replication.is_resync_target())
    }

    /// A connected peer that is Inconsistent and gets no resync, although only the disk here is
    /// good. Two peers whose disks return together can wait for each other for ever.
    pub(crate) fn peer_without_resync(&self) -> Option<&Peer> {
        let mut volumes = self.peers.iter().flat_map(|peer| &peer.volumes);
        let is_idle_and_not_good =
            |v: &PeerVolume| v.replication == Replication::Established && v.disk != Disk::UpToDate;
        let can_wait_for_each_other = self.peers.len() > 1 && volumes.all(is_idle_and_not_good);
        if !self.is_up_to_date() || !can_wait_for_each_other {
            return None;
        }
        self.peers
            .iter()
            .find(|peer| peer.volumes.iter().any(|v| v.disk == Disk::Inconsistent))
    }

    pub(crate) fn peers_in_sync(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.is_in_sync())
    }

    /// Whether the disks of all peers are UpToDate, and no resync is running. A tiebreaker has no
    /// disk.
    pub(crate) fn peers_are_up_to_date(&self) -> bool {
        let is_current = |volume: &PeerVolume| {
            volume.client || (volume.disk == Disk::UpToDate && volume.replication.is_established())
        };
        self.peers.iter().any(|peer| !peer.is_client())
            && self
                .peers
                .iter()
                .all(|peer| !peer.volumes.is_empty() && peer.volumes.iter().all(is_current))
    }

    /// A volume of a connected peer that has not been compared with the one here.
    pub(crate) fn uncompared_peer_volume(&self) -> Option<(&Peer, &PeerVolume)> {
        let connected = self
            .peers
            .iter()
            .filter(|p| p.connection == Connection::Connected);
        connected
            .flat_map(|p| p.volumes.iter().map(move |v| (p, v)))
            .find(|(_, v)| !v.is_compared())
    }

    /// The state in one line: `r0 Primary/Secondary Connected UpToDate/UpToDate`.
    pub fn describe(&self) -> String {
        if !self.is_up() {
            return format!("{} is not up", self.resource);
        }
        // Joins the states of several volumes or peers: `UpToDate+Diskless`.
        fn list<T: fmt::Display>(words: impl Iterator<Item = T>) -> String {
            let mut words: Vec<String> = words.map(|word| word.to_string()).collect();
            words.dedup();
            if words.is_empty() {
                "?".to_string()
            } else {
                words.join("+")
            }
        }
        let (name, role) = (&self.resource, &self.role);
        let peer_volumes = || self.peers.iter().flat_map(|p| &p.volumes);
        let peer_roles = list(self.peers.iter().map(|p| &p.role));
        let connections = list(self.peers.iter().map(|p| &p.connection));
        let disks = list(self.volumes.iter().map(|v| &v.disk));
        let peer_disks = list(peer_volumes().map(|v| &v.disk));
        let copying: String = peer_volumes()
            .filter(|v| !matches!(v.replication, Replication::Established | Replication::Off))
            .map(|v| format!(" {}", v.replication))
            .collect();
        format!("{name} {role}/{peer_roles} {connections} {disks}/{peer_disks}{copying}")
    }

    /// Whether some peer has [`Peer::differing_kib`].
    pub(crate) fn differs_from_a_peer(&self) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|peer| peer.differing_kib() > 0)
    }

    /// How much was written here without that peer, in KiB. DRBD marks it in the bitmap of the
    /// disk. `None` if a disk here is not attached, or DRBD does not show the amount.
    pub(crate) fn kib_written_without(&self, peer: &Peer) -> Option<u64> {
        let mut written = None;
        for volume in &self.volumes {
            let peer_volume = peer.volumes.iter().find(|v| v.number == volume.number)?;
            let has_bitmap = matches!(
                volume.disk,
                Disk::UpToDate | Disk::Consistent | Disk::Outdated | Disk::Inconsistent
            );
            if !has_bitmap {
                return None;
            }
            *written.get_or_insert(0) += peer_volume.out_of_sync_kib?;
        }
        written
    }

    pub(crate) fn peer_is_primary(&self) -> bool {
        self.peers.iter().any(|p| p.role == Role::Primary)
    }
}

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
        self.peers.iter().find(|peer| {
            peer.hosts
                .iter()
                .filter_map(|name| name.parse::<HostName>().ok())
                .any(|name| name.same_host(host))
        })
    }

    /// The section of the file that names `host`, or else that of the only other host, whatever the
    /// file calls it.
    pub(crate) fn peer_on_or_only_peer(&self, host: &HostName) -> Option<&ConfiguredPeer> {
        match self.peers.as_slice() {
            [only] => Some(only),
            _ => self.peer_on(host),
        }
    }

    /// Whether the file asks for a quorum, and the kernel does not show one.
    pub(crate) fn lacks_quorum(&self, replica: &Replica) -> bool {
        self.quorum && replica.volumes.iter().any(|v| v.quorum != Some(true))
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
    fn policies(&self) -> impl Iterator<Item = &SplitBrainPolicies> {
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

    /// `RESOURCE:HOST`, by which drbdadm finds a connection of DRBD 9. It crashes if it is given
    /// the name of the connection, and that is not the name of a host (`ctx_by_name`).
    pub(crate) fn resource_and_host_operand(&self, connection: &str) -> String {
        let mut peers = self.peers.iter();
        let peer = peers.find(|peer| peer.name.as_deref() == Some(connection));
        let host = peer.and_then(|peer| peer.hosts.first());
        format!(
            "{}:{}",
            self.resource,
            host.map_or(connection, String::as_str)
        )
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

    /// Describes the first difference between drbd.conf and the kernel's view of the resource: a
    /// line that was not understood, a missing peer or a missing volume. Adds the fix, if any.
    pub fn describe_missing_in_kernel(
        &self,
        replica: &Replica,
    ) -> Option<(Message, Option<Advice>)> {
        let name = &replica.resource;
        if let Some(line) = &replica.unrecognized_line {
            let what = msg!("DRBD {} reports something unknown: {}", name, line);
            return Some((what, None));
        }
        let adjust = || {
            let fix = Advice::Fix(format!("drbdadm adjust {name}"));
            Some(connect::guard_adjust_advice(fix, Some(self), Some(replica)))
        };
        let (unknown_to_kernel, without_connection): (Vec<_>, Vec<_>) = self
            .peers_missing_in_kernel(replica)
            .into_iter()
            .partition(|peer| peer.has_connection);
        let names_of =
            |peers: Vec<&ConfiguredPeer>| join(peers.iter().map(|p| p.display_name()), ", ");
        let volumes = self.volumes_missing_in_kernel(replica);
        if !unknown_to_kernel.is_empty() {
            let what = msg!(
                "DRBD {} does not know {} yet",
                name,
                names_of(unknown_to_kernel)
            );
            Some((what, adjust()))
        } else if !without_connection.is_empty() {
            let peers = names_of(without_connection);
            let what = msg!("drbd.conf does not connect {} to {}", name, peers);
            Some((what, None))
        } else if !volumes.is_empty() {
            let numbers = join(volumes.iter().map(|v| v.number), ", ");
            let what = msg!("DRBD {} has no volume {} yet", name, numbers);
            Some((what, adjust()))
        } else {
            None
        }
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
    /// The connection has no `verify-alg`, so no online verify can run. Older releases do not tell.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_verify_alg: bool,
    /// The peer has `disk none` for every volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub diskless: bool,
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
    /// The file has no `volume` section. Then `by-res/RES` is a link and not a directory.
    pub implicit: bool,
}
