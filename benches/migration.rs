//! Compares one migration with `xl migrate`, and `migrate ALL` with a shell loop of it, on
//! simulated hosts.
//!
//! Everything is a real process: the executable, and the simulator of tests/sim in place of the
//! other programs. Each program takes as long as on a real machine ([`takes`]), memory is copied at
//! 100 MiB/s, and the hosts take 0.8 s while the guest is suspended.

use crate::table::{Limit, ROUNDS, Row, alternating, seconds};
use sim::Lab;
use sim::processes::{Folder, Programs, run_as_program};
use std::env;
use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use xen_drbd::core::drbd::Fencing;

/// Memory of each guest in MiB.
const MEMORY: u64 = 128;

/// How long a program takes on a machine that is some years old, in addition to the few
/// milliseconds of the simulator.
fn takes(name: &str, words: &[String]) -> Duration {
    Duration::from_millis(match name {
        // A request over an open connection, or a new login.
        "ssh" if is_connected(words) => 5,
        "ssh" => 150,
        "xl" => 10,
        "drbdadm" => 5,
        _ => 0,
    })
}

/// Whether ssh uses an open connection. The first call with a control socket logs in and creates a
/// file that marks the connection as open, until `-O exit`.
fn is_connected(words: &[String]) -> bool {
    let socket = words
        .iter()
        .find_map(|word| word.strip_prefix("ControlPath="));
    let Some(socket) = socket.filter(|socket| *socket != "none") else {
        return false;
    };
    let mark = format!("{socket}.login");
    if words.iter().any(|word| word == "-O") {
        return fs::remove_file(&mark).is_ok();
    }
    Path::new(&mark).exists() || fs::write(&mark, "").is_err()
}

/// Acts as a program of a simulated host, if this executable is called by that name.
pub fn as_a_tool() -> Option<ExitCode> {
    let argv: Vec<OsString> = env::args_os().collect();
    let words: Vec<String> = env::args().collect();
    let name = words.first()?.rsplit('/').next()?.to_string();
    // Called by its own name, it is the benchmark.
    if name.starts_with("comparisons") {
        return None;
    }
    note(&words);
    thread::sleep(takes(&name, &words));
    run_as_program(&argv)
}

/// Logs the host and the command line of a program, if the list of calls exists.
fn note(words: &[String]) {
    // The program's path, or the first directory in PATH, belongs to the host.
    let path = env::var("PATH").unwrap_or_default();
    let bin = match words[0].rsplit_once('/') {
        Some((bin, _)) => Path::new(bin),
        None => Path::new(path.split(':').next().unwrap_or_default()),
    };
    let Some(host) = bin.parent() else {
        return;
    };
    let list = host.join("../../calls");
    if let Ok(mut file) = OpenOptions::new().append(true).open(list) {
        let host = host.file_name().unwrap_or_default().to_string_lossy();
        let words: Vec<&str> = [&*host]
            .into_iter()
            .chain(words.iter().map(String::as_str))
            .collect();
        let line = serde_json::to_string(&words).expect("words");
        let _ = file.write_all(format!("{line}\n").as_bytes());
    }
}

pub struct Hosts {
    folder: Folder,
    _temp: TempDir,
}

