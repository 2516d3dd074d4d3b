//! `xen-migrate migrate DOMU`: finds the target for one domU, and hands over to `send`, which
//! migrates it, live or cold.
//!
//! The domU's *route* is the list of hosts that it may go to, in order of preference. It comes from
//! its entry in the table, and for a visitor or a domU that was taken over it has the way home. A
//! host that could take the domU may still have *drawbacks*, such as that it is about to go down.
//! The second half of this file explains why a domU has no route.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::advice::{Advice, Note};
use crate::core::batch::planner::{PlanRules, Planner};
use crate::core::batch::{
    BatchPlan, BlockedDomu, Drawbacks, PlannedMigration, emptied_target_warning,
};
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::file_error::Fault;
use crate::core::fleet::{DiskOnHost, DomuOnHost, running_twice_warning};
use crate::core::migrate_options::{BadOption, CheckedOptions};
use crate::core::migrate_tab::{self, Table};
use crate::core::migration::precheck;
use crate::core::migration::route::Route;
use crate::core::names::DomuName;
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::core::status_file::StateEntry;
use crate::core::storage::own_resource_advice;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::host::observe::inspect::SnapshotPurpose;
use crate::host::observe::{conflicts, hostname};
use crate::host::store::{domu_lock, status_file};
use crate::migration::placement;
use crate::migration::session;
use crate::migration::session::{BothSnapshots, Session};
use crate::migration::{checks, events, route, send};
use crate::msg;
use crate::system::{System, To};

/// Migrates the domU to `to`, or else to the first host of its route that accepts it.
pub(crate) fn run(
    context: Context<'_>,
    domu: &DomuName,
    to: Option<&HostName>,
    flags: &MigrateFlags,
) -> CommandResult {
    let system = context.system;
    conflicts::refuse_if_externally_managed(system, domu)?;
    let table = crate::host::store::migrate_tab::read(system)?;
    print_faults(context, &table, domu);
    let us = hostname::host(system)?;
    let route = find_route(context, &table, &us, domu, to, flags)?;

    let mut others = route.hosts.iter().filter(|host| !host.same_host(&us));
    // If the route has no host but this one, `start_session_to` refuses that.
    let first = others.next().unwrap_or(&route.hosts[0]);
    let second = others.next();
    let mut session = send::start_session_to(context, &us, domu, first)?;
    let snapshots = send::inspect(&mut session, flags.transfer())?;
    let (here, there) = &snapshots;
    let options = route.options(here.toolstack, flags.transfer());
    let options = options.map_err(|bad| bad_option(&table, &route, &bad))?;
    // `there` is `None` only without a migration key, and then no host can be inspected. One that
    // does not answer is `Some(Err(_))`.
    let can_compare_hosts = there.is_some();
    // A domU that cannot leave would be refused for every host alike.
    let is_ready = is_ready_to_leave(here);
    if route.hosts.len() > 1 && is_ready && can_compare_hosts {
        let (planned, snapshots) = choose_target(&mut session, &route, snapshots, &options, flags)?;
        for (host, why) in &planned.rejected_hosts {
            context.warn(msg!("Warning: not to {}: {}", host, why));
        }
        warn_if_emptied(context, &snapshots);
        return send::send_inspected(session, snapshots, &planned.to, &options, flags);
    }

    // There is nothing to choose, so the first host is tried. A `to` that no person has typed comes
    // from a command for several domUs, which has warned of an emptied target already.
    let has_warned = to.is_some() && context.typed_command.is_none();
    if is_ready && !has_warned {
        warn_if_emptied(context, &snapshots);
    }
    send::send_inspected(session, snapshots, first, &options, flags).map_err(|failure| {
        let refused = matches!(failure.exit, Exit::Refused | Exit::Unreachable);
        match second {
            Some(next) if refused => failure.with_advice(Advice::Do(msg!(
                "Another host in its entry: {}",
                OwnCommand::Migrate { domu, to: next }
            ))),
            _ => failure,
        }
    })
}

/// Whether the domU runs here, and its last migration has left nothing for `recover`.
fn is_ready_to_leave(here: &DomuSnapshot) -> bool {
    let entry = here.state_entry.as_ref();
    here.running_domain().is_some() && !entry.is_some_and(StateEntry::is_unfinished)
}

