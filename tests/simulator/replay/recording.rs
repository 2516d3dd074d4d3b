//! Reads the files that `tests/real/bare/record` writes.

use std::collections::BTreeMap;
use xen_drbd::core::drbd::DrbdVersion;

/// What the hosts show after an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The kernel's error number, or else the exit code.
    pub code: i32,
    /// A line for each host, by its letter.
    pub hosts: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default)]
pub struct Step {
    pub event: String,
    pub outcome: Outcome,
}

#[derive(Debug)]
pub struct Sequence {
    pub name: String,
    pub version: DrbdVersion,
    pub has_fencing: bool,
    pub has_quorum: bool,
    /// More than one if DRBD has raced. They are the same until then.
    pub takes: Vec<Vec<Step>>,
}

pub fn parse(text: &str) -> Vec<Sequence> {
    let mut lines = text.lines().filter(|line| !line.is_empty());
    let version = match lines.next() {
        Some(line) if line.starts_with("drbd 9.") => DrbdVersion::V9,
        Some(line) if line.starts_with("drbd 8.4.") => DrbdVersion::V84,
        line => panic!("no version: {line:?}"),
    };
    let mut sequences = Vec::new();
    for line in lines {
        if let Some(heading) = line.strip_prefix("sequence ") {
            let words: Vec<&str> = heading.split(' ').collect();
            sequences.push(Sequence {
                name: words[0].to_string(),
                version,
                has_fencing: words.contains(&"fencing"),
                has_quorum: words.contains(&"quorum"),
                takes: vec![Vec::new()],
            });
        } else {
            add_line(&mut sequences.last_mut().unwrap().takes, line);
        }
    }
    sequences
}

fn add_line(takes: &mut Vec<Vec<Step>>, line: &str) {
    if let Some(place) = line.strip_prefix("or from event ") {
        takes.push(takes[0][..place.parse().unwrap()].to_vec());
        return;
    }
    let take = takes.last_mut().unwrap();
    if let Some(line) = line.strip_prefix("> ") {
        let (event, code) = line.split_once(" = ").unwrap_or((line, "0"));
        // Only the hosts that have changed are written down.
        let mut step = take.last().cloned().unwrap_or_default();
        step.event = event.to_string();
        step.outcome.code = code.parse().unwrap();
        take.push(step);
    } else if line != "not at rest" {
        let (host, state) = line.split_once(": ").unwrap();
        let hosts = &mut take.last_mut().unwrap().outcome.hosts;
        hosts.insert(host.to_string(), state.to_string());
    }
}
