//! A fake [`System`] for unit tests: each program prints what the test has prepared.
//!
//! It runs programs, reads files, keeps a clock and plays DRBD's events. A program that the test
//! has not prepared panics, and so do most other methods. So a test finds a call that should not be
//! made.
//!
//! [`recordings`] gives tests the recorded output of real programs.

use crate::system::{
    Call, CallError, CallResult, ExitStatus, Flow, LockError, LockGuard, LockHolder, LockSignal,
    Output, ProgramEvent, SleepEnd, StreamStage, System, Task, To, WorkerEvent,
};
use crate::system::{Look, Traceless};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::iter;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The recorded output of real programs, as pairs of a name and a text. They are read from the
/// `.txt` files in this folder of tests/recorded, where each text follows a line `==> NAME <==`.
pub(crate) fn recordings(folder: &str) -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/recorded")
        .join(folder);
    let files = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "txt"));
    let mut all = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let text = text.strip_suffix('\n').unwrap();
        for one in text.strip_prefix("==> ").unwrap().split("\n==> ") {
            let (name, text) = one.split_once(" <==\n").unwrap();
            all.push((name.to_string(), text.to_string()));
        }
    }
    all.sort();
    all
}

pub(crate) fn exited(code: i32, stdout: &str, stderr: &str) -> Output {
    Output {
        status: ExitStatus::Exit(code),
        stdout: stdout.to_string(),
        stderr: stderr.to_string(),
    }
}

#[derive(Default)]
pub(crate) struct FakeSystem {
    /// For each command line, the answers that are still to be given.
    pending_answers: RefCell<BTreeMap<String, Vec<FakeAnswer>>>,
    files: BTreeMap<PathBuf, Vec<u8>>,
    calls: RefCell<Vec<Call>>,
    /// The clock, which goes on only while somebody sleeps or waits.
    clock: Cell<Duration>,
    events: Vec<(Duration, String)>,
}

/// What a program does.
#[derive(Clone)]
enum FakeAnswer {
    Ends(Output),
    /// The program exceeds its time limit.
    Hangs,
    /// The program is not installed.
    Missing,
}

impl FakeSystem {
    pub(crate) fn new() -> FakeSystem {
        FakeSystem::default()
    }

    /// Prepares what a program prints. `argv` is the call as its `Display` shows it. If there are
    /// several answers to it, each is given once, and the last one from then on.
    pub(crate) fn answers(self, argv: &str, exit: i32, stdout: &str, stderr: &str) -> FakeSystem {
        self.with(argv, FakeAnswer::Ends(exited(exit, stdout, stderr)))
    }

    pub(crate) fn hangs(self, argv: &str) -> FakeSystem {
        self.with(argv, FakeAnswer::Hangs)
    }

    pub(crate) fn missing(self, argv: &str) -> FakeSystem {
        self.with(argv, FakeAnswer::Missing)
    }

    pub(crate) fn file(mut self, path: &str, text: &str) -> FakeSystem {
        self.files
            .insert(PathBuf::from(path), text.as_bytes().to_vec());
        self
    }

    /// What `drbdsetup events2` prints, each line with its time.
    pub(crate) fn events(mut self, events: Vec<(Duration, String)>) -> FakeSystem {
        self.events = events;
        self
    }

    /// All calls so far, as their `Display` shows them.
    pub(crate) fn command_lines(&self) -> Vec<String> {
        self.calls.borrow().iter().map(Call::to_string).collect()
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        self.calls.borrow().clone()
    }

    fn with(self, argv: &str, answer: FakeAnswer) -> FakeSystem {
        self.pending_answers
            .borrow_mut()
            .entry(argv.to_string())
            .or_default()
            .push(answer);
        self
    }
}

