//! Finds what is wrong with a domU. The rules are the same whether one host was asked or all: more
//! answers only turn a suspicion into a certainty, or clear it.
//!
//! [`Domu::problems`] is the entry. It goes through the hosts that have answered, and then adds
//! what only a comparison of the hosts shows. Throughout, `on` is the domU as one of those hosts
//! has it, and "this host" is that one. `self.here()` is the host that runs the command.
//!
//! A domU is *busy* while a process migrates, recovers or starts it, or while it reboots. It then
//! passes through states that would be problems if they lasted, so most rules apply only *at rest*:
//! see [`Domu::problems_at_rest`]. A domU is *kept off* after `xen-migrate stop`. A host is
//! *retired* if neither the table nor drbd.conf names it for the domU any more.

use super::disk_in_use::{blocked_io_problem, replication_problems};
use super::hosts::AnswerStatus;
use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::{DiskOnHost, DomuDomain, DomuOnHost};
use super::problem::{DomuProblem, DuplicateDomain, Interruption, PeerName, Problem};
use crate::core::advice::Note;
use crate::core::drbd::Disk;
use crate::core::drbd::connect;
use crate::core::fleet::problem_advice::attach_and_compare;
use crate::core::lifecycle::notes::AbandonedData;
use crate::core::lock_holder::LockHolderState;
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::placement::DesiredState;
use crate::core::snapshot::{DomainNameKind, DomuSnapshot};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::storage::shared::{SharedSplitBrain, how_to_prepare};
use crate::core::xen::ShutdownReason;
use crate::msg;

impl<'a> Domu<'a> {
    /// Everything that is wrong, host by host.
    pub fn problems(&self) -> Vec<DomuProblem> {
        // This is reported alone. The other rules assume that the domU is in one place at most.
        if matches!(self.location, Location::RunningTwice(_)) {
            return vec![self.problem_on(self.here(), self.running_twice())];
        }
        let mut found: Vec<DomuProblem> = Vec::new();
        // Two tables have the domU as their own, and no migration explains that.
        if let [one, other, ..] = self.hosts_with_own_entry()[..]
            && self.state_entries().next().is_none()
        {
            let problem = Problem::TwoHomes(one.clone(), other.clone());
            found.push(self.problem_on(self.here(), problem));
        }
        let is_busy = self.is_busy() || self.is_rebooting();
        for on in &self.hosts {
            let mut problems = self.problems_of_host(on, is_busy);
            if found.iter().any(|earlier| earlier.problem.needs_recover()) {
                self.drop_solved_by_recover(&mut problems, on, &found);
            }
            for problem in problems {
                let problem = self.problem_on(on, problem);
                if !found.contains(&problem) {
                    found.push(problem);
                }
            }
        }
        if !is_busy {
            if found.is_empty() {
                found.extend(self.unexplained_stop());
            }
            self.mark_stops_on_old_data(&mut found);
            found.extend(self.rehomed_while_away());
            found.extend(self.stop_mark_problems());
            found.extend(self.mismatch_problems());
        }
        found.extend(self.second_writer_problem());
        found.extend(self.stalled_resync());
        found.extend(self.shared_split_brain_problems());
        found
    }

    /// The problem of a domU that is down and should run, for when no other rule has found
    /// anything.
    fn unexplained_stop(&self) -> Option<DomuProblem> {
        if self.may_be_kept_off() || self.location != Location::Stopped {
            return None;
        }
        let home = self.home().and_then(|home| self.on(home))?;
        // Only a domU on DRBD is reported, as in `is_stopped_as_seen_by`.
        (!home.disks.is_empty()).then(|| self.problem_on(home, Problem::Stopped))
    }

    /// On old data the usual start would be refused, so `Stopped` becomes a problem with other
    /// advice.
    fn mark_stops_on_old_data(&self, found: &mut [DomuProblem]) {
        for each in found {
            if each.problem == Problem::Stopped
                && let Some(old) = self.abandoned_data()
            {
                each.problem = Problem::StoppedOnOldData(old.clone());
            }
        }
    }

