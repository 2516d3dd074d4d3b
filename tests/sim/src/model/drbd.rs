//! DRBD's rules on one host: roles, options, and which processes hold a device open.
//!
//! Each rule was measured on real pairs (DRBD 8.4.11 and 9.2.16) or read in the kernel module:
//! `drbd_nl.c` (`drbd_set_role`, `drbd_adm_net_opts`), `drbd_state.c` (`is_valid_state`),
//! `drbd_main.c` (`drbd_open`).

use crate::model::disks::FencingFlag;
use crate::model::net_options::Net;
use crate::model::resource_files::ResourceFile;
use crate::model::stacked::Stacked;
use crate::model::writes::Writes;
use crate::model::{Fleet, Millis, fencing};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Fencing, Protocol, Replication, Role};

/// The data generation of new meta data (`UUID_JUST_CREATED`). It is older than any other.
pub const JUST_CREATED: u64 = 4;

/// The size of every volume, in KiB.
pub(crate) const SIZE: u64 = 65496;

/// In KiB.
pub(crate) const ACTIVITY_LOG_EXTENT: u64 = 4096;

/// One resource on all its hosts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Resource {
    pub name: String,
    pub volumes: Vec<VolumeConf>,
    /// The config file has no `volume` section.
    pub implicit: bool,
    pub port: u16,
    /// How long a resync takes.
    pub sync_takes: Millis,
    /// The size of each device, in a fleet with storage.
    #[serde(default)]
    pub bytes: u64,
    pub on: BTreeMap<String, Replica>,
    /// The volumes and images on its first volume.
    #[serde(default)]
    pub stacked: Vec<Stacked>,
}

/// One volume in the configuration.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VolumeConf {
    /// Its volume number.
    pub number: u32,
    pub minor: u32,
    pub device: String,
    pub disk: String,
}

/// The options that the model knows, in the config file or at run time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conf {
    /// `allow-two-primaries`.
    pub two_primaries: bool,
    /// `fencing`.
    pub fencing: Fencing,
    /// DRBD 9: `auto-promote`.
    pub auto_promote: bool,
    /// DRBD 9: `quorum majority`.
    pub quorum: bool,
    /// DRBD 9: `on-no-quorum io-error` instead of `suspend-io`.
    #[serde(default)]
    pub fails_without_quorum: bool,
    /// DRBD 8: `floating ADDRESS { … }` instead of `on HOST { … }`.
    #[serde(default)]
    pub is_floating: bool,
    /// The file has a `verify-alg`.
    #[serde(default)]
    pub verifies: bool,
    /// `after-sb-0pri`, `-1pri` and `-2pri`, if the file sets them.
    #[serde(default)]
    pub after_sb: [Option<String>; 3],
    /// `None`: C.
    #[serde(default)]
    pub protocol: Option<Protocol>,
    /// DRBD 9: the connections whose options are not those above.
    #[serde(default)]
    pub towards: BTreeMap<String, Net>,
    /// DRBD 8: `become-primary-on`.
    #[serde(default)]
    pub become_primary_on: Option<String>,
    /// The port that `dump-xml` shows, if it is not that of the resource.
    #[serde(default)]
    pub port: Option<u16>,
    /// Further options of the section `net`. They are only shown in the file.
    #[serde(default)]
    pub other_net_options: BTreeMap<String, String>,
    /// The options of the resync's controller, such as `c-min-rate`. They change no speed.
    #[serde(default)]
    pub rates: BTreeMap<String, String>,
}

impl Default for Conf {
    fn default() -> Self {
        Conf {
            two_primaries: false,
            fencing: Fencing::DontCare,
            auto_promote: true,
            quorum: false,
            fails_without_quorum: false,
            is_floating: false,
            verifies: false,
            after_sb: [None, None, None],
            protocol: None,
            towards: BTreeMap::new(),
            become_primary_on: None,
            port: None,
            other_net_options: BTreeMap::new(),
            rates: BTreeMap::new(),
        }
    }
}

