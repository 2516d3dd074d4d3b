//! Asks the daemons of our cluster on this host: Corosync, corosync-qdevice and sbd.

use super::cluster_installation::{SBD_PID, watchdog_device};
use super::cluster_status::{TOOL_LIMIT, query_tool};
use crate::core::cluster::config::ClusterConfig;
use crate::core::cluster::daemons::{CorosyncView, Daemons, STATE_FOLDER, voting_ids};
use crate::core::report::names::HostName;
use crate::system::{CallError, Look, Query};
use std::path::Path;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QdeviceDaemon {
    /// Or it does not answer.
    Stopped,
    Unconnected,
    Connected,
}

pub(crate) fn read(system: &dyn Look, config: &ClusterConfig) -> Daemons {
    Daemons {
        corosync: corosync(system, config),
        has_armed_watchdog: config.has_watchdog && has_armed_watchdog(system),
        state_folder_fault: system.why_unwritable(STATE_FOLDER),
    }
}

pub(crate) fn corosync(system: &dyn Look, config: &ClusterConfig) -> Option<CorosyncView> {
    let quorum = status_by(system, "corosync-quorumtool").ok()?;
    let links = status_by(system, "corosync-cfgtool").ok()?;
    CorosyncView::parse(config, &quorum, &links)
}

/// The hosts that Corosync hears, which are none if it is stopped. `None`: it does not answer.
pub(crate) fn heard_hosts(system: &dyn Look, config: &ClusterConfig) -> Option<Vec<HostName>> {
    let ids = match status_by(system, "corosync-quorumtool") {
        Err(CallError::NotFound(_)) => Vec::new(),
        shown => voting_ids(&shown.ok()?),
    };
    let heard = config.members.iter().filter(|it| ids.contains(&it.id));
    Some(heard.map(|it| it.name.clone()).collect())
}

/// The exit codes also tell of a missing quorum or link, so only the output counts.
fn status_by(system: &dyn Look, program: &str) -> Result<String, CallError> {
    let call = Query::new(program, ["-s"]).with_time_limit(TOOL_LIMIT);
    Ok(system.query(&call)?.stdout)
}

pub(crate) fn qdevice(system: &dyn Look) -> QdeviceDaemon {
    let is_connected = |line: &str| line.split_whitespace().eq(["State:", "Connected"]);
    match query_tool(system, "corosync-qdevice-tool", &["-s"]) {
        Ok(shown) if shown.lines().any(is_connected) => QdeviceDaemon::Connected,
        Ok(_) => QdeviceDaemon::Unconnected,
        Err(_) => QdeviceDaemon::Stopped,
    }
}

/// Opening the device arms it. sysfs would not tell for all drivers, such as IPMI's.
fn has_armed_watchdog(system: &dyn Look) -> bool {
    let Ok(pid) = system.read_text_or_empty(SBD_PID).trim().parse::<u32>() else {
        return false;
    };
    let Ok(device) = system.resolve(Path::new(&watchdog_device(system).path)) else {
        return false;
    };
    let folder = Path::new("/proc").join(pid.to_string()).join("fd");
    let open_files = system.list(&folder).unwrap_or_default();
    let mut targets = open_files
        .iter()
        .flat_map(|name| system.resolve(&folder.join(name)));
    targets.any(|target| target == device)
}
