//! Lets the handlers of all disks wait together for the fence of a silent peer.
//!
//! DRBD runs a handler for each resource. One of them watches the cluster, and pings the peer
//! meanwhile. After the fence it writes the attributes for all. The others only wait for its result.

use crate::core::fencing::{ClusterView, PeerInCluster, is_fence_expected};
use crate::core::report::names::{HostName, ResourceName};
use crate::host::act::{cluster_attributes, stalls};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::DrbdState;
use crate::host::peers::signs_of_life;
use crate::host::store::json_file::JsonFile;
use crate::host::store::record::LOCK_WAIT_IN_HANDLER;
use crate::peer::RemoteHost;
use crate::system::{LockError, SleepEnd, System};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const CLUSTER_INTERVAL: Duration = Duration::from_millis(300);
const RESULT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct WatchResult {
    /// Tells it from the result before.
    number: u64,
    /// The last ping that has ended got no response.
    pub is_peer_silent: bool,
    /// The peer is fenced, and an attribute tells the cluster that its data of these resources is old.
    #[serde(rename = "noted")]
    pub recorded: Vec<ResourceName>,
}

/// Waits until the peer is fenced or responds, or no fence is expected any more.
pub(super) fn join(
    context: Context<'_>,
    us: &HostName,
    peer: &HostName,
    drbd: &DrbdState,
) -> WatchResult {
    let system = context.system;
    let name = format!("fence-watch-{peer}");
    let record = JsonFile::<WatchResult>::at(format!("/run/xen-migrate/{name}.json"));
    // The result of an earlier fence must never be taken for a new one.
    let Ok(earlier) = record.read(system) else {
        let _ = record.remove(system);
        return WatchResult::default();
    };
    let earlier = earlier.unwrap_or_default().number;
    // A handler that takes the watch over does not begin its wait anew.
    let began_at = system.clock();
    loop {
        let lock = system.lock(&name, "fence-peer");
        if let Some(result) = record.known(system).filter(|it| it.number != earlier) {
            return result;
        }
        if !matches!(lock, Err(LockError::Held(_))) {
            let mut result = watch(context, us, peer, drbd, began_at);
            result.number = earlier.wrapping_add(1);
            record.save_or_log(system, &result);
            return result;
        }
        if context.sleep(RESULT_INTERVAL) == SleepEnd::Interrupted {
            return WatchResult::default();
        }
    }
}

fn watch(
    context: Context<'_>,
    us: &HostName,
    peer: &HostName,
    drbd: &DrbdState,
    began_at: Duration,
) -> WatchResult {
    let system = context.system;
    let remote = RemoteHost::new(system, us, peer);
    let mut result = WatchResult::default();
    let mut ping = None;
    loop {
        let cluster = cluster_status::view_of_host(system, peer);
        if cluster == ClusterView::Quorum(PeerInCluster::Down) {
            result.recorded = record_stalled_resources(system, us, peer, drbd);
        }
        if !is_fence_expected(cluster, system.clock().saturating_sub(began_at)) {
            return result;
        }
        let running = ping.get_or_insert_with(|| system.start_in_background(&remote.ping_call()));
        if context.sleep(CLUSTER_INTERVAL) == SleepEnd::Interrupted {
            return result;
        }
        if let Some(output) = running.try_result() {
            let answer = remote.parse_pong(output);
            if signs_of_life::record_if_responded(system, LOCK_WAIT_IN_HANDLER, peer, &answer) {
                return WatchResult::default();
            }
            result.is_peer_silent = true;
            ping = None;
        }
    }
}

/// Returns the resources that have got their attribute. If that fails, each handler writes its own.
fn record_stalled_resources(
    system: &dyn System,
    us: &HostName,
    peer: &HostName,
    drbd: &DrbdState,
) -> Vec<ResourceName> {
    // The guests are waiting, so drbd.conf is not read again.
    let drbd = drbd.clone().with_current_replicas(system);
    let mut resources = Vec::new();
    for stall in stalls::find(&drbd) {
        if stall.lost_links.iter().any(|link| link.leads_only_to(peer)) {
            resources.push(stall.resource.clone());
        }
    }
    match cluster_attributes::record_old_data_of_all(system, us, peer, &resources) {
        Ok(()) => resources,
        Err(why) => {
            system.log(&why.english());
            Vec::new()
        }
    }
}
