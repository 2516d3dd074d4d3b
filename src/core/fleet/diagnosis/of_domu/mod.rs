//! Finds what is wrong with a domU. The rules are the same whether one host was asked or all: more
//! answers only turn a suspicion into a certainty, or clear it.
//!
//! [`Domu::problems`] is the entry. It goes through the hosts that have answered, and then adds
//! what only a comparison of the hosts shows. This file decides which rules apply. Most of the
//! rules are in the modules:
//!
//! * [`domains`]: the domU runs twice, or a domain is left over, has crashed or is paused.
//! * [`state_entries`]: a migration is unfinished, or a state file has the domU in the wrong place.
//! * [`not_running`]: the domU is down, or is not on its home.
//! * [`stop_marks`]: a host does not know of the last `stop` or `start`.
//! * `disk_diagnosis/` and `disk_in_use.rs`, beside this file: its DRBD resources.
//!
//! In all of them, `on` is the domU as one host has it. `self.here()` is the domU on the host that
//! runs the command.
//!
//! While a process migrates, recovers or starts a domU, and while it reboots, it passes through
//! states that would be problems if they lasted. At all other times it is *at rest*, and most rules
//! apply only then.

mod domains;
mod not_running;
mod state_entries;
mod stop_marks;

pub(crate) use domains::running_twice_warning;

use super::disk_in_use::{blocked_io_problem, replication_problems};
use super::order::Urgency;
use super::{DomuProblem, Problem, Trait};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Location};
use crate::core::host_facts::lock_holder::LockHolderState;
use crate::core::replication::connect;
use crate::core::replication::shared::{SharedSide, SharedSplitBrain};
use crate::core::report::advice::Advice;
use crate::core::report::names::{DomuName, ResourceName, add_missing, unique};
use crate::core::view::DomuView;
use crate::msg;

impl<'a> Domu<'a> {
    /// Everything that is wrong, host by host.
    pub fn problems(&self) -> Vec<DomuProblem> {
        // This is reported alone. The other rules assume that the domU is in one place at most.
        if matches!(self.location, Location::RunningTwice(_)) {
            // The hosts answer at different times, and a migration may have ended in between.
            let problem = if self.is_busy() {
                Problem::SeenTwiceWhileMigrating
            } else {
                Problem::RunningTwice
            };
            return vec![self.problem_on(self.here(), problem)];
        }
        let mut found = Vec::from_iter(self.two_homes_problem());
        let has_two_homes = !found.is_empty();
        let is_at_rest = !self.is_busy() && !self.is_rebooting();
        for on in &self.hosts {
            let mut problems = self.problems_of_host(on, is_at_rest);
            if found.iter().any(|earlier| self.recovers_too(earlier, on)) {
                self.drop_solved_by_recover(&mut problems, on, &found);
            }
            let problems = problems.into_iter().map(|it| self.problem_on(on, it));
            add_missing(&mut found, problems);
        }
        if is_at_rest {
            if found.is_empty() {
                found.extend(self.unexplained_stop());
            }
            let is_urgent = |it: &DomuProblem| it.problem.traits().urgency <= Urgency::Down;
            if !found.iter().any(is_urgent) {
                found.extend(self.stop_beside_good_disk());
            }
            self.replace_refused_starts(&mut found);
            found.extend(self.rehomed_while_away());
            found.extend(self.stop_mark_problems());
            found.extend(self.mismatch_problems());
        }
        if has_two_homes {
            // Each home would fetch it from the other.
            found.retain(|each| each.problem != Problem::StartedElsewhere);
        }
        found.extend(self.second_writer_problem());
        found.extend(self.resync_problem());
        found.extend(self.shared_split_brain_problems());
        if let Some(namesake) = self.namesakes.first() {
            // The start that a stop advises would be refused.
            found.retain(|each| !(namesake.has_domain && each.problem == Problem::Stopped));
            found.push(self.problem_on(self.here(), Problem::Namesake(namesake.clone())));
        }
        found
    }