    /// The problems that one host shows.
    fn problems_of_host(&self, on: &DomuOnHost<'a>, is_busy: bool) -> Vec<Problem> {
        let runs_here = on.running_domain().is_some();
        let mut problems = Vec::new();
        if runs_here {
            for disk in &on.disks {
                problems.extend(blocked_io_problem(self, disk));
            }
        }
        if is_busy {
            problems.extend(worker_problem(on));
            if runs_here {
                problems.extend(on.disks.iter().flat_map(replication_problems));
            }
        } else {
            problems.extend(self.problems_at_rest(on));
        }
        problems.extend(self.uplink_problems(on));
        problems.extend(read_problems(on));
        problems
    }

    /// Drops those `problems` of a host that `recover` would solve, after an `earlier` problem has
    /// advised it. One `recover` repairs the other hosts, too.
    fn drop_solved_by_recover(
        &self,
        problems: &mut Vec<Problem>,
        on: &DomuOnHost<'a>,
        earlier: &[DomuProblem],
    ) {
        let is_third = self.hosts.len() > 2 && on.state_entry.is_none() && on.domains.is_empty();
        let has_outdated_entry = earlier
            .iter()
            .any(|found| matches!(found.problem, Problem::OutdatedEntry(_)));
        problems.retain(|problem| match problem {
            // The earlier problem does not tell of these, and a cap can only be lifted on its host.
            Problem::SecondDomain(_) | Problem::LeftoverCpuCap => true,
            // An outdated entry is only corrected once no migration is unfinished, so the
            // interrupted one is reported beside it.
            Problem::Interrupted(..) => has_outdated_entry,
            // `recover` does not look at the replica of a third host.
            Problem::StandAlone => is_third,
            other => !other.needs_recover(),
        });
    }

