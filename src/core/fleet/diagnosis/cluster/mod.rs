//! Whether the cluster would fail a dead host over now, and what it does about one that is missing.

mod after_fence;
mod daemons;
mod readiness;
pub(crate) mod votes;

use crate::core::cluster::ClusterReport;
use crate::core::cluster::status::{ClusterNode, ClusterStatus, NodeState};
use crate::core::drbd::Connection;
use crate::core::fleet::model::Fleet;
use crate::core::inventory::Inventory;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::msg;
use std::collections::BTreeSet;

impl Fleet {
    pub(super) fn cluster_reports(
        &self,
    ) -> impl Iterator<Item = (&HostName, &ClusterReport)> + Clone {
        let inventories = self.inventories().into_iter();
        inventories.filter_map(|it| Some((&it.host, it.cluster.as_ref()?)))
    }

    pub(crate) fn has_cluster(&self) -> bool {
        self.cluster_reports().next().is_some()
    }

    /// The cluster as a host with a quorum sees it.
    pub(super) fn cluster_status(&self) -> Option<&ClusterStatus> {
        let mut statuses = self.cluster_reports().flat_map(|(_, it)| &it.status);
        statuses.find(|status| status.has_quorum)
    }

    /// The conditions of "ready" that are not met, or cannot be checked. Whatever says whether the
    /// cluster is ready is a view of this list.
    pub(crate) fn cluster_problems(&self) -> Vec<Finding> {
        if !self.has_cluster() {
            return Vec::new();
        }
        let mut problems =
            self.cluster_findings(Subject::Cluster, self.problems_of_whole_cluster());
        for inventory in self.inventories() {
            problems
                .extend(self.cluster_findings(&inventory.host, self.membership_problem(inventory)));
        }
        for (host, report) in self.cluster_reports() {
            let notes = report.installation.problems(&self.cluster_setup_advice());
            problems.extend(self.cluster_findings(host, notes));
        }
        problems.extend(self.daemon_problems());
        problems.extend(self.readiness_problems());
        problems.extend(self.unchecked_members());
        problems
    }

    /// These notes as problems of the cluster, for a reader on this host.
    pub(super) fn cluster_findings(
        &self,
        subject: impl Into<Subject>,
        notes: impl IntoIterator<Item = Note>,
    ) -> Vec<Finding> {
        let subject = subject.into();
        let finding =
            |note: Note| Finding::warning(&subject, "cluster", note.for_reader(&self.here.host));
        notes.into_iter().map(finding).collect()
    }

    /// The advice to run the set-up again. That drops a member that has no disk left.
    fn cluster_setup_advice(&self) -> Advice {
        let mut setup = self.once_all_answer(OwnCommand::SetupCluster.as_fix());
        let inventories = self.inventories();
        let is_emptied = |host: &&HostName| {
            let mut others = inventories.iter().filter(|it| it.host != **host);
            let mut former = others.clone().flat_map(|it| &it.former_replicas);
            let own = self.inventory_of(host);
            let has_no_disk = own.is_some_and(|it| it.configured.is_empty());
            (has_no_disk || former.any(|it| it.host == **host))
                && !others.any(|it| it.peers.contains(host))
        };
        let mut members = self.cluster_reports().flat_map(|(_, it)| &it.members);
        if let Some(host) = members.find(is_emptied) {
            setup = setup.when(msg!("{} is to leave the cluster", host));
        }
        for (host, report) in self.cluster_reports() {
            if self.table_problem(host, report).is_some() {
                setup = setup.when(msg!("power-tab.txt is corrected on {}", host));
            }
        }
        // Corosync needs DRBD's network too.
        let replicas = inventories.iter().flat_map(|it| &it.replicas);
        let mut peers = replicas.flat_map(|it| &it.peers);
        if peers.any(|peer| peer.connection == Connection::Connecting) {
            setup = setup.when(msg!("DRBD is connected again"));
        }
        setup
    }

