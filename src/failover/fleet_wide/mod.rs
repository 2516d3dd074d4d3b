//! `failover HOST`, or `failover ALL --host HOST --fleet`: the failover on all survivors.
//!
//! 1. Ask all hosts, have each probe the dead ones, and make one plan. Ask one question.
//! 2. The survivors end their stalls, and then start their shares side by side ([`parts`]).
//! 3. Look again. A domU that has not started is tried on its next host.
//! 4. Each survivor saves that the hosts are dead.
//! 5. Report what the last look has shown.
//!
//! This host keeps nothing about the failover, and its plan permits nothing: each start passes the
//! gate and the probes of its own host. So the command can be repeated on any host at any time.

mod failed_disks;
mod output;
mod parts;

pub(super) use parts::{pass_on, run_part};

use parts::PartRunner;

use super::whole_host::{self, ask, declaration, select};
use super::{overlooked, report};
use crate::core::stored::failover_result::DomuOutcome;
use crate::core::stored::failover_result::FailoverResult;
use crate::core::words::exit::Failure;

use crate::core::fleet::{Domu, Fleet, PlanLimits, RoomPlan};
use crate::core::inventory::Inventory;
use crate::core::words::exit::{CommandResult, Exit, failed};
use crate::core::words::names::{DomuName, HostName, has_host, join};
use crate::failover::job::Job;
use crate::failover::whole_host::select::OrphanSelection;
use crate::fleet;
use crate::fleet::{FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::msg;

/// Runs the command. A domU counts as started only if it is seen to run.
pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let here = inventory_with_capacity(context, &whole_host::inspect_with_copies(context)?)?;
    let (job, fleet) = &ask::ask_for_job(context, job, here)?;
    let on_failed_disks = failed_disks::down_domus(job, fleet);
    if !on_failed_disks.is_empty() {
        return failed_disks::run(context, job, fleet, on_failed_disks, result);
    }
    ask::check_are_lost(context, job, fleet)?;
    let selection = select::select_orphans(context, job, fleet)?;
    report::report_findings(context, job, &selection, result);

    let mut wanted: Vec<DomuName> = selection.orphans.names_except_off().cloned().collect();
    wanted.retain(|domu| !selection.beside_silent_hosts.contains(domu));
    let limits = PlanLimits {
        consent: job.possible_consent(context),
        tried: &[],
        commanded_from: commanding_host(job, fleet),
    };
    let plan = fleet.plan_failover(&fleet.domus_named(&wanted), &job.dead, limits);
    let on_old_data = domus_on_old_data(&selection, &plan);
    let to_declare = hosts_to_declare_on(&selection);
    output::print_plan(context, job, &selection, &plan, &on_old_data, result);
    let job = &confirm(context, job, &plan, &on_old_data, &to_declare)?;

    // The workers ask no question, so they get the operator's consent as an option.
    let consented = job.with_consent_for(&on_old_data);
    let runner = PartRunner {
        context,
        job: &consented,
        fleet,
    };
    if !to_declare.is_empty() {
        declaration::prepare(context, job, fleet, &selection.declaration.hosts, result);
        runner.prepare_others(&selection.declaration.hosts);
    }
    let starts = start_planned(&runner, plan);

    let has_responder = report::report_responders(context, &starts.result.responders, result);
    let lacks_declaration =
        !job.is_dry_run && !has_responder && !runner.declare_on(&to_declare, result);

    output::report_parts_left_to_operator(&runner, &selection, &starts, &to_declare, result);
    output::report_not_started(context, job, &selection, &starts, &on_old_data, result);
    // What a host has found in trying says more than the plan.
    result.merge(starts.result);
    overlooked::report_cut_off_survivors(context, job, fleet, result);
    if lacks_declaration {
        output::report_not_declared(context, job, result);
    }
    if job.is_dry_run {
        context.out(msg!("No changes made (dry run)."));
    } else {
        report::print_summary(context, job, result);
    }
    Ok(())
}

/// In a cluster, a host that takes no commands does its part by itself.
fn commanding_host<'a>(job: &Job, fleet: &'a Fleet) -> Option<&'a HostName> {
    (!job.is_unattended()).then_some(&fleet.here.host)
}

fn inventory_with_capacity(
    context: Context<'_>,
    host_state: &HostState,
) -> CommandResult<Inventory> {
    let mut here = fleet::inventory_for_failover(context, host_state)?;
    here.capacity = Some(host_state.capacity(context.system, &here));
    Ok(here)
}

