//! Random histories of commands and faults on simulated hosts, judged against the simulator's
//! truth. README.md says what must hold.

mod caps;
mod chores;
mod cluster;
mod deaths;
mod dice;
mod disks;
mod episodes;
mod evacuation;
mod failure;
mod game;
mod green;
mod hangs;
mod losses;
mod obstacles;
mod operator;
mod play;
mod refusals;
mod replicas;
mod reports;
mod results;
mod scattered;
mod service;
mod shared;
mod site;
mod situations;
mod steps;
mod stops;
mod thirds;
mod truth;
mod words;

use failure::{Failure, Rule, fail};
use game::Game;
use libtest_mimic::{Arguments, Failed, Trial};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use site::Site;
use situations::Situations;
use std::collections::BTreeSet;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Mutex;
use std::{env, fs};
use steps::Step;

/// The histories that `cargo test` plays.
const FEW: Range<u64> = 0..8;

/// How many simpler histories are tried after a failure.
const SHRINK_ATTEMPTS: usize = 60;

/// Each kind of failure is shrunk once in a run.
static SHRUNK: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

type History = (Vec<Step>, Site);

fn main() {
    let trials = seeds().map(|seed| Trial::test(format!("history-{seed}"), move || test(seed)));
    let mut trials: Vec<Trial> = trials.collect();
    for seed in seeds() {
        trials.push(unshrunk(format!("shared-{seed}"), move || {
            shared::play(seed)
        }));
        trials.push(unshrunk(format!("chores-{seed}"), move || {
            chores::play(seed)
        }));
        trials.push(unshrunk(format!("scattered-{seed}"), move || {
            scattered::play(seed)
        }));
        trials.push(unshrunk(format!("cluster-{seed}"), move || {
            cluster::play(seed)
        }));
    }
    // Without optimisation it takes most of a minute.
    let twenty_hosts = Trial::test("status-of-twenty-hosts", scattered::status_of_twenty_hosts);
    trials.push(twenty_hosts.with_ignored_flag(env::var_os("HISTORIES").is_none()));
    let conclusion = libtest_mimic::run(&Arguments::from_args(), trials);
    if env::var_os("HISTORIES").is_some() {
        situations::print();
    }
    conclusion.exit()
}

/// `HISTORIES` is `100..200`, or `117` for one.
fn seeds() -> Range<u64> {
    let Ok(text) = env::var("HISTORIES") else {
        return FEW;
    };
    let number = |word: &str| {
        word.parse::<u64>()
            .expect("HISTORIES is a number, or FIRST..END")
    };
    match text.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(&text)..number(&text) + 1,
    }
}

fn history(seed: u64) -> impl ValueTree<Value = History> {
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::default()
    });
    let strategy = (episodes::any_steps(), site::any_site());
    strategy
        .new_tree(&mut runner)
        .expect("no history is rejected")
}

fn test(seed: u64) -> Result<(), Failed> {
    let mut lines = Vec::new();
    let (failures, situations) = play(&history(seed).current());
    situations.count();
    for (index, mut failed) in failures.into_iter().enumerate() {
        let kind = failed.failure.kind();
        if env::var_os("NO_SHRINK").is_none() && SHRUNK.lock()?.insert(kind.clone()) {
            failed = shrink(history(seed), failed);
        }
        let name = format!("history-{seed}-{index}.txt");
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::write(&path, failed.scenario())?;
        lines.push(format!(
            "{kind}\n  {} lines in {}",
            failed.script.len(),
            path.display()
        ));
    }
    if lines.is_empty() {
        Ok(())
    } else {
        Err(lines.join("\n").into())
    }
}

/// A history whose failures are written as they are.
fn unshrunk<Failures: IntoIterator<Item = FailedHistory>>(
    name: String,
    play: impl Fn() -> Failures + Send + 'static,
) -> Trial {
    Trial::test(name.clone(), move || {
        let mut lines = Vec::new();
        for (index, failed) in play().into_iter().enumerate() {
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{index}.txt"));
            fs::write(&path, failed.scenario())?;
            lines.push(format!(
                "{}\n  in {}",
                failed.failure.kind(),
                path.display()
            ));
        }
        match lines.is_empty() {
            true => Ok(()),
            false => Err(lines.join("\n").into()),
        }
    })
}

/// A history up to a failure.
struct FailedHistory {
    failure: Failure,
    fleet: Vec<String>,
    script: Vec<String>,
}

fn play((steps, site): &History) -> (Vec<FailedHistory>, Situations) {
    let mut game = Game::new(site);
    let verdict = catch_unwind(AssertUnwindSafe(|| play::history(&mut game, steps)));
    game.note(verdict.unwrap_or_else(|_| fail(Rule::Result, "a panic", &[])));
    let failed = |(failure, script)| FailedHistory {
        failure,
        fleet: site.fleet_lines(),
        script,
    };
    let failures = game.failures.into_iter().map(failed).collect();
    (failures, game.situations)
}

/// The simplest history that is found with the same kind of failure.
fn shrink(mut tree: impl ValueTree<Value = History>, mut failed: FailedHistory) -> FailedHistory {
    let kind = failed.failure.kind();
    let mut has_next = tree.simplify();
    for _ in 0..SHRINK_ATTEMPTS {
        if !has_next {
            break;
        }
        let mut failures = play(&tree.current()).0.into_iter();
        has_next = match failures.find(|simpler| simpler.failure.kind() == kind) {
            Some(simpler) => {
                failed = simpler;
                tree.simplify()
            }
            None => tree.complicate() || tree.simplify(),
        };
    }
    failed
}

impl FailedHistory {
    /// A file for `tests/scenarios`, with the failure and its evidence as comments.
    fn scenario(&self) -> String {
        let Failure {
            rule,
            what,
            lines,
            evidence,
        } = &self.failure;
        let mut text = format!("# {rule:?}: {what}\n--- fleet\n");
        text += &format!(
            "{}\n--- script\n{}\n",
            self.fleet.join("\n"),
            [&self.script[..], lines].concat().join("\n")
        );
        for ran in evidence {
            text += &format!("# {}$ {} (exit {})\n", ran.host, ran.command, ran.code);
            let output = match serde_json::from_str::<serde_json::Value>(&ran.out) {
                Ok(json) => json.to_string(),
                Err(_) => ran.out.clone(),
            };
            for line in ran.err.lines().chain(output.lines()) {
                text += &format!("#   {line}\n");
            }
        }
        text
    }
}
