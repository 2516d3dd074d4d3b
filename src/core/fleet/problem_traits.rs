//! How each [`Problem`] is treated: its place in the order, its severity, its code, its cause, and
//! what the commands conclude from it. No wildcard stands for a problem, so a new one has to be
//! classified.

use super::causes::SeenCause::{self, *};
use super::order::Urgency::{self, *};
use super::problem::{LinkEffect, LinkFix, PrimaryFix, Problem};
use crate::core::words::finding::Severity::{self, Critical, Unknown, Warning};
use crate::core::words::names::ResourceName;
use InCheck::*;
use Trait::*;

#[derive(Debug, Clone, Copy)]
pub(super) struct Traits<'a> {
    pub urgency: Urgency,
    /// `None`: critical if the domU is down, and else a warning.
    pub severity: Option<Severity>,
    pub cause: Option<SeenCause<'a>>,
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
    pub(crate) fn has(&self, wanted: Trait) -> bool {
        self.traits().others.contains(&wanted)
    }

    /// `None`: it is left to the checks of a migration, and to `status`.
    pub(crate) fn in_check(&self) -> Option<InCheck> {
        self.traits().in_check
    }

    /// The arms are grouped by their [`Urgency`].
    pub(super) fn traits(&self) -> Traits<'_> {
        match self {
            Self::RunningTwice(_) => DataInDanger.with(&[NeedsPerson, SameEverywhere]),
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
            Self::NoDiskLeft(resource) => DataInDanger.with(&[Outage]).attaches(resource),
            Self::OnlyOlderDisk { resource, .. } => DataInDanger.with(&[Outage]).attaches(resource),
            Self::NoDiskReached(..) => DataInDanger.with(&[Outage, Hang]),
            Self::ResyncSourceLost(_) => DataInDanger.with(&[Outage]),
            Self::OnlyDiskDisconnected(..) => DataInDanger.with(&[Outage]),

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
                Some(host) => StateEntry.with(&[Recover]).cause(WaitsFor(host)),
            },

            Self::DrbdDown(name) => DiskNotFree.with(&[]).connects(name).cause(DrbdDown),
            Self::AddressMissing(name, ..) => DiskNotFree.with(&[]).connects(name),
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
            Self::StoppedWithOlderDisk { .. } => Down.with(&[Outage, SameEverywhere]),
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
            Self::NotConnected { peer, effect, fix } => {
                // An outage has no common cause, because the joined text would not tell of it.
                let is_not_at_home = *effect == LinkEffect::NotAtHome;
                let others: &[Trait] = if is_not_at_home { &[Outage] } else { &[] };
                match fix {
                    LinkFix::Failover => Down.with(others),
                    _ if is_not_at_home => Other.with(others),
                    LinkFix::RepairLink => Other.with(others).cause(LostLink(peer)),
                    LinkFix::Rebuild(name, host) => Other.with(others).cause(Blank(host, name)),
                    LinkFix::Nothing => Other.with(others),
                }
            }

            Self::VisitorGone(_) => StateEntry.with(&[Recover, Outage, OnlyAStop]),

            Self::MissedStop(_) | Self::MissedStart { .. } => StopMark.with(&[SameEverywhere]),
            Self::DamagedStopMark(..) | Self::RunningButKeptOff => StopMark.with(&[]),

            // The next check tells whether it really runs twice.
            Self::SeenTwiceWhileMigrating(_) => {
                Other.with(&[NeedsPerson, SameEverywhere]).always(Warning)
            }
            Self::TwoHomes(..) => Other
                .with(&[NeedsPerson, SameEverywhere])
                .check(Warn("table")),
            Self::Namesake(_) => Other.with(&[SameEverywhere]).check(LastFault("name")),
            Self::SharedNotPromoted(..) => Other.with(&[SameEverywhere]),
            Self::PeerNotNotified(host) => Other.with(&[Recover]).cause(WaitsFor(host)),
            Self::NoUplink { is_cut_off, .. } => Traits {
                severity: is_cut_off.then_some(Critical),
                ..Other.with(&[SameEverywhere]).check(Fault("bridges"))
            },
            Self::TiebreakerStandAlone(name, _)
            | Self::DualPrimaryLeftEnabled(name)
            | Self::NotAdjusted(name, _) => Other.with(&[]).connects(name),
            Self::LocalDiskFailed { resource, .. } => Other
                .with(&[])
                .attaches(resource)
                .cause(FailedDisk)
                .check(OwnFault("drbd")),
            Self::PeerDiskFailed { resource, peer, .. } => {
                Other.with(&[]).attaches(resource).cause(FailedDiskOf(peer))
            }
            Self::ResyncStuck { .. } => Other.with(&[Recover, Hang, SameEverywhere]),
            Self::ResyncStalled(..) => Other.with(&[Hang]),
            Self::ReadError(_) => Other.with(&[]).always(Unknown),
            Self::NoXlMonitor
            | Self::ConfigHasDiskOf(..)
            | Self::PeerBehind(_)
            | Self::OutOfSync(_)
            | Self::UnreadableConfig { .. } => Other.with(&[]),

            Self::StartedElsewhere => AwayFromHome.with(&[SameEverywhere]).cause(StartedAway),
            Self::RehomedWhileAway { .. } => AwayFromHome
                .with(&[Recover, SameEverywhere])
                .check(Warn("table")),
        }
    }
}

impl Urgency {
    /// What endangers data is critical even while the domU runs.
    fn with(self, others: &'static [Trait]) -> Traits<'static> {
        Traits {
            urgency: self,
            severity: (self == DataInDanger).then_some(Critical),
            cause: None,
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

    fn cause(mut self, cause: SeenCause<'a>) -> Self {
        self.cause = Some(cause);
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
