//! `failover DOMU`: a share of one domU, whose own checks find the hosts that have to be dead.
//!
//! Those hosts are then declared dead for the other domUs that run, which would otherwise wait for
//! them at their next start. The domUs that are still down are only named.

use super::declare::save_declaration;
use super::job::{Job, Work};
use super::one::{self, End, Start};
use super::{FailoverRun, cluster_checks, record_end_of_cleanup, survey, warn_of_maintenance};
use crate::core::failover::Declaration;
use crate::core::fleet::failover::Orphans;
use crate::core::fleet::model::{DiskOnHost, Domu, Fleet};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::stored::failover_result::FailoverResult;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::observe::hostname;
use crate::host::remember::inspect_host;
use crate::migration::replicas::{self, RepairScope};
use crate::msg;
use crate::system::To;
use std::slice;

pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let us = hostname::host(context.system)?;
    match confirm_and_start(context, job, domu) {
        Ok(exit) => {
            result.started(domu, &us);
            record_end_of_cleanup(result, &us, exit);
            warn_of_maintenance(context);
        }
        Err(failure) => {
            context.err(failure.text());
            result.tried_in_vain(domu, &us, failure);
        }
    }
    Ok(())
}

/// No lock is held while the operator answers, so all checks are repeated afterwards.
fn confirm_and_start(context: Context<'_>, job: &Job, domu: &DomuName) -> CommandResult {
    let mut end = one::attempt(context, job, domu, None, None)?;
    if let End::NeedsConfirmation(question, plan) = end {
        context.confirm(&question)?;
        end = one::attempt(context, job, domu, Some(&plan), None)?;
    }
    match end {
        End::Started(start) => Ok(finish(context.with_reason(Some(&job.reason)), job, &start)),
        End::AlreadyRunning => declare_absent_hosts(context, job, domu),
        End::WouldStart | End::NeedsConfirmation(..) => Ok(Exit::Done),
    }
}

/// Compares the disks with those of connected hosts, and sees to the other domUs that the same death,
/// or the failed disks of the same host, concern.
fn finish(context: Context<'_>, job: &Job, start: &Start) -> Exit {
    let (domu, us) = (&start.view.domu, &start.view.host);
    let mut lost = start.dead_hosts.clone();
    if lost.is_empty() {
        let mut hosts = start.fleet.domu(domu).hosts.into_iter();
        let failed = hosts.find(|on| on.disks.iter().any(DiskOnHost::has_failed));
        lost.extend(failed.map(|on| on.host.clone()));
    }
    let silent = Vec::from_iter(start.fleet.missing_hosts().map(|(host, _)| host.clone()));
    let mut now = None;
    if !lost.is_empty() && !context.should_stop() {
        now = survey::look_again(context, job, &start.fleet, &silent).ok();
    }
    if let Some(fleet) = &now {
        extend_declaration(context, fleet, domu, &start.dead_hosts);
    }
    let mut exit = Exit::Done;
    if !start.view.hosts_to_compare_with().is_empty() {
        exit = replicas::repair(context, us, domu, RepairScope::Generations);
    }
    if let Some(fleet) = &now {
        name_domus_still_down(context, job, fleet, domu, lost);
    }
    exit
}

/// Declares these hosts dead for the running domUs that would wait for them. The failover of
/// `started` has made its own declaration.
fn extend_declaration(context: Context<'_>, fleet: &Fleet, started: &DomuName, dead: &[HostName]) {
    let mut hosts = dead.to_vec();
    hosts.retain(|host| fleet.here.has_declared_dead(host));
    let mut domus = other_running_domus(context, fleet, started);
    domus.retain(|domu| {
        let absent = domu.here().absent_hosts_not_declared_dead();
        absent.iter().any(|host| hosts.contains(host))
    });
    if !domus.is_empty() && survey::may_still_be_dead(context, &hosts) {
        let mut addition = declaration_for(fleet, &hosts, &domus);
        addition.is_addition = true;
        save_declaration(context, &fleet.here.host, &addition);
    }
}

