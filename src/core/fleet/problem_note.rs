//! The message and the advice for each [`Problem`] of a domU.
//!
//! `what` and `usual_advice` have an arm for each problem, in the groups of [`Problem`].
//! [`DomuProblem::advice`] replaces the usual advice where following it would endanger data.
//!
//! The kinds of [`Advice`]: `Fix` is a command that mends the problem, `If` a command with a
//! condition that the operator has to judge, `Then` the command after that, `See` a command that
//! shows more, and `Do` an instruction in words. `.on(host)` says where to type the command.
//! Without it, that is the host on which the problem is seen, `self.host`.

use super::Namesake;
use super::order::Precedent;
use super::problem::{
    DomuProblem, Interruption, LinkEffect, LinkFix, PeerName, PrimaryFix, Problem, Trait,
};
use crate::core::drbd::Suspension;
use crate::core::fleet::DomuOnHost;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note, advice_to_pause_all};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;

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

    /// The advice for this problem, as it is typed on `self.host`.
    pub(super) fn advice(&self) -> Vec<Advice> {
        if self.deferred_to.is_some() {
            return Vec::new();
        }
        // Through a disk that is attached between two disconnected replicas, DRBD could pass the
        // data of one on to the other.
        if self.would_bridge_a_split {
            return vec![Advice::Do(msg!(
                "Attach no disk until the other replicas are connected again."
            ))];
        }
        connect::guard_connect_advice(self.usual_advice(), self.connect_refusal.as_ref())
    }

    fn usual_advice(&self) -> Vec<Advice> {
        let (domu, tool) = (&self.domu, self.toolstack);
        let recover = self.how_to_recover.clone();
        let see_where = OwnCommand::Where(domu).as_see();
        match &self.problem {
            // Where the domU is.
            Problem::RunningTwice(domains) => advice_to_pause_all(
                domu,
                domains
                    .iter()
                    .map(|domain| (&domain.host, domain.toolstack)),
            ),
            Problem::SeenTwiceWhileMigrating(_) => vec![see_where],
            Problem::ProbablyRunningTwice(peer) | Problem::MayRunTwice(peer) => {
                let mut advice = self.pause_if_twice(peer);
                advice.extend(recover);
                advice
            }
            Problem::TwoHomes(..) => vec![Advice::Do(msg!(
                "Delete its line on the one that is not its home."
            ))],
            Problem::Namesake(_) => vec![Namesake::advice()],
            Problem::SecondDomain(_) => recover,
            Problem::RehomedWhileAway { .. } => recover,
            Problem::NotFound => vec![OwnCommand::Check.as_see()],
            Problem::NotRunningHere => vec![see_where],
            Problem::Stopped | Problem::StoppedAway(_) => vec![self.how_to_start.clone()],
            Problem::StoppedOrRebootingAway(_) => vec![see_where, self.how_to_start.clone()],
            Problem::StoppedOnOldData(_) => {
                vec![Advice::failover_on_old_data(domu)]
            }
            Problem::StoppedWithOlderDisk {
                resource,
                outdated,
                attach,
            } => choose_older_disk(domu, resource, outdated, attach.clone()),
            Problem::RunningButKeptOff => start_or_stop(domu, &self.host),
            Problem::StartedElsewhere if self.is_in_maintenance => {
                vec![Advice::bring_home(domu).after_maintenance()]
            }
            Problem::StartedElsewhere => vec![Advice::bring_home(domu)],

            // The stop mark. `repeat_on` is the host on which to repeat the `stop` or `start`.
            Problem::MissedStop(repeat_on) => vec![OwnCommand::Stop(domu).as_fix().on(repeat_on)],
            Problem::MissedStart {
                repeat_on,
                is_running,
            } => {
                let start = OwnCommand::Start(domu);
                if *is_running {
                    vec![start.as_fix().on(repeat_on)]
                } else {
                    vec![start.as_fix_if(msg!("it should run")).on(repeat_on)]
                }
            }
            Problem::DamagedStopMark(_why, repeat_on) => start_or_stop(domu, repeat_on),

            // The state file.
            Problem::CleanupPending {
                waits_for: Some(host),
                ..
            }
            | Problem::PeerNotNotified(host) => vec![Advice::recover(domu).once_host_is_up(host)],
            Problem::Interrupted(..)
            | Problem::CleanupPending { .. }
            | Problem::RunsHereButRecordedOn(_)
            | Problem::ReturnedHomeUnrecorded { .. }
            | Problem::OutdatedEntry(_)
            | Problem::VisitorGone(_) => recover,

            // Its domain, and the process that works on it.
            Problem::Crashed(id) => vec![Advice::If(
                msg!("its memory need not be examined"),
                format!("{tool} destroy {id}"),
            )],
            Problem::Paused => vec![Advice::If(
                msg!("it was not paused on purpose"),
                format!("{tool} unpause {domu}"),
            )],
            // The domU may run elsewhere, so `unpause` is not advised. No migration is involved, so
            // `recover` has nothing to do.
            Problem::PausedAndCutOff => vec![see_where],
            Problem::DomainSuspended => vec![Advice::If(
                msg!("it is not being saved or migrated by hand"),
                format!("{tool} destroy {domu}"),
            )],
            Problem::NoXlMonitor => vec![Advice::Do(msg!(
                "Migrate it once, or shut it down and start it again."
            ))],
            Problem::LockHolderSuspended(_, pid) => vec![Advice::Fix(format!("kill -CONT {pid}"))],
            Problem::LeftoverDomain(_)
            | Problem::PausedAndMayRunElsewhere
            | Problem::LeftoverCpuCap
            | Problem::MigrateProcessKilled => recover,

            // Its network.
            Problem::NoUplink { lost, .. } => vec![lost.advice()],

            // Its disks: their roles, options and users.
            Problem::DrbdDown(name) => {
                let up = Advice::Fix(format!("drbdadm up {name}"));
                let rebuild = Advice::rebuild_disks(&[name], &self.host);
                vec![up, Advice::bring_up_on_new_disks(&[name]), rebuild]
            }
            Problem::AddressMissing(.., command) => vec![Advice::Fix(command.clone())],
            Problem::RunningOnSecondary(_) => vec![Advice::restart_with_disks(tool, domu)],
            Problem::ConfigHasDiskOf(..) => {
                vec![Advice::Do(msg!("Correct its config on {}.", self.host))]
            }
            Problem::DiskUsedBy(_, other_domu) => self.advice_for_disk_used_by(other_domu),
            Problem::PrimaryWithoutDomu(name, fix) | Problem::DualPrimary(name, fix) => {
                self.advice_for_extra_primary(name, fix)
            }
            Problem::DualPrimaryLeftEnabled(name) | Problem::NotAdjusted(name, _) => {
                vec![Advice::Fix(format!("drbdadm adjust {name}"))]
            }

            // Its disks: those on a shared resource.
            Problem::SharedSplit(split) => split.note().advice,
            Problem::SharedNotPromoted(name, host) => {
                vec![Advice::Fix(format!("drbdadm primary {name}")).on(host)]
            }
            // Another domU writes to the same volume or image.
            Problem::SecondWriter(..) => vec![Advice::Do(msg!(
                "Destroy the one that is wrong, and check the file systems of the other."
            ))],
            Problem::CannotStart(note) => note.advice.clone(),

            // Its disks: their connections.
            Problem::StandAlone | Problem::StandAloneAfterMigration => recover,
            Problem::TiebreakerStandAlone(_, connect_command) => {
                vec![Advice::Fix(connect_command.clone())]
            }
            Problem::NotConnected { peer, fix, .. } => match fix {
                LinkFix::Failover => vec![Advice::failover_if_dead(&peer.display_name, domu)],
                LinkFix::RepairLink => vec![Advice::Do(msg!(
                    "Both hosts are up: repair the link, start nothing."
                ))],
                LinkFix::Rebuild(name, host) => vec![Advice::rebuild_disks(&[name], host)],
                LinkFix::Nothing => vec![],
            },
            // All links are connected, so there is no host to name.
            Problem::NoQuorum { missing, .. } if missing.is_empty() => vec![see_where],
            Problem::NoQuorum {
                missing,
                fail_over_without,
                ..
            } => self.advice_for_lost_quorum(missing, fail_over_without),
            Problem::IoSuspended(name, Suspension::User) => vec![Advice::If(
                msg!("no snapshot is being taken"),
                format!("drbdadm resume-io {name}"),
            )],
            // `resume-io` is not advised here: after a failed fencing it could let two hosts write.
            Problem::IoSuspended(..) | Problem::ResyncStalled(..) => {
                vec![Advice::See("dmesg | grep drbd".to_string())]
            }
            // DRBD copies the rest by itself when the guest writes less.
            Problem::PeerBehind(_) => vec![],
            Problem::OutOfSync(note)
            | Problem::GenerationsDiffer(note)
            | Problem::ResyncStuck { note, .. } => note.advice.clone(),

            // Its disks: those that have failed, or cannot be reached.
            Problem::LocalDiskFailed {
                resource,
                can_migrate,
                ..
            } => self.advice_for_failed_disk(resource, *can_migrate),
            Problem::PeerDiskFailed { resource, peer, .. } => peer
                .host
                .iter()
                .flat_map(|host| {
                    [
                        Advice::attach_disk(resource).on(host),
                        Advice::replace_disk(resource).on(host),
                        Advice::rebuild_disks(&[resource], host),
                    ]
                })
                .collect(),
            Problem::DiskLate(name, host) => vec![
                Advice::attach_disk(name).on(host),
                Advice::rebuild_disks(&[name], host),
            ],
            Problem::NoDiskLeft(name) => {
                let restore = msg!("Else shut the domU down, and restore its disk from a backup.");
                vec![Advice::attach_disk(name), Advice::Do(restore)]
            }
            Problem::NoDiskReached(_, peers) => {
                let hosts = join(peers.iter().map(|peer| &peer.display_name), ", ");
                vec![Advice::Do(msg!(
                    "Bring back a disk or its link: {}. The domU may then need a restart.",
                    hosts
                ))]
            }
            Problem::OnlyOlderDisk {
                resource,
                is_standalone,
                ..
            } => self.advice_beside_older_disk(resource, *is_standalone),
            Problem::OnlyDiskDisconnected(name, peer) => vec![
                if self.is_peer_up {
                    Advice::Do(msg!(
                        "Restore the connection to {}: it may have the only good disk.",
                        peer.display_name
                    ))
                } else {
                    Advice::bring_back(&peer.display_name)
                },
                Advice::rescue_failed_disk(name, &self.host),
            ],
            Problem::ResyncSourceLost(_) => {
                vec![Advice::Do(msg!("Bring back the source of its resync."))]
            }

            // What could not be seen. The message has the reason.
            Problem::ReadError(_) | Problem::UnreadableConfig { .. } => vec![],
        }
    }

    /// The advice for a domU whose disk is used by a domain with another name. That may well be the
    /// same guest.
    fn advice_for_disk_used_by(&self, user: &DomuName) -> Vec<Advice> {
        let (domu, tool) = (&self.domu, self.toolstack);
        vec![
            Advice::If(
                msg!("{} should be called {}", user, domu),
                format!("{tool} rename {user} {domu}"),
            ),
            Advice::Do(msg!(
                "To keep the name {}, put it into the config and the entry of {}, while that runs at home.",
                user,
                domu
            )),
        ]
    }

    /// The advice for a running domU whose disk on this host has failed, while a peer's is good.
    fn advice_for_failed_disk(&self, resource: &ResourceName, can_migrate: bool) -> Vec<Advice> {
        let mut advice = Advice::for_failed_disk(resource, &self.host);
        if can_migrate {
            let migrate = OwnCommand::MigrateAway(&self.domu).to_string();
            advice.push(Advice::If(
                msg!("it should run on a good disk meanwhile"),
                migrate,
            ));
        }
        advice
    }

    /// The advice for a running domU whose disk on this host has failed, while the peer's is Outdated.
    fn advice_beside_older_disk(&self, name: &ResourceName, is_standalone: bool) -> Vec<Advice> {
        let mut advice = Vec::new();
        if is_standalone {
            let by_hand = msg!("DRBD was disconnected by hand after the disk had failed");
            advice.push(Advice::If(by_hand, format!("drbdadm connect {name}")));
        }
        let destroy = format!("{} destroy {}", self.toolstack, self.domu);
        advice.extend([
            Advice::attach_disk(name),
            Advice::If(msg!("the newer data cannot be rescued"), destroy),
            // `status` then names the hosts with that older data.
            Advice::Then(OwnCommand::StatusOfFleet.to_string()),
        ]);
        advice
    }

    /// The advice for a domU that hangs because the hosts in `missing` are not connected.
    /// `fail_over_without` are the hosts that a failover would have to declare dead. It is empty if
    /// no failover would be accepted.
    fn advice_for_lost_quorum(
        &self,
        missing: &[PeerName],
        fail_over_without: &[HostName],
    ) -> Vec<Advice> {
        let hosts = join(missing.iter().map(|peer| &peer.display_name), ", ");
        let mut advice = vec![Advice::Do(msg!("Restore the connection to {}.", hosts))];
        advice.extend(self.advice_to_restart_without(fail_over_without));
        advice.push(OwnCommand::Where(&self.domu).as_see());
        advice
    }

    /// Advises to restart a domU that hangs for lack of a quorum, without the hosts in `dead`. Only
    /// the forced promotion of a failover brings it back. The failover is a separate command,
    /// because it needs a reason from the operator.
    fn advice_to_restart_without(&self, dead: &[HostName]) -> Vec<Advice> {
        let condition = match dead {
            [] => return Vec::new(),
            [only] => msg!("{} is dead", only),
            several => msg!("{} are all dead", join(several, ", ")),
        };
        let failover = OwnCommand::Failover {
            domu: &self.domu,
            dead,
            reason: None,
        };
        vec![
            Advice::If(
                condition,
                format!("{} destroy {}", self.toolstack, self.domu),
            ),
            Advice::Then(failover.to_string()),
        ]
    }

    /// The advice for a resource that is Primary without its domU, or on two hosts.
    fn advice_for_extra_primary(&self, name: &ResourceName, fix: &PrimaryFix) -> Vec<Advice> {
        let demote = format!("drbdadm secondary {name}");
        match fix {
            PrimaryFix::Recover => self.how_to_recover.clone(),
            PrimaryFix::DemoteHere => vec![Advice::Fix(demote)],
            PrimaryFix::AwaitNamelessDomain => vec![
                Advice::Do(msg!(
                    "End its qemu if that is left. If the domain stays, reboot {}.",
                    self.host
                )),
                Advice::If(msg!("nothing uses it"), demote),
            ],
            PrimaryFix::Inspect(peer) => {
                let mut advice = self.pause_if_twice(peer);
                if let Some(host) = &peer.host {
                    advice.push(Advice::If(msg!("it is running only here"), demote).on(host));
                }
                advice
            }
        }
    }

    /// The advice for a domU that is on this host, and may be running on `peer` as well.
    fn pause_if_twice(&self, peer: &PeerName) -> Vec<Advice> {
        let pause = Advice::If(
            msg!("it is running on both hosts"),
            format!("{} pause {}", self.toolstack, self.domu),
        );
        let mut advice = vec![OwnCommand::Where(&self.domu).as_see(), pause.clone()];
        if let Some(host) = &peer.host {
            advice.push(pause.on(host));
        }
        advice
    }
}

