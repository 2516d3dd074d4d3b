//! Lets the domUs go on whose writes DRBD's handler has left suspended.
//!
//! The handler gives up after some minutes, and DRBD does not run it again. The answer may have
//! become clear since: the peer is fenced after all, or is back without DRBD's link.

use super::{handler, old_data};
use crate::core::cluster::unattended::is_stalled_by_fencing;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName};
use crate::drbd;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::system::System;

/// The stalled resources for which no handler is at work.
pub(super) fn resources<'a>(system: &dyn System, drbd: &'a DrbdState) -> Vec<&'a ResourceName> {
    let mut stalled = Vec::new();
    for configured in &drbd.conf.resources {
        let name = &configured.resource;
        let replica = drbd.kernel_replica(name);
        if replica.is_some_and(|replica| is_stalled_by_fencing(replica, configured))
            && !handler::is_running(system, name)
        {
            stalled.push(name);
        }
    }
    stalled
}

pub(super) fn resume(context: Context<'_>, us: &HostName) -> Result<(), Message> {
    let system = context.system;
    let drbd = drbd_state(system, us);
    for resource in resources(system, &drbd) {
        if may_go_on(context, us, &drbd, resource)? {
            system.log(&format!("{resource}: its writes go on without its peer"));
            drbd::resume_io(system, resource)?;
        }
    }
    Ok(())
}

/// Whether none of the lost peers can be started from any more.
fn may_go_on(
    context: Context<'_>,
    us: &HostName,
    drbd: &DrbdState,
    resource: &ResourceName,
) -> Result<bool, Message> {
    let system = context.system;
    let status = cluster_status::status(system).unwrap_or_default();
    for link in drbd.absent_links(resource) {
        if link.is_outdated() {
            continue;
        }
        let Some(peer) = link.host() else {
            return Ok(false);
        };
        // The handler would first wait for ssh to a fenced host, for each resource.
        if status.is_down(peer) {
            old_data::write_note(system, us, peer, resource)?;
        } else if !handler::lets_writes_go_on(context, resource, peer) {
            return Ok(false);
        }
    }
    Ok(true)
}
