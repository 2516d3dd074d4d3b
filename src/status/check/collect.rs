//! Gathers the facts for `check`, from this host and from its peers, and has
//! [`crate::core::health`] turn them into findings.

use super::{beyond_domus, domus, peers, snapshots};
use crate::cli::status::CheckArgs;
use crate::core::batch::deadline;
use crate::core::config::settings::SettingsFile;
use crate::core::fleet::{Fleet, Rehearsal};
use crate::core::health::{self, HostFacts, Key, KeyState};
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::memory_stream::options::WireOptions;
use crate::core::report::exit::CommandResult;
use crate::core::report::finding::Finding;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::Moment;
use crate::fleet::{self, own_inventory};
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::{history, settings, state_file};
use crate::peer::ssh;
use crate::status::rehearsal;
use std::path::Path;
use std::time::Duration;

/// Runs the checks, and with `--sync` also sends configs, marks and lists. Returns this host's
/// name, the findings, and the number of domUs that were checked.
pub(crate) fn run_checks(
    context: Context<'_>,
    args: &CheckArgs,
) -> CommandResult<(HostName, Vec<Finding>, usize)> {
    // Select the domUs. Unless all are checked, the findings are limited to the selected ones.
    let host_state = inspect_host(context)?.prefetch_for_many_domus(context.system);
    let checked_domus = domus::select(context, &host_state, args)?;
    let checked_names: Vec<DomuName> = checked_domus
        .iter()
        .map(|checked| checked.domu.clone())
        .collect();
    let checks_all = args.domus.is_empty() || args.domus.iter().any(|word| word == "ALL");
    let limited_to = (!checks_all).then_some(checked_names.as_slice());

    // Collect what this host and the peers show of these domUs. A peer's clock counts as right if
    // its answer has a time between the two readings of the clock here.
    let mut here = inventory_here(context, &host_state, &checked_names)?;
    let time_before = Moment::from(context.system.now()).0;
    let mut answers = peers::ask(
        context,
        &host_state,
        &here,
        &checked_domus,
        args,
        checks_all,
    );
    snapshots::add_disks_of_peers(context, &host_state, &mut here, &answers)?;
    if args.sync {
        snapshots::sync_configs_and_marks(context, &mut here, &mut answers);
        snapshots::send_lists(context, args, &checked_domus);
    }
    snapshots::add_details(context, &mut here, &mut answers);
    let table_faults = fleet::table_faults(context.system, &host_state, limited_to);
    let known_domu_names = names_in_configs_and_xen(context, &host_state);
    let time_after = Moment::from(context.system.now()).0;

    // What would not survive each host's death can only be told from the whole fleet, which
    // `--peer` does not ask.
    let whole_fleet = match args.peer {
        Some(_) => None,
        None => Some(fleet::ask_all_except_failed(
            context,
            &host_state,
            &answers,
        )?),
    };
    let rehearsal = match &whole_fleet {
        Some(fleet) => rehearse_failovers(context, fleet, limited_to),
        None => Rehearsal::default(),
    };

    // Turn the facts into findings.
    let facts = HostFacts {
        known_domu_names,
        here: &here,
        key: inspect_migration_key(context, &host_state.host),
        table_faults,
        has_table: !host_state.table.is_missing,
        is_state_duplicate_current: state_file::duplicate_matches(context.system),
        peer_answers: &answers,
        asked_between: (time_before, time_after),
        rehearsal,
        domus: checked_domus,
        evacuation_deadline: evacuation_deadline(context),
        speeds: history::speeds(context.system, WireOptions::default()),
    };
    let mut findings = health::findings(&facts);
    if checks_all {
        findings.extend(beyond_domus::findings(
            context,
            &facts,
            host_state,
            whole_fleet.as_ref(),
            &checked_names,
        )?);
    }
    findings.extend(settings::findings(context.system));
    Ok((here.host, findings, checked_names.len()))
}

/// This host's inventory of these domUs, with the further facts that `check` needs (`health`).
fn inventory_here(
    context: Context<'_>,
    host_state: &HostState,
    names: &[DomuName],
) -> CommandResult<Inventory> {
    let scope = InventoryScope {
        // No resources are named, because this host finds them itself.
        domus: names.iter().map(|name| (name.clone(), vec![])).collect(),
        includes_health: true,
    };
    let asking_peer = None;
    Ok(own_inventory::from_host_state(
        context,
        host_state.clone(),
        &scope,
        asking_peer,
    )?)
}

/// What `failover ALL` would do if a host died now, for all domUs or those of `limited_to`.
fn rehearse_failovers(
    context: Context<'_>,
    fleet: &Fleet,
    limited_to: Option<&[DomuName]>,
) -> Rehearsal {
    let mut rehearsed = rehearsal::rehearse(context.system, fleet, &fleet.domus());
    if let Some(names) = limited_to {
        rehearsed.keep_only(names);
    }
    rehearsed
}

/// The domUs that have a config with a DRBD resource here, or a domain. If a name in the table
/// seems to be mistyped, the most similar of these is suggested.
fn names_in_configs_and_xen(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let owners = host_state.resource_owners(context.system).into_iter();
    let running = host_state
        .domains
        .iter()
        .filter_map(|domain| domain.name.parse().ok());
    owners.map(|(_, domu)| domu).chain(running).collect()
}

/// The deadline of the evacuation. `None`: this host is not evacuated at its shutdown.
fn evacuation_deadline(context: Context<'_>) -> Option<Duration> {
    let settings = settings::read_without_warnings(context.system, SettingsFile::Evacuation);
    conflicts::evacuates_at_shutdown(context.system).then(|| {
        settings
            .evacuation_deadline
            .unwrap_or(deadline::DEFAULT_SERVICE_DEADLINE)
    })
}

/// The state of the migration key's file. The first fault that is found counts.
///
/// `KeyState::Mode` only passes on the permission bits, for `core::health` to judge. So it is the
/// state of a good key, and also of one that other users can read.
fn inspect_migration_key(context: Context<'_>, this_host: &HostName) -> Key {
    let system = context.system;
    let path = ssh::key_path(this_host);
    let owner_and_mode = system.access(Path::new(&path));
    let state = match owner_and_mode {
        _ if !ssh::has_key(system, this_host) => KeyState::Missing,
        Ok(access) if access.has_foreign_owner => KeyState::NotOwnedByRoot,
        // A mode that gives other users access is reported before a passphrase.
        Ok(access) if access.mode & 0o077 != 0 => KeyState::Mode(access.mode),
        _ if ssh::has_passphrase(system, this_host) => KeyState::HasPassphrase,
        Ok(access) => KeyState::Mode(access.mode),
        Err(_) => KeyState::ReadError,
    };
    Key { path, state }
}
