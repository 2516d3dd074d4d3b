//! `look`, and the part `--- end` of a scenario.

use super::STATE_FILE;
use super::times::without_times;
use crate::Lab;
use std::collections::BTreeSet;

/// The state of all hosts: domUs, domains, DRBD, state files and locks.
pub(super) fn look(lab: &Lab) -> String {
    let fleet = lab.fleet();
    let mut text = String::new();
    let guests: BTreeSet<String> = fleet.acknowledged.keys().cloned().collect();
    for guest in guests {
        let on = lab.runs_on(&guest);
        let place = if on.is_empty() {
            "runs nowhere".to_string()
        } else {
            format!("runs on {}", on.join(" AND "))
        };
        text += &format!("  {guest} {place}\n");
    }
    for host in fleet.hosts.values() {
        if !host.powered {
            text += &format!("  {}: off\n", host.name);
            continue;
        }
        let domains: Vec<String> = lab
            .domains(&host.name)
            .iter()
            .map(|(n, s)| format!("{n} {s}"))
            .collect();
        text += &format!(
            "  {}: {}\n",
            host.name,
            if domains.is_empty() {
                "no domU".into()
            } else {
                domains.join(", ")
            }
        );
        for resource in fleet.resources_of(&host.name) {
            let (two, fencing) = lab.options(&host.name, &resource);
            let two = if two {
                "two Primaries allowed"
            } else {
                "one Primary"
            };
            let role = lab.role(&host.name, &resource);
            let connection = lab.connection(&host.name, &resource);
            text += &format!("    {resource}: {role} {connection}, {two}, fencing {fencing}\n");
        }
        for row in lab
            .file(&host.name, STATE_FILE)
            .unwrap_or_default()
            .lines()
            .filter(|l| !l.starts_with('#'))
        {
            let words: Vec<&str> = row.split_whitespace().collect();
            text += &format!("    record: {}\n", without_times(&words.join(" ")));
        }
        let locks = lab.locks(&host.name);
        if !locks.is_empty() {
            text += &format!("    locked: {}\n", locks.join(", "));
        }
    }
    for found in &fleet.findings {
        // The number of heartbeats depends on how long everything took.
        let words = found.text.split(' ').map(|w| {
            if w.bytes().all(|b| b.is_ascii_digit() || b == b';') {
                "N"
            } else {
                w
            }
        });
        text += &format!(
            "  FOUND {:?}: {}\n",
            found.kind,
            words.collect::<Vec<_>>().join(" ")
        );
    }
    if lab.planned() > 0 {
        text += &format!(
            "  {} planned actions never had their moment\n",
            lab.planned()
        );
    }
    text
}
