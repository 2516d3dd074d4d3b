//! Shows the progress of a command that migrates several domUs, and keeps what its summary needs.
//!
//! Each migration runs in a process of its own, a *worker*, which prints [`Event`]s as lines of
//! JSON. With `--json` (`context.events` is set) these are passed on. Otherwise they move the
//! progress bars: one for each running migration, and one for the total.

use crate::core::batch::{BatchPlan, BlockedDomu, PlannedMigration};
use crate::core::report::advice::Advice;
use crate::core::report::event::Event;
use crate::core::report::exit::Exit;
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::migration::batch::result::BatchResult;
use crate::migration::json;
use crate::msg;
use crate::system::To;
use crate::system::progress_bar::{self, TOTAL_BAR_LENGTH};
use indicatif::{MultiProgress, ProgressBar};
use std::time::Duration;

/// The progress of all migrations of a run.
pub(super) struct BatchProgress<'a> {
    context: Context<'a>,
    /// How many migrations are planned.
    planned_count: usize,
    ended_count: usize,
    pub started_at: Duration,
    running: Vec<Worker>,
    /// The memory of the planned migrations that have not failed, and of those that are done.
    planned_bytes: u64,
    moved_bytes: u64,
    /// How each migration has ended. The callers fill this in.
    pub result: BatchResult,
    /// What the failed migrations have printed, for the summary.
    pub failure_lines: Vec<(DomuName, String)>,
    /// Hidden without a terminal.
    bars: MultiProgress,
    total_bar: ProgressBar,
}

/// A process that migrates a domU.
struct Worker {
    domu: DomuName,
    /// Its length is the domU's memory, and its position the bytes sent so far. Later rounds of a
    /// live migration can take that beyond the length.
    bar: ProgressBar,
    /// What it has printed so far.
    lines: Vec<(To, String)>,
}

