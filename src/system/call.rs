//! A program to run, with its limits ([`Call`]), and what comes of it: an [`Output`] or a
//! [`CallError`].
//!
//! Most calls need only [`Call::new`]. Some fields apply only to a *watched* program, one that
//! [`System::watch`] runs, such as `xl migrate`. Its *transport* is the child process that carries
//! the memory stream.

use super::System;
use crate::system::text::quoted;
use std::fmt;
use std::ops::Range;
use std::time::Duration;
use thiserror::Error;

/// A program to run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Call {
    /// The program. It is found through PATH, to which the sbin folders are appended.
    pub program: String,
    /// The arguments. No shell sees them.
    pub args: Vec<String>,
    pub stdin: Input,
    /// The program reads data that may be hostile, so it runs without root's rights. Only
    /// [`System::run`] knows this.
    pub confinement: Option<Confinement>,

    // Time limits.
    /// How long it may run.
    pub limit: Option<Duration>,
    /// How long a watched program may make no progress before it is ended gently. Progress is a
    /// line, or 64 KiB through its transport.
    pub silence_limit: Option<Duration>,
    /// How long a watched program may wait for its turn at the target, which receives one domU
    /// after the other. It replaces `silence_limit` until 8 MiB have gone through the transport.
    /// That is more than the buffers hold, so by then the target has begun to read.
    pub queue_limit: Option<Duration>,
    /// Another `silence_limit` for a later phase. At its end, `xl migrate` frees the memory of the
    /// old domain, and prints nothing for a time that grows with that memory.
    pub silence_limit_after: Option<SilenceLimitAfterLine>,

    // If this process is killed, its locks are released while the program may still be at work. To
    // prevent that, a program can keep one lock (`inherited_lock`) or all of them (`is_change`), or
    // it can die too (`dies_with_parent`).
    /// The name of a lock that the program keeps as long as it runs. This process must hold it, or
    /// the program is not started. The children that the program leaves behind keep it too.
    pub inherited_lock: Option<String>,
    /// The program's children do not keep the lock. For `xl create`, whose monitor runs as long as
    /// the domU. This does not apply to a watched program.
    pub hides_lock_from_children: bool,
    /// The program is killed when this process dies. For example, a command that slows a domU must
    /// not take effect after another process has cleaned up. This does not apply to a watched
    /// program.
    pub dies_with_parent: bool,
    /// When the program is ended, so are the processes that it has started.
    pub ends_with_children: bool,
    /// The program changes something, so it keeps the locks of this process as long as it runs: all
    /// but the one which tells that the daemon runs. Otherwise the next holder of a lock could look
    /// at the host before a slow command changes it (a domU can then run twice, as tests/walks
    /// shows).
    pub is_change: bool,

    // Only for a watched program.
    /// Both outputs go to this file, which is created anew (0600), so the program does not get
    /// SIGPIPE if this process dies. [`Output::stderr`] has the text, and [`Output::stdout`] is
    /// empty.
    pub log_file: Option<String>,
    /// A second program that runs beside this one, and is ended with it. For `xl migrate` it is a
    /// `xenstore-watch`, which exits with success when xl asks the guest to suspend. It is no error
    /// if it cannot be started.
    pub companion: Option<Box<Call>>,
    /// For this long after the companion has exited with success, the program gets no signal, and a
    /// stop ends only its transport. The guest is suspending then, and if xl were killed, nothing
    /// would resume it.
    pub grace_after_companion: Duration,
}

/// All that a confined program gets of root's files. Each comes as a socket that speaks NBD.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Confinement {
    /// The file that it can read through its standard input.
    pub source: String,
    pub second: Option<SecondFile>,
}

/// What a confined program has in place of its standard output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecondFile {
    /// A device, and the bytes of it that the program can write.
    Target(String, Range<u64>),
    /// The source again, followed by so many bytes that are not zero.
    PaddedSource(u64),
}

/// Replaces [`Call::silence_limit`] once the program has printed a line with this text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SilenceLimitAfterLine {
    pub line: &'static str,
    pub limit: Duration,
}

/// The standard input of a program.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Input {
    /// `/dev/null`.
    #[default]
    Nothing,
    /// The program inherits stdin, stdout and stderr of this process (`xl migrate-receive`).
    Inherited,
    /// The program reads these bytes.
    Bytes(Vec<u8>),
}

