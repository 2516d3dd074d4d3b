//! Everything that the program sees and does outside of itself: programs, files, locks, signals,
//! the clock, random numbers and the console.
//!
//! All of it goes through the trait [`System`]. [`real`] is the machine itself; tests use a
//! simulated one. Imports only `messages` and `core`.
//!
//! After the trait come the types of its methods. The central ones are [`Call`], a program to run
//! with its limits, and its result, an [`Output`] or a [`CallError`]. The default methods of the
//! trait are for simulated systems.
//!
//! Three methods serve a live migration. On the source, [`System::watch`] runs `xl migrate`, and
//! [`System::send_stream`] carries its memory stream to ssh. On the target, [`System::relay`] feeds
//! that stream to the receiving `xl`. The *transport* of a watched program is the child process
//! that its bytes go through, such as the ssh of `xl migrate`.

mod background;
pub(crate) mod console;
#[cfg(test)]
pub(crate) mod fake;
pub(crate) mod files;
pub(crate) mod lock;
pub(crate) mod process;
pub(crate) mod progress_bar;
pub mod real;
pub(crate) mod relay;
pub(crate) mod running;
pub(crate) mod service;
pub(crate) mod signals;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod transport;
pub(crate) mod wait;
pub(crate) mod watch;
mod wire;
pub(crate) mod workers;
mod xenstore;

pub use crate::core::lock_holder::{LockHolder, LockHolderState};
use crate::core::pause::{MemoryCopyEvent, StreamControl};
use crate::core::wire::frames::Packing;
use crate::core::wire::options::WireOptions;
pub use console::{Console, To};
use std::fmt;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};
use thiserror::Error;

/// How long a receiver waits for a sender that has lost its power or its link. TCP alone would take
/// two hours. A sender that lives gives up after two minutes without progress.
pub const SENDER_SILENCE_LIMIT: Duration = Duration::from_secs(180);

/// A Dom0, as this program sees and changes it.
///
/// Paths are absolute (`/etc/xen/…`); a system may put a root folder in front of them.
pub trait System {
    /// Runs a program found through PATH, and waits until it ends or breaks its limit.
    fn run(&self, call: &Call) -> Result<Output, CallError>;

    /// Sets a time of [`System::clock`] at which [`System::run`] ends any program that still runs.
    /// This is for a process that would itself be killed if it answered too late.
    fn set_program_deadline(&self, deadline: Duration) {
        let _ = deadline;
    }

    /// Runs programs in parallel, at most `max_parallel` at a time. The answers are in the order of
    /// the calls.
    ///
    /// A simulated system runs one after the other, which is only slower.
    fn run_all(&self, calls: &[Call], max_parallel: usize) -> Vec<Result<Output, CallError>> {
        let _ = max_parallel;
        calls.iter().map(|call| self.run(call)).collect()
    }

    /// Runs a program while `work` goes on, and returns when both have ended.
    ///
    /// A simulated system does the work first, which is only slower.
    fn run_beside(&self, call: &Call, work: &mut dyn FnMut()) -> Result<Output, CallError> {
        work();
        self.run(call)
    }

