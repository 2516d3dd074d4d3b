//! Whether the switches and keys of a cluster would work, by what each host has checked.

use crate::core::cluster::ClusterReport;
use crate::core::cluster::readiness::{Layout, LayoutLimit, Readiness, swapped_lines};
use crate::core::cluster::status::{ClusterNode, NodeState};
use crate::core::fleet::model::Fleet;
use crate::core::power::POWER_TAB;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{HostName, join, unique};
use crate::msg;
use std::collections::BTreeMap;

impl Fleet {
    /// Sorted, so that every host prints the same.
    fn readiness_reports(&self) -> BTreeMap<&HostName, &Readiness> {
        let reports = self.cluster_reports();
        reports.map(|(host, it)| (host, &it.readiness)).collect()
    }

    /// Whether the cluster would fence a host that crashed now, and begin its failover.
    pub(crate) fn is_cluster_ready(&self) -> bool {
        self.cluster_problems().is_empty()
    }

    pub(crate) fn layout_limit(&self) -> Option<LayoutLimit> {
        let (_, first) = self.cluster_reports().next()?;
        let reports = Vec::from_iter(self.readiness_reports().into_values());
        let layout = Layout {
            host_count: first.members.len(),
            has_watchdog: first.has_watchdog,
            has_one_network: reports.iter().any(|it| it.has_one_network),
            reports,
        };
        layout.limit()
    }

    pub(super) fn readiness_problems(&self) -> Vec<Finding> {
        let mut problems = Vec::new();
        for (host, report) in self.cluster_reports() {
            let notes = [
                self.table_problem(host, report),
                self.unchecked_switches(host, report),
                self.narrow_keys(host, report),
            ];
            problems.extend(self.cluster_findings(host, notes.into_iter().flatten()));
        }
        problems.extend(self.cluster_findings(Subject::Cluster, self.switch_faults()));
        problems
    }

    /// Only such a host asks its switches, and needs a fence when it dies.
    fn is_online(&self, host: &HostName) -> bool {
        let node = self.cluster_status().and_then(|status| status.node(host));
        node.is_some_and(|node| node.state == NodeState::Online)
    }

    /// One note for all hosts that have found the same.
    fn switch_faults(&self) -> Vec<Note> {
        let reports = self.readiness_reports();
        let tables = Vec::from_iter(reports.values().copied());
        let mut notes = Vec::from_iter(swapped_lines(&tables));
        let faults = unique(tables.iter().flat_map(|it| &it.switch_faults));
        for fault in faults.into_iter().filter(|it| self.is_online(&it.host)) {
            let mut finders = reports.clone();
            finders.retain(|_, it| it.switch_faults.contains(fault));
            let askers = Vec::from_iter(finders.into_keys());
            let what = fault.describe(&join(&askers, ", "));
            let ask_again = OwnCommand::Check.as_fix_if(msg!("that is corrected"));
            notes.push(Note::new(what, [ask_again.on(askers[0])]));
        }
        notes
    }

    fn unchecked_switches(&self, host: &HostName, report: &ClusterReport) -> Option<Note> {
        let mut unchecked = unique(&report.readiness.unchecked_hosts);
        unchecked.retain(|other| self.is_online(other) && self.is_online(host));
        let what = msg!(
            "its switches for {} have not been checked lately",
            join(&unchecked, ", ")
        );
        (!unchecked.is_empty()).then(|| Note::new(what, [OwnCommand::Check.as_fix().on(host)]))
    }

    fn narrow_keys(&self, host: &HostName, report: &ClusterReport) -> Option<Note> {
        let us = &self.here.host;
        let mut narrow = Vec::from_iter(&report.readiness.narrow_keys);
        // For our own key, its answer counts: its sshd may read another file.
        if host != us && report.members.contains(us) {
            narrow.retain(|other| *other != us);
            narrow.extend((!self.accepts_commands(host)).then_some(us));
        }
        narrow.sort();
        let what = msg!(
            "a failover on {} could start nothing there, because the key lacks --fleet",
            join(&narrow, ", ")
        );
        (!narrow.is_empty()).then(|| Note::new(what, [OwnCommand::SetupAll.as_fix()]))
    }

    /// What the fence agents have said, each reason once.
    pub(super) fn why_fence_has_failed(&self, node: &ClusterNode) -> Vec<Advice> {
        let reports = self.readiness_reports().into_values();
        let failed = reports.flat_map(|it| &it.failed_fences);
        let meant = failed.filter(|it| node.state == NodeState::Unclean && it.host == node.name);
        unique(meant.map(|it| Advice::Do(it.why.to_message())))
    }

    pub(super) fn table_problem(&self, host: &HostName, report: &ClusterReport) -> Option<Note> {
        // A watchdog needs no switches. But a table that only the others have was forgotten here.
        let is_forgotten = |other: &HostName| {
            let mut tables = self.cluster_reports().map(|(_, it)| &it.switched_hosts);
            report.switched_hosts.is_empty() && tables.any(|it| it.contains(other))
        };
        let mut lacking = report.members.clone();
        lacking.retain(|other| other != host && !report.switched_hosts.contains(other));
        lacking.retain(|other| !report.has_watchdog || is_forgotten(other));
        let what = match &report.readiness.table_fault {
            Some(fault) => fault.to_note().what,
            None if lacking.is_empty() => return None,
            None => msg!(
                "it cannot fence {}: {} has no usable switch",
                join(lacking, ", "),
                POWER_TAB
            ),
        };
        Some(Note::new(what, [OwnCommand::Check.as_see().on(host)]))
    }
}
