//! Implements the trait [`System`] for a process on a simulated host.

use crate::Lab;
use crate::hotplug::watches_a_hold;
use crate::model::{Fleet, Lock, Millis, Pid, Quirk};
use crate::programs::{self, Ctx, Printed, Relaying, Watching};
use crate::side_by_side;
use crate::watcher::Watcher;
use std::cell::RefCell;
use std::io::{self, IsTerminal};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use xen_drbd::core::report::message::Message;
use xen_drbd::messages::Language;
use xen_drbd::system::{
    Background, Call, CallError, Console, ExitStatus, FileAccess, Flow, Input, LockError,
    LockGuard, LockHolder, LockHolderState, LockSignal, Output, ProgramEvent, SleepEnd,
    StreamStage, System, Task, To, WorkerEvent,
};
use xen_drbd::system::{Look, Traceless};

/// When simulated time begins: 2026-01-01 00:00:00 UTC.
const BEGINNING: u64 = 1_767_225_600;

/// How long a call without a limit waits for a program that hangs.
const FOR_EVER: Millis = 7_200_000;

/// How long it takes to start a program.
pub const START_TIME: Millis = 100;

/// The system as seen by one process.
pub struct SimSystem<'a> {
    lab: &'a Lab,
    host: String,
    pid: Pid,
    /// The migration whose stream is this process's standard input and output.
    stream: Option<usize>,
    /// Its standard input otherwise.
    input: &'a [u8],
    /// The watcher of the `xl migrate` that started this process through ssh.
    upstream: Option<&'a dyn Watching>,
    /// The watcher of the ssh connection on which this process runs, which reads its standard
    /// error.
    reader: Option<&'a dyn Watching>,
    out: RefCell<String>,
    err: RefCell<String>,
    /// The language of the output.
    language: Rc<Language>,
}

impl<'a> SimSystem<'a> {
    pub(crate) fn new(lab: &'a Lab, host: &str, pid: Pid) -> SimSystem<'a> {
        SimSystem {
            lab,
            host: host.to_string(),
            pid,
            stream: None,
            input: &[],
            upstream: None,
            reader: None,
            out: RefCell::default(),
            err: RefCell::default(),
            language: Rc::default(),
        }
    }

    /// Sets the language of the operator who started this process.
    pub(crate) fn with_language(mut self, language: Rc<Language>) -> SimSystem<'a> {
        self.language = language;
        self
    }

    pub(crate) fn with_input(mut self, input: &'a [u8]) -> SimSystem<'a> {
        self.input = input;
        self
    }

    /// Connects standard input and output with the stream of a migration.
    pub(crate) fn on_stream(
        mut self,
        stream: Option<usize>,
        upstream: Option<&'a dyn Watching>,
    ) -> SimSystem<'a> {
        self.stream = stream;
        self.upstream = upstream;
        self
    }