    /// Starts a program that changes nothing, and does not wait for it. It is killed when it breaks
    /// its limit, or when its answer is no longer wanted.
    fn start_in_background(&self, call: &Call) -> Box<dyn Background + '_> {
        Box::new(Some(self.run(call)))
    }

    /// Runs a long program, and reports what it does while it runs.
    ///
    /// If `on_event` answers [`Flow::Stop`], or the call reaches a limit, the program is ended
    /// gently. For `xl migrate` that means ending its transport, so that xl itself resumes the domU
    /// here. A program without a transport gets SIGTERM. The output is returned in each case; the
    /// only error is a program that cannot be ended at all.
    ///
    /// SIGINT and SIGTERM to this process do not end the program. They cause a
    /// [`ProgramEvent::Tick`] at once, and the caller decides whether it is safe to stop: `xl
    /// migrate` must go on once the target has said that it is ready.
    fn watch(
        &self,
        call: &Call,
        on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Result<Output, CallError>;

    /// Runs a receiving `xl` between the standard streams of this process: the memory stream goes
    /// to it, and its answers go back. Its messages go to standard error.
    ///
    /// The stream waits at each [`StreamStage`] until `gate` has answered. [`Flow::Stop`] closes
    /// both streams of xl, and so does the end of the memory stream: xl then destroys its domain of
    /// the domU. Answers that the sender no longer reads are discarded, because an xl that cannot
    /// write its report leaves the domain behind (`xl_migrate.c`, `migrate_receive`). The stream
    /// also ends when the sender has been silent for [`SENDER_SILENCE_LIMIT`].
    fn relay(
        &self,
        call: &Call,
        gate: &mut dyn FnMut(StreamStage) -> Flow,
    ) -> Result<Output, CallError>;

    /// Like [`System::relay`], for a stream in frames ([`crate::core::wire`]). It ends before a bad
    /// frame, which [`Output::stderr`] names.
    ///
    /// A simulated system carries no bytes, so frames make no difference to it.
    fn relay_frames(
        &self,
        call: &Call,
        gate: &mut dyn FnMut(StreamStage) -> Flow,
    ) -> Result<Output, CallError> {
        self.relay(call, gate)
    }

    /// Runs ssh between the standard streams of this process, which are those of a sending `xl`.
    /// The memory stream goes to ssh in frames, unless the options forbid compression, and within
    /// their limit. Its totals go to standard error. SIGINT and SIGTERM end ssh. `strongest` is the
    /// strongest compression that the target can unpack.
    fn send_stream(
        &self,
        ssh: &Call,
        options: WireOptions,
        strongest: Packing,
        follower: StreamFollower<'_>,
    ) -> Result<Output, CallError> {
        let _ = (options, strongest, follower);
        self.run(ssh)
    }

    /// The path by which another program can start this one.
    fn own_executable(&self) -> String {
        "xen-drbd".to_string()
    }

    /// Reads keys of xenstore without starting a program. `None`: that has failed.
    fn read_xenstore(&self, _keys: &[String]) -> Option<Vec<String>> {
        None
    }

    /// Writes keys of xenstore without starting a program, all or none. False: that has failed.
    fn write_xenstore(&self, _pairs: &[[String; 2]]) -> bool {
        false
    }

    /// Whether the processor has instructions for AES-GCM.
    fn has_aes(&self) -> bool {
        true
    }

    /// The wall clock, for the state file and for people.
    fn now(&self) -> SystemTime;

    /// A clock that never goes back, for limits.
    fn clock(&self) -> Duration;

    /// Waits until the time is over, or SIGINT or SIGTERM arrives.
    fn sleep(&self, time: Duration) -> SleepEnd;

    /// Waits even if a signal arrives. For waits within an action, which must not be left half
    /// done.
    fn sleep_uninterrupted(&self, time: Duration) {
        let _: SleepEnd = self.sleep(time);
    }

    /// A random number from 0 to `below` - 1.
    fn random_below(&self, below: u64) -> u64;

    /// The path as another program must be told it: with the root folder in front, if there is one.
    fn real_path(&self, path: &str) -> String {
        path.to_string()
    }

    /// Reads a regular file of at most 8 MiB. Symbolic links are followed. The errors of this and
    /// of [`System::list`] and [`System::replace`] do not name the path.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads standard input to its end. More than `limit` bytes are an error.
    fn read_input(&self, limit: usize) -> io::Result<Vec<u8>> {
        let _ = limit;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The mode and owner of a file. Symbolic links are followed.
    fn access(&self, path: &Path) -> io::Result<FileAccess> {
        let _ = path;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The path without symbolic links, `.` and `..`.
    fn resolve(&self, path: &Path) -> io::Result<String> {
        self.access(path)?;
        Ok(path.to_string_lossy().into_owned())
    }

    /// Reads some bytes of a block device or a regular file.
    fn read_part(&self, path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let _ = (path, offset, length);
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The names of everything in a folder, sorted.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;

    /// Replaces a file atomically: the text is written to a new file and synced, the new file is
    /// renamed, and the folder is synced. The mode is that of the old file, or 0600. A missing
    /// folder is created only below `/run` and `/var`. Symbolic links and other special files are
    /// not replaced.
    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()>;

    /// Removes a regular file. It is no error if there is none.
    fn remove(&self, path: &Path) -> io::Result<()> {
        let _ = path;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Takes a lock without waiting for its holder. `purpose` (one line) is shown to others that
    /// try to take it.
    fn lock(&self, name: &str, purpose: &str) -> Result<Box<dyn LockGuard>, LockError>;

    /// Which process holds a lock. A lock file that cannot be read counts as held.
    fn lock_holder(&self, name: &str) -> Option<LockHolder>;

    /// Whether SIGINT or SIGTERM was received.
    fn is_stop_requested(&self) -> bool;

    /// Whether SIGHUP was received since the last call.
    fn take_reload_request(&self) -> bool;

    /// Waits until the time `until` of [`System::clock`], or until SIGINT, SIGTERM or SIGHUP.
    ///
    /// `call` is a program that runs meanwhile and never ends by itself, such as `drbdsetup
    /// events2`. `on_line` gets each of its lines, and can end the wait with [`Flow::Stop`]. The
    /// program is ended with the wait, and it is an error if it ends earlier.
    fn wait(
        &self,
        call: Option<&Call>,
        until: Duration,
        on_line: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError>;

    /// Starts this program once more in the background, with these arguments (`argv[0]` first). It
    /// has no terminal, and outlives this process.
    fn spawn_daemon(&self, argv: &[String]) -> io::Result<()>;

    /// Runs this program in several processes at once, and returns when all have ended.
    ///
    /// At [`WorkerEvent::SlotFree`], `handler` returns the arguments of the next worker (`argv[0]`
    /// first), or `None` if no other can start now; it is asked again when a worker has ended. Its
    /// answer to other events is ignored.
    ///
    /// The workers are sent SIGTERM when this process gets SIGINT or SIGTERM. They go on if it is
    /// killed.
    fn run_workers(&self, handler: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>);

    /// Sends a signal to the holder of a lock. False: the lock is not held.
    fn signal_lock_holder(&self, lock: &str, what: LockSignal) -> io::Result<bool>;

    /// Tells the service manager the state of this service (`READY=1`, sd_notify(3)), if there is
    /// one.
    fn notify_service_manager(&self, state: &str);

    /// Writes a line to the system's log, for decisions that must be found later.
    fn log(&self, line: &str);
}

/// The mode and owner of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileAccess {
    /// The permission bits, `0o600`.
    pub mode: u32,
    /// The owner is neither root nor the user of this process.
    pub has_foreign_owner: bool,
}

/// A program of [`System::start_in_background`].
pub trait Background {
    /// The program's result. `None` while it runs, and after the answer has been given.
    fn try_result(&mut self) -> Option<Result<Output, CallError>>;
}

/// A program that has ended already.
impl Background for Option<Result<Output, CallError>> {
    fn try_result(&mut self) -> Option<Result<Output, CallError>> {
        self.take()
    }
}

/// Holds a lock until it is dropped.
pub trait LockGuard {}

/// Why a lock could not be taken.
#[derive(Debug, Error)]
pub enum LockError {
    #[error("held by {0}")]
    Held(LockHolder),
    /// The lock file could not be created or opened.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Why a sleep has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SleepEnd {
    /// The time is over.
    Elapsed,
    /// SIGINT or SIGTERM was received.
    Interrupted,
}

/// More than the pipes and ssh's windows between two programs can hold, in bytes. If more has been
/// sent, the other end has read some of it.
const MAX_BUFFERED_BYTES: u64 = 8 * 1024 * 1024;

/// How long a call may make no progress, after `sent` bytes. The limits are its
/// [`Call::silence_limit`] and its [`Call::queue_limit`].
pub fn limit_of_silence(
    silence_limit: Option<Duration>,
    queue_limit: Option<Duration>,
    sent: u64,
) -> Option<Duration> {
    match queue_limit {
        Some(limit) if sent < MAX_BUFFERED_BYTES => Some(limit),
        _ => silence_limit,
    }
}

/// A program to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Call {
    /// The program. It is found through PATH, to which the sbin folders are appended.
    pub program: String,
    /// The arguments. No shell sees them.
    pub args: Vec<String>,
    pub stdin: Input,
    /// How long it may run.
    pub limit: Option<Duration>,
    /// [`System::watch`] only: how long it may make no progress. Progress is a line, or 64 KiB
    /// through its transport. Then it is ended as by [`Flow::Stop`].
    pub silence_limit: Option<Duration>,
    /// How long it may wait for its turn at the target, which receives one domU after the other. It
    /// replaces `silence_limit` until 8 MiB have gone through the transport. That is more than the
    /// buffers hold, so by then the target has begun to read.
    pub queue_limit: Option<Duration>,
    pub silence_limit_after: Option<SilenceLimitAfterLine>,
    /// The program keeps this lock, which this process must hold, as long as it runs, even if this
    /// process is killed. So do the children that it leaves behind, unless
    /// [`Call::hides_lock_from_children`] is set.
    pub inherited_lock: Option<String>,
    /// [`System::run`] only: the program's children do not keep the lock. For `xl create`, whose
    /// monitor runs as long as the domU.
    pub hides_lock_from_children: bool,
    /// The program is killed when this process dies, because it must not run without the lock that
    /// this process holds. This does not apply to a watched program.
    pub dies_with_parent: bool,
    /// The program changes something, so it keeps all locks of this process as long as it runs.
    /// Otherwise, if this process were killed, the next holder of the lock could look at the host
    /// before a slow command changes it (a domU can then run twice, as tests/walks shows).
    pub is_change: bool,
    /// [`System::watch`] only: both outputs go to this file, which is created anew (0600), so the
    /// program does not get SIGPIPE if this process dies. [`Output::stderr`] has the text, and
    /// [`Output::stdout`] is empty.
    pub log_file: Option<String>,
    /// [`System::watch`] only: another program that runs as long as this one at most. It is no
    /// error if it cannot be started.
    pub companion: Option<Box<Call>>,
    /// For this long after [`Call::companion`] has succeeded, a stop ends only the transport of
    /// this program. The program itself gets no signal until then.
    pub grace_after_companion: Duration,
}

/// Replaces [`Call::silence_limit`] once the program has printed a line with this text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SilenceLimitAfterLine {
    pub line: &'static str,
    pub limit: Duration,
}

/// The standard input of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// `/dev/null`.
    Nothing,
    /// The program inherits stdin, stdout and stderr of this process (`xl migrate-receive`).
    Inherited,
    /// The program reads these bytes.
    Bytes(Vec<u8>),
}

impl Call {
    /// A call with a limit of 30 seconds.
    pub fn new<I, S>(program: &str, args: I) -> Call
    where
        I: IntoIterator<Item = S>,
        S: Into<String>,
    {
        Call {
            program: program.to_string(),
            args: args.into_iter().map(Into::into).collect(),
            stdin: Input::Nothing,
            limit: Some(Duration::from_secs(30)),
            silence_limit: None,
            queue_limit: None,
            silence_limit_after: None,
            inherited_lock: None,
            hides_lock_from_children: false,
            dies_with_parent: false,
            is_change: false,
            log_file: None,
            companion: None,
            grace_after_companion: Duration::ZERO,
        }
    }

    pub fn with_time_limit(mut self, limit: Duration) -> Call {
        self.limit = Some(limit);
        self
    }

    /// See [`Call::is_change`].
    pub(crate) fn marked_as_change(mut self) -> Call {
        self.is_change = true;
        self
    }
}

/// A word for a shell, in single quotes if it needs them.
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_-./:=,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_string()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// A text of a program, cut to a length that fits a message.
pub(crate) fn shortened(text: &str, length: usize) -> String {
    match text.char_indices().nth(length) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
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

/// How a program ended and what it printed. Bytes that are not UTF-8 are replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

/// How a program has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExitStatus {
    Exit(i32),
    Signal(i32),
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

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExitStatus::Exit(code) => write!(f, "exit {code}"),
            ExitStatus::Signal(signal) => write!(f, "signal {signal}"),
        }
    }
}

