//! Finds the [`Route`] of a domU of this host, which is where it may migrate to. If it has none, or
//! the wanted target is not on it, this module words the objection and the advice.

use crate::core::command_forwarding::WayThroughHome;
use crate::core::config::migrate_options::CheckedOptions;
use crate::core::config::migrate_tab;
use crate::core::migration::precheck::Objection;
use crate::core::migration::route::Route;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::report::similar::did_you_mean;
use crate::core::storage::all_resources_of;
use crate::core::stored::state_file::MigrationState;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::{migrate, placement};
use crate::msg;
use crate::system::System;

/// The route of a domU: by its table entry, back where it came from if it is visiting, or to its
/// home and the other hosts with its disks if it was taken over. `None`: it has nowhere to go.
pub(crate) fn find<'a>(
    system: &dyn System,
    here: &'a HostState,
    domu: &DomuName,
) -> Option<Route<'a>> {
    let (us, state_entry) = (&here.host, here.state_file.state_entry(domu));
    let mut other_hosts = here.fallback_hosts(system, domu);
    other_hosts.extend(placement::hosts_of_entry_at_home(system, us, state_entry));
    Route::of(us, here.table.entry(domu), state_entry, &other_hosts)
}

/// The hosts that the domU may migrate to by this command, and the options of `xl migrate`.
pub(crate) fn targets_and_options(
    context: Context<'_>,
    here: &HostState,
    domu: &DomuName,
    to: Option<&HostName>,
) -> Result<(Vec<HostName>, CheckedOptions), Objection> {
    let system = context.system;
    let mut route =
        find(system, here, domu).ok_or_else(|| no_route_objection(context, here, domu))?;
    let options = route
        .options(here.toolstack, context.migrate_flags.transfer())
        .map_err(|bad| {
            let advice = Advice::Do(msg!("Correct its entry in {}.", migrate_tab::PATH));
            Objection::new(Check::Domu, bad.to_string(), advice)
        })?;
    if let Some(to) = to {
        let restricted = route.restricted_to(to);
        route = restricted
            .ok_or_else(|| unlisted_target_objection(context, here, domu, &route.hosts, to))?;
    }
    Ok((route.hosts, options))
}

/// The objection for a domU without a route, which is what `migrate` says of that domU alone. An
/// objection has room for one piece of advice.
fn no_route_objection(context: Context<'_>, here: &HostState, domu: &DomuName) -> Objection {
    let note = migrate::no_route_failure(context, here, domu).finding.note;
    let advice = note.advice.into_iter().next();
    let advice = advice.unwrap_or_else(|| OwnCommand::Check.as_see());
    Objection::new(Check::Domu, note.what, advice)
}

/// The objection to a target `to` that is not among the `hosts` of the domU's route. Its advice
/// depends on the likely reason.
pub(super) fn unlisted_target_objection(
    context: Context<'_>,
    here: &HostState,
    domu: &DomuName,
    hosts: &[HostName],
    to: &HostName,
) -> Objection {
    let advice = advice_for_unlisted_target(context, here, domu, to);
    let hosts = join(hosts, ", ");
    let what = msg!("{} can migrate to {}, not to {}", domu, hosts, to);
    Objection::new(Check::Host, what, advice)
}

fn advice_for_unlisted_target(
    context: Context<'_>,
    here: &HostState,
    domu: &DomuName,
    to: &HostName,
) -> Advice {
    if let Some(spelling) = here.table.suggest_similar_host(to) {
        return spelling;
    }
    if *to == here.host {
        return Advice::Do(msg!("{} is this host.", to));
    }
    if is_known_to_lack_disks(context.system, here, domu, to) {
        let peers: Vec<_> = here.drbd.peer_names().collect();
        let no_disk = Advice::Do(msg!("By drbd.conf, {} has no disk of {}.", to, domu));
        let is_peer = peers.iter().any(|peer| *peer == to.as_str());
        return did_you_mean(to.as_str(), &peers)
            .filter(|_| !is_peer)
            .unwrap_or(no_disk);
    }
    // The table entry of a visiting domU is at its home. So the domU has to return there first, and
    // can then migrate to another host.
    if let Some(state_entry) = here.state_file.state_entry(domu)
        && state_entry.state == MigrationState::Visiting
        && here.table.entry(domu).is_none()
    {
        let home = state_entry.home_for(&here.host);
        let way = WayThroughHome {
            domu,
            to,
            is_dry_run: context.migrate_flags.dry_run,
            options: &context.migrate_flags.repeated_in_advice(),
        };
        return fleet::advice_through_home(context, home, way);
    }
    Advice::Do(msg!("Add {} to its entry in {}.", to, migrate_tab::PATH))
}

/// Whether drbd.conf names hosts for the domU's resources, and `host` is not among them.
fn is_known_to_lack_disks(
    system: &dyn System,
    here: &HostState,
    domu: &DomuName,
    host: &HostName,
) -> bool {
    let (_, disks) = here.find_config(system, domu);
    let with_hosts: Vec<_> = all_resources_of(&disks)
        .into_iter()
        .filter_map(|name| here.drbd.configured_resource(name))
        .filter(|resource| resource.hosts().next().is_some())
        .collect();
    !with_hosts.is_empty() && !with_hosts.iter().any(|resource| resource.has_host(host))
}
