//! Whether the cluster would fail a dead host over now, and what it does about one that is missing.

use crate::core::cluster::ClusterReport;
use crate::core::cluster::status::{ClusterNode, ClusterStatus, NodeState};
use crate::core::drbd::Connection;
use crate::core::fleet::Fleet;
use crate::core::inventory::Inventory;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, has_host, join};
use crate::msg;

/// What the cluster does about a host that does not answer.
pub(crate) struct ClusterAdvice {
    pub advice: Vec<Advice>,
    /// Otherwise the cluster starts its domUs, has started them, or says what they need.
    pub needs_typed_failover: bool,
}

impl Fleet {
    pub(super) fn cluster_reports(&self) -> Vec<(&HostName, &ClusterReport)> {
        let inventories = self.inventories().into_iter();
        inventories
            .filter_map(|it| Some((&it.host, it.cluster.as_ref()?)))
            .collect()
    }

    pub(crate) fn has_cluster(&self) -> bool {
        !self.cluster_reports().is_empty()
    }

    /// The cluster as a host with a quorum sees it.
    pub(super) fn cluster_status(&self) -> Option<&ClusterStatus> {
        let mut reports = self.cluster_reports().into_iter();
        reports.find_map(|(_, report)| report.status.as_ref().filter(|status| status.has_quorum))
    }

    /// The conditions of "ready" that are not met, or cannot be checked. Whatever says whether the
    /// cluster is ready is a view of this list.
    pub(crate) fn cluster_problems(&self) -> Vec<Finding> {
        if !self.has_cluster() {
            return Vec::new();
        }
        let mut problems = Vec::new();
        let mut add = |subject: Subject, mut note: Note| {
            for advice in &mut note.advice {
                *advice = advice.as_seen_from(&self.here.host);
            }
            problems.push(Finding::warning(subject, "cluster", note));
        };
        for note in self.problems_of_whole_cluster() {
            add(Subject::Cluster, note);
        }
        for inventory in self.inventories() {
            if let Some(note) = self.membership_problem(inventory) {
                add(Subject::from(&inventory.host), note);
            }
        }
        for (host, report) in self.cluster_reports() {
            for note in report.installation.problems(&self.cluster_setup_advice()) {
                add(host.into(), note);
            }
        }
        let others = [
            self.daemon_problems(),
            self.readiness_problems(),
            self.unchecked_members(),
        ];
        for (subject, note) in others.concat() {
            add(subject, note);
        }
        problems
    }

    /// The advice to run the set-up again. That drops a member that has no disk left.
    fn cluster_setup_advice(&self) -> Advice {
        let mut setup = self.once_all_answer(OwnCommand::SetupCluster.as_fix());
        let inventories = self.inventories();
        let is_emptied = |host: &&HostName| {
            let mut others = inventories.iter().filter(|it| it.host != **host);
            let mut former = others.clone().flat_map(|it| &it.former_replicas);
            let has_no_disk = self
                .inventory_of(host)
                .is_some_and(|it| it.configured.is_empty());
            (has_no_disk || former.any(|it| it.host.same_host(host)))
                && !others.any(|it| has_host(&it.peers, host))
        };
        let reports = self.cluster_reports().into_iter();
        if let Some(host) = reports.flat_map(|(_, it)| &it.members).find(is_emptied) {
            setup = setup.when(msg!("{} is to leave the cluster", host));
        }
        for (host, report) in self.cluster_reports() {
            if self.table_problem(host, report).is_some() {
                setup = setup.when(msg!("power-tab.txt is corrected on {}", host));
            }
        }
        // Corosync needs DRBD's network too.
        let mut replicas = inventories.iter().flat_map(|it| &it.replicas);
        if replicas.any(|it| {
            it.peers
                .iter()
                .any(|peer| peer.connection == Connection::Connecting)
        }) {
            setup = setup.when(msg!("DRBD is connected again"));
        }
        setup
    }

