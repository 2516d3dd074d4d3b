//! Lets the domUs go on whose writes DRBD's handler has left suspended.
//!
//! The handler gives up after some minutes, and DRBD does not run it again. The answer may have
//! become clear since, as when the peer is back without DRBD's link.

use super::handler;
use crate::core::fencing::{ClusterView, PeerInCluster};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, unique};
use crate::host::act::stalls;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::DrbdState;
use crate::host::peers;
use crate::host::store::last_drbd_conf;
use crate::system::System;

/// Saves drbd.conf, so that a stall can be ended while it cannot be read.
pub(super) fn keep_conf(system: &dyn System, drbd: &DrbdState) -> Result<(), Message> {
    match drbd.conf_read_error() {
        Some(_) => Ok(()),
        None => last_drbd_conf::save(system, &drbd.conf),
    }
}

/// Decides on each stall as the handler would, which can take half a minute for each.
pub(super) fn decide_again(context: Context<'_>, us: &HostName, drbd: &DrbdState) {
    let system = context.system;
    let stalls = stalls::abandoned(system, drbd);
    // A silent peer whose fence is open would cost a timeout for each disk, and hold up what has to
    // follow that fence.
    let links = stalls.iter().flat_map(|stall| &stall.lost_links);
    let mut hopeless = unique(links.filter_map(|link| link.host()));
    hopeless.retain(|peer| {
        let view = cluster_status::view_of_host(system, peer);
        matches!(
            view,
            ClusterView::Unknown | ClusterView::Quorum(PeerInCluster::AwaitsFence)
        ) && peers::ping(system, us, peer).is_err()
    });
    for stall in &stalls {
        let may_go_on_without = |peer: &HostName| {
            !hopeless.contains(&peer) && handler::lets_writes_go_on(context, stall.resource, peer)
        };
        let mut lost = stall.lost_links.iter();
        if lost.all(|link| link.host().is_some_and(may_go_on_without)) {
            let status = cluster_status::status(system).unwrap_or_default();
            system.log_error(stall.end(system, us, &status));
        }
    }
}
