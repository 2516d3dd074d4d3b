//! Selects the domUs that `check` looks at, and finds the hosts that matter for each.
//!
//! The *partners* of a domU are the hosts of its table entry, and its home if it is visiting.

use crate::check::decide::CheckedDomu;
use crate::cli::status::CheckArgs;
use crate::core::config::migrate_options;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{DomuName, HostName};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::route;
use crate::status::named_domus;

/// The domUs to check. `--peer` keeps only those that have that host as a partner, went there or
/// came from there.
pub(super) fn select(
    context: Context<'_>,
    host_state: &HostState,
    args: &CheckArgs,
) -> CommandResult<Vec<CheckedDomu>> {
    let mut domus: Vec<CheckedDomu> = named_or_all(context, host_state, &args.domus)?
        .into_iter()
        .map(|domu| checked_domu(context, host_state, domu))
        .collect();
    if let Some(peer) = &args.peer {
        domus.retain(|it| {
            it.partners.contains(peer) || host_of_state_entry(host_state, &it.domu) == Some(peer)
        });
    }
    Ok(domus)
}

/// The domUs that `words` names. If it names none, all that are in migrate-tab.txt or in the state
/// file, or run here on DRBD.
fn named_or_all(
    context: Context<'_>,
    host_state: &HostState,
    words: &[String],
) -> CommandResult<Vec<DomuName>> {
    let named = named_domus(words)?;
    if let Some(unknown) = named
        .iter()
        .find(|d| !host_state.knows_domu(context.system, d))
    {
        return Err(fleet::domu_not_found(context, host_state, unknown));
    }
    if !named.is_empty() {
        return Ok(named);
    }
    let mut domus = fleet::known_domus(context, host_state);
    domus.retain(|domu| {
        let runs = host_state.domains.iter().any(|d| d.name == domu.as_str());
        let table = &host_state.table;
        let has_entry =
            table.entry(domu).is_some() || host_state.state_file.state_entry(domu).is_some();
        // A domU whose line in the table is faulty is reported with the faults of the table.
        has_entry || (runs && table.faulty_line(domu).is_none())
    });
    Ok(domus)
}

/// The host that a domU was migrated to, or came from.
pub(super) fn host_of_state_entry<'a>(
    host_state: &'a HostState,
    domu: &DomuName,
) -> Option<&'a HostName> {
    host_state
        .state_file
        .state_entry(domu)
        .map(|entry| &entry.host)
}

/// A domU with its entry, for the checks. The home of a visitor comes first among its partners.
fn checked_domu(context: Context<'_>, host_state: &HostState, domu: DomuName) -> CheckedDomu {
    let entry = host_state.table.entry(&domu);
    let options = entry.and_then(|e| migrate_options::check(host_state.toolstack, &e.options).ok());
    let mut partners: Vec<HostName> = entry.map(|e| e.hosts.clone()).unwrap_or_default();
    let state_entry = host_state.state_file.state_entry(&domu);
    if let Some(home) = state_entry.and_then(|state_entry| state_entry.home.as_ref())
        && !partners.contains(home)
    {
        partners.insert(0, home.clone());
    }
    partners.retain(|host| *host != host_state.host);
    let faulty = host_state.table.faulty_line(&domu);
    // Unlike the partners, the route has the hosts among which `migrate` would choose now, also for
    // a domU without an entry.
    let route = route::find(context.system, host_state, &domu);
    CheckedDomu {
        domu,
        partners,
        route: route.map(|route| route.hosts).unwrap_or_default(),
        has_custom_transport: options.is_some_and(|o| o.has_custom_transport),
        table_line: entry.map(|entry| entry.line).or(faulty),
    }
}