/// What a watched program does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramEvent<'a> {
    /// The program printed a line on standard output or standard error.
    Line(&'a str),
    /// So many bytes have gone through its transport so far. Reported before a tick, if the kernel
    /// counts them.
    BytesSent(u64),
    /// The program of [`Call::companion`] has printed so many lines now.
    CompanionLines(usize),
    /// A second is over, or SIGINT or SIGTERM was received.
    Tick,
}

/// The caller of [`System::send_stream`], which is told about the rounds of the memory stream, and
/// can hold the stream back.
pub struct StreamFollower<'a> {
    /// The end of each round waits for the follower, which gets a tick often enough to keep a
    /// deadline.
    pub holds_round_ends: bool,
    /// The end of the whole stream waits for the follower.
    pub holds_stream_end: bool,
    /// Takes each event. Only its answer to a tick counts.
    pub on_event: &'a mut dyn FnMut(MemoryCopyEvent) -> StreamControl,
}

/// Whether a program goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    Continue,
    Stop,
}

/// What happens to workers. `worker` numbers them from 0, in the order in which they were started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerEvent<'a> {
    /// Another worker can be started.
    SlotFree,
    /// A worker printed a line.
    Line {
        worker: usize,
        to: To,
        line: &'a str,
    },
    /// A worker has ended. `code` is `None` if a signal ended it.
    Ended { worker: usize, code: Option<i32> },
}

/// A signal to the holder of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockSignal {
    /// SIGHUP: look at everything again.
    Reload,
    /// SIGTERM.
    Stop,
    /// SIGTERM to the programs that the holder has started, but not to the holder, which sees them
    /// end and reports it.
    StopPrograms,
}

/// Where the stream of a migration waits on the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStage {
    /// At its beginning, which has an unknown format: its end will not be recognised.
    UnknownFormat,
    /// All but the last byte has gone to the receiving xl. The domU is suspended on the source, and
    /// has no disks here yet.
    MemoryComplete,
    /// The receiving xl has said that it is ready. The source does not know it yet, and would
    /// resume the domU if the migration failed now.
    ReceiverReady,
    /// The source permits the domU to run here. The receiving xl does not know it yet, so the domU
    /// has certainly not run here.
    PermissionToRun,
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
    /// The program ran, but the kernel does not tell how it ended.
    #[error("{call}: how it ended cannot be seen: {why}")]
    ExitUnknown { call: String, why: String },
}
