//! Runs each scenario below this folder as a test of its own. README.md describes how to write and
//! run them.

mod absent_hosts;
mod advice;
mod any_host;
mod judge;
mod operator;

use clap::CommandFactory;
use libtest_mimic::{Arguments, Failed, Trial};
use sim::script::{self, Played};
use sim::{DiskForm, Lab};
use similar::TextDiff;
use std::fs;
use std::path::{Path, PathBuf};
use xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli;
use xen_drbd::cli::xen_migrate::XenMigrateCli;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

fn main() {
    let root = root();
    let mut trials = vec![
        Trial::test("mistakes-are-refused", mistakes_are_refused),
        Trial::test("same-on-every-host", any_host::same_on_every_host),
        Trial::test("lines-fit-a-terminal", lines_fit_a_terminal),
    ];
    trials.extend(judge::trials());
    trials.extend(absent_hosts::trials());
    for topic in entries(&root).into_iter().filter(|path| path.is_dir()) {
        for file in entries(&topic) {
            let name = file.strip_prefix(&root).unwrap().with_extension("");
            let name = name.to_string_lossy().into_owned();
            trials.push(Trial::test(name, move || scenario(&file)));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit()
}

/// The folder with the topics.
fn root() -> PathBuf {
    match std::env::var_os("SCENARIOS") {
        Some(folder) => PathBuf::from(folder),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios"),
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|why| panic!("{}: {why}", folder.display()));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

fn scenario(file: &Path) -> Result<(), Failed> {
    let text = fs::read_to_string(file)?;
    let (told, expected) = text.split_once("--- printed\n").unwrap_or((&text, ""));
    let (printed, end) = expected.split_once("--- end\n").unwrap_or((expected, ""));
    let (fleet, script) = told
        .split_once("--- fleet\n")
        .and_then(|(_, told)| told.split_once("--- script\n"))
        .ok_or("`--- fleet` and `--- script` are expected")?;

    let played = script::play(fleet, script)?;
    let mut wrong = played.broken.join("\n");
    if std::env::var("BLESS").is_ok_and(|bless| bless == "1") {
        let Played { printed, end, .. } = &played;
        fs::write(file, format!("{told}--- printed\n{printed}--- end\n{end}"))?;
    } else {
        for (part, expected, found) in [
            ("end", end, &played.end),
            ("printed", printed, &played.printed),
        ] {
            let diff = TextDiff::from_lines(expected, found);
            if let Some(first) = diff.unified_diff().iter_hunks().next() {
                wrong += &format!(
                    "\nThe first difference in `--- {part}` (BLESS=1 accepts all):\n{first}"
                );
            }
        }
    }
    for advised in &played.advised {
        if let Err(why) = advice::follow(advised) {
            wrong += &format!("\nadvice: {why}");
        }
    }
    if wrong.is_empty() {
        return Ok(());
    }
    let log = Path::new(env!("CARGO_TARGET_TMPDIR")).join(file.file_name().unwrap());
    fs::write(&log, format!("{}\n{}", played.printed, played.journal))?;
    Err(format!("{wrong}\nEverything that happened: {}", log.display()).into())
}

/// Unknown words in a scenario are errors, and expectations that do not hold are reported.
fn mistakes_are_refused() -> Result<(), Failed> {
    let pair = "pair 8.4 xl script\n";
    for (fleet, script) in [
        ("pear 8.4 xl script", ""),
        ("pair 8.5 xl script", ""),
        (pair, "dom0-alpha$"),
        (pair, "at stage web Redy: kill caller"),
        (pair, "expect exit 0"),
        (pair, "expect the best"),
        (pair, "pass 90"),
        (pair, "log dom0-gamma"),
        (pair, "in 5s: node dom0-beta asleep"),
        (pair, "arm no-such web"),
        (pair, "dom0-alpha$ echo 'a"),
    ] {
        assert!(script::play(fleet, script).is_err(), "{fleet:?} {script:?}");
    }
    let script =
        "dom0-alpha$ false\nexpect exit 0\nexpect runs web on dom0-beta\nin 5s: kill caller";
    assert_eq!(script::play(pair, script)?.broken.len(), 3);
    Ok(())
}

/// The output of our commands in all scenarios, and every `--help`, must fit in 80 columns. Lines
/// that begin with these words are exempt: commands to paste, positions in a file, and messages of
/// other programs.
fn lines_fit_a_terminal() -> Result<(), Failed> {
    const BEGINS: [&str; 6] = ["Fix", "See", "Then", "If ", "/", "from="];
    let mut wide = String::new();
    let mut measure = |from: &str, line: &str| {
        let line = line.trim_end();
        let is_exempt = BEGINS
            .iter()
            .any(|words| line.trim_start().starts_with(words));
        if !is_exempt && line.chars().count() > 80 {
            wide += &format!("\n{from}: {line}");
        }
    };
    let root = root();
    let topics = entries(&root).into_iter().filter(|path| path.is_dir());
    for file in topics.flat_map(|topic| entries(&topic)) {
        let text = fs::read_to_string(&file)?;
        let printed = text.split_once("--- printed\n").map_or("", |(_, it)| it);
        let mut time = None;
        for line in printed.lines() {
            let Some(line) = line.strip_prefix("  ~ ").or(line.strip_prefix("  | ")) else {
                // xen-drbd-auto shows local times, which are shorter.
                time = match line.split_once("$ ").map_or("", |(_, command)| command) {
                    command if command.contains("--json") || command.contains("--metrics") => None,
                    command if command.contains("-o nagios") => None,
                    // The wide table is asked for to have all columns.
                    command if command.contains("--fleet -o wide") => None,
                    command if command.starts_with("xen-migrate ") => Some("2026-01-01T00:00:00Z"),
                    command if command.starts_with("xen-drbd-auto ") => Some("17:46"),
                    _ => None,
                };
                continue;
            };
            if let Some(time) = time {
                let file = file.strip_prefix(&root).unwrap_or(&file);
                measure(&file.display().to_string(), &line.replace("MOMENT", time));
            }
        }
    }
    let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
    for command in [XenMigrateCli::command(), XenDrbdAutoCli::command()] {
        let program = command.get_name();
        let help = lab.run("dom0-alpha", &[program, "--help"]).out;
        help.lines().for_each(|line| measure(program, line));
        let verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set());
        for verb in verbs.map(|verb| verb.get_name()) {
            let help = lab.run("dom0-alpha", &[program, verb, "--help"]).out;
            assert!(help.contains("Usage:"), "{program} {verb}: {help}");
            help.lines().for_each(|line| measure(verb, line));
        }
    }
    match wide.is_empty() {
        true => Ok(()),
        false => Err(format!("wider than 80 columns:{wide}").into()),
    }
}
