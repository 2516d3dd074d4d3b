//! A [`System`] with errors of files and locks, which the simulator does not have. It also notices
//! commands that never end.

use crate::Lab;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use xen_drbd::applets;
use xen_drbd::system::{
    Call, CallError, FileAccess, Flow, LockError, LockGuard, LockHolder, LockSignal, Output,
    ProgramEvent, SleepEnd, StreamStage, System, Task, To, WorkerEvent,
};
use xen_drbd::system::{Look, Traceless};

/// More programs than any command has a reason to run, even one that waits for minutes.
const FOR_EVER: u32 = 20_000;

/// The errors, shared by all processes of all hosts.
#[derive(Clone, Default)]
pub struct IoErrors(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    unreadable: Option<(String, io::ErrorKind)>,
    /// Host, path, error, and the number of writes that still succeed.
    unwritable: Option<(String, String, io::ErrorKind, u32)>,
    no_locks: Option<(String, io::ErrorKind)>,
    /// The number of programs since the last [`IoErrors::begin`].
    ran: u32,
}

impl IoErrors {
    /// Lets all xen-drbd commands use such a system from now on.
    pub fn on(lab: &Lab) -> IoErrors {
        let errors = IoErrors::default();
        let shared = errors.clone();
        lab.set_applets(move |system, argv, environment| {
            applets::run(
                &WithErrors {
                    system,
                    errors: shared.clone(),
                },
                system,
                argv,
                environment,
            )
        });
        errors
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reading this file fails on all hosts.
    pub fn unreadable(&self, path: &str, kind: io::ErrorKind) {
        self.state().unreadable = Some((path.into(), kind));
    }

    /// Writing this file fails on this host, after this number of writes.
    pub fn unwritable(&self, host: &str, path: &str, kind: io::ErrorKind, after: u32) {
        self.state().unwritable = Some((host.into(), path.into(), kind, after));
    }

    /// Taking a lock fails on this host.
    pub fn no_locks(&self, host: &str, kind: io::ErrorKind) {
        self.state().no_locks = Some((host.into(), kind));
    }

    fn count(&self, call: &Call) {
        let mut state = self.state();
        state.ran += 1;
        assert!(
            state.ran < FOR_EVER,
            "it goes round for ever; it is just about to run {call}"
        );
    }

    /// Restarts the count of programs for a new command.
    pub fn begin(&self) {
        self.state().ran = 0;
    }

    /// Removes all errors.
    pub fn mend(&self) {
        *self.state() = State::default();
    }
}

struct WithErrors<'a> {
    system: &'a dyn System,
    errors: IoErrors,
}

impl WithErrors<'_> {
    fn host(&self) -> String {
        let bytes = self
            .system
            .read(Path::new("/proc/sys/kernel/hostname"))
            .unwrap_or_default();
        String::from_utf8_lossy(&bytes).trim().to_string()
    }
}

impl Look for WithErrors<'_> {
    fn traceless(&self) -> Traceless<'_> {
        Traceless::of(self)
    }

    fn now(&self) -> SystemTime {
        self.system.now()
    }

    fn clock(&self) -> Duration {
        self.system.clock()
    }

    fn real_path(&self, path: &str) -> String {
        self.system.real_path(path)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let unreadable = self.errors.state().unreadable.clone();
        match &unreadable {
            Some((bad, kind)) if path == Path::new(bad) => Err((*kind).into()),
            _ => self.system.read(path),
        }
    }

    fn access(&self, path: &Path) -> io::Result<FileAccess> {
        self.system.access(path)
    }

    fn resolve(&self, path: &Path) -> io::Result<String> {
        self.system.resolve(path)
    }

    fn read_part(&self, path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.system.read_part(path, offset, length)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.system.list(folder)
    }

    fn lock_holder(&self, name: &str) -> Option<LockHolder> {
        self.system.lock_holder(name)
    }

    fn log(&self, line: &str) {
        self.system.log(line);
    }
}

impl System for WithErrors<'_> {
    fn read_input(&self, limit: usize) -> io::Result<Vec<u8>> {
        self.system.read_input(limit)
    }

    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        if let Some((host, bad, kind, after)) = &mut self.errors.state().unwritable
            && path == Path::new(bad)
            && *host == self.host()
        {
            if *after == 0 {
                return Err((*kind).into());
            }
            *after -= 1;
        }
        self.system.replace(path, text)
    }

    fn overwrite(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        self.system.overwrite(path, text)
    }

    fn lock(&self, name: &str, purpose: &str) -> Result<Box<dyn LockGuard>, LockError> {
        // Not kept locked: another command may be planned for the moment of this lock.
        let no_locks = self.errors.state().no_locks.clone();
        match &no_locks {
            Some((host, kind)) if *host == self.host() => Err(LockError::Io((*kind).into())),
            _ => self.system.lock(name, purpose),
        }
    }

    fn run(&self, call: &Call) -> Result<Output, CallError> {
        self.errors.count(call);
        self.system.run(call)
    }
    fn run_all(&self, calls: &[Call], max_parallel: usize) -> Vec<Result<Output, CallError>> {
        for call in calls {
            self.errors.count(call);
        }
        self.system.run_all(calls, max_parallel)
    }
    fn write_part(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.system.write_part(path, offset, bytes)
    }
    fn copy_differences(&self, source: &Path, target: &Path, part: Range<u64>) -> io::Result<u64> {
        self.system.copy_differences(source, target, part)
    }
    fn watch(
        &self,
        call: &Call,
        seen: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Result<Output, CallError> {
        self.system.watch(call, seen)
    }
    fn relay(
        &self,
        call: &Call,
        gate: &mut dyn FnMut(StreamStage) -> Flow,
    ) -> Result<Output, CallError> {
        self.errors.count(call);
        self.system.relay(call, gate)
    }
    fn sleep(&self, time: Duration) -> SleepEnd {
        self.system.sleep(time)
    }
    fn sleep_uninterrupted(&self, time: Duration) {
        self.system.sleep_uninterrupted(time);
    }
    fn random_below(&self, below: u64) -> u64 {
        self.system.random_below(below)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.system.remove(path)
    }
    fn take_reload_request(&self) -> bool {
        self.system.take_reload_request()
    }
    fn wait(
        &self,
        call: Option<&Call>,
        until: Duration,
        heard: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError> {
        self.system.wait(call, until, heard)
    }
    fn spawn_daemon(&self, argv: &[String]) -> io::Result<()> {
        self.system.spawn_daemon(argv)
    }
    fn run_workers(&self, foreman: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>) {
        self.system.run_workers(foreman);
    }
    fn run_tasks(&self, count: usize, most: usize, task: &Task<'_>, say: &dyn Fn(To, &str)) {
        let errors = &self.errors;
        let with_errors = |number, system: &dyn System, say: &dyn Fn(To, &str)| {
            let errors = errors.clone();
            task(number, &WithErrors { system, errors }, say);
        };
        self.system.run_tasks(count, most, &with_errors, say);
    }
    fn signal_lock_holder(&self, lock: &str, what: LockSignal) -> io::Result<bool> {
        self.system.signal_lock_holder(lock, what)
    }
    fn notify_service_manager(&self, state: &str) {
        self.system.notify_service_manager(state);
    }
    fn is_stop_requested(&self) -> bool {
        self.system.is_stop_requested()
    }
}
