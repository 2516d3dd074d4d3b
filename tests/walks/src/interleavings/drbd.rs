//! Both replicas of a DRBD resource, with the rules that were measured on real pairs (8.4.11 and
//! 9.2.16; differences are noted).
//!
//! There is no clock. Everything that takes time on real hosts is a step of its own, which may come
//! early, late or never: a lost link is noticed, replicas connect, an option reaches the peer, a
//! resync ends. So a host may show the old state of a silent peer for any length of time.

use super::story::{EventLog, name};
use xen_drbd::core::drbd::{
    Connection, Disk, DrbdVersion, Fencing, Options, Peer, PeerVolume, Replica, Replication, Role,
    Volume,
};
use xen_drbd::core::report::names::ResourceName;

/// The version of DRBD, and the config file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    pub major_version: DrbdVersion,
    /// The options in the config file, the same on both hosts.
    pub file: Options,
}

/// The state of the connection on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Link {
    StandAlone,
    Connecting,
    Connected,
}

/// One replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct End {
    /// The host is on, and the resource is up.
    pub on: bool,
    pub primary: bool,
    /// `allow-two-primaries`, in force.
    pub two: bool,
    /// `fencing=resource-only`, in force.
    pub fencing: bool,
    pub link: Link,
    /// The role of the peer as shown here: whether it is Primary, `None` if unknown.
    pub shown: Option<bool>,
    /// The disk is UpToDate. Otherwise it is Inconsistent during a resync.
    pub whole: bool,
    /// It has begun a data generation that the peer does not have. This is in the meta data, so it
    /// survives a power failure.
    pub own_generation: bool,
    /// DRBD 9: the next write begins a new data generation.
    pub bump: bool,
    /// It has writes of a guest that the peer does not have.
    pub ahead: bool,
    /// A domU has the device open.
    pub open: bool,
    /// The peer has changed `allow-two-primaries`, and this value has not arrived yet.
    pub pending_two: Option<bool>,
}

/// Both replicas, and the link between them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Pair {
    pub ends: [End; 2],
    pub cable: bool,
    /// The source of a running resync.
    pub source: Option<usize>,
}

/// A command of drbdadm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Command {
    /// DRBD 8.4, `disk-options`.
    Fencing(bool),
    /// DRBD 8.4, `net-options`.
    TwoPrimaries(bool),
    /// DRBD 9, both in one `net-options`.
    Both {
        two: bool,
        fencing: bool,
    },
    Primary,
    Secondary,
}

/// Why the kernel refuses a command, with its error number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// -1
    PeerPrimary,
    /// -2
    NoGoodData,
    /// -7
    PeerNotOutdated,
    /// -12
    HeldOpen,
    /// 164
    BothPrimary,
    /// 162
    NoConnection,
}

impl Refusal {
    pub fn words(self) -> &'static str {
        match self {
            Refusal::PeerPrimary => "(-1) Multiple primaries not allowed by config",
            Refusal::NoGoodData => "(-2) Need access to UpToDate data",
            Refusal::PeerNotOutdated => "(-7) Refusing to be Primary while peer is not outdated",
            Refusal::HeldOpen => "(-12) Device is held open by someone",
            Refusal::BothPrimary => {
                "(164) Can not clear allow_two_primaries as long as there are primaries on both sides"
            }
            Refusal::NoConnection => "(162) unknown connection",
        }
    }
}

pub fn other(at: usize) -> usize {
    1 - at
}

impl Pair {
    /// Both hosts are off, and their disks are identical.
    pub fn new(rules: &Rules) -> Pair {
        let end = End {
            on: false,
            primary: false,
            two: rules.file.two_primaries,
            fencing: rules.file.fencing.prevents_lone_promotion(),
            link: Link::StandAlone,
            shown: None,
            whole: true,
            own_generation: false,
            bump: false,
            ahead: false,
            open: false,
            pending_two: None,
        };
        Pair {
            ends: [end; 2],
            cable: true,
            source: None,
        }
    }

    /// The replicas are connected, and the link works.
    pub fn is_live(&self) -> bool {
        self.cable && self.ends.iter().all(|e| e.on && e.link == Link::Connected)
    }

    /// Each replica has a data generation that the other does not have.
    pub fn is_split(&self) -> bool {
        self.ends.iter().all(|e| e.own_generation)
    }

