//! A program that was started: what it prints, when it has ended, and how it is ended.
//!
//! A caller starts a [`ChildProgram`], and then repeats [`wait_for`], [`ChildProgram::read`] and
//! [`ChildProgram::status`] until it has ended. Reading never blocks, so one thread can follow
//! several programs. Only the `xl` that receives a migration is run in another way, by `relay.rs`.

use crate::system::files::FileInFolder;
use crate::system::process::{self, POLL_INTERVAL};
use crate::system::real::{RealSystem, steady_now};
use crate::system::signals::can_read_now;
use crate::system::{Call, CallError, CallResult, Input, Output};
use rustix::buffer::spare_capacity;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Signal};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The most output that is kept, in bytes. A program that prints more is ended, except that
/// `watch.rs` drops the older text of a long one such as `xl migrate`. `drbdsetup` or `xl list` on
/// a large host print some hundred KiB.
pub(crate) const MAX_OUTPUT_BYTES: usize = 16 * 1024 * 1024;

/// The length at which a text without a line end counts as a line.
const LONGEST_LINE: usize = 64 * 1024;

/// How much of the end of each output an error message shows, in bytes.
const TAIL_BYTES: usize = 2048;

/// A program that was started, and what it has printed so far.
pub(crate) struct ChildProgram {
    call: Call,
    started: Instant,
    child: Child,
    /// A pidfd, which becomes readable when the program ends. `None` if none could be opened.
    exit_fd: Option<OwnedFd>,
    pub(crate) out: CapturedOutput,
    /// Standard error, or both outputs if they go to a log.
    pub(crate) err: CapturedOutput,
    log: Option<LogFile>,
}

impl ChildProgram {
    /// Starts a program. Its outputs are read, unless it has the streams of this process.
    pub(crate) fn start(real: &RealSystem, call: &Call) -> Result<ChildProgram, CallError> {
        ChildProgram::start_command(real, call, process::command(real, call)?)
    }

    /// Like [`ChildProgram::start`], with a command that the caller has prepared for the call.
    pub(crate) fn start_command(
        real: &RealSystem,
        call: &Call,
        mut command: Command,
    ) -> Result<ChildProgram, CallError> {
        let mut log = None;
        if let Some(path) = &call.log_file {
            let created = LogFile::create(real, path, &mut command);
            let why = |why| process::not_started(call, &format!("{path}: {why}"));
            log = Some(created.map_err(why)?);
        } else if call
            .confinement
            .as_ref()
            .is_some_and(|it| it.second.is_some())
        {
            command.stderr(Stdio::piped());
        } else if call.stdin != Input::Inherited {
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        }
        let mut child = process::spawn(real, call, &mut command)?;
        Ok(ChildProgram {
            call: call.clone(),
            started: steady_now(),
            exit_fd: process::exit_fd(&child),
            out: CapturedOutput::from_pipe(child.stdout.take().map(OwnedFd::from)),
            err: CapturedOutput::from_pipe(child.stderr.take().map(OwnedFd::from)),
            child,
            log,
        })
    }

    /// The program of an equal call that was started early. Its time limit begins now.
    pub(crate) fn take_early(real: &RealSystem, call: &Call) -> Option<ChildProgram> {
        let mut programs = real.early_programs.lock().ok()?;
        let mut program = programs.extract_if(.., |it| it.call == *call).next()?;
        program.started = steady_now();
        Some(program)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Reads what it has printed, without waiting for more. True: its outputs are closed.
    pub(crate) fn read(&mut self) -> bool {
        if let Some(log) = &mut self.log {
            log.read(&mut self.err.text);
        }
        let is_out_closed = self.out.read();
        let is_err_closed = self.err.read();
        is_out_closed && is_err_closed
    }

    /// How long it may still run. `None`: it has no limit.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        Some(self.call.limit?.saturating_sub(self.started.elapsed()))
    }

    pub(crate) fn has_broken_a_limit(&self) -> bool {
        self.time_left() == Some(Duration::ZERO) || self.has_printed_too_much()
    }

    /// The error of a program that has broken a limit.
    pub(crate) fn limit_error(&self) -> CallError {
        let call = self.call.to_string();
        match self.call.limit {
            Some(limit) if !self.has_printed_too_much() => CallError::TimedOut {
                call,
                limit,
                detail: self.output_tail(),
            },
            _ => CallError::TooMuchOutput {
                call,
                most: MAX_OUTPUT_BYTES,
            },
        }
    }

