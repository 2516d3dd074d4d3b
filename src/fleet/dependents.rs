//! Finds the *dependents* of this host: the domUs on other hosts that would lose their only good
//! disk or their quorum if it went down. This module gathers the facts, and [`DependencyFacts`]
//! decides.
//!
//! `planned_uses` is for a dry run: each resource that would be in use on another host after the
//! planned migrations, with that host.

use super::ask::{FleetRequest, WithoutKey, ask};
use crate::core::fleet::diagnosis::{DependencyFacts, Dependent};
use crate::core::fleet::model::Fleet;
use crate::core::inventory::InventoryScope;
use crate::core::report::names::{HostName, ResourceName};
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};

/// The domUs that depend on this host. Usually DRBD here shows that there is none, and then no host
/// is asked.
pub(crate) fn dependents(
    context: Context<'_>,
    host_state: &HostState,
    planned_uses: &[(ResourceName, HostName)],
) -> Result<Vec<Dependent>, InspectError> {
    let mut facts = dependency_facts(host_state, planned_uses, None);
    if facts.dependents().is_empty() && !facts.may_have_unconnected_dependents() {
        return Ok(Vec::new());
    }
    let all_domus = &InventoryScope::default();
    let here = own_inventory::from_host_state(context, host_state.clone(), all_domus)?;
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let fleet = ask(context.system, here, &request, &facts.tiebreakers());
    facts.fleet = Some(&fleet);
    Ok(facts.dependents())
}

/// The facts of this host. `fleet` has the answers of all hosts and tiebreakers, if they were asked.
pub(crate) fn dependency_facts<'a>(
    host_state: &'a HostState,
    planned_uses: &'a [(ResourceName, HostName)],
    fleet: Option<&'a Fleet>,
) -> DependencyFacts<'a> {
    DependencyFacts {
        replicas: &host_state.drbd.replicas,
        configured: &host_state.drbd.conf.resources,
        planned_uses,
        fleet,
    }
}
