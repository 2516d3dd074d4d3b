//! Runs a long program, reports what it prints and sends, and ends it gently.
//!
//! The program is usually `xl migrate`, and its **transport** is the child that carries the memory.
//! xl is ended by ending that child: it then sees the end of the stream, resumes the domU here and
//! says so. SIGTERM to xl itself would leave the domU suspended, so it is sent only when xl has not
//! ended long after its transport. [`KillStep`] has the order of the signals.
//!
//! A **companion** is a second program that runs beside the watched one. For `xl migrate` it is a
//! `xenstore-watch`, which prints its second line and exits with success when the guest is asked to
//! suspend. The caller is told the number of its lines, and its success protects xl for a while.
//!
//! A **tick** is a regular event, at which the bytes through the transport are counted.

use crate::system::real::{RealSystem, Timeouts, steady_now};
use crate::system::running::{self, ChildProgram, MAX_OUTPUT_BYTES};
use crate::system::transport::Transport;
use crate::system::{
    Call, CallError, CallResult, Flow, ProgramEvent, System, silence_limit_in_force,
};
use crate::system::{process, service};
use rustix::process::Signal;
use std::iter;
use std::time::{Duration, Instant};

/// The least bytes through the transport that count as progress. Keepalives and progress messages
/// are not memory.
const MIN_PROGRESS_BYTES: u64 = 64 * 1024;

/// At least so much of the end of each output is kept for the result, in bytes.
const KEPT_OUTPUT_BYTES: usize = MAX_OUTPUT_BYTES / 4;

/// The steps that end a watched program, in their order. Each is taken only if the program has
/// outlasted the one before. Its output is still read meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KillStep {
    TerminateTransport,
    KillTransport,
    TerminateProgram,
    KillProgram,
    GiveUp,
}