/// The planned domUs whose data may be old.
fn domus_on_old_data(selection: &OrphanSelection<'_>, plan: &RoomPlan) -> Vec<DomuName> {
    let wanted = domus_of(plan);
    let orphans = selection.orphans.to_start.iter();
    orphans
        .filter(|orphan| orphan.maybe_old_disk_state.is_some() && wanted.contains(&orphan.domu))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

/// The planned domUs, and those that wait for room. They get it if another one fails to start.
fn domus_of(plan: &RoomPlan) -> Vec<DomuName> {
    let planned = plan.starts.iter().map(|(domu, _)| domu);
    let without_room = plan.without_room.iter().map(|request| &request.domu);
    planned.chain(without_room).cloned().collect()
}

/// The survivors on which a start or a migration would wait for a dead host.
fn hosts_to_declare_on<'a>(selection: &OrphanSelection<'a>) -> Vec<&'a HostName> {
    let dead = &selection.declaration.hosts;
    let mut hosts = Vec::new();
    for inventory in selection.fleet.inventories() {
        let shares_a_disk = !overlooked::resources_mirrored_with(inventory, dead).is_empty();
        if shares_a_disk && !dead.is_empty() && selection.has_non_pacemaker_domus {
            hosts.push(&inventory.host);
        }
    }
    hosts.sort();
    hosts
}

/// Asks for the reason and the consent, if there is anything to do. Returns the job with that reason.
fn confirm(
    context: Context<'_>,
    job: &Job,
    plan: &RoomPlan,
    on_old_data: &[DomuName],
    to_declare: &[&HostName],
) -> CommandResult<Job> {
    let dead = join(&job.dead, ", ");
    let question = if plan.starts.is_empty() && to_declare.is_empty() {
        return Ok(job.clone());
    } else if plan.starts.is_empty() {
        msg!("Is {} dead, and shall domUs start without it? [y/N]", dead)
    } else if on_old_data.is_empty() {
        msg!("Is {} dead, and shall they be started? [y/N]", dead)
    } else {
        msg!(
            "Is {} dead, and shall they be started, even on old data? [y/N]",
            dead
        )
    };
    let job = job.with_reason(
        context,
        &msg!("How do you know that {} is off? (logged)", dead),
    )?;
    if !job.is_dry_run && !job.is_confirmed {
        context.confirm(&question)?;
    }
    Ok(job)
}

/// What has come of the starts.
struct Starts {
    /// For each domU that was tried.
    result: FailoverResult,
    /// What is left: the shares of hosts that take no commands, and the domUs without room.
    last_plan: RoomPlan,
}

/// Carries out the plan, and then new plans for what is still down, until no host is left to try.
fn start_planned(runner: &PartRunner<'_>, plan: RoomPlan) -> Starts {
    let (context, job) = (runner.context, runner.job);
    let wanted = domus_of(&plan);
    let mut starts = Starts {
        result: FailoverResult::default(),
        last_plan: plan,
    };
    let mut tried = Vec::new();
    let mut started_once = Vec::new();
    loop {
        let mut commanded = starts.last_plan.starts.clone();
        commanded.retain(|(_, host)| runner.can_command(host));
        if commanded.is_empty() || !starts.result.responders.is_empty() || context.should_stop() {
            return starts;
        }
        tried.extend(commanded);
        starts.result.merge(runner.start_shares(&starts.last_plan));
        if job.is_dry_run {
            return starts;
        }
        started_once.extend(starts.result.started_domus());

        let fleet = match look_again(
            context,
            runner.fleet,
            &[&job.dead[..], &job.silent].concat(),
        ) {
            Ok(fleet) => fleet,
            Err(failure) => {
                report::report_problem(context, failure.diagnostic.headline(), &mut starts.result);
                return starts;
            }
        };
        let mut domus = fleet.domus_named(&wanted);
        for domu in &domus {
            correct_by_sight(domu, &mut starts.result);
        }
        domus.retain(|domu| !started_once.contains(&domu.name));
        let limits = PlanLimits {
            consent: &job.consent,
            tried: &tried,
            commanded_from: commanding_host(job, &fleet),
        };
        starts.last_plan = fleet.plan_failover(&domus, &job.dead, limits);
    }
}

/// A domU may run although its part was cut off, and may be down although its part has succeeded.
fn correct_by_sight(domu: &Domu<'_>, result: &mut FailoverResult) {
    let name = &domu.name;
    if let Some(there) = domu
        .current_host()
        .filter(|it| it.running_domain().is_some())
    {
        result.started(name, there.host);
    } else if let Some(DomuOutcome::Started(host)) = result.domus.get(name).cloned() {
        let why = Failure::new(Exit::PartlyFailed, msg!("Not seen running: {}", name));
        result.tried_in_vain(name, &host, why);
    }
}

/// Asks the survivors again. The dead hosts are not waited for: each start probes them itself.
pub(super) fn look_again(
    context: Context<'_>,
    before: &Fleet,
    all_dead: &[HostName],
) -> CommandResult<Fleet> {
    let host_state =
        inspect_host(context).map_err(|error| failed(error.message_after_changes()))?;
    let here = inventory_with_capacity(context, &host_state)?;
    let dead_answers = before
        .others
        .iter()
        .filter(|other| has_host(all_dead, &other.host));
    let request = FleetRequest {
        earlier_failures: dead_answers.cloned().collect(),
        ..FleetRequest::about(&here, &[], WithoutKey::AskNobody)
    };
    Ok(fleet::ask(context.system, here, &request, all_dead))
}