/// One host's replica of a resource.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replica {
    /// DRBD 9: the host's node id.
    pub node_id: u32,
    /// As it was last read, in a fleet with storage.
    #[serde(default)]
    pub file: Option<ResourceFile>,
    /// The host's files do not have the resource yet, or no longer.
    #[serde(default)]
    pub is_undefined: bool,
    /// The options in the config file.
    pub configured: Conf,
    /// The options in force.
    pub options: Conf,
    pub up: bool,
    pub role: Role,
    /// DRBD 9: promoted by a command, so that closing the device does not demote it.
    pub explicit: bool,
    pub disks: Vec<Disk>,
    /// DRBD 9: `disk none`.
    #[serde(default)]
    pub client: bool,
    /// The disk has no meta data yet.
    #[serde(default)]
    pub blank: bool,
    /// The disk is broken, and cannot be attached.
    #[serde(default)]
    pub broken: bool,
    /// The option `size` in bytes, as `resize --size` sets it. The meta data does not have it.
    #[serde(default)]
    pub size_limit: Option<u64>,
    /// Its backing device is not there yet.
    #[serde(default)]
    pub is_late: bool,
    /// It is down, and its disk has not been attached since the boot.
    #[serde(default)]
    pub has_missed_the_boot: bool,
    /// The states in the meta data, while no attach has succeeded since the boot.
    #[serde(default)]
    pub unattached: Option<Vec<Disk>>,
    /// DRBD 9: it has a quorum. Only kept up to date if the options ask for one.
    #[serde(default)]
    pub quorate: bool,
    /// `drbdadm suspend-io`.
    #[serde(default)]
    pub suspended_by_user: bool,
    /// It lost its power while it was Primary, and has not compared its data with a peer since.
    #[serde(default)]
    pub crashed: bool,
    /// DRBD 9: it lost its quorum while it was Primary, and has had none since.
    #[serde(default)]
    pub has_lost_quorum: bool,
    /// The states in the meta data of a disk that was detached.
    #[serde(default)]
    pub detached: Option<Vec<Disk>>,
    /// How many KiB of the disk have changed without DRBD's knowledge.
    #[serde(default)]
    pub corrupt: u64,
    /// The current data generation (UUID).
    pub current: u64,
    /// Without a disk: the generation that it has read last, from its own disk or that of a peer.
    #[serde(default)]
    pub exposed: u64,
    /// All generations that came before the current one, the oldest first.
    #[serde(rename = "history")]
    pub ancestors: Vec<u64>,
    /// DRBD 9: the history UUIDs of the meta data, the last one added first.
    #[serde(default, rename = "history_uuids")]
    pub history: Vec<u64>,
    /// DRBD 9: the bitmap UUID of the node ids that no host has. It is the first generation that this
    /// disk has left, which therefore never appears in its history.
    #[serde(default)]
    pub spare_base: u64,
    /// DRBD 9: the next write without a peer begins a new generation.
    pub bump_on_write: bool,
    /// The connections to the other replicas.
    pub peers: BTreeMap<String, PeerLink>,
    /// The ids of the domains that have the device open.
    pub openers: Vec<u32>,
    /// Until then, another process holds the device open.
    pub held_until: Millis,
    /// For each volume, the last heartbeat of each guest on this disk.
    pub data: Vec<BTreeMap<String, u64>>,
    /// The writes that this disk has.
    #[serde(default)]
    pub writes: Writes,
    /// How many writes this host has issued.
    #[serde(default)]
    pub issued: u64,
}

