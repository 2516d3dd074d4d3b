//! The directory of the benchmark: a root for the daemon, a PATH with the replaced programs, and
//! their state and log.

use crate::daemon::{stand_in, texts};
use rustix::process::{Pid, Signal};
use rustix::time::{ClockId, clock_gettime};
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;
use tempfile::TempDir;

/// The environment variable with this directory.
pub const VARIABLE: &str = "XEN_DRBD_BENCH";

/// The longest wait for anything, in seconds.
const TOO_LONG: u64 = 60;

/// CLOCK_MONOTONIC in nanoseconds, which is the same in all processes.
pub fn clock() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// The directory for a replaced program: from the environment, or from the path that it was called
/// by.
pub fn of_a_stand_in() -> Option<PathBuf> {
    let called = PathBuf::from(std::env::args_os().next()?);
    let above = called
        .parent()
        .filter(|bin| bin.is_absolute())
        .and_then(Path::parent)
        .map(PathBuf::from);
    std::env::var_os(VARIABLE).map(PathBuf::from).or(above)
}

/// Adds a line with the current time to the log. It is a single write(2) to a file opened for
/// appending, so lines of several processes do not mix.
pub fn mark(stage: &Path, what: &str) {
    let now = clock();
    if let Ok(mut file) = OpenOptions::new().append(true).open(stage.join("log")) {
        let _ = file.write_all(format!("{now} {what}\n").as_bytes());
    }
}

pub fn resources(stage: &Path) -> usize {
    fs::read_to_string(stage.join("resources"))
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(0)
}

/// The state of the replaced programs, as files in directories.
pub struct Marks(PathBuf);

impl Marks {
    pub fn of(stage: &Path) -> Marks {
        Marks(stage.join("marks"))
    }

    /// The names of all files of a kind, sorted.
    pub fn names(&self, kind: &str) -> Vec<String> {
        let Ok(entries) = fs::read_dir(self.0.join(kind)) else {
            return vec![];
        };
        let mut names: Vec<String> = entries
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }

    pub fn get(&self, kind: &str, name: &str) -> Option<String> {
        fs::read_to_string(self.0.join(kind).join(name)).ok()
    }

    pub fn set(&self, kind: &str, name: &str, text: &str) {
        let _ = fs::create_dir_all(self.0.join(kind));
        let _ = fs::write(self.0.join(kind).join(name), text);
    }

    pub fn unset(&self, kind: &str, name: &str) {
        let _ = fs::remove_file(self.0.join(kind).join(name));
    }
}

/// A line of the log.
pub struct Line {
    /// The time by [`clock`].
    pub at: u64,
    /// `event`, or the command line of a program.
    pub what: String,
}

/// The benchmark with some domUs, none of which has a connection to its peer.
pub struct Stage {
    folder: TempDir,
    conductor: UnixListener,
}

/// The connection to the running `drbdsetup events2`, which waits for events to print.
pub struct Events(UnixStream);