    /// The members whose part could not be seen. One without a vote is named for that.
    fn unchecked_members(&self) -> Vec<Finding> {
        let mut problems = Vec::new();
        for inventory in self.inventories() {
            if inventory.cluster.is_some() && !inventory.read_errors.is_empty() {
                let what = msg!("its DRBD cannot be read, so it may not take over a domU");
                problems.extend(self.cluster_findings(&inventory.host, [what.into()]));
            }
        }
        let Some(status) = self.cluster_status() else {
            return problems;
        };
        let without_vote = self.hosts_without_vote();
        for ClusterNode { name, .. } in &status.nodes {
            // Without `--fleet` no other host is asked, and each reports its own part.
            let is_silent = self.is_missing(name);
            let is_in_doubt = is_silent || !status.is_watching(name);
            if is_in_doubt && !self.has_answered(name) && !without_vote.contains(name) {
                let what = msg!("cannot check whether {} could take over a domU", name);
                // A set-up was interrupted after it had taken the host out of corosync.conf.
                let is_dropped = self
                    .cluster_reports()
                    .any(|(_, it)| !it.members.contains(name));
                let advice = is_dropped.then(|| self.cluster_setup_advice());
                let note = Note::new(what, advice);
                problems.extend(self.cluster_findings(Subject::Cluster, [note]));
            }
        }
        problems
    }

    /// Their names, sorted, because every host is to print the same.
    fn members_where(&self, is_meant: fn(&ClusterReport) -> bool) -> String {
        let meant = self.cluster_reports().filter(|(_, it)| is_meant(it));
        join(BTreeSet::from_iter(meant.map(|(host, _)| host)), ", ")
    }

    /// What the cluster is, if any host has it in maintenance.
    pub(crate) fn cluster_maintenance(&self) -> Option<Note> {
        let maintenances = self.cluster_reports().flat_map(|(_, it)| &it.maintenance);
        let last = maintenances.max_by_key(|it| it.until.0)?;
        let end = OwnCommand::EndClusterMaintenance.as_fix_if(msg!("the work is done"));
        let active = self.members_where(|it| it.status.is_some() || it.maintenance.is_none());
        if active.is_empty() {
            return Some(Note::new(last.description(), [end]));
        }
        let what = msg!(
            "only partly in maintenance: Pacemaker may run on {}",
            active
        );
        let again = Advice::Do(msg!(
            "To complete it, repeat the command that has begun it."
        ));
        Some(Note::new(what, [again, end]))
    }

    fn problems_of_whole_cluster(&self) -> Vec<Note> {
        let mut notes = Vec::from_iter(self.cluster_maintenance());
        let without_quorum =
            self.members_where(|report| report.status.as_ref().is_some_and(|it| !it.has_quorum));
        if !without_quorum.is_empty() {
            let what = msg!(
                "no quorum on {}: nothing fails over there, and a domU stalls if its standby dies",
                without_quorum
            );
            let joining = Advice::Do(msg!("A host that has just booted may still be joining."));
            let see = Advice::See("corosync-quorumtool".to_string());
            notes.push(Note::new(what, [joining, see]));
        }
        let status = self.cluster_status();
        if status.is_some_and(|it| !it.has_fencing || !it.watches_hosts) {
            let what =
                msg!("its fencing is disabled or its resource is missing, so nothing fails over");
            notes.push(Note::new(what, [self.cluster_setup_advice()]));
        }
        // Each host counts the votes by its own file, as an interrupted set-up has left it.
        let files = self.cluster_reports().map(|(_, it)| &it.members);
        let is_disputed =
            |host: &&HostName| files.clone().any(|it| !it.is_empty() && !it.contains(host));
        if let Some(host) = files.clone().flatten().find(is_disputed) {
            let what = msg!("only some hosts have {} in corosync.conf", host);
            notes.push(Note::new(what, [self.cluster_setup_advice()]));
        }
        let unprotected_hosts = self.members_where(|report| !report.unprotected.is_empty());
        if !unprotected_hosts.is_empty() {
            let resources = self.cluster_reports().flat_map(|(_, it)| &it.unprotected);
            let what = msg!(
                "no unattended failover on DRBD {}: the cluster's handlers or protocol C are not in force on {}",
                join(BTreeSet::from_iter(resources), ", "),
                unprotected_hosts
            );
            notes.push(Note::new(what, [OwnCommand::ProposeCluster.as_see()]));
        }
        notes
    }

