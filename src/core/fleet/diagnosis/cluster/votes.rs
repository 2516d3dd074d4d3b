//! Which votes the cluster lacks, and whether it can do without a host. With a watchdog, hosts
//! without a quorum reset themselves.

use crate::core::cluster::ClusterReport;
use crate::core::cluster::installation::{Installation, QdeviceReport};
use crate::core::cluster::status::{ClusterNode, NodeState};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::msg;

/// What the reboot of this host would do to others.
pub(crate) struct Resets {
    pub note: Note,
    /// Only then does a shutdown wait.
    pub hits_host_that_stays: bool,
    /// A vote is missing already, and not only that of an emptied host at risk.
    pub is_certain: bool,
}

/// No host is reset in a maintenance, whichever votes are missing.
fn way_out(condition: Message) -> Advice {
    OwnCommand::BeginClusterMaintenance.as_fix_if(condition)
}

impl Fleet {
    /// A host whose votes count: it has a quorum, and its Corosync has shown them.
    fn voting_report(&self) -> Option<(&ClusterReport, &[HostName])> {
        self.cluster_reports().find_map(|(_, report)| {
            report.status.as_ref().filter(|status| status.has_quorum)?;
            Some((report, &report.corosync()?.voters[..]))
        })
    }

    pub(super) fn hosts_without_vote(&self) -> Vec<HostName> {
        let Some((report, voters)) = self.voting_report() else {
            return Vec::new();
        };
        let mut missing = report.members.clone();
        missing.retain(|host| !voters.contains(host));
        missing
    }

    pub(super) fn missing_votes(&self) -> Vec<Finding> {
        let mut problems = self.cluster_findings(Subject::Cluster, self.missing_hosts_note());
        for (host, report) in self.cluster_reports() {
            // Pacemaker starts the daemon that it needs.
            let is_missed = |it: &&QdeviceReport| !it.is_stopped || report.status.is_some();
            let qdevice = report.installation.qdevice.as_ref().filter(is_missed);
            if let Some(qdevice) = qdevice.filter(|it| !it.is_connected) {
                let mut note = missing_qdevice_note(host, qdevice);
                if report.maintenance.is_none() {
                    note.advice
                        .push(way_out(msg!("a host must reboot or be upgraded first")));
                } else if !qdevice.is_stopped {
                    note.what = msg!("no connection to the qdevice {}", qdevice.host);
                }
                problems.extend(self.cluster_findings(host, [note]));
            }
        }
        problems
    }

    /// Says what the hosts that are left would not survive.
    fn missing_hosts_note(&self) -> Option<Note> {
        let (report, voters) = self.voting_report()?;
        let missing = self.hosts_without_vote();
        if missing.is_empty() {
            return None;
        }
        let (names, left) = (join(&missing, ", "), join(voters, ", "));
        let has_vote_to_spare = (voters.len() - 1) * 2 > report.members.len();
        let what = if has_vote_to_spare {
            msg!("no vote from {}", names)
        } else if !report.has_watchdog {
            msg!(
                "no vote from {}, so nothing fails over after another death",
                names
            )
        } else if let Some(qdevice) = &report.installation.qdevice {
            msg!(
                "no vote from {}: the watchdog resets {} if the qdevice {} or the network switch fails or reboots",
                names,
                left,
                qdevice.host
            )
        } else {
            msg!(
                "no vote from {}: if one of {} dies or reboots, the watchdog resets the rest",
                names,
                left
            )
        };
        let mut advice = Vec::new();
        if !has_vote_to_spare && report.has_watchdog {
            advice.push(way_out(msg!("one of them must go down or be upgraded")));
        }
        let nodes = report.status.iter().flat_map(|status| &status.nodes);
        for node in nodes.filter(|node| node.state == NodeState::Unclean) {
            advice.push(Advice::Do(msg!("{} is not fenced yet.", node.name)));
        }
        // A host whose disks have all moved stays a member until the next set-up.
        let inventories = self.inventories();
        let resources = Vec::from_iter(inventories.iter().flat_map(|it| &it.configured));
        let has_disks = |host: &HostName| {
            resources.iter().any(|it| it.has_host(host))
                || inventories.iter().any(|it| it.has_job_with(host))
        };
        if !missing.iter().any(has_disks) && voters.len() > 1 {
            advice.push(OwnCommand::SetupCluster.as_fix_if(msg!("it is retired")));
        }
        Some(Note::new(what, advice))
    }

    fn is_leaving(&self, node: &ClusterNode) -> bool {
        let inventory = self.inventory_of(&node.name);
        inventory.is_some_and(|it| it.may_go_down)
    }

