//! Everything that the program sees and does outside of itself: programs, files, locks, signals,
//! the clock, random numbers and the console.
//!
//! All of it goes through the trait [`System`]. [`real`] is the machine itself; tests use a
//! simulated one. Code that only observes gets its part [`Look`].
//! Imports only `messages` and `core`.
//!
//! The methods of the trait are grouped by topic, and the small types that they take and return
//! follow it. A program to run is a [`Call`], and its result an [`Output`] or a [`CallError`].
//!
//! The default methods of the trait are shortcuts for simulated systems. The real system overrides
//! every one of them, and has to override a new one too.
//!
//! Three methods serve a live migration. On the source, [`System::watch`] runs `xl migrate`. That
//! starts its *transport*, the child process that the memory stream goes through. The transport is
//! either ssh itself, or another process of this program, in which [`System::send_stream`] carries
//! the stream to ssh. On the target, [`System::relay`] feeds the stream to the receiving `xl`.

mod background;
mod blocks;
mod call;
mod confined;
pub(crate) mod console;
#[cfg(test)]
pub(crate) mod fake;
pub(crate) mod files;
pub(crate) mod lock;
pub(crate) mod look;
mod memory_stream;
mod nbd;
pub(crate) mod poll;
pub(crate) mod process;
pub(crate) mod progress_bar;
pub mod real;
pub(crate) mod relay;
pub(crate) mod running;
pub(crate) mod service;
pub(crate) mod signals;
pub(crate) mod tasks;
#[cfg(test)]
pub(crate) mod tests;
mod text;
pub(crate) mod transport;
mod wait;
pub(crate) mod watch;
pub(crate) mod workers;
mod xenstore;

pub use crate::core::host_facts::lock_holder::{LockHolder, LockHolderState};
use crate::core::memory_stream::options::WireOptions;
use crate::core::pause::{MemoryCopyEvent, StreamControl};
pub use call::{
    Call, CallError, CallResult, Confinement, ExitStatus, Input, Output, SecondFile,
    SilenceLimitAfterLine, silence_limit_in_force,
};
pub use console::{Console, To};
pub use look::{Look, Query, Traceless};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;
pub use text::quoted;
pub(crate) use text::shortened;
use thiserror::Error;

/// How long a receiver waits for a sender that has lost its power or its link. TCP alone would take
/// two hours. A sender that lives gives up sooner, after two minutes without progress
/// (`STALL_LIMIT` in `migration/transfer`).
pub const SENDER_SILENCE_LIMIT: Duration = Duration::from_mins(3);

/// The work of [`System::run_tasks`]. It gets its number, a system, and a function that prints.
/// That system has locks of its own, so a program that hangs keeps only those of its task.
pub type Task<'a> = dyn Fn(usize, &dyn System, &dyn Fn(To, &str)) + Sync + 'a;

/// A Dom0, as this program sees and changes it.
pub trait System: Look {
    // Programs.

    /// Runs a program found through PATH, and waits until it ends or breaks its limit.
    fn run(&self, call: &Call) -> CallResult;

    /// Replaces this process by a program. A simulated system runs it, and returns its exit code.
    fn hand_over(&self, call: &Call) -> Result<i32, CallError> {
        Ok(self.run(call)?.code().unwrap_or(1))
    }

    /// Sets a time of [`Look::clock`] at which [`System::run`] ends any program that still runs,
    /// and so do [`System::run_all`] and [`System::run_beside`]. This is for a process that would
    /// itself be killed if it answered too late.
    fn set_program_deadline(&self, _deadline: Duration) {}

    /// Runs programs in parallel, at most `max_parallel` at a time. The answers are in the order of
    /// the calls.
    ///
    /// A simulated system runs one after the other, which is only slower.
    fn run_all(&self, calls: &[Call], _max_parallel: usize) -> Vec<CallResult> {
        calls.iter().map(|call| self.run(call)).collect()
    }

    /// Runs a program while `work` goes on, and returns when both have ended.
    ///
    /// A simulated system does the work first, which is only slower.
    fn run_beside(&self, call: &Call, work: &mut dyn FnMut()) -> CallResult {
        work();
        self.run(call)
    }

    /// Starts programs that will be run soon, so that they work meanwhile. The next `run` of an equal
    /// call only waits for the result. Programs that were started early before are ended.
    fn start_early(&self, _calls: &[Call]) {}

