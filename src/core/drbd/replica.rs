//! A resource as the kernel of one host shows it: the [`Replica`], with its own [`Volume`]s and
//! what it knows of each [`Peer`].

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::{Connection, Disk, Replication, ResourceConfig, Role, Suspension};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;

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
    /// Whether DRBD has compared this disk with the one here, and marked the older one as such.
    ///
    /// If the peer's disk is not attached, the hosts connect without comparing (`drbd_receiver.c`,
    /// `receive_state`: no handshake below `D_NEGOTIATING`). The disk here then says UpToDate even
    /// if the peer's has newer data. A client has no data, so there is nothing to compare.
    fn is_compared(&self) -> bool {
        self.client || self.disk.is_attached()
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

    /// Whether the peer has volumes, and the condition holds for each.
    pub(super) fn has_only_volumes(&self, condition: impl Fn(&PeerVolume) -> bool) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(condition)
    }

    /// Whether the peer has no disk on purpose, like a tiebreaker that only votes for the quorum.
    pub fn is_client(&self) -> bool {
        self.has_only_volumes(|volume| volume.client)
    }

    /// How many KiB are marked as out of sync although the peer's disk is UpToDate. An online
    /// verify marks such blocks, and DRBD does not copy them by itself. Unlike
    /// [`Peer::out_of_sync_kib`], this leaves out what waits for a connection or a resync.
    pub(crate) fn differing_kib(&self) -> u64 {
        self.volumes
            .iter()
            .filter(|volume| volume.disk == Disk::UpToDate && volume.replication.is_established())
            .filter_map(|volume| volume.out_of_sync_kib)
            .sum()
    }

    /// Whether all disks of the peer are UpToDate or Consistent, and their replication is
    /// `Established`: they are connected, and neither a resync nor an online verify is running.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.has_only_volumes(|it| it.disk.may_be_newest() && it.replication.is_established())
    }

    /// Whether a Primary here gives a disk of this connected peer none of its writes, and no resync
    /// either.
    pub(crate) fn is_passed_over(&self) -> bool {
        let mut volumes = self.volumes.iter();
        volumes.any(|it| it.disk.gets_no_writes() && it.replication.is_established())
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
    /// The data generation from the metadata. Only commands that compare the disks of several hosts
    /// read it, and only if [`Replica::may_have_hidden_mismatch`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_generation: Option<DataGeneration>,
    /// The host that has last written to it, by the record here. It is read with the generation, and
    /// only if the replica [differs from a peer](Replica::differs_from_a_peer).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_writer: Option<HostName>,
    /// The connections whose marks are from a cancelled resync towards this disk. Read like `last_writer`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resync_sources: Vec<String>,
    /// Its backing device has not appeared since the boot, and is still expected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_late_disk: bool,
    /// DRBD 8.4 has stopped trying to connect for want of its address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_given_up: bool,
    /// It lacks writes, and DRBD has not taken its `invalidate` yet. Its disks are given as
    /// Inconsistent, whatever the kernel calls them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owes_full_resync: bool,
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
            last_writer: None,
            resync_sources: vec![],
            has_late_disk: false,
            has_given_up: false,
            owes_full_resync: false,
        }
    }

    /// Whether the kernel knows the resource.
    pub(crate) fn is_up(&self) -> bool {
        !self.volumes.is_empty() || self.role != Role::Unknown
    }

    /// Whether there is a peer, and every peer is connected.
    pub fn is_connected(&self) -> bool {
        !self.peers.is_empty() && self.connected_peers().count() == self.peers.len()
    }

    pub(crate) fn connected_peers(&self) -> impl Iterator<Item = &Peer> {
        let peers = self.peers.iter();
        peers.filter(|p| p.connection == Connection::Connected)
    }

    fn peer_volumes(&self) -> impl Iterator<Item = &PeerVolume> {
        self.peers.iter().flat_map(|peer| &peer.volumes)
    }

    pub(crate) fn has_connected_peer(&self) -> bool {
        self.connected_peers().next().is_some()
    }

    /// Whether the replica does not try to connect to one of its peers.
    pub fn is_standalone(&self) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|p| p.connection == Connection::StandAlone)
    }

    pub fn is_up_to_date(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(|v| v.disk == Disk::UpToDate)
    }

    /// Whether this is a Primary whose guest has all its data: on an UpToDate disk here, or on that
    /// of a connected peer in place of an unusable one.
    pub(crate) fn is_primary_on_good_data(&self) -> bool {
        let is_good = |v: &Volume| {
            v.disk == Disk::UpToDate
                || (v.disk.is_unusable() && self.is_up_to_date_on_peer(v.number))
        };
        self.role == Role::Primary && !self.volumes.is_empty() && self.volumes.iter().all(is_good)
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.volumes.iter().any(|v| v.disk == Disk::Outdated)
    }

    /// Whether the metadata shows no generation that the two disks have in common, as when one was made
    /// anew and written to. An empty bitmap then proves nothing.
    pub(crate) fn is_unrelated_to(&self, other: &Replica) -> bool {
        match (&self.data_generation, &other.data_generation) {
            (Some(one), Some(other)) => !one.is_related_to(other),
            _ => false,
        }
    }

    /// Whether the metadata shows that `other` has gone on from this Secondary, which has not gone on
    /// itself. DRBD finds no split brain between them, whatever the bitmaps have.
    pub(crate) fn is_idle_and_older_than(&self, other: &Replica) -> bool {
        match (&self.data_generation, &other.data_generation) {
            (Some(own), Some(other)) => self.role == Role::Secondary && other.is_newer_than(own),
            _ => false,
        }
    }

    /// Whether a local disk is Inconsistent, and no connected host has an UpToDate one.
    pub(crate) fn has_lost_resync_source(&self) -> bool {
        let mut volumes = self.volumes.iter();
        volumes.any(|v| v.disk == Disk::Inconsistent && !self.is_up_to_date_on_peer(v.number))
    }

    /// Whether a disk here is unusable, and no connected host has a good one.
    pub(crate) fn reaches_no_usable_disk(&self) -> bool {
        let mut volumes = self.volumes.iter();
        volumes.any(|v| v.disk.is_unusable() && !self.is_up_to_date_on_peer(v.number))
    }

    /// Whether all disks here have failed or were detached, and no connected host has a good one.
    pub(crate) fn has_lost_its_data(&self) -> bool {
        let mut volumes = self.volumes.iter();
        !self.has_late_disk && volumes.all(|v| v.disk.is_lost()) && self.reaches_no_usable_disk()
    }

    pub(crate) fn is_up_to_date_on_peer(&self, volume: u32) -> bool {
        let mut peer_volumes = self.connected_peers().flat_map(|p| &p.volumes);
        peer_volumes.any(|v| v.number == volume && v.disk == Disk::UpToDate)
    }

    /// Whether every local disk is attached, and nothing says that another has newer data.
    pub(crate) fn may_be_newest(&self) -> bool {
        !self.volumes.is_empty() && self.volumes.iter().all(|v| v.disk.may_be_newest())
    }

    /// Whether all disks are connected, and only Consistent. DRBD 9 leaves them so when it has filled
    /// a new disk from such a one. The disk that was replaced may have had newer data.
    pub(crate) fn is_left_consistent(&self) -> bool {
        let is_consistent = |v: &PeerVolume| v.client || v.disk == Disk::Consistent;
        self.is_connected()
            && self.volumes.iter().any(|v| v.disk == Disk::Consistent)
            && self.peer_volumes().all(is_consistent)
    }

    /// The state in which the disk here has stayed, although that volume of `peer` is UpToDate and
    /// no resync runs. DRBD 9 trusts it again only at a connect.
    pub(crate) fn lagging_disk(&self, peer: &Peer, volume: &PeerVolume) -> Option<&Disk> {
        let own = self.volumes.iter().find(|it| it.number == volume.number)?;
        let mut of_peers = self.connected_peers().flat_map(|it| &it.volumes);
        let is_at_rest = of_peers.all(|it| it.replication.is_established());
        // Beside a failed disk it stays Consistent for a reason.
        let is_left_consistent = own.disk == Disk::Consistent
            && self.is_connected()
            && self.uncompared_peer_volume().is_none()
            && !self.peer_is_primary();
        let lacks_writes =
            self.owes_full_resync || (own.disk.gets_no_writes() && self.is_passed_over_by(peer));
        // A resync leaves it so if the Primary has died in it, and a standby has sent the rest.
        let is_left_inconsistent =
            own.disk == Disk::Inconsistent && peer.is_named() && peer.role == Role::Primary;
        let is_left = is_left_consistent || (is_at_rest && (lacks_writes || is_left_inconsistent));
        let is_peer_at_rest = volume.disk == Disk::UpToDate && volume.replication.is_established();
        (is_left && is_peer_at_rest).then_some(&own.disk)
    }

    /// Whether `peer` is a Primary that gives the disk here none of its writes, and no resync either.
    pub(crate) fn is_passed_over_by(&self, peer: &Peer) -> bool {
        self.gets_no_writes() && peer.role == Role::Primary && peer.is_in_sync()
    }

    /// Whether [`Disk::gets_no_writes`] holds for a disk here.
    pub(crate) fn gets_no_writes(&self) -> bool {
        self.volumes.iter().any(|it| it.disk.gets_no_writes())
    }

    /// A connected peer whose disk may have the newest data, while the one here is Outdated.
    pub(crate) fn better_peer(&self) -> Option<&Peer> {
        let is_outdated_here = |number| {
            let mut volumes = self.volumes.iter();
            volumes.any(|v| v.number == number && v.disk == Disk::Outdated)
        };
        let is_better = |v: &PeerVolume| v.disk.may_be_newest() && is_outdated_here(v.number);
        self.connected_peers()
            .find(|peer| peer.volumes.iter().any(is_better))
    }

    /// Whether requests to the device wait or fail. Besides a suspension, DRBD holds them back
    /// before a resync to this host (`drbd_state.c`, `state_is_stable`).
    pub(crate) fn holds_back_io(&self) -> bool {
        let awaits_resync = |it: &PeerVolume| {
            matches!(
                it.replication,
                Replication::BitMapTarget | Replication::SyncUuid
            )
        };
        !self.suspended.is_empty()
            || self.volumes.iter().any(|v| v.quorum == Some(false))
            || self.peer_volumes().any(awaits_resync)
    }

    /// Whether a connected disk may disagree with this one although DRBD does not show it. That
    /// happens only with three or more disks, see [`crate::core::replication::mismatch`].
    pub(crate) fn may_have_hidden_mismatch(&self, file: &ResourceConfig) -> bool {
        file.has_three_disks()
            && self.peers.len() > 1
            && self.may_be_newest()
            && self.peers_in_sync().next().is_some()
    }

    /// Whether the replica is idle, and has lost two hosts, of which one may be dead and one not.
    pub(crate) fn may_meet_third_over_ssh(&self, file: &ResourceConfig) -> bool {
        file.has_three_disks()
            && self.role == Role::Secondary
            && self.volumes.iter().all(|it| it.disk.is_attached())
            && self.peers.len() - self.connected_peers().count() > 1
    }

    /// Whether a disk here is being resynced from a peer, or is about to be.
    pub(crate) fn is_resync_target(&self) -> bool {
        self.peer_volumes()
            .any(|volume| volume.replication.is_resync_target())
    }

    /// A connected peer that is Inconsistent and gets no resync, although the disk here is good.
    ///
    /// When the disks of two peers return together, each can wait for ever for a resync from the
    /// other. This host then shows that no peer is UpToDate, and yet no resync is running.
    pub(crate) fn peer_without_resync(&self) -> Option<&Peer> {
        if !self.is_up_to_date() || self.peers.len() < 2 {
            return None;
        }
        let is_waiting =
            |v: &PeerVolume| v.replication == Replication::Established && v.disk != Disk::UpToDate;
        if !self.peer_volumes().all(is_waiting) {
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
    /// disk and is passed over, but at least one peer must have one.
    pub(crate) fn peers_are_up_to_date(&self) -> bool {
        let is_current = |volume: &PeerVolume| {
            volume.client || (volume.disk == Disk::UpToDate && volume.replication.is_established())
        };
        let has_peer_with_disk = self.peers.iter().any(|peer| !peer.is_client());
        has_peer_with_disk && self.peers.iter().all(|it| it.has_only_volumes(is_current))
    }

    /// A volume of a connected peer that has not been compared with the one here.
    pub(crate) fn uncompared_peer_volume(&self) -> Option<(&Peer, &PeerVolume)> {
        self.connected_peers()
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
        let peer_roles = list(self.peers.iter().map(|p| &p.role));
        let connections = list(self.peers.iter().map(|p| &p.connection));
        let disks = list(self.volumes.iter().map(|v| &v.disk));
        let peer_disks = list(self.peer_volumes().map(|v| &v.disk));
        let copying: String = self
            .peer_volumes()
            .filter(|v| !matches!(v.replication, Replication::Established | Replication::Off))
            .map(|v| format!(" {}", v.replication))
            .collect();
        format!("{name} {role}/{peer_roles} {connections} {disks}/{peer_disks}{copying}")
    }

    pub(crate) fn describe_late_disk(&self) -> Message {
        msg!(
            "the backing device of {} has not appeared since the boot",
            self.resource
        )
    }

    /// Whether some peer has [`Peer::differing_kib`].
    pub(crate) fn differs_from_a_peer(&self) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|peer| peer.differing_kib() > 0)
    }

    /// How much was written here without that peer, in KiB. DRBD marks it in the bitmap of the
    /// disk. `None` if a disk here is not attached, or DRBD does not show the amount.
    pub(crate) fn kib_written_without(&self, peer: &Peer) -> Option<u64> {
        if self.volumes.is_empty() {
            return None;
        }
        let mut written = 0;
        for volume in &self.volumes {
            let peer_volume = peer.volumes.iter().find(|v| v.number == volume.number)?;
            if !volume.disk.is_attached() {
                return None;
            }
            written += peer_volume.out_of_sync_kib?;
        }
        Some(written)
    }

    /// Whether this host or a connected one is without a disk that it should have.
    pub(crate) fn lacks_a_disk_somewhere(&self) -> bool {
        let is_lost = |it: &PeerVolume| !it.client && it.disk.is_lost();
        self.volumes.iter().any(|it| it.disk.is_lost()) || self.peer_volumes().any(is_lost)
    }

    /// Whether any peer is shown as Primary.
    pub(crate) fn peer_is_primary(&self) -> bool {
        self.peers.iter().any(|p| p.role == Role::Primary)
    }
}
