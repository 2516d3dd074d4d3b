//! Runs a long program, reports what it prints and sends, and ends it gently.
//!
//! `xl migrate` is ended by ending its transport: xl then sees the end of the stream, resumes the
//! domU here and says so. SIGTERM to xl itself would leave the domU suspended, so it is sent only
//! when xl has not ended long after its transport.
//!
//! A **companion** is a second program that runs beside the watched one, and whose lines are only
//! counted. For `xl migrate` it is a `xenstore-watch`, which shows when the guest is asked to
//! suspend. A **tick** is a regular event, at which the bytes through the transport are counted.

use crate::system::process;
use crate::system::real::{RealSystem, Timeouts, now};
use crate::system::running::{self, ChildProgram, MAX_OUTPUT_BYTES};
use crate::system::service;
use crate::system::transport::Transport;
use crate::system::{Call, CallError, Flow, Output, ProgramEvent, System, limit_of_silence};
use rustix::process::Signal;
use std::iter;
use std::time::{Duration, Instant};

/// The least bytes through the transport that count as progress. Keepalives and progress messages
/// are not memory.
const MIN_PROGRESS_BYTES: u64 = 64 * 1024;

/// At least so much of the end of each output is kept for the result, in bytes.
const KEPT_OUTPUT_BYTES: usize = MAX_OUTPUT_BYTES / 4;

/// How many of the steps that end a program signal its transport. The later ones signal the program
/// itself.
const TRANSPORT_KILL_STEPS: usize = 2;

/// Implements [`System::watch`]: runs `call` to its end, and passes its lines, its progress and the
/// ticks to `on_event`. It is ended if `on_event` returns [`Flow::Stop`], or if it breaks a limit.
pub(crate) fn watch(
    real: &RealSystem,
    call: &Call,
    on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
) -> Result<Output, CallError> {
    let program = ChildProgram::start(real, call, process::command(real, call)?)?;
    let mut companion = call
        .companion
        .as_ref()
        .and_then(|call| CompanionProgram::start(real, call));
    let mut watched = WatchedProgram {
        call,
        transport: Transport::of(program.pid()),
        program,
        on_event,
        flow: Flow::Continue,
        started: now(),
        last_progress_at: now(),
        sent_at_last_progress: 0,
        silence_limit: call.silence_limit,
        kill_steps_taken: 0,
        next_kill_step: None,
        grace_until: None,
    };
    let mut next_tick = now() + real.timeouts.tick;
    let mut was_stopping = real.is_stop_requested();
    let status = loop {
        if let Some(started) = &mut companion {
            let is_running = started.follow(&mut watched);
            if !is_running {
                companion = None;
            }
        }
        watched.program.read();
        watched.emit_complete_lines();
        if let Some(status) = watched.program.status()? {
            break status;
        }
        // SIGINT or SIGTERM causes a tick at once. The caller then decides whether to stop.
        let stopping = real.is_stop_requested();
        if now() >= next_tick || stopping != was_stopping {
            watched.tick();
            next_tick = now() + real.timeouts.tick;
            was_stopping = stopping;
        }
        let next_step = watched.end_if_due(real.timeouts)?;
        let next = next_step.map_or(next_tick, |step| step.min(next_tick));
        let time_left = next.saturating_duration_since(now());
        let others = companion.iter().map(|companion| &companion.program);
        running::wait_for(real, iter::once(&watched.program).chain(others), time_left);
    };
    watched.program.read_rest(real);
    watched.emit_remaining_lines();
    Ok(watched.program.output(status))
}

/// The program of [`Call::companion`], which is ended when this is dropped.
struct CompanionProgram<'a> {
    real: &'a RealSystem,
    program: ChildProgram,
    /// How many lines it has printed.
    lines: usize,
}

impl<'a> CompanionProgram<'a> {
    fn start(real: &'a RealSystem, call: &Call) -> Option<CompanionProgram<'a>> {
        let command = if call.dies_with_parent {
            service::helper_command(real, &service::parent_bound_call(call))
        } else {
            process::command(real, call)
        };
        Some(CompanionProgram {
            real,
            program: ChildProgram::start(real, call, command.ok()?).ok()?,
            lines: 0,
        })
    }

    /// Reports what this program has printed. Returns false once it has ended.
    fn follow(&mut self, watched: &mut WatchedProgram<'_>) -> bool {
        // The status comes before the reading, so that no line just before the end is missed.
        let status = self.program.status();
        // Its success means that the guest was asked to suspend. If `xl` were killed during the
        // suspend, nothing would resume the guest.
        if matches!(status, Ok(Some(status)) if status.success()) {
            watched.grace_until = Some(now() + watched.call.grace_after_companion);
        }
        self.program.read();
        let (with_unfinished_line, kept_bytes) = (false, 0);
        let out = &mut self.program.out;
        for _ in out.take_new_lines(with_unfinished_line, kept_bytes) {
            self.lines += 1;
            watched.emit(ProgramEvent::CompanionLines(self.lines));
        }
        matches!(status, Ok(None))
    }
}

impl Drop for CompanionProgram<'_> {
    fn drop(&mut self) {
        if matches!(self.program.status(), Ok(None)) {
            self.program.terminate(self.real);
        }
    }
}

