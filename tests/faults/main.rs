//! The table of tasks and faults. README.md describes it.

mod cell;
mod columns;
mod comeback;
mod fleets;
mod listed;
mod prefixes;
mod proofs;
mod recovery;
mod steps;
mod tasks;
mod world;

use cell::Cell;
use libtest_mimic::{Arguments, Failed, Trial};
use listed::{Entry, List};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::{env, fs};
use world::Failure;

const LIST_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/faults/failing.txt");

/// Plain `cargo test` plays one cell in so many.
const FEW: usize = 128;

static TASKS: LazyLock<Vec<tasks::Task>> = LazyLock::new(tasks::all);

static LIST: LazyLock<List> = LazyLock::new(read_list);

/// For `BLESS=1`: the failures of each cell that was played.
static PLAYED: Mutex<BTreeMap<String, Vec<Failure>>> = Mutex::new(BTreeMap::new());

fn main() {
    let arguments = Arguments::from_args();
    let cells = cell::all(&TASKS);
    let names = BTreeSet::from_iter(cells.iter().map(|cell| cell.name.clone()));
    let mut trials = proofs::all();
    if !is_blessing() {
        let names = names.clone();
        trials.push(Trial::test("the-list-is-in-order", move || {
            verdict(LIST.mistakes(&names))
        }));
    }
    let share = share(&arguments);
    for cell in cells {
        if cell::number_of(&cell.name).is_multiple_of(share) {
            trials.push(Trial::test(cell.name.clone(), move || test(&cell)));
        }
    }
    let conclusion = libtest_mimic::run(&arguments, trials);
    if is_blessing() {
        update_list(&names);
    }
    conclusion.exit()
}

/// One cell in so many is played.
fn share(arguments: &Arguments) -> usize {
    match env::var("FAULTS").as_deref() {
        Ok("all") => 1,
        Ok(text) => {
            let share = text.strip_prefix("1/").and_then(|it| it.parse().ok());
            share
                .filter(|it| *it > 0)
                .expect("FAULTS is `all`, or a share such as 1/4")
        }
        Err(_) if arguments.filter.is_some() => 1,
        Err(_) => FEW,
    }
}

fn is_blessing() -> bool {
    env::var("BLESS").is_ok_and(|bless| bless == "1")
}

fn read_list() -> List {
    List::parse(&fs::read_to_string(LIST_PATH).expect("failing.txt can be read"))
}

fn test(cell: &Cell) -> Result<(), Failed> {
    let failures = cell.play();
    for failure in &failures {
        let path = scenario_path(&cell.name, &failure.rule);
        fs::create_dir_all(Path::new(&path).parent().expect("a folder"))?;
        fs::write(path, &failure.scenario)?;
    }
    if is_blessing() {
        PLAYED.lock()?.insert(cell.name.clone(), failures);
        return Ok(());
    }
    verdict(surprises(&LIST, &cell.name, &failures))
}

/// As `TOPIC/NAME.txt`, so that `SCENARIOS` can name the folder.
fn scenario_path(cell: &str, rule: &str) -> String {
    let (task, rest) = cell.split_once('/').expect("a task");
    let name = rest.replace('/', "_").replace('.', "");
    format!(
        "{}/faults/{task}/{name}_{rule}.txt",
        env!("CARGO_TARGET_TMPDIR")
    )
}

/// How the failures of a cell differ from the listed ones.
fn surprises(list: &List, cell: &str, failures: &[Failure]) -> Vec<String> {
    let mut listed = list.rules_of(cell);
    let mut lines = Vec::new();
    for Failure { rule, what, .. } in failures {
        if !listed.remove(rule.as_str()) {
            lines.push(format!(
                "{rule}: {what}\n  in {}",
                scenario_path(cell, rule)
            ));
        }
    }
    for rule in listed {
        lines.push(format!(
            "{rule} is in failing.txt, but that rule holds. BLESS=1 removes it."
        ));
    }
    lines
}

fn verdict(complaints: Vec<String>) -> Result<(), Failed> {
    match complaints.is_empty() {
        true => Ok(()),
        false => Err(complaints.join("\n").into()),
    }
}

fn update_list(names: &BTreeSet<String>) {
    let played = PLAYED.lock().expect("all cells have ended");
    let mut list = read_list();
    list.retain(|(cell, rule)| match played.get(cell) {
        Some(failures) => failures.iter().any(|it| it.rule == *rule),
        None => names.contains(cell),
    });
    let mut alike = BTreeMap::<_, Vec<Entry>>::new();
    for (cell, failures) in played.iter() {
        let fault = cell.split('/').nth(2);
        for failure in failures {
            let twins = alike.entry((failure.symptom(), fault)).or_default();
            twins.push((cell.clone(), failure.rule.clone()));
        }
    }
    for ((symptom, _), twins) in &alike {
        for entry in twins {
            list.add(entry.clone(), symptom, twins);
        }
    }
    fs::write(LIST_PATH, list.to_string()).expect("failing.txt can be written");
    for mistake in list.mistakes(names) {
        println!("{mistake}");
    }
}
