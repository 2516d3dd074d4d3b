//! Runs all comparisons and prints one table: `cargo bench`. README.md describes the method.
#![allow(clippy::disallowed_methods)] // It measures real time and starts real programs.

mod daemon;
mod disk;
#[path = "../tests/programs/sshd/dom0.rs"]
#[allow(dead_code)]
mod dom0;
mod failover;
mod fleet;
mod guests;
mod helper;
mod link;
mod migration;
mod plan;
mod snapshots;
mod start;
mod status;
mod stream;
mod table;

use std::env;
use std::ffi::OsString;
use std::process::ExitCode;
use table::Row;

type Measure = fn() -> Vec<Row>;

/// The comparisons by name, in the order of the table.
const GROUPS: [(&str, Measure); 15] = [
    ("migration", migration::one),
    ("stream", stream::rows),
    ("link", link::rows),
    ("pause", link::pause::rows),
    ("all", migration::all),
    ("failover", failover::rows),
    ("status", status::rows),
    ("fleet", fleet::rows),
    ("plan", plan::rows),
    ("disk", disk::rows),
    ("guests", guests::rows),
    ("snapshots", snapshots::rows),
    ("start", start::rows),
    ("daemon", daemon::rows),
    ("helper", helper::rows),
];

fn main() -> ExitCode {
    // Called as `xl`, `drbdadm` and so on, this program takes the place of that program.
    if let Some(code) = daemon::as_a_tool().or_else(migration::as_a_tool) {
        return code;
    }
    if let Some(code) = link::in_namespace().or_else(link::mapping::as_receiver) {
        return code;
    }
    let words: Vec<OsString> = env::args_os().skip(1).collect();
    // `cargo test --benches` starts this program too, without `--bench`. Tests measure no time.
    if !words.iter().any(|word| word == "--bench") {
        println!("the figures are measured by: cargo bench");
        return ExitCode::SUCCESS;
    }
    let asked: Vec<String> = words
        .iter()
        .map(|word| word.to_string_lossy().into_owned())
        .filter(|word| !word.starts_with('-'))
        .collect();
    table::head();
    let mut all_kept = true;
    for (name, measure) in GROUPS {
        if asked.is_empty() || asked.iter().any(|word| word == name) {
            let rows = measure();
            table::print(&rows);
            all_kept &= rows.iter().all(Row::is_kept);
        }
    }
    if asked.is_empty() || asked.iter().any(|word| word == "death") {
        println!("left out, because it needs root and a real cluster: tests/pacemaker/times");
    }
    ExitCode::from(u8::from(!all_kept))
}
