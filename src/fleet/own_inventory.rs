//! Takes this host's own inventory. That also saves what a later one could not see any more: signs
//! of life of hosts that count as dead, and the progress of resyncs.
//!
//! [`add_failover_refusals`] then adds which domUs a failover could not start here.

use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::report::names::ResourceName;
use crate::core::report::stored_note::StoredNote;
use crate::core::start::{Decision, PeerAnswers, StartCause};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::observe::inventory::take_inventory;
use crate::host::remember::inspect_host;
use crate::host::start_facts::WantedStart;
use crate::host::store::{autostart_files, resyncs};
use crate::system::System;

/// Inspects this host and all its domUs.
pub(crate) fn inspect(context: Context<'_>) -> Result<Inventory, InspectError> {
    from_host_state(context, inspect_host(context)?, &InventoryScope::default())
}

/// The inventory of what is in `scope`, from a [`HostState`] that was read before.
pub(crate) fn from_host_state(
    context: Context<'_>,
    host_state: HostState,
    scope: &InventoryScope,
) -> Result<Inventory, InspectError> {
    resyncs::record_progress(context.system, &host_state.drbd.replicas);
    take_inventory(context.system, &host_state, scope, None, |_| true)
}

/// The inventory of all domUs, for the start of one. Reading DRBD's metadata runs a program for
/// each disk, so it is read only for the `disks` of that domU.
pub(crate) fn for_start(
    context: Context<'_>,
    host_state: HostState,
    disks: &[ResourceName],
) -> Result<Inventory, InspectError> {
    resyncs::record_progress(context.system, &host_state.drbd.replicas);
    let scope = &InventoryScope::default();
    take_inventory(context.system, &host_state, scope, None, |it| {
        disks.contains(it)
    })
}

/// Asks the gate about each domU that `failover ALL` might start here, and adds its refusals to the
/// inventory. Only a domU that has no domain here and whose disks have an absent host is asked
/// about, so this runs no program while all hosts are connected.
pub(crate) fn add_failover_refusals(
    system: &dyn System,
    host_state: &HostState,
    inventory: &mut Inventory,
) {
    let has_absent_host = |name| !host_state.drbd.absent_links(name).is_empty();
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    for config in &inventory.configs {
        if host_state.has_domain(&config.domu) || !config.all_resources().any(has_absent_host) {
            continue;
        }
        let Ok(planned) = autostart_files::plan_start(system, host_state, &config.path) else {
            continue;
        };
        let wanted = WantedStart::new(&planned, StartCause::FailoverAll);
        // No peer is asked, so the gate decides by what this host shows.
        let decision =
            wanted.preview_decision(system, host_state, &boot_state, &PeerAnswers::default());
        if !matches!(decision, Decision::MayStart(_)) {
            let refusals = &mut inventory.failover_refusals;
            refusals.insert(config.domu.clone(), StoredNote::of(&decision.evidence()));
        }
    }
}