fn name_domus_still_down(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    started: &DomuName,
    lost: Vec<HostName>,
) {
    let mut domus = fleet.domus();
    domus.retain(|domu| domu.name != *started);
    let orphans = Orphans::of(&domus, &lost);
    let on_failed_disks = domus.iter().filter(|it| it.is_down_for_disks_of(&lost[0]));
    let on_failed_disks = on_failed_disks.map(|it| &it.name);
    let down = unique(orphans.down_domus().chain(on_failed_disks));
    if down.is_empty() {
        return;
    }
    let text = msg!("Still down: {}", join(&down, ", "));
    let except = fleet.domus_left_down(&domus, &lost);
    let advice = if down.iter().all(|domu| except.contains(domu)) {
        OwnCommand::StatusOfFleet.as_see()
    } else {
        let of_host = Job {
            work: Work::AllInFleet,
            dead: lost,
            except,
            ..job.clone()
        };
        Advice::If(msg!("they should run"), of_host.failover_all_command())
    };
    context.print_with_advice(To::Warning, &text, &[advice]);
}

/// For a domU that runs here already. The hosts that its next start would wait for are declared dead,
/// for all running domUs. The operator is asked about each host.
fn declare_absent_hosts(context: Context<'_>, job: &Job, domu: &DomuName) -> CommandResult {
    let before = Fleet::local(own_inventory::inspect(context)?);
    let mut result = FailoverResult::default();
    for dead in before.domu(domu).here().absent_hosts_not_declared_dead() {
        let hosts = slice::from_ref(&dead);
        // A host that shows a sign of life is not declared dead. That is no failure, because the
        // domU runs.
        let Some(fleet) = survey::fleet_if_dead(context, &inspect_host(context)?, hosts) else {
            continue;
        };
        if cluster_checks::heard_by_cluster(context.system, hosts).is_some() {
            continue;
        }
        for warning in fleet.unasked_host_warnings(hosts) {
            context.err(warning);
        }
        if !job.is_confirmed && !job.is_dry_run {
            context.confirm(&msg!(
                "Is {} dead, and shall domUs start without it? [y/N]",
                dead
            ))?;
            // The operator may have taken long to answer, and the host may be back by now.
            if !survey::may_still_be_dead(context, hosts) {
                continue;
            }
        }
        let mut domus = other_running_domus(context, &fleet, domu);
        domus.insert(0, fleet.domu(domu));
        let declaration = declaration_for(&fleet, hosts, &domus);
        FailoverRun::new(context, job, &fleet, &mut result).declare_and_repair(&declaration);
    }
    let now = Fleet::local(own_inventory::inspect(context)?);
    let mut run = FailoverRun::new(context, job, &now, &mut result);
    for found in now.domu(domu).problems() {
        if found.problem.is_frozen_domu() && run.result.is_complete() && !job.is_dry_run {
            let note = found.note(&now.here.host);
            let text = msg!("Warning: {}: {}", domu, note.what);
            run.report_problem(Note::new(text, note.advice));
        }
    }
    Ok(result.exit())
}

/// The declaration that the failover of the hosts would make for these domUs. They run, so none is
/// an orphan.
fn declaration_for(fleet: &Fleet, hosts: &[HostName], domus: &[Domu<'_>]) -> Declaration {
    Declaration::for_failover_all(fleet, hosts, &Vec::from_iter(domus), &Orphans::default())
}

/// The domUs but `named` that run on a host that answers. Those that a running Pacemaker manages are
/// left out: it has its own rules for absent hosts, and needs no declaration.
fn other_running_domus<'a>(
    context: Context<'_>,
    fleet: &'a Fleet,
    named: &DomuName,
) -> Vec<Domu<'a>> {
    let clustered = ExternallyManagedDomus::of_running_pacemaker(context.system);
    let mut domus = fleet.domus();
    domus.retain(|it| {
        it.name != *named && it.current_host().is_some() && !clustered.contains(&it.name)
    });
    domus
}
