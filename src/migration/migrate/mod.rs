//! `xen-migrate migrate DOMU`: finds the target for one domU, and hands over to `send`, which
//! migrates it, live or cold.
//!
//! The domU's *route* is the list of hosts that it may go to, in order of preference. It comes from
//! its entry in the table, and for a visitor or a domU that was taken over it has the way home. A
//! host that could take the domU may still have *drawbacks*, such as that it is about to go down.
//! The submodule `no_route` explains why a domU has no route.

mod no_route;

pub(crate) use no_route::{no_entry_failure, no_route_failure};

use crate::core::batch::planner::{PlanRules, Planner};
use crate::core::batch::{Drawbacks, PlannedMigration, emptied_target_warning};
use crate::core::config::file_error::Fault;
use crate::core::config::migrate_options::{BadOption, CheckedOptions};
use crate::core::config::migrate_tab::{self, Table};
use crate::core::fleet::model::{DiskOnHost, DomuOnHost};
use crate::core::migration::precheck;
use crate::core::migration::route::Route;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::ViewPurpose;
use crate::host::observe::{conflicts, hostname};
use crate::host::remember::inspect_host;
use crate::host::store::state_file;
use crate::migration::route::unlisted_target_objection;
use crate::migration::session::{BothViews, Session};
use crate::migration::{checks, events, placement, send};
use crate::msg;
use crate::system::To;

/// Migrates the domU to `to`, or else to the first host of its route that accepts it.
pub(crate) fn run(context: Context<'_>, domu: &DomuName, to: Option<&HostName>) -> CommandResult {
    let (system, transfer) = (context.system, context.migrate_flags.transfer());
    conflicts::refuse_if_externally_managed(system, domu)?;
    let table = crate::host::store::migrate_tab::read(system)?;
    print_faults(context, &table, domu);
    let us = hostname::host(system)?;
    let route = find_route(context, &table, &us, domu, to)?;

    // A table entry can name this host too. If it names no other, `start_session_to` refuses.
    let first = other_hosts(&route, &us).next().unwrap_or(&route.hosts[0]);
    let mut session = send::start_session_to(context, &us, domu, first)?;
    let views = send::inspect(&mut session)?;
    let (here, there) = &views;
    let options = route.options(here.toolstack, transfer);
    let options = options.map_err(|bad| bad_option(&table, &route, &bad))?;

    // With several hosts in the route, the best one is chosen. That needs a migration key: `there`
    // is `None` without one. And a domU that cannot leave would be refused for every host alike.
    let has_key = there.is_some();
    let is_ready = is_ready_to_leave(here);
    if route.hosts.len() > 1 && has_key && is_ready {
        let (planned, views) = choose_target(&mut session, &route, views, &options)?;
        for (host, why) in &planned.rejected_hosts {
            context.warn(msg!("Warning: not to {}: {}", host, why));
        }
        warn_if_emptied(context, &views);
        return send::send_inspected(session, views, &planned.to, &options);
    }

    // There is nothing to choose, so the first host is tried. A command for several domUs runs this
    // one with a target and `--json`, which does not count as typed. It has warned already.
    let has_caller_warned = to.is_some() && context.typed_command.is_none();
    if is_ready && !has_caller_warned {
        warn_if_emptied(context, &views);
    }
    let second = other_hosts(&route, &us).nth(1);
    send::send_inspected(session, views, first, &options)
        .map_err(|failure| suggest_next_host(failure, domu, second))
}

/// The hosts of the route without this one, in order.
fn other_hosts<'a>(route: &'a Route<'_>, us: &'a HostName) -> impl Iterator<Item = &'a HostName> {
    route.hosts.iter().filter(move |host| *host != us)
}

/// Adds the advice to try the `next` host, if the migration has failed without changing anything.
fn suggest_next_host(failure: Failure, domu: &DomuName, next: Option<&HostName>) -> Failure {
    let refused = matches!(failure.exit, Exit::Refused | Exit::Unreachable);
    match next {
        Some(next) if refused => failure.with_advice(Advice::Do(msg!(
            "Another host in its entry: {}",
            OwnCommand::Migrate { domu, to: next }
        ))),
        _ => failure,
    }
}

/// Whether the domU runs here, and its last migration has left nothing for `recover`.
fn is_ready_to_leave(here: &DomuView) -> bool {
    here.running_domain().is_some() && here.entry_to_recover().is_none()
}

/// The route of the domU, cut down to `to` if a target is named.
fn find_route<'a>(
    context: Context<'_>,
    table: &'a Table,
    us: &HostName,
    domu: &DomuName,
    to: Option<&HostName>,
) -> CommandResult<Route<'a>> {
    let state_file = state_file::read(context.system, us)?;
    let fallback_hosts = placement::fallback_hosts(context, domu)?;
    // A visitor has a route too, but a plain `migrate` does not use it: typed on both hosts, the
    // same command would send the domU there and back. So a domU without an entry moves only if
    // something else shows that this is meant. `has_failed_disk` is last, as it inspects the host.
    let is_of_other_home = !fallback_hosts.is_empty();
    let is_move_meant = || {
        table.entry(domu).is_some()
            || to.is_some()
            || context.migrate_flags.cold
            || is_of_other_home
            || has_failed_disk(context, domu)
    };
    let state_entry = state_file.state_entry(domu);
    let entry_hosts = placement::hosts_of_entry_at_home(context.system, us, state_entry);
    let other_hosts = [fallback_hosts, entry_hosts].concat();
    let route = Route::of(us, table.entry(domu), state_entry, &other_hosts);
    let Some(route) = route.filter(|_| is_move_meant()) else {
        return Err(no_route_failure(context, &inspect_host(context)?, domu));
    };
    let Some(to) = to else {
        return Ok(route);
    };
    if let Some(restricted) = route.restricted_to(to) {
        return Ok(restricted);
    }
    let here = inspect_host(context)?;
    let objection = unlisted_target_objection(context, &here, domu, &route.hosts, to);
    let text = msg!("{}.", objection.what);
    Err(Failure::new(Exit::Usage, text).with_advice(objection.advice))
}