    /// Sends standard error to a watcher as well, line by line.
    pub(crate) fn with_reader(mut self, reader: Option<&'a dyn Watching>) -> SimSystem<'a> {
        self.reader = reader;
        self
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn pid(&self) -> Pid {
        self.pid
    }

    pub(crate) fn stream(&self) -> Option<usize> {
        self.stream
    }

    pub(crate) fn upstream(&self) -> Option<&'a dyn Watching> {
        self.upstream
    }

    /// Takes the output out: standard output and standard error.
    pub(crate) fn take_output(&self) -> (String, String) {
        (self.out.take(), self.err.take())
    }

    /// Adds the output of a child that inherited the standard streams.
    pub(crate) fn capture(&self, printed: &Printed) {
        if self.has_reader() {
            self.out.borrow_mut().push_str(&printed.out);
            self.err.borrow_mut().push_str(&printed.err);
        }
    }

    /// Whether the output arrives, which is not so if ssh has lost its connection.
    fn has_reader(&self) -> bool {
        self.lab.with(|f| {
            let client = f
                .host(&self.host)
                .process(self.pid)
                .and_then(|p| p.client.clone());
            client.is_none_or(|c| f.ssh_path(&c, &self.host))
        })
    }

    fn call(
        &self,
        call: &Call,
        watcher: &Watcher<'_>,
        watched: bool,
        relay: Option<&dyn Relaying>,
    ) -> Result<Output, CallError> {
        self.call_after(START_TIME, call, watcher, watched, relay)
    }

    fn call_after(
        &self,
        delay: Millis,
        call: &Call,
        watcher: &Watcher<'_>,
        watched: bool,
        relay: Option<&dyn Relaying>,
    ) -> Result<Output, CallError> {
        let what = format!("run {call}");
        let number = self.lab.begin(&self.host, self.pid, &what);
        let began = self.lab.clock();
        self.lab.compute(&self.host, delay);
        self.lab.exit_if_killed(&self.host, self.pid);
        let command = std::iter::once(&call.program)
            .chain(&call.args)
            .cloned()
            .collect::<Vec<_>>();
        let printed = match self
            .lab
            .with(|f| f.take_quirk(&self.host, &command.join(" ")))
        {
            Some(Quirk::Instead { code, out, err, .. }) => Some(Printed {
                code,
                out,
                err,
                signal: None,
            }),
            Some(_) => {
                let limit = call.limit.unwrap_or(Duration::from_millis(FOR_EVER));
                self.hang(watcher, limit);
                self.lab.finish(number, &self.host, self.pid, &what);
                if watched {
                    // It has no transport, so SIGTERM ends it.
                    return Ok(output(ExitStatus::Signal(15), "", ""));
                }
                return Err(timed_out(call, limit, ""));
            }
            None => {
                let inherited = call.stdin == Input::Inherited;
                let ctx = Ctx {
                    lab: self.lab,
                    host: &self.host,
                    caller: self.pid,
                    stream: if inherited { self.stream } else { None },
                    input: match &call.stdin {
                        Input::Bytes(bytes) => bytes,
                        Input::Nothing | Input::Inherited => &[],
                    },
                    watch: Some(watcher),
                    upstream: self.upstream,
                    relay,
                    keeps_lock: call.inherited_lock.as_deref(),
                    log: call.log_file.as_deref(),
                    confinement: call.confinement.as_ref(),
                };
                programs::run(&ctx, &command)
            }
        };
        let printed = printed.map(|mut printed| {
            if let Some(log) = &call.log_file {
                // Both streams go to the log file.
                printed.err = std::mem::take(&mut printed.out) + &printed.err;
                self.lab.write(&self.host, log, &printed.err);
            }
            printed
        });
        self.lab.finish(number, &self.host, self.pid, &what);
        let Some(printed) = printed else {
            return Err(CallError::NotFound(call.program.clone()));
        };
        let took = self.lab.clock() - began;
        if let Some(limit) = call
            .limit
            .filter(|l| !watched && (l.as_millis() as Millis) < took)
        {
            return Err(timed_out(call, limit, &printed.err));
        }
        let ended = printed
            .signal
            .map_or(ExitStatus::Exit(printed.code), ExitStatus::Signal);
        if call.stdin == Input::Inherited {
            self.capture(&printed);
            return Ok(output(ended, "", ""));
        }
        Ok(output(ended, &printed.out, &printed.err))
    }

    /// Waits for a program that hangs, until this limit or until the watcher stops it.
    fn hang(&self, watcher: &Watcher<'_>, limit: Duration) {
        let until = self.lab.clock() + limit.as_millis() as Millis;
        while self.lab.clock() < until && !watcher.is_stopped() {
            self.lab.pass(1000);
            self.lab.exit_if_killed(&self.host, self.pid);
            watcher.tick();
        }
    }

    fn watcher<'w>(
        &self,
        call: &Call,
        seen: &'w mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Watcher<'w> {
        Watcher::new(self.lab, &self.host, self.pid, call, seen)
    }
}

fn output(ended: ExitStatus, stdout: &str, stderr: &str) -> Output {
    Output {
        status: ended,
        stdout: stdout.to_string(),
        stderr: stderr.to_string(),
    }
}

/// Gives the output and the exit code of a worker to the process that has started it.
pub(crate) fn report_worker(
    foreman: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>,
    who: usize,
    printed: &Printed,
    code: Option<i32>,
) {
    for (to, text) in [(To::Out, &printed.out), (To::Err, &printed.err)] {
        for line in text.lines() {
            foreman(WorkerEvent::Line {
                worker: who,
                to,
                line,
            });
        }
    }
    foreman(WorkerEvent::Ended { worker: who, code });
}

fn timed_out(call: &Call, limit: Duration, said: &str) -> CallError {
    CallError::TimedOut {
        call: call.to_string(),
        limit,
        detail: said.to_string(),
    }
}

impl SimSystem<'_> {
    fn holders(&self, fleet: &Fleet, lock: &str) -> Vec<Pid> {
        let lock = fleet.host(&self.host).locks.get(lock);
        lock.map(|lock| lock.holders.clone()).unwrap_or_default()
    }

