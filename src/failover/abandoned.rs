//! Records which data a failover leaves behind on a dead host ([`AbandonedData`]).
//!
//! After a failover the domU writes on without the dead host, whose replica becomes old. A note of
//! that replica's UUIDs lets it be recognised as old later. If an operator starts the domU on the
//! old data all the same, the notes are removed.

use crate::core::fleet::Domu;
use crate::core::host_facts::contact::Ability;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::notes::AbandonedData;
use crate::core::words::names::{DomuName, ResourceName};
use crate::host::context::Context;
use crate::host::outdated_data;
use crate::host::store::domu_notes;
use crate::msg;
use crate::peer::RemoteHost;

/// Records, in the notes of each disk's domU, which data stays behind on the dead host. `owners`
/// has each disk with its domU.
pub(super) fn record_abandoned_data(
    context: Context<'_>,
    dead: &DeadHost,
    owners: &[(ResourceName, DomuName)],
) {
    for (resource, domu) in owners {
        let Some(uuids) = dead.disks.get(resource) else {
            continue;
        };
        let abandoned = AbandonedData {
            resource: resource.clone(),
            host: dead.host.clone(),
            uuids: uuids.clone(),
        };
        if let Err(why) = domu_notes::save_abandoned_data(context.system, domu, abandoned) {
            context.warn(msg!("Warning: {}", why));
        }
    }
}

/// Removes the notes on all hosts, after the domU was started here on the old data.
pub(super) fn accept_old_data_on_all_hosts(context: Context<'_>, in_fleet: &Domu<'_>) {
    let (us, domu) = (in_fleet.here().host, &in_fleet.name);
    let is_its_disk = |name: &ResourceName| in_fleet.here().disk(name).is_some();
    if let Err(why) = outdated_data::accept(context.system, domu, is_its_disk) {
        context.warn(msg!("Warning: {}", why));
    }
    // The first host is this one.
    let other_hosts = &in_fleet.hosts[1..];
    for there in other_hosts {
        // An older release does not know the request, and a host without a disk needs none.
        if !there.release.supports(Ability::DataGenerations) || there.disks.is_empty() {
            continue;
        }
        let peer = RemoteHost::new(context.system, us, there.host);
        if let Err(error) = peer.request_lifecycle(domu, &LifecycleRequest::AcceptOldData) {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
}