/// The connection to one peer, as this host sees it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PeerLink {
    /// StandAlone, Connecting or Connected.
    pub state: Connection,
    /// It is StandAlone for want of its address.
    #[serde(default)]
    pub has_given_up: bool,
    /// Whether a resync runs, and in which direction.
    pub replication: Replication,
    /// The peer's role as shown here.
    pub seen_role: Role,
    /// The peer's disks as shown here.
    pub seen_disks: Vec<Disk>,
    /// Since when the peer has sent nothing, while DRBD still shows the connection as Connected.
    pub silent_since: Option<Millis>,
    /// When the running resync ends.
    pub sync_until: Option<Millis>,
    /// How much longer the resync would take, while it stands still.
    #[serde(default)]
    pub stalled: Option<Millis>,
    /// `connect --discard-my-data` was used.
    pub discard: bool,
    /// The generation at which this replica began to write without the peer; 0 for none.
    pub base: u64,
    /// How many heartbeats were written here since then.
    #[serde(default)]
    pub written: u64,
    /// How many KiB were marked after a crash, because the activity log had them.
    #[serde(default)]
    pub marked: u64,
    /// How many KiB an online verify has found different, or a full resync has not got to.
    #[serde(default)]
    pub differing: u64,
    /// When its TCP connection was made.
    #[serde(default)]
    pub connected_at: Millis,
    /// Writes wait for the exit code of `fence-peer`.
    #[serde(default)]
    pub suspended: bool,
    /// The connection was lost at least once since the resource came up (`UUID_FLAG_RECONNECT`).
    #[serde(default)]
    pub was_lost: bool,
    /// The generation that the target had when the last resync began (`rs_start_uuid`).
    #[serde(default)]
    pub synced_from: u64,
    /// The running resync has begun because its source lost the Primary.
    #[serde(default)]
    pub may_reconcile_late: bool,
    /// A promotion was forced here, and the peer has sent no state since (`CONSIDER_RESYNC`).
    #[serde(default)]
    pub considers_resync: bool,
}

/// Why the kernel refuses a change of role (`drbd_strings.c`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The peer is Primary, and two Primaries are not allowed.
    TwoPrimaries,
    /// Neither this disk nor that of a connected peer is UpToDate.
    NoUpToDate,
    /// Fencing is on, and the peer cannot be reached.
    PeerNotOutdated,
    HeldOpen,
    /// Two of three nodes would be Primary without a connection to each other.
    WeaklyConnected,
    NoQuorum,
    /// A connected peer objects.
    Declined,
}

impl Refusal {
    /// The error number of the kernel.
    pub fn number(self) -> i32 {
        match self {
            Refusal::TwoPrimaries => -1,
            Refusal::NoUpToDate => -2,
            Refusal::PeerNotOutdated => -7,
            Refusal::Declined => -10,
            Refusal::HeldOpen => -12,
            Refusal::WeaklyConnected => -24,
            Refusal::NoQuorum => -25,
        }
    }

    pub fn text(self) -> &'static str {
        match self {
            Refusal::TwoPrimaries => "Multiple primaries not allowed by config",
            Refusal::NoUpToDate => "Need access to UpToDate data",
            Refusal::PeerNotOutdated => "Refusing to be Primary while peer is not outdated",
            Refusal::HeldOpen => "Device is held open by someone",
            Refusal::WeaklyConnected => "Primary nodes must be strongly connected among each other",
            Refusal::NoQuorum => "No quorum",
            Refusal::Declined => "State change was refused by peer node",
        }
    }

    /// The exit code of `drbdsetup` (`check_error`).
    pub fn exit(self) -> i32 {
        if self == Refusal::NoUpToDate { 17 } else { 11 }
    }
}

impl Replica {
    /// It is Consistent, and fencing towards its absent peers has been switched off since it was
    /// attached. A promotion then takes them for fenced (`conn_try_outdate_peer`).
    fn needs_no_fence(&self) -> bool {
        let mut absent = self
            .peers
            .iter()
            .filter(|(_, link)| link.state != Connection::Connected);
        self.disks.iter().all(|disk| *disk == Disk::Consistent)
            && !self.has_good_peer()
            && self.connected().count() < self.peers.len()
            && absent.all(|(peer, _)| !self.options.net(peer).fencing.prevents_lone_promotion())
    }

