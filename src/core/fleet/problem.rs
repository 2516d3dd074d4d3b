//! What can be wrong with a domU, as `status` reports it: the kinds of [`Problem`], and the message
//! for each. Other files of this folder find them. `problem_traits.rs` classifies them, and
//! `problem_advice.rs` has the advice.
//!
//! A [`DomuProblem`] ties a problem to a domU and to the host on which it is seen. In this file
//! *here* and *this host* mean that host, which need not be the one where the command is typed.

use super::disk_diagnosis::ChoiceOfSide;
use super::order::Precedent;
use super::{Namesake, Trait};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Suspension};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::host_facts::network::LostUplink;
use crate::core::replication::connect::ConnectRefusal;
use crate::core::replication::shared::SharedSplitBrain;
use crate::core::stored::left_behind::OldGeneration;
use crate::core::stored::status_file::{Moment, StateEntry};
use crate::core::words::advice::{Advice, Note};
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, ResourceName, join};
use crate::core::words::xen::{Domain, Toolstack};
use crate::msg;
use std::net::IpAddr;
use strum::{IntoStaticStr, VariantNames};

/// A problem, and the host on which it is seen. Its advice is typed there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomuProblem {
    pub domu: DomuName,
    pub host: HostName,
    pub toolstack: Toolstack,
    pub problem: Problem,
    /// How the domU gets started on that host.
    pub(super) how_to_start: Advice,
    pub(super) is_in_maintenance: bool,
    /// What has to be solved before this problem gets a command.
    pub(super) deferred_to: Option<Precedent>,
    /// What stands for `recover`, which may have to wait for another host.
    pub(super) how_to_recover: Vec<Advice>,
    /// Why the usual advice, which connects DRBD, must not be followed.
    pub(super) connect_refusal: Option<ConnectRefusal>,
    /// The usual advice attaches a disk between two others that are disconnected from each other.
    /// DRBD could pass the data of one side on to the other.
    pub(super) would_bridge_a_split: bool,
    /// Two hosts have written without each other.
    pub(super) has_writers_apart: bool,
    /// The host that may have the only good disk has answered.
    pub(super) is_peer_up: bool,
    pub(super) choice_of_side: Option<ChoiceOfSide>,
}