    fn end_programs_of(&self, lock: &str) {
        // Only hanging processes still exist; the others end before their call returns.
        self.lab.with(|f| {
            let holders = self.holders(f, lock);
            for pid in holders {
                if f.host(&self.host).process(pid).is_some_and(|p| p.hung) {
                    f.log(format!("{}[{pid}] is ended", self.host));
                    f.end_process(&self.host, pid);
                }
            }
        });
    }
}

fn holder_of(lock: &Lock) -> LockHolder {
    let mut holder = LockHolder::running(&lock.purpose);
    if !lock.holders.contains(&lock.taker) {
        holder.state = LockHolderState::Exited;
    }
    holder
}

/// A program in the background has run already, but its answer takes the usual time.
struct Delayed<'a> {
    lab: &'a Lab,
    due: Millis,
    answer: Option<Result<Output, CallError>>,
}

impl Background for Delayed<'_> {
    fn try_result(&mut self) -> Option<Result<Output, CallError>> {
        self.answer.take_if(|_| self.lab.clock() >= self.due)
    }
}

impl Look for SimSystem<'_> {
    fn traceless(&self) -> Traceless<'_> {
        Traceless::of(self)
    }

    fn now(&self) -> SystemTime {
        let ahead = self.lab.with(|f| f.host(&self.host).clock_ahead);
        SystemTime::UNIX_EPOCH + Duration::from_secs(BEGINNING + ahead) + self.clock()
    }

    fn clock(&self) -> Duration {
        Duration::from_millis(self.lab.clock())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let path = path.to_string_lossy();
        match programs::virtual_file(self.lab, &self.host, &path) {
            Some(text) => Ok(text.into_bytes()),
            None => self.lab.with(|f| f.host(&self.host).files.read(&path)),
        }
    }

    fn access(&self, path: &Path) -> io::Result<FileAccess> {
        let path = path.to_string_lossy();
        self.lab
            .with(|f| match f.resolve_stacked(&self.host, &path) {
                Some(_) => Ok(FileAccess {
                    mode: 0o660,
                    has_foreign_owner: false,
                }),
                None => f.host(&self.host).files.access(&path),
            })
    }

    fn resolve(&self, path: &Path) -> io::Result<String> {
        let name = path.to_string_lossy();
        if let Some(device) = self.lab.with(|f| f.resolve_storage(&self.host, &name)) {
            return Ok(device);
        }
        self.access(path)?;
        let path = name;
        // The link of an open file is kept as a file with its target.
        if path.starts_with("/proc/") && path.contains("/fd/") {
            return Ok(self.lab.file(&self.host, &path).unwrap_or_default());
        }
        let target = self.lab.with(|f| f.resolve_stacked(&self.host, &path));
        Ok(target.unwrap_or_else(|| path.into_owned()))
    }

    fn read_part(&self, path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let name = path.to_string_lossy();
        let text = |f: &mut Fleet| f.first_block_text(&self.host, &name, length);
        if let Some(block) = self.lab.with(text).filter(|_| offset == 0) {
            return Ok(block);
        }
        if let Some(mut part) = self
            .lab
            .with(|f| f.superblock_part(&self.host, &name, offset))
        {
            self.lab.with(|f| {
                crate::programs::drbd_size::describe_bitmap(f, &self.host, &name, &mut part)
            });
            return Ok(part);
        }
        let bytes = match self.lab.with(|f| f.first_blocks(&self.host, &name)) {
            Some(blocks) => blocks.into_bytes(),
            // A device has zeros wherever nothing was written.
            None if name.starts_with("/dev/") => {
                self.resolve(path)?;
                let written = self.read(path).unwrap_or_default();
                let mut part = written.get(offset as usize..).unwrap_or_default().to_vec();
                part.resize(length, 0);
                return Ok(part);
            }
            None => self.read(path)?,
        };
        let part = bytes.get(offset as usize..offset as usize + length);
        Ok(part.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let folder = folder.to_string_lossy();
        match programs::virtual_folder(self.lab, &self.host, &folder) {
            Some(names) => Ok(names),
            None => self.lab.with(|f| f.host(&self.host).files.list(&folder)),
        }
    }

    fn lock_holder(&self, name: &str) -> Option<LockHolder> {
        self.lab
            .with(|f| f.host(&self.host).locks.get(name).map(holder_of))
    }

    fn log(&self, line: &str) {
        self.lab.with(|f| {
            f.log(format!("{}[{}] log: {line}", self.host, self.pid));
            f.host_mut(&self.host).syslog.push(line.to_string());
        });
    }
}

