//! The time that the memory of a guest takes over a link of 1 Gbit/s and over an unlimited one:
//! through the executable at both ends, over plain ssh, over `ssh -C`, and through a compressor in
//! front of ssh.
//!
//! The benchmark starts itself once more in a new network namespace, whose loopback is the link.

mod guest;
mod hosts;
pub mod mapping;
mod memory;
pub mod pause;
mod usage;

use crate::dom0::{can_run_sshd, find};
use crate::table::{Limit, Row, median};
use hosts::{Compressor, Copied, Hosts, Way};
use mapping::Mapping;
use memory::{Kind, Memory};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use xen_drbd::core::memory_stream::frames::Packing;

/// The first argument of the process in the namespace. The namespace outside and the name of the
/// benchmark follow.
const INSIDE: &str = "--link-in-namespace";

const NAME: &str = "link";

const ROUNDS: usize = 3;

const ENDS: [&str; 2] = ["source", "target"];

/// The options of `tc qdisc … tbf`.
const GIGABIT: [&str; 6] = ["rate", "1gbit", "burst", "512kb", "latency", "5ms"];

/// A slow processor cannot fill the link with compressed data, and neither can a pipe. It is enough
/// to take this share of the faster pipe's time.
const SHARE_OF_PIPE: f64 = 0.75;

/// In MiB.
const MOST_MEMORY: f64 = 64.0;

/// What is copied and how, with its limit on 1 Gbit/s.
const CASES: [LinkCase; 4] = [
    LinkCase::new(Kind::FreshGuest, Mapping::Instant, 0.40),
    LinkCase::new(Kind::PageCache, Mapping::Instant, 0.56),
    LinkCase::new(Kind::Random, Mapping::Instant, 1.03),
    LinkCase::new(Kind::PageCache, Mapping::InTurns, 0.56),
];

struct LinkCase {
    kind: Kind,
    mapping: Mapping,
    limit: f64,
}

impl LinkCase {
    const fn new(kind: Kind, mapping: Mapping, limit: f64) -> LinkCase {
        LinkCase {
            kind,
            mapping,
            limit,
        }
    }

    fn name(&self) -> String {
        match self.mapping {
            Mapping::Instant => self.kind.name().to_string(),
            Mapping::InTurns => format!("{} in turns", self.kind.name()),
        }
    }
}

/// All cases, or the one that `XEN_DRBD_BENCH_CASE` names.
fn cases() -> impl Iterator<Item = LinkCase> {
    let asked = env::var("XEN_DRBD_BENCH_CASE").ok();
    let is_asked = move |case: &LinkCase| asked.as_ref().is_none_or(|name| *name == case.name());
    CASES.into_iter().filter(is_asked)
}

/// For one case. Times are in seconds, sizes in MiB.
#[derive(Serialize, Deserialize)]
struct Figures {
    mib: f64,
    /// The share that is left when all is compressed.
    left_by_lz4: f64,
    left_by_zstd: f64,
    gigabit: Times,
    unlimited: Times,
    /// Measured once and on the slow link: it takes minutes, and the processor is its limit.
    ssh_compressing: Option<f64>,
}

#[derive(Serialize, Deserialize)]
struct Times {
    ours: f64,
    plain: f64,
    wire: f64,
    /// The most that our process used on the source and on the target.
    memory: [f64; 2],
    /// CPU seconds for each GiB, on the source and on the target.
    cpu: [f64; 2],
    plain_cpu: [f64; 2],
    /// The faster of the pipes, each measured once. `None` for random data.
    pipe: Option<(Compressor, f64)>,
}

impl Times {
    /// This limit, or else a share of the faster pipe's time.
    fn limit(&self, share_of_plain: f64) -> Limit {
        let limit = Limit::AtMost(share_of_plain);
        match self.pipe {
            Some((compressor, seconds)) => limit.or(Limit::ShareOf {
                share: SHARE_OF_PIPE,
                seconds,
                way: compressor.name(),
            }),
            None => limit,
        }
    }
}

