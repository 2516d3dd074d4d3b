//! Migrates a hundred domUs from one host to eight others, simulated, and compares the time with
//! the shortest that the links allow.
//!
//! The lower bound is max(bytes over a link / its bandwidth), for the source's link and each
//! target's. A target that receives a single stream is limited by the speed of one stream. A
//! migration also takes time in which no memory is sent (checks, state files, options, the
//! hand-over), which the bound ignores.

use crate::table::{Limit, Row};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use std::collections::BTreeMap;
use xen_drbd::core::batch::queue::Queues;
use xen_drbd::core::batch::{BatchPlan, Drawbacks, PlacementRequest, Target, TargetOption};

/// Seconds before the first byte and after the last one, as measured between two hosts in a rack.
/// After the last byte, the target stays busy until both hosts have noted the end of the migration,
/// and then the next domU can prepare.
const BEFORE: f64 = 1.5;
const AFTER: f64 = 1.0;
const HAND_OVER: f64 = 0.4;

/// Guests write while they are copied, so this much more than their memory is sent.
const AGAIN: f64 = 1.1;

struct Net {
    name: &'static str,
    /// MiB/s that the source can send.
    sender: f64,
    /// MiB/s that each target can receive.
    target: f64,
    /// MiB/s of a single stream: ssh uses one CPU core.
    stream: f64,
    /// The ratio to the lower bound. On fast links, the time in which no memory is sent counts more.
    at_most: f64,
}

const NETS: [Net; 3] = [
    Net {
        name: "1 Gbit/s",
        sender: 112.0,
        target: 112.0,
        stream: 112.0,
        at_most: 1.05,
    },
    Net {
        name: "10 Gbit/s, 1 into each",
        sender: 1120.0,
        target: 112.0,
        stream: 400.0,
        at_most: 1.05,
    },
    Net {
        name: "10 Gbit/s",
        sender: 1120.0,
        target: 1120.0,
        stream: 400.0,
        at_most: 1.1,
    },
];

const CASES: u64 = 40;

pub fn rows() -> Vec<Row> {
    let of = |net: &Net| {
        let times = (0..CASES).map(|seed| case(seed, net));
        let (ours, bound): (Vec<f64>, Vec<f64>) = times.unzip();
        let mean = |all: Vec<f64>| all.iter().sum::<f64>() / all.len() as f64;
        Row {
            what: format!("plan of 100 domUs, {}", net.name),
            ours: mean(ours),
            other: mean(bound),
            unit: "s",
            beside: "the least that the links need",
            limit: Limit::AtMost(net.at_most),
        }
    };
    NETS.iter().map(of).collect()
}

/// The time for the domUs of one seed, and the lower bound.
fn case(seed: u64, net: &Net) -> (f64, f64) {
    let (wishes, targets) = fleet(seed);
    let plan = BatchPlan::make(&wishes, &targets);
    assert!(
        plan.can_migrate_all(),
        "the fleet of seed {seed} has too little room"
    );
    let moves: Vec<(usize, u64)> = plan
        .moves
        .iter()
        .map(|m| (m.target_index, m.needed_mib))
        .collect();
    let mut bytes: BTreeMap<usize, f64> = BTreeMap::new();
    for (target, memory) in &moves {
        *bytes.entry(*target).or_default() += *memory as f64 * AGAIN;
    }
    let sender = bytes.values().sum::<f64>() / net.sender;
    let into = net.target.min(net.stream);
    let bound = bytes.values().map(|b| b / into).fold(sender, f64::max);
    (simulate(net, &moves), bound)
}