/// A watched program, with its progress and its limits.
struct WatchedProgram<'a> {
    call: &'a Call,
    program: ChildProgram,
    transport: Transport,
    on_event: &'a mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    /// Whether the caller has asked to stop the program. That cannot be taken back.
    flow: Flow,
    started: Instant,
    /// When it last made progress: it printed a line, or sent enough through the transport.
    last_progress_at: Instant,
    /// How many bytes had gone through the transport when they last counted as progress.
    sent_at_last_progress: u64,
    /// How long it may make no progress. A certain line can change that, see
    /// [`Call::silence_limit_after`].
    silence_limit: Option<Duration>,
    /// How many steps were taken to end it: SIGTERM and SIGKILL to its transport, then to the
    /// program itself. Its output is still read meanwhile.
    kill_steps_taken: usize,
    /// When the next step is due, once the first was taken.
    next_kill_step: Option<Instant>,
    /// Until then only the transport is signalled, because the companion has just succeeded. See
    /// [`Call::grace_after_companion`].
    grace_until: Option<Instant>,
}

impl WatchedProgram<'_> {
    fn emit_complete_lines(&mut self) {
        let has_ended = false;
        self.emit_lines(has_ended);
    }

    /// After the program's end, this also reports a last line without a line end.
    fn emit_remaining_lines(&mut self) {
        let has_ended = true;
        self.emit_lines(has_ended);
    }

    fn emit_lines(&mut self, has_ended: bool) {
        let ChildProgram { out, err, .. } = &mut self.program;
        let lines = [out, err].map(|printed| printed.take_new_lines(has_ended, KEPT_OUTPUT_BYTES));
        for line in lines.iter().flatten().filter(|line| !line.is_empty()) {
            self.last_progress_at = now();
            if let Some(after) = self.call.silence_limit_after
                && line.contains(after.line)
            {
                self.silence_limit = Some(after.limit);
            }
            self.emit(ProgramEvent::Line(line));
        }
    }

    fn tick(&mut self) {
        self.transport.find_process();
        if let Some(sent) = self.transport.bytes_read() {
            if is_progress(sent, self.sent_at_last_progress) {
                self.last_progress_at = now();
                self.sent_at_last_progress = sent;
            }
            self.emit(ProgramEvent::BytesSent(sent));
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
        let due = match self.next_kill_step {
            None if self.flow == Flow::Stop => Some(now()),
            None => self.deadline(),
            Some(next_step) => Some(next_step),
        };
        if due.is_none_or(|due| now() < due) {
            return Ok(due);
        }
        // Without a transport, its steps are skipped.
        if self.kill_steps_taken == 0 {
            self.transport.find_process();
            if !self.transport.was_found() {
                self.kill_steps_taken = TRANSPORT_KILL_STEPS;
            }
        }
        let is_programs_turn = self.kill_steps_taken == TRANSPORT_KILL_STEPS;
        if is_programs_turn && self.grace_until.is_some_and(|until| now() < until) {
            self.next_kill_step = self.grace_until;
            return Ok(self.next_kill_step);
        }
        // The signal of each step, and how long to wait after it.
        let steps = [
            (Signal::TERM, timeouts.resume / 2),
            (Signal::KILL, timeouts.resume / 2),
            (Signal::TERM, timeouts.watched_after_sigterm),
            (Signal::KILL, timeouts.after_sigkill),
        ];
        let Some((signal, time)) = steps.get(self.kill_steps_taken) else {
            return Err(process::unkillable_error(self.call));
        };
        if self.kill_steps_taken < TRANSPORT_KILL_STEPS {
            self.transport.send_signal(*signal);
        } else {
            self.program.send_signal(*signal);
        }
        self.kill_steps_taken += 1;
        self.next_kill_step = Some(now() + *time);
        Ok(self.next_kill_step)
    }

    /// When it breaks one of its limits, if nothing happens until then.
    fn deadline(&self) -> Option<Instant> {
        let call = self.call;
        let (progress_at, sent) = (self.last_progress_at, self.sent_at_last_progress);
        // Until the target has begun to read, the limit for waiting in its queue applies instead.
        let silence_limit = limit_of_silence(self.silence_limit, call.queue_limit, sent);
        let total_deadline = call.limit.and_then(|limit| self.started.checked_add(limit));
        let silence_deadline = silence_limit.and_then(|limit| progress_at.checked_add(limit));
        total_deadline.into_iter().chain(silence_deadline).min()
    }
}

fn is_progress(sent: u64, last: u64) -> bool {
    sent >= last.saturating_add(MIN_PROGRESS_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_memory_is_progress_through_the_transport() {
        let mut last = 0;
        for (sent, progress) in [
            (MIN_PROGRESS_BYTES - 1, false),
            (MIN_PROGRESS_BYTES, true),
            // Keepalives add up, but slowly.
            (MIN_PROGRESS_BYTES + 1, false),
            (2 * MIN_PROGRESS_BYTES - 1, false),
            (2 * MIN_PROGRESS_BYTES, true),
        ] {
            assert_eq!(is_progress(sent, last), progress, "{sent}");
            if progress {
                last = sent;
            }
        }
    }
}