pub fn rows() -> Vec<Row> {
    let Some(all) = from_namespace::<Vec<Figures>>(NAME) else {
        return vec![];
    };
    let measured = cases().zip(&all);
    let mut rows: Vec<Row> = measured.flat_map(|(case, of)| rows_of(&case, of)).collect();
    for (end, name) in ENDS.into_iter().enumerate() {
        let times = all.iter().flat_map(|of| [&of.gigabit, &of.unlimited]);
        rows.push(Row {
            what: format!("memory of the stream's process, {name}"),
            ours: times.map(|times| times.memory[end]).fold(0.0, f64::max),
            other: MOST_MEMORY,
            unit: "MiB",
            beside: "what is allowed",
            limit: Limit::AtMost(1.0),
        });
    }
    rows
}

fn rows_of(case: &LinkCase, figures: &Figures) -> Vec<Row> {
    let (gigabit, unlimited) = (&figures.gigabit, &figures.unlimited);
    let on_gigabit = gigabit.limit(case.limit);
    let time = |link: &str, ours, other, beside, limit| Row {
        what: format!("{}, {link}", case.name()),
        ours,
        other,
        unit: "s",
        beside,
        limit,
    };
    let size = |what: &str, ours| Row {
        what: format!("{}, {what}", case.name()),
        ours,
        other: figures.mib,
        unit: "MiB",
        beside: "its memory",
        limit: Limit::None,
    };
    let plain = "plain ssh";
    let on_unlimited = match case.kind {
        // It cannot be compressed, and what is gained otherwise lies within the noise.
        Kind::Random => Limit::AtMost(1.0).with_goal(Limit::AtMost(0.9)),
        _ => unlimited.limit(0.9),
    };
    let mut rows = vec![
        size("all with LZ4", figures.mib * figures.left_by_lz4),
        size("all with zstd", figures.mib * figures.left_by_zstd),
        time("1 Gbit/s", gigabit.ours, gigabit.plain, plain, on_gigabit),
        size("on the wire at 1 Gbit/s", gigabit.wire),
        time(
            "unlimited",
            unlimited.ours,
            unlimited.plain,
            plain,
            on_unlimited,
        ),
        size("on the unlimited wire", unlimited.wire),
    ];
    for (link, times) in [("1 Gbit/s", gigabit), ("unlimited", unlimited)] {
        for (end, name) in ENDS.into_iter().enumerate() {
            rows.push(Row {
                what: format!("{}, {link}, {name}'s CPU", case.name()),
                ours: times.cpu[end],
                other: times.plain_cpu[end],
                unit: "s/GiB",
                beside: plain,
                limit: Limit::None,
            });
        }
        if let Some((compressor, other)) = times.pipe {
            rows.push(time(
                link,
                times.ours,
                other,
                compressor.name(),
                Limit::None,
            ));
        }
    }
    if let Some(other) = figures.ssh_compressing {
        rows.push(time("1 Gbit/s", gigabit.ours, other, "ssh -C", Limit::None));
    }
    rows
}

/// The figures of a benchmark. `None`: this machine cannot run it.
fn from_namespace<T: DeserializeOwned>(name: &str) -> Option<T> {
    if !can_run_sshd("the link") {
        return None;
    }
    let tools = ["unshare", "ip", "tc", "lz4", "zstd"];
    if tools.iter().any(|tool| find(tool).is_none()) {
        eprintln!("SKIPPED: the link: it needs {}", tools.join(", "));
        return None;
    }
    let inside = tool("unshare")
        .arg("--net")
        .arg(env::current_exe().expect("this program"))
        .arg(INSIDE)
        .arg(network_namespace())
        .arg(name)
        .stderr(Stdio::inherit())
        .output()
        .expect("unshare");
    assert!(inside.status.success(), "the link was not measured");
    Some(serde_json::from_slice(&inside.stdout).expect("figures"))
}

