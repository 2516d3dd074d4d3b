//! What can be wrong with a domU, as `status` reports it: the kinds of [`Problem`], and how each is
//! treated. Other files of this folder find them, and `problem_note/` has the message and the
//! advice. No wildcard stands for a problem here or there, so a new one has to be classified and
//! worded.
//!
//! A [`DomuProblem`] ties a problem to a domU and to the host on which it is seen. In this file
//! *here* and *this host* mean that host, which need not be the one where the command is typed.

use super::Cause;
use super::order::Urgency;
use crate::core::drbd::Suspension;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::Namesake;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::host_facts::network::LostUplink;
use crate::core::replication::shared::SharedSplitBrain;
use crate::core::report::advice::Note;
use crate::core::report::finding::Severity::{self, Critical, Unknown, Warning};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::state_file::{Moment, StateEntry};
use std::fmt;
use std::net::IpAddr;
use strum::{IntoStaticStr, VariantNames};

/// A problem, and the host on which it is seen. Its advice is typed there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomuProblem {
    pub domu: DomuName,
    pub host: HostName,
    pub problem: Problem,
    /// Its words and advice, for a reader on `host`.
    pub(super) note: Note,
    /// The cause that other domUs may have too, and the resource that it concerns here. `None` also
    /// if the usual fix for that cause is not safe for this domU, or not yet due.
    pub(crate) cause: Option<(Cause, Option<ResourceName>)>,
}

/// Something that is wrong with a domU on one host. The name of a variant is its code in JSON.
#[derive(Debug, Clone, PartialEq, Eq, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Problem {
    // Where the domU is.
    RunningTwice,
    /// The domU was seen on two hosts, but a migration may have ended between their answers.
    SeenTwiceWhileMigrating,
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
    /// The domU is stopped, and its best replicas are Outdated: they may lack its last writes. They
    /// are on the given hosts.
    StoppedWithOlderDisk(ResourceName, Vec<HostName>),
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
    /// This host was not told of the domU's stop, and may start it.
    MissedStop,
    /// This host was not told of the domU's start, and would keep it off in a failover.
    MissedStart,

    // The state file.
    /// A migration to or from the given host was interrupted. The message says what it has left.
    Interrupted(HostName, Message),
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
        /// What the lost connection means on this host.
        effect: Message,
        /// The domU is not running here, although this is its home and no migration took it away.
        is_missing_from_home: bool,
        fix: LinkFix,
    },
    /// The disk here has failed, and that of the given peer is used instead.
    LocalDiskFailed(ResourceName, PeerName),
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

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.display_name)
    }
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

/// How a problem is treated: its place in the order, its severity, and what commands conclude from it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Traits<'a> {
    pub urgency: Urgency,
    /// `None`: critical if the domU is down, and else a warning.
    pub severity: Option<Severity>,
    /// The resource that its advice connects. `Domu::problem_on` asks whether that is safe.
    pub resource_to_connect: Option<&'a ResourceName>,
    /// The resource whose failed disk its advice attaches, which may not be safe either.
    pub resource_to_attach: Option<&'a ResourceName>,
    in_check: Option<InCheck>,
    others: &'static [Trait],
}

