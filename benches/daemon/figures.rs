//! The measurements of the daemon, compared with the programs that it runs, and with another
//! program.

use crate::daemon::proc;
use crate::daemon::stage::{Daemon, Events, Line, Running, Stage, clock, pause};
use crate::table::{Limit, ROUNDS, Row, median, seconds};
use std::process::Stdio;

/// The number of domUs in the measurements with many.
const MANY: usize = 1000;

/// The number of measurements of which the median is taken.
const TIMES: usize = 10;

/// How long the CPU time of the idle daemon is measured, in milliseconds.
const IDLE: u64 = 10_000;

/// The simplest shell script that reacts to the event.
const HOOK: &str = "drbdsetup events2 | while read -r line; do case \"$line\" in \
    'change connection '*connection:Connected*) xl create \"$XEN_DRBD_BENCH/any.cfg\";; esac; done";

pub fn rows() -> Vec<Row> {
    let other = std::env::var("XEN_DRBD_BENCH_OTHER").ok();
    let mut rows = latency(other.as_deref());
    rows.extend(memory(other.as_deref()));
    rows.push(round());
    rows.push(idle());
    rows
}

fn row(what: &str, (ours, other): (f64, f64), unit: &'static str, beside: &'static str) -> Row {
    Row {
        what: what.to_string(),
        ours,
        other,
        unit,
        beside,
        limit: Limit::None,
    }
}

/// The time from the event to `xl create`.
fn latency(other: Option<&str>) -> Vec<Row> {
    let time = |samples: &[Vec<Line>]| {
        median(
            samples
                .iter()
                .map(|lines| taken(lines) as f64 / 1e6)
                .collect(),
        )
    };
    let ours = ours(TIMES + 1, TIMES);
    let few = time(&ours);
    // The same programs, one after the other, without the daemon.
    let words = ours
        .first()
        .map(|lines| programs(lines))
        .unwrap_or_default();
    let floor = HOOK.replace("xl create \"$XEN_DRBD_BENCH/any.cfg\"", &in_a_row(&words));
    let floor = time(&of_a_hook(&floor));
    let many = time(&self::ours(MANY, 5));
    let what = "DRBD's event to xl create, 11 domUs wait";
    let mut rows = vec![
        row(what, (few, floor), "ms", "its tools alone, by a shell"),
        row(
            what,
            (few, time(&of_a_hook(HOOK))),
            "ms",
            "a hook that looks at nothing",
        ),
        row("the same, 1,000 wait", (many, few), "ms", "11 wait"),
    ];
    if let Some(other) = other {
        rows.push(row(
            what,
            (few, time(&of_a_hook(other))),
            "ms",
            "$XEN_DRBD_BENCH_OTHER",
        ));
    }
    rows
}

/// Measures the daemon several times.
fn ours(domus: usize, times: usize) -> Vec<Vec<Line>> {
    let stage = Stage::new(domus);
    let _daemon = waiting(&stage);
    let mut samples = Vec::new();
    let mut events = stage.events();
    for number in 0..times {
        // Wait, because the daemon checks at most once a second if events follow each other
        // quickly.
        pause(1_100);
        samples.push(stage.back(&mut events, number));
        if number + 1 < times {
            events = stage.events();
        }
    }
    samples
}

/// Measures another program that follows the events.
fn of_a_hook(command: &str) -> Vec<Vec<Line>> {
    let stage = Stage::new(TIMES + 1);
    let _hook = Running::new(stage.sh(command));
    let mut events = stage.events();
    pause(300);
    let sample = |number| {
        let lines = stage.back(&mut events, number);
        // It may still be busy.
        pause(100);
        lines
    };
    (0..TIMES).map(sample).collect()
}

/// The memory of the daemon while one domU waits, and while many wait and have been checked several
/// times.
fn memory(other: Option<&str>) -> Vec<Row> {
    let [one, many] = [1, MANY].map(|domus| {
        let stage = Stage::new(domus);
        let daemon = waiting(&stage);
        let mut events = stage.events();
        for _ in 0..5 {
            events = again(&stage, &daemon, events);
        }
        pause(300);
        proc::memory(daemon.pid()) as f64 / 1024.0
    });
    let what = "memory while 1,000 domUs wait";
    let mut rows = vec![row(what, (many, one), "MiB", "1 waits")];
    if let Some(other) = other {
        let stage = Stage::new(MANY);
        let other = Running::new(stage.sh(other));
        let _events = stage.events();
        pause(1000);
        let other = proc::memory(other.pid()) as f64 / 1024.0;
        rows.push(row(what, (many, other), "MiB", "$XEN_DRBD_BENCH_OTHER"));
    }
    rows
}

/// One round over many domUs, none of which can be started.
fn round() -> Row {
    let stage = Stage::new(MANY);
    let daemon = waiting(&stage);
    let mut events = stage.events();
    let mut times = Vec::new();
    let mut started = Vec::new();
    for _ in 0..ROUNDS {
        pause(300);
        stage.forget();
        let begin = clock();
        events = again(&stage, &daemon, events);
        let lines = stage.lines();
        // The last line is the start of the next `drbdsetup events2`.
        let end = lines.last().map_or(begin, |line| line.at);
        times.push((end - begin) as f64 / 1e6);
        started = lines.into_iter().map(|line| line.what).collect();
    }
    let alone = in_a_row(&started);
    let run = |_| {
        let time = seconds(|| {
            stage.sh(&alone).status().expect("a shell");
        });
        time * 1000.0
    };
    let tools = median((0..ROUNDS).map(run).collect());
    let what = "a round over 1,000 domUs that must wait";
    row(
        what,
        (median(times), tools),
        "ms",
        "its tools alone, by a shell",
    )
}

/// The CPU time of the idle daemon.
fn idle() -> Row {
    let stage = Stage::new(MANY);
    let daemon = waiting(&stage);
    let _events = stage.events();
    pause(1000);
    let before = proc::effort(daemon.pid());
    pause(IDLE);
    let used = proc::effort(daemon.pid()) - before;
    row(
        "CPU time while 1,000 domUs wait",
        (used, IDLE as f64),
        "ms",
        "the time that passes",
    )
}

/// Starts the daemon in the background.
fn waiting(stage: &Stage) -> Daemon {
    let start = stage
        .auto(&["start"])
        .stdout(Stdio::null())
        .status()
        .expect("xen-drbd-auto start");
    assert!(start.success(), "xen-drbd-auto start: {start}");
    Daemon::of(stage)
}

/// Lets the daemon check all domUs again, and waits until it listens for events again.
fn again(stage: &Stage, daemon: &Daemon, events: Events) -> Events {
    daemon.refresh();
    drop(events);
    stage.events()
}

/// The time from the event to the last line of the log.
fn taken(lines: &[Line]) -> u64 {
    let event = lines
        .iter()
        .find(|line| line.what == "event")
        .map_or(0, |line| line.at);
    lines.last().map_or(0, |line| line.at.saturating_sub(event))
}

/// The programs that were started after the event.
fn programs(lines: &[Line]) -> Vec<String> {
    lines
        .iter()
        .skip_while(|line| line.what != "event")
        .skip(1)
        .map(|line| line.what.clone())
        .collect()
}

/// A shell command that runs these programs one after the other.
fn in_a_row(programs: &[String]) -> String {
    let quiet = |program: &String| match program.split_once(" events2") {
        // Without `--now` it would not end.
        Some(_) => "drbdsetup events2 --now >/dev/null".to_string(),
        None => format!("{program} >/dev/null"),
    };
    programs.iter().map(quiet).collect::<Vec<_>>().join("; ")
}