    fn has_printed_too_much(&self) -> bool {
        self.out.text.len() + self.err.text.len() > MAX_OUTPUT_BYTES
    }

    /// How it has ended, if it has.
    pub(crate) fn status(&mut self) -> Result<Option<ExitStatus>, CallError> {
        process::exit_status(&self.call, &mut self.child)
    }

    /// Reads what is left when it has ended, without waiting long: a child of the program may keep
    /// the pipe open, such as xl's monitor, which runs as long as the domU.
    pub(crate) fn read_rest(&mut self, real: &RealSystem) {
        let until = steady_now() + real.timeouts.late_output;
        while !self.read() && !self.has_printed_too_much() && steady_now() < until {
            let time_left = until.saturating_duration_since(steady_now());
            let outputs = [&self.out.pipe, &self.err.pipe].into_iter().flatten();
            real.signals.wait_for(outputs.map(AsFd::as_fd), time_left);
        }
    }

    /// All that it has printed, after its end.
    pub(crate) fn output(self, status: ExitStatus) -> Output {
        process::output(status, self.out.text, self.err.text)
    }

    /// Reads the rest after its end. It is an error if that makes the output too long.
    pub(crate) fn complete_output(mut self, real: &RealSystem, status: ExitStatus) -> CallResult {
        self.read_rest(real);
        if self.has_printed_too_much() {
            return Err(self.limit_error());
        }
        Ok(self.output(status))
    }

    /// The end of both outputs, for an error message.
    fn output_tail(&self) -> String {
        let tails = [&self.out.text, &self.err.text].map(|text| {
            let tail = &text[text.len().saturating_sub(TAIL_BYTES)..];
            String::from_utf8_lossy(tail).trim().to_string()
        });
        tails.join("\n").trim().to_string()
    }

    /// Sends the program a signal. Its pid cannot belong to another process before its end was
    /// seen.
    pub(crate) fn send_signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        let _ = if self.call.ends_with_children {
            // A child that ignored SIGTERM would get no SIGKILL once the program has ended.
            rustix::process::kill_process_group(pid, Signal::KILL)
        } else {
            rustix::process::kill_process(pid, signal)
        };
    }

    /// Ends it by SIGTERM, or by SIGKILL if that does not help. False: it hangs in the kernel
    /// (state D) and cannot be ended.
    pub(crate) fn terminate(&mut self, real: &RealSystem) -> bool {
        for (signal, time) in [
            (Signal::TERM, real.timeouts.after_sigterm),
            (Signal::KILL, real.timeouts.after_sigkill),
        ] {
            self.send_signal(signal);
            let until = steady_now() + time;
            while steady_now() < until {
                if !matches!(self.status(), Ok(None)) {
                    return true;
                }
                // Wait only for its exit. Its outputs are not read here, so they would end every
                // wait at once.
                let exit = self.exit_fd.iter().map(AsFd::as_fd);
                real.signals.wait_for(exit, POLL_INTERVAL);
            }
        }
        false
    }
}

/// Waits until one of these prints something or ends, a signal arrives, or the time is over.
pub(crate) fn wait_for<'a>(
    real: &'a RealSystem,
    programs: impl Iterator<Item = &'a ChildProgram> + Clone,
    at_most: Duration,
) {
    // Without a pidfd, or without inotify for a log, nothing would end the wait. Then it is short.
    let can_wake_us = |program: &ChildProgram| {
        program.exit_fd.is_some() && program.log.as_ref().is_none_or(|log| log.changes.is_some())
    };
    let at_most = if programs.clone().all(can_wake_us) {
        at_most
    } else {
        at_most.min(POLL_INTERVAL)
    };
    let fds = programs.flat_map(|program| {
        let changes = program.log.as_ref().map(|log| &log.changes);
        let fds = [&program.exit_fd, &program.out.pipe, &program.err.pipe];
        fds.into_iter().chain(changes).flatten().map(AsFd::as_fd)
    });
    real.signals.wait_for(fds, at_most);
}

/// What a program has printed to one of its outputs.
pub(crate) struct CapturedOutput {
    /// The pipe. `None` if it is closed, or the output was no pipe.
    pipe: Option<OwnedFd>,
    pub(crate) text: Vec<u8>,
    /// How much of the text was returned as lines.
    returned: usize,
}

