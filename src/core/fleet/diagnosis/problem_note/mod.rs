//! The message and the advice for each [`Problem`] of a domU.
//!
//! `usual_note` is the index: it has an arm for each problem, in the groups of [`Problem`]. Most
//! arms call the function that is named after the problem, in the file of its subject.
//! [`Domu::problem_on`] replaces the usual advice where following it would endanger data.
//!
//! The kinds of [`Advice`]: `Fix` is a command that mends the problem, `If` a command with a
//! condition that the operator has to judge, `Then` the command after that, `See` a command that
//! shows more, and `Do` an instruction in words. `.on(host)` says where to type the command.
//! Without it, that is the host on which the problem is seen, `on.host`.

mod connection;
mod disk_use;
mod domain;
mod location;
mod lost_disk;
mod shared_disk;
mod state_entry;
mod stop_mark;
mod stopped;

pub(crate) use disk_use::how_to_bring_up;

use super::problem::PeerName;
use super::{DomuProblem, Problem, Trait};
use crate::core::fleet::model::{Domu, DomuOnHost, Namesake};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;

/// A problem that is being put into words, with the domU that has it.
struct ProblemWording<'a> {
    domu: &'a Domu<'a>,
    /// The domU on the host on which the problem is seen.
    on: &'a DomuOnHost<'a>,
    problem: &'a Problem,
}

impl DomuProblem {
    /// The problem with its advice, for a person who reads it on the host `reader`.
    pub fn note(&self, reader: &HostName) -> Note {
        let mut note = self.note.clone();
        if self.host != *reader && !self.problem.has(Trait::SameEverywhere) {
            note.what = msg!("{}: {}", self.host, note.what);
        }
        note.on(&self.host).for_reader(reader)
    }
}

