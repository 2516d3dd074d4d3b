//! `status` and `check` of 100 domUs, compared with the programs that they run, on the simulated
//! hosts of [`crate::migration`].
//!
//! Each simulated program logs its command line. Then the same programs are run again, one after
//! the other. A login to a peer counts as one call, and so does each program on the peer.
//!
//! The program keeps what `xl` has made of each config until the next boot. So the first run after
//! a boot and the later ones call different programs, and each is compared with its own calls.

use crate::migration::Hosts;
use crate::table::{Limit, ROUNDS, Row, alternating, seconds};
use std::fs;
use std::path::Path;

#[derive(Clone, Copy, PartialEq)]
pub enum Run {
    FirstAfterBoot,
    Later,
}

impl Run {
    pub fn name(self) -> &'static str {
        match self {
            Run::FirstAfterBoot => "first run",
            Run::Later => "later",
        }
    }

    /// Before a first run, empties the cache of parsed configs below this root, as a boot does.
    pub fn prepare(self, root: &Path) {
        let cache = root.join("run/xen-migrate/configs");
        if self == Run::FirstAfterBoot && cache.exists() {
            fs::remove_dir_all(cache).expect("removed");
        }
    }
}

pub fn rows() -> Vec<Row> {
    let names: Vec<String> = (0..100).map(|n| format!("domu-{n}")).collect();
    let peers = ["dom0-beta", "dom0-gamma"];
    let domus: Vec<(&str, &str)> = (0..100).map(|n| (&names[n][..], peers[n % 2])).collect();
    let hosts = Hosts::new(&domus, false);
    let mut rows = Vec::new();
    for command in ["status", "check"] {
        // This fills the caches.
        hosts.run_any(&["xen-migrate", command]);
        rows.push(row(&hosts, command, Run::FirstAfterBoot));
        rows.push(row(&hosts, command, Run::Later));
    }
    rows
}

fn row(hosts: &Hosts, command: &str, run: Run) -> Row {
    let time_ours = || {
        for root in hosts.roots() {
            run.prepare(&root);
        }
        [seconds(|| hosts.run_any(&["xen-migrate", command]))]
    };
    fs::write(hosts.calls(), "").expect("a list");
    time_ours();
    let calls = fs::read_to_string(hosts.calls()).expect("a list");
    fs::remove_file(hosts.calls()).expect("it was there");
    let calls: Vec<Vec<String>> = calls
        .lines()
        .map(|line| serde_json::from_str(line).expect("words"))
        .collect();
    let parses_configs = calls.iter().flatten().any(|word| word == "create");
    assert_eq!(parses_configs, run == Run::FirstAfterBoot, "{calls:?}");

    let [(ours, other)] = alternating(ROUNDS, time_ours, || {
        [seconds(|| calls.iter().for_each(|call| hosts.again(call)))]
    });
    Row {
        what: format!("{command} of 100 domUs, {}", run.name()),
        ours,
        other,
        unit: "s",
        beside: "its tools alone",
        limit: Limit::AtMost(1.3),
    }
}
