//! Notes the [`AbandonedData`] of a dead host, and forgets it when an operator has gone back to it.

use crate::core::contact::Ability;
use crate::core::dead_host::DeadHost;
use crate::core::fleet::Domu;
use crate::core::lifecycle::notes::AbandonedData;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::names::{DomuName, ResourceName};
use crate::host::context::Context;
use crate::host::store::domu_notes;
use crate::msg;
use crate::peer::RemoteHost;

/// Notes for the domU of each disk which data stays behind on the dead host.
pub(super) fn note(context: Context<'_>, dead: &DeadHost, owners: &[(ResourceName, DomuName)]) {
    for (resource, domu) in owners {
        let Some(uuids) = dead.disks.get(resource) else {
            continue;
        };
        let abandoned = AbandonedData {
            resource: resource.clone(),
            host: dead.host.clone(),
            uuids: uuids.clone(),
        };
        if let Err(why) = domu_notes::abandon(context.system, domu, abandoned) {
            context.warn(msg!("Warning: {}", why));
        }
    }
}

/// Removes the notes on all hosts, after the domU was started here on the old data.
pub(super) fn accept(context: Context<'_>, in_fleet: &Domu<'_>) {
    let (us, domu) = (in_fleet.here().host, &in_fleet.name);
    if let Err(why) = domu_notes::accept_old_data(context.system, domu) {
        context.warn(msg!("Warning: {}", why));
    }
    for there in &in_fleet.hosts[1..] {
        if !there.release.has(Ability::DataGenerations) || there.disks.is_empty() {
            continue;
        }
        let peer = RemoteHost::new(context.system, us, there.host);
        if let Err(error) = peer.lifecycle(domu, &LifecycleRequest::AcceptOldData) {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
}