/// Lets the operator say on `host` whether the domU should run or be off.
fn start_or_stop(domu: &DomuName, host: &HostName) -> Vec<Advice> {
    let start = OwnCommand::Start(domu).as_fix_if(msg!("it should run"));
    let stop = OwnCommand::Stop(domu).as_fix_if(msg!("it should be off"));
    vec![start.on(host), stop.on(host)]
}

/// The advice to attach a host's failed disk again while the domU is stopped, for
/// `Problem::StoppedWithOlderDisk`. `None` if the disk on that host has not failed. The command
/// disconnects first, because DRBD compares the data of two disks only when they connect.
pub(super) fn attach_and_compare(on_host: &DomuOnHost<'_>, name: &ResourceName) -> Option<Advice> {
    let disk = on_host.disk(name).filter(|disk| disk.has_failed())?;
    let connect_all = connect::commands_for_links(name, disk.configured, &disk.links);
    let command = format!("drbdadm disconnect {name}; drbdadm attach {name}; {connect_all}");
    let attach = Advice::If(msg!("the disk is in order"), command);
    // The command connects to all peers, and nothing is known of the data on that disk. The same is
    // true when a resource that is down is brought up, so the advice is checked like that command.
    // That is what passing no replica means.
    Some(connect::guard_adjust_advice(attach, disk.configured, None).on(on_host.host))
}

/// The advice for a stopped domU that has only older data left. `attach` tries the failed disk
/// again. Otherwise the operator picks one of the `outdated` hosts, whose data a forced promotion
/// makes UpToDate. Beside a failed disk, a failover does that.
fn choose_older_disk(
    domu: &DomuName,
    name: &ResourceName,
    outdated: &[HostName],
    attach: Option<Advice>,
) -> Vec<Advice> {
    let accept = |host: &HostName| {
        if attach.is_none() {
            return Advice::accept_data_of(name, host);
        }
        let is_best = msg!("{} has the best data that is left", host);
        Advice::failover_with_consent(domu, is_best).on(host)
    };
    let mut advice = Vec::from_iter(attach.clone());
    advice.extend(outdated.iter().map(accept));
    // Connected peers become UpToDate too, but do not get the generation of a forced promotion.
    if attach.is_none() && outdated.len() > 2 {
        advice.push(Advice::Then(OwnCommand::Recover(domu).to_string()));
    }
    advice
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