impl CapturedOutput {
    fn from_pipe(pipe: Option<OwnedFd>) -> CapturedOutput {
        CapturedOutput {
            pipe,
            text: Vec::new(),
            returned: 0,
        }
    }

    /// Reads what is there, without waiting. True: the pipe is closed.
    fn read(&mut self) -> bool {
        while let Some(pipe) = &self.pipe {
            // The program may write faster than this reads, so reading also stops at
            // `MAX_OUTPUT_BYTES`.
            if self.text.len() > MAX_OUTPUT_BYTES || !can_read_now(pipe) {
                return false;
            }
            self.text.reserve(64 * 1024);
            match rustix::io::read(pipe, spare_capacity(&mut self.text)) {
                Ok(1..) | Err(Errno::INTR | Errno::AGAIN) => {}
                Ok(0) | Err(_) => self.pipe = None,
            }
        }
        true
    }

    /// Returns the complete lines that are new since the last call, and with `is_ended` also an
    /// unfinished last one. A carriage return ends a line too: xl and ssh show progress that way.
    /// Of the text that was returned, at least the last `kept` bytes stay; the rest may be dropped.
    pub(crate) fn take_new_lines(&mut self, is_ended: bool, kept: usize) -> Vec<String> {
        let is_line_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let new = &self.text[self.returned..];
        let length = match new.iter().rposition(is_line_end) {
            _ if is_ended => new.len(),
            Some(last_line_end) => last_line_end + 1,
            None if new.len() > LONGEST_LINE => new.len(),
            None => 0,
        };
        let lines = new[..length].split_inclusive(is_line_end).map(|line| {
            let line = String::from_utf8_lossy(line);
            line.trim_end_matches(['\n', '\r']).to_string()
        });
        let lines = lines.collect();
        self.returned += length;
        // Old text is not dropped at each call, because that moves all the rest.
        if self.returned > 2 * kept {
            self.text.drain(..self.returned - kept);
            self.returned = kept;
        }
        lines
    }
}

/// The file that a program writes both outputs to, in their order. A pipe would break if this
/// process died.
struct LogFile {
    file: File,
    /// How much was read.
    position: u64,
    /// inotify(7): it can be read when the program has written to the file. `None`: the kernel has
    /// no more watches.
    changes: Option<OwnedFd>,
}

impl LogFile {
    fn create(real: &RealSystem, path: &str, command: &mut Command) -> io::Result<LogFile> {
        let file = FileInFolder::creating_folder(real, Path::new(path))?.recreate()?;
        command.stdout(file.try_clone()?).stderr(file.try_clone()?);
        let watch = || {
            let changes = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).ok()?;
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            inotify::add_watch(&changes, path, WatchFlags::MODIFY).ok()?;
            Some(changes)
        };
        Ok(LogFile {
            changes: watch(),
            file,
            position: 0,
        })
    }

    fn read(&mut self, into: &mut Vec<u8>) {
        let mut buffer = vec![0; 64 * 1024];
        // The inotify events are cleared before the file is read. So a later write makes a new
        // event, and is not missed.
        if let Some(changes) = &self.changes {
            let _ = rustix::io::read(changes, &mut buffer);
        }
        // pread(2), because the program writes at the position that both descriptors share.
        while let Ok(count @ 1..) = self.file.read_at(&mut buffer, self.position) {
            into.extend_from_slice(&buffer[..count]);
            self.position += count as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_with_either_return_and_may_come_in_pieces() {
        let mut printed = CapturedOutput::from_pipe(None);
        let mut add = |text: &[u8], is_ended| {
            printed.text.extend_from_slice(text);
            printed.take_new_lines(is_ended, 10)
        };
        assert_eq!(add(b"one\r\ntw", false), ["one", ""]);
        assert_eq!(add(b"o\n\n 10%\r 20%", false), ["two", "", " 10%"]);
        assert_eq!(add(b"\n", false), [" 20%"]);
        assert_eq!(add(&vec![b'x'; LONGEST_LINE], false).len(), 0);
        assert_eq!(add(b"x", false).len(), 1);
        assert_eq!(add(b"the end", false).len(), 0);
        assert_eq!(add(b"", true), ["the end"]);
        assert_eq!(
            printed.text.len(),
            17,
            "only the end of a long text is kept"
        );
    }
}