impl Stage {
    /// Creates the directory, in memory if possible, as `/run` is in memory on a real host.
    pub fn new(domus: usize) -> Stage {
        let memory = Path::new("/dev/shm");
        let folder = tempfile::Builder::new()
            .prefix("xen-drbd-bench-")
            .tempdir_in(memory)
            .or_else(|_| TempDir::new());
        let folder = folder.expect("a folder for the stage");
        let at = |path: &str| folder.path().join(path);
        for path in [
            "bin",
            "marks",
            "root/proc",
            "root/run",
            "root/etc/xen/drbd-auto",
        ] {
            fs::create_dir_all(at(path)).expect("a folder of the stage");
        }
        let this = std::env::current_exe().expect("this program");
        for tool in stand_in::NAMES {
            symlink(&this, at("bin").join(tool)).expect("a stand-in");
        }
        let write =
            |path: &str, text: &str| fs::write(at(path), text).expect("a file of the stage");
        write("log", "");
        write("resources", &domus.to_string());
        write("dump.xml", &texts::dump_xml(domus));
        write("any.cfg", &texts::config("any"));
        write("root/proc/drbd", texts::PROC_DRBD);
        for number in 0..domus {
            let name = texts::name(number);
            write(
                &format!("root/etc/xen/drbd-auto/{name}.cfg"),
                &texts::config(&name),
            );
        }
        let conductor = UnixListener::bind(at("conductor")).expect("a socket on the stage");
        conductor
            .set_nonblocking(true)
            .expect("a socket that does not wait");
        Stage { folder, conductor }
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// `xen-drbd-auto` with these arguments.
    pub fn auto(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_xen-drbd"));
        command
            .arg0("xen-drbd-auto")
            .arg("--root")
            .arg(self.path().join("root"))
            .arg("--path")
            .arg(self.path().join("bin"));
        command
            .args(words)
            .env(VARIABLE, self.path())
            .stdin(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    /// A shell command in this environment.
    pub fn sh(&self, line: &str) -> Command {
        let mut path = OsString::from(self.path().join("bin"));
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let mut command = Command::new("sh");
        command
            .args(["-c", line])
            .env("PATH", path)
            .env(VARIABLE, self.path());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    /// Waits until a `drbdsetup events2` has printed the current state.
    pub fn events(&self) -> Events {
        let mut waited = 0;
        let stream = loop {
            if let Ok((stream, _)) = self.conductor.accept() {
                break stream;
            }
            assert!(
                waited < TOO_LONG * 500,
                "nobody listens to drbdsetup events2:\n{}",
                self.story()
            );
            waited += 1;
            pause(2);
        };
        stream.set_nonblocking(false).expect("a socket that waits");
        stream
            .set_read_timeout(Some(Duration::from_secs(TOO_LONG)))
            .expect("a time limit");
        let mut ready = String::new();
        BufReader::new(&stream)
            .read_line(&mut ready)
            .expect("a word of drbdsetup events2");
        assert_eq!(ready, "ready\n");
        // The reader needs some time to read that state.
        pause(50);
        Events(stream)
    }

    /// The lines of the log so far.
    pub fn lines(&self) -> Vec<Line> {
        let text = fs::read_to_string(self.path().join("log")).expect("the log of the stage");
        let line = |line: &str| {
            line.split_once(' ').and_then(|(at, what)| {
                Some(Line {
                    at: at.parse().ok()?,
                    what: what.to_string(),
                })
            })
        };
        text.lines().filter_map(line).collect()
    }

    pub fn forget(&self) {
        fs::write(self.path().join("log"), "").expect("the log of the stage");
    }

    /// Connects the peer of a domU, with the event of DRBD. Returns the log from then until `xl
    /// create`.
    pub fn back(&self, events: &mut Events, number: usize) -> Vec<Line> {
        self.forget();
        Marks::of(self.path()).set("connected", &texts::name(number), "");
        events.say(&format!("back {number}"));
        for _ in 0..TOO_LONG * 100 {
            let mut lines = self.lines();
            if let Some(end) = lines
                .iter()
                .position(|line| line.what.starts_with("xl create"))
            {
                lines.truncate(end + 1);
                return lines;
            }
            pause(10);
        }
        panic!(
            "nobody answered the event with xl create:\n{}",
            self.story()
        );
    }

    fn story(&self) -> String {
        self.lines()
            .iter()
            .map(|line| format!("{} {}\n", line.at, line.what))
            .collect()
    }
}

impl Events {
    /// Lets `drbdsetup events2` print something.
    pub fn say(&mut self, order: &str) {
        self.0
            .write_all(format!("{order}\n").as_bytes())
            .expect("drbdsetup events2 listens");
    }
}

/// The daemon, which is ended when this is dropped.
pub struct Daemon(Pid);

impl Daemon {
    /// Finds the daemon's pid in its lock file, which begins with `pid PID`.
    pub fn of(stage: &Stage) -> Daemon {
        let lock = stage
            .path()
            .join("root/run/xen-migrate/xen-drbd-auto-daemon.lock");
        let text = fs::read_to_string(lock).unwrap_or_default();
        let pid = text
            .strip_prefix("pid ")
            .and_then(|rest| rest.split(' ').next()?.parse().ok())
            .and_then(Pid::from_raw);
        Daemon(pid.expect("a daemon that waits"))
    }

    pub fn pid(&self) -> u32 {
        self.0.as_raw_nonzero().get() as u32
    }

    /// Lets the daemon check all domUs now.
    pub fn refresh(&self) {
        rustix::process::kill_process(self.0, Signal::HUP).expect("a daemon that can be called");
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = rustix::process::kill_process(self.0, Signal::TERM);
        for _ in 0..500 {
            // The daemon is not a child of this process, so look for its pid until it is gone.
            let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
            if !stat.contains("xen-drbd") || stat.contains(") Z ") {
                return;
            }
            pause(10);
        }
    }
}

/// A program that is ended when this is dropped.
pub struct Running(pub Child);

impl Running {
    pub fn new(mut command: Command) -> Running {
        Running(
            command
                .process_group(0)
                .spawn()
                .expect("a program that can be started"),
        )
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let group = Pid::from_child(&self.0);
        let ask = |signal| {
            let _ = rustix::process::kill_process_group(group, signal);
        };
        ask(Signal::TERM);
        for _ in 0..200 {
            if self.0.try_wait().is_ok_and(|ended| ended.is_some()) {
                return;
            }
            pause(10);
        }
        ask(Signal::KILL);
        let _ = self.0.wait();
    }
}

pub fn pause(milliseconds: u64) {
    thread::sleep(Duration::from_millis(milliseconds));
}