    /// The members whose part could not be seen. One without a vote is named for that.
    fn unchecked_members(&self) -> Vec<(Subject, Note)> {
        let mut problems = Vec::new();
        for inventory in self.inventories() {
            if inventory.cluster.is_some() && !inventory.read_errors.is_empty() {
                let what = msg!("its DRBD cannot be read, so it may not take over a domU");
                problems.push((Subject::from(&inventory.host), what.into()));
            }
        }
        let Some(status) = self.cluster_status() else {
            return problems;
        };
        let without_vote = self.hosts_without_vote();
        for ClusterNode { name, .. } in &status.nodes {
            // Without `--fleet` no other host is asked, and each reports its own part.
            let is_silent = self.missing_hosts().any(|(host, _)| host.same_host(name));
            let is_in_doubt = is_silent || !status.is_watching(name);
            if is_in_doubt && !self.has_answered(name) && !has_host(&without_vote, name) {
                let what = msg!("cannot check whether {} could take over a domU", name);
                // A set-up was interrupted after it had taken the host out of corosync.conf.
                let mut reports = self.cluster_reports().into_iter();
                let is_dropped = reports.any(|(_, it)| !has_host(&it.members, name));
                let advice = is_dropped.then(|| self.cluster_setup_advice());
                problems.push((Subject::Cluster, Note::new(what, advice)));
            }
        }
        problems
    }

    /// Their names, sorted, because every host is to print the same.
    fn members_where(&self, is_meant: fn(&ClusterReport) -> bool) -> String {
        let reports = self.cluster_reports().into_iter();
        let mut hosts =
            Vec::from_iter(reports.filter(|(_, it)| is_meant(it)).map(|(host, _)| host));
        hosts.sort();
        join(hosts, ", ")
    }

    /// What the cluster is, if any host has it in maintenance.
    pub(crate) fn cluster_maintenance(&self) -> Option<Note> {
        let reports = self.cluster_reports().into_iter();
        let maintenances = reports.filter_map(|(_, it)| it.maintenance.as_ref());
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
        let reports = self.cluster_reports();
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
        if self
            .cluster_status()
            .is_some_and(|status| !status.has_fencing || !status.watches_hosts)
        {
            let what =
                msg!("its fencing is disabled or its resource is missing, so nothing fails over");
            notes.push(Note::new(what, [self.cluster_setup_advice()]));
        }
        // Each host counts the votes by its own file, as an interrupted set-up has left it.
        let mut members = reports.iter().flat_map(|(_, it)| &it.members);
        let is_disputed = |host: &&HostName| {
            reports
                .iter()
                .any(|(_, it)| !it.members.is_empty() && !has_host(&it.members, host))
        };
        if let Some(host) = members.find(is_disputed) {
            let what = msg!("only some hosts have {} in corosync.conf", host);
            notes.push(Note::new(what, [self.cluster_setup_advice()]));
        }
        let unprotected_hosts = self.members_where(|report| !report.unprotected.is_empty());
        if !unprotected_hosts.is_empty() {
            let mut resources: Vec<&ResourceName> =
                reports.iter().flat_map(|(_, it)| &it.unprotected).collect();
            resources.sort();
            resources.dedup();
            let what = msg!(
                "no unattended failover on DRBD {}: the cluster's handlers or protocol C are not in force on {}",
                join(resources, ", "),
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
            let has_disks = inventory
                .configured
                .iter()
                .any(|it| !it.has_no_disk_at_all());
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
            return Some(Note::new(
                what,
                [Advice::See("crm_mon -1 -r -f".to_string())],
            ));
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
        let status = self
            .cluster_status()
            .filter(|status| status.watches_hosts && status.has_fencing)?;
        Some((status, status.node(host)?))
    }

    pub(crate) fn cluster_would_fence(&self, host: &HostName) -> bool {
        self.watched_node(host)
            .is_some_and(|(_, node)| matches!(node.state, NodeState::Online | NodeState::Unclean))
    }

    /// What becomes of a silent host and its domUs. `None` without a cluster.
    pub(crate) fn cluster_advice(&self, dead: &HostName) -> Option<ClusterAdvice> {
        let reports = self.cluster_reports();
        if !reports
            .iter()
            .any(|(_, report)| has_host(&report.members, dead))
        {
            return None;
        }
        let Some((status, node)) = self.watched_node(dead) else {
            return Some(self.advice_without_fence(dead, msg!("The cluster cannot fence it now.")));
        };
        if status.is_down(dead) {
            return Some(self.advice_after_fence(dead, status));
        }
        if !self.cluster_would_fence(dead) {
            return Some(self.advice_without_fence(
                dead,
                msg!("It was outside the cluster, so it is not fenced."),
            ));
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
        Some(ClusterAdvice {
            advice,
            needs_typed_failover: false,
        })
    }

    /// For a host that nobody is going to fence.
    fn advice_without_fence(&self, dead: &HostName, why: Message) -> ClusterAdvice {
        let mut advice = vec![Advice::Do(why)];
        advice.extend(self.sentence_of_stalled_domus(dead));
        ClusterAdvice {
            advice,
            needs_typed_failover: true,
        }
    }
}