/// Something that is wrong with a domU on one host. The name of a variant is its code in JSON.
#[derive(Debug, Clone, PartialEq, Eq, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Problem {
    // Where the domU is.
    RunningTwice(Vec<DuplicateDomain>),
    /// The domU was seen on two hosts, but a migration may have ended between their answers.
    SeenTwiceWhileMigrating(Vec<DuplicateDomain>),
    /// The domU runs here, where it should not, and a host that was not seen uses its disks.
    ProbablyRunningTwice(PeerName),
    /// The domU runs here, and DRBD is StandAlone towards a host that was not seen.
    MayRunTwice(PeerName),
    /// The domU has this domain here, although this is not the host on which it runs.
    SecondDomain(Domain),
    /// Both hosts list the domU as their own.
    TwoHomes(HostName, HostName),
    /// Another guest has the same name.
    Namesake(Namesake),
    /// The domU still counts as a visitor from its former home, but its only table entry has moved.
    RehomedWhileAway {
        former: HostName,
        new: HostName,
    },
    /// No domU, config or DRBD resource has this name.
    NotFound,
    Stopped,
    /// The domU is stopped, and its best replicas are Outdated: they may lack its last writes.
    StoppedWithOlderDisk {
        resource: ResourceName,
        /// The hosts on which the resource is Outdated.
        outdated: Vec<HostName>,
        /// How to attach a failed disk again, which may have those writes.
        attach: Option<Advice>,
    },
    /// The domU's disks have gone back to what a dead host had.
    StoppedOnOldData(OldGeneration),
    /// The domU has not shut down after `stop`, or was created by hand since.
    RunningButKeptOff,
    /// The domU was migrated to the given host, and runs nowhere.
    StoppedAway(HostName),
    /// The domU was migrated to a host that was not asked, and seems stopped. DRBD looks the same
    /// while a domU reboots.
    StoppedOrRebootingAway(HostName),
    /// The domU runs on another host than its home, and no migration took it there.
    StartedElsewhere,
    /// The domU is not running here, at its home. It lies on a shared resource, whose other hosts
    /// have not said whether they run it.
    NotRunningHere,

    // The stop mark.
    /// This host was not told of the domU's stop, and may start it. `stop` has to be repeated on
    /// the given host.
    MissedStop(HostName),
    /// This host was not told of the domU's start, and would keep it off in a failover.
    MissedStart {
        /// The host on which `start` has to be repeated.
        repeat_on: HostName,
        is_running: bool,
    },
    /// The stop mark on this host cannot be read. The string says why. A `stop` or `start` on the
    /// given host would write it anew.
    DamagedStopMark(String, HostName),

    // The state file.
    /// A migration to or from the given host was interrupted.
    Interrupted(HostName, Interruption),
    /// A migration has not been cleaned up: these resources are still in dual-primary mode.
    CleanupPending {
        dual_primary_resources: Vec<ResourceName>,
        /// The host without which `recover` can do nothing.
        waits_for: Option<HostName>,
    },
    /// The domU was started here while the given host was dead, and that host is still to be told.
    PeerNotNotified(HostName),
    /// The domU runs here, but the state file says that it is on the given host.
    RunsHereButRecordedOn(HostName),
    /// The domU was passed on from here to `recorded`, and has gone home from there. The state file
    /// here still says that it is on `recorded`.
    ReturnedHomeUnrecorded {
        home: HostName,
        recorded: HostName,
    },
    /// The domU is on another host than this entry says.
    OutdatedEntry(StateEntry),
    /// The domU came from the given host, and is not here any more.
    VisitorGone(HostName),

    // Its domain, and the process that works on it.
    /// A migration has left this domain behind, under another name than the domU's.
    LeftoverDomain(Domain),
    /// The domain with this id has crashed, and still holds its disks.
    Crashed(u32),
    Paused,
    /// The domU is paused, and unpausing it might make it run twice.
    PausedAndMayRunElsewhere,
    /// The domU is paused, and a lost connection hides whether it runs elsewhere. No migration is
    /// involved, so there is nothing to recover.
    PausedAndCutOff,
    /// The domain is suspended, and the state file has no migration that explains it.
    DomainSuspended,
    /// No `xl` process would restart the domU when it reboots. Up to Xen 4.19 this follows a
    /// migration that failed at its end.
    NoXlMonitor,
    /// The domU has the cap of a migration that was killed.
    LeftoverCpuCap,
    /// The process that works on the domU is suspended. The number is its pid.
    LockHolderSuspended(LockHolder, u32),
    /// xen-migrate was killed, and `xl` continues the migration.
    MigrateProcessKilled,

    // Its network.
    NoUplink {
        lost: LostUplink,
        /// All bridges of the domU have lost their uplink.
        is_cut_off: bool,
    },

    // Its disks.
    DrbdDown(ResourceName),
    /// It is down, and this host lacks its address. With the command that brings it up.
    AddressMissing(ResourceName, IpAddr, String),
    /// The domU runs, and this disk is Secondary.
    RunningOnSecondary(ResourceName),
    /// The given other domU uses this disk.
    DiskUsedBy(ResourceName, DomuName),
    /// The domU runs on another host, and its config here names a disk of the given domU.
    ConfigHasDiskOf(ResourceName, DomuName),
    PrimaryWithoutDomu(ResourceName, PrimaryFix),
    DualPrimary(ResourceName, PrimaryFix),
    /// Dual-primary mode is still enabled, and unlike with `CleanupPending` no state entry says so.
    DualPrimaryLeftEnabled(ResourceName),
    /// A disk of the domU is StandAlone, probably after a split brain.
    StandAlone,
    /// A disk of the domU is StandAlone, and a migration or its cleanup has not ended.
    StandAloneAfterMigration,
    /// A tiebreaker is StandAlone. It has no data to lose, and its `recover` does not know the
    /// domU. The string is the command that connects it.
    TiebreakerStandAlone(ResourceName, String),
    SharedSplit(SharedSplitBrain),
    /// The given other domU, on the given host, writes to the same volume or image.
    SecondWriter(DomuName, HostName),
    /// No other host has this shared resource as Primary. The given host could be promoted.
    SharedNotPromoted(ResourceName, HostName),
    /// The domU is not running here, and cannot start: a volume is not active, a file system is not
    /// mounted, or its host has foreseen another refusal.
    CannotStart(Note),
    NotConnected {
        peer: PeerName,
        effect: LinkEffect,
        fix: LinkFix,
    },
    LocalDiskFailed {
        resource: ResourceName,
        /// The peer whose disk is used instead.
        peer: PeerName,
        can_migrate: bool,
    },
    /// The domU reaches no usable disk, not even one with older data.
    NoDiskLeft(ResourceName),
    /// The disk here is Inconsistent, and reaches no good one.
    ResyncSourceLost(ResourceName),
    /// The disk here has failed, and the given peer, which has another, is not connected.
    OnlyDiskDisconnected(ResourceName, PeerName),
    /// This host has no disk on purpose, and reaches no good one. These peers have a disk.
    NoDiskReached(ResourceName, Vec<PeerName>),
    /// The local disk has failed, and that of this peer lacks the last writes.
    OnlyOlderDisk {
        resource: ResourceName,
        peer: PeerName,
        /// DRBD has refused that peer, or was disconnected by hand, which outdates it too.
        is_standalone: bool,
    },
    PeerDiskFailed {
        resource: ResourceName,
        peer: PeerName,
        is_replicated: bool,
    },
    /// The backing device on that host has not appeared since its boot.
    DiskLate(ResourceName, HostName),
    /// The resource has no quorum, because these hosts are not connected.
    NoQuorum {
        resource: ResourceName,
        missing: Vec<PeerName>,
        /// The hosts that a failover would have to call dead. Empty if none would be accepted.
        fail_over_without: Vec<HostName>,
    },
    IoSuspended(ResourceName, Suspension),
    /// The resync has made no progress since that time.
    ResyncStalled(ResourceName, Moment),
    ResyncStuck {
        note: Note,
        /// The domU's reads and writes wait for it.
        holds_back_io: bool,
    },
    /// The peer lags behind because of `on-congestion pull-ahead` (drbd.conf(5)). DRBD copies the
    /// rest when the guest writes less.
    PeerBehind(PeerName),
    /// Blocks are marked as out of sync between two disks that are UpToDate.
    OutOfSync(Note),
    /// Two connected disks have different data generations.
    GenerationsDiffer(Note),
    /// drbd.conf has a host that the kernel does not know.
    NotAdjusted(ResourceName, PeerName),

    // What could not be seen.
    ReadError(String),
    UnreadableConfig {
        path: String,
        why: String,
    },
}

