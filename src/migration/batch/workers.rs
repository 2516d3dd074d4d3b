//! Runs the plan of a command for several domUs. Each migration is done by a *worker*: another
//! process of this program, which migrates one domU and reports its events as lines of JSON.
//!
//! Several workers run at a time. Each target has a queue of the migrations that wait for it, and a
//! migration is known there by its index in `plan.moves`.

use crate::cli::migrate::MigrateFlags;
use crate::core::batch::deadline::MigrationSpeeds;
use crate::core::batch::queue::Queues;
use crate::core::batch::{BatchPlan, PlannedMigration};
use crate::core::report::check::Check;
use crate::core::report::event::Event;
use crate::core::report::exit::Exit;
use crate::host::store::{domu_lock, history};
use crate::migration::batch::progress::BatchProgress;
use crate::migration::batch::run::BatchRun;
use crate::migration::json;
use crate::msg;
use crate::system::{LockSignal, To, WorkerEvent};
use std::collections::BTreeSet;
use std::time::Duration;

impl BatchRun<'_> {
    /// Runs the plan until all of it is done or the time of `--deadline` is over. A migration that
    /// fails does not stop the others, but nothing more migrates to a target that is unreachable,
    /// or on which a domU has crashed.
    pub(crate) fn run_plan(&mut self, plan: &BatchPlan, progress: &mut BatchProgress<'_>) {
        let (context, request) = (self.context, self.request);
        for planned in &plan.moves {
            // An earlier plan may have tried this domU. How that has ended no longer counts.
            progress.result.forget_for_retry(&planned.domu);
            self.tried_migrations
                .insert((planned.domu.clone(), planned.to.clone()));
        }
        progress.expect(plan);
        let mut dispatcher = Dispatcher {
            batch: &*self,
            plan,
            progress: &mut *progress,
            queues: plan.queues(request.jobs()),
            flags: self.worker_flags(plan),
            deadline: context.deadline.map(|until| (until, self.speeds())),
            begun: Vec::new(),
        };
        let mut on_event = |event: WorkerEvent<'_>| match event {
            WorkerEvent::SlotFree => dispatcher.begin_next(),
            WorkerEvent::Line { worker, to, line } => {
                dispatcher.on_line(worker, to, line);
                None
            }
            WorkerEvent::Ended { worker, code } => {
                dispatcher.on_end(worker, code);
                None
            }
        };
        context.system.run_workers(&mut on_event);
        progress.clear_bars();
        self.crashes.clone_from(&progress.result.crashes);
        // All workers have ended by now, so a domU without an exit code got none.
        for planned in &plan.moves {
            if progress.result.exit_of(&planned.domu).is_none() {
                progress.result.not_begun.push(planned.domu.clone());
                progress.result.to_replan.push(planned.domu.clone());
            }
        }
    }

    /// Announces and runs a plan for the domUs that an earlier plan has not moved.
    pub(crate) fn run_further_plan(&mut self, plan: &BatchPlan, progress: &mut BatchProgress<'_>) {
        for planned in &plan.moves {
            self.context
                .warn(msg!("{}: trying {}", planned.domu, planned.to));
        }
        self.run_plan(plan, progress);
    }

    /// The options of each worker: those that were typed, and what this kind of run adds.
    fn worker_flags(&self, plan: &BatchPlan) -> MigrateFlags {
        let request = self.request;
        let mut flags = request.flags.clone();
        flags.reason = self.context.reason.map(String::from);
        // `--bwlimit` is for all migrations together. Those from one host share their limit by
        // themselves, so it is divided here only among the hosts that send at the same time.
        let sources: BTreeSet<_> = plan.moves.iter().map(|planned| &planned.from).collect();
        let at_once = sources.len().min(request.jobs().unwrap_or(u16::MAX).into());
        flags.wire.bwlimit = flags.wire.bwlimit.map(|rate| rate.shared_by(at_once));
        // Another config on the target, or a bridge without an uplink, is better than being stopped
        // with this host. The planner has refused a target that lacks a bridge.
        if request.is_shutdown {
            flags.ignore.splice(..0, [Check::Config, Check::Bridges]);
        }
        // At a shutdown the domU has to leave, even if its pause is longer than the limit.
        flags.never_cancel = request.is_shutdown;
        // With this option, the worker refuses a target that has just been emptied, and may reboot.
        // Unlike a shutdown, `migrate ALL` can afford that.
        flags.emptying = request.is_typed_migrate_all();
        flags
    }

    /// The command of a worker: the same that a person could type for this domU.
    fn command_line(&self, planned: &PlannedMigration, flags: &MigrateFlags) -> Vec<String> {
        let (context, request) = (self.context, self.request);
        let domu = planned.domu.as_str();
        let mut words = ["xen-migrate", request.verb(), domu, "--json"]
            .map(String::from)
            .to_vec();
        // The texts in JSON are normally English. But if this command was given no `--json` itself,
        // it shows the worker's texts to a person.
        if context.events.is_none() && !context.console.language().is_english() {
            words.push("--french".to_string());
        }
        let mut option = |name: &str, value: String| words.extend([name.to_string(), value]);
        if let Some(until) = context.deadline {
            let time_left = until.saturating_sub(context.system.clock()).as_secs();
            option("--deadline", format!("{}s", time_left.max(1)));
        }
        if !request.is_reverse {
            option("--to", planned.to.to_string());
        }
        words.extend(flags.arguments());
        words.extend(history::worker_options(context));
        words
    }
}