/// How `check` reports a problem, and with which code.
#[derive(Debug, Clone, Copy)]
pub(crate) enum InCheck {
    Warn(&'static str),
    Fault(&'static str),
    /// Only on the host that has it. The domU can still leave, so no migration would object.
    OwnFault(&'static str),
    /// The checks of a migration would only show its consequences, so they are left out.
    LastFault(&'static str),
    /// A migration objects to it only if it concerns the target, and that fault is enough.
    WarnUnlessFault(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trait {
    /// Its words say that the domU is not doing its work.
    Outage,
    /// It says no more than that the domU is not running.
    OnlyAStop,
    /// `recover` solves it, or says how. Until then a migration would be refused.
    Recover,
    /// Only the operator can decide what to do: the domU was seen on two hosts, or the tables leave
    /// in doubt where its home is.
    NeedsPerson,
    /// DRBD suggests that the domU also runs on a host that was not seen. Unlike `NeedsPerson`, this
    /// is for `recover`, once the operator has looked at that host.
    SuspectedTwice,
    /// The domU or its resync stands still, and waiting does not help.
    Hang,
    /// Another domain has a disk of the domU open, as after a rename.
    DiskHeld,
    /// Its text reads the same on every host, so it needs no host's name in front of it.
    SameEverywhere,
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

    pub(crate) fn has(&self, wanted: Trait) -> bool {
        self.traits().others.contains(&wanted)
    }

    /// `None`: it is left to the checks of a migration, and to `status`.
    pub(crate) fn in_check(&self) -> Option<InCheck> {
        self.traits().in_check
    }

    /// The table of all problems. The arms are grouped by their [`Urgency`], so a problem whose
    /// fields decide its urgency has several.
    pub(super) fn traits(&self) -> Traits<'_> {
        use {InCheck::*, Trait::*, Urgency::*};
        match self {
            Self::RunningTwice => DataInDanger.with(&[NeedsPerson, SameEverywhere]),
            Self::SharedSplit(_) => DataInDanger.with(&[Recover, SameEverywhere]),
            Self::ProbablyRunningTwice(_) | Self::MayRunTwice(_) => {
                DataInDanger.with(&[Recover, SuspectedTwice])
            }
            Self::StandAlone | Self::DualPrimary(_, PrimaryFix::Recover) => {
                DataInDanger.with(&[Recover])
            }
            Self::DualPrimary(_, PrimaryFix::AwaitNamelessDomain | PrimaryFix::Inspect(_))
            | Self::SecondWriter(..)
            | Self::GenerationsDiffer(_) => DataInDanger.with(&[]),
            Self::RunningOnSecondary(_) => DataInDanger.with(&[]).check(LastFault("drbd")),
            Self::NoDiskLeft(resource) | Self::OnlyOlderDisk { resource, .. } => {
                DataInDanger.with(&[Outage]).attaches(resource)
            }
            Self::NoDiskReached(..) => DataInDanger.with(&[Outage, Hang]),
            Self::ResyncSourceLost(_) | Self::OnlyDiskDisconnected(..) => {
                DataInDanger.with(&[Outage])
            }

            Self::Interrupted(..) => UnfinishedMigration.with(&[Recover, Outage]),
            Self::SecondDomain(_) => UnfinishedMigration.with(&[Recover, SameEverywhere]),
            Self::OutdatedEntry(_) => UnfinishedMigration.with(&[Recover, SameEverywhere]),
            Self::RunsHereButRecordedOn(_)
            | Self::ReturnedHomeUnrecorded { .. }
            | Self::LeftoverDomain(_)
            | Self::LeftoverCpuCap
            | Self::MigrateProcessKilled
            | Self::PrimaryWithoutDomu(_, PrimaryFix::Recover)
            | Self::StandAloneAfterMigration => UnfinishedMigration.with(&[Recover]),
            Self::LockHolderSuspended(..) => UnfinishedMigration.with(&[]),
            Self::CleanupPending { waits_for, .. } => match waits_for {
                None => UnfinishedMigration.with(&[Recover]),
                Some(_) => StateEntry.with(&[Recover]),
            },

            Self::DrbdDown(name) | Self::AddressMissing(name, ..) => {
                DiskNotFree.with(&[]).connects(name)
            }
            Self::DiskLate(name, _) => DiskNotFree.with(&[]).attaches(name),
            Self::DiskUsedBy(..) | Self::PrimaryWithoutDomu(_, PrimaryFix::AwaitNamelessDomain) => {
                DiskNotFree.with(&[DiskHeld])
            }
            Self::PrimaryWithoutDomu(..) => DiskNotFree.with(&[]),
            // The `recover` of a pending cleanup demotes it too, and tells if it is held open.
            Self::DualPrimary(_, PrimaryFix::DemoteHere) => DiskNotFree.with(&[]).always(Critical),

            Self::Stopped | Self::StoppedAway(_) => Down.with(&[Outage, OnlyAStop, SameEverywhere]),
            Self::NotFound
            | Self::NotRunningHere
            | Self::StoppedOrRebootingAway(_)
            | Self::CannotStart(_) => Down.with(&[Outage, OnlyAStop]),
            Self::StoppedWithOlderDisk(..) => Down.with(&[Outage, SameEverywhere]),
            Self::StoppedOnOldData(_) => Down.with(&[Outage, SameEverywhere]),
            Self::Crashed(_)
            | Self::Paused
            | Self::PausedAndMayRunElsewhere
            | Self::PausedAndCutOff
            | Self::DomainSuspended => Down.with(&[Outage]),
            Self::NoQuorum { .. } | Self::IoSuspended(..) => Down.with(&[Outage, Hang]),
            Self::ResyncStuck {
                holds_back_io: true,
                ..
            } => Down
                .with(&[Outage, Recover, Hang, SameEverywhere])
                .always(Critical),
            Self::NotConnected {
                is_missing_from_home,
                fix,
                ..
            } => traits_of_lost_connection(fix, *is_missing_from_home),

            Self::VisitorGone(_) => StateEntry.with(&[Recover, Outage, OnlyAStop]),

            Self::MissedStop | Self::MissedStart => StopMark.with(&[SameEverywhere]),
            Self::RunningButKeptOff => StopMark.with(&[]),

            // The next check tells whether it really runs twice.
            Self::SeenTwiceWhileMigrating => {
                Other.with(&[NeedsPerson, SameEverywhere]).always(Warning)
            }
            Self::TwoHomes(..) => Other
                .with(&[NeedsPerson, SameEverywhere])
                .check(Warn("table")),
            Self::Namesake(_) => Other.with(&[SameEverywhere]).check(LastFault("name")),
            Self::SharedNotPromoted(..) => Other.with(&[SameEverywhere]),
            Self::PeerNotNotified(_) => Other.with(&[Recover]),
            Self::NoUplink { is_cut_off, .. } => Traits {
                severity: is_cut_off.then_some(Critical),
                ..Other.with(&[SameEverywhere]).check(Fault("bridges"))
            },
            Self::TiebreakerStandAlone(name, _)
            | Self::DualPrimaryLeftEnabled(name)
            | Self::NotAdjusted(name, _) => Other.with(&[]).connects(name),
            Self::LocalDiskFailed(resource, _) => {
                Other.with(&[]).attaches(resource).check(OwnFault("drbd"))
            }
            Self::PeerDiskFailed { resource, .. } => Other.with(&[]).attaches(resource),
            Self::ResyncStuck { .. } => Other.with(&[Recover, Hang, SameEverywhere]),
            Self::ResyncStalled(..) => Other.with(&[Hang]),
            Self::OutOfSync(_) => Other.with(&[]).check(WarnUnlessFault("drbd")),
            Self::ReadError(_) => Other.with(&[]).always(Unknown),
            Self::NoXlMonitor
            | Self::ConfigHasDiskOf(..)
            | Self::PeerBehind(_)
            | Self::UnreadableConfig { .. } => Other.with(&[]),

            Self::StartedElsewhere => AwayFromHome.with(&[SameEverywhere]),
            Self::RehomedWhileAway { .. } => AwayFromHome
                .with(&[Recover, SameEverywhere])
                .check(Warn("table")),
        }
    }
}

/// The traits of [`Problem::NotConnected`]. It ranks with a domU that is down only if its fix is a
/// failover.
fn traits_of_lost_connection(fix: &LinkFix, is_missing_from_home: bool) -> Traits<'static> {
    let urgency = if *fix == LinkFix::Failover {
        Urgency::Down
    } else {
        Urgency::Other
    };
    if is_missing_from_home {
        urgency.with(&[Trait::Outage])
    } else {
        urgency.with(&[])
    }
}

impl Urgency {
    /// What endangers data is critical even while the domU runs.
    fn with(self, others: &'static [Trait]) -> Traits<'static> {
        Traits {
            urgency: self,
            severity: (self == Urgency::DataInDanger).then_some(Critical),
            resource_to_connect: None,
            resource_to_attach: None,
            in_check: None,
            others,
        }
    }
}

impl<'a> Traits<'a> {
    fn always(mut self, severity: Severity) -> Self {
        self.severity = Some(severity);
        self
    }

    fn check(mut self, how: InCheck) -> Self {
        self.in_check = Some(how);
        self
    }

    fn connects(mut self, resource: &'a ResourceName) -> Self {
        self.resource_to_connect = Some(resource);
        self
    }

    fn attaches(mut self, resource: &'a ResourceName) -> Self {
        self.resource_to_attach = Some(resource);
        self
    }
}
