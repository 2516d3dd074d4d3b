//! Asks Pacemaker for its status and its node attributes, and reads whether our cluster is set up.

use crate::core::cluster::ClusterReport;
use crate::core::cluster::attributes::NodeAttributes;
use crate::core::cluster::config::{COROSYNC_CONF, ClusterConfig, is_placeholder};
use crate::core::cluster::status::ClusterStatus;
use crate::core::cluster::unattended::is_protected;
use crate::core::drbd::{Disk, DrbdVersion, Fencing};
use crate::core::fencing::ClusterView;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::drbd;
use crate::host::observe::drbd_state::options_in_force;
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::{cluster_daemons, cluster_installation};
use crate::host::programs;
use crate::host::store::{cluster_maintenance, fences, power_tab};
use crate::msg;
use crate::system::{CallError, Look, Output, Query};
use std::io::ErrorKind;
use std::time::Duration;

/// The time limit for each call of Pacemaker's other tools. It is short, because DRBD waits for its
/// handlers.
pub(crate) const TOOL_LIMIT: Duration = Duration::from_secs(10);

/// The exit code of Pacemaker's tools if its daemons are not there.
const NOT_CONNECTED: i32 = 102;

pub(crate) fn is_running(system: &dyn Look) -> bool {
    crm_mon(system).is_ok_and(|output| output.is_success())
}

/// `None`: Pacemaker is not running, or its answer is not understood.
pub(crate) fn status(system: &dyn Look) -> Option<ClusterStatus> {
    ask(system).ok()
}

/// Why Pacemaker gives no status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoStatus {
    Stopped,
    /// `crm_mon` has hung or failed in another way, so Pacemaker may be running, and sbd with it.
    Unresponsive,
}

pub(crate) fn ask(system: &dyn Look) -> Result<ClusterStatus, NoStatus> {
    match crm_mon(system) {
        Ok(output) if output.code() == Some(NOT_CONNECTED) => Err(NoStatus::Stopped),
        Ok(output) => parse(&output).ok_or(NoStatus::Unresponsive),
        Err(CallError::NotFound(_)) => Err(NoStatus::Stopped),
        Err(_) => Err(NoStatus::Unresponsive),
    }
}

/// `None`: our cluster is not set up here, or does not run here.
pub(crate) fn own_cluster(system: &dyn Look) -> Option<ClusterStatus> {
    our_config(system)?;
    status(system)
}

/// What the cluster proves about a host.
pub(crate) fn view_of_host(system: &dyn Look, host: &HostName) -> ClusterView {
    // With the file of Debian's package, Pacemaker is stopped or knows no other host.
    if is_placeholder(&system.read_text_or_empty(COROSYNC_CONF)) {
        return ClusterView::NoCluster;
    }
    match crm_mon(system) {
        Err(CallError::NotFound(_)) => ClusterView::NoCluster,
        answer => {
            let status = answer.ok().as_ref().and_then(parse);
            status.map_or(ClusterView::Unknown, |status| status.view_of(host))
        }
    }
}

/// Runs `crm_mon`, which fails if Pacemaker is not running.
fn crm_mon(system: &dyn Look) -> Result<Output, CallError> {
    system
        .query(&Query::new("crm_mon", ["--output-as=xml"]).with_time_limit(Duration::from_secs(20)))
}

fn parse(output: &Output) -> Option<ClusterStatus> {
    ClusterStatus::parse(&output.stdout).filter(|_| output.is_success())
}

/// After an error, the caller must assume that any data is old.
pub(crate) fn attributes(system: &dyn Look) -> Result<NodeAttributes, Message> {
    let text = query_tool(system, "cibadmin", &["--query", "--scope", "nodes"])?;
    NodeAttributes::parse(&text).ok_or_else(|| msg!("cannot read the cluster's configuration"))
}

/// The attributes as Pacemaker has last saved them here, for while it is stopped. `None`: the file
/// is damaged.
pub(crate) fn stored_attributes(system: &dyn Look) -> Option<NodeAttributes> {
    match system.read_text(cluster_installation::CIB) {
        Err(why) if why.kind() == ErrorKind::NotFound => Some(NodeAttributes::default()),
        text => NodeAttributes::parse(&text.ok()?),
    }
}

/// Asks one of the cluster's tools, and returns what it has printed.
pub(super) fn query_tool(
    system: &dyn Look,
    program: &str,
    words: &[&str],
) -> Result<String, Message> {
    let query = Query::new(program, words.iter().copied());
    programs::report(system, &query.with_time_limit(TOOL_LIMIT))
}

/// What `setup ALL --cluster` has installed here. This runs no program.
pub(crate) fn our_config(system: &dyn Look) -> Option<ClusterConfig> {
    ClusterConfig::parse(&system.read_text(COROSYNC_CONF).ok()?)
}

/// The hosts of our cluster. A host stays a member after its last disk has moved away.
pub(crate) fn members(system: &dyn Look) -> Vec<HostName> {
    our_config(system).map_or(Vec::new(), |config| config.names())
}