/// The route of the domU, cut down to `to` if a target is named.
fn find_route<'a>(
    context: Context<'_>,
    table: &'a Table,
    us: &HostName,
    domu: &DomuName,
    to: Option<&HostName>,
    flags: &MigrateFlags,
) -> CommandResult<Route<'a>> {
    let status_file = status_file::read(context.system, us)?;
    let fallback_hosts = placement::fallback_hosts(context, domu)?;
    // A visitor has a route too, but a plain `migrate` does not use it: typed on both hosts, the
    // same command would send the domU there and back. So a domU without an entry moves only if a
    // target is named, the move is cold, it was taken over, or its disk has failed here.
    let is_move_meant =
        table.entry(domu).is_some() || to.is_some() || flags.cold || !fallback_hosts.is_empty();
    let route = Route::of(
        us,
        table.entry(domu),
        status_file.state_entry(domu),
        &fallback_hosts,
    );
    let Some(mut route) = route.filter(|_| is_move_meant || has_failed_disk(context, domu)) else {
        return Err(no_route_failure(
            context,
            &session::host_state(context)?,
            domu,
        ));
    };
    if let Some(to) = to {
        let Some(only) = route.restricted_to(to) else {
            let here = session::host_state(context)?;
            let objection =
                route::unlisted_target_objection(context, &here, domu, &route.hosts, to, flags);
            let text = msg!("{}.", objection.what);
            return Err(Failure::new(Exit::Usage, text).with_advice(objection.advice));
        };
        route = only;
    }
    Ok(route)
}

/// Warns if `migrate ALL` has emptied the target, which may therefore be about to go down. A
/// target that shuts down or is in maintenance needs no warning: the checks object to it.
fn warn_if_emptied(context: Context<'_>, (_, there): &BothSnapshots) {
    if let Some(Ok(there)) = there
        && there.may_go_down
        && !there.shutting_down
        && there.maintenance.is_none()
    {
        context.warn(emptied_target_warning(&there.host));
    }
}

/// Chooses the target, and returns the move with the snapshots of this host and that target. The
/// hosts of the route are inspected in turn, until one has no drawbacks. If none is found, the best
/// is taken. `first_snapshots` are those for the first host, which is inspected already.
fn choose_target(
    session: &mut Session<'_>,
    route: &Route<'_>,
    first_snapshots: BothSnapshots,
    options: &CheckedOptions,
    flags: &MigrateFlags,
) -> CommandResult<(PlannedMigration, BothSnapshots)> {
    let context = session.context;
    let mut planner = Planner::new(PlanRules {
        ignored_checks: [&flags.ignore[..], &options.ignored_checks].concat(),
        ..PlanRules::default()
    });
    let (source, _) = &first_snapshots;
    let source = source.clone();
    let mut unused_snapshots = Some(first_snapshots);
    let mut choices = Vec::new();
    for to in &route.hosts {
        if to.same_host(&session.us) {
            choices.push(planner.ruled_out_target(&source, to, precheck::target_is_this_host(to)));
            continue;
        }
        session.connect_peer(to);
        let (here, there) = match unused_snapshots.take() {
            Some(snapshots) => snapshots,
            None => send::inspect(session, flags.transfer())?,
        };
        choices.push(match &there {
            Some(Ok(there)) => {
                let migration = send::planned_migration(context, &here, Some(there), to, flags);
                planner.check_target(&here, there, &migration.with_options(options))
            }
            Some(Err(error)) => planner.ruled_out_target(&here, to, error.objection()),
            None => planner.ruled_out_target(&here, to, precheck::no_key_objection(to)),
        });
        let planned = planner.plan_for_one(&source, &choices).moves.pop();
        if let Some(planned) = planned.filter(|planned| planned.drawbacks == Drawbacks::default()) {
            return Ok((planned, (here, there)));
        }
    }
    // No host is without drawbacks. Take the best one, if there is any, and inspect it again.
    let BatchPlan {
        mut moves,
        blocked_domus,
        ..
    } = planner.plan_for_one(&source, &choices);
    let planned = moves
        .pop()
        .ok_or_else(|| refusal(session, &blocked_domus[0]))?;
    session.connect_peer(&planned.to);
    Ok((planned, send::inspect(session, flags.transfer())?))
}

/// The failure for a domU that no host of its route accepts.
fn refusal(session: &Session<'_>, refused: &BlockedDomu) -> Failure {
    let (context, domu) = (session.context, &refused.domu);
    events::emit_refusal(context, domu, &refused.objections);
    let mut text = msg!("Cannot migrate {} ({}):", domu, msg!("no changes made"));
    text += checks::describe_refusals(
        context,
        &session.us,
        "migrate",
        std::slice::from_ref(refused),
    );
    Failure::new(checks::exit_of_refusal(refused), text)
}

