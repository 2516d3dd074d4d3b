//! What the failover of a host prints. A `report_` function also adds it to the result. Nothing here
//! asks a question or changes a host.
//!
//! This file has what comes before the question, and [`not_started`] what follows the starts. Most
//! advice repeats the operator's command for another host or domU, and [`commands`] spells that.

pub(super) mod commands;
mod not_started;
mod overlooked;

pub(super) use not_started::report_outcome;

use super::parts::PartRunner;
use super::stalls;
use crate::core::failover::{
    Plan, async_protocol_warning, dead_host_went_on_warning, unasked_tiebreaker_warnings,
    witness_doubts,
};
use crate::core::fleet::{DomuOnHost, Fleet, Orphan, Orphans};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::standby::selection::SkipReason;
use crate::core::stored::failover_result::{FailoverResult, why_excepted};
use crate::failover::job::{FencedBy, Job};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::store::config_copies;
use crate::msg;
use crate::system::To;
use commands::failover_all_for;
use commands::{failover_advice_if, failover_command, failover_if_wanted};
use std::cell::LazyCell;
use std::collections::BTreeMap;

fn print_note(context: Context<'_>, to: To, note: &Note) {
    match note.advice.as_slice() {
        [] => context.console.print_message(to, &note.what),
        advice => context.print_with_advice(to, &note.what, advice),
    }
}

/// For a domU that stays down on purpose.
pub(super) fn report_left_off(
    context: Context<'_>,
    domu: &DomuName,
    why: Note,
    result: &mut FailoverResult,
) {
    print_note(context, To::Out, &why);
    result.left_off(domu, &why);
}

/// For domUs that may have been running, and are not even tried.
pub(super) fn report_not_tried<'d>(
    context: Context<'_>,
    to: To,
    domus: impl IntoIterator<Item = &'d DomuName>,
    why: Note,
    result: &mut FailoverResult,
) {
    print_note(context, to, &why);
    for domu in domus {
        result.not_tried(domu, why.clone());
    }
}

/// For what keeps the failover from being complete, and is about no known domU.
pub(super) fn report_problem(
    context: Context<'_>,
    what: impl Into<Note>,
    result: &mut FailoverResult,
) {
    let note = what.into();
    print_note(context, To::Err, &note);
    result
        .problems
        .push(Failure::of_note(Exit::PartlyFailed, note));
}

/// Reports the hosts that have shown life during the starts, and returns whether there is one.
pub(super) fn report_responders(
    context: Context<'_>,
    responders: &[HostName],
    result: &mut FailoverResult,
) -> bool {
    for host in unique(responders) {
        report_problem(
            context,
            msg!("{} has responded, so it does not count as dead.", host),
            result,
        );
    }
    !responders.is_empty()
}

/// What only a survivor itself can tell, at the end of its part.
pub(super) fn report_on_this_host(
    context: Context<'_>,
    job: &Job,
    here: &HostState,
    result: &mut FailoverResult,
) {
    super::warn_of_maintenance(context);
    // A config that cannot be read may be that of a domU of the dead host.
    overlooked::report_broken_configs(context, job, here, result);
}

/// Prints what the operator is to agree to.
pub(super) fn print_plan(runner: &PartRunner<'_>, plan: &Plan<'_>, result: &mut FailoverResult) {
    let (context, job, fleet) = (runner.context, runner.job, runner.fleet);
    let shares = runner.offered_shares(&plan.room);
    if job.fenced_by == FencedBy::Nobody {
        context.err(msg!(
            "WARNING: {} is up, but the disks of these domUs have failed there: {}\nOnly what was written there while DRBD was disconnected will be lost.",
            job.host(),
            join(plan.domus.iter().map(|it| &it.name), ", ")
        ));
    } else {
        report_findings(context, job, fleet, plan, result);
    }
    for request in &plan.room.without_room {
        let hosts = join(request.hosts.iter().map(|(host, _)| host), ", ");
        let (domu, needed_mib) = (&request.domu, request.hosts[0].1);
        context.err(msg!(
            "No room for {} ({} MiB) on {}.",
            domu,
            needed_mib,
            hosts
        ));
    }
    let mut guessed = plan.orphans.guessed_to_have_run.clone();
    guessed.retain(|domu| shares.values().any(|it| it.contains(domu)));
    if !guessed.is_empty() {
        context.warn(msg!(
            "No current list of {} has these, so they are a guess: {}",
            join(&job.dead, ", "),
            join(guessed, ", ")
        ));
    }
    if !shares.is_empty() {
        print_risks(context, job, fleet, &shares, &plan.needing_consent());
    }
}