/// One of the domains of a domU that runs twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DuplicateDomain {
    pub host: HostName,
    pub toolstack: Toolstack,
    pub id: u32,
}

/// The other end of a DRBD connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerName {
    pub host: Option<HostName>,
    pub display_name: String,
}

impl PeerName {
    pub(super) fn of(link: &DrbdLink<'_>) -> PeerName {
        PeerName {
            host: link.host().cloned(),
            display_name: link.display_name(),
        }
    }
}

/// What an interrupted migration has left on one of its hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interruption {
    RunningOnSource,
    FrozenOnSource,
    /// The source has no domain that runs, and the target is Primary.
    HandedOver,
    NotOnSource,
    RunningOnTarget,
    NotOnTarget,
}

/// How to fix a resource that is Primary on a host where it should not be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PrimaryFix {
    Recover,
    /// This is safe: DRBD does not demote a disk that is in use.
    DemoteHere,
    /// The host has a domain without a name, which may hold the disk open.
    AwaitNamelessDomain,
    /// The domU is here, and may be running on this peer as well.
    Inspect(PeerName),
}

/// What a lost connection means on one of its hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkEffect {
    /// The domU runs here, and has one copy.
    NotReplicated {
        state: Connection,
        /// `None` if that is not known.
        since: Option<Moment>,
        /// The other host answers that its replica is Outdated.
        is_peer_outdated: bool,
    },
    /// The domU runs here, and a third host gets its writes. The string is its name for messages.
    StillReplicatedTo(String),
    /// The domU is not running here, although this is its home and no migration took it away.
    NotAtHome,
    Other,
}