    /// The note that one of the disks is back at the data that a host had when it was declared
    /// dead.
    pub(crate) fn abandoned_data(&self) -> Option<&'a AbandonedData> {
        let mut snapshots = self.hosts.iter().filter_map(|on| on.snapshot);
        snapshots.find_map(|snapshot| snapshot.old_data.first())
    }

    /// The split brains of the domU's shared resources.
    fn shared_split_brain_problems(&self) -> Vec<DomuProblem> {
        let shared = self.disks().filter(|disk| disk.is_shared());
        let mut found = Vec::new();
        for name in unique(shared.map(DiskOnHost::name)) {
            let mut split = SharedSplitBrain::new(name);
            for on in &self.hosts {
                if let Some(disk) = on.disk(name) {
                    split.add_host(
                        on.host,
                        disk.replica,
                        disk.configured,
                        disk.guests_while_disconnected,
                    );
                }
            }
            let problem = split.into_split_brain().map(Problem::SharedSplit);
            found.extend(problem.map(|problem| self.problem_on(self.here(), problem)));
        }
        found
    }

    /// A resync that makes no progress. It is reported once, although both of its ends see it.
    fn stalled_resync(&self) -> Option<DomuProblem> {
        for on in &self.hosts {
            for disk in &on.disks {
                if let Some(since) = disk.resync_stalled_since {
                    let problem = Problem::ResyncStalled(disk.name().clone(), since);
                    return Some(self.problem_on(on, problem));
                }
            }
        }
        None
    }

    /// The problems with stop marks: a host cannot read its mark, or has missed the last `stop` or
    /// `start`. It would do the wrong thing at its boot, or in a failover.
    fn stop_mark_problems(&self) -> Vec<DomuProblem> {
        let running_host = self.current_host().map(|on| on.host);
        // The host on which to repeat the `stop` or `start`, so that all hosts learn of it.
        let repeat_on = running_host.or(self.home()).unwrap_or(self.here().host);
        let mut found = Vec::new();
        for on in &self.hosts {
            if let Some(why) = on.stop_mark_error {
                let problem = Problem::DamagedMark(why.to_string(), repeat_on.clone());
                found.push(self.problem_on(on, problem));
            }
        }
        // A running domU that is marked as stopped is a problem of its own.
        if self.current_host().is_some_and(DomuOnHost::is_kept_off) {
            return found;
        }
        // If the repeated command has nothing to start, it only tells the others. Then it is
        // advised on the host that runs this command, if that has the config: another one may have
        // no migration key.
        let here = self.here();
        let notify_from = if here.has_config {
            here.host
        } else {
            repeat_on
        };
        for on in self.hosts_with_stale_stop_mark() {
            let problem = match (self.is_kept_off(), running_host) {
                // It runs although it is kept off, which is reported as `RunningButKeptOff`.
                (true, Some(_)) => continue,
                (true, None) => Problem::MissedStop(notify_from.clone()),
                (false, Some(_)) => Problem::MissedStart {
                    repeat_on: notify_from.clone(),
                    is_running: true,
                },
                // Only in this case would the repeated command start the domU.
                (false, None) => Problem::MissedStart {
                    repeat_on: repeat_on.clone(),
                    is_running: false,
                },
            };
            found.push(self.problem_on(on, problem));
        }
        found
    }

    /// Whether the domU is kept off, or it is not known that it should run.
    fn may_be_kept_off(&self) -> bool {
        self.placement.desired_state != DesiredState::Running
    }

    /// Wraps a problem that was found on one host, with the facts that its advice needs.
    pub(crate) fn problem_on(&self, on: &DomuOnHost<'_>, problem: Problem) -> DomuProblem {
        let connect_refusal = problem.resource_to_connect().and_then(|name| {
            let disk = on.disk(name)?;
            connect::may_adjust(disk.configured?, Some(disk.replica)).err()
        });
        let would_bridge_a_split = problem
            .resource_to_attach()
            .is_some_and(|name| self.has_failed_disk_between_sides(name));
        DomuProblem {
            connect_refusal,
            would_bridge_a_split,
            domu: self.name.clone(),
            host: on.host.clone(),
            toolstack: on.toolstack,
            how_to_start: on.how_to_start(&self.name),
            is_in_maintenance: on.is_in_maintenance,
            problem,
        }
    }

    /// Whether the failed disk of a resource may lie between two replicas that are disconnected
    /// from each other. Attaching it could pass the data of one side on to the other.
    ///
    /// The caller knows that a disk has failed. Its host may not have answered, so it counts as
    /// connected to both sides unless its own answer shows otherwise.
    fn has_failed_disk_between_sides(&self, name: &ResourceName) -> bool {
        let replicas = || self.disks().filter(|disk| disk.name() == name);
        // A failed disk that is connected to one peer at most cannot join two sides.
        let is_failed_on_one_side = |disk: &DiskOnHost<'_>| {
            disk.has_failed() && disk.links.iter().filter(|link| link.is_connected()).count() < 2
        };
        // It takes three hosts for one to be between two others.
        let is_split = replicas().any(|disk| disk.links.len() > 1 && disk.replica.is_standalone());
        is_split && !replicas().any(is_failed_on_one_side)
    }

    fn running_twice(&self) -> Problem {
        let mut domains = Vec::new();
        for on in &self.hosts {
            if let Some(domain) = on.running_domain() {
                domains.push(DuplicateDomain {
                    host: on.host.clone(),
                    toolstack: on.toolstack,
                    id: domain.id,
                });
            }
        }
        if self.is_busy() {
            Problem::SeenTwiceWhileMigrating(domains)
        } else {
            Problem::RunningTwice(domains)
        }
    }

    /// The problems on one host, while no process works on the domU.
    fn problems_at_rest(&self, on: &DomuOnHost<'a>) -> Vec<Problem> {
        if let Some(problem) = self.probably_running_twice(on) {
            return vec![problem];
        }
        let mut problems = Vec::new();
        if let Some(entry) = on.state_entry {
            problems.extend(self.unfinished_migration_problem(on, entry));
            problems.extend(self.misplacement_problem(on, entry));
        }
        for domain in &on.domains {
            problems.extend(self.domain_problem(on, domain));
        }
        if on.snapshot.is_some_and(DomuSnapshot::has_migration_cap) {
            problems.push(Problem::LeftoverCpuCap);
        }
        for disk in &on.disks {
            problems.extend(self.disk_problems(on, disk));
        }
        problems.extend(self.absence_problem(on));
        if self.may_be_kept_off() {
            problems.retain(|problem| !problem.is_only_a_stop());
        }
        if on.running_domain().is_some() && (self.is_kept_off() || on.is_kept_off()) {
            problems.push(Problem::RunningButKeptOff);
        }
        problems
    }

    /// The problem that somebody has created the domU here although it runs on a host that was not
    /// inspected.
    fn probably_running_twice(&self, on: &DomuOnHost<'a>) -> Option<Problem> {
        if on.running_domain().is_none() || on.is_in_migration() {
            return None;
        }
        // It should not run here if the state file has it elsewhere, or if its disk is Secondary.
        let is_sent_away = on.sent_to().is_some();
        on.disks
            .iter()
            .filter(|disk| (is_sent_away && !disk.is_shared()) || on.runs_on_secondary(disk))
            .find_map(|disk| self.link_to_hidden_primary(disk))
            .map(|link| Problem::ProbablyRunningTwice(PeerName::of(link)))
    }

    /// The link to a Primary of this disk that has not answered, or was not asked.
    pub(super) fn link_to_hidden_primary<'d>(
        &self,
        disk: &'d DiskOnHost<'a>,
    ) -> Option<&'d DrbdLink<'a>> {
        disk.links
            .iter()
            .find(|link| link.is_primary() && self.leads_to_unseen_host(disk, link))
    }

    /// The problem of an unfinished migration in the state file, or of a pending cleanup.
    fn unfinished_migration_problem(
        &self,
        on: &DomuOnHost<'a>,
        entry: &StateEntry,
    ) -> Option<Problem> {
        let host = entry.host.clone();
        if entry.state.is_in_flight() {
            return Some(Problem::Interrupted(host, interruption(on, entry)));
        }
        // The entry names a retired host, and `recover` can end it without that host.
        if on.entry_recoverable_without_peer().is_some() && on.is_retired(&host) {
            return Some(Problem::OutdatedEntry(entry.clone()));
        }
        if !entry.resources_to_restore.is_empty() {
            // A host that has not answered is up all the same if DRBD is connected.
            let is_up = self.answer_status(&host) == AnswerStatus::Answered
                || on.disks.iter().all(|disk| disk.replica.is_connected());
            return Some(Problem::CleanupPending {
                dual_primary_resources: entry.resources_to_restore.clone(),
                waits_for: (!is_up).then_some(host),
            });
        }
        // `Here` with nothing to restore is left only to tell the peer. A split brain is reported
        // instead, and its `recover` tells the peer as well.
        let is_split = on.links().any(DrbdLink::is_standalone);
        (entry.state == MigrationState::Here && !is_split).then_some(Problem::PeerNotNotified(host))
    }

    /// The problem of a domU that is not where the state file says.
    fn misplacement_problem(&self, on: &DomuOnHost<'a>, entry: &StateEntry) -> Option<Problem> {
        let host = entry.host.clone();
        match entry.state {
            MigrationState::Away | MigrationState::Passed if on.running_domain().is_some() => {
                Some(Problem::RunsHereButRecordedOn(host))
            }
            MigrationState::Away if self.is_stopped_away(on) => {
                // DRBD looks the same while the domU reboots there. Only that host could tell.
                if self.answer_status(&host) == AnswerStatus::NotAsked {
                    Some(Problem::StoppedOrRebootingAway(host))
                } else {
                    Some(Problem::StoppedAway(host))
                }
            }
            // The domU's home is retired, and the host to which it was passed has no entry for it
            // any more. This entry is the last trace of the migration.
            MigrationState::Passed
                if on.has_forwarded_for_retired_home()
                    && self.answer_status(&host) == AnswerStatus::Answered
                    && self.state_entries().count() == 1 =>
            {
                Some(Problem::OutdatedEntry(entry.clone()))
            }
            // It has gone home from the third host, and this one was not told.
            MigrationState::Passed if self.is_at_home() => Some(Problem::ReturnedHomeUnrecorded {
                home: self.home()?.clone(),
                recorded: host,
            }),
            MigrationState::Away | MigrationState::Passed if self.is_entry_outdated(on, entry) => {
                Some(Problem::OutdatedEntry(entry.clone()))
            }
            // The visitor is gone. If another domU has its disks, that is reported instead.
            MigrationState::Visiting
                if on.domains.is_empty() && other_domu_using_disks(on).is_none() =>
            {
                // If its home reports it as stopped, that is enough: the start that is advised
                // there corrects both state files.
                let is_reported_by_home = self.hosts.iter().any(|home| self.is_stopped_away(home));
                (!is_reported_by_home).then_some(Problem::VisitorGone(host))
            }
            // The entry is right, or `unfinished_migration_problem` deals with it.
            _ => None,
        }
    }

    /// Whether this host has the domU as away in its state file, and the domU runs nowhere.
    fn is_stopped_away(&self, home: &DomuOnHost<'a>) -> bool {
        // `is_stopped_as_seen_by` judges by DRBD. Without a disk on DRBD, the location has to do.
        home.has_state(MigrationState::Away)
            && self.location == Location::Stopped
            && (self.is_stopped_as_seen_by(home) || self.disks().next().is_none())
    }

    /// Whether the entry leads to a host that neither has the domU nor has forwarded it.
    pub(super) fn is_entry_outdated(&self, on: &DomuOnHost<'a>, entry: &StateEntry) -> bool {
        let actual_host = match &self.location {
            Location::On(host, _) => *host,
            Location::PrimaryOn(Some(host)) => host,
            // No domain or role names the one host that has the domU, so the entry may be right.
            _ => return false,
        };
        // The domU is where the entry says, or it is on this host, which other rules report.
        if actual_host.same_host(&entry.host) || actual_host.same_host(on.host) {
            return false;
        }
        // The domU is on a third host. The entry still leads there if its host has passed the domU
        // on, which only an answer of that host can rule out.
        self.on(&entry.host)
            .is_some_and(|next| !next.has_state(MigrationState::Passed))
    }

    /// The problem of one domain: it is left over, a second one, or does not run.
    fn domain_problem(&self, on: &DomuOnHost<'a>, domu_domain: &DomuDomain<'a>) -> Option<Problem> {
        let (domain, state) = (domu_domain.domain, &domu_domain.domain.state);
        if domu_domain.name_kind != DomainNameKind::Plain {
            return Some(Problem::LeftoverDomain(domain.clone()));
        }
        if self.location.host() != Some(on.host) {
            return Some(Problem::SecondDomain(domain.clone()));
        }
        match state.shutdown {
            Some(ShutdownReason::Crash | ShutdownReason::Watchdog) => {
                Some(Problem::Crashed(domain.id))
            }
            // Xen is removing the domain.
            _ if state.dying => None,
            Some(ShutdownReason::Suspend) if !self.is_in_migration() => {
                Some(Problem::DomainSuspended)
            }
            // A passing state, such as a poweroff, a reboot, or the suspension in a migration.
            Some(_) => None,
            // Only `Paused` advises to unpause, so it must not be a domain that is still arriving:
            // xend gives that its final name before it has all of its memory.
            None if state.paused && self.is_only_on(on) && !self.is_in_migration() => {
                Some(Problem::Paused)
            }
            None if state.paused && self.is_only_cut_off(on) => Some(Problem::PausedAndCutOff),
            None if state.paused => Some(Problem::PausedAndMayRunElsewhere),
            None => on
                .snapshot
                .is_some_and(DomuSnapshot::lacks_xl_monitor)
                .then_some(Problem::NoXlMonitor),
        }
    }

    /// Whether it is certain that no other host has a domain of the domU or uses its disks.
    fn is_only_on(&self, on: &DomuOnHost<'a>) -> bool {
        // On shared resources the roles tell nothing, so a host that has not answered may have it.
        let may_be_on_unseen_host =
            || on.is_only_on_shared_resources() && !self.links_to_possible_hosts().is_empty();
        on.exclusive_disks().all(DiskOnHost::is_secondary_elsewhere)
            && !may_be_on_unseen_host()
            && self
                .hosts
                .iter()
                .all(|other| other.host == on.host || other.domains.is_empty())
    }

    /// Whether only a lost connection keeps the domU from being known to be on this host alone.
    fn is_only_cut_off(&self, on: &DomuOnHost<'a>) -> bool {
        let with_domains = self.hosts.iter().filter(|on| !on.domains.is_empty());
        with_domains.count() == 1
            && !self.is_in_migration()
            && on
                .exclusive_disk_links()
                .all(|link| link.is_secondary() || link.is_trying_to_connect())
    }

    /// The problem of a domU that has no domain on this host, unless the state file of this host
    /// says where it is. Only one host reports it, which is normally the home.
    fn absence_problem(&self, on: &DomuOnHost<'a>) -> Option<Problem> {
        // An entry `Here` only stands for a pending cleanup, and does not explain an absence.
        let is_recorded = on
            .state_entry
            .is_some_and(|entry| entry.state != MigrationState::Here);
        if !on.domains.is_empty() || is_recorded {
            return None;
        }
        // If two hosts take themselves for the home, only the one that the placement names reports.
        let is_home = on.is_home() && self.home().is_none_or(|home| home.same_host(on.host));
        match self.location {
            Location::On(..) | Location::PrimaryOn(_) if is_home => {
                // A domain elsewhere counts if DRBD shows a peer as Primary. On shared resources
                // the roles tell nothing, so the domain is enough.
                let may_be_in_use = self.is_only_on_shared_resources()
                    || on.exclusive_disk_links().any(DrbdLink::is_primary);
                may_be_in_use.then_some(Problem::StartedElsewhere)
            }
            _ if on.missing_disk.is_some() && (is_home || self.is_only_host_to_report(on)) => {
                disk_missing(on)
            }
            // If a connection is lost, that is reported instead.
            Location::Unknown(_) if is_home && on.is_only_on_shared_resources() => {
                let is_lost = on.links().any(DrbdLink::is_trying_to_connect);
                (!is_lost).then_some(Problem::NotRunningHere)
            }
            Location::NotFound if is_home => Some(Problem::NotFound),
            Location::Stopped
                if self
                    .host_to_start_on()
                    .is_some_and(|starter| starter.host == on.host) =>
            {
                Some(self.older_disk_problem().unwrap_or(Problem::Stopped))
            }
            // Another host reports it, or it is not known that the domU is missing.
            _ => None,
        }
    }

    /// The problem that all hosts are connected, and the best disk among them is Outdated.
    fn older_disk_problem(&self) -> Option<Problem> {
        let is_outdated_and_best = |disk: &&DiskOnHost<'_>| {
            let peers = disk.replica.peers.iter();
            let mut peer_volumes = peers.flat_map(|peer| &peer.volumes);
            let mut local_volumes = disk.replica.volumes.iter();
            local_volumes.any(|volume| volume.disk == Disk::Outdated)
                && disk.replica.is_connected()
                && peer_volumes.all(|volume| !volume.disk.may_be_newest())
        };
        let mut found = Vec::new();
        for on in &self.hosts {
            found.extend(
                on.exclusive_disks()
                    .filter(is_outdated_and_best)
                    .map(|disk| (disk.name(), on.host)),
            );
        }
        // Only the first such resource is reported, with all hosts on which it is Outdated.
        let (name, _) = *found.first()?;
        found.retain(|(other, _)| *other == name);
        Some(Problem::StoppedWithOlderDisk {
            resource: name.clone(),
            outdated: found.into_iter().map(|(_, host)| host.clone()).collect(),
            attach: self
                .hosts
                .iter()
                .find_map(|on| attach_and_compare(on, name)),
        })
    }

    /// Whether `on` has to report in place of the home: it is the host that runs this command, the
    /// home has not answered, and nothing shows the domU on any host.
    fn is_only_host_to_report(&self, on: &DomuOnHost<'a>) -> bool {
        let has_home = self.home().is_some_and(|home| self.on(home).is_some());
        on.host == self.here().host
            && !has_home
            && self.current_host().is_none()
            && !self.may_be_elsewhere()
    }

    /// Whether a connected Primary that has not answered may run the domU.
    fn may_be_elsewhere(&self) -> bool {
        let mut primaries = self.here().links().filter(|link| link.is_primary());
        primaries.any(|link| link.host().is_none_or(|host| self.on(host).is_none()))
    }

    /// The host on which a stopped domU can simply be started: its home if that has answered, and
    /// otherwise the first host that wants it.
    fn host_to_start_on(&self) -> Option<&DomuOnHost<'a>> {
        if self.is_in_migration() || self.hosts.iter().any(|on| self.is_stopped_away(on)) {
            return None;
        }
        // If a disk is missing, it is only a guess that the domU is on DRBD.
        let is_on_drbd = self.hosts.iter().all(|on| on.missing_disk.is_none());
        // Without a home, something must show that the domU is wanted: an entry, a start at boot,
        // or that somebody has asked about it. A config alone may be that of a retired domU.
        let is_wanted = |on: &&DomuOnHost<'a>| {
            on.table_hosts.is_some()
                || on.awaits_autostart
                || (on.has_config_for_boot && is_on_drbd)
                || on.snapshot.is_some()
        };
        let home = self.home().and_then(|home| self.on(home));
        home.or_else(|| self.hosts.iter().find(is_wanted))
            .filter(|on| on.has_config && self.is_stopped_as_seen_by(on))
    }
}

