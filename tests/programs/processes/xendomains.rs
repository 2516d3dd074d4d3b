//! The advice for a config that xendomains starts, followed on real files and symbolic links.

use super::{A, Hosts};
use std::fs;
use std::process::Command;

/// Shell commands in /etc/xen that lay out the only config, which begins as web.cfg there.
const LAYOUTS: [&str; 7] = [
    "mv web.cfg auto/",
    "ln -s ../web.cfg auto/",
    "cp web.cfg auto/ && mv web.cfg drbd-auto/",
    "mv web.cfg auto/ && ln -s ../auto/web.cfg drbd-auto/",
    "mv web.cfg drbd-auto/ && ln -s ../drbd-auto/web.cfg auto/",
    "ln -s ../web.cfg auto/ && ln -s ../web.cfg drbd-auto/",
    "ln -s ../web.cfg auto/ && ln -s ../auto/web.cfg drbd-auto/",
];

/// Runs a command in /etc/xen of alpha. Its absolute paths are below that host's root.
fn shell(hosts: &Hosts, command: &str) {
    let root = hosts.folder.root(A);
    let status = Command::new("sh")
        .args(["-c", &command.replace(" /", " \"$ROOT\"/")])
        .env("ROOT", &root)
        .current_dir(root.join("etc/xen"))
        .status();
    assert!(status.unwrap().success(), "{command}");
}

fn advice_of_check(hosts: &Hosts) -> Option<String> {
    let said = hosts.run(A, "xen-migrate check --json").said;
    let report: serde_json::Value = serde_json::from_str(&said).expect(&said);
    let mut findings = report["findings"].as_array().unwrap().iter();
    let finding = findings.find(|it| it["check"] == "auto")?;
    Some(finding["advice"].as_str().unwrap().to_string())
}

#[test]
fn the_advice_leaves_a_config_in_drbd_auto_whatever_links_to_it() {
    for layout in LAYOUTS {
        let hosts = Hosts::pair_8_4();
        let boot = hosts.folder.root(A).join("etc/xen/drbd-auto/web.cfg");
        let text = fs::read_to_string(&boot).unwrap();
        shell(&hosts, &format!("mv drbd-auto/web.cfg . && {layout}"));
        let advice = advice_of_check(&hosts).expect(layout);
        shell(&hosts, advice.trim_start_matches("Fix: "));
        assert_eq!(
            fs::read_to_string(&boot).ok(),
            Some(text),
            "{layout}: {advice}"
        );
        assert_eq!(advice_of_check(&hosts), None, "{layout}: {advice}");
    }
}

#[test]
fn a_folder_that_links_to_drbd_auto_keeps_its_files() {
    let hosts = Hosts::pair_8_4();
    shell(&hosts, "rmdir auto && ln -s drbd-auto auto");
    let advice = advice_of_check(&hosts).unwrap();
    assert!(advice.contains("XENDOMAINS_AUTO"), "{advice}");
}