/// How to fix a lost connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkFix {
    /// The domU may have run on the peer, and the peer may be dead.
    Failover,
    /// Both hosts are up, and try to connect.
    RepairLink,
    /// The peer is up without this resource in its drbd.conf, as after a new installation.
    Rebuild(ResourceName, HostName),
    /// Nothing is known, or the peer has a problem of its own.
    Nothing,
}

impl Problem {
    pub(crate) fn needs_recover(&self) -> bool {
        self.has(Trait::Recover)
    }

    pub(crate) fn is_hang(&self) -> bool {
        self.has(Trait::Hang)
    }

    /// Unlike a resync that stands still, this keeps the guest from writing.
    pub(crate) fn is_frozen_domu(&self) -> bool {
        self.is_hang() && self.has(Trait::Outage)
    }
}

impl DomuProblem {
    /// The problem with its advice, for a person who reads it on the host `reader`.
    pub fn note(&self, reader: &HostName) -> Note {
        let what = if self.host.same_host(reader) || self.problem.has(Trait::SameEverywhere) {
            self.what()
        } else {
            msg!("{}: {}", self.host, self.what())
        };
        let advice = self
            .advice()
            .into_iter()
            .map(|advice| advice.on(&self.host).as_seen_from(reader));
        Note::new(what, advice)
    }