/// The warning for a domU that runs here, if it may be running on another host as well.
pub(crate) fn running_twice_warning(snapshot: &DomuSnapshot) -> Option<Note> {
    let domu = Domu::of(snapshot);
    let here = domu.here();
    let problem = here
        .disks
        .iter()
        .find_map(|disk| domu.split_brain_suspect(here, disk))?;
    Some(domu.problem_on(here, problem).note(here.host))
}

/// The problem that a disk of the domU's config is not there, with the steps that may bring it.
fn disk_missing(on: &DomuOnHost<'_>) -> Option<Problem> {
    let missing = on.missing_disk?;
    let mut advice = Vec::new();
    for name in &missing.may_be_on {
        let disk = on.disk(name);
        let (replica, file) = (
            disk.map(|disk| disk.replica),
            disk.and_then(|disk| disk.configured),
        );
        advice.extend(how_to_prepare(name, replica, file));
    }
    advice.push(missing.how_to_activate(None));
    let what = msg!(
        "not running here, and disk {} ({}) is not there",
        missing.vdev,
        missing.target
    );
    Some(Problem::DiskMissing(Note::new(what, advice)))
}

/// The problem that the process which works on the domU is suspended, or was killed.
fn worker_problem(on: &DomuOnHost<'_>) -> Option<Problem> {
    let holder = on.snapshot?.active_lock_holder()?;
    match (holder.state, holder.pid) {
        (LockHolderState::Suspended, Some(pid)) => {
            Some(Problem::LockHolderSuspended(holder.clone(), pid))
        }
        _ if holder.was_killed_while_migrating() => Some(Problem::MigrateProcessKilled),
        _ => None,
    }
}