/// Random domUs and targets. Each domU can go to some of the targets, and prefers a different one.
fn fleet(seed: u64) -> (Vec<PlacementRequest>, Vec<Target>) {
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        ..Config::default()
    });
    let mut roll = |below: u64| {
        (0..below)
            .new_tree(&mut runner)
            .expect("a number")
            .current()
    };
    let host = |n: usize| format!("dom0-{n}").parse().expect("a name");
    let mut free = [0u64; 8];
    let wishes = (0..100)
        .map(|n| {
            let memory = 512 << roll(6);
            let first = n % 8;
            let mut order = vec![first];
            for _ in 0..roll(3) {
                let other = roll(8) as usize;
                if !order.contains(&other) {
                    order.push(other);
                }
            }
            // Reserve memory on one of its targets, not always the preferred one.
            free[order[roll(order.len() as u64) as usize]] += memory + 8;
            let choice = |target: &usize| TargetOption {
                host: host(*target),
                target_index: *target,
                needed_mib: memory + 8,
                objections: vec![],
                drawbacks: Drawbacks::default(),
                steps: vec![],
            };
            let domu = format!("domu-{n}").parse().expect("a name");
            PlacementRequest {
                domu,
                from: host(8),
                copied_mib: memory,
                has_low_priority: false,
                target_options: order.iter().map(choice).collect(),
            }
        })
        .collect();
    let targets = (0..8)
        .map(|n| Target {
            host: host(n),
            free_mib: Some(free[n] * 2),
        })
        .collect();
    (wishes, targets)
}

/// A running migration.
struct Stream {
    number: usize,
    target: usize,
    /// Seconds until its first byte.
    before: f64,
    left: f64,
    /// Seconds from its last byte until its target is free.
    hand_over: f64,
    /// Seconds from then until its end.
    after: f64,
}

/// Simulates the migrations. The streams share the links equally, and each end lets the next domU
/// in the queues begin.
fn simulate(net: &Net, moves: &[(usize, u64)]) -> f64 {
    let mut queues = Queues::new(moves, None);
    let mut streams: Vec<Stream> = Vec::new();
    let mut clock = 0.0;
    loop {
        while let Some(number) = queues.begin_largest() {
            let (target, memory) = moves[number];
            streams.push(Stream {
                number,
                target,
                before: BEFORE,
                left: memory as f64 * AGAIN,
                hand_over: HAND_OVER,
                after: AFTER - HAND_OVER,
            });
        }
        if streams.is_empty() {
            return clock;
        }
        let rates = rates(net, &streams);
        let step = streams
            .iter()
            .zip(&rates)
            .map(|(s, rate)| match () {
                _ if s.before > 0.0 => s.before,
                _ if s.left > 0.0 => s.left / rate,
                _ if s.hand_over > 0.0 => s.hand_over,
                _ => s.after,
            })
            .fold(f64::INFINITY, f64::min);
        clock += step;
        for (s, rate) in streams.iter_mut().zip(&rates) {
            match () {
                _ if s.before > 0.0 => s.before = less(s.before, step),
                _ if s.left > 0.0 => s.left = less(s.left, rate * step),
                _ if s.hand_over > 0.0 => s.hand_over = less(s.hand_over, step),
                _ => s.after = less(s.after, step),
            }
        }
        let over = |s: &Stream| s.before <= 0.0 && s.left <= 0.0 && s.hand_over <= 0.0;
        streams
            .iter()
            .filter(|s| over(s))
            .for_each(|s| queues.mark_ended(s.number));
        streams.retain(|s| !over(s) || s.after > 0.0);
    }
}

/// Subtracts, and treats rounding errors as zero.
fn less(what: f64, by: f64) -> f64 {
    if what - by < 1e-9 { 0.0 } else { what - by }
}

/// The speed of each stream. All get the same share, up to the limit of their own links.
fn rates(net: &Net, streams: &[Stream]) -> Vec<f64> {
    let copying: Vec<usize> = (0..streams.len())
        .filter(|n| streams[*n].before <= 0.0 && streams[*n].left > 0.0)
        .collect();
    let mut rates = vec![0.0; streams.len()];
    let mut open = copying.clone();
    let mut left = net.sender;
    // Slow streams first: the others share what these cannot use.
    let limit = |n: &usize| {
        let beside = copying
            .iter()
            .filter(|o| streams[**o].target == streams[*n].target)
            .count();
        (net.target / beside as f64).min(net.stream)
    };
    open.sort_by(|a, b| limit(a).total_cmp(&limit(b)));
    let mut count = open.len();
    for n in open {
        rates[n] = limit(&n).min(left / count as f64);
        left -= rates[n];
        count -= 1;
    }
    rates
}