/// Whether a disk of the domU has failed here. A host with a failed disk is refused as a target, so
/// such a visitor is in no danger of being sent there and back.
fn has_failed_disk(context: Context<'_>, domu: &DomuName) -> bool {
    let Ok(here) = inspect_host(context) else {
        return false;
    };
    let view = here.view(context.system, domu, &[], ViewPurpose::General);
    view.is_ok_and(|it| DomuOnHost::of(&it).disks.iter().any(DiskOnHost::has_failed))
}

/// Warns if `migrate ALL` has emptied the target, which may therefore be about to go down. A
/// target that shuts down or is in maintenance needs no warning: the checks object to it.
fn warn_if_emptied(context: Context<'_>, (_, there): &BothViews) {
    if let Some(Ok(there)) = there
        && there.may_go_down
        && !there.shutting_down
        && there.maintenance.is_none()
    {
        context.warn(emptied_target_warning(&there.host));
    }
}

/// Chooses the target, and returns the move with the views of this host and that target. The
/// hosts of the route are inspected in turn, until one has no drawbacks. If none is found, the best
/// is taken. `first_views` are for the first host other than this one, which the caller has
/// inspected already.
fn choose_target(
    session: &mut Session<'_>,
    route: &Route<'_>,
    first_views: BothViews,
    options: &CheckedOptions,
) -> CommandResult<(PlannedMigration, BothViews)> {
    let context = session.context;
    let mut planner = Planner::new(PlanRules {
        ignored_checks: [&context.migrate_flags.ignore[..], &options.ignored_checks].concat(),
        ..PlanRules::default()
    });
    let (source, _) = &first_views;
    let source = source.clone();
    let mut unused_views = Some(first_views);
    let mut choices = Vec::new();
    for to in &route.hosts {
        if *to == session.us {
            choices.push(planner.ruled_out_target(&source, to, precheck::target_is_this_host(to)));
            continue;
        }
        session.connect_peer(to);
        // The first host that gets here is the one of `first_views`.
        let (here, there) = match unused_views.take() {
            Some(views) => views,
            None => send::inspect(session)?,
        };
        choices.push(match &there {
            Some(Ok(there)) => {
                let migration = send::planned_migration(context, &here, Some(there), to);
                planner.check_target(&here, there, &migration.with_options(options))
            }
            Some(Err(error)) => planner.ruled_out_target(&here, to, error.objection()),
            None => {
                let objection = precheck::no_key_objection(to, here.has_narrow_keys);
                planner.ruled_out_target(&here, to, objection)
            }
        });
        // If the best host so far has no drawbacks, it is this one: an earlier one would have ended
        // the loop.
        let best = planner.plan_for_one(&source, &choices).moves.pop();
        if let Some(planned) = best.filter(|planned| planned.drawbacks == Drawbacks::default()) {
            return Ok((planned, (here, there)));
        }
    }
    // No host is without drawbacks. Take the best one, if there is any, and inspect it again.
    let mut plan = planner.plan_for_one(&source, &choices);
    let Some(planned) = plan.moves.pop() else {
        events::emit_refusal(context, &source.domu, &plan.blocked_domus[0].objections);
        let (us, recovered) = (&session.us, false);
        let refusal = checks::refusal_of_plan(context, us, "migrate", &plan, recovered);
        return Err(refusal);
    };
    session.connect_peer(&planned.to);
    Ok((planned, send::inspect(session)?))
}

/// The failure for an option that cannot be used. It points at that word in the domU's entry, if
/// there is one.
fn bad_option(table: &Table, route: &Route<'_>, bad: &BadOption) -> Failure {
    let Some(entry) = route.entry else {
        return Failure::new(Exit::Usage, &bad.text);
    };
    let column = entry.option_columns.get(bad.word_index).unwrap_or(&1);
    let fault = Fault::new(entry.line, *column, &bad.text, "");
    Failure::new(Exit::Usage, fault.render(migrate_tab::PATH, &table.text))
}

/// Prints the errors in the domU's own entry, and the number of other entries with errors.
pub(crate) fn print_faults(context: Context<'_>, table: &Table, domu: &DomuName) {
    for fault in table.faults_of(domu) {
        let text = fault.render(migrate_tab::PATH, &table.text);
        context.console.print_message(To::Err, &text);
    }
    print_other_faults(context, table.count_other_faulty_lines(domu));
}

/// Prints the number of other entries with errors.
pub(crate) fn print_other_faults(context: Context<'_>, count: usize) {
    if count > 0 {
        let text = msg!(
            "Warning: {} has errors in other entries ({}); see {}",
            migrate_tab::PATH,
            count,
            OwnCommand::Check
        );
        context.warn(text);
    }
}
