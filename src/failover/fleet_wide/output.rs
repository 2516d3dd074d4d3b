//! What `failover --fleet` prints beside the reports that every `failover ALL` has.

use super::Starts;
use super::parts::PartRunner;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::failover::Declaration;
use crate::core::fleet::{Domu, RoomPlan};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, join, unique};
use crate::failover::report::commands::failover_all_command;
use crate::failover::whole_host::select::OrphanSelection;
use crate::failover::{by_lists, report};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use crate::system::console::ADVICE_INDENT;

/// Prints what the operator is to agree to.
pub(super) fn print_plan(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    plan: &RoomPlan,
    on_old_data: &[DomuName],
    has_overlooked: bool,
) {
    warn_of_writes_that_may_be_lost(context, selection);
    let orphans = &selection.orphans;
    if orphans.has_no_wanted_domu() && selection.pacemaker_orphans.has_no_wanted_domu() {
        report::print_nothing_to_start(context, selection, has_overlooked);
    }
    for request in &plan.without_room {
        let hosts = join(request.hosts.iter().map(|(host, _)| host), ", ");
        let needed_mib = request.hosts[0].1;
        context.err(msg!(
            "No room for {} ({} MiB) on {}.",
            request.domu,
            needed_mib,
            hosts
        ));
    }
    if plan.starts.is_empty() {
        return;
    }
    let planned: Vec<DomuName> = plan.starts.iter().map(|(domu, _)| domu.clone()).collect();
    if let Some(text) = by_lists::guessed_domus_warning(orphans, &planned, selection.all_dead) {
        context.warn(text);
    }
    report::print_risks(
        context,
        args,
        dead,
        selection.fleet,
        &plan.shares(),
        on_old_data,
    );
}

/// Gives the warning about stopped domUs that the declaration on each survivor would give.
fn warn_of_writes_that_may_be_lost(context: Context<'_>, selection: &OrphanSelection<'_>) {
    let OrphanSelection { fleet, orphans, .. } = selection;
    let stopped = selection
        .domus
        .iter()
        .filter(|domu| orphans.counts_as_stopped_on_purpose(&domu.name));
    let views: Vec<Domu<'_>> = stopped.flat_map(Domu::as_each_host_sees_it).collect();
    for host in unique(views.iter().map(|domu| domu.here().host)) {
        let seen_there: Vec<&Domu<'_>> = views
            .iter()
            .filter(|domu| domu.here().host == host)
            .collect();
        let dead = selection.declaration.hosts.clone();
        let declaration = Declaration::for_failover_all(fleet, dead, &seen_there, orphans);
        report::warn_of_domus_that_may_lose_writes(context, &msg!("on {}", host), &declaration);
    }
}

/// Prints the command for each survivor that has a part, and takes no commands from this host.
pub(super) fn print_parts_left_to_operator(
    runner: &PartRunner<'_>,
    selection: &OrphanSelection<'_>,
    plan: &RoomPlan,
    to_declare: &[&HostName],
) {
    let shares = plan.shares();
    let mut hosts = unique(shares.keys().chain(to_declare).copied());
    hosts.retain(|host| !runner.can_command(host));
    for host in hosts {
        // A plain `failover ALL` there starts all that it can, so the rest is excepted.
        let mut args = FailoverArgs {
            fleet: false,
            ..runner.args.clone()
        };
        for domu in &selection.domus {
            let could_start = domu.hosts_that_would_start(selection.all_dead, args.accept_old_data);
            if could_start.contains(host) && plan.host_of(&domu.name) != Some(host) {
                args.except.push(domu.name.clone());
            }
        }
        let mut command = failover_all_command(&args, runner.dead, &args.dead);
        if args.accept_old_data {
            command += " --accept-old-data";
        }
        let text = match shares.get(host) {
            Some(share) => msg!(
                "{} accepts no commands from here, and has to start: {}",
                host,
                join(share, ", ")
            ),
            None => msg!(
                "{} accepts no commands from here. Starts there will wait for {}.",
                host,
                runner.dead
            ),
        };
        let advice = [Advice::Fix(command).on(host)];
        runner
            .context
            .console
            .print_with_advice(To::Err, &text, &advice, ADVICE_INDENT);
    }
}

/// Names the domUs that are still down, each with what can be done.
pub(super) fn print_not_started(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    starts: &Starts,
    on_old_data: &[DomuName],
) {
    let OrphanSelection { fleet, orphans, .. } = selection;
    report::print_pacemaker_domus(context, dead, &selection.pacemaker_orphans);
    let again = failover_all_command(args, dead, &args.dead);
    let print = |text: Message, advice: Advice| {
        context
            .console
            .print_with_advice(To::Err, &text, &[advice], ADVICE_INDENT);
    };

    let mut uncertain = Vec::new();
    for orphan in &orphans.to_start {
        let is_uncertain = orphan
            .start_on
            .as_ref()
            .is_some_and(|host| orphan.is_uncertain_on(host));
        if is_uncertain && !on_old_data.contains(&orphan.domu) {
            uncertain.push(orphan.domu.clone());
        }
    }
    if !uncertain.is_empty() {
        let text = msg!(
            "Not started, because their data may be old: {}",
            join(&uncertain, ", ")
        );
        print(
            text,
            Advice::If(
                msg!("the last writes may be lost"),
                format!("{again} --accept-old-data"),
            ),
        );
    }
    report::print_remaining_orphans(
        context,
        args,
        dead,
        fleet,
        orphans,
        &[on_old_data, &uncertain].concat(),
    );

    let plan = &starts.last_plan;
    if !plan.without_room.is_empty() {
        let domus = join(plan.without_room.iter().map(|request| &request.domu), ", ");
        let text = msg!("Not started, for lack of memory: {}", domus);
        print(text, Advice::If(msg!("you have made room"), again.clone()));
    }
    let mut failed = unique(starts.tried.iter().map(|(domu, _)| domu));
    failed.retain(|domu| !starts.running.contains(domu));
    if !failed.is_empty() {
        let text = msg!("Not seen running: {}", join(failed, ", "));
        print(text, Advice::If(msg!("that is resolved"), again));
    }
    report::warn_of_other_absent_hosts(context, args, dead, &selection.declaration);
}

pub(super) fn print_not_declared(context: Context<'_>, args: &FailoverArgs, dead: &HostName) {
    let text = msg!(
        "Not every host has finished its part, so a start may still wait for {}.",
        dead
    );
    let again = Advice::If(
        msg!("that is resolved"),
        failover_all_command(args, dead, &args.dead),
    );
    context
        .console
        .print_with_advice(To::Err, &text, &[again], ADVICE_INDENT);
}
