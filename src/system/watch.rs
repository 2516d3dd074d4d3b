//! Runs a long program, reports what it prints and sends, and ends it gently.
//!
//! `xl migrate` is ended by ending its transport: xl then sees the end of the stream, resumes the
//! domU here and says so. SIGTERM to xl itself would leave the domU suspended, so it is sent only
//! when xl has not ended long after its transport.

use crate::system::process;
use crate::system::real::{RealSystem, Timeouts, now};
use crate::system::running::{self, MOST_OUTPUT, Running};
use crate::system::service;
use crate::system::transport::Transport;
use crate::system::{Call, CallError, Flow, Output, ProgramEvent, System, limit_of_silence};
use rustix::process::Signal;
use std::iter;
use std::time::{Duration, Instant};

/// The least bytes through the transport that count as progress. Keepalives and progress messages
/// are not memory.
const LEAST_PROGRESS: u64 = 64 * 1024;

/// See [`System::watch`].
pub(crate) fn watch(
    real: &RealSystem,
    call: &Call,
    on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
) -> Result<Output, CallError> {
    let program = Running::start(real, call, process::command(real, call)?)?;
    let mut beside = call
        .beside
        .as_ref()
        .and_then(|call| Beside::start(real, call));
    let mut watched = Watched {
        call,
        transport: Transport::of(program.pid()),
        program,
        on_event,
        flow: Flow::On,
        started: now(),
        last_progress: (now(), 0),
        quiet_limit: call.quiet_limit,
        steps: 0,
        next_step: None,
        spared_until: None,
    };
    let mut next_tick = now() + real.timeouts.tick;
    let mut was_stopping = real.stopping();
    let status = loop {
        // Reports what the other program has printed, and drops it once it has ended.
        beside.take_if(|beside| !beside.follow(&mut watched));
        watched.program.read();
        watched.emit_lines(false);
        if let Some(status) = watched.program.status()? {
            break status;
        }
        let stopping = real.stopping();
        if now() >= next_tick || stopping != was_stopping {
            watched.tick();
            next_tick = now() + real.timeouts.tick;
            was_stopping = stopping;
        }
        let next_step = watched.end_if_due(real.timeouts)?;
        let next = next_step.map_or(next_tick, |step| step.min(next_tick));
        let left = next.saturating_duration_since(now());
        let others = beside.iter().map(|beside| &beside.program);
        running::wait_for(real, iter::once(&watched.program).chain(others), left);
    };
    watched.program.read_rest(real);
    watched.emit_lines(true);
    Ok(watched.program.output(status))
}

/// The program of [`Call::beside`], which is ended when this is dropped.
struct Beside<'a> {
    real: &'a RealSystem,
    program: Running,
    lines: usize,
}

impl<'a> Beside<'a> {
    fn start(real: &'a RealSystem, call: &Call) -> Option<Beside<'a>> {
        let command = if call.dies_with_us {
            service::helper_command(real, &service::bound(call))
        } else {
            process::command(real, call)
        };
        Some(Beside {
            real,
            program: Running::start(real, call, command.ok()?).ok()?,
            lines: 0,
        })
    }

    /// Reports what this program has printed. Returns false once it has ended.
    fn follow(&mut self, watched: &mut Watched<'_>) -> bool {
        let status = self.program.status();
        if matches!(status, Ok(Some(status)) if status.success()) {
            watched.spared_until = Some(now() + watched.call.spared_after_beside);
        }
        self.program.read();
        for _ in self.program.out.lines(false, 0) {
            self.lines += 1;
            watched.emit(ProgramEvent::LinesBeside(self.lines));
        }
        matches!(status, Ok(None))
    }
}

impl Drop for Beside<'_> {
    fn drop(&mut self) {
        if matches!(self.program.status(), Ok(None)) {
            self.program.end(self.real);
        }
    }
}