/// `None` if our cluster is not set up here.
pub(crate) fn report(system: &dyn Look, us: &HostName, drbd: &DrbdState) -> Option<ClusterReport> {
    let config = our_config(system)?;
    let answer = ask(system);
    let is_unresponsive = answer == Err(NoStatus::Unresponsive);
    let status = answer.ok();
    let is_watching = status.as_ref().is_some_and(|status| status.is_watching(us));
    let daemons = cluster_daemons::read(system, &config);
    Some(ClusterReport {
        lacks_fence_device: is_watching && !has_fence_devices(system, &config).unwrap_or(false),
        members: config.names(),
        has_watchdog: config.has_watchdog,
        installation: cluster_installation::read(system, &config, &daemons),
        daemons,
        maintenance: cluster_maintenance::read(system),
        status,
        is_unresponsive,
        switched_hosts: power_tab::read(system).unwrap_or_default().hosts(),
        readiness: super::readiness::read(system, us, &config.names()),
        unprotected: unprotected_resources(system, drbd),
        fences: fences::read(system),
    })
}

/// Whether Pacemaker's fencer on this host knows the devices. `crm_mon` does not show that.
pub(crate) fn has_fence_devices(
    system: &dyn Look,
    config: &ClusterConfig,
) -> Result<bool, Message> {
    let listed = query_tool(system, "stonith_admin", &["--list-registered"])?;
    let is_listed = |device: &&str| listed.lines().any(|line| line.trim() == *device);
    Ok(config.fence_devices().iter().all(is_listed))
}

/// The resources of drbd.conf that are not [protected](is_protected).
pub(crate) fn unprotected_resources(system: &dyn Look, drbd: &DrbdState) -> Vec<ResourceName> {
    unprotected_with(drbd, fencing_in_force(system, drbd, |_| false))
}

/// The same for this host's attribute in the cluster. What the kernel does not show stays as recorded.
pub(crate) fn unprotected_to_record(
    system: &dyn Look,
    us: &HostName,
    drbd: &DrbdState,
    recorded: &NodeAttributes,
) -> Vec<ResourceName> {
    let was_protected = |resource: &ResourceName| recorded.was_protected(us, resource);
    unprotected_with(drbd, fencing_in_force(system, drbd, was_protected))
}

/// The same by drbd.conf alone, which runs no program.
pub(crate) fn unprotected_in_file(drbd: &DrbdState) -> Vec<ResourceName> {
    let resources = drbd.conf.resources.iter();
    let policies = resources.map(|it| it.options.fencing.clone());
    unprotected_with(drbd, policies.collect())
}

fn unprotected_with(drbd: &DrbdState, policies: Vec<Fencing>) -> Vec<ResourceName> {
    let mut unprotected = Vec::new();
    for (configured, fencing) in drbd.conf.resources.iter().zip(policies) {
        let has_our_handler = drbd.conf.with_our_handler.contains(&configured.resource);
        if !is_protected(configured, &fencing, has_our_handler) {
            unprotected.push(configured.resource.clone());
        }
    }
    unprotected
}

/// For each resource of drbd.conf. One that is down will get the policy of the file. So will one
/// of DRBD 8 without a disk: the policy belongs to the disk, and without one no write is confirmed
/// that the peer lacks. `had_stonith` answers for one whose options cannot be read.
pub(crate) fn fencing_in_force(
    system: &dyn Look,
    drbd: &DrbdState,
    had_stonith: impl Fn(&ResourceName) -> bool,
) -> Vec<Fencing> {
    let shown = options_in_force(system);
    let mut policies = Vec::new();
    for configured in &drbd.conf.resources {
        if shown.has_volume_with_stonith(configured.resource.as_str()) {
            policies.push(Fencing::Stonith);
            continue;
        }
        let replica = drbd.kernel_replica(&configured.resource);
        let has_policy = replica.filter(|it| it.is_up()).is_some_and(|replica| {
            let mut volumes = replica.volumes.iter();
            volumes.any(|it| !matches!(it.disk, Disk::Diskless | Disk::Failed))
                || drbd.major_version == Some(DrbdVersion::V9)
        });
        let options = match drbd.major_version.filter(|_| has_policy) {
            Some(version) => drbd::running_options(system, version, configured, Some(&shown))
                .map(|it| it.options),
            None => Some(configured.options.clone()),
        };
        policies.push(match options {
            Some(options) => options.fencing,
            None if had_stonith(&configured.resource) => Fencing::Stonith,
            None => Fencing::DontCare,
        });
    }
    policies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn only_its_own_word_shows_that_pacemaker_is_stopped() {
        let call = "crm_mon --output-as=xml";
        let why = |code, text| ask(&FakeSystem::new().answers(call, code, text, "")).unwrap_err();
        assert_eq!(why(102, ""), NoStatus::Stopped);
        assert_eq!(why(127, ""), NoStatus::Unresponsive);
        assert_eq!(why(0, "<pacemaker-res"), NoStatus::Unresponsive);
    }

    #[test]
    fn a_cluster_that_does_not_answer_is_not_taken_for_none() {
        let beta: HostName = "dom0-beta".parse().unwrap();
        let call = "crm_mon --output-as=xml";
        let view = |system: FakeSystem| view_of_host(&system, &beta);
        let system = FakeSystem::new;
        assert_eq!(view(system().missing(call)), ClusterView::NoCluster);
        assert_eq!(view(system().hangs(call)), ClusterView::Unknown);
        for (code, text) in [(102, ""), (0, "not XML")] {
            let system = system().answers(call, code, text, "");
            assert_eq!(view(system), ClusterView::Unknown);
        }
    }
}
