//! A source and two targets with a real sshd each, and one copy of a guest's memory between them.

use crate::dom0::{Dom0, Fleet, SYSTEM_PATH};
use crate::link::guest::{self, DOMID, Guest};
use crate::link::mapping::Mapping;
use crate::link::memory::Memory;
use crate::link::usage;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;
use xen_drbd::core::action::ReceiveChecks;
use xen_drbd::core::memory_stream::WireTotals;
use xen_drbd::core::memory_stream::options::WireOptions;
use xen_drbd::host::context::{Context, Environment};
use xen_drbd::migration::memory_stream::XlTransport;
use xen_drbd::system::real::RealSystem;
use xen_drbd::system::{Look, System};

#[derive(Clone, Copy)]
pub enum Way {
    Ours,
    OursWithMaxPause,
    Ssh,
    SshCompressing,
    /// `COMPRESSOR | ssh`, and the same program unpacks on the target.
    Piped(Compressor),
}

/// What an admin would put in front of ssh.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compressor {
    Lz4,
    Zstd,
}

impl Compressor {
    pub const ALL: [Compressor; 2] = [Compressor::Lz4, Compressor::Zstd];

    pub fn program(self) -> &'static str {
        match self {
            Compressor::Lz4 => "lz4",
            Compressor::Zstd => "zstd",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Compressor::Lz4 => "lz4 | ssh",
            Compressor::Zstd => "zstd -1 | ssh",
        }
    }

    /// A shell that compresses its input for `ssh`.
    fn before(self, ssh: &Command) -> Command {
        let mut sh = Command::new("sh");
        sh.env_clear().env("PATH", SYSTEM_PATH).arg("-c");
        sh.arg(format!("{} -1 -c | \"$@\"", self.program()));
        sh.arg("sh").arg(ssh.get_program()).args(ssh.get_args());
        sh
    }
}

/// Sizes are in MiB.
pub struct Copied {
    /// From the banner to the end of the connection.
    pub seconds: f64,
    pub wire: f64,
    /// The most that the process next to xl has used, on the source and on the target.
    pub memory: [f64; 2],
    /// The CPU seconds of each end, with ssh or sshd and without the stand-ins.
    pub cpu: [f64; 2],
}

/// In seconds.
#[derive(Serialize, Deserialize)]
pub struct Migrated {
    /// From the suspend until the target has read all.
    pub last_copy: f64,
    pub whole: f64,
    /// By caps and by the last copy, as time at full speed.
    pub work_lost: f64,
}

pub struct Hosts(Fleet);

impl Hosts {
    pub fn new() -> Hosts {
        let fleet = Fleet::new(&["dom0-alpha", "dom0-beta", "dom0-gamma"]);
        fleet.exchange_keys();
        fleet.beta().write(
            "/etc/xen/migrate-status.txt",
            "# version 1\nweb\tarriving\tdom0-alpha\t2026-01-01T00:00:00Z\n# EOF rows=1\n",
        );
        // On this host, the same key may run any command.
        fleet.dom0s[2].authorise_only(&fleet.alpha().public());
        Hosts(fleet)
    }

    pub fn copy(&self, way: Way, memory: &Memory, mapping: Mapping) -> Copied {
        let (mut child, _answers) = self.connect(way, mapping);
        let cpu_before = usage::seconds_of_children();
        let begin = Instant::now();
        let mut input = child.stdin.take().expect("its input");
        let length = memory.write_stream(&mut input, mapping);
        let status = fs::read_to_string(format!("/proc/{}/status", child.id()));
        drop(input);
        let ended = child.wait_with_output().expect("ssh");
        let seconds = begin.elapsed().as_secs_f64();

        let log = String::from_utf8_lossy(&ended.stderr);
        let length = length.expect(&log);
        let has_arrived = log.lines().any(|line| line == length.to_string());
        assert!(ended.status.success() && has_arrived, "{log}");
        let totals = log.lines().find_map(WireTotals::parse_log_line);
        Copied {
            seconds,
            wire: totals.map_or(length as f64, |totals| totals.wire as f64) / 1_048_576.0,
            memory: [&*status.expect("a process"), &*log].map(usage::peak_memory),
            cpu: [
                usage::seconds_of_children() - cpu_before,
                usage::seconds_of_target(&log),
            ],
        }
    }