    /// A new replica, UpToDate and not up.
    pub fn new(node_id: u32, configured: Conf, volumes: usize, generation: u64) -> Replica {
        Replica {
            node_id,
            file: None,
            is_undefined: false,
            options: configured.clone(),
            configured,
            up: false,
            role: Role::Secondary,
            explicit: false,
            disks: vec![Disk::UpToDate; volumes],
            client: false,
            blank: false,
            broken: false,
            size_limit: None,
            is_late: false,
            has_missed_the_boot: false,
            unattached: None,
            quorate: false,
            suspended_by_user: false,
            crashed: false,
            has_lost_quorum: false,
            detached: None,
            corrupt: 0,
            current: generation,
            exposed: generation,
            ancestors: Vec::new(),
            history: Vec::new(),
            spare_base: 0,
            bump_on_write: false,
            peers: BTreeMap::new(),
            openers: Vec::new(),
            held_until: 0,
            data: vec![BTreeMap::new(); volumes],
            writes: Writes::default(),
            issued: 0,
        }
    }

    pub fn is_up_to_date(&self) -> bool {
        self.disks.iter().all(|d| *d == Disk::UpToDate)
    }

    pub(crate) fn is_inconsistent(&self) -> bool {
        self.disks.contains(&Disk::Inconsistent)
    }

    pub(crate) fn needs_resync(&self) -> bool {
        fencing::is_old(&self.disks)
    }

    pub(crate) fn may_be_newest(&self) -> bool {
        self.is_up_to_date() || self.disks.contains(&Disk::Consistent)
    }

    /// Its own disk or that of a connected peer is UpToDate.
    pub fn has_data(&self) -> bool {
        self.is_up_to_date() || self.has_good_peer()
    }

    /// Whether that has changed the disk.
    pub(crate) fn outdate(&mut self) -> bool {
        let changes = self.may_be_newest();
        replace(&mut self.disks, &Disk::UpToDate, &Disk::Outdated);
        replace(&mut self.disks, &Disk::Consistent, &Disk::Outdated);
        changes
    }

    /// An Outdated disk takes the better state of a peer's, unless it waits for a resync.
    pub(crate) fn follow(&mut self, theirs: &Disk) {
        if matches!(theirs, Disk::Consistent | Disk::UpToDate) && !self.waits_for_a_bitmap() {
            replace(&mut self.disks, &Disk::Outdated, theirs);
        }
    }

    /// Its disk is Outdated at best meanwhile, and its writes wait (`state_is_stable`).
    pub(crate) fn waits_for_a_bitmap(&self) -> bool {
        let mut links = self.peers.values();
        links.any(|link| link.replication == Replication::BitMapTarget)
    }

    pub(crate) fn is_beside_a_primary(&self) -> bool {
        let mut links = self.connected();
        links.any(|(_, link)| link.seen_role == Role::Primary)
    }

    /// No other host can change its data (`drbd_device_stable`).
    pub(crate) fn is_stable(&self) -> bool {
        self.role == Role::Primary || !self.is_beside_a_primary()
    }

