//! Gives DRBD a moment to bring the disks here up to date, before the gate refuses them.

use crate::core::drbd::{Replica, Role};
use crate::core::storage::own_resources_of;
use crate::host::act::connections::{self, stuck};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::store::autostart_files::PlannedStart;

/// Ends the stuck resyncs of the domU's idle disks, and waits briefly for each that is about to get
/// newer data from a peer. Returns this host as it is then.
pub(crate) fn await_data(
    context: Context<'_>,
    here: HostState,
    planned: &PlannedStart,
) -> Result<HostState, InspectError> {
    let system = context.system;
    let names = own_resources_of(&planned.disks).into_iter();
    let mut idle = Vec::from_iter(names.filter_map(|name| here.drbd.kernel_replica(name)));
    idle.retain(|it| it.role == Role::Secondary && !it.peer_is_primary());
    let resyncs = stuck::end(context, &here.host, &planned.domu, idle.clone());
    let mut has_changed = resyncs.has_reconnected;
    for replica in idle.iter().filter(|it| it.better_peer().is_some()) {
        // The gate judges what has come of it.
        let _ = connections::wait_until(
            system,
            &here.drbd,
            &replica.resource,
            Replica::may_be_newest,
        );
        has_changed = true;
    }
    if has_changed {
        return here.inspect_again(system);
    }
    Ok(here)
}
