//! The conditions of "ready" that only the running Corosync and sbd show.

use crate::core::cluster::ClusterReport;
use crate::core::cluster::daemons::{FIRST_PORT, STATE_FOLDER};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{HostName, join};
use crate::msg;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

impl Fleet {
    /// The unmet conditions that a set-up must not leave behind.
    pub(crate) fn daemon_problems(&self) -> Vec<Finding> {
        let mut problems = self.missing_votes();
        problems.extend(self.cluster_findings(Subject::Cluster, self.broken_links()));
        for (host, report) in self.cluster_reports() {
            problems.extend(self.cluster_findings(host, problems_of_host(host, report)));
        }
        problems
    }

    /// Both ends report a link. Each note names it once, from the host that lacks the most.
    fn broken_links(&self) -> Vec<Note> {
        let mut unreached: BTreeMap<(usize, &HostName), BTreeSet<&HostName>> = BTreeMap::new();
        for (host, report) in self.cluster_reports() {
            for (link, other) in report.corosync().iter().flat_map(|it| &it.broken_links) {
                unreached.entry((*link, host)).or_default().insert(other);
            }
        }
        let mut ends = Vec::from_iter(unreached);
        ends.sort_by_key(|(_, others)| Reverse(others.len()));
        let (mut notes, mut named) = (Vec::new(), BTreeSet::new());
        for ((link, host), mut others) in ends {
            others.retain(|other| named.insert((link, host.min(other), host.max(other))));
            if others.is_empty() {
                continue;
            }
            let what = msg!(
                "Corosync's link {} does not lead from {} to {}: if the other network fails too, healthy hosts are fenced",
                link,
                host,
                join(others, ", ")
            );
            let check = Advice::Do(msg!(
                "Check that network, and that no firewall blocks UDP port {}.",
                FIRST_PORT + link
            ));
            let see = Advice::See("corosync-cfgtool -s".to_string());
            notes.push(Note::new(what, [check, see.on(host)]));
        }
        notes
    }
}

fn problems_of_host(host: &HostName, report: &ClusterReport) -> Vec<Note> {
    let daemons = &report.daemons;
    let see = |command: &str| [Advice::See(command.to_string()).on(host)];
    let mut notes = Vec::new();
    if let Some(why) = &daemons.state_folder_fault {
        let what = msg!(
            "{} cannot be written ({}): Corosync may exit when a host leaves or joins, and this host is then fenced",
            STATE_FOLDER,
            why
        );
        notes.push(Note::new(
            what,
            see(&format!("findmnt --df -T {STATE_FOLDER}")),
        ));
    }
    // A stopped Pacemaker is a problem of its own, and its start brings the others.
    if report.status.is_none() {
        return notes;
    }
    if daemons.corosync.is_none() {
        let what = msg!("Corosync does not show its votes and links");
        notes.push(Note::new(what, see("corosync-quorumtool")));
    }
    let has_device = report.has_watchdog && !report.installation.lacks_watchdog_device;
    if has_device && !daemons.has_armed_watchdog {
        let what = msg!("sbd does not hold the watchdog, so a fence would not reset this host");
        notes.push(Note::new(what, see("systemctl status sbd")));
    }
    notes
}