impl Call {
    /// A call with a limit of 30 seconds.
    pub fn new(program: &str, args: impl IntoIterator<Item = impl Into<String>>) -> Call {
        Call {
            program: program.to_string(),
            args: args.into_iter().map(Into::into).collect(),
            limit: Some(Duration::from_secs(30)),
            ..Call::default()
        }
    }

    pub fn with_time_limit(mut self, limit: Duration) -> Call {
        self.limit = Some(limit);
        self
    }

    pub(crate) fn without_time_limit(mut self) -> Call {
        self.limit = None;
        self
    }

    pub(crate) fn with_input(mut self, bytes: Vec<u8>) -> Call {
        self.stdin = Input::Bytes(bytes);
        self
    }

    /// Runs the call, and returns its standard output if it has succeeded.
    pub(crate) fn stdout_on(&self, system: &dyn System) -> Option<String> {
        let output = system.run(self).ok().filter(Output::is_success)?;
        Some(output.stdout)
    }

    /// See [`Call::is_change`].
    pub(crate) fn marked_as_change(mut self) -> Call {
        self.is_change = true;
        self
    }
}

impl fmt::Display for Call {
    /// Formats the command so that it can be pasted into a shell.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.program)?;
        self.args
            .iter()
            .try_for_each(|arg| write!(f, " {}", quoted(arg)))
    }
}

/// More than the pipes and ssh's windows between two programs can hold, in bytes. If more has been
/// sent, the other end has read some of it.
const MAX_BUFFERED_BYTES: u64 = 8 * 1024 * 1024;

/// How long a watched program may make no progress, once `sent` bytes have gone through its
/// transport: its [`Call::queue_limit`] while it may still be waiting for its turn at the target,
/// and otherwise its [`Call::silence_limit`].
pub fn silence_limit_in_force(
    silence_limit: Option<Duration>,
    queue_limit: Option<Duration>,
    sent: u64,
) -> Option<Duration> {
    match queue_limit {
        Some(limit) if sent < MAX_BUFFERED_BYTES => Some(limit),
        _ => silence_limit,
    }
}

/// What has come of a [`Call`].
pub type CallResult = Result<Output, CallError>;

/// How a program ended and what it printed. Bytes that are not UTF-8 are replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Whether the exit code was 0.
    pub fn is_success(&self) -> bool {
        self.status == ExitStatus::Exit(0)
    }

    pub fn code(&self) -> Option<i32> {
        match self.status {
            ExitStatus::Exit(code) => Some(code),
            ExitStatus::Signal(_) => None,
        }
    }
}

/// How a program has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
pub enum ExitStatus {
    #[strum(to_string = "exit {0}")]
    Exit(i32),
    #[strum(to_string = "signal {0}")]
    Signal(i32),
}

impl ExitStatus {
    /// As a shell gives it, for a program that passes on the result of another.
    pub(crate) fn shell_code(&self) -> i32 {
        match self {
            ExitStatus::Exit(code) => *code,
            ExitStatus::Signal(signal) => 128 + signal,
        }
    }
}

/// Why there is no output of a program. Each `call` is the command, to be pasted into a shell.
#[derive(Debug, Error)]
pub enum CallError {
    #[error("{0}: not found on this host")]
    NotFound(String),
    #[error("{call}: could not be started: {why}")]
    NotStarted { call: String, why: String },
    /// The program broke its time limit. `detail` is what it had printed before it was ended.
    #[error("{call}: no answer within {} s, ended", .limit.as_secs())]
    TimedOut {
        call: String,
        limit: Duration,
        detail: String,
    },
    /// The program was ended because it printed more than `most` bytes. A part of an answer must
    /// not be taken for the whole.
    #[error("{call}: more than {} MiB of output, ended", .most / 1024 / 1024)]
    TooMuchOutput { call: String, most: usize },
    /// A file or a device of a [`Confinement`] could not be read or written.
    #[error("{call}: {why}")]
    DiskFailed { call: String, why: String },
    /// The program ran, but the kernel does not tell how it ended.
    #[error("{call}: how it ended cannot be seen: {why}")]
    ExitUnknown { call: String, why: String },
}