    /// The peers from which it gets a resync.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &String> {
        let links = self.peers.iter();
        let targets = links.filter(|(_, link)| link.replication == Replication::SyncTarget);
        targets.map(|(peer, _)| peer)
    }

    /// The peers that this host sees as Connected.
    pub fn connected(&self) -> impl Iterator<Item = (&String, &PeerLink)> {
        self.peers
            .iter()
            .filter(|(_, l)| l.state == Connection::Connected)
    }

    /// DRBD 9 also shows a quorum if none is configured.
    pub fn has_quorum(&self) -> bool {
        !self.options.quorum || self.quorate
    }

    /// Whether its disk has been attached since the boot.
    pub(crate) fn was_attached(&self) -> bool {
        self.unattached.is_none() && !self.has_missed_the_boot
    }

    pub fn is_diskless(&self) -> bool {
        self.disks.iter().all(|disk| *disk == Disk::Diskless)
    }

    /// A connected peer is UpToDate.
    pub fn has_good_peer(&self) -> bool {
        self.connected().any(|(_, link)| link.is_up_to_date())
    }

    /// Why reads and writes wait, in DRBD's words and order.
    pub fn suspensions(&self) -> Vec<&'static str> {
        let mut reasons = Vec::new();
        if self.suspended_by_user {
            reasons.push("user");
        }
        if self.peers.values().any(|link| link.suspended) {
            reasons.push("fencing");
        }
        if !self.has_quorum() && !self.options.fails_without_quorum {
            reasons.push("quorum");
        }
        reasons
    }

    /// `drbdadm create-md`: the disks are Inconsistent, and nothing is known of the peers. A
    /// replica that is up stays as it is until its disks are attached.
    pub(crate) fn create_meta_data(&mut self) {
        let volumes = self.disks.len();
        self.current = JUST_CREATED;
        self.ancestors.clear();
        self.history.clear();
        self.spare_base = 0;
        self.writes = Writes::default();
        self.data.fill(BTreeMap::new());
        (self.blank, self.broken, self.crashed) = (false, false, false);
        (self.unattached, self.detached) = (None, None);
        self.has_lost_quorum = false;
        self.corrupt = 0;
        for link in self.peers.values_mut() {
            (link.base, link.written, link.marked, link.differing) = (0, 0, 0, 0);
        }
        if !self.up {
            self.disks.fill(Disk::Inconsistent);
            for link in self.peers.values_mut() {
                *link = PeerLink::new(volumes);
            }
        }
    }

    /// Puts in new disks, which have neither data nor meta data.
    pub(crate) fn replace_disks(&mut self) {
        if !self.client {
            self.create_meta_data();
            self.blank = true;
        }
    }

    /// Forgets everything but the disks and the generations in their meta data.
    pub(crate) fn lose_power(&mut self) {
        if self.role == Role::Primary && !self.is_diskless() {
            self.crashed = true;
            for link in self.peers.values_mut() {
                link.marked = ACTIVITY_LOG_EXTENT;
            }
        }
        self.forget_runtime();
        self.openers.clear();
        self.held_until = 0;
    }

    fn forget_runtime(&mut self) {
        self.size_limit = None;
        if let Some(disks) = self.unattached.take() {
            self.disks = disks;
            self.has_missed_the_boot = true;
        }
        if !self.broken
            && !self.blank
            && let Some(disks) = self.detached.take()
        {
            self.disks = disks;
        }
        self.up = false;
        self.role = Role::Secondary;
        self.explicit = false;
        self.bump_on_write = false;
        self.quorate = false;
        self.suspended_by_user = false;
        self.options = self.configured.clone();
        for link in self.peers.values_mut() {
            link.state = Connection::StandAlone;
            link.suspended = false;
            link.was_lost = false;
            link.has_given_up = false;
            link.discard = false;
            link.forget();
            // The meta data has one flag for both.
            replace(&mut link.seen_disks, &Disk::Inconsistent, &Disk::Outdated);
        }
    }
}

impl PeerLink {
    /// A new connection.
    pub fn new(volumes: usize) -> PeerLink {
        PeerLink {
            state: Connection::StandAlone,
            has_given_up: false,
            replication: Replication::Off,
            seen_role: Role::Unknown,
            seen_disks: vec![Disk::Unknown; volumes],
            silent_since: None,
            sync_until: None,
            stalled: None,
            discard: false,
            base: 0,
            written: 0,
            marked: 0,
            differing: 0,
            connected_at: 0,
            suspended: false,
            was_lost: false,
            synced_from: 0,
            may_reconcile_late: false,
            considers_resync: false,
        }
    }

    /// It is Connected, and the peer's packets arrive.
    pub(crate) fn is_heard(&self) -> bool {
        self.state == Connection::Connected && self.silent_since.is_none()
    }

    /// In KiB.
    pub fn out_of_sync(&self) -> u64 {
        4 * self.written + self.marked + self.differing
    }

    pub fn is_up_to_date(&self) -> bool {
        self.seen_disks.iter().all(|disk| *disk == Disk::UpToDate)
    }

