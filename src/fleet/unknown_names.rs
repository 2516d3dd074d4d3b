//! What is said about a name that is no domU of this host.

use super::local::known_domus;
use crate::core::exit::{Exit, Failure};
use crate::core::fleet::Domu;
use crate::core::names::{DomuName, HostName, join};
use crate::core::similar::nearest;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::msg;
use crate::system::System;

/// The failure of a command for a domU that this host does not know, or that is not here.
pub(crate) fn not_found(context: Context<'_>, host_state: &HostState, domu: &DomuName) -> Failure {
    if let Some(host) = elsewhere(context.system, host_state, domu) {
        let text = msg!("{} is running on {}, not here.", domu, host);
        return Failure::new(Exit::Usage, text);
    }
    let is_host = host_state
        .table
        .entries
        .iter()
        .flat_map(|entry| &entry.hosts)
        .any(|host| host.as_str() == domu.as_str());
    let known = known_domus(context, host_state);
    let text = if is_host {
        msg!("{} is a host, not a domU.", domu)
    } else if let Some(similar) = nearest(domu.as_str(), &known) {
        msg!("domU '{}' not found. Did you mean {}?", domu, similar)
    } else if known.is_empty() {
        msg!("domU '{}' not found.", domu)
    } else {
        let known = join(known.iter().take(5), ", ");
        msg!("domU '{}' not found. Known here: {}", domu, known)
    };
    Failure::new(Exit::Usage, text)
}

/// The other host that has the domU, as far as this one can tell. Without a config here, its
/// resource is taken to have its name.
pub(crate) fn elsewhere(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Option<HostName> {
    let resource = domu.as_str().parse().ok();
    let snapshot = host_state
        .snapshot(system, domu, resource.as_slice(), Purpose::General)
        .ok()?;
    let domu = Domu::of(&snapshot);
    let host = *domu.shown_hosts().first()?;
    (*host != host_state.host).then(|| host.clone())
}
