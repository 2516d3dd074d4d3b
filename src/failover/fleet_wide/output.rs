//! What `failover --fleet` prints beside the reports that every `failover ALL` has.

use super::Starts;
use super::parts::PartRunner;
use crate::core::fleet::{Fleet, RoomPlan};
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, join, unique};
use crate::failover::job::{Job, Work};
use crate::failover::report::commands::failover_all_command;
use crate::failover::report::{report_not_tried, report_problem};
use crate::failover::whole_host::select::OrphanSelection;
use crate::failover::{by_lists, report};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// Prints what the operator is to agree to.
pub(super) fn print_plan(
    context: Context<'_>,
    job: &Job,
    selection: &OrphanSelection<'_>,
    plan: &RoomPlan,
    on_old_data: &[DomuName],
    result: &FailoverResult,
) {
    let orphans = &selection.orphans;
    if orphans.has_no_wanted_domu() && selection.pacemaker_orphans.has_no_wanted_domu() {
        report::print_nothing_to_start(context, selection, result);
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
    report::print_risks(context, job, selection.fleet, &plan.shares(), on_old_data);
}

/// Prints the command for each survivor that has a part, and takes no commands from this host.
pub(super) fn report_parts_left_to_operator(
    runner: &PartRunner<'_>,
    selection: &OrphanSelection<'_>,
    starts: &Starts,
    to_declare: &[&HostName],
    result: &mut FailoverResult,
) {
    let plan = &starts.last_plan;
    let shares = plan.shares();
    let started = starts.result.started_domus();
    let mut left_down = selection.orphans.left_down_by(plan);
    // The cluster tries them again, unless they are excepted.
    left_down.retain(|domu| !started.contains(domu) && !runner.job.is_unattended());
    let mut hosts = unique(shares.keys().chain(to_declare).copied());
    hosts.retain(|host| !runner.can_command(host));
    for host in hosts {
        // A plain `failover ALL` there starts all that it can, and fails for what stays down. So
        // both are excepted.
        let mut job = Job {
            work: Work::AllHere,
            ..runner.job.clone()
        };
        for domu in &selection.domus {
            let could_start =
                domu.hosts_that_would_start(selection.all_dead, job.consent.covers(&domu.name));
            let is_for_another =
                could_start.contains(host) && plan.host_of(&domu.name) != Some(host);
            let is_known_there = domu.on(host).is_some_and(|there| there.has_config);
            if is_for_another || (is_known_there && left_down.contains(&domu.name)) {
                job.except.push(domu.name.clone());
            }
        }
        let mut command = failover_all_command(&job);
        let is_old = |name: &DomuName| selection.fleet.domu(name).needs_consent(selection.all_dead);
        if shares
            .get(host)
            .is_some_and(|share| share.iter().any(is_old))
        {
            command += " --accept-old-data";
        }
        let (context, advice) = (runner.context, [Advice::Fix(command).on(host)]);
        if let Some(share) = shares.get(host) {
            let text = msg!(
                "{} accepts no commands from here, and has to start: {}",
                host,
                join(share, ", ")
            );
            report_not_tried(context, To::Err, share, Note::new(text, advice), result);
            continue;
        }
        let text = msg!(
            "{} accepts no commands from here. Starts there will wait for {}.",
            host,
            job.host()
        );
        let is_stalled = selection
            .fleet
            .inventory_of(host)
            .is_some_and(|it| it.has_stall_by(&job.dead));
        // That host does its part by itself only while the cluster's failover is incomplete.
        let is_awaited = job.is_unattended()
            && !selection
                .fleet
                .inventory_of(host)
                .is_some_and(|it| it.has_declared_dead(job.host()));
        if is_stalled || is_awaited {
            report_problem(context, Note::new(text, advice), result);
        } else {
            context.print_with_advice(To::Err, &text, &advice);
        }
    }
}

/// Names the domUs that are still down, each with what can be done.
pub(super) fn report_not_started(
    context: Context<'_>,
    job: &Job,
    selection: &OrphanSelection<'_>,
    starts: &Starts,
    on_old_data: &[DomuName],
    result: &mut FailoverResult,
) {
    let OrphanSelection { fleet, orphans, .. } = selection;
    report::report_pacemaker_domus(context, job, &selection.pacemaker_orphans, result);
    let again = failover_all_command(job);

    let mut left_out = Vec::new();
    for orphan in &orphans.to_start {
        if orphan.maybe_old_disk_state.is_some()
            && !on_old_data.contains(&orphan.domu)
            && fleet.domu(&orphan.domu).needs_consent(&job.dead)
        {
            left_out.push(orphan.domu.clone());
        }
    }
    if !left_out.is_empty() {
        report_left_for_old_data(context, job, fleet, &left_out, result);
    }
    report::report_remaining_orphans(
        context,
        job,
        fleet,
        orphans,
        &[on_old_data, &left_out].concat(),
        result,
    );

    let plan = &starts.last_plan;
    if !plan.without_room.is_empty() {
        let domus = plan.without_room.iter().map(|request| &request.domu);
        let text = msg!(
            "Not started, for lack of memory: {}",
            join(domus.clone(), ", ")
        );
        let advice = Advice::If(msg!("you have made room"), again.clone());
        report_not_tried(context, To::Err, domus, Note::new(text, [advice]), result);
    }
    let open = starts
        .result
        .domus
        .iter()
        .filter(|(_, outcome)| outcome.is_open());
    let failed = join(open.map(|(domu, _)| domu), ", ");
    if !failed.is_empty() && !job.is_dry_run {
        let text = msg!("Not seen running: {}", failed);
        let advice = Advice::If(msg!("that is resolved"), again);
        context.print_with_advice(To::Err, &text, &[advice]);
    }
    report::warn_of_other_absent_hosts(context, job, &selection.declaration);
}

pub(super) fn report_not_declared(context: Context<'_>, job: &Job, result: &mut FailoverResult) {
    let text = msg!(
        "Not every host has finished its part, so a start may still wait for {}.",
        job.host()
    );
    let again = Advice::If(msg!("that is resolved"), failover_all_command(job));
    report_problem(context, Note::new(text, [again]), result);
}

pub(super) fn report_left_for_old_data(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    domus: &[DomuName],
    result: &mut FailoverResult,
) {
    let (old, uncertain) = fleet.old_and_uncertain(domus);
    let mut lines = Vec::new();
    if !old.is_empty() {
        lines.push(msg!(
            "Not started, because their data is old: {}",
            join(old, ", ")
        ));
    }
    if !uncertain.is_empty() {
        lines.push(msg!(
            "Not started, because their data may be old: {}",
            join(uncertain, ", ")
        ));
    }
    let text = Message::join(lines, "\n");
    let command = format!("{} --accept-old-data", failover_all_command(job));
    let advice = Advice::If(msg!("the last writes may be lost"), command);
    report_not_tried(context, To::Err, domus, Note::new(text, [advice]), result);
}