    /// How it shows a disk of the peer. A source takes its target for no better than its own state
    /// implies.
    fn shown_disk<'a>(&self, disk: &'a Disk) -> &'a Disk {
        match (&self.replication, disk) {
            (_, Disk::Diskless) => disk,
            (Replication::SyncSource, _) => &Disk::Inconsistent,
            (Replication::BitMapSource, Disk::UpToDate) => &Disk::Consistent,
            _ => disk,
        }
    }

    pub(crate) fn shown_disks(&self, disks: &[Disk]) -> Vec<Disk> {
        disks.iter().map(|it| self.shown_disk(it).clone()).collect()
    }

    pub(crate) fn shows(&self, disks: &[Disk]) -> bool {
        let shown = disks.iter().map(|it| self.shown_disk(it));
        shown.eq(&self.seen_disks)
    }

    /// Forgets the peer's role, and its disks unless they were known to be outdated or
    /// inconsistent.
    pub(crate) fn forget(&mut self) {
        self.replication = Replication::Off;
        self.seen_role = Role::Unknown;
        self.silent_since = None;
        self.sync_until = None;
        self.stalled = None;
        self.considers_resync = false;
        for disk in &mut self.seen_disks {
            if !matches!(disk, Disk::Inconsistent | Disk::Outdated) {
                *disk = Disk::Unknown;
            }
        }
    }
}

/// Every disk that is `from` becomes `to`.
pub(crate) fn replace(disks: &mut [Disk], from: &Disk, to: &Disk) {
    let disks = disks.iter_mut().filter(|disk| *disk == from);
    disks.for_each(|disk| *disk = to.clone());
}

impl Fleet {
    pub(crate) fn is_v9(&self, host: &str) -> bool {
        self.host(host).drbd == DrbdVersion::V9
    }

    pub fn replica(&self, host: &str, resource: &str) -> Option<&Replica> {
        self.resource(resource)?.on.get(host)
    }

    pub fn replica_mut(&mut self, host: &str, resource: &str) -> Option<&mut Replica> {
        self.resource_mut(resource)?.on.get_mut(host)
    }

    pub fn link_mut(&mut self, host: &str, resource: &str, peer: &str) -> Option<&mut PeerLink> {
        self.replica_mut(host, resource)?.peers.get_mut(peer)
    }

    /// Promotes the resource. Takes simulated time if a silent peer is noticed meanwhile.
    pub fn promote(
        &mut self,
        host: &str,
        resource: &str,
        force: bool,
        explicit: bool,
    ) -> Result<(), Refusal> {
        let Some(replica) = self.replica(host, resource) else {
            return Err(Refusal::NoUpToDate);
        };
        if replica.role == Role::Primary {
            if explicit {
                self.replica_mut(host, resource)
                    .expect("just seen")
                    .explicit = true;
            }
            return Ok(());
        }
        // The kernel asks the peer, and so notices an unreachable one.
        let silent: Vec<String> = replica
            .connected()
            .filter(|(_, l)| l.silent_since.is_some())
            .map(|(p, _)| p.clone())
            .collect();
        if !silent.is_empty() {
            self.pass(900);
            for peer in silent {
                self.lose_connection(host, resource, &peer);
            }
        }
        let refusal = self.refusal(host, resource, force);
        if refusal == Some(Refusal::TwoPrimaries) {
            // The kernel tries once more after its ping timeout.
            self.pass(600);
        }
        if let Some(refusal) = refusal {
            self.log(format!(
                "{host}: {resource} not promoted ({}) {}",
                refusal.number(),
                refusal.text()
            ));
            return Err(refusal);
        }
        let v9 = self.host(host).drbd == DrbdVersion::V9;
        // These two set `CS_FP_LOCAL_UP_TO_DATE`. A `--force` that is not needed changes nothing.
        let is_forced = matches!(
            self.refusal(host, resource, false),
            Some(Refusal::NoUpToDate | Refusal::PeerNotOutdated)
        );
        let is_raised = force && self.overrule(host, resource);
        self.count_votes();
        let is_fresh = !v9 && self.misses_a_peer_anew(host, resource);
        let replica = self.replica_mut(host, resource).expect("just seen");
        let is_unfenced = replica.needs_no_fence();
        if !v9 && is_raised {
            // DRBD 8 puts the current generation in the bitmap's place, whatever was there.
            replica.peers.values_mut().for_each(|link| link.base = 0);
        } else if is_unfenced {
            replica.disks.fill(Disk::UpToDate);
        }
        replica.role = Role::Primary;
        replica.explicit = explicit;
        for link in replica.peers.values_mut() {
            link.discard = false;
        }
        let is_alone = replica.connected().count() < replica.peers.len();
        if v9 && (is_forced || is_unfenced) {
            self.begin_forced_generation(host, resource);
        } else if v9 {
            replica.bump_on_write = true;
        } else if is_fresh || (is_alone && is_raised) {
            self.begin_generation(host, resource);
        }
        self.log(format!(
            "{host}: {resource} is Primary{}",
            if force { ", by force" } else { "" }
        ));
        self.refresh_seen();
        self.settle_disks();
        for peer in self.other_hosts(host, resource) {
            self.learn_of_far_peer(host, resource, &peer);
            if let Some(link) = self.link_mut(host, resource, &peer) {
                link.considers_resync |= v9 && (is_forced || is_unfenced) && link.is_heard();
            }
        }
        Ok(())
    }

