//! [`RealSystem`] implements the trait [`System`] on the machine itself, and in `console` the trait
//! `Console`. The traits document the methods. Most of them only call another file of `system`,
//! which does the work.

mod console;

pub(crate) use crate::system::service::{
    EXIT_TIMED_OUT, close_inherited_fds_on_exec, exec_bound_to_parent,
};

use crate::core::memory_stream::options::WireOptions;
use crate::messages::Language;
use crate::system::running::ChildProgram;
use crate::system::signals::Signals;
use crate::system::{
    Background, Call, CallError, CallResult, FileAccess, Flow, LockError, LockGuard, LockHolder,
    LockSignal, ProgramEvent, SleepEnd, StreamFollower, StreamStage, System, Task, To, WorkerEvent,
};
use crate::system::{Look, Traceless};
use crate::system::{
    background, blocks, files, lock, memory_stream, process, relay, service, tasks, wait, watch,
    workers, xenstore,
};
use std::env;
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// The host that this program runs on.
pub struct RealSystem {
    /// Where programs are searched, before `/usr/local/sbin`, `/usr/sbin` and `/sbin`. The programs
    /// get the same PATH. [`RealSystem::new`] takes it from the environment, and tests replace it.
    pub path: OsString,
    /// The name of this program in the system's log.
    pub syslog_tag: String,
    pub language: Language,
    pub(crate) timeouts: Timeouts,
    /// A folder that stands for `/`, as in tests. It is put in front of every path.
    pub(crate) root: Option<PathBuf>,
    pub(crate) signals: Signals,
    pub(crate) locks: lock::Locks,
    pub(crate) started: Instant,
    /// See [`System::set_program_deadline`].
    pub(crate) deadline: Mutex<Option<Duration>>,
    /// See [`System::start_early`].
    pub(crate) early_programs: Mutex<Vec<ChildProgram>>,
    /// The first error when standard output was written.
    pub(crate) output_error: OnceLock<String>,
}

impl RealSystem {
    /// Catches SIGINT, SIGTERM and SIGHUP from now on, see [`System::is_stop_requested`] and
    /// [`System::take_reload_request`]. SIGPIPE is ignored, as in every Rust program; children get
    /// the default back.
    pub fn new(root: Option<PathBuf>) -> RealSystem {
        RealSystem {
            path: env::var_os("PATH").unwrap_or_default(),
            syslog_tag: "xen-migrate".to_string(),
            language: Language::english(),
            timeouts: Timeouts::default(),
            root,
            signals: Signals::new(),
            locks: lock::Locks::default(),
            started: steady_now(),
            deadline: Mutex::new(None),
            early_programs: Mutex::default(),
            output_error: OnceLock::new(),
        }
    }

    /// Why standard output is not complete. It is no error if its reader has ended (`| head`).
    pub(crate) fn output_error(&self) -> Option<&str> {
        self.output_error.get().map(String::as_str)
    }

    /// The path below the root folder.
    pub(crate) fn below_root(&self, path: &Path) -> PathBuf {
        match &self.root {
            Some(root) => root.join(path.strip_prefix("/").unwrap_or(path)),
            None => path.to_path_buf(),
        }
    }
}

impl Look for RealSystem {
    fn traceless(&self) -> Traceless<'_> {
        Traceless::of(self)
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "this is the wall clock of System"
    )]
    fn now(&self) -> SystemTime {
        SystemTime::now()
    }

    fn clock(&self) -> Duration {
        self.started.elapsed()
    }

    fn real_path(&self, path: &str) -> String {
        self.below_root(Path::new(path))
            .to_string_lossy()
            .into_owned()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        files::read(&self.below_root(path))
    }

    fn access(&self, path: &Path) -> io::Result<FileAccess> {
        files::access(&self.below_root(path))
    }

    fn resolve(&self, path: &Path) -> io::Result<String> {
        files::resolve(&self.below_root(path), self.root.as_deref())
    }

    fn read_part(&self, path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        blocks::read_part(&self.below_root(path), offset, length)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        files::list(&self.below_root(folder))
    }

    fn lock_holder(&self, name: &str) -> Option<LockHolder> {
        lock::holder(self, name)
    }

    fn has_aes(&self) -> bool {
        memory_stream::has_aes()
    }

    fn read_xenstore(&self, keys: &[String]) -> Option<Vec<String>> {
        xenstore::read(&self.below_root(Path::new(xenstore::SOCKET)), keys)
    }

    /// Sends a line to `/dev/log`, like syslog(3), but without the time, which the log adds. It is
    /// no error if there is no log.
    fn log(&self, line: &str) {
        // With a line break, text from a peer could forge another line.
        let line = line.replace(char::is_control, " ");
        // <30> is facility daemon (3), severity info (6).
        let text = format!("<30>{}[{}]: {line}", self.syslog_tag, std::process::id());
        if let Ok(socket) = UnixDatagram::unbound() {
            // If the log's queue is full, the line is lost rather than the migration delayed.
            let _ = socket.set_nonblocking(true);
            let _ = socket.send_to(text.as_bytes(), self.below_root(Path::new("/dev/log")));
        }
    }
}