    /// The problem that two tables have the domU as their own, and no migration explains that.
    fn two_homes_problem(&self) -> Option<DomuProblem> {
        let [one, other, ..] = self.hosts_with_own_entry()[..] else {
            return None;
        };
        if self.state_entries().next().is_some() {
            return None;
        }
        let problem = Problem::TwoHomes(one.clone(), other.clone());
        Some(self.problem_on(self.here(), problem))
    }

    /// The problems that one host shows.
    fn problems_of_host(&self, on: &DomuOnHost<'a>, is_at_rest: bool) -> Vec<Problem> {
        let is_running = on.running_domain().is_some();
        let mut problems = Vec::new();
        if is_running {
            for disk in &on.disks {
                problems.extend(blocked_io_problem(self, disk));
            }
        }
        if is_at_rest {
            problems.extend(self.problems_at_rest(on));
        } else {
            problems.extend(worker_problem(on));
            if is_running {
                problems.extend(on.disks.iter().flat_map(replication_problems));
            }
        }
        problems.extend(self.uplink_problems(on));
        problems.extend(read_problems(on));
        problems
    }

    /// The problems that one host shows of a domU at rest.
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
        if on.view.is_some_and(DomuView::has_migration_cap) {
            problems.push(Problem::LeftoverCpuCap);
        }
        for disk in &on.disks {
            problems.extend(self.disk_problems(on, disk));
        }
        problems.extend(self.absence_problem(on));
        // It is no problem that a domU is down if an operator may have stopped it.
        if self.may_be_kept_off() {
            problems.retain(|problem| !problem.has(Trait::OnlyAStop));
        }
        if on.running_domain().is_some() && (self.is_kept_off() || on.is_kept_off()) {
            problems.push(Problem::RunningButKeptOff);
        }
        problems
    }

    /// Whether the advice for `earlier` is a `recover` that reaches `on`. That of a third host ends
    /// no migration between two others.
    fn recovers_too(&self, earlier: &DomuProblem, on: &DomuOnHost<'a>) -> bool {
        let is_of_third = self.on(&earlier.host).is_some_and(|it| self.is_third(it));
        earlier.problem.needs_recover() && !(is_of_third && on.has_unfinished_migration())
    }

    /// A third host has a replica, and takes no part in the migration.
    pub(super) fn is_third(&self, on: &DomuOnHost<'a>) -> bool {
        self.hosts.len() > 2 && on.state_entry.is_none() && on.domains.is_empty()
    }

    /// One of the `earlier` problems advises `recover`, which repairs the other hosts too. So this
    /// drops those `problems` of a further host that the same `recover` would solve.
    fn drop_solved_by_recover(
        &self,
        problems: &mut Vec<Problem>,
        on: &DomuOnHost<'a>,
        earlier: &[DomuProblem],
    ) {
        let has_outdated_entry = earlier
            .iter()
            .any(|found| matches!(found.problem, Problem::OutdatedEntry(_)));
        let has_choice = earlier.iter().any(|it| it.problem == Problem::StandAlone)
            && self.needs_choice_of_side();
        problems.retain(|problem| match problem {
            // The earlier problem does not tell of this domain.
            Problem::SecondDomain(_) => true,
            // A cap can only be lifted on its own host.
            Problem::LeftoverCpuCap => true,
            // `recover` corrects no outdated entry while a migration is interrupted. So if that
            // entry is the earlier problem, the migration needs a `recover` of its own.
            Problem::Interrupted(..) => has_outdated_entry,
            // `recover` does not look at the replica of a third host, unless it has `--keep`.
            Problem::StandAlone => self.is_third(on) && !has_choice,
            other => !other.needs_recover(),
        });
    }

    /// The split brains of the domU's shared resources.
    fn shared_split_brain_problems(&self) -> Vec<DomuProblem> {
        let shared = self.disks().filter(|disk| disk.is_shared());
        let mut found = Vec::new();
        for name in unique(shared.map(DiskOnHost::name)) {
            let mut sides = Vec::new();
            for on in &self.hosts {
                if let Some(disk) = on.disk(name) {
                    sides.push(SharedSide {
                        host: on.host,
                        replica: disk.replica,
                        file: disk.configured,
                        guests: disk.guests_while_disconnected,
                    });
                }
            }
            let problem = SharedSplitBrain::between(name, &sides).map(Problem::SharedSplit);
            found.extend(problem.map(|problem| self.problem_on(self.here(), problem)));
        }
        found
    }

    /// Adds its words, advice and cause to a problem that was found on one host.
    pub(crate) fn problem_on(&self, on: &DomuOnHost<'_>, problem: Problem) -> DomuProblem {
        let problem = self.late_disk_behind(on, &problem).unwrap_or(problem);
        let traits = problem.traits();
        let (mut note, mut cause) = (self.usual_note(on, &problem), None);
        // Some problems advise to attach a disk, or to connect a resource. That may not be safe.
        if self.has_to_wait(on, &problem) {
            note.advice.clear();
        } else if let Some(name) = traits.resource_to_attach
            && self.has_failed_disk_between_sides(name)
        {
            let wait = msg!("Attach no disk until the other replicas are connected again.");
            note.advice = vec![Advice::Do(wait)];
        } else if let Some(disk) = traits.resource_to_connect.and_then(|name| on.disk(name))
            && let Some(configured) = disk.configured
            && let Err(refusal) = connect::may_adjust(configured, Some(disk.replica))
        {
            note.advice = connect::guard_connect_advice(note.advice, Some(&refusal));
        } else {
            cause = self.cause_of(on, &problem);
        }
        DomuProblem {
            domu: self.name.clone(),
            host: on.host.clone(),
            problem,
            note,
            cause,
        }
    }

    /// DRBD shows a late disk like a failed one. Only its host can tell them apart.
    fn late_disk_behind(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Option<Problem> {
        let (name, host) = match problem {
            Problem::PeerDiskFailed { resource, peer, .. } => (resource, peer.host.as_ref()?),
            Problem::OnlyDiskDisconnected(name, _) => (name, on.host),
            _ => return None,
        };
        let is_late = self.disk_on(host, name)?.replica.has_late_disk;
        is_late.then(|| Problem::DiskLate(name.clone(), host.clone()))
    }

    /// Whether attaching the failed disk of a resource could join the two sides of a split.
    ///
    /// Example: A and B are StandAlone towards each other, and both are connected to C, whose disk
    /// has failed. Once that disk is attached, DRBD could pass the data of A on to B through it.
    ///
    /// The caller knows that a disk has failed. Its host may not have answered, so it counts as
    /// connected to both sides unless its own answer shows otherwise.
    fn has_failed_disk_between_sides(&self, name: &ResourceName) -> bool {
        let replicas = || self.replicas_of(name);
        // It takes three hosts, and so two links, for one host to be between two others.
        let is_split = replicas().any(|disk| disk.links.len() > 1 && disk.replica.is_standalone());
        let is_failed_disk_harmless = replicas().any(|disk| {
            let connected = disk.links.iter().filter(|link| link.is_connected());
            disk.has_failed() && connected.count() < 2
        });
        is_split && !is_failed_disk_harmless
    }
}

/// The problem that the process which works on the domU is suspended, or was killed.
fn worker_problem(on: &DomuOnHost<'_>) -> Option<Problem> {
    let holder = on.view?.active_lock_holder()?;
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
    let Some(view) = on.view else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    for what in &view.read_errors {
        if !on.read_errors.contains(what) {
            problems.push(Problem::ReadError(what.clone()));
        }
    }
    // The host reports rival configs itself.
    if let Some(config) = view.config.found()
        && config.rivals.is_none()
        && let Some(why) = &config.read_error
    {
        problems.push(Problem::UnreadableConfig {
            path: config.path.clone(),
            why: why.clone(),
        });
    }
    problems
}

/// Another domU that runs on that host with an exclusive disk of this domU.
pub(super) fn other_domu_using_disks<'a>(on: &DomuOnHost<'a>) -> Option<&'a DomuName> {
    let mut in_use = on.view?.resources_used_by_others.iter();
    let is_exclusive = |name: &ResourceName| on.disk(name).is_none_or(|disk| disk.is_exclusive());
    let (_, user) = in_use.find(|(name, _)| is_exclusive(name))?;
    Some(user)
}
