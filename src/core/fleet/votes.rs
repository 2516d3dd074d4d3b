//! Whether the cluster can do without a host. With a watchdog, the hosts that it would leave without
//! a quorum reset themselves.

use super::Fleet;
use crate::core::advice::{Advice, Note};
use crate::core::cluster::installation::Installation;
use crate::core::cluster::status::{ClusterNode, NodeState};
use crate::core::command::OwnCommand;
use crate::core::names::{HostName, join};
use crate::msg;

/// What the reboot of this host would do to others.
pub(crate) struct Resets {
    pub note: Note,
    /// Only then does a shutdown wait.
    pub hits_host_that_stays: bool,
}

impl Fleet {
    fn is_leaving(&self, node: &ClusterNode) -> bool {
        let mut inventories = self.inventories().into_iter();
        inventories.any(|it| it.host.same_host(&node.name) && it.may_go_down)
    }

    /// Whether the cluster would lose its quorum with this host. Others that were emptied may reboot
    /// at the same time.
    pub(super) fn needs_vote_of(&self, host: &HostName) -> bool {
        let Some(status) = self.cluster_status() else {
            return false;
        };
        // Its Corosync can vote while its Pacemaker is stopped, so only the others are counted.
        let others = status.nodes.iter().filter(|it| !it.name.same_host(host));
        let mut voters = others.filter(|node| node.has_vote());
        let has_enough = match status.nodes.len() {
            2 => voters.any(|node| self.can_stay_alone(node)),
            all => voters.filter(|node| !self.is_leaving(node)).count() * 2 > all,
        };
        status.node(host).is_some() && !has_enough
    }

    fn installation_on(&self, node: &ClusterNode) -> Option<&Installation> {
        let mut reports = self.cluster_reports().into_iter();
        let (_, report) = reports.find(|(host, _)| host.same_host(&node.name))?;
        Some(&report.installation)
    }

    fn has_stray_sbd(&self, node: &ClusterNode) -> bool {
        self.installation_on(node)
            .is_some_and(|it| it.has_stray_sbd)
    }

    /// For one of a pair. Only its own word shows that it reaches the qdevice.
    fn can_stay_alone(&self, node: &ClusterNode) -> bool {
        let mut reports = self.cluster_reports().into_iter();
        if reports.any(|(_, it)| it.installation.qdevice.is_some()) {
            let qdevice = self
                .installation_on(node)
                .and_then(|it| it.qdevice.as_ref());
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
        if is_unexplained && self.cluster_status().is_none() && !self.have_all_answered() {
            let what = msg!("cannot check whether the cluster needs it for its quorum");
            return Some(Resets {
                note: Note::new(what, [OwnCommand::StatusOfFleet.as_see()]),
                hits_host_that_stays: false,
            });
        }
        if !self.needs_vote_of(us) {
            return None;
        }
        // sbd stops with Pacemaker.
        let mut armed = Vec::from_iter(&self.cluster_status()?.nodes);
        armed.retain(|node| node.state == NodeState::Online && !node.name.same_host(us));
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
        advice.push(OwnCommand::StatusOfFleet.as_see());
        Some(Resets {
            note: Note::new(what, advice),
            hits_host_that_stays: armed.iter().any(|node| !self.is_leaving(node)),
        })
    }
}
