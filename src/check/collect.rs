//! Gathers the facts for `check`, from this host and from its peers, and has
//! [`crate::check::decide`] turn them into findings.

use super::{beyond_domus, domus, peers, views};
use crate::check::decide::{self, HostFacts, Key, KeyState};
use crate::cli::status::CheckArgs;
use crate::core::batch::deadline;
use crate::core::config::settings::SettingsFile;
use crate::core::fleet::failover::Rehearsal;
use crate::core::inventory::InventoryScope;
use crate::core::memory_stream::options::WireOptions;
use crate::core::report::exit::CommandResult;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::Moment;
use crate::fleet::{self, own_inventory};
use crate::host::context::Context;
use crate::host::observe::conflicts;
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
    let domus = domus::select(context, &host_state, args)?;
    let checked_names: Vec<DomuName> = domus.iter().map(|checked| checked.domu.clone()).collect();
    let checks_all = args.domus.is_empty() || args.domus.iter().any(|word| word == "ALL");
    let limited_to = (!checks_all).then_some(checked_names.as_slice());

    // Collect what this host and the peers show of these domUs. A peer's clock counts as right if
    // its answer has a time between the two readings of the clock here.
    let scope = InventoryScope {
        // No resources are named, because this host finds them itself.
        domus: domus.iter().map(|it| (it.domu.clone(), vec![])).collect(),
        includes_health: true,
    };
    let mut here = own_inventory::from_host_state(context, host_state.clone(), &scope)?;
    let time_before = Moment::from(context.system.now()).0;
    let mut answers = peers::ask(context, &host_state, &here, &domus, args, checks_all);
    views::add_disks_of_peers(context, &host_state, &mut here, &answers)?;
    if args.sync {
        views::sync_configs_and_marks(context, &mut here, &mut answers);
        views::send_lists(context, args, &domus);
    }
    views::add_details(context, &mut here, &mut answers);
    let table_faults = fleet::table_faults(context.system, &host_state, limited_to);
    let time_after = Moment::from(context.system.now()).0;

    // What would not survive each host's death can only be told from the whole fleet, which
    // `--peer` does not ask.
    let (mut whole_fleet, mut rehearsal) = (None, Rehearsal::default());
    if args.peer.is_none() {
        let fleet = fleet::ask_all_except_failed(context, &host_state, &answers)?;
        rehearsal = rehearsal::rehearse(context.system, &fleet, &fleet.domus());
        if let Some(names) = limited_to {
            rehearsal.keep_only(names);
        }
        whole_fleet = Some(fleet);
    }

    // Turn the facts into findings.
    let configs = host_state.all_configs(context.system);
    let facts = HostFacts {
        known_domu_names: configs.iter().map(|config| config.domu.clone()).collect(),
        here: &here,
        key: inspect_migration_key(context, &host_state.host),
        table_faults,
        has_table: !host_state.table.is_missing,
        is_state_duplicate_current: state_file::duplicate_matches(context.system),
        peer_answers: &answers,
        asked_between: (time_before, time_after),
        rehearsal,
        domus,
        evacuation_deadline: evacuation_deadline(context),
        speeds: history::speeds(context.system, WireOptions::default()),
    };
    let mut findings = decide::findings(&facts);
    if checks_all {
        let fleet = whole_fleet.as_ref();
        beyond_domus::check(context, &facts, &host_state, fleet, &mut findings);
    }
    // A wrong setting does not prevent a migration by hand.
    for error in settings::errors(context.system) {
        findings.warn(Subject::File("settings"), "settings", error, []);
    }
    Ok((here.host, findings.0, checked_names.len()))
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
/// `KeyState::Mode` only passes on the permission bits, for `decide` to judge. So it is the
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