/// The failure for an option that cannot be used. It points at that word in the domU's entry, if
/// there is one.
fn bad_option(table: &Table, route: &Route<'_>, bad: &BadOption) -> Failure {
    let Some(entry) = route.entry else {
        return Failure::new(Exit::Usage, &bad.text);
    };
    let column = entry
        .option_columns
        .get(bad.word_index)
        .copied()
        .unwrap_or(1);
    let fault = Fault::new(entry.line, column, &bad.text, "");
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

/// Whether a disk of the domU has failed here. A host with a failed disk is refused as a target, so
/// such a visitor is in no danger of being sent there and back.
fn has_failed_disk(context: Context<'_>, domu: &DomuName) -> bool {
    let snapshot = session::host_state(context).ok().and_then(|host_state| {
        host_state
            .snapshot(context.system, domu, &[], SnapshotPurpose::General)
            .ok()
    });
    snapshot.is_some_and(|snapshot| {
        DomuOnHost::of(&snapshot)
            .disks
            .iter()
            .any(DiskOnHost::has_failed)
    })
}

/// The failure for a domU that has no route, with the most specific reason that can be found.
fn no_route_failure(
    context: Context<'_>,
    host_state: &inspect::HostState,
    domu: &DomuName,
) -> Failure {
    let usage = |text| Failure::new(Exit::Usage, text);
    if let Some(line) = host_state.table.faulty_line(domu) {
        let path = migrate_tab::PATH;
        return usage(msg!(
            "The entry of {} has an error ({}:{}).",
            domu,
            path,
            line
        ));
    }
    let entry = host_state.status_file.state_entry(domu);
    if let Some(entry) = entry.filter(|entry| entry.state == MigrationState::Visiting) {
        let home = entry.home.as_ref().unwrap_or(&entry.host);
        let advice = fleet::advice_at_home(context, domu, home, OwnCommand::Reverse(domu).as_fix());
        return usage(msg!("{} is visiting; its home is {}.", domu, home)).with_advice(advice);
    }
    // A domU on its way home must not get the advice below to add an entry: a second one could be
    // started from that.
    if let Some(entry) = entry.filter(|entry| entry.state.is_in_flight()) {
        return match context.system.lock_holder(&domu_lock::lock_name(domu)) {
            Some(holder) => session::locked_failure(domu, &holder),
            None => session::unfinished_migration_failure(entry),
        };
    }
    if !host_state.domains.iter().any(|d| d.name == domu.as_str()) {
        return fleet::domu_not_found(context, host_state, domu);
    }
    let snapshot = host_state.snapshot(context.system, domu, &[], SnapshotPurpose::Sending);
    if let Ok(snapshot) = snapshot {
        let only_here = snapshot.why_tied_to_this_host();
        let only_here = only_here.map(|why| Note::new(why, [own_resource_advice()]));
        if let Some(note) = running_twice_warning(&snapshot).or(only_here) {
            return Failure::with_subject(Exit::Usage, domu, note);
        }
    }
    no_entry_failure(context.system, host_state, domu)
}

/// The failure of a command for a domU without an entry in the table.
pub(crate) fn no_entry_failure(
    system: &dyn System,
    host_state: &inspect::HostState,
    domu: &DomuName,
) -> Failure {
    let what = if host_state.table.is_missing {
        msg!("There is no {}.", migrate_tab::PATH)
    } else {
        msg!("{} has no entry in {}.", domu, migrate_tab::PATH)
    };
    Failure::new(Exit::Usage, what)
        .with_advice(advice_to_add_entry(system, host_state, domu))
        .with_advice(Advice::If(
            msg!("its home is another host"),
            OwnCommand::Rebalance.to_string(),
        ))
}

/// How to get an entry for the domU. `init` writes one only for a domU that runs here.
pub(crate) fn advice_to_add_entry(
    system: &dyn System,
    host_state: &inspect::HostState,
    domu: &DomuName,
) -> Advice {
    if host_state.has_domain(domu) {
        let init = OwnCommand::InitWrite.to_string();
        return Advice::If(msg!("its home is here"), init);
    }
    Advice::Do(match fleet::other_host_of_domu(system, host_state, domu) {
        Some(host) => msg!(
            "It is running on {}. If its home is here, add a line: {}",
            host,
            format!("{domu} {host} --live")
        ),
        None => msg!("If its home is here, add a line: {} PEER --live", domu),
    })
}
