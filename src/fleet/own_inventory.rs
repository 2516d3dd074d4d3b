//! Takes this host's own inventory. That also saves what a later one could not see any more: signs
//! of life of hosts that count as dead, and the progress of resyncs.
//!
//! [`add_failover_refusals`] then adds which domUs a failover could not start here.

use crate::core::inventory::{Inventory, InventoryScope, domu_of};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::report::stored_note::StoredNote;
use crate::core::start::{Decision, PeerAnswers, StartCause};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::observe::inventory;
use crate::host::remember::inspect_host;
use crate::host::start_facts::WantedStart;
use crate::host::store::{autostart_files, resyncs};
use crate::system::System;

/// Inspects this host. `asker`: the peer that has asked for this.
pub(crate) fn inspect(
    context: Context<'_>,
    scope: &InventoryScope,
    asker: Option<&HostName>,
) -> Result<Inventory, InspectError> {
    let host_state = inspect_host(context)?;
    from_host_state(context, host_state, scope, asker)
}

/// Like `inspect`, from a [`HostState`] that was read before.
pub(crate) fn from_host_state(
    context: Context<'_>,
    host_state: HostState,
    scope: &InventoryScope,
    asker: Option<&HostName>,
) -> Result<Inventory, InspectError> {
    resyncs::note_progress(context.system, &host_state.drbd.replicas);
    let wants_metadata = |_: &ResourceName| true;
    take_inventory(context, host_state, scope, asker, wants_metadata)
}

/// The inventory of all domUs, for the start of one. Reading DRBD's metadata runs a program for
/// each disk, so it is read only for the `disks` of that domU.
pub(crate) fn for_start(
    context: Context<'_>,
    host_state: HostState,
    disks: &[ResourceName],
) -> Result<Inventory, InspectError> {
    resyncs::note_progress(context.system, &host_state.drbd.replicas);
    let wants_metadata = |name: &ResourceName| disks.contains(name);
    take_inventory(
        context,
        host_state,
        &InventoryScope::default(),
        None,
        wants_metadata,
    )
}

/// The inventory, without Xen's service domains.
fn take_inventory(
    context: Context<'_>,
    host_state: HostState,
    scope: &InventoryScope,
    asker: Option<&HostName>,
    wants_metadata: impl Fn(&ResourceName) -> bool,
) -> Result<Inventory, InspectError> {
    let mut services = host_state.domains.clone();
    services.retain(|domain| {
        domu_of(&domain.name).is_none_or(|domu| scope.includes(&domu))
            && !host_state.is_guest(context.system, domain)
    });
    let mut taken = inventory::take_inventory(context, host_state, scope, asker, wants_metadata)?;
    taken.domains.retain(|domain| !services.contains(domain));
    Ok(taken)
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
        let may_start = matches!(decision, Decision::MayStart(_));
        if !may_start {
            let refusals = &mut inventory.failover_refusals;
            refusals.insert(config.domu.clone(), StoredNote::of(&decision.evidence()));
        }
    }
}