impl<'a> BatchProgress<'a> {
    pub(super) fn new(context: Context<'a>, not_tried: Vec<BlockedDomu>) -> BatchProgress<'a> {
        let bars = MultiProgress::with_draw_target(context.draw_target());
        // The first bar, so that it stays visible on a terminal with few lines.
        let total_bar = bars.add(progress_bar::total_bar());
        BatchProgress {
            context,
            planned_count: 0,
            ended_count: 0,
            started_at: context.system.clock(),
            running: vec![],
            planned_bytes: 0,
            moved_bytes: 0,
            result: BatchResult::new(not_tried),
            failure_lines: vec![],
            bars,
            total_bar,
        }
    }

    /// Adds the migrations of a plan to the total.
    pub(super) fn expect(&mut self, plan: &BatchPlan) {
        self.planned_count += plan.moves.len();
        self.planned_bytes += plan.moves.iter().map(copied_bytes).sum::<u64>();
    }

    pub(super) fn on_migration_begun(&mut self, planned: &PlannedMigration) {
        let domu = planned.domu.clone();
        let bar = progress_bar::migration_bar(domu.as_str(), copied_bytes(planned));
        let (from, to) = (planned.from.clone(), planned.to.clone());
        self.context.emit(Event::Begin { domu, from, to });
        self.running.push(Worker {
            domu: planned.domu.clone(),
            bar: self.bars.add(bar),
            lines: vec![],
        });
        self.draw();
    }

    /// Takes an event of the process of a migration. With `--json` it is passed on. Otherwise it
    /// moves the bar, or its text is kept until the migration ends.
    pub(super) fn on_worker_event(&mut self, planned: &PlannedMigration, event: Event) {
        // Drop the worker's events about its plan, begin and end: this run reports those itself.
        if let Event::Plan { .. } | Event::Begin { .. } | Event::End { .. } | Event::Done(_) = event
        {
            return;
        }
        if let Some(events) = self.context.events {
            return events(&event);
        }
        let Some(worker) = self.running.iter_mut().find(|w| w.domu == planned.domu) else {
            return;
        };
        match event {
            Event::Progress {
                sent_bytes,
                memory_bytes,
                ..
            } => {
                worker.bar.set_position(sent_bytes);
                self.context
                    .console
                    .report_progress(&worker.domu, sent_bytes, memory_bytes);
            }
            Event::HandedOver { .. } => {
                let sent = worker.bar.position().max(copied_bytes(planned));
                worker.bar.set_position(sent);
            }
            event => worker.lines.extend(json::line_of_event(event)),
        }
        self.draw();
    }

    /// Records that the process of a migration has ended, and reports how.
    pub(super) fn on_migration_ended(
        &mut self,
        planned: &PlannedMigration,
        exit: Exit,
        was_killed: bool,
    ) {
        self.ended_count += 1;
        match exit {
            Exit::Done => self.moved_bytes += copied_bytes(planned),
            _ => self.planned_bytes -= copied_bytes(planned),
        }
        let domu = &planned.domu;
        // With `--json` this event is the whole report. No bar is drawn, and no line was kept.
        if let Some(events) = self.context.events {
            return events(&Event::End {
                domu: domu.clone(),
                to: planned.to.clone(),
                exit: exit.code(),
            });
        }
        let Some(at) = self.running.iter().position(|w| w.domu == *domu) else {
            return;
        };
        let worker = self.running.remove(at);
        worker.bar.finish_and_clear();
        self.bars.remove(&worker.bar);
        self.print_or_keep_lines(domu, worker.lines, exit);
        if exit == Exit::Done {
            // Forget what an earlier, failed attempt has printed.
            self.failure_lines.retain(|(failed, _)| failed != domu);
        } else if matches!(exit, Exit::Failed | Exit::Undecided) {
            // Do not say "not migrated": it may have arrived all the same, and crashed there.
            self.say(To::Err, &format!("{domu}: failed"));
        } else {
            self.say(To::Err, &format!("{domu}: not migrated"));
        }
        if was_killed {
            let text = msg!(
                "{}: the migration was killed.\n  {}",
                domu,
                Advice::recover(domu)
            );
            let text = self.context.console.language().text(&text);
            self.failure_lines.push((domu.clone(), text));
        }
        self.draw();
    }

    /// Prints the steps and warnings of a worker that has ended, and its standard output if it has
    /// succeeded. The other lines of one that has not succeeded are kept for the summary.
    fn print_or_keep_lines(&mut self, domu: &DomuName, lines: Vec<(To, String)>, exit: Exit) {
        let mut failure = Vec::new();
        for (stream, line) in lines {
            match stream {
                To::Step => self.say(To::Step, &line),
                To::Warning => self.say(To::Warning, &format!("{domu}: {line}")),
                To::Out if exit == Exit::Done => self.say(To::Out, &line),
                _ if exit == Exit::Done => {}
                _ => failure.push((domu.clone(), line)),
            }
        }
        // Keep the lines only if they say something new: several attempts often fail in the same
        // way.
        if !failure.iter().all(|line| self.failure_lines.contains(line)) {
            self.failure_lines.extend(failure);
        }
    }

    /// Removes the bars until the next migration begins.
    pub(super) fn clear_bars(&self) {
        let _ = self.bars.clear();
    }

    fn say(&self, to: To, text: &str) {
        self.bars.suspend(|| self.context.console.say(to, text));
    }

    fn draw(&self) {
        if self.bars.is_hidden() {
            return;
        }
        let count = msg!("{} of {}", self.ended_count, self.planned_count);
        let count = self.context.console.language().text(&count);
        self.total_bar.set_prefix(count);
        let mut sent_bytes = self.moved_bytes;
        for Worker { bar, .. } in &self.running {
            sent_bytes += bar.position().min(bar.length().unwrap_or(0));
        }
        let position = sent_bytes.saturating_mul(TOTAL_BAR_LENGTH) / self.planned_bytes.max(1);
        // The bar never moves back. If more domUs are planned later, it waits for them.
        let position = position.max(self.total_bar.position());
        self.total_bar.set_position(position);
    }
}

fn copied_bytes(planned: &PlannedMigration) -> u64 {
    planned.copied_mib << 20
}