/// The read errors of a host that concern only this domU, and not the host as a whole.
fn read_problems(on: &DomuOnHost<'_>) -> Vec<Problem> {
    let Some(snapshot) = on.snapshot else {
        return Vec::new();
    };
    let host_errors = on.read_errors;
    let mut problems: Vec<Problem> = snapshot
        .read_errors
        .iter()
        .filter(|what| !host_errors.contains(what))
        .map(|what| Problem::ReadError(what.clone()))
        .collect();
    if let Some(config) = snapshot.config.found()
        && let Some(why) = &config.read_error
    {
        problems.push(Problem::UnreadableConfig {
            path: config.path.clone(),
            why: why.clone(),
        });
    }
    problems
}

/// What an interrupted migration has left on this host.
fn interruption(on: &DomuOnHost<'_>, entry: &StateEntry) -> Interruption {
    let is_running = on.running_domain().is_some();
    if entry.state.is_incoming() {
        return if is_running {
            Interruption::RunningOnTarget
        } else {
            Interruption::NotOnTarget
        };
    }
    let is_handed_over = on
        .exclusive_disk_links()
        .any(|link| link.is_primary() && link.leads_to(&entry.host));
    if is_running {
        Interruption::RunningOnSource
    } else if on
        .domain()
        .is_some_and(|domain| domain.state.is_suspended())
    {
        // `xl` renames the domain when it hands it over, and this one still has its name.
        Interruption::FrozenOnSource
    } else if is_handed_over {
        Interruption::HandedOver
    } else {
        Interruption::NotOnSource
    }
}

/// Another domU that runs on this host with the domU's disks.
pub(super) fn other_domu_using_disks<'a>(on: &DomuOnHost<'a>) -> Option<&'a DomuName> {
    let mut in_use = on.snapshot?.resources_used_by_others.iter();
    let is_exclusive = |name: &ResourceName| on.disk(name).is_none_or(|disk| disk.is_exclusive());
    let (_, user) = in_use.find(|(name, _)| is_exclusive(name))?;
    Some(user)
}

impl DomuSnapshot {
    /// Whether the domU runs, and no `xl` process would restart it when it reboots.
    pub(crate) fn lacks_xl_monitor(&self) -> bool {
        self.running_domain()
            .is_some_and(|domain| domain.has_lost_xl_monitor)
    }
}