    /// What is wrong, without the advice.
    fn what(&self) -> Message {
        match &self.problem {
            // Where the domU is.
            Problem::RunningTwice(domains) | Problem::SeenTwiceWhileMigrating(domains) => {
                let hosts = domains
                    .iter()
                    .map(|domain| format!("{} (id {})", domain.host, domain.id));
                msg!("RUNNING TWICE on {}", join(hosts, " and "))
            }
            Problem::ProbablyRunningTwice(peer) => msg!(
                "probably RUNNING TWICE: it runs here, and {} uses its disks",
                peer.display_name
            ),
            Problem::MayRunTwice(peer) => {
                msg!(
                    "split brain, may be RUNNING on {} as well",
                    peer.display_name
                )
            }
            Problem::SecondDomain(domain) => {
                msg!("second domain on {}: {}", self.host, domain.describe())
            }
            Problem::Namesake(namesake) => namesake.describe(),
            Problem::TwoHomes(one, other) => {
                msg!("both {} and {} list it as their own", one, other)
            }
            Problem::RehomedWhileAway { former, new } => msg!(
                "its entry is now on {}, but it still counts as a visitor from {}",
                new,
                former
            ),
            Problem::NotFound => msg!("no domU, config or DRBD resource here has this name"),
            Problem::Stopped => msg!("stopped"),
            Problem::StoppedWithOlderDisk { resource, .. } => {
                msg!(
                    "stopped, and the disks of {} may lack its last writes",
                    resource
                )
            }
            Problem::StoppedOnOldData(old) => msg!("stopped, and {}", old.describe()),
            Problem::RunningButKeptOff => {
                msg!("running, but marked as stopped: nothing would start it again")
            }
            Problem::StoppedAway(host) => msg!("stopped on {}", host),
            Problem::StoppedOrRebootingAway(host) => {
                msg!("stopped on {}, or rebooting there", host)
            }
            Problem::StartedElsewhere => {
                msg!("started away from its home {}, as by a failover", self.host)
            }
            Problem::NotRunningHere => {
                msg!("not running here; a shared resource does not show whether it runs elsewhere")
            }

            // The stop mark.
            Problem::MissedStop(_) => {
                msg!("{} was not told of its stop, and may start it", self.host)
            }
            Problem::MissedStart { .. } => msg!(
                "{} was not told of its start, and would keep it off in a failover",
                self.host
            ),
            Problem::DamagedStopMark(why, _) => {
                msg!("cannot read whether it was stopped on purpose: {}", why)
            }

            // The state file.
            Problem::Interrupted(host, interruption) => interruption.describe(host),
            Problem::CleanupPending {
                dual_primary_resources,
                ..
            } => msg!(
                "cleanup pending, dual-primary mode of {} is still enabled",
                join(dual_primary_resources, ", ")
            ),
            Problem::PeerNotNotified(host) => {
                msg!("{} has not been told yet that it was started here", host)
            }
            Problem::RunsHereButRecordedOn(host) => {
                msg!("running here, but the state file says it is on {}", host)
            }
            Problem::ReturnedHomeUnrecorded { home, recorded } => msg!(
                "running on {}, but the state file says it is on {}",
                home,
                recorded
            ),
            Problem::OutdatedEntry(entry) => msg!(
                "the state file of {} is outdated ({} {})",
                self.host,
                entry.state,
                entry.host
            ),
            Problem::VisitorGone(host) => {
                msg!("migrated here from {}, no longer running here", host)
            }

            // Its domain, and the process that works on it.
            Problem::LeftoverDomain(domain) => {
                msg!("a migration has left a domain here: {}", domain.describe())
            }
            Problem::Crashed(_) => msg!("crashed, its disks are still in use"),
            Problem::Paused | Problem::PausedAndMayRunElsewhere | Problem::PausedAndCutOff => {
                msg!("paused")
            }
            Problem::DomainSuspended => msg!("down, frozen (suspended)"),
            Problem::NoXlMonitor => {
                msg!("its xl process has ended, so it will not restart when it reboots")
            }
            Problem::LeftoverCpuCap => msg!("still slowed by the CPU cap of a migration"),
            Problem::LockHolderSuspended(holder, _) => msg!("{} is suspended", holder),
            Problem::MigrateProcessKilled => {
                msg!("xen-migrate was killed, and xl continues the migration")
            }

            // Its network.
            Problem::NoUplink { lost, .. } => lost.describe(&self.host),

            // Its disks.
            Problem::DrbdDown(name) => msg!("DRBD {} is down", name),
            Problem::AddressMissing(name, address, _) => {
                msg!(
                    "DRBD {} is down, and its address {} is missing",
                    name,
                    address
                )
            }
            Problem::RunningOnSecondary(name) => {
                msg!("running without its disk: DRBD {} is Secondary here", name)
            }
            Problem::DiskUsedBy(name, user) | Problem::ConfigHasDiskOf(name, user) => {
                msg!("its disk {} is in use by {}", name, user)
            }
            Problem::PrimaryWithoutDomu(name, PrimaryFix::AwaitNamelessDomain)
            | Problem::DualPrimary(name, PrimaryFix::AwaitNamelessDomain) => msg!(
                "DRBD {} is Primary here, and the ended domain (null) may still hold it",
                name
            ),
            Problem::PrimaryWithoutDomu(name, _) => {
                msg!("DRBD {} is Primary here without a domU", name)
            }
            Problem::DualPrimary(name, _) => {
                msg!("DRBD {} is Primary on both hosts without a migration", name)
            }
            Problem::DualPrimaryLeftEnabled(name) => {
                msg!("dual-primary mode of {} was left enabled", name)
            }
            Problem::StandAlone if self.deferred_to == Some(Precedent::DiskJob) => {
                msg!("DRBD is StandAlone until the move of its disk goes on")
            }
            Problem::StandAlone if self.has_writers_apart => {
                msg!("DRBD is StandAlone, probably a split brain")
            }
            Problem::StandAlone => msg!("DRBD is StandAlone"),
            Problem::StandAloneAfterMigration => {
                msg!("DRBD is StandAlone after an interrupted migration")
            }
            Problem::TiebreakerStandAlone(name, _) => {
                msg!("the tiebreaker of {} is StandAlone", name)
            }
            Problem::SharedSplit(split) => split.note().what,
            Problem::SecondWriter(other, host) => {
                msg!("{} on {} WRITES TO THE SAME DISK", other, host)
            }
            Problem::SharedNotPromoted(name, host) => {
                msg!("cannot migrate: DRBD {} is Secondary on {}", name, host)
            }
            Problem::CannotStart(note) => note.what.clone(),
            Problem::NotConnected { peer, effect, .. } => effect.describe(&peer.display_name),
            Problem::LocalDiskFailed { resource, peer, .. } => msg!(
                "local disk of {} failed, running on the disk of {}",
                resource,
                peer.display_name
            ),
            Problem::DiskLate(name, host) => msg!(
                "the backing device of {} on {} has not appeared since the boot",
                name,
                host
            ),
            Problem::NoDiskLeft(name) => {
                msg!("no disk of {} is left, neither here nor connected", name)
            }
            Problem::ResyncSourceLost(name) => {
                msg!("DRBD {} is Inconsistent, and reaches no good disk", name)
            }
            Problem::OnlyDiskDisconnected(name, peer) => msg!(
                "local disk of {} failed, and {} is not connected",
                name,
                peer.display_name
            ),
            Problem::NoDiskReached(name, _) => msg!(
                "cannot read or write: {} has no disk on this host, and reaches no good one",
                name
            ),
            Problem::OnlyOlderDisk { resource, peer, .. } => msg!(
                "local disk of {} failed, and {} has only older data",
                resource,
                peer.display_name
            ),
            Problem::PeerDiskFailed {
                peer,
                is_replicated: true,
                ..
            } => {
                msg!("its disk on {} failed; still replicated", peer.display_name)
            }
            Problem::PeerDiskFailed { peer, .. } => {
                msg!("not replicated, its disk on {} failed", peer.display_name)
            }
            Problem::NoQuorum { resource, .. } => {
                msg!("cannot write: DRBD {} has lost its quorum", resource)
            }
            Problem::IoSuspended(name, Suspension::Unexplained) => {
                msg!("hangs: DRBD {} has suspended I/O", name)
            }
            Problem::IoSuspended(name, why) => {
                msg!("hangs: DRBD {} has suspended I/O ({})", name, why)
            }
            Problem::ResyncStalled(name, since) => {
                msg!(
                    "the resync of {} has made no progress since {}",
                    name,
                    since
                )
            }
            Problem::ResyncStuck {
                note,
                holds_back_io: true,
            } => msg!("hangs: {}", note.what),
            Problem::ResyncStuck { note, .. } => note.what.clone(),
            Problem::PeerBehind(peer) => msg!(
                "replication to {} is behind (Ahead), the link is too slow",
                peer.display_name
            ),
            Problem::OutOfSync(note) | Problem::GenerationsDiffer(note) => note.what.clone(),
            Problem::NotAdjusted(_, peer) => msg!(
                "not replicated to {}, which only drbd.conf knows",
                peer.display_name
            ),

            // What could not be seen.
            Problem::ReadError(what) => Message::plain(what),
            Problem::UnreadableConfig { path, why } => msg!("cannot read {}: {}", path, why),
        }
    }
}