    /// Why the cluster does not watch this host.
    fn membership_problem(&self, inventory: &Inventory) -> Option<Note> {
        let host = &inventory.host;
        let Some(report) = &inventory.cluster else {
            // A tiebreaker need not be a member.
            let mut configured = inventory.configured.iter();
            let has_disks = configured.any(|it| !it.has_no_disk_at_all());
            let what = msg!("not in the cluster, so its domUs do not fail over by themselves");
            return has_disks.then(|| Note::new(what, [self.cluster_setup_advice()]));
        };
        if self.cluster_maintenance().is_some() {
            return None;
        }
        if report.is_unresponsive {
            let see = Advice::See("systemctl status pacemaker".to_string());
            return Some(Note::new(msg!("Pacemaker does not answer"), [see.on(host)]));
        }
        let Some(status) = &report.status else {
            let what = msg!(
                "Pacemaker is not running: its domUs do not fail over, and stall if their standby dies"
            );
            return Some(Note::new(what, [Advice::start_pacemaker().on(host)]));
        };
        if status.has_quorum && status.watches_hosts && !status.is_watching(host) {
            let what = msg!("Pacemaker does not run the resource xen-drbd-hosts there");
            let see = Advice::See("crm_mon -1 -r -f".to_string());
            return Some(Note::new(what, [see]));
        }
        if report.lacks_fence_device {
            let what = msg!("Pacemaker does not list its fence devices there, so a fence may fail");
            if status.are_all_online() {
                let restart = "systemctl restart pacemaker".to_string();
                let advice = Advice::If(msg!("this lasts for minutes"), restart);
                return Some(Note::new(what, [advice.on(host)]));
            }
            let wait = Advice::Do(msg!(
                "Do not restart Pacemaker until all hosts are back: it would forget which are lost or fenced."
            ));
            let see = Advice::See("stonith_admin --list-registered".to_string());
            return Some(Note::new(what, [wait, see.on(host)]));
        }
        None
    }

    /// The host in a cluster that is able to fence, and to fail over.
    fn watched_node(&self, host: &HostName) -> Option<(&ClusterStatus, &ClusterNode)> {
        let status = self.cluster_status()?;
        let node = status.node(host)?;
        (status.watches_hosts && status.has_fencing).then_some((status, node))
    }

    pub(crate) fn cluster_would_fence(&self, host: &HostName) -> bool {
        self.watched_node(host)
            .is_some_and(|(_, node)| matches!(node.state, NodeState::Online | NodeState::Unclean))
    }

    /// What becomes of a silent host and its domUs. `by_hand` gives the advice for a failover that
    /// has to be typed.
    pub(crate) fn advice_for_silent_host(
        &self,
        dead: &HostName,
        by_hand: impl FnOnce() -> Vec<Advice>,
    ) -> Vec<Advice> {
        let mut reports = self.cluster_reports();
        if !reports.any(|(_, report)| report.members.contains(dead)) {
            return by_hand();
        }
        self.failover_by_cluster(dead).unwrap_or_else(|why| {
            let mut advice = vec![Advice::Do(why)];
            advice.extend(self.sentence_of_stalled_domus(dead));
            advice.extend(by_hand());
            advice
        })
    }

    /// How far the cluster has come with the failover of a member, or else why it makes none.
    fn failover_by_cluster(&self, dead: &HostName) -> Result<Vec<Advice>, Message> {
        let Some((status, node)) = self.watched_node(dead) else {
            return Err(msg!("The cluster cannot fence it now."));
        };
        if status.is_down(dead) {
            return self.advice_after_fence(dead, status);
        }
        if !self.cluster_would_fence(dead) {
            return Err(msg!("It was outside the cluster, so it is not fenced."));
        }
        let mut advice = vec![Advice::Do(match node.state {
            NodeState::Online => {
                msg!("The cluster still hears it. If it is dead, it is fenced within a minute.")
            }
            _ if node.has_failed_fence => {
                msg!("The cluster has failed to fence it, and keeps trying.")
            }
            _ => msg!("The cluster is fencing it, and then starts its domUs."),
        })];
        advice.extend(self.why_fence_has_failed(node));
        advice.extend(self.sentence_of_stalled_domus(dead));
        if node.state == NodeState::Unclean && node.has_failed_fence {
            advice
                .push(OwnCommand::failover_fleet(dead).as_fix_if(msg!("{} is switched off", dead)));
        }
        Ok(advice)
    }
}