impl System for RealSystem {
    #[expect(
        clippy::disallowed_methods,
        reason = "Signals::wait would end at a signal"
    )]
    fn sleep_uninterrupted(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn run(&self, call: &Call) -> CallResult {
        process::run(self, call)
    }

    fn hand_over(&self, call: &Call) -> Result<i32, CallError> {
        Err(process::exec(self, call))
    }

    fn start_early(&self, calls: &[Call]) {
        if let Ok(mut programs) = self.early_programs.lock() {
            for program in programs.iter_mut() {
                program.terminate(self);
            }
            let start = |call| ChildProgram::start(self, call).ok();
            *programs = calls.iter().filter_map(start).collect();
        }
    }

    fn set_program_deadline(&self, deadline: Duration) {
        *self.deadline.lock().unwrap_or_else(PoisonError::into_inner) = Some(deadline);
    }

    fn run_all(&self, calls: &[Call], max_parallel: usize) -> Vec<CallResult> {
        process::run_all(self, calls, max_parallel)
    }

    fn run_beside(&self, call: &Call, work: &mut dyn FnMut()) -> CallResult {
        process::run_beside(self, call, work)
    }

    fn start_in_background(&self, call: &Call) -> Box<dyn Background + '_> {
        background::start(self, call)
    }

    fn watch(&self, call: &Call, on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow) -> CallResult {
        watch::watch(self, call, on_event)
    }

    fn relay(&self, call: &Call, gate: &mut dyn FnMut(StreamStage) -> Flow) -> CallResult {
        let (input, answers) = relay::standard_streams(call)?;
        relay::relay_plain_stream(self, call, input, answers, gate)
    }

    fn relay_frames(&self, call: &Call, gate: &mut dyn FnMut(StreamStage) -> Flow) -> CallResult {
        let (input, answers) = relay::standard_streams(call)?;
        relay::relay_framed_stream(self, call, input, answers, gate)
    }

    fn send_stream(
        &self,
        ssh: &Call,
        options: WireOptions,
        follower: StreamFollower<'_>,
    ) -> CallResult {
        memory_stream::sender::send(self, ssh, options, follower)
    }

    fn own_executable(&self) -> String {
        // After an upgrade the file is gone, and can be reached only through this process in
        // `/proc`.
        let file = env::current_exe().ok().filter(|file| file.exists());
        file.and_then(|file| file.into_os_string().into_string().ok())
            .unwrap_or_else(|| format!("/proc/{}/exe", std::process::id()))
    }

    fn read_input(&self, limit: usize) -> io::Result<Vec<u8>> {
        files::read_limited(io::stdin().lock(), limit as u64)
    }

    fn write_xenstore(&self, pairs: &[[String; 2]]) -> bool {
        xenstore::write(&self.below_root(Path::new(xenstore::SOCKET)), pairs).is_some()
    }

    fn sleep(&self, time: Duration) -> SleepEnd {
        // The time is limited to a year, because a very long one would overflow the clock.
        let until = steady_now() + time.min(Duration::from_hours(8760));
        loop {
            if self.is_stop_requested() {
                return SleepEnd::Interrupted;
            }
            let time_left = until.saturating_duration_since(steady_now());
            if time_left.is_zero() {
                return SleepEnd::Elapsed;
            }
            self.signals.wait(time_left);
        }
    }

    fn random_below(&self, below: u64) -> u64 {
        rand::random_range(0..below.max(1))
    }

    fn write_part(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        blocks::write_part(&self.below_root(path), offset, bytes)
    }

    fn copy_differences(&self, source: &Path, target: &Path, part: Range<u64>) -> io::Result<u64> {
        blocks::copy_differences(&self.below_root(source), &self.below_root(target), part)
    }

    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        files::replace(&files::FileInFolder::creating_folder(self, path)?, text)
    }

    fn overwrite(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        files::overwrite(&files::FileInFolder::creating_folder(self, path)?, text)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match files::FileInFolder::new(self, path) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(()),
            file => file?.remove(),
        }
    }

    fn lock(&self, name: &str, purpose: &str) -> Result<Box<dyn LockGuard>, LockError> {
        lock::take(self, name, purpose)
    }

    fn is_stop_requested(&self) -> bool {
        self.signals.is_stop_requested()
    }

    fn take_reload_request(&self) -> bool {
        self.signals.take_reload_request()
    }

    fn wait(
        &self,
        call: Option<&Call>,
        until: Duration,
        on_line: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError> {
        wait::wait(self, call, until, on_line)
    }

    fn spawn_daemon(&self, argv: &[String]) -> io::Result<()> {
        service::spawn_daemon(self, argv)
    }

    fn run_workers(&self, handler: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>) {
        workers::run_workers(self, handler);
    }

    fn run_tasks(
        &self,
        count: usize,
        max_parallel: usize,
        task: &Task<'_>,
        say: &dyn Fn(To, &str),
    ) {
        tasks::run(self, count, max_parallel, task, say);
    }

    fn signal_lock_holder(&self, lock: &str, what: LockSignal) -> io::Result<bool> {
        lock::send_signal(self, lock, what)
    }

    fn has_exited(&self, pid: u32) -> bool {
        lock::has_exited(pid)
    }

    fn notify_service_manager(&self, state: &str) {
        service::notify(state);
    }

    /// The variable is inherited, so it counts only if it names our standard output.
    fn prints_to_journal(&self) -> bool {
        let Ok(stdout) = rustix::fs::fstat(std::io::stdout()) else {
            return false;
        };
        std::env::var("JOURNAL_STREAM") == Ok(format!("{}:{}", stdout.st_dev, stdout.st_ino))
    }
}

