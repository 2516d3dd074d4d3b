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
use std::sync::Mutex;
use tempfile::TempDir;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::words::xen::Toolstack;

/// The path of a released executable. The tests run at the same time, and only one may build it.
fn released(commit: &str) -> String {
    static BUILDING: Mutex<()> = Mutex::new(());
    let _turn = BUILDING.lock();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/build-old");
    let built = Command::new(script).arg(commit).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    String::from_utf8(built.stdout).unwrap()
}

/// web runs on dom0-alpha, and dom0-beta has the released executable.
struct MixedFleet {
    folder: Folder,
    _temp: TempDir,
}

impl MixedFleet {
    fn new() -> MixedFleet {
        let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
        MixedFleet::of(lab, "30594f70")
    }

    fn of(lab: Lab, commit: &str) -> MixedFleet {
        let executable = released(commit);
        let temp = tempfile::tempdir().unwrap();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let folder = Folder::make(&temp.path().join("fleet"), lab, &programs).unwrap();
        for name in ["xen-drbd", "xen-migrate", "xen-drbd-auto", "migrate2"] {
            let link = folder.bin("dom0-beta").join(name);
            fs::remove_file(&link).unwrap();
            symlink(executable.trim(), link).unwrap();
        }
        MixedFleet {
            folder,
            _temp: temp,
        }
    }

    /// Types a command on dom0-alpha.
    fn expect(&self, command: &str, code: i32, words: &str) {
        self.expect_on("dom0-alpha", command, code, words);
    }

    fn expect_on(&self, host: &str, command: &str, code: i32, words: &str) {
        let argv: Vec<&str> = command.split(' ').collect();
        let output = self.folder.command(host, &argv).output().unwrap();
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
    let pair = MixedFleet::new();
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
    let pair = MixedFleet::new();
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
    let pair = MixedFleet::new();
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
    let pair = MixedFleet::new();
    pair.expect("xen-migrate migrate web --compress always", 0, "no effect");
    pair.expect("xen-migrate reverse web --bwlimit 50M", 0, "no effect");
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
    pair.expect("xen-migrate migrate web --max-pause 1m", 0, "now running");
    pair.expect("xen-migrate reverse web --max-pause 1m", 0, "no effect");
    pair.expect("xen-migrate history web", 0, "reverse ok");
    pair.expect("xen-migrate check", 0, "0.1.0");
}

#[test]
#[ignore = "builds the released executable, which takes minutes and needs the git history"]
fn a_failover_of_the_fleet_prints_the_share_of_a_survivor_with_0_4_0() {
    let lab = sim::script::set_up(
        "host dom0-alpha 8.4 xl
        host dom0-beta 8.4 xl
        host dom0-gamma 8.4 xl
        introduce
        resource web 1 dom0-alpha,dom0-beta
        resource mail 2 dom0-alpha,dom0-gamma
        domu web 512 dom0-alpha,dom0-beta drbd:web,xvda,w
        domu mail 512 dom0-alpha,dom0-gamma drbd:mail,xvda,w
        table dom0-alpha: web dom0-beta
        table dom0-alpha: mail dom0-gamma
        starts dom0-alpha web
        starts dom0-alpha mail",
    );
    let fleet = MixedFleet::of(lab.unwrap(), "6fa20222");
    fleet.expect("xen-migrate check --sync", 0, "2 ready");
    fleet.folder.power_off("dom0-alpha").unwrap();
    fleet.folder.with(|lab| lab.pass(60_000)).unwrap();

    let whole = "xen-migrate failover ALL --host dom0-alpha --fleet --reason off --yes";
    let share = "xen-migrate failover ALL --host dom0-alpha --reason off";
    fleet.expect_on(
        "dom0-gamma",
        whole,
        6,
        &format!("Fix (on dom0-beta): {share}"),
    );
    assert!(fleet.hosts_of_web().is_empty());
    fleet.expect_on(
        "dom0-beta",
        &format!("{share} --yes"),
        0,
        "web is now running",
    );
    fleet.expect_on("dom0-gamma", "xen-migrate status --fleet", 4, "2 running");
}