    /// `--force` calls the disk UpToDate if no good one is in reach. If fencing or the quorum then
    /// object, it notes the absent peers as Outdated, on this host only. True if the disk changed.
    fn overrule(&mut self, host: &str, resource: &str) -> bool {
        let replica = self.replica_mut(host, resource).expect("a replica");
        let is_raised = !replica.is_up_to_date() && !replica.has_good_peer();
        if is_raised {
            replica.disks.fill(Disk::UpToDate);
        }
        let refusal = self.refusal(host, resource, false);
        if matches!(refusal, Some(Refusal::NoQuorum | Refusal::PeerNotOutdated)) {
            let replica = self.replica_mut(host, resource).expect("a replica");
            for link in replica.peers.values_mut() {
                replace(&mut link.seen_disks, &Disk::Unknown, &Disk::Outdated);
                // `check_may_resume_io_after_fencing`
                link.suspended = false;
            }
        }
        is_raised
    }

    pub(crate) fn refusal(&self, host: &str, resource: &str, force: bool) -> Option<Refusal> {
        let replica = self.replica(host, resource)?;
        if replica
            .connected()
            .any(|(p, l)| l.seen_role == Role::Primary && !replica.options.net(p).two_primaries)
        {
            return Some(Refusal::TwoPrimaries);
        }
        let has_data =
            replica.is_up_to_date() || replica.has_good_peer() || replica.needs_no_fence();
        if !has_data && (!force || replica.is_diskless()) {
            return Some(Refusal::NoUpToDate);
        }
        if !force && !replica.has_quorum() {
            return Some(Refusal::NoQuorum);
        }
        let is_fenced = |(peer, link): (&String, &PeerLink)| {
            replica.options.net(peer).fencing.prevents_lone_promotion()
                && link.state != Connection::Connected
                && !fencing::is_old(&link.seen_disks)
        };
        if !force && replica.peers.iter().any(is_fenced) {
            return Some(Refusal::PeerNotOutdated);
        }
        self.far_primary(host, resource)?;
        Some(if replica.options.allows_two_anywhere() {
            Refusal::WeaklyConnected
        } else {
            Refusal::Declined
        })
    }

    pub fn demote(&mut self, host: &str, resource: &str) -> Result<(), Refusal> {
        let clock = self.clock;
        let is_held = self
            .resource(resource)
            .is_some_and(|it| it.is_held_by_stacked(host));
        let Some(replica) = self.replica_mut(host, resource) else {
            return Ok(());
        };
        if replica.role != Role::Primary {
            return Ok(());
        }
        if is_held || !replica.openers.is_empty() || replica.held_until > clock {
            self.log(format!("{host}: {resource} not demoted, held open"));
            return Err(Refusal::HeldOpen);
        }
        replica.role = Role::Secondary;
        replica.explicit = false;
        replica.bump_on_write = false;
        self.log(format!("{host}: {resource} is Secondary"));
        self.refresh_seen();
        Ok(())
    }

