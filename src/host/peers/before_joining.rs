//! Keeps a host that has booted outside our cluster from taking a domU behind a standing fence.
//!
//! The host may have been fenced before it booted. If it were cut off again before the others had
//! noticed it, they would start the domU too. A ping ends the fence, and its answer says so.

use super::probe;
use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::cluster::unattended::FenceReport;
use crate::core::cluster::watchdog::START_DELAY_SECONDS;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::host::observe::cluster_status::{self, NoStatus};
use crate::host::observe::inspect::DrbdState;
use crate::host::store::fences;
use crate::system::System;

/// Whether this host is a member of our cluster, and has not joined it since it booted.
pub(crate) fn may_count_as_fenced(system: &dyn System) -> bool {
    cluster_status::our_config(system).is_some() && !fences::has_joined_since_boot(system)
}

/// The hosts that have a connected disk of these resources.
pub(crate) fn connected_hosts(drbd: &DrbdState, resources: &[&ResourceName]) -> Vec<HostName> {
    unique(resources.iter().flat_map(|name| drbd.connected_hosts(name)))
}

/// Ends the fence of this host, unless it has joined the cluster. `standbys` are the hosts that
/// could start the domU too. Returns one of them for which the fence may still stand.
pub(crate) fn end_own_fence(
    system: &dyn System,
    us: &HostName,
    standbys: &[HostName],
) -> Option<HostName> {
    let config = cluster_status::our_config(system).filter(|_| may_count_as_fenced(system))?;
    let members = config.names().into_iter().filter(|it| it != us);
    let (near, far): (Vec<_>, Vec<_>) = members.partition(|it| standbys.contains(it));
    let holds_for_all = |report: &FenceReport| report.is_clear && report.has_quorum;
    let reports = ping(system, us, &near);
    let is_clear = match cluster_status::ask(system) {
        Err(NoStatus::Unresponsive) => return near.into_iter().next(),
        // The others show this host as online, so only their fencers tell of a fence that is under
        // way. One that has just crashed knows of none for 30 seconds, so one objection counts.
        Ok(status) => {
            let all = [reports.clone(), ping(system, us, &far)].concat();
            if status.node(us).is_some_and(|node| node.has_pending_fence)
                || all.iter().any(is_objection)
            {
                return near.into_iter().next();
            }
            all.iter().any(holds_for_all)
        }
        // A standby that is outside the cluster learns of the fence when it joins, so the others
        // count.
        Err(NoStatus::Stopped) => {
            reports.iter().any(holds_for_all) || ping(system, us, &far).iter().any(holds_for_all)
        }
    };
    if is_clear {
        return None;
    }
    let mut asked = near.into_iter().zip(reports);
    asked.find_map(|(host, report)| (!report.is_clear).then_some(host))
}

/// Whether another member may know of a fence of this host that the fencer here has forgotten. Only
/// the fence of a watchdog goes on when its host is back.
pub(crate) fn may_fence_be_hidden(
    system: &dyn System,
    us: &HostName,
    status: &ClusterStatus,
) -> bool {
    let has_watchdog = cluster_status::our_config(system).is_some_and(|it| it.has_watchdog);
    if !has_watchdog || fences::has_joined_since_boot(system) {
        return false;
    }
    let online = status
        .nodes
        .iter()
        .filter(|it| it.state == NodeState::Online);
    let others = Vec::from_iter(online.map(|it| it.name.clone()).filter(|it| it != us));
    let reports = ping(system, us, &others);
    // By then such a fence has ended, so a broken ssh does not keep the host out for good.
    let is_early = fences::seconds_of_watching(system) < START_DELAY_SECONDS.into();
    reports
        .iter()
        .any(|it| is_objection(it) || (is_early && !it.is_clear))
}

fn is_objection(report: &FenceReport) -> bool {
    report.has_quorum && !report.is_clear
}

fn ping(system: &dyn System, us: &HostName, hosts: &[HostName]) -> Vec<FenceReport> {
    let mut reports = Vec::new();
    for pong in probe::ping_all(system, us, hosts) {
        // A host that answers without a report has no cluster.
        let unreported = FenceReport {
            is_clear: pong.is_ok(),
            has_quorum: false,
        };
        reports.push(pong.ok().and_then(|pong| pong.fence).unwrap_or(unreported));
    }
    reports
}
