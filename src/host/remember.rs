//! Saves what an inspection of this host has shown, and a later one could not see any more.
//! `observe` only reads, so a command begins with [`inspect_host`].

use crate::host::context::Context;
use crate::host::cut_links;
use crate::host::observe::inspect::{self, DrbdState, HostState, InspectError};
use crate::host::peers::{roles, signs_of_life};
use crate::host::store::record;
use crate::system::System;

/// Inspects this host. A host that DRBD has had contact with no longer counts as dead after this,
/// and the roles of the others are recorded.
pub(crate) fn inspect_host(context: Context<'_>) -> Result<HostState, InspectError> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    let (system, drbd) = (context.system, &host_state.drbd);
    signs_of_life::declarations_in_force(system, drbd);
    roles::record_without_domains(system, drbd);
    forget_regained_replicas(system, drbd);
    cut_links::forget_lifted_marks(system, drbd);
    Ok(host_state)
}

/// A replica that has a disk again may get data that no other host has.
fn forget_regained_replicas(system: &dyn System, drbd: &DrbdState) {
    if record::known(system).lost_replicas.names.is_empty() {
        return;
    }
    let _ = record::remember(system, |record| {
        record.lost_replicas.names.retain(|name| {
            let replica = drbd.kernel_replica(name);
            replica.is_none_or(|it| it.volumes.iter().all(|volume| volume.disk.is_lost()))
        });
    });
}