/// A watched program, with its progress and its limits.
struct Watched<'a> {
    call: &'a Call,
    program: Running,
    transport: Transport,
    on_event: &'a mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    /// Whether the caller has asked to stop the program. That cannot be taken back.
    flow: Flow,
    started: Instant,
    /// When it last made progress, and how much had gone through the transport then.
    last_progress: (Instant, u64),
    quiet_limit: Option<Duration>,
    /// How many steps were taken to end it: SIGTERM and SIGKILL to its transport, then to the
    /// program itself. Its output is still read meanwhile.
    steps: usize,
    /// When the next step is due, once the first was taken.
    next_step: Option<Instant>,
    /// See [`Call::spared_after_beside`].
    spared_until: Option<Instant>,
}

impl Watched<'_> {
    fn emit_lines(&mut self, has_ended: bool) {
        let Running { out, err, .. } = &mut self.program;
        let lines = [out, err].map(|printed| printed.lines(has_ended, MOST_OUTPUT / 4));
        for line in lines.iter().flatten().filter(|line| !line.is_empty()) {
            self.last_progress.0 = now();
            if let Some(after) = self
                .call
                .quiet_after
                .filter(|quiet| line.contains(quiet.line))
            {
                self.quiet_limit = Some(after.limit);
            }
            self.emit(ProgramEvent::Line(line));
        }
    }

    fn tick(&mut self) {
        self.transport.inspect();
        if let Some(sent) = self.transport.sent() {
            if is_progress(sent, self.last_progress.1) {
                self.last_progress = (now(), sent);
            }
            self.emit(ProgramEvent::Sent(sent));
        }
        self.emit(ProgramEvent::Tick);
    }

    fn emit(&mut self, event: ProgramEvent<'_>) {
        if (self.on_event)(event) == Flow::Stop {
            self.flow = Flow::Stop;
        }
    }

    /// Takes the next step to end the program if it is due: the first one when the caller stops it
    /// or it breaks one of its limits. Returns when the next one is due.
    fn end_if_due(&mut self, timeouts: Timeouts) -> Result<Option<Instant>, CallError> {
        let due = match self.next_step {
            None if self.flow == Flow::Stop => Some(now()),
            None => self.deadline(),
            step => step,
        };
        if due.is_none_or(|due| now() < due) {
            return Ok(due);
        }
        // Steps 0 and 1 signal the transport, and steps 2 and 3 the program. Without a transport,
        // the first two are skipped.
        if self.steps == 0 {
            self.transport.inspect();
            if !self.transport.was_seen() {
                self.steps = 2;
            }
        }
        if self.steps == 2 && self.spared_until.is_some_and(|until| now() < until) {
            self.next_step = self.spared_until;
            return Ok(self.next_step);
        }
        let steps = [
            (Signal::TERM, timeouts.resume / 2),
            (Signal::KILL, timeouts.resume / 2),
            (Signal::TERM, timeouts.watched_term),
            (Signal::KILL, timeouts.kill),
        ];
        let Some((signal, time)) = steps.get(self.steps) else {
            return Err(process::not_ended(self.call));
        };
        match self.steps {
            0 | 1 => self.transport.send(*signal),
            _ => self.program.send(*signal),
        }
        self.steps += 1;
        self.next_step = Some(now() + *time);
        Ok(self.next_step)
    }

    /// When it breaks one of its limits, if nothing happens until then.
    fn deadline(&self) -> Option<Instant> {
        let (call, (last, sent)) = (self.call, self.last_progress);
        let quiet = limit_of_silence(self.quiet_limit, call.turn_limit, sent);
        let limits = [(call.limit, self.started), (quiet, last)].into_iter();
        let limits = limits.filter_map(|(limit, since)| since.checked_add(limit?));
        limits.min()
    }
}

fn is_progress(sent: u64, last: u64) -> bool {
    sent >= last.saturating_add(LEAST_PROGRESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_memory_is_progress_through_the_transport() {
        let mut last = 0;
        for (sent, progress) in [
            (LEAST_PROGRESS - 1, false),
            (LEAST_PROGRESS, true),
            // Keepalives add up, but slowly.
            (LEAST_PROGRESS + 1, false),
            (2 * LEAST_PROGRESS - 1, false),
            (2 * LEAST_PROGRESS, true),
        ] {
            assert_eq!(is_progress(sent, last), progress, "{sent}");
            if progress {
                last = sent;
            }
        }
    }
}