impl System for SimSystem<'_> {
    fn run(&self, call: &Call) -> Result<Output, CallError> {
        let mut nobody = |_: ProgramEvent<'_>| Flow::Continue;
        let watcher = self.watcher(call, &mut nobody);
        self.call(call, &watcher, false, None)
    }

    fn start_in_background(&self, call: &Call) -> Box<dyn Background + '_> {
        let mut nobody = |_: ProgramEvent<'_>| Flow::Continue;
        let watcher = self.watcher(call, &mut nobody);
        Box::new(Delayed {
            lab: self.lab,
            due: self.lab.clock() + START_TIME,
            answer: Some(self.call_after(0, call, &watcher, false, None)),
        })
    }

    /// Runs the calls one after the other, unless [`Lab::run_side_by_side`] was called. The journal
    /// says how many would run in parallel.
    fn run_all(&self, calls: &[Call], most: usize) -> Vec<Result<Output, CallError>> {
        if calls.is_empty() {
            return vec![];
        }
        let together: Vec<&str> = calls
            .iter()
            .take(most)
            .map(|call| call.program.as_str())
            .collect();
        self.lab.with(|f| {
            f.log(format!(
                "{}[{}] {} at once: {}",
                self.host,
                self.pid,
                together.len(),
                together.join(", ")
            ))
        });
        if self.lab.is_side_by_side() && calls.len() > 1 {
            return side_by_side::run_all(self.lab, &self.host, self.pid, calls, most);
        }
        calls.iter().map(|call| self.run(call)).collect()
    }

    fn watch(
        &self,
        call: &Call,
        seen: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
    ) -> Result<Output, CallError> {
        let watcher = self.watcher(call, seen);
        self.call(call, &watcher, true, None)
    }

    fn relay(
        &self,
        call: &Call,
        gate: &mut dyn FnMut(StreamStage) -> Flow,
    ) -> Result<Output, CallError> {
        let mut nobody = |_: ProgramEvent<'_>| Flow::Continue;
        let watcher = self.watcher(call, &mut nobody);
        let keeper = Relay {
            lab: self.lab,
            host: &self.host,
            pid: self.pid,
            gate: RefCell::new(gate),
        };
        self.call(call, &watcher, false, Some(&keeper))
    }

    fn sleep(&self, time: Duration) -> SleepEnd {
        let what = format!("nap {} ms", time.as_millis());
        let number = self.lab.begin(&self.host, self.pid, &what);
        let until = self.lab.clock() + time.as_millis() as Millis;
        while self.lab.clock() < until && !self.is_stop_requested() {
            // In steps of a second at most, so that a signal ends the sleep in time.
            self.lab.pass((until - self.lab.clock()).min(1000));
            self.lab.run_daemons();
            self.lab.exit_if_killed(&self.host, self.pid);
        }
        self.lab.finish(number, &self.host, self.pid, &what);
        if self.is_stop_requested() {
            SleepEnd::Interrupted
        } else {
            SleepEnd::Elapsed
        }
    }

    fn sleep_uninterrupted(&self, time: Duration) {
        let what = format!("rest {} ms", time.as_millis());
        let number = self.lab.begin(&self.host, self.pid, &what);
        self.lab.pass(time.as_millis() as Millis);
        self.lab.run_daemons();
        self.lab.finish(number, &self.host, self.pid, &what);
    }

    fn random_below(&self, below: u64) -> u64 {
        self.lab.with(|f| f.random_below(below))
    }

    fn write_part(&self, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        assert_eq!(offset, 0, "only the first block of a device is simulated");
        let (device, what) = (path.to_string_lossy(), format!("write {}", path.display()));
        let number = self.lab.begin(&self.host, self.pid, &what);
        let written = self
            .lab
            .with(|f| f.write_first_block(&self.host, &device, bytes));
        self.lab.finish(number, &self.host, self.pid, &what);
        written
    }

    fn copy_differences(&self, source: &Path, target: &Path, part: Range<u64>) -> io::Result<u64> {
        let (source, target) = (source.to_string_lossy(), target.to_string_lossy());
        let both = 2 * (part.end - part.start);
        self.lab.pass(self.lab.with(|f| f.disk_time(both)));
        self.lab.exit_if_killed(&self.host, self.pid);
        self.lab
            .with(|f| f.copy_from_snapshot(&self.host, &source, &target, &part))
    }

    fn read_input(&self, limit: usize) -> io::Result<Vec<u8>> {
        if self.input.len() > limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(self.input.to_vec())
    }

    fn replace(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        let path = path.to_string_lossy();
        let what = format!("write {path}");
        let number = self.lab.begin(&self.host, self.pid, &what);
        let done = self.lab.with(|f| {
            // An empty file needs no block. Only a whole folder that is full lacks inodes too.
            let needs_room = match path.rsplit_once('/') {
                Some((folder, _)) if text.is_empty() => folder,
                _ => &path[..],
            };
            if f.is_read_only(&self.host, &path) {
                return Err(io::ErrorKind::ReadOnlyFilesystem.into());
            }
            if f.is_disk_full(&self.host, needs_room) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            f.host_mut(&self.host).files.replace(&path, text)
        });
        self.lab.finish(number, &self.host, self.pid, &what);
        done
    }

    /// A file that exists has its room.
    fn overwrite(&self, path: &Path, text: &[u8]) -> io::Result<()> {
        let name = path.to_string_lossy();
        if self.lab.file(&self.host, &name).is_none() {
            return self.replace(path, text);
        }
        let what = format!("write {name}");
        let number = self.lab.begin(&self.host, self.pid, &what);
        let done = self.lab.with(|f| {
            if f.is_read_only(&self.host, &name) {
                return Err(io::ErrorKind::ReadOnlyFilesystem.into());
            }
            f.host_mut(&self.host).files.replace(&name, text)
        });
        self.lab.finish(number, &self.host, self.pid, &what);
        done
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = path.to_string_lossy();
        let what = format!("remove {path}");
        let number = self.lab.begin(&self.host, self.pid, &what);
        let done = self.lab.with(|f| {
            if f.is_read_only(&self.host, &path) {
                return Err(io::Error::from(io::ErrorKind::ReadOnlyFilesystem));
            }
            f.host_mut(&self.host).files.remove(&path);
            Ok(())
        });
        self.lab.finish(number, &self.host, self.pid, &what);
        done
    }

    fn lock(&self, name: &str, purpose: &str) -> Result<Box<dyn LockGuard>, LockError> {
        let no_locks = Quirk::NoLocks(self.host.clone());
        if self.lab.with(|f| f.has_quirk(&no_locks)) {
            return Err(LockError::Io(io::ErrorKind::StorageFull.into()));
        }
        let what = format!("lock {name}");
        let number = self.lab.begin(&self.host, self.pid, &what);
        let taken = self.lab.with(|f| {
            let locks = &mut f.host_mut(&self.host).locks;
            if let Some(lock) = locks.get(name) {
                return Some(holder_of(lock));
            }
            locks.insert(
                name.to_string(),
                Lock {
                    taker: self.pid,
                    holders: vec![self.pid],
                    purpose: purpose.to_string(),
                },
            );
            None
        });
        self.lab.finish(number, &self.host, self.pid, &what);
        match taken {
            Some(holder) => Err(LockError::Held(holder)),
            None => Ok(Box::new(SimLock {
                fleet: self.lab.shared(),
                host: self.host.clone(),
                name: name.to_string(),
                pid: self.pid,
            })),
        }
    }

    fn take_reload_request(&self) -> bool {
        self.lab.with(|f| {
            f.host_mut(&self.host)
                .process_mut(self.pid)
                .is_some_and(|p| std::mem::take(&mut p.reload))
        })
    }

    /// Waits for a time or a signal. Daemons that wait for DRBD's events are simulated in
    /// `daemons`.
    fn wait(
        &self,
        _: Option<&Call>,
        until: Duration,
        _: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError> {
        let until = until.as_millis() as Millis;
        let asked = || {
            self.lab.with(|f| {
                f.host(&self.host)
                    .process(self.pid)
                    .is_some_and(|p| p.reload)
            })
        };
        while self.lab.clock() < until {
            if self.is_stop_requested() || asked() {
                return Ok(());
            }
            self.sleep(Duration::from_millis((until - self.lab.clock()).min(1000)));
        }
        Ok(())
    }

    fn spawn_daemon(&self, argv: &[String]) -> io::Result<()> {
        if argv.first().is_some_and(|name| name == "block-drbd") || watches_a_hold(argv) {
            self.lab.start_hotplug_task(&self.host, argv);
            return Ok(());
        }
        let what = format!("begin {}", argv.join(" "));
        let number = self.lab.begin(&self.host, self.pid, &what);
        match argv.first().is_some_and(|name| name == "xen-drbd-auto") {
            true => self.lab.start_daemon(&self.host, argv),
            // It comes to an end by itself.
            false => drop(self.lab.run_worker(&self.host, self.pid, argv)),
        }
        self.lab.finish(number, &self.host, self.pid, &what);
        Ok(())
    }

    /// Runs the workers one after the other, unless [`Lab::run_side_by_side`] was called.
    fn run_workers(&self, foreman: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>) {
        if self.lab.is_side_by_side() {
            return side_by_side::run_workers(self.lab, &self.host, self.pid, foreman);
        }
        let mut who = 0;
        while let Some(argv) = foreman(WorkerEvent::SlotFree) {
            let what = format!("begin {}", argv.join(" "));
            let number = self.lab.begin(&self.host, self.pid, &what);
            let (printed, code) = self.lab.run_worker(&self.host, self.pid, &argv);
            self.lab.finish(number, &self.host, self.pid, &what);
            report_worker(foreman, who, &printed, code);
            who += 1;
        }
    }

    /// Runs the tasks one after the other, unless [`Lab::run_side_by_side`] was called.
    fn run_tasks(&self, count: usize, most: usize, task: &Task<'_>, say: &dyn Fn(To, &str)) {
        let (lab, host) = (self.lab, self.host.as_str());
        if lab.is_side_by_side() {
            side_by_side::run_tasks(lab, host, self.pid, count, most, task, say);
        } else {
            for number in 0..count {
                lab.run_task(host, self.pid, |system| task(number, system, say));
            }
        }
        lab.exit_if_killed(host, self.pid);
    }

    fn signal_lock_holder(&self, lock: &str, what: LockSignal) -> io::Result<bool> {
        if what == LockSignal::StopPrograms {
            let is_held = self.lock_holder(lock).is_some();
            self.end_programs_of(lock);
            return Ok(is_held);
        }
        if self
            .lock_holder(lock)
            .is_some_and(|holder| holder.state == LockHolderState::Exited)
        {
            return Err(io::ErrorKind::NotFound.into());
        }
        let words = format!("summon {lock} {what:?}");
        let number = self.lab.begin(&self.host, self.pid, &words);
        let found = self.lab.with(|f| {
            let holders = self.holders(f, lock);
            for pid in &holders {
                if let Some(process) = f.host_mut(&self.host).process_mut(*pid) {
                    match what {
                        LockSignal::Reload => process.reload = true,
                        LockSignal::Stop | LockSignal::StopPrograms => process.stopping = true,
                    }
                }
            }
            !holders.is_empty()
        });
        self.lab.finish(number, &self.host, self.pid, &words);
        Ok(found)
    }

    fn notify_service_manager(&self, state: &str) {
        self.lab.with(|f| {
            f.log(format!(
                "{}[{}] notifies {}",
                self.host,
                self.pid,
                state.replace('\n', " ")
            ))
        });
    }

    fn is_stop_requested(&self) -> bool {
        self.lab.with(|f| {
            let clock = f.clock;
            f.host(&self.host)
                .process(self.pid)
                .is_some_and(|p| p.stopping || p.stop_at.is_some_and(|t| t <= clock))
        })
    }
}