/// Reports the domUs that will not be started, and warns of what could not be seen.
fn report_findings(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    plan: &Plan<'_>,
    result: &mut FailoverResult,
) {
    let all_dead = &job.dead;
    // Each is open until something else is known of it.
    for domu in plan.orphans.down_domus() {
        result.not_tried(domu, msg!("{} has not been started yet.", domu).into());
    }
    for domu in &plan.excepted {
        let why = why_excepted(domu);
        context.out(why.what.clone());
        result.left_off(domu, &why);
    }
    for domu in &plan.down_again {
        let why = msg!("it last ran on a host that is up");
        result.left_off(domu, &msg!("{} is not started: {}", domu, why).into());
    }
    report_stopped_on_purpose(context, job, &fleet.here.host, &plan.orphans, result);
    report_skipped(context, job, &fleet.here.host, &plan.orphans, result);
    for warning in fleet.unasked_host_warnings(all_dead) {
        context.err(warning);
    }
    let doubts = witness_doubts(fleet, all_dead).into_iter();
    for doubt in unique(doubts.map(|(_, doubt)| doubt)) {
        context.warn(doubt);
    }
    report_stalls(context, job, fleet, &plan.declaration.hosts, result);
    overlooked::report_overlooked_domus(context, job, fleet, plan, result);
    if plan.orphans.has_no_wanted_domu() && plan.pacemaker_orphans.has_no_wanted_domu() {
        // A domU may be down all the same: `--except` has left it out, or a finding has named it.
        let dead = join(all_dead, ", ");
        context.out(if result.domus.is_empty() && result.is_complete() {
            msg!("Nothing to start: no domU of {} is down.", dead)
        } else {
            msg!("Nothing to start: no other domU of {} is down.", dead)
        });
    }
}

/// Names the stalled domUs. Those on another host go on only with `--fleet`, or if the cluster
/// tells that host of the death.
fn report_stalls(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    dead: &[HostName],
    result: &mut FailoverResult,
) {
    let cluster = LazyCell::new(|| cluster_status::status(context.system));
    let is_told_by_cluster = |host: &HostName| {
        cluster
            .as_ref()
            .is_some_and(|status| status.has_quorum && status.is_watching(host))
    };
    let mut going_on = Vec::new();
    for inventory in fleet.inventories() {
        let host = &inventory.host;
        let stalled = unique(dead.iter().flat_map(|it| inventory.domus_stalled_by(it)));
        if stalled.is_empty()
            || job.is_for_fleet()
            || *host == fleet.here.host
            || is_told_by_cluster(host)
        {
            going_on.extend(stalled);
        } else {
            let text = msg!("These stay stalled on {}: {}", host, join(stalled, ", "));
            let advice = failover_all_for(job, fleet, host);
            report_problem(context, Note::new(text, [advice]), result);
        }
    }
    if !going_on.is_empty() && !stalls::are_left_to(cluster.as_ref()) {
        context.out(msg!(
            "Stalled, and will go on: {}",
            join(unique(going_on), ", ")
        ));
    }
}

/// Names the domUs that `xen-migrate stop` has turned off.
fn report_stopped_on_purpose(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    orphans: &Orphans,
    result: &mut FailoverResult,
) {
    for (orphan, mark) in &orphans.kept_off {
        let text = overlooked::stopped_on_purpose_message(context, &orphan.domu, mark);
        let why = Note::new(text, failover_if_wanted(job, orphan, us));
        report_left_off(context, &orphan.domu, why, result);
    }
}