    /// What `drbdsetup events2 --now` shows on one host.
    pub fn replica(&self, resource: &ResourceName, at: usize) -> Replica {
        let end = &self.ends[at];
        let role = |primary| {
            if primary {
                Role::Primary
            } else {
                Role::Secondary
            }
        };
        let disk = |whole| {
            if whole {
                Disk::UpToDate
            } else {
                Disk::Inconsistent
            }
        };
        let (connection, peer_disk, replication) = match (end.link, self.source) {
            (Link::StandAlone, _) => (Connection::StandAlone, Disk::Unknown, Replication::Off),
            (Link::Connecting, _) => (Connection::Connecting, Disk::Unknown, Replication::Off),
            (Link::Connected, None) => (
                Connection::Connected,
                Disk::UpToDate,
                Replication::Established,
            ),
            (Link::Connected, Some(from)) if from == at => (
                Connection::Connected,
                Disk::Inconsistent,
                Replication::SyncSource,
            ),
            (Link::Connected, Some(_)) => (
                Connection::Connected,
                Disk::UpToDate,
                Replication::SyncTarget,
            ),
        };
        Replica {
            resource: resource.clone(),
            role: role(end.primary),
            volumes: vec![Volume {
                number: 0,
                minor: Some(1),
                disk: disk(end.whole),
                quorum: None,
            }],
            peers: vec![Peer {
                name: name(other(at)).to_string(),
                connection,
                role: end.shown.map_or(Role::Unknown, role),
                volumes: vec![PeerVolume {
                    number: 0,
                    disk: peer_disk,
                    replication,
                    client: false,
                    out_of_sync_kib: None,
                    sync_progress: None,
                }],
            }],
            may_promote: None,
            suspended: vec![],
            unrecognized_line: None,
            data_generation: None,
            has_late_disk: false,
            has_given_up: false,
            owes_full_resync: false,
            last_writer: None,
            resync_sources: vec![],
        }
    }

    /// What `drbdsetup show` shows on one host. DRBD 8 drops the net options when the connection is
    /// dropped (row 10).
    pub fn options(&self, rules: &Rules, at: usize) -> Option<Options> {
        let end = &self.ends[at];
        let dropped = rules.major_version != DrbdVersion::V9 && end.link == Link::StandAlone;
        let fencing = if end.fencing {
            Fencing::ResourceOnly
        } else {
            Fencing::DontCare
        };
        (!dropped).then_some(Options {
            two_primaries: end.two,
            fencing,
        })
    }

    pub fn run(
        &mut self,
        rules: &Rules,
        at: usize,
        command: Command,
        log: &mut EventLog<'_>,
    ) -> Result<(), Refusal> {
        let done = match command {
            Command::Fencing(on) => {
                self.ends[at].fencing = on;
                Ok(())
            }
            Command::TwoPrimaries(two) => self.set_two(rules, at, two),
            Command::Both { two, fencing } => self
                .set_two(rules, at, two)
                .map(|()| self.ends[at].fencing = fencing),
            Command::Primary => self.promote(rules, at, log),
            Command::Secondary => self.demote(at),
        };
        self.refresh();
        done
    }

    /// Changes `allow-two-primaries`. A connected peer gets the new value a moment later
    /// (`P_PROTOCOL_UPDATE`).
    fn set_two(&mut self, rules: &Rules, at: usize, two: bool) -> Result<(), Refusal> {
        let there = other(at);
        let end = &mut self.ends[at];
        if rules.major_version != DrbdVersion::V9 && end.link == Link::StandAlone {
            return Err(Refusal::NoConnection);
        }
        if end.two && !two && end.primary && end.shown == Some(true) {
            return Err(Refusal::BothPrimary);
        }
        end.two = two;
        let reachable = end.link == Link::Connected
            && self.ends[there].on
            && self.ends[there].link == Link::Connected;
        let peer = &mut self.ends[there];
        peer.pending_two =
            (reachable && (peer.pending_two.is_some() || peer.two != two)).then_some(two);
        Ok(())
    }

    /// The new value of `allow-two-primaries` arrives.
    pub fn deliver(&mut self, at: usize) {
        if let Some(two) = self.ends[at].pending_two.take() {
            self.ends[at].two = two;
        }
    }

    /// If the replicas are connected, both kernels decide (rows 2 and 11), otherwise `fencing` does
    /// (rows 3 and 4).
    fn promote(&mut self, rules: &Rules, at: usize, log: &mut EventLog<'_>) -> Result<(), Refusal> {
        if self.ends[at].primary {
            return Ok(());
        }
        // The kernel asks the peer, and notices within a second if it is silent (rows 3 and 4).
        if self.ends[at].link == Link::Connected && !self.is_live() {
            self.lose(rules, at, log);
        }
        if self.is_live() {
            // Packets arrive in order: changes of options before this question and its answer.
            for end in [0, 1] {
                self.deliver(end);
            }
            if self.ends[other(at)].primary && !self.ends.iter().all(|e| e.two) {
                return Err(Refusal::PeerPrimary);
            }
            if !self.ends.iter().any(|e| e.whole) {
                return Err(Refusal::NoGoodData);
            }
        } else {
            if !self.ends[at].whole {
                return Err(Refusal::NoGoodData);
            }
            if self.ends[at].fencing {
                return Err(Refusal::PeerNotOutdated);
            }
            self.goes_alone(rules, at, log);
        }
        self.ends[at].primary = true;
        Ok(())
    }

