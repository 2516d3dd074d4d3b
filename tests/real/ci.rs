//! What `.ci/run` runs, and its verdict. All that it calls is replaced by scripts that note their
//! arguments.

use crate::verdict::{Ended, end, new_folder, put, read};
use std::fs;
use std::process::Command;

const FIXED_STEPS: [&str; 15] = [
    "build",
    "build-package",
    "clippy",
    "format",
    "ignored",
    "images",
    "migration",
    "old-scripts",
    "package",
    "program",
    "released",
    "scripts",
    "table-sample",
    "tests",
    "tools",
];

#[test]
fn the_list_is_fixed() {
    let ci = Ci::run("fixed", "", &[], &[]);
    assert_eq!(ci.verdict(), "== all is well", "{}", ci.ended);
    assert_eq!(ci.ended.code, Some(0));
    assert_eq!(ci.steps(), FIXED_STEPS);
    let released = ci.call("tests/released/check");
    assert!(released.ends_with("/usr/bin/xen-drbd"));
    assert_eq!(ci.call("tests/real/run"), "tests/real/run 78");
}

#[test]
fn all_is_made_of_parts_that_run_alone() {
    let list = Ci::run("list", "--list", &[], &[]).ended.out;
    let (_, further) = list.split_once("--all: ").expect("two lines");
    let mut steps = Vec::from(FIXED_STEPS.map(String::from));
    for part in further.split_whitespace() {
        let alone = Ci::run("alone", part, &[], &[]);
        assert_eq!(alone.ended.code, Some(0), "{}", alone.ended);
        let mut own = alone.steps();
        assert!(!own.contains(&"tests".to_string()), "{part}: {own:?}");
        own.retain(|step| !steps.contains(step));
        assert!(!own.is_empty(), "{part} has run nothing of its own");
        steps.extend(own);
    }
    steps.sort();
    assert_eq!(Ci::run("all", "--all", &[], &[]).steps(), steps);
}

#[test]
fn an_unknown_part_runs_nothing() {
    for words in ["tests walk", "--all tests", "--help"] {
        let ci = Ci::run("unknown", words, &[], &[]);
        assert_eq!(ci.ended.code, Some(2), "{}", ci.ended);
        assert_eq!(ci.calls, "");
    }
}

#[test]
fn what_cannot_run_is_skipped_and_fails_in_ci() {
    let scripts = [("tests/real/run", "exit 77")];
    let ci = Ci::run("cannot", "", &scripts, &[]);
    let what = "migration (this machine cannot run it)";
    assert_eq!(
        ci.verdict(),
        format!("== what ran is well; SKIPPED: {what}")
    );
    assert_eq!(ci.ended.code, Some(0));
    let ci = Ci::run("cannot", "", &scripts, &[("CI", "true")]);
    assert_eq!(ci.verdict(), format!("== FAILED: {what}"));
    assert_eq!(ci.ended.code, Some(1));
}

#[test]
fn the_stories_on_drbd_9_are_played_or_named() {
    let stories = "60 61 62 63 64 65 79 85 86 87 88 89 91 94 95 97 99 101";
    let ci = Ci::run("drbd9", "drbd9", &[], &[]);
    assert_eq!(ci.verdict(), "== all is well", "{}", ci.ended);
    let played = ci.call("tests/real/run");
    assert_eq!(played, format!("tests/real/run {stories}"));

    let ci = Ci::run(
        "drbd9",
        "--all",
        &[],
        &[("CI", "true"), ("REAL_DRBD_MODULES", "")],
    );
    let skipped = format!("== what ran is well; SKIPPED: drbd9 (stories {stories} were not played");
    assert!(ci.verdict().starts_with(&skipped), "{}", ci.ended);
    assert_eq!(ci.ended.code, Some(0));

    let ci = Ci::run("drbd9", "drbd9", &[("tests/real/run", "exit 78")], &[]);
    assert_eq!(ci.verdict(), "== FAILED: drbd9");
}

