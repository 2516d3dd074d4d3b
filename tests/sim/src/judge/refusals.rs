//! A refusal changes nothing, and names the next step.

use crate::model::Host;
use crate::{Fleet, Ran};
use serde_json::Value;
use std::collections::BTreeSet;
use xen_drbd::core::drbd::Connection;

/// The operator's files, and the state file.
const FOLDERS: [&str; 4] = [
    "/etc/xen",
    "/etc/xen/drbd-auto",
    "/etc/drbd.d",
    "/etc/corosync",
];

/// How a step begins, be it a command or an instruction in words.
const FIRST_WORDS: &str = "Add Boot Bring Change Check Compare Copy Correct Create Define Delete \
    Destroy Enable Fix Free Give If Install Make Migrate Mount Move Name Put Remove Rename Repair \
    Replace Restore Run See Set To Try Upgrade Use";

/// All that a refusal must leave alone.
pub struct Standing {
    facts: BTreeSet<String>,
    /// These may get fewer: any command may notice that such a host is back.
    called_dead: BTreeSet<String>,
}

impl Standing {
    pub fn of(fleet: &Fleet) -> Standing {
        let (mut facts, mut called_dead) = (BTreeSet::new(), BTreeSet::new());
        for host in fleet.hosts.values() {
            let record = host.record();
            let own = [
                guests_of(fleet, host, &record),
                jobs_of(&record),
                disks_of(fleet, host),
                files_of(host),
            ]
            .concat();
            facts.extend(own.iter().map(|it| format!("{}: {it}", host.name)));
            let dead = record["dead_hosts"].to_string();
            for other in fleet.hosts.keys() {
                if dead.contains(&format!("\"host\":\"{other}\"")) {
                    called_dead.insert(format!("{} calls {other} dead", host.name));
                }
            }
        }
        Standing { facts, called_dead }
    }

    pub fn first_change(&self, fleet: &Fleet) -> Option<String> {
        let now = Standing::of(fleet);
        let new = now.facts.difference(&self.facts);
        let mut new = new.chain(now.called_dead.difference(&self.called_dead));
        let mut gone = self.facts.difference(&now.facts);
        let gone = gone.next().map(|it| format!("no more {it}"));
        new.next().cloned().or(gone)
    }
}

/// The domains, the stop marks and the takeovers.
fn guests_of(fleet: &Fleet, host: &Host, record: &Value) -> Vec<String> {
    let mut facts = Vec::new();
    for domain in &host.domains {
        facts.push(format!(
            "{} {} {}",
            domain.name,
            domain.id,
            domain.letters()
        ));
    }
    for guest in fleet.guests.keys() {
        let notes = &record["domus"][guest];
        facts.push(format!("{guest} stopped {}", notes["mark"]["off"] == true));
        facts.push(format!("{guest} takeover {}", notes["takeover"]));
    }
    facts
}

fn disks_of(fleet: &Fleet, host: &Host) -> Vec<String> {
    let mut facts = Vec::new();
    for volume in &host.volumes {
        facts.push(format!("{} has {} bytes", volume.path(), volume.bytes));
    }
    for resource in &fleet.resources {
        let Some(replica) = resource.on.get(&host.name) else {
            continue;
        };
        let name = &resource.name;
        facts.push(format!("{name} {} {:?}", replica.role, replica.options));
        facts.push(format!("{name} UpToDate {}", replica.is_up_to_date()));
        for (peer, link) in &replica.peers {
            let is_standalone = link.state == Connection::StandAlone;
            facts.push(format!("{name} StandAlone from {peer} {is_standalone}"));
        }
    }
    facts
}

fn files_of(host: &Host) -> Vec<String> {
    let mut facts = Vec::new();
    for folder in FOLDERS {
        for name in host.files.list(folder).unwrap_or_default() {
            let text = host.files.text(&format!("{folder}/{name}"));
            let text = text.unwrap_or_default();
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            facts.extend(lines.map(|line| format!("{folder}/{name} has {line}")));
        }
    }
    facts
}

fn jobs_of(record: &Value) -> Vec<String> {
    let jobs = record["disk_jobs"].as_object().into_iter().flatten();
    Vec::from_iter(jobs.map(|(name, job)| format!("the job {name} is {job}")))
}

/// With a command, an option to add, or an instruction in words. A plan on standard output is none,
/// nor is the advice of a warning, or the refused command itself as a `Fix:`.
pub fn names_next_step(refusal: &Ran) -> bool {
    let itself = format!("Fix: {}", refusal.command);
    let mut is_in_warning = false;
    for line in refusal.err.lines() {
        if !line.starts_with(' ') {
            is_in_warning = line.to_lowercase().starts_with("warning");
        }
        if !is_in_warning && line.trim() != itself && line.trim().split(". ").any(is_step) {
            return true;
        }
    }
    false
}

fn is_step(sentence: &str) -> bool {
    let first = sentence.split([' ', ':']).next();
    FIRST_WORDS.split(' ').any(|word| Some(word) == first) || sentence.contains(", add: ")
}