    /// Starts a program that changes nothing, and does not wait for it. It is killed when it breaks
    /// its limit, or when its answer is no longer wanted.
    fn start_in_background(&self, call: &Call) -> Box<dyn Background + '_> {
        Box::new(Some(self.run(call)))
    }

    // Live migrations.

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
    fn watch(&self, call: &Call, on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow) -> CallResult;

    /// Runs a receiving `xl` between the standard streams of this process: the memory stream goes
    /// to it, and its answers go back. Its messages go to standard error.
    ///
    /// The stream waits at each [`StreamStage`] until `gate` has answered. [`Flow::Stop`] closes
    /// both streams of xl, and so does the end of the memory stream: xl then destroys its domain of
    /// the domU. Answers that the sender no longer reads are discarded, because an xl that cannot
    /// write its report leaves the domain behind (`xl_migrate.c`, `migrate_receive`). The stream
    /// also ends when the sender has been silent for [`SENDER_SILENCE_LIMIT`].
    fn relay(&self, call: &Call, gate: &mut dyn FnMut(StreamStage) -> Flow) -> CallResult;

    /// Like [`System::relay`], for a stream that was packed into *frames*, pieces that may be
    /// compressed ([`crate::core::memory_stream`]). It ends before a bad frame, which [`Output::stderr`]
    /// names.
    ///
    /// A simulated system carries no bytes, so frames make no difference to it.
    fn relay_frames(&self, call: &Call, gate: &mut dyn FnMut(StreamStage) -> Flow) -> CallResult {
        self.relay(call, gate)
    }

    /// Runs ssh between the standard streams of this process, which are those of a sending `xl`.
    /// SIGINT and SIGTERM end ssh.
    ///
    /// The memory stream goes to ssh in frames, unless `options` forbid compression, and keeps to
    /// their bandwidth limit. How many bytes were sent is written to standard error.
    fn send_stream(
        &self,
        ssh: &Call,
        _options: WireOptions,
        _follower: StreamFollower<'_>,
    ) -> CallResult {
        self.run(ssh)
    }

    // Xenstore.

    /// Writes keys of xenstore without starting a program, all or none. False: that has failed.
    fn write_xenstore(&self, _pairs: &[[String; 2]]) -> bool {
        false
    }

    // Time and chance.

    /// Waits until the time is over, or SIGINT or SIGTERM arrives.
    fn sleep(&self, time: Duration) -> SleepEnd;

    /// Waits even if a signal arrives. For waits within an action, which must not be left half
    /// done.
    fn sleep_uninterrupted(&self, time: Duration) {
        let _: SleepEnd = self.sleep(time);
    }

    /// A random number from 0 to `below` - 1.
    fn random_below(&self, below: u64) -> u64;

    // Files.

    /// Reads standard input to its end. More than `limit` bytes are an error.
    fn read_input(&self, _limit: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Writes whole blocks to a block device, and syncs it.
    fn write_part(&self, _path: &Path, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Makes a part of a block device equal to that of another, and syncs it. Only the blocks that
    /// differ are written. Returns their bytes.
    fn copy_differences(
        &self,
        _source: &Path,
        _target: &Path,
        _part: Range<u64>,
    ) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Replaces a file atomically: the text is written to a new file and synced, the new file is
    /// renamed, and the folder is synced. The mode is that of the old file, or 0600. A missing
    /// folder is created only below `/run` and `/var`. Symbolic links and other special files are
    /// not replaced.
    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()>;

    /// Writes over a file in place, and syncs it. Room for growth is reserved, so this works on a
    /// full disk too, but a power failure can leave a mix of both texts. A longer file is padded with
    /// line ends, and a missing one is created as by [`System::replace`].
    fn overwrite(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        self.replace(path, text)
    }

    /// Removes a regular file. It is no error if there is none.
    fn remove(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    // Locks.

    /// Takes a lock without waiting for its holder. `purpose` (one line) is shown to others that
    /// try to take it.
    fn lock(&self, name: &str, purpose: &str) -> Result<Box<dyn LockGuard>, LockError>;

    /// Sends a signal to the holder of a lock. False: the lock is not held.
    fn signal_lock_holder(&self, lock: &str, what: LockSignal) -> io::Result<bool>;

    /// Whether a process that has released its lock has also exited.
    fn has_exited(&self, _pid: u32) -> bool {
        true
    }

    // Signals to this process.

    /// Whether SIGINT or SIGTERM was received.
    fn is_stop_requested(&self) -> bool;

    /// Whether SIGHUP was received since the last call.
    fn take_reload_request(&self) -> bool;

    /// Waits until the time `until` of [`Look::clock`], or until SIGINT, SIGTERM or SIGHUP.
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

    // Further processes of this program.

    /// The path by which another program can start this one.
    fn own_executable(&self) -> String {
        "xen-drbd".to_string()
    }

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

    /// Runs `task` once for each number below `count`, in at most `max_parallel` threads, which begin
    /// in that order. `say` gets their lines in this thread.
    fn run_tasks(&self, count: usize, max_parallel: usize, task: &Task<'_>, say: &dyn Fn(To, &str));

    // The service manager and the log.

    /// Tells the service manager the state of this service (`READY=1`, sd_notify(3)), if there is
    /// one.
    fn notify_service_manager(&self, state: &str);

    /// Whether what is printed goes into systemd's journal, as [`Look::log`] does.
    fn prints_to_journal(&self) -> bool {
        false
    }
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
    fn try_result(&mut self) -> Option<CallResult>;
}

/// For simulated systems: the result of a program that has ended already.
impl Background for Option<CallResult> {
    fn try_result(&mut self) -> Option<CallResult> {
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

/// What a watched program does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgramEvent<'a> {
    /// The program printed a line on standard output or standard error.
    Line(&'a str),
    /// So many bytes have gone through its transport so far. Reported before a tick, if the kernel
    /// counts them.
    BytesSent(u64),
    /// The program of [`Call::companion`] has printed so many lines now. For `xl migrate`, the
    /// second line means that the guest is asked to suspend.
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

/// A callback's answer: whether the program, stream or wait that has called it goes on.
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