impl Interruption {
    /// Describes the interruption. `host` is the other host of the migration.
    fn describe(self, host: &HostName) -> Message {
        match self {
            Interruption::RunningOnSource => msg!("interrupted migration to {}", host),
            Interruption::FrozenOnSource => msg!(
                "down, frozen (suspended) by an interrupted migration to {}",
                host
            ),
            Interruption::HandedOver => {
                msg!("interrupted migration to {}, which uses its disks", host)
            }
            Interruption::NotOnSource => {
                msg!("not running here: interrupted migration to {}", host)
            }
            Interruption::RunningOnTarget => msg!("interrupted migration from {}", host),
            Interruption::NotOnTarget => {
                msg!("not running here: interrupted migration from {}", host)
            }
        }
    }
}

impl LinkEffect {
    fn describe(&self, peer: &str) -> Message {
        match self {
            LinkEffect::NotReplicated {
                state,
                since,
                is_peer_outdated,
            } => {
                let what = match since {
                    Some(since) => msg!(
                        "not replicated since {}, DRBD is {} to {}",
                        since,
                        state,
                        peer
                    ),
                    None => msg!("not replicated, DRBD is {} to {}", state, peer),
                };
                if *is_peer_outdated {
                    return msg!("{}, whose replica is Outdated", what);
                }
                what
            }
            LinkEffect::StillReplicatedTo(other) => {
                msg!(
                    "DRBD is not connected to {}; still replicated to {}",
                    peer,
                    other
                )
            }
            LinkEffect::NotAtHome => {
                msg!("not running here, and DRBD is not connected to {}", peer)
            }
            LinkEffect::Other => msg!("DRBD is not connected to {}", peer),
        }
    }
}