impl Domu<'_> {
    /// What is wrong on the host of `on`, and the advice as it is typed there.
    ///
    /// The match has no wildcard, so that a new problem cannot be left without words.
    pub(super) fn usual_note(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Note {
        let words = ProblemWording {
            domu: self,
            on,
            problem,
        };
        match problem {
            // Where the domU is.
            Problem::RunningTwice => words.running_twice(),
            Problem::SeenTwiceWhileMigrating => words.seen_twice_while_migrating(),
            Problem::ProbablyRunningTwice(peer) => words.probably_running_twice(peer),
            Problem::MayRunTwice(peer) => words.may_run_twice(peer),
            Problem::SecondDomain(domain) => words.second_domain(domain),
            Problem::Namesake(namesake) => Note::new(namesake.describe(), [Namesake::advice()]),
            Problem::TwoHomes(one, other) => location::two_homes(one, other),
            Problem::RehomedWhileAway { former, new } => words.rehomed_while_away(former, new),
            Problem::NotFound => stopped::not_found(),
            Problem::Stopped => words.stopped(),
            Problem::StoppedWithOlderDisk(name, outdated) => {
                words.stopped_with_older_disk(name, outdated)
            }
            Problem::StoppedOnOldData(old) => words.stopped_on_old_data(old),
            Problem::RunningButKeptOff => words.running_but_kept_off(),
            Problem::StoppedAway(host) => words.stopped_away(host),
            Problem::StoppedOrRebootingAway(host) => words.stopped_or_rebooting_away(host),
            Problem::StartedElsewhere => words.started_elsewhere(),
            Problem::NotRunningHere => words.not_running_here(),

            // The stop mark.
            Problem::MissedStop => words.missed_stop(),
            Problem::MissedStart => words.missed_start(),

            // The state file.
            Problem::Interrupted(_, what) => words.with_recover(what.clone()),
            Problem::CleanupPending {
                dual_primary_resources,
                waits_for,
            } => words.cleanup_pending(dual_primary_resources, waits_for.as_ref()),
            Problem::PeerNotNotified(host) => words.peer_not_notified(host),
            Problem::RunsHereButRecordedOn(host) => words.runs_here_but_recorded_on(host),
            Problem::ReturnedHomeUnrecorded { home, recorded } => {
                words.returned_home_unrecorded(home, recorded)
            }
            Problem::OutdatedEntry(entry) => words.outdated_entry(entry),
            Problem::VisitorGone(host) => words.visitor_gone(host),

            // Its domain, and the process that works on it.
            Problem::LeftoverDomain(domain) => words.leftover_domain(domain),
            Problem::Crashed(id) => words.crashed(*id),
            Problem::Paused => words.paused(),
            Problem::PausedAndMayRunElsewhere => words.paused_and_may_run_elsewhere(),
            Problem::PausedAndCutOff => words.paused_and_cut_off(),
            Problem::DomainSuspended => words.domain_suspended(),
            Problem::NoXlMonitor => domain::no_xl_monitor(),
            Problem::LeftoverCpuCap => words.leftover_cpu_cap(),
            Problem::LockHolderSuspended(holder, pid) => {
                domain::lock_holder_suspended(holder, *pid)
            }
            Problem::MigrateProcessKilled => words.migrate_process_killed(),

            // Its network.
            Problem::NoUplink { lost, .. } => Note::new(lost.describe(on.host), [lost.advice()]),

            // Its disks: their roles, options and users.
            Problem::DrbdDown(name) => words.drbd_down(name),
            Problem::AddressMissing(name, address, command) => {
                disk_use::address_missing(name, address, command)
            }
            Problem::RunningOnSecondary(name) => words.running_on_secondary(name),
            Problem::ConfigHasDiskOf(name, user) => words.config_has_disk_of(name, user),
            Problem::DiskUsedBy(name, user) => words.disk_used_by(name, user),
            Problem::PrimaryWithoutDomu(name, fix) => words.primary_without_domu(name, fix),
            Problem::DualPrimary(name, fix) => words.dual_primary(name, fix),
            Problem::DualPrimaryLeftEnabled(name) => disk_use::dual_primary_left_enabled(name),

            // Its disks: those on a shared resource.
            Problem::SharedSplit(split) => split.note(),
            Problem::SecondWriter(other, host) => shared_disk::second_writer(other, host),
            Problem::SharedNotPromoted(name, host) => shared_disk::shared_not_promoted(name, host),

            // Its disks: their connections.
            Problem::StandAlone => words.standalone(),
            Problem::StandAloneAfterMigration => words.standalone_after_migration(),
            Problem::TiebreakerStandAlone(name, connect) => {
                connection::tiebreaker_standalone(name, connect)
            }
            Problem::NotConnected {
                peer, effect, fix, ..
            } => words.not_connected(peer, effect, fix),
            Problem::NotAdjusted(name, peer) => connection::not_adjusted(name, peer),
            Problem::NoQuorum {
                resource,
                missing,
                fail_over_without,
            } => words.no_quorum(resource, missing, fail_over_without),
            Problem::IoSuspended(name, why) => connection::io_suspended(name, why),
            Problem::ResyncStalled(name, since) => connection::resync_stalled(name, since),
            Problem::ResyncStuck {
                note,
                holds_back_io: true,
            } => Note::new(msg!("hangs: {}", note.what), note.advice.clone()),
            Problem::PeerBehind(peer) => connection::peer_behind(peer),
            Problem::ResyncStuck { note, .. }
            | Problem::OutOfSync(note)
            | Problem::GenerationsDiffer(note)
            | Problem::CannotStart(note) => note.clone(),

            // Its disks: those that have failed, or cannot be reached.
            Problem::LocalDiskFailed(name, peer) => words.local_disk_failed(name, peer),
            Problem::PeerDiskFailed {
                resource,
                peer,
                is_replicated,
            } => lost_disk::peer_disk_failed(resource, peer, *is_replicated),
            Problem::DiskLate(name, host) => lost_disk::disk_late(name, host),
            Problem::NoDiskLeft(name) => lost_disk::no_disk_left(name),
            Problem::NoDiskReached(name, peers) => lost_disk::no_disk_reached(name, peers),
            Problem::OnlyOlderDisk {
                resource,
                peer,
                is_standalone,
            } => words.only_older_disk(resource, peer, *is_standalone),
            Problem::OnlyDiskDisconnected(name, peer) => words.only_disk_disconnected(name, peer),
            Problem::ResyncSourceLost(name) => lost_disk::resync_source_lost(name),

            // What could not be seen. The message has the reason.
            Problem::ReadError(what) => Message::plain(what).into(),
            Problem::UnreadableConfig { path, why } => msg!("cannot read {}: {}", path, why).into(),
        }
    }
}

/// The advice that several subjects share.
impl ProblemWording<'_> {
    /// `what`, with the advice to run `recover` on the host where that helps.
    fn with_recover(&self, what: Message) -> Note {
        Note::new(what, self.domu.how_to_recover(self.on, self.problem))
    }

    fn see_where(&self) -> Advice {
        OwnCommand::Where(&self.domu.name).as_see()
    }

    /// The advice for a domU that is on the host of `on`, and may be running on `peer` as well.
    fn pause_if_twice(&self, peer: &PeerName) -> Vec<Advice> {
        let command = format!("{} pause {}", self.on.toolstack, self.domu.name);
        let pause = Advice::If(msg!("it is running on both hosts"), command);
        let mut advice = vec![self.see_where(), pause.clone()];
        advice.extend(peer.host.as_ref().map(|host| pause.on(host)));
        advice
    }
}
