//! What 0.1.0 lacks, with a peer that runs that release: each command does what it can, and says
//! what it cannot. `tests/released` tries what each release itself offered, also 0.2.0.

#![expect(
    clippy::disallowed_methods,
    reason = "the commands are run as a person runs them"
)]

use sim::processes::{Folder, Programs};
use sim::{DiskForm, Lab};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::sync::LazyLock;
use tempfile::TempDir;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::xen::Toolstack;

/// The path of the released executable. The tests run at the same time, and only one may build it.
static RELEASED: LazyLock<String> = LazyLock::new(|| {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/build-old");
    let built = Command::new(script).arg("30594f70").output().unwrap();
    assert!(built.status.success(), "{built:?}");
    String::from_utf8(built.stdout).unwrap()
});

/// web runs on dom0-alpha, and dom0-beta has the released executable.
struct MixedPair {
    folder: Folder,
    _temp: TempDir,
}

impl MixedPair {
    fn new() -> MixedPair {
        let temp = tempfile::tempdir().unwrap();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
        let folder = Folder::make(&temp.path().join("fleet"), lab, &programs).unwrap();
        for name in ["xen-drbd", "xen-migrate", "xen-drbd-auto", "migrate2"] {
            let link = folder.bin("dom0-beta").join(name);
            fs::remove_file(&link).unwrap();
            symlink(RELEASED.trim(), link).unwrap();
        }
        MixedPair {
            folder,
            _temp: temp,
        }
    }

    /// Types a command on dom0-alpha.
    fn expect(&self, command: &str, code: i32, words: &str) {
        let argv: Vec<&str> = command.split(' ').collect();
        let output = self.folder.command("dom0-alpha", &argv).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.status.code(), Some(code), "{command}: {said}");
        assert!(said.contains(words), "{command}: {said}");
    }

    fn hosts_of_web(&self) -> Vec<String> {
        self.folder.with(|lab| lab.runs_on("web")).unwrap()
    }
}

#[test]
#[ignore = "builds the released executable, which takes minutes and needs the git history"]
fn stop_start_and_forget_work_at_home_and_name_the_peer_that_cannot_be_told() {
    let pair = MixedPair::new();
    pair.expect("xen-migrate stop web", 0, "dom0-beta");
    assert!(pair.hosts_of_web().is_empty());
    pair.expect("xen-migrate status --exit-code", 0, "web off");
    pair.expect("xen-migrate start web", 0, "web");
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
    pair.expect("xen-migrate stop web", 0, "older");
    pair.expect("xen-migrate forget web", 0, "remove on dom0-beta");
}

#[test]
#[ignore = "builds the released executable, which takes minutes and needs the git history"]
fn forget_names_the_peer_whose_state_file_keeps_the_domu() {
    let pair = MixedPair::new();
    pair.expect("xen-migrate migrate web", 0, "now running");
    let mut shutdown = pair
        .folder
        .command("dom0-beta", &["xl", "shutdown", "-w", "web"]);
    assert!(shutdown.output().unwrap().status.success());
    pair.expect(
        "xen-migrate forget web",
        6,
        "dom0-beta has an older xen-migrate, and still knows web",
    );
}

#[test]
#[ignore = "builds the released executable, which takes minutes and needs the git history"]
fn what_needs_the_peer_is_refused_and_leaves_the_domu_running() {
    let pair = MixedPair::new();
    pair.expect("xen-migrate migrate web --cold", 3, "too old for --cold");
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
    pair.expect("xen-migrate migrate web --reason fan", 0, "now running");
    pair.expect("xen-migrate reverse web --cold", 3, "too old for --cold");
    pair.expect("xen-migrate stop web", 3, "older");
    assert_eq!(pair.hosts_of_web(), ["dom0-beta"]);
}

#[test]
#[ignore = "builds the released executable, which takes minutes and needs the git history"]
fn migrations_use_the_plain_stream_and_are_in_the_history() {
    let pair = MixedPair::new();
    pair.expect("xen-migrate migrate web --compress always", 0, "no effect");
    pair.expect("xen-migrate reverse web --bwlimit 50M", 0, "no effect");
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
    pair.expect("xen-migrate migrate web --max-pause 1m", 0, "now running");
    pair.expect("xen-migrate reverse web --max-pause 1m", 0, "no effect");
    pair.expect("xen-migrate history web", 0, "reverse ok");
    pair.expect("xen-migrate check", 0, "0.1.0");
}