/// Implements [`System::watch`]: runs `call` to its end, and passes its lines, its progress and the
/// ticks to `on_event`. It is ended if `on_event` returns [`Flow::Stop`], or if it breaks a limit.
pub(crate) fn watch(
    real: &RealSystem,
    call: &Call,
    on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
) -> CallResult {
    let program = ChildProgram::start(real, call)?;
    let mut companion = call
        .companion
        .as_ref()
        .and_then(|call| CompanionProgram::start(real, call));
    let mut watched = WatchedProgram {
        call,
        transport: Transport::of(program.pid()),
        program,
        on_event,
        has_caller_stopped_it: false,
        started: steady_now(),
        last_progress_at: steady_now(),
        sent_at_last_progress: 0,
        silence_limit: call.silence_limit,
        kill_step: KillStep::TerminateTransport,
        kill_step_due: None,
        grace_until: None,
    };
    let mut next_tick = steady_now() + real.timeouts.tick;
    let mut was_signalled = real.is_stop_requested();
    let status = loop {
        // Report what both programs have printed.
        companion.take_if(|companion| !companion.follow(&mut watched));
        watched.program.read();
        watched.emit_lines(false);
        if let Some(status) = watched.program.status()? {
            break status;
        }
        // SIGINT or SIGTERM to this process causes a tick at once. The caller then decides whether
        // to stop.
        let is_signalled = real.is_stop_requested();
        if steady_now() >= next_tick || is_signalled != was_signalled {
            watched.tick();
            next_tick = steady_now() + real.timeouts.tick;
            was_signalled = is_signalled;
        }
        let kill_step_due = watched.take_kill_step_if_due(real.timeouts)?;

        // Sleep until a program prints or ends, or a tick or a kill step is due.
        let wake_at = kill_step_due.map_or(next_tick, |due| due.min(next_tick));
        let time_left = wake_at.saturating_duration_since(steady_now());
        let others = companion.iter().map(|companion| &companion.program);
        running::wait_for(real, iter::once(&watched.program).chain(others), time_left);
    };
    watched.program.read_rest(real);
    watched.emit_lines(true);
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
    /// `None`: it could not be started. The watched program then runs without it.
    fn start(real: &'a RealSystem, call: &Call) -> Option<CompanionProgram<'a>> {
        let command = service::command_or_bound_helper(real, call).ok()?;
        Some(CompanionProgram {
            real,
            program: ChildProgram::start_command(real, call, command).ok()?,
            lines: 0,
        })
    }

    /// Reports the new lines of the companion, and records its success. Returns false once it has
    /// ended.
    fn follow(&mut self, watched: &mut WatchedProgram<'_>) -> bool {
        // The status comes before the reading, so that no line just before the end is missed.
        let status = self.program.status();
        // The companion's success means that the guest was asked to suspend. If `xl` were killed
        // during the suspend, nothing would resume the guest.
        if matches!(status, Ok(Some(status)) if status.success()) {
            watched.grace_until = Some(steady_now() + watched.call.grace_after_companion);
        }
        self.program.read();
        // Only complete lines count, and their text need not be kept.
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

    // Its progress and its limits.
    started: Instant,
    /// When it last made progress: it printed a line, or sent enough through the transport.
    last_progress_at: Instant,
    /// How many bytes had gone through the transport when they last counted as progress.
    sent_at_last_progress: u64,
    /// How long it may make no progress. A certain line can change that, see
    /// [`Call::silence_limit_after`].
    silence_limit: Option<Duration>,

    // Ending it.
    /// `on_event` has returned [`Flow::Stop`]. That cannot be taken back.
    has_caller_stopped_it: bool,
    /// The step that is taken next.
    kill_step: KillStep,
    /// When that step is due. `None`: ending the program has not begun.
    kill_step_due: Option<Instant>,
    /// The program itself gets no SIGTERM before this time, because the guest is suspending. See
    /// [`Call::grace_after_companion`].
    grace_until: Option<Instant>,
}

impl WatchedProgram<'_> {
    /// Reports the new lines of both outputs. Each counts as progress. After the program's end,
    /// this includes a last line without a line end.
    fn emit_lines(&mut self, has_ended: bool) {
        let ChildProgram { out, err, .. } = &mut self.program;
        let lines = [out, err].map(|printed| printed.take_new_lines(has_ended, KEPT_OUTPUT_BYTES));
        for line in lines.iter().flatten().filter(|line| !line.is_empty()) {
            self.last_progress_at = steady_now();
            if let Some(after) = self.call.silence_limit_after
                && line.contains(after.line)
            {
                self.silence_limit = Some(after.limit);
            }
            self.emit(ProgramEvent::Line(line));
        }
    }

    /// Reports the bytes that have gone through the transport, and then the tick itself.
    fn tick(&mut self) {
        self.transport.find_process();
        if let Some(sent) = self.transport.bytes_read() {
            if is_progress(sent, self.sent_at_last_progress) {
                self.last_progress_at = steady_now();
                self.sent_at_last_progress = sent;
            }
            self.emit(ProgramEvent::BytesSent(sent));
        }
        self.emit(ProgramEvent::Tick);
    }

    fn emit(&mut self, event: ProgramEvent<'_>) {
        if (self.on_event)(event) == Flow::Stop {
            self.has_caller_stopped_it = true;
        }
    }

    /// Takes the next [`KillStep`] if it is due. The first is due when the caller stops the
    /// program, or that breaks a limit. Returns when to call this again; `None` without a limit.
    fn take_kill_step_if_due(&mut self, timeouts: Timeouts) -> Result<Option<Instant>, CallError> {
        let due = match self.kill_step_due {
            None if self.has_caller_stopped_it => Some(steady_now()),
            None => self.deadline(),
            Some(due) => Some(due),
        };
        if due.is_none_or(|due| steady_now() < due) {
            return Ok(due);
        }
        // Without a transport, its steps are skipped.
        if self.kill_step == KillStep::TerminateTransport {
            self.transport.find_process();
            if !self.transport.was_found() {
                self.kill_step = KillStep::TerminateProgram;
            }
        }
        // While the guest is suspending, the step against the program itself is put off.
        if self.kill_step == KillStep::TerminateProgram
            && self.grace_until.is_some_and(|until| steady_now() < until)
        {
            self.kill_step_due = self.grace_until;
            return Ok(self.kill_step_due);
        }
        let wait = self.take_kill_step(timeouts)?;
        self.kill_step_due = Some(steady_now() + wait);
        Ok(self.kill_step_due)
    }

    /// Sends the signal of the current step, and returns how long to wait before the next one.
    fn take_kill_step(&mut self, timeouts: Timeouts) -> Result<Duration, CallError> {
        // The two steps against the transport share the time that xl gets to resume the domU.
        let (next_step, wait) = match self.kill_step {
            KillStep::TerminateTransport => {
                self.transport.send_signal(Signal::TERM);
                (KillStep::KillTransport, timeouts.resume / 2)
            }
            KillStep::KillTransport => {
                self.transport.send_signal(Signal::KILL);
                (KillStep::TerminateProgram, timeouts.resume / 2)
            }
            KillStep::TerminateProgram => {
                self.program.send_signal(Signal::TERM);
                (KillStep::KillProgram, timeouts.watched_after_sigterm)
            }
            KillStep::KillProgram => {
                self.program.send_signal(Signal::KILL);
                (KillStep::GiveUp, timeouts.after_sigkill)
            }
            KillStep::GiveUp => return Err(process::unkillable_error(self.call)),
        };
        self.kill_step = next_step;
        Ok(wait)
    }

    /// When it breaks one of its limits, if nothing happens until then.
    fn deadline(&self) -> Option<Instant> {
        let call = self.call;
        let (progress_at, sent) = (self.last_progress_at, self.sent_at_last_progress);
        // The target receives one domU after the other. While so little was sent that this one may
        // still wait for its turn, `queue_limit` replaces the limit of silence.
        let silence_limit = silence_limit_in_force(self.silence_limit, call.queue_limit, sent);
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
