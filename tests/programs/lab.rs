//! Simulated hosts that are created with `lab new` (`cargo build --example lab` builds it).

use sim::processes::{Folder, Programs};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

const TOOL: &str = env!("CARGO_BIN_EXE_xen-drbd");

#[expect(
    clippy::disallowed_methods,
    reason = "the lab is run as a person runs it"
)]
fn lab(dir: &Path) -> Command {
    let mut command = Command::new(Programs::lab_beside_test().unwrap());
    command.args(["--tool", TOOL]);
    command.env("XEN_DRBD_LAB", dir.parent().unwrap());
    command
}

fn new(dir: &Path, preset: &str) -> Output {
    lab(dir)
        .args(["new", "--preset", preset])
        .arg(dir)
        .output()
        .unwrap()
}

#[test]
fn a_domu_on_a_new_resource_migrates_to_a_renamed_host() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("fleet");
    assert!(new(&dir, "pair").status.success());
    let folder = Folder::open(&dir).unwrap();
    folder.set_pace(0.0).unwrap();
    for (line, succeeds) in [
        ("resource shop alpha beta", true),
        ("resource shop alpha beta", false),
        ("resource mail alpha alpha", false),
        ("run alpha cp etc/xen/web.cfg etc/xen/shop.cfg", true),
        ("run alpha sed -i s/web/shop/ etc/xen/shop.cfg", true),
        // It still has the MAC address of web.
        ("run alpha xen-migrate start shop", false),
        (
            "run alpha sed -i s/00:16:3e/02:16:3e/ etc/xen/shop.cfg",
            true,
        ),
        ("run alpha xen-migrate start shop", true),
        ("run alpha xen-migrate init --write", true),
        // The file with the keys may be a link.
        (
            "run alpha mv root/.ssh/authorized_keys root/.ssh/keys",
            true,
        ),
        ("run alpha ln -s keys root/.ssh/authorized_keys", true),
        ("rename beta dom0-alpha", false),
        ("rename beta dom0-delta", true),
        (
            "run alpha sed -i s/beta/delta/ etc/xen/migrate-tab.txt",
            true,
        ),
        (
            "run alpha xen-migrate setup dom0-delta --renamed-from dom0-beta",
            true,
        ),
        (
            "run delta xen-migrate setup dom0-delta --renamed-from dom0-beta",
            true,
        ),
        ("run alpha grep -q dom0-delta root/.ssh/keys", true),
        ("run alpha xen-migrate migrate shop", true),
    ] {
        let output = lab(&dir).args(line.split(' ')).output().unwrap();
        assert_eq!(output.status.success(), succeeds, "{line}: {output:?}");
    }
    assert_eq!(
        folder.with(|lab| lab.runs_on("shop")).unwrap(),
        ["dom0-delta"]
    );
}

#[test]
fn the_first_check_finds_hosts_as_the_manual_asks_for_them() {
    for preset in ["pair", "article"] {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("fleet");
        let made = new(&dir, preset);
        assert!(made.status.success(), "{made:?}");
        let folder = Folder::open(&dir).unwrap();
        for host in ["dom0-alpha", "dom0-beta"] {
            let mut check = folder.command(host, &["xen-migrate", "check"]);
            let said = check.output().unwrap();
            let text = String::from_utf8_lossy(&said.stdout);
            assert!(text.ends_with(" checked, all ready.\n"), "{said:?}");
        }
    }
}

/// Types each command that follows a prompt on the page, and looks for the output shown below it.
#[test]
fn the_first_migration_works_as_the_manual_prints_it() {
    let page = include_str!("../../docs/first-migration.md");
    let blocks: Vec<&str> = page.split("```").skip(1).step_by(2).collect();
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("fleet");
    let made = new(&dir, "fresh");
    assert!(made.status.success(), "{made:?}");
    let folder = Folder::open(&dir).unwrap();
    folder.set_pace(0.0).unwrap();
    let config = blocks.iter().find_map(|block| block.strip_prefix("python"));
    let path = folder.root("dom0-alpha").join("etc/xen/drbd-auto/web.cfg");
    fs::write(path, config.expect("the domU's config")).unwrap();

    let mut hosts_of_web = Vec::new();
    let mut printed = String::new();
    let sessions = blocks
        .iter()
        .filter_map(|block| block.strip_prefix("console\n"));
    for line in sessions.flat_map(str::lines) {
        let prompt = line.split_once("# ");
        let Some((host, typed)) = prompt.filter(|(host, _)| host.starts_with("dom0-")) else {
            // The duration and the rate differ from run to run.
            let shown = line.split(" (").next().unwrap();
            assert!(printed.contains(shown), "{line:?} is not in:\n{printed}");
            continue;
        };
        let output = folder.command(host, &["sh", "-c", typed]).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !printed.to_lowercase().contains("warning"),
            "{line}: {printed}"
        );
        hosts_of_web.extend(folder.with(|lab| lab.runs_on("web")).unwrap());
    }
    hosts_of_web.dedup();
    assert_eq!(hosts_of_web, ["dom0-alpha", "dom0-beta", "dom0-alpha"]);
}

#[test]
fn what_a_person_types_after_ssh_gets_no_shell_of_the_real_machine() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("fleet");
    assert!(new(&dir, "fresh").status.success());
    let outside = temp.path().join("outside");
    let touch = format!("touch {}", outside.display());
    let folder = Folder::open(&dir).unwrap();
    let mut ssh = folder.command("dom0-alpha", &["ssh", "root@dom0-beta", &touch]);
    assert_eq!(ssh.output().unwrap().status.code(), Some(127));
    assert!(!outside.exists());
}