/// Measures and prints the figures, if this is the process in the namespace.
pub fn in_namespace() -> Option<ExitCode> {
    let words: Vec<String> = env::args().collect();
    let [_, verb, outside, name] = words.as_slice() else {
        return None;
    };
    if verb != INSIDE {
        return None;
    }
    let is_own = network_namespace() != Path::new(outside);
    assert!(is_own, "this would limit the loopback of the machine");
    succeed(tool("ip").args(["link", "set", "lo", "up", "mtu", "1500"]));
    let hosts = Hosts::new();
    let figures = if name == pause::NAME {
        serde_json::to_string(&pause::measure(&hosts))
    } else {
        let all: Vec<Figures> = cases().map(|case| measure(&hosts, &case)).collect();
        serde_json::to_string(&all)
    };
    println!("{}", figures.expect("figures"));
    Some(ExitCode::SUCCESS)
}

/// Limits the loopback until it is dropped.
struct Link;

impl Link {
    fn gigabit() -> Link {
        succeed(qdisc("add").arg("tbf").args(GIGABIT));
        Link
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        succeed(&mut qdisc("del"));
    }
}

fn qdisc(verb: &str) -> Command {
    let mut tc = tool("tc");
    tc.args(["qdisc", verb, "dev", "lo", "root"]);
    tc
}

fn size_in_mib() -> usize {
    env::var("XEN_DRBD_BENCH_MIB").map_or(2048, |mib| mib.parse().expect("a size"))
}

fn measure(hosts: &Hosts, case: &LinkCase) -> Figures {
    let memory = Memory::new(case.kind, size_in_mib());
    let copy = |way| hosts.copy(way, &memory, case.mapping);
    let unlimited = compare(copy, case, ROUNDS, memory.mib);
    let _link = Link::gigabit();
    // Here the link alone decides how long plain ssh takes.
    let gigabit = compare(copy, case, 1, memory.mib);
    let is_quick = env::var_os("XEN_DRBD_BENCH_QUICK").is_some();
    let wants_compressing = !is_quick && case.mapping == Mapping::Instant;
    let ssh_compressing = wants_compressing.then(|| copy(Way::SshCompressing).seconds);
    Figures {
        mib: memory.mib as f64,
        left_by_lz4: memory.compression_ratio(Packing::Lz4),
        left_by_zstd: memory.compression_ratio(Packing::Zstd),
        gigabit,
        unlimited,
        ssh_compressing,
    }
}

/// Ours and plain ssh take turns, so that other load on the machine meets both.
fn compare(
    copy: impl Fn(Way) -> Copied,
    case: &LinkCase,
    plain_rounds: usize,
    mib: usize,
) -> Times {
    let (mut ours, mut plain) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        ours.push(copy(Way::Ours));
        if round < plain_rounds {
            plain.push(copy(Way::Ssh));
        }
    }
    let most = |end: usize| ours.iter().map(|copy| copy.memory[end]).fold(0.0, f64::max);
    let gib = mib as f64 / 1024.0;
    let cpu = |copies: &[Copied]| [0, 1].map(|end| median_of(copies, |copy| copy.cpu[end]) / gib);
    let is_compressible = !matches!(case.kind, Kind::Random);
    let compressors = Compressor::ALL.into_iter().filter(|_| is_compressible);
    let pipes = compressors.map(|compressor| (compressor, copy(Way::Piped(compressor)).seconds));
    Times {
        pipe: pipes.min_by(|one, other| one.1.total_cmp(&other.1)),
        ours: median_of(&ours, |copy| copy.seconds),
        plain: median_of(&plain, |copy| copy.seconds),
        wire: median_of(&ours, |copy| copy.wire),
        memory: [most(0), most(1)],
        cpu: cpu(&ours),
        plain_cpu: cpu(&plain),
    }
}

fn median_of(copies: &[Copied], figure: impl Fn(&Copied) -> f64) -> f64 {
    median(copies.iter().map(figure).collect())
}

fn network_namespace() -> PathBuf {
    fs::read_link("/proc/self/ns/net").expect("a network namespace")
}

fn tool(name: &str) -> Command {
    Command::new(find(name).expect(name))
}

fn succeed(command: &mut Command) {
    let status = command.status().expect("a tool");
    assert!(status.success(), "{command:?}");
}
