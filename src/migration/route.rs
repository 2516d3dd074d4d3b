//! Finds the [`Route`] of a domU of this host, which is where it may migrate to. If it has none, or
//! the wanted target is not on it, this module words the objection and the advice.

use crate::cli::migrate::MigrateArgs;
use crate::cli::xen_migrate::MigrateFlags;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::migrate_options::CheckedOptions;
use crate::core::migrate_tab;
use crate::core::migration::precheck::{Check, Objection};
use crate::core::migration::route::Route;
use crate::core::names::{DomuName, HostName, join};
use crate::core::right_host::WayThroughHome;
use crate::core::status_file::MigrationState;
use crate::core::storage::all_resources_of;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::migrate;
use crate::msg;
use crate::system::System;

/// The route of a domU by the table, the state file and its takeover.
pub(crate) fn find<'a>(
    system: &dyn System,
    here: &'a HostState,
    domu: &DomuName,
) -> Option<Route<'a>> {
    Route::of(
        &here.host,
        here.table.entry(domu),
        here.status_file.state_entry(domu),
        &here.fallback_hosts(system, domu),
    )
}

/// The hosts that the domU may migrate to by this command, and the options of `xl migrate`.
pub(crate) fn targets_and_options(
    context: Context<'_>,
    here: &HostState,
    domu: &DomuName,
    args: &MigrateArgs,
) -> Result<(Vec<HostName>, CheckedOptions), Objection> {
    let system = context.system;
    let mut route =
        find(system, here, domu).ok_or_else(|| no_entry_objection(context, here, domu))?;
    let options = route
        .options(here.toolstack, args.how.transfer())
        .map_err(|bad| {
            let advice = Advice::Do(msg!("Correct its entry in {}.", migrate_tab::PATH));
            Objection::new(Check::Domu, bad.to_string(), advice)
        })?;
    if let Some(to) = &args.to {
        let only = route.restricted_to(to);
        route = only.ok_or_else(|| {
            unlisted_target_objection(context, here, domu, &route.hosts, to, &args.how)
        })?;
    }
    Ok((route.hosts, options))
}

fn no_entry_objection(context: Context<'_>, here: &HostState, domu: &DomuName) -> Objection {
    // A domU of another host needs the command there, and no second entry.
    if !here.has_domain(domu)
        && here.table.faulty_line(domu).is_none()
        && let Some(mut note) = fleet::redirect_to_right_host(context, domu)
        && let Some(advice) = note.advice.pop()
    {
        return Objection::new(Check::Domu, note.what, advice);
    }
    let path = migrate_tab::PATH;
    let (what, advice) = match here.table.faulty_line(domu) {
        Some(line) => (
            msg!("the entry of {} has an error ({}:{})", domu, path, line),
            OwnCommand::Check.as_see(),
        ),
        None => (
            msg!("{} has no entry in {}", domu, path),
            migrate::advice_to_add_entry(context.system, here, domu),
        ),
    };
    Objection::new(Check::Domu, what, advice)
}

/// The objection to a target `to` that is not among the `hosts` of the domU's route. Its advice
/// depends on the likely reason.
pub(super) fn unlisted_target_objection(
    context: Context<'_>,
    here: &HostState,
    domu: &DomuName,
    hosts: &[HostName],
    to: &HostName,
    flags: &MigrateFlags,
) -> Objection {
    let advice = here.table.suggest_similar_host(to).unwrap_or_else(|| {
        if to.same_host(&here.host) {
            return Advice::Do(msg!("{} is this host.", to));
        }
        let (_, disks) = here.find_config(context.system, domu);
        let resources = all_resources_of(&disks).into_iter();
        let files = resources.filter_map(|name| here.drbd.configured_resource(name));
        let mut files = files
            .filter(|file| file.hosts().next().is_some())
            .peekable();
        let has_no_disk = files.peek().is_some() && !files.any(|file| file.has_host(to));
        if has_no_disk {
            return Advice::Do(msg!("By drbd.conf, {} has no disk of {}.", to, domu));
        }
        // Only its home has the entry of a visitor.
        if let Some(state_entry) = here.status_file.state_entry(domu)
            && state_entry.state == MigrationState::Visiting
            && here.table.entry(domu).is_none()
        {
            let home = state_entry.home_for(&here.host);
            let way = WayThroughHome {
                domu,
                to: Some(to),
                is_dry_run: flags.dry_run,
                is_cold: flags.cold,
            };
            return fleet::advice_through_home(context, home, way);
        }
        Advice::Do(msg!("Add {} to its entry in {}.", to, migrate_tab::PATH))
    });
    let hosts = join(hosts, ", ");
    let what = msg!("{} can migrate to {}, not to {}", domu, hosts, to);
    Objection::new(Check::Host, what, advice)
}