    /// Migrates a guest that keeps rewriting this memory.
    pub fn migrate(&self, way: Way, memory: &Memory) -> Migrated {
        let guest = Guest::start(self.0.alpha(), memory);
        let (mut child, _answers) = self.connect(way, Mapping::Instant);
        let begin = guest::now();
        let sent = guest.send(&mut child.stdin.take().expect("its input"));
        let length = sent.as_ref().map(|sent| sent.bytes.to_string()).ok();
        let (mut log, mut arrived) = (String::new(), None);
        for line in BufReader::new(child.stderr.take().expect("its log")).lines() {
            let line = line.expect("a line");
            if length.as_ref() == Some(&line) {
                arrived = Some(guest::now());
            }
            log += &format!("{line}\n");
        }
        child.wait().expect("ssh");

        let (sent, arrived) = (sent.expect(&log), arrived.expect(&log));
        let caps: Vec<u32> = guest.caps().iter().map(|(_, cap)| *cap).collect();
        eprintln!("pages of each round: {:?}; caps: {caps:?}", sent.rounds);
        assert_eq!(caps.last(), Some(&0), "a cap is left: {log}");
        Migrated {
            last_copy: arrived - sent.suspended,
            whole: arrived - begin,
            work_lost: arrived - begin - guest.work(begin, sent.suspended),
        }
    }

    /// Starts the transport, and waits for the banner.
    fn connect(&self, way: Way, mapping: Mapping) -> (Child, BufReader<ChildStdout>) {
        let (alpha, beta, gamma) = (self.0.alpha(), self.0.beta(), &self.0.dom0s[2]);
        beta.write_program("xl", &receiver(beta, mapping));
        let mut command = match way {
            Way::Ours => self.transport(""),
            Way::OursWithMaxPause => {
                self.transport(&format!("--max-pause=1s --domu=web --domid={DOMID}"))
            }
            Way::Ssh => alpha.ssh(&[], gamma, &[&receiver(gamma, mapping)]),
            Way::SshCompressing => alpha.ssh(&["-C"], gamma, &[&receiver(gamma, mapping)]),
            Way::Piped(compressor) => {
                let (program, receiver) = (compressor.program(), receiver(gamma, mapping));
                let unpack = format!("{program} -d -c | {{\n{receiver}\n}}");
                compressor.before(&alpha.ssh(&[], gamma, &[&unpack]))
            }
        };
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("ssh");
        let mut answers = BufReader::new(child.stdout.take().expect("its output"));
        answers.read_line(&mut String::new()).expect("a banner");
        (child, answers)
    }

    /// What `xl migrate` runs for `xen-migrate migrate web`, with further options for the sender.
    fn transport(&self, options: &str) -> Command {
        let alpha = self.0.alpha();
        let system = RealSystem::new(Some(alpha.root.clone()));
        let environment = Environment::default();
        let context = Context {
            root: alpha.root.to_str(),
            path: alpha.bin.to_str(),
            ..Context::new(&system, &system, &environment)
        };
        let transport = XlTransport {
            from: &"dom0-alpha".parse().expect("a name"),
            to: &"dom0-beta".parse().expect("a name"),
            domu: &"web".parse().expect("a name"),
            checks: &ReceiveChecks::default(),
            shared: &[],
            target_has_aes: system.has_aes(),
        };
        let words = transport.command(context, WireOptions::default());
        let words = words.replace(&system.own_executable(), env!("CARGO_BIN_EXE_xen-drbd"));
        let words = words.replacen(" -- ", &format!(" {options} -- "), 1);
        let mut sh = Command::new("sh");
        sh.env_clear().env("PATH", SYSTEM_PATH).arg("-c");
        sh.arg(format!("exec {words} dom0-beta xl migrate-receive"));
        sh
    }
}

/// The script that takes the place of xl on a target. It reads the stream, and prints its length and
/// what that host has used for it.
fn receiver(target: &Dom0, mapping: Mapping) -> String {
    let (reader, report) = (mapping.reader(), usage::report_of_target(target.sshd_pid()));
    format!("echo 'xl migration receiver'\n{{\n{reader}\n{report}\n}} >&2")
}
