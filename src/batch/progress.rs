//! Shows the progress of a command that migrates several domUs, and keeps what its summary needs.
//!
//! Each migration runs in a process of its own, a *worker*, which prints [`Event`]s as lines of
//! JSON. With `--json` (`context.events` is set) these are passed on. Otherwise they move the
//! progress bars: one for each running migration, and one for the total.

use crate::batch::result::BatchResult;
use crate::core::batch::{BlockedDomu, PlannedMigration};
use crate::core::report::advice::Advice;
use crate::core::report::event::Event;
use crate::core::report::exit::Exit;
use crate::core::report::names::DomuName;
use crate::host::context::Context;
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
    /// The memory of the domUs that have migrated, in MiB.
    moved_mib: u64,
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
    bar: ProgressBar,
    /// What it has printed so far.
    lines: Vec<(To, String)>,
    /// The domU's memory, in bytes.
    memory: u64,
    /// The bytes sent so far. Later rounds of a live migration can take this beyond `memory`.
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
        let total_bar = bars.add(progress_bar::total_bar());
        BatchProgress {
            context,
            planned_count,
            ended_count: 0,
            started_at: context.system.clock(),
            running: vec![],
            moved_mib: 0,
            result: BatchResult::new(not_tried),
            failure_lines: vec![],
            bars,
            total_bar,
        }
    }

    /// Adds the migrations of a further plan to the total.
    pub(super) fn expect_more(&mut self, count: usize) {
        self.planned_count += count;
    }

    pub(super) fn on_migration_begun(&mut self, planned: &PlannedMigration) {
        let (domu, memory) = (planned.domu.clone(), mib_to_bytes(planned.needed_mib));
        let bar = progress_bar::migration_bar(domu.as_str(), memory);
        let (from, to) = (planned.from.clone(), planned.to.clone());
        self.context.emit(Event::Begin { domu, from, to });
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
    pub(super) fn on_worker_line(&mut self, planned: &PlannedMigration, stream: To, line: &str) {
        let event = Event::parse_line(line);
        // Drop the worker's events about its plan, begin and end: this run reports those itself.
        if let Some(
            Event::Plan { .. } | Event::Begin { .. } | Event::End { .. } | Event::Done { .. },
        ) = event
        {
            return;
        }
        // A line that is no event, such as the output of a crash, is wrapped in one.
        let event = event.unwrap_or_else(|| json::line_event(Some(&planned.domu), stream, line));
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
                (worker.sent, worker.memory) = (sent_bytes, memory_bytes);
                self.context
                    .console
                    .report_progress(&worker.domu, sent_bytes, memory_bytes);
            }
            Event::HandedOver { .. } => worker.sent = worker.sent.max(worker.memory),
            event => worker.lines.extend(json::line_of_event(event)),
        }
        self.draw();
    }

    /// Takes note that the process of a migration has ended, and reports how.
    pub(super) fn on_migration_ended(
        &mut self,
        planned: &PlannedMigration,
        exit: Exit,
        was_killed: bool,
    ) {
        self.ended_count += 1;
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
        for worker in &self.running {
            worker.bar.set_length(worker.memory);
            worker.bar.set_position(worker.sent);
        }
        let count = msg!("{} of {}", self.ended_count, self.planned_count);
        let count = self.context.console.language().text(&count);
        self.total_bar.set_prefix(count);
        // The bar never moves back. If more domUs are planned later, it stays where it is until the
        // estimate has caught up.
        let position = self.estimated_position().max(self.total_bar.position());
        self.total_bar.set_position(position);
    }

    /// The share of all memory that has been sent, as a position of the bar for the total. Assumes
    /// that the domUs whose migrations have not begun are as large as the others.
    fn estimated_position(&self) -> u64 {
        let moved_bytes = mib_to_bytes(self.moved_mib);
        let mut sent_bytes = moved_bytes;
        let mut begun_bytes = moved_bytes;
        for worker in &self.running {
            sent_bytes += worker.sent.min(worker.memory);
            begun_bytes += worker.memory;
        }
        // A migration that has failed counts here too, as one of size zero.
        let begun_count = (self.ended_count + self.running.len()).max(1) as u64;
        let total_bytes = (begun_bytes / begun_count * self.planned_count as u64).max(1);
        (sent_bytes.saturating_mul(TOTAL_BAR_LENGTH) / total_bytes).min(TOTAL_BAR_LENGTH)
    }
}

fn mib_to_bytes(mib: u64) -> u64 {
    mib << 20
}