/// Names the domUs that are skipped because of the dead host's list, or because the gate refuses.
fn report_skipped(
    context: Context<'_>,
    job: &Job,
    us: &HostName,
    orphans: &Orphans,
    result: &mut FailoverResult,
) {
    for (Orphan { domu, start_on, .. }, reason) in &orphans.skipped {
        let host = start_on.as_ref().unwrap_or(us);
        let text = msg!("{} is not started: {}", domu, reason.describe());
        let advice = match reason {
            SkipReason::Refused(refusal) => refusal.advice.clone(),
            // The config has to be corrected first, or the domU would start on the wrong disks.
            SkipReason::OtherDisks(_) => {
                // An offer is a peer's config that waits here for `check --replace-config`.
                let correction = if host == us && config_copies::has_offer(context.system, domu) {
                    OwnCommand::ReplaceConfig(domu).as_fix()
                } else {
                    Advice::Do(msg!("Put a config with the right disks into /etc/xen."))
                };
                vec![correction, Advice::Then(failover_command(job, domu))]
            }
            // These only suggest that the domU is not wanted, which the operator may know better.
            SkipReason::NotRunning(_)
            | SkipReason::Removed(_)
            | SkipReason::DisksOf(_)
            | SkipReason::Unlisted(_) => {
                vec![failover_advice_if(job, domu, msg!("it should run"))]
            }
        };
        let advice: Vec<_> = advice
            .into_iter()
            .map(|advice| advice.on(host).as_seen_from(us))
            .collect();
        if reason.may_have_been_running() {
            report_not_tried(context, To::Out, [domu], Note::new(text, advice), result);
        } else {
            report_left_off(context, domu, Note::new(text, advice), result);
        }
    }
}

/// Names the domUs that each host is about to start, and what can be lost by that.
/// `maybe_old` has those of them whose data may be old.
fn print_risks(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    shares: &BTreeMap<&HostName, Vec<DomuName>>,
    maybe_old: &[DomuName],
) {
    let dead_names = join(&job.dead, ", ");
    for (host, domus) in shares {
        context.out(msg!("Can be started on {}: {}", host, join(domus, ", ")));
    }
    let text = msg!(
        "WARNING: if {} is still running, these domUs will run twice.\nWrites made there after the link was lost will be lost.",
        dead_names
    );
    // With `--power-off` the hosts are off, and their risks were told before that. So are fenced ones.
    if job.fenced_by == FencedBy::Person {
        context.err(text);
    }
    let named: Vec<_> = shares
        .iter()
        .map(|(host, domus)| (host, fleet.domus_named(domus)))
        .collect();
    let on_targets = named
        .iter()
        .flat_map(|(host, domus)| domus.iter().filter_map(|domu| domu.on(host)));
    let disks = on_targets.clone().flat_map(|on_host| &on_host.disks);
    let tiebreaker_warnings =
        on_targets.flat_map(|on_host| unasked_tiebreaker_warnings(fleet, on_host));
    let protocol_warnings = disks.filter_map(async_protocol_warning);
    for text in unique(tiebreaker_warnings.chain(protocol_warnings)) {
        context.err(text);
    }

    warn_of_old_data(context, job, fleet, maybe_old);
    // A replica that nobody could outdate stays UpToDate, however long it has missed writes.
    let mut seem_current = Vec::from_iter(shares.values().flatten().cloned());
    seem_current.retain(|domu| !maybe_old.contains(domu));
    print_ages(context, fleet, &seem_current, NOTABLE_AGE_SECONDS);
}

/// Names the domUs that are about to start on data that may be old, if there are any.
pub(super) fn warn_of_old_data(context: Context<'_>, job: &Job, fleet: &Fleet, domus: &[DomuName]) {
    if domus.is_empty() {
        return;
    }
    let dead = join(&job.dead, ", ");
    let (old, uncertain) = fleet.old_and_uncertain(domus);
    if !old.is_empty() {
        context.err(msg!(
            "WARNING: the data is older than on {}: {}",
            dead,
            join(old, ", ")
        ));
    }
    if !uncertain.is_empty() {
        context.err(msg!(
            "WARNING: the data may be older than on {}: {}",
            dead,
            join(uncertain, ", ")
        ));
    }
    print_ages(context, fleet, domus, 0);
    if job.fenced_by != FencedBy::Nobody {
        context.err(dead_host_went_on_warning());
    }
}

/// A younger age tells only of the death itself.
const NOTABLE_AGE_SECONDS: u64 = 600;

fn print_ages(context: Context<'_>, fleet: &Fleet, domus: &[DomuName], least_seconds: u64) {
    let mut by_age = BTreeMap::<_, Vec<DomuName>>::new();
    for domu in fleet.domus_named(domus) {
        // The data is as old as the oldest disk of the best host.
        let oldest_disk =
            |on: &DomuOnHost<'_>| on.disks.iter().filter_map(|it| it.last_replicated).min();
        if let Some(since) = domu.hosts.iter().filter_map(oldest_disk).max()
            && fleet.here.now.0.saturating_sub(since.0) >= least_seconds
        {
            by_age.entry(since).or_default().push(domu.name.clone());
        }
    }
    for (since, domus) in by_age {
        context.err(msg!("Last replicated at {}: {}", since, join(domus, ", ")));
    }
}