    /// A block backend opens the device for writing. DRBD 9 promotes the resource then, DRBD 8 does
    /// not.
    pub fn open_device(&mut self, host: &str, resource: &str, domid: u32) -> bool {
        let promotes = self.host(host).promotes_on_open();
        let Some(replica) = self.replica(host, resource) else {
            return false;
        };
        if !replica.up {
            return false;
        }
        let primary = replica.role == Role::Primary
            || (promotes
                && replica.options.auto_promote
                && self.promote(host, resource, false, false).is_ok());
        if primary && let Some(replica) = self.replica_mut(host, resource) {
            replica.openers.push(domid);
        }
        primary
    }

    pub fn close_device(&mut self, host: &str, resource: &str, domid: u32) {
        let clock = self.clock;
        let held = self.quirks.iter().find_map(|q| match q {
            crate::model::Quirk::HeldOpen(h, r, time) if h == host && r == resource => Some(*time),
            _ => None,
        });
        if let Some(replica) = self.replica_mut(host, resource)
            && let Some(at) = replica.openers.iter().position(|d| *d == domid)
        {
            replica.openers.remove(at);
            if let Some(time) = held {
                replica.held_until = clock.saturating_add(time);
            }
        }
        self.demote_unused();
    }

    /// DRBD 9 demotes a resource that was promoted by opening its device when the device is closed.
    pub(crate) fn demote_unused(&mut self) {
        let clock = self.clock;
        let mut unused = Vec::new();
        for resource in &self.resources {
            for (host, replica) in &resource.on {
                if replica.role == Role::Primary
                    && !replica.explicit
                    && replica.openers.is_empty()
                    && replica.held_until <= clock
                    && self.host(host).drbd == DrbdVersion::V9
                {
                    unused.push((host.clone(), resource.name.clone()));
                }
            }
        }
        for (host, resource) in unused {
            let _ = self.demote(&host, &resource);
        }
    }

    /// `drbdadm up`. False if the resource is up already, or has no meta data. If only the attach
    /// fails, `adjust` connects all the same (`_run_deferred_cmds`).
    pub fn drbd_up(&mut self, host: &str, resource: &str) -> bool {
        let Some(replica) = self.replica_mut(host, resource) else {
            return false;
        };
        if replica.up || (replica.blank && !replica.is_diskless()) {
            return false;
        }
        if replica.is_late || replica.blank {
            replica.unattached = Some(replica.disks.clone());
            replica.disks.fill(Disk::Diskless);
        }
        replica.up = true;
        replica.has_missed_the_boot = false;
        replica.role = Role::Secondary;
        replica.options = replica.configured.clone();
        self.learn_peers(host, resource);
        let Some(replica) = self.replica_mut(host, resource) else {
            return false;
        };
        for link in replica.peers.values_mut() {
            link.state = Connection::Connecting;
            link.forget();
        }
        replace(&mut replica.disks, &Disk::UpToDate, &Disk::Consistent);
        self.trust_consistent_disk(host, resource, FencingFlag::AsConfigured);
        self.log(format!("{host}: {resource} is up"));
        self.settle_links();
        true
    }

    /// Adds the connections of the config file that the kernel does not have yet.
    pub fn learn_peers(&mut self, host: &str, resource: &str) {
        self.forget_former_peers(host, resource);
        let others = self.other_hosts(host, resource);
        let Some(resource) = self.resource_mut(resource) else {
            return;
        };
        let volumes = resource.volumes.len();
        let Some(replica) = resource.on.get_mut(host) else {
            return;
        };
        for other in others {
            replica
                .peers
                .entry(other)
                .or_insert_with(|| PeerLink::new(volumes));
        }
    }

    pub fn drbd_down(&mut self, host: &str, resource: &str) -> Result<(), Refusal> {
        let Some(replica) = self.replica(host, resource) else {
            return Ok(());
        };
        if !replica.up {
            return Ok(());
        }
        self.demote(host, resource)?;
        let peers: Vec<String> = self
            .replica(host, resource)
            .map(|r| r.peers.keys().cloned().collect())
            .unwrap_or_default();
        for peer in peers {
            self.may_disconnect(host, resource, &peer)?;
            self.disconnect(host, resource, &peer);
        }
        if let Some(replica) = self.replica_mut(host, resource) {
            replica.forget_runtime();
        }
        self.log(format!("{host}: {resource} is down"));
        Ok(())
    }
}
