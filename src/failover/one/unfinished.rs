//! Removes what a migration has left here when the other host died. A migration to this host leaves
//! a domain that has never run, and a receiver that waits for the source. A migration from this
//! host leaves a suspended domain, whose memory is older than the disks if the domU has run on the
//! target.

use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::DomuName;
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::start_facts::leftover_migration_domain;
use crate::msg;

/// Ends the process that receives the domU and then destroys the domain, in that order so that the
/// process cannot start it. Call this only after all checks that the other host is dead.
pub(super) fn remove_migration_leftovers(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> CommandResult<()> {
    let system = context.system;
    let entry = host_state.state_file.state_entry(domu);
    if entry.is_some_and(|entry| entry.state.is_incoming()) {
        actions::end_receiving(system, domu).map_err(failed)?;
    }
    let Some(domain) = leftover_migration_domain(host_state, domu) else {
        return Ok(());
    };
    actions::destroy(system, host_state.toolstack, domain.id, &domain.name).map_err(failed)?;
    let text = msg!(
        "Removed {} (id {}), which the interrupted migration has left.",
        domain.name,
        domain.id
    );
    context.err(text);
    Ok(())
}
