//! What a host with a watchdog does when the cluster splits.

use super::OcfExit;
use crate::core::cluster::attributes::NodeAttributes;
use crate::core::cluster::lead::OwnData;
use crate::core::cluster::qdevice;
use crate::core::cluster::watchdog::WATCHDOG_SECONDS;
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::store::fences;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// The heuristic of the qdevice.
pub(super) fn should_survive(system: &dyn System) -> OcfExit {
    let (Ok(us), Some(config)) = (hostname::host(system), cluster_status::our_config(system))
    else {
        return OcfExit::Failed;
    };
    // Such a host would fail nothing over. If it was reset, it must leave the vote to the survivor.
    if !fences::is_watching(system) {
        return OcfExit::Failed;
    }
    let is_first_host = config.names().first() == Some(&us);
    let drbd = cluster_drbd::read(system, &us);
    // Pacemaker may not answer while Corosync waits for this vote.
    let no_record = NodeAttributes::default();
    let data = OwnData::judge(&us, &drbd.conf.resources, &drbd.replicas, &no_record);
    if drbd.read_errors.is_empty() && qdevice::should_survive(data, &drbd.replicas, is_first_host) {
        OcfExit::Success
    } else {
        OcfExit::Failed
    }
}

/// Holds up the stop of our resource while the others may be counting on this host's reset. Once
/// Pacemaker has stopped cleanly, sbd resets nothing, although the domUs still run.
pub(super) fn wait_while_cut_off(system: &dyn System) {
    if !cluster_status::our_config(system).is_some_and(|config| config.has_watchdog) {
        return;
    }
    let limit = Duration::from_secs(2 * u64::from(WATCHDOG_SECONDS));
    Poll::new(system, limit, Duration::from_secs(2))
        .wait_while(|| cluster_status::status(system).is_none_or(|status| status.is_cut_off()));
}