/// The time limits of [`RealSystem`]. Tests use shorter ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// The time from SIGTERM to SIGKILL for a program that broke its limit.
    pub(crate) after_sigterm: Duration,
    /// The time from SIGKILL until the program is given up, because it hangs in the kernel (state
    /// D).
    pub(crate) after_sigkill: Duration,
    /// How long output is read after the end of a program. One of its children may keep the pipe
    /// open much longer (xl's monitor of a domU).
    pub(crate) late_output: Duration,
    /// The time between two ticks of a *watched* program: one that [`System::watch`] runs, such as
    /// `xl migrate`. A tick lets the caller act while the program prints nothing.
    pub(crate) tick: Duration,
    /// How long a watched program may take to end after its transport was ended: xl resumes the
    /// domU, and says so.
    pub(crate) resume: Duration,
    /// The time from SIGTERM to SIGKILL for a watched program.
    pub(crate) watched_after_sigterm: Duration,
    /// How long taking a lock is tried before the lock counts as held.
    pub(crate) lock: Duration,
    /// How long the relay of a memory stream waits for its sender.
    pub(crate) sender_silence: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            after_sigterm: Duration::from_secs(2),
            after_sigkill: Duration::from_secs(5),
            late_output: Duration::from_secs(1),
            tick: Duration::from_secs(1),
            resume: Duration::from_secs(20),
            watched_after_sigterm: Duration::from_secs(10),
            lock: Duration::from_millis(200),
            sender_silence: super::SENDER_SILENCE_LIMIT,
        }
    }
}

/// The steady clock, for time limits inside `system`. [`Look::now`] is the wall clock.
#[expect(
    clippy::disallowed_methods,
    reason = "this is the steady clock of System"
)]
pub(crate) fn steady_now() -> Instant {
    Instant::now()
}