impl Hosts {
    /// dom0-alpha runs these domUs, each with a replica on the host named with it. `open`:
    /// drbd.conf always allows two Primaries, which a plain `xl migrate` needs.
    pub fn new(domus: &[(&str, &str)], open: bool) -> Hosts {
        let temp = tempfile::tempdir().expect("a folder");
        let lab = Lab::home_of(7, MEMORY, domus);
        // A plain `xl migrate` uses root's ordinary key.
        lab.with(|fleet| {
            fleet
                .hosts
                .values_mut()
                .for_each(|host| host.root_ssh = true)
        });
        for (domu, _) in domus {
            lab.configure(domu, |conf| {
                conf.two_primaries = open;
                conf.fencing = Fencing::ResourceOnly;
            });
        }
        let programs = Programs {
            lab: env::current_exe().expect("our own path"),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let folder = Folder::make(&temp.path().join("hosts"), lab, &programs).expect("made");
        folder.set_pace(1.0).expect("set");
        Hosts {
            folder,
            _temp: temp,
        }
    }

    /// Programs append their calls to this file, if it exists.
    pub fn calls(&self) -> PathBuf {
        self.folder.dir().join("calls")
    }

    /// The root directory of each host.
    pub fn roots(&self) -> Vec<PathBuf> {
        let hosts = self.folder.hosts().expect("the hosts");
        hosts.iter().map(|host| self.folder.root(host)).collect()
    }

    /// Repeats a call from that list. ssh only takes its time, because the programs on the other
    /// host are in the list as well.
    pub fn again(&self, call: &[String]) {
        let words: Vec<&str> = call[1..].iter().map(String::as_str).collect();
        if words[0].ends_with("/ssh") {
            return thread::sleep(takes("ssh", &call[1..]));
        }
        self.output(&call[0], &words);
    }

    /// Runs a command with any exit code.
    pub fn run_any(&self, words: &[&str]) {
        self.output("dom0-alpha", words);
    }

    fn output(&self, host: &str, words: &[&str]) -> Output {
        let mut command = self.folder.command(host, words);
        command.stdin(Stdio::null()).output().expect("it runs")
    }

    fn run(&self, words: &[&str]) {
        let output = self.output("dom0-alpha", words);
        assert!(
            output.status.success(),
            "{words:?}: {}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// Runs `done`, and measures the seconds from the suspension of the guest on the source to its
    /// start on the target.
    fn pause(&self, done: impl FnOnce() + Send) -> f64 {
        let journal = self.folder.dir().join("journal.txt");
        let before = fs::metadata(&journal).map_or(0, |m| m.len()) as usize;
        thread::scope(|scope| {
            let doing = scope.spawn(done);
            let (mut stopped, mut runs) = (None, None);
            while !doing.is_finished() && runs.is_none() {
                let text = fs::read(&journal).unwrap_or_default();
                let text =
                    String::from_utf8_lossy(text.get(before..).unwrap_or_default()).into_owned();
                if stopped.is_none() && text.contains("dom0-alpha: web suspended") {
                    stopped = Some(Instant::now());
                }
                if text.contains("dom0-beta: web started") {
                    runs = Some(Instant::now());
                }
                thread::sleep(Duration::from_millis(1));
            }
            doing.join().expect("it went well");
            let (stopped, runs) = (stopped.expect("it stopped"), runs.expect("it runs"));
            (runs - stopped).as_secs_f64()
        })
    }
}

pub fn one() -> Vec<Row> {
    let measured = |open: bool, words: &[&str]| {
        let hosts = Hosts::new(&[("web", "dom0-beta")], open);
        let mut whole = 0.0;
        let pause = hosts.pause(|| whole = seconds(|| hosts.run(words)));
        [whole, pause]
    };
    let [whole, pause] = alternating(
        ROUNDS,
        || measured(false, &["xen-migrate", "migrate", "web"]),
        || measured(true, &["xl", "migrate", "web", "dom0-beta"]),
    );
    let row = |what: &str, (ours, other), limit| Row {
        what: what.to_string(),
        ours,
        other,
        unit: "s",
        beside: "xl migrate",
        limit,
    };
    let limit = Limit::AtMost(1.25).with_goal(Limit::Longer(0.5));
    vec![
        row("a migration, whole time", whole, limit),
        row("a migration, pause of the guest", pause, Limit::AtMost(1.1)),
    ]
}

/// Several domUs to two hosts, each of which has its own link.
pub fn all() -> Vec<Row> {
    let domus = [
        ("web", "dom0-beta"),
        ("db", "dom0-gamma"),
        ("mail", "dom0-beta"),
        ("dns", "dom0-gamma"),
    ];
    let [(ours, other)] = alternating(
        ROUNDS,
        || {
            let hosts = Hosts::new(&domus, false);
            [seconds(|| hosts.run(&["xen-migrate", "migrate", "ALL"]))]
        },
        || {
            let hosts = Hosts::new(&domus, true);
            [seconds(|| {
                for (domu, to) in domus {
                    hosts.run(&["xl", "migrate", domu, to]);
                }
            })]
        },
    );
    // The speed in domUs per minute.
    let speed = |time: f64| domus.len() as f64 / time * 60.0;
    vec![Row {
        what: "migrate ALL, 4 domUs to 2 hosts".to_string(),
        ours: speed(ours),
        other: speed(other),
        unit: "a minute",
        beside: "a loop of xl migrate",
        limit: Limit::AtLeast(1.4).with_goal(Limit::AtLeast(1.5)),
    }]
}