impl Console for SimSystem<'_> {
    fn language(&self) -> &Language {
        &self.language
    }

    fn is_interactive(&self) -> bool {
        // The terminal of `cargo test` is not used: without a prepared answer, a test has no
        // operator.
        self.lab.has_answer() || self.reader.is_some() && io::stdin().is_terminal()
    }

    /// The prepared answer is kept for the question of yes or no.
    fn ask(&self, question: &Message) -> Option<String> {
        if !self.is_interactive() {
            return None;
        }
        self.print_message(To::Err, question);
        if self.lab.has_answer() {
            return Some("seen".to_string());
        }
        Some(io::stdin().lines().next()?.ok()?.trim().to_string())
    }

    fn confirm(&self, question: &Message) -> Option<bool> {
        if !self.is_interactive() {
            return None;
        }
        self.print_message(To::Err, question);
        if let Some(answer) = self.lab.take_answer() {
            return Some(answer);
        }
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).ok()?;
        Some(answer.trim().eq_ignore_ascii_case("y"))
    }

    fn say(&self, to: To, line: &str) {
        match to {
            _ if !self.has_reader() => {}
            To::Out | To::Machine => {
                self.out.borrow_mut().push_str(line);
                self.out.borrow_mut().push('\n');
            }
            To::Err
            | To::Warning
            | To::Step
            | To::Progress { .. }
            | To::CopyTotals { .. }
            | To::PauseTime { .. }
            | To::Cancelled
            | To::Notice => {
                if let Some(reader) = self.reader.or(self.upstream) {
                    line.lines().for_each(|l| reader.line(l));
                }
                self.err.borrow_mut().push_str(line);
                self.err.borrow_mut().push('\n');
            }
        }
    }
}