/// Decides which migration of a plan begins next, and reacts to what the workers report.
struct Dispatcher<'r, 'b, 'p> {
    batch: &'r BatchRun<'b>,
    plan: &'r BatchPlan,
    progress: &'r mut BatchProgress<'p>,
    queues: Queues,
    flags: MigrateFlags,
    /// With `--deadline`: when it is over, and the speeds that tell how long a migration takes.
    deadline: Option<(Duration, MigrationSpeeds)>,
    /// For each worker, by its number, the index of its migration in `plan.moves`.
    begun: Vec<usize>,
}

impl Dispatcher<'_, '_, '_> {
    /// Takes a migration from the queues, and returns the command line of its worker. `None`: no
    /// migration may begin now.
    fn begin_next(&mut self) -> Option<Vec<String>> {
        let (context, plan) = (self.batch.context, self.plan);
        if context.should_stop() {
            self.queues.drop_all_waiting();
            return None;
        }
        let next = match &self.deadline {
            // Taking the smallest first completes the most migrations in the time that is left.
            Some((until, speeds)) => {
                let time_left = until.saturating_sub(context.system.clock());
                let can_end_in_time = |index: usize| {
                    let planned = &plan.moves[index];
                    speeds.estimated_duration(&planned.to, planned.copied_mib) <= time_left
                };
                self.queues.begin_smallest(can_end_in_time)?
            }
            None => self.queues.begin_largest()?,
        };
        let planned = &plan.moves[next];
        self.progress.on_migration_begun(planned);
        self.begun.push(next);
        Some(self.batch.command_line(planned, &self.flags))
    }

    /// Takes a line that a worker has printed, on its standard output or its standard error.
    fn on_line(&mut self, worker: usize, stream: To, line: &str) {
        let planned = &self.plan.moves[self.begun[worker]];
        // A line that is no event, such as the output of a crash, is wrapped in one.
        let wrapped = || json::line_event(Some(&planned.domu), stream, line);
        let event = Event::parse_line(line).unwrap_or_else(wrapped);
        match &event {
            // The memory is copied, so the link is free for the next migration.
            Event::HandedOver { .. } => self.queues.mark_ended(self.begun[worker]),
            Event::Crashed { domu, to } => {
                self.queues.drop_waiting_for(planned.target_index);
                self.cancel_others(planned);
                let crash = (to.clone(), domu.clone());
                self.progress.result.crashes.push(crash);
            }
            Event::Text {
                cancelled: true, ..
            } => {
                self.progress.result.cancelled.insert(planned.domu.clone());
            }
            _ => {}
        }
        self.progress.on_worker_event(planned, event);
    }

    /// Cancels the migrations that are under way to the host on which a domU has crashed. A worker
    /// goes on by itself if it is too late for that.
    fn cancel_others(&self, crashed: &PlannedMigration) {
        let (system, result) = (self.batch.context.system, &self.progress.result);
        for other in self.begun.iter().map(|index| &self.plan.moves[*index]) {
            let is_under_way = other.domu != crashed.domu && result.exit_of(&other.domu).is_none();
            if is_under_way && other.target_index == crashed.target_index {
                let lock = domu_lock::lock_name(&other.domu);
                let _ = system.signal_lock_holder(&lock, LockSignal::Stop);
            }
        }
    }

    /// Records that a worker has ended, and drops the migrations that should not follow it.
    fn on_end(&mut self, worker: usize, code: Option<i32>) {
        let (request, plan) = (self.batch.request, self.plan);
        let planned = &plan.moves[self.begun[worker]];
        self.queues.mark_ended(self.begun[worker]);
        // A process without an exit code was killed, so where its domU is counts as undecided. Its
        // entry stays in the state file for `recover`.
        let exit = code.map_or(Exit::Undecided, Exit::from_code);
        let was_killed = code.is_none();
        self.progress.on_migration_ended(planned, exit, was_killed);
        // When `reverse` fetches a domU, the unreachable host is its source. The other domUs in
        // the queue may come from other hosts.
        if exit == Exit::Unreachable && !request.is_reverse {
            self.queues.drop_waiting_for(planned.target_index);
        }
        // After a failed cold move, begin no other. This guest may be down, or still be shutting
        // down, and the next may fare the same.
        if request.flags.cold && matches!(exit, Exit::Failed | Exit::Undecided) {
            self.queues.drop_all_waiting();
            self.progress.result.is_aborted = true;
        }
        let result = &mut self.progress.result;
        result.exits.push((planned.domu.clone(), exit));
        if matches!(exit, Exit::Unreachable | Exit::Refused) {
            result.to_replan.push(planned.domu.clone());
        }
    }
}
