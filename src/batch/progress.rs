//! The progress bars, or the events, while the migrations of a plan run, and how they have ended.

use crate::batch::result::BatchResult;
use crate::core::advice::Advice;
use crate::core::batch::{BlockedDomu, PlannedMigration};
use crate::core::event::Event;
use crate::core::exit::Exit;
use crate::core::names::DomuName;
use crate::host::context::Context;
use crate::migration::json;
use crate::msg;
use crate::system::{To, progress_bar};
use indicatif::{MultiProgress, ProgressBar};
use std::time::Duration;

/// The progress of all migrations of a run.
pub(super) struct BatchProgress<'a> {
    context: Context<'a>,
    /// How many migrations are planned.
    planned_count: usize,
    ended: usize,
    pub started_at: Duration,
    running: Vec<Worker>,
    /// The memory of the domUs that have migrated, in MiB.
    moved_mib: u64,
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
    bar: ProgressBar,
    /// What it has printed so far.
    lines: Vec<(To, String)>,
    /// The domU's memory in bytes, like `sent`.
    memory: u64,
    sent: u64,
}

impl<'a> BatchProgress<'a> {
    pub(super) fn new(
        context: Context<'a>,
        planned_count: usize,
        not_tried: Vec<BlockedDomu>,
    ) -> BatchProgress<'a> {
        let bars = MultiProgress::with_draw_target(context.draw_target());
        // The first bar, so that it stays visible on a terminal with few lines.
        let total = bars.add(progress_bar::total_bar());
        BatchProgress {
            context,
            planned_count,
            ended: 0,
            started_at: context.system.clock(),
            running: vec![],
            moved_mib: 0,
            result: BatchResult::new(not_tried),
            failure_lines: vec![],
            bars,
            total_bar: total,
        }
    }

    pub(crate) fn expect_more(&mut self, count: usize) {
        self.planned_count += count;
    }

    pub(super) fn on_migration_begun(&mut self, planned: &PlannedMigration) {
        let (domu, memory) = (planned.domu.clone(), planned.needed_mib << 20);
        let bar = progress_bar::migration_bar(domu.as_str(), memory);
        if let Some(events) = self.context.events {
            let (from, to) = (planned.from.clone(), planned.to.clone());
            events(&Event::Begin { domu, from, to });
        }
        self.running.push(Worker {
            domu: planned.domu.clone(),
            bar: self.bars.add(bar),
            lines: vec![],
            memory,
            sent: 0,
        });
        self.draw();
    }

    /// Takes a line that the process of a migration has printed. With `--json` it is passed on.
    /// Otherwise it moves the bar, or is kept until the migration ends.
    pub(super) fn on_worker_line(&mut self, planned: &PlannedMigration, to: To, line: &str) {
        let event = Event::parse_line(line);
        // Drop the worker's events about its plan, begin and end: this run reports those itself.
        if let Some(
            Event::Plan { .. } | Event::Begin { .. } | Event::End { .. } | Event::Done { .. },
        ) = event
        {
            return;
        }
        // A line that is no event, such as the output of a crash, is wrapped in one.
        let event = event.unwrap_or_else(|| json::line_event(Some(&planned.domu), to, line));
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
            } => (worker.sent, worker.memory) = (sent_bytes, memory_bytes),
            Event::HandedOver { .. } => worker.sent = worker.sent.max(worker.memory),
            event => worker.lines.extend(json::line_of_event(event)),
        }
        self.draw();
    }

    pub(super) fn ended(&mut self, planned: &PlannedMigration, exit: Exit, was_killed: bool) {
        self.ended += 1;
        let domu = &planned.domu;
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
        let mut failure = Vec::new();
        for (to, line) in worker.lines {
            match to {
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
        if exit == Exit::Done {
            self.moved_mib += planned.needed_mib;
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
        for worker in &self.running {
            worker.bar.set_length(worker.memory);
            worker.bar.set_position(worker.sent);
        }
        let under_way: u64 = self.running.iter().map(|w| w.sent.min(w.memory)).sum();
        let known: u64 =
            (self.moved_mib << 20) + self.running.iter().map(|w| w.memory).sum::<u64>();
        let begun = (self.ended + self.running.len()).max(1) as u64;
        // Assumes that the domUs that have not begun are as large as the others. If more domUs are
        // planned later, the bar stays where it is until the share has caught up.
        let total_bytes = (known / begun * self.planned_count as u64).max(1);
        let share = ((self.moved_mib << 20) + under_way).saturating_mul(1000) / total_bytes;
        let count = msg!("{} of {}", self.ended, self.planned_count);
        let count = self.context.console.language().text(&count);
        self.total_bar.set_prefix(count);
        let position = share.min(1000).max(self.total_bar.position());
        self.total_bar.set_position(position);
    }
}