impl Look for FakeSystem {
    fn traceless(&self) -> Traceless<'_> {
        Traceless::of(self)
    }

    fn now(&self) -> SystemTime {
        unimplemented!()
    }

    fn clock(&self) -> Duration {
        self.clock.get()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "no such file");
        self.files.get(path).cloned().ok_or_else(missing)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let inside = self.files.keys().filter(|it| it.parent() == Some(folder));
        let names = inside.filter_map(|it| Some(it.file_name()?.to_str()?.to_string()));
        Ok(names.collect())
    }

    fn lock_holder(&self, _: &str) -> Option<LockHolder> {
        unimplemented!()
    }

    fn log(&self, _: &str) {}
}

impl System for FakeSystem {
    fn run(&self, call: &Call) -> CallResult {
        self.calls.borrow_mut().push(call.clone());
        let mut answers = self.pending_answers.borrow_mut();
        let Some(queue) = answers.get_mut(&call.to_string()) else {
            panic!("the test has no answer to: {call}");
        };
        let answer = if queue.len() > 1 {
            queue.remove(0)
        } else {
            queue[0].clone()
        };
        match answer {
            FakeAnswer::Ends(output) => Ok(output),
            FakeAnswer::Missing => Err(CallError::NotFound(call.program.clone())),
            FakeAnswer::Hangs => Err(CallError::TimedOut {
                call: call.to_string(),
                limit: call.limit.unwrap_or_else(|| panic!("{call} has no limit")),
                detail: String::new(),
            }),
        }
    }

    fn watch(&self, _: &Call, _: &mut dyn FnMut(ProgramEvent<'_>) -> Flow) -> CallResult {
        unimplemented!()
    }

    fn relay(&self, _: &Call, _: &mut dyn FnMut(StreamStage) -> Flow) -> CallResult {
        unimplemented!()
    }

    fn sleep(&self, time: Duration) -> SleepEnd {
        self.clock.set(self.clock.get() + time);
        SleepEnd::Elapsed
    }

    fn random_below(&self, _: u64) -> u64 {
        unimplemented!()
    }

    fn replace(&self, _: &Path, _: &[u8]) -> io::Result<()> {
        unimplemented!()
    }

    fn lock(&self, _: &str, _: &str) -> Result<Box<dyn LockGuard>, LockError> {
        unimplemented!()
    }

    fn is_stop_requested(&self) -> bool {
        unimplemented!()
    }

    fn take_reload_request(&self) -> bool {
        unimplemented!()
    }

    /// Plays the prepared events as `drbdsetup events2` would: first those up to now, as its dump
    /// of the current state, then the line that ends the dump, then each later one at its time.
    /// Even events after `until` are played. Unless `on_line` stops it, the clock ends at `until`.
    fn wait(
        &self,
        _: Option<&Call>,
        until: Duration,
        on_line: &mut dyn FnMut(&str) -> Flow,
    ) -> Result<(), CallError> {
        let began = self.clock();
        let past = self.events.iter().filter(|(at, _)| *at <= began);
        for (_, line) in past {
            let _ = on_line(line);
        }
        let end_of_dump = (began, "exists -".to_string());
        let coming = self.events.iter().filter(|(at, _)| *at > began);
        for (at, line) in iter::once(&end_of_dump).chain(coming) {
            self.clock.set(*at);
            if on_line(line) == Flow::Stop {
                return Ok(());
            }
        }
        self.clock.set(until);
        Ok(())
    }

    fn spawn_daemon(&self, _: &[String]) -> io::Result<()> {
        unimplemented!()
    }

    fn run_workers(&self, _: &mut dyn FnMut(WorkerEvent<'_>) -> Option<Vec<String>>) {
        unimplemented!()
    }

    fn run_tasks(&self, _: usize, _: usize, _: &Task<'_>, _: &dyn Fn(To, &str)) {
        unimplemented!()
    }

    fn signal_lock_holder(&self, _: &str, _: LockSignal) -> io::Result<bool> {
        unimplemented!()
    }

    fn notify_service_manager(&self, _: &str) {
        unimplemented!()
    }
}