/// migrate2, which relays the stream of a migration.
struct Relay<'k> {
    lab: &'k Lab,
    host: &'k str,
    pid: Pid,
    gate: RefCell<&'k mut dyn FnMut(StreamStage) -> Flow>,
}

impl Relaying for Relay<'_> {
    fn at_stage(&self, stage: StreamStage) -> Flow {
        let what = format!("gate {stage:?}");
        let number = self.lab.begin(self.host, self.pid, &what);
        let flow = (self.gate.borrow_mut())(stage);
        self.lab.finish(number, self.host, self.pid, &what);
        flow
    }
}

struct SimLock {
    fleet: Rc<RefCell<Fleet>>,
    host: String,
    name: String,
    pid: Pid,
}

impl LockGuard for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let Ok(mut fleet) = self.fleet.try_borrow_mut() else {
            return;
        };
        let Some(host) = fleet.hosts.get_mut(&self.host) else {
            return;
        };
        // A process that hangs keeps its locks.
        if host.process(self.pid).is_some_and(|p| p.hung) {
            return;
        }
        if let Some(lock) = host.locks.get_mut(&self.name) {
            lock.holders.retain(|p| *p != self.pid);
            if lock.holders.is_empty() {
                host.locks.remove(&self.name);
            }
        }
    }
}
