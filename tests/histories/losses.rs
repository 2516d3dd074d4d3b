//! The writes that a failover may lose: those that its host lacks, if it has said so.

use crate::site::{Domu, HOSTS, Site};
use crate::truth;
use sim::{Fleet, Ran};
use std::collections::BTreeSet;

/// A domU and one of its hosts.
type Place = (&'static str, &'static str);

#[derive(Default)]
pub struct Losses {
    /// When the last line began, another host had data that these lacked.
    behind: BTreeSet<Place>,
    /// When the last line began, another host had a generation that these lacked.
    superseded: BTreeSet<Place>,
    /// When the last line began, DRBD did not call these `UpToDate`.
    known_as_old: BTreeSet<Place>,
    /// A failover has warned of the old data here, and the domU has not run on it yet.
    accepted: BTreeSet<Place>,
    /// The domU has run on it in this line. Each of its disks gives a finding.
    used: BTreeSet<Place>,
    /// These may have a split brain, because a failover has passed over a newer generation.
    forked: BTreeSet<&'static str>,
    /// A failover has given up writes of these, which a resync may therefore overwrite.
    given_up: BTreeSet<&'static str>,
}

impl Losses {
    /// Before each line.
    pub fn look(&mut self, site: &Site, fleet: &Fleet) {
        self.behind.clear();
        self.superseded.clear();
        self.known_as_old.clear();
        for domu in &site.domus {
            for &host in &domu.hosts {
                if truth::is_behind(fleet, domu, host) {
                    self.behind.insert((domu.name, host));
                }
                if truth::lacks_a_generation(fleet, domu, host) {
                    self.superseded.insert((domu.name, host));
                }
                if !truth::is_up_to_date(fleet, domu, host) {
                    self.known_as_old.insert((domu.name, host));
                }
            }
        }
    }

    pub fn note(&mut self, site: &Site, ran: &Ran) {
        for domu in &site.domus {
            let Some(&host) = domu.hosts.iter().find(|host| **host == ran.host) else {
                continue;
            };
            let place = (domu.name, host);
            let is_known_as_old = self.known_as_old.contains(&place);
            let is_accepted = has_warned(ran, domu, is_known_as_old)
                || !is_known_as_old && has_gone_on_while_stopped(ran, domu);
            // No host has the newer data any more, so this one is behind none.
            let has_warned_of_overwrite = ran
                .command
                .starts_with(&format!("xen-migrate failover {} ", domu.name))
                && self.given_up.contains(domu.name)
                && ran.err.contains("has the old data of");
            if self.behind.contains(&place) && is_accepted || has_warned_of_overwrite {
                self.accepted.insert(place);
                self.given_up.insert(domu.name);
            }
            if self.superseded.contains(&place) && is_accepted {
                self.forked.insert(domu.name);
            }
        }
    }

    pub fn excuses_old_data(&mut self, domu: &Domu, host: &'static str) -> bool {
        self.used.insert((domu.name, host));
        self.accepted.contains(&(domu.name, host))
    }

    /// After each line: a warning is good for one start.
    pub fn use_up(&mut self) {
        self.accepted.retain(|place| !self.used.contains(place));
        self.used.clear();
    }

    pub fn excuses_split_brain(&self, domu: &Domu) -> bool {
        self.forked.contains(domu.name) || self.given_up.contains(domu.name)
    }

    pub fn excuses_overwrite(&self, domu: &Domu) -> bool {
        self.given_up.contains(domu.name)
    }

    pub fn forget(&mut self, domu: &Domu) {
        self.accepted.retain(|(name, _)| *name != domu.name);
        self.forked.remove(domu.name);
        self.given_up.remove(domu.name);
    }
}

/// `failover ALL` makes the disks of a stopped domU Primary for a moment, as docs/limits.md says.
fn has_gone_on_while_stopped(ran: &Ran, domu: &Domu) -> bool {
    let is_named_as = |words: &str| ran.out.contains(&format!("{} {words}", domu.name));
    ["xen-migrate failover ALL", "xen-migrate failover dom0-"]
        .iter()
        .any(|it| ran.command.starts_with(it))
        && (is_named_as("is stopped at its home") || is_named_as("is not started: stopped by"))
}

fn has_warned(ran: &Ran, domu: &Domu, is_known_as_old: bool) -> bool {
    let words: Vec<&str> = ran.command.split(' ').collect();
    let ["xen-migrate", "failover", what, ..] = words[..] else {
        return false;
    };
    if words.contains(&"--dry-run") || !ran.killed && [2, 3, 4].contains(&ran.code) {
        return false;
    }
    let said = format!("{} {}", ran.err, ran.out);
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
    if is_known_as_old {
        // `failover ALL` starts from such data only if that is accepted.
        let is_accepted = words.contains(&"--accept-old-data") && said.contains(domu.name);
        return (what == domu.name || is_accepted) && said.contains("older than");
    }
    // `failover HOST` is short for `failover ALL --host HOST`.
    let is_for_all = what == "ALL" || HOSTS.contains(&what);
    let is_meant = what == domu.name || is_for_all && said.contains(domu.name);
    is_meant && said.contains("after the link was lost will be lost")
}