#[test]
fn each_failure_is_named_and_stops_nothing_else() {
    let scripts = [
        ("bin/cargo", "[ $1 != clippy ] || [ $2 = --version ]"),
        ("tests/released/check", "exit 2"),
        ("tests/real/run", "exit 78"),
    ];
    let ci = Ci::run("failures", "", &scripts, &[]);
    assert_eq!(ci.verdict(), "== FAILED: clippy migration released");
    assert_eq!(ci.ended.code, Some(1));
    assert_eq!(ci.steps(), FIXED_STEPS);
}

#[test]
fn the_real_hosts_get_the_packaged_program_and_both_processors() {
    let scripts = [
        ("tests/package/run", "sleep 1; touch packaged"),
        (".ci/lint-scripts", "sleep 1; touch linted"),
        (
            "tests/real/run",
            "[ -e packaged ] && [ -e linted ] && echo \"plays $XEN_DRBD_BINARY\"",
        ),
    ];
    let ci = Ci::run("order", "", &scripts, &[]);
    let played = ci.ended.row("plays ");
    assert!(played.ends_with("/usr/bin/xen-drbd"), "{}", ci.ended);
    assert!(ci.call("bin/dpkg-deb").contains("/xen-drbd.deb"));
}

#[test]
fn changes_that_the_package_lacks_are_built_apart() {
    let scripts = [("bin/git", "exit 1"), ("bin/install", "")];
    let ci = Ci::run("changed", "released", &scripts, &[]);
    assert_eq!(ci.ended.code, Some(0), "{}", ci.ended);
    assert!(ci.call("bin/cargo build").contains("--release"));
    assert_eq!(ci.call("bin/dpkg-deb"), "");
}

/// A run that has ended.
struct Ci {
    ended: Ended,
    /// One line for each.
    calls: String,
}

impl Ci {
    /// All that it calls succeeds, except for these scripts.
    fn run(name: &str, words: &str, scripts: &[(&str, &str)], variables: &[(&str, &str)]) -> Ci {
        let folder = new_folder(&format!("ci-{name}"));
        let script = |path: &str, text: &str| {
            let text = format!("#!/bin/sh\necho \"{path} $*\" >>calls\n{text}\n");
            put(&folder, path, &text);
        };
        put(&folder, ".ci/run", &read("../../.ci/run"));
        for path in [
            ".ci/install-from-git",
            ".ci/lint-scripts",
            "tests/pacemaker/run",
            "tests/package/first-day",
            "tests/package/run",
            "tests/real/images",
            "tests/real/run",
            "tests/released/check",
            // With a stand-in for apt-get, nothing is installed on this machine.
            "bin/apt-get",
            "bin/cargo",
            "bin/dpkg-deb",
            "bin/git",
            "bin/promtool",
            "bin/shellcheck",
        ] {
            script(path, "");
        }
        script("tests/package/debs", "mkdir -p \"$1/now\"");
        for (path, text) in scripts {
            script(path, text);
        }
        let mut command = Command::new("bash");
        command
            .arg(folder.join(".ci/run"))
            .args(words.split_whitespace())
            .env_remove("CI")
            .env_remove("XEN_DRBD_BINARY")
            .env("REAL_DRBD_MODULES", "modules")
            .envs(variables.iter().copied());
        Ci {
            ended: end(command, &folder),
            calls: fs::read_to_string(folder.join("calls")).unwrap_or_default(),
        }
    }

    fn verdict(&self) -> &str {
        self.ended.out.lines().last().unwrap_or_default()
    }

    /// Those of the table of times, sorted.
    fn steps(&self) -> Vec<String> {
        let (_, table) = self.ended.out.split_once("STEP\n").expect("a table");
        let mut steps = Vec::new();
        for row in table.lines().take_while(|row| !row.ends_with("in all")) {
            steps.extend(row.split_whitespace().last().map(String::from));
        }
        steps.sort();
        steps
    }

    /// The first call that begins so.
    fn call(&self, beginning: &str) -> &str {
        let mut calls = self.calls.lines();
        calls.find(|it| it.starts_with(beginning)).unwrap_or("")
    }
}