    /// Whether the cluster would lose its quorum with this host. Others that were emptied may reboot
    /// at the same time.
    pub(crate) fn needs_vote_of(&self, host: &HostName) -> bool {
        let Some(status) = self.cluster_status() else {
            return false;
        };
        // Its Corosync can vote while its Pacemaker is stopped, so only the others are counted.
        let others = status.nodes.iter().filter(|it| it.name != *host);
        let mut voters = others.filter(|node| node.has_vote());
        let has_enough = match status.nodes.len() {
            2 => voters.any(|node| self.can_stay_alone(node)),
            all => voters.filter(|node| !self.is_leaving(node)).count() * 2 > all,
        };
        status.node(host).is_some() && !has_enough
    }

    fn installation_on(&self, node: &ClusterNode) -> Option<&Installation> {
        let report = self.inventory_of(&node.name)?.cluster.as_ref()?;
        Some(&report.installation)
    }

    fn has_stray_sbd(&self, node: &ClusterNode) -> bool {
        self.installation_on(node)
            .is_some_and(|it| it.has_stray_sbd)
    }

    /// For one of a pair. Only its own word shows that it reaches the qdevice.
    fn can_stay_alone(&self, node: &ClusterNode) -> bool {
        let mut reports = self.cluster_reports();
        if reports.any(|(_, it)| it.installation.qdevice.is_some()) {
            let own = self.installation_on(node);
            let qdevice = own.and_then(|it| it.qdevice.as_ref());
            return qdevice.is_some_and(|it| it.is_connected);
        }
        !self.has_stray_sbd(node)
    }

    /// `None` if this host may reboot.
    pub(crate) fn resets_without_this_host(&self) -> Option<Resets> {
        let (us, report) = (&self.here.host, self.here.cluster.as_ref()?);
        // Corosync may still vote here, for hosts that could not be asked.
        let is_unexplained =
            report.has_watchdog && report.status.is_none() && report.maintenance.is_none();
        let is_any_unseen =
            !self.have_all_answered() || self.cluster_reports().any(|(_, it)| it.is_unresponsive);
        if is_unexplained && self.cluster_status().is_none() && is_any_unseen {
            let what = msg!("cannot check whether the cluster needs it for its quorum");
            return Some(Resets {
                note: Note::new(what, [OwnCommand::StatusOfFleet.as_see()]),
                hits_host_that_stays: false,
                is_certain: false,
            });
        }
        if !self.needs_vote_of(us) {
            return None;
        }
        // sbd stops with Pacemaker.
        let mut armed = Vec::from_iter(&self.cluster_status()?.nodes);
        armed.retain(|node| node.state == NodeState::Online && node.name != *us);
        armed.retain(|node| report.has_watchdog || self.has_stray_sbd(node));
        if armed.is_empty() {
            return None;
        }
        let what = msg!(
            "the cluster needs it for its quorum; without it, the watchdog resets {}",
            join(armed.iter().map(|node| &node.name), ", ")
        );
        let mut advice = Vec::new();
        for node in armed.iter().filter(|node| self.is_leaving(node)) {
            advice.push(Advice::Do(msg!(
                "{} was emptied, and counts as gone until its reboot or its reverse.",
                node.name
            )));
        }
        advice.push(way_out(msg!("it must go down all the same")));
        advice.push(OwnCommand::StatusOfFleet.as_see());
        Some(Resets {
            note: Note::new(what, advice),
            is_certain: !self.missing_votes().is_empty(),
            hits_host_that_stays: armed.iter().any(|node| !self.is_leaving(node)),
        })
    }
}

fn missing_qdevice_note(host: &HostName, qdevice: &QdeviceReport) -> Note {
    if qdevice.is_stopped {
        let what = msg!(
            "corosync-qdevice is not running: this host resets itself if the other one dies or reboots"
        );
        let start = Advice::Fix("systemctl start corosync-qdevice".to_string());
        return Note::new(what, [start.on(host)]);
    }
    let what = msg!(
        "no connection to the qdevice {}: this host resets itself if the other one dies or reboots",
        qdevice.host
    );
    let advice = [
        Advice::Do(msg!(
            "Check that it runs, and that no firewall blocks TCP port 5403."
        )),
        Advice::See("journalctl -u corosync-qdevice".to_string()).on(host),
        Advice::Do(msg!(
            "If it is gone for good, repeat the set-up with another --qdevice."
        )),
    ];
    Note::new(what, advice)
}
