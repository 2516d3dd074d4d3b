//! The table's own rules can fail, and excuse only what they should.

use crate::comeback;
use crate::fleets::{Cluster, Layout, Shape};
use crate::listed::List;
use crate::steps;
use crate::world::{Failure, World};
use libtest_mimic::Trial;
use sim::driver::{Driver, Ended};

const PAIR: Layout = Layout::new(Shape::Pair, "8.4", None);

pub fn all() -> Vec<Trial> {
    let proofs: [(&str, fn()); 5] = [
        ("two-commands-and-no-more", two_commands_and_no_more),
        ("only-the-newest-data-counts", only_the_newest_data_counts),
        ("a-silent-host-excuses", a_silent_host_excuses),
        (
            "a-ready-cluster-needs-no-command",
            a_ready_cluster_needs_no_command,
        ),
        (
            "the-list-excuses-only-its-own",
            the_list_excuses_only_its_own,
        ),
    ];
    let trial = |(name, proof): (&str, fn())| {
        Trial::test(format!("proof/{name}"), move || {
            proof();
            Ok(())
        })
    };
    proofs.into_iter().map(trial).collect()
}

fn after(layout: Layout, lines: &[&str]) -> World {
    let mut world = World::new(layout, None);
    let mut play = || -> Result<(), Ended> {
        world.set_up()?;
        lines.iter().try_for_each(|line| world.play(*line))
    };
    assert!(play().is_ok());
    world
}

fn broken_rules(world: World) -> Vec<String> {
    world.failures.into_iter().map(|it| it.rule).collect()
}

/// `web` is down after these lines, and each start on dom0-beta fails so many times.
fn verdict(lines: &[&str], failed_starts: &str) -> Vec<String> {
    let fault = format!("arm fails dom0-beta {failed_starts} xl create: it is broken");
    let mut world = after(PAIR, &[lines, &[&fault, "wait 60s"]].concat());
    assert!(world.hosts.lab.runs_on("web").is_empty());
    comeback::judge(&mut world);
    broken_rules(world)
}

fn two_commands_and_no_more() {
    assert!(verdict(&["power off dom0-alpha"], "1").is_empty());
    assert_eq!(verdict(&["power off dom0-alpha"], "2"), ["StaysDown"]);
}

fn only_the_newest_data_counts() {
    let lines = [
        "cut drbd dom0-alpha dom0-beta",
        "pass 60s",
        "power off dom0-alpha",
    ];
    assert!(verdict(&lines, "ever").is_empty());
}

fn a_silent_host_excuses() {
    let lines = [
        "arm fails dom0-alpha ever xl create: it is broken",
        "guest web ends -",
        "cut ssh dom0-alpha dom0-beta",
    ];
    assert!(verdict(&lines, "ever").is_empty());
    assert_eq!(verdict(&lines[..2], "ever"), ["StaysDown"]);
}

fn a_ready_cluster_needs_no_command() {
    assert!(!comeback::is_cluster_ready(&after(PAIR, &[])));
    let layout = Layout::new(Shape::Chain, "8.4", Some(Cluster::Watchdog));
    let mut world = after(layout, &[]);
    assert!(comeback::is_cluster_ready(&world));
    assert!(world.play("power off dom0-alpha").is_ok());

    let mut too_early = world.copy();
    comeback::judge_without_commands(&mut too_early, &[]);
    assert_eq!(broken_rules(too_early), ["NotByItself"]);

    assert!(steps::let_things_settle(&mut world).is_ok());
    comeback::judge_without_commands(&mut world, &[]);
    assert!(broken_rules(world).is_empty());
}

fn the_list_excuses_only_its_own() {
    let text = "# A cause.\ntask/a StaysDown\n";
    let mut list = List::parse(text);
    let failure = |rule: &str| Failure {
        rule: rule.to_string(),
        what: String::new(),
        scenario: String::new(),
    };
    let surprises = |cell, failures: &[Failure]| crate::surprises(&list, cell, failures).len();
    assert_eq!(surprises("task/a", &[failure("StaysDown")]), 0);
    assert_eq!(surprises("task/a", &[]), 1);
    assert_eq!(
        surprises("task/a", &[failure("StaysDown"), failure("TwoRun")]),
        1
    );
    assert_eq!(surprises("task/b", &[failure("StaysDown")]), 1);

    let cells = ["task/a".to_string(), "task/b".to_string()].into();
    assert!(list.mistakes(&cells).is_empty());
    assert_eq!(list.mistakes(&[].into()), ["task/a is no cell"]);
    let entry = |cell: &str| (cell.to_string(), "StaysDown".to_string());
    list.add(entry("task/b"), "a symptom", &[]);
    assert_eq!(list.mistakes(&cells), ["task/b is listed without a cause"]);
    list.retain(|(cell, _)| cell == "task/a");
    assert_eq!(list.to_string(), text);
    list.add(entry("task/b"), "a symptom", &[entry("task/a")]);
    assert_eq!(list.to_string(), format!("{text}task/b StaysDown\n"));
}