    fn demote(&mut self, at: usize) -> Result<(), Refusal> {
        let end = &mut self.ends[at];
        if end.primary && end.open {
            return Err(Refusal::HeldOpen);
        }
        end.primary = false;
        end.bump = false;
        Ok(())
    }

    /// A Primary has no peer. DRBD 8 begins a new data generation at once (row 3), DRBD 9 with the
    /// first write (row 3b).
    fn goes_alone(&mut self, rules: &Rules, at: usize, log: &mut EventLog<'_>) {
        let end = &mut self.ends[at];
        if end.own_generation || !end.whole {
            return;
        }
        if rules.major_version == DrbdVersion::V9 {
            end.bump = true;
        } else {
            end.own_generation = true;
            log.add(|| format!("{} begins a data generation of its own", name(at)));
        }
    }

    /// A replica notices that its peer is lost.
    pub fn lose(&mut self, rules: &Rules, at: usize, log: &mut EventLog<'_>) {
        log.add(|| format!("DRBD on {} has lost {}", name(at), name(other(at))));
        self.source = None;
        self.ends.iter_mut().for_each(|e| e.pending_two = None);
        self.ends[at].link = Link::Connecting;
        self.ends[at].shown = None;
        if self.ends[at].primary {
            self.goes_alone(rules, at, log);
        }
    }

    /// Two replicas that wait for each other connect, or refuse that, after comparing their data
    /// generations.
    pub fn handshake(&mut self, log: &mut EventLog<'_>) {
        let [a, b] = self.ends;
        let apart = if a.two != b.two {
            Some("they differ in allow-two-primaries")
        } else if self.is_split() {
            Some("SPLIT BRAIN, each has a data generation of its own")
        } else if a.primary && b.primary && !a.two {
            Some("both are Primary")
        } else if a.own_generation && b.primary && b.whole
            || b.own_generation && a.primary && a.whole
        {
            // `drbd_receiver.c`: a replica that is not even Consistent may be overwritten while it
            // is Primary.
            Some("the older end is Primary")
        } else {
            None
        };
        if let Some(why) = apart {
            self.ends.iter_mut().for_each(|e| e.link = Link::StandAlone);
            log.add(|| format!("the ends refuse each other, both StandAlone: {why}"));
            return;
        }
        self.ends.iter_mut().for_each(|e| {
            e.link = Link::Connected;
            e.bump = false;
        });
        self.source = match (a.own_generation, b.own_generation, a.whole, b.whole) {
            (true, ..) | (_, false, true, false) => Some(0),
            (_, true, ..) | (_, _, false, true) => Some(1),
            _ => None,
        };
        if let Some(from) = self.source {
            self.ends[other(from)].whole = false;
            log.add(|| format!("the ends connect, and a resync from {} begins", name(from)));
        } else {
            log.add(|| "the ends connect".to_string());
        }
        self.refresh();
    }

    /// A resync ends. True if it has discarded writes of a guest.
    pub fn synced(&mut self) -> bool {
        let Some(from) = self.source.take() else {
            return false;
        };
        let lost = self.ends[other(from)].ahead;
        for end in &mut self.ends {
            (end.whole, end.own_generation, end.ahead) = (true, false, false);
        }
        lost
    }

    /// A guest writes. While the peer is silent and that is not noticed yet, the write blocks.
    pub fn write(&mut self, at: usize) {
        let live = self.is_live();
        let end = &mut self.ends[at];
        if !end.primary
            || !end.open
            || (end.link == Link::Connected && !live)
            || (!live && !end.whole)
        {
            return;
        }
        if !live {
            end.own_generation |= end.bump;
            end.bump = false;
            end.ahead = true;
        }
    }

    /// A power failure. Only the disk and its meta data remain.
    pub fn power_off(&mut self, rules: &Rules, at: usize) {
        self.source = None;
        self.ends.iter_mut().for_each(|e| e.pending_two = None);
        let End {
            whole,
            own_generation,
            ahead,
            ..
        } = self.ends[at];
        self.ends[at] = End {
            whole,
            own_generation,
            ahead,
            ..Pair::new(rules).ends[at]
        };
    }

    /// The host boots, and brings the resource up with the options of the config file.
    pub fn power_on(&mut self, at: usize) {
        self.ends[at].on = true;
        self.ends[at].link = Link::Connecting;
    }

    /// `drbdadm adjust`: applies the options of the config file, and connects.
    pub fn adjust(&mut self, rules: &Rules, at: usize) {
        let end = &mut self.ends[at];
        end.two = rules.file.two_primaries;
        end.fencing = rules.file.fencing.prevents_lone_promotion();
        if end.link == Link::StandAlone {
            end.link = Link::Connecting;
        }
    }

    /// Updates the roles that the hosts show of each other, if the link works. Otherwise they keep
    /// showing the old ones.
    pub fn refresh(&mut self) {
        if self.is_live() {
            let roles = self.ends.map(|e| e.primary);
            for (at, end) in self.ends.iter_mut().enumerate() {
                end.shown = Some(roles[other(at)]);
            }
        }
    }
}
