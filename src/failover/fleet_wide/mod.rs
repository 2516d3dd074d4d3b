//! `failover ALL --host HOST --fleet`: the failover of a dead host on all survivors.
//!
//! 1. Ask all hosts, have each probe the dead ones, and make one plan. Ask one question.
//! 2. The survivors start their shares side by side ([`parts`]).
//! 3. Look again. A domU that has not started is tried on its next host.
//! 4. Each survivor saves that the hosts are dead.
//! 5. Report what the last look has shown.
//!
//! This host keeps nothing about the failover, and its plan permits nothing: each start passes the
//! gate and the probes of its own host. So the command can be repeated on any host at any time.

mod output;
mod parts;

pub(super) use parts::run_part;

use std::collections::BTreeSet;

use parts::PartRunner;

use super::whole_host::{self, ask, select, start};
use super::{overlooked, report};

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::fleet::{DomuOnHost, Fleet, PlanLimits, RoomPlan};
use crate::core::inventory::Inventory;
use crate::core::names::{DomuName, HostName, has_host, join};
use crate::failover::whole_host::select::OrphanSelection;
use crate::fleet;
use crate::fleet::{FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::msg;

/// Runs the command. It succeeds only if every domU that may have been running is seen to run.
pub(super) fn run(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    let all_dead = whole_host::named_dead_hosts(args, dead);
    let here = inventory_with_capacity(context, &whole_host::inspect_with_copies(context)?)?;
    let fleet = ask::ask_fleet_with_inventory(context, here, &all_dead)?;
    let selection = select::select_orphans(context, args, &fleet, &all_dead)?;
    let has_overlooked = report::print_findings(context, args, &selection);

    let wanted: Vec<DomuName> = selection.orphans.names_except_off().cloned().collect();
    let limits = PlanLimits {
        accepts_old_data: start::accepts_old_data(context, args),
        tried: &[],
    };
    let plan = fleet.plan_failover(&fleet.domus_named(&wanted), &all_dead, limits);
    let on_old_data = domus_on_uncertain_data(&selection, &plan);
    let to_declare = hosts_to_declare_on(&selection);
    output::print_plan(
        context,
        args,
        dead,
        &selection,
        &plan,
        &on_old_data,
        has_overlooked,
    );
    confirm(context, args, &all_dead, &plan, &to_declare)?;

    // The workers ask no question, so they get the operator's consent as an option.
    let worker_args = &FailoverArgs {
        accept_old_data: !on_old_data.is_empty(),
        ..args.clone()
    };
    let runner = PartRunner {
        context,
        args: worker_args,
        dead,
        fleet: &fleet,
    };
    let starts = start_planned(&runner, &all_dead, plan.clone());

    let commanded = to_declare
        .iter()
        .copied()
        .filter(|host| runner.can_command(host));
    let is_declared = args.dry_run || runner.declare_on(commanded.collect());

    output::print_parts_left_to_operator(&runner, &selection, &starts.last_plan, &to_declare);
    output::print_not_started(context, args, dead, &selection, &starts, &on_old_data);
    if !is_declared {
        output::print_not_declared(context, args, dead);
    }
    let mut down: BTreeSet<&DomuName> = selection.orphans.down_domus().collect();
    down.extend(&selection.without_config);
    down.extend(plan.starts.iter().map(|(domu, _)| domu));
    down.extend(&starts.running);
    let (started, down_count) = (&starts.running, down.len());
    if args.dry_run {
        context.out(msg!("No changes made (dry run)."));
    } else if down_count > 0 {
        report::print_summary(context, &all_dead, started.len(), down_count);
    }

    let has_doubtful = !selection.orphans.stopped_at_home.is_empty()
        || !selection.orphans.maybe_running_elsewhere.is_empty()
        || !selection.pacemaker_orphans.has_no_wanted_domu();
    let is_complete =
        started.len() == down_count && is_declared && !has_overlooked && !has_doubtful;
    Ok(if is_complete {
        Exit::Done
    } else {
        Exit::PartlyFailed
    })
}

fn inventory_with_capacity(
    context: Context<'_>,
    host_state: &HostState,
) -> CommandResult<Inventory> {
    let mut here = ask::inventory_for_failover(context, host_state)?;
    here.capacity = Some(host_state.capacity(context.system, &here));
    Ok(here)
}

/// The planned domUs of which DRBD cannot tell whether their data is the newest.
fn domus_on_uncertain_data(selection: &OrphanSelection<'_>, plan: &RoomPlan) -> Vec<DomuName> {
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

/// Asks the one question, if there is anything to do.
fn confirm(
    context: Context<'_>,
    args: &FailoverArgs,
    all_dead: &[HostName],
    plan: &RoomPlan,
    to_declare: &[&HostName],
) -> CommandResult<()> {
    let dead = join(all_dead, ", ");
    if args.dry_run || args.yes {
        Ok(())
    } else if !plan.starts.is_empty() {
        context.confirm(&msg!("Is {} dead, and shall they be started? [y/N]", dead))
    } else if !to_declare.is_empty() {
        context.confirm(&msg!(
            "Is {} dead, and shall domUs start without it? [y/N]",
            dead
        ))
    } else {
        Ok(())
    }
}

/// What has come of the starts.
struct Starts {
    /// The domUs that are seen to run, or in a dry run those that would.
    running: Vec<DomuName>,
    tried: Vec<(DomuName, HostName)>,
    /// What is left: the shares of hosts that take no commands, and the domUs without room.
    last_plan: RoomPlan,
}

/// Carries out the plan, and then new plans for what is still down, until no host is left to try.
fn start_planned(runner: &PartRunner<'_>, all_dead: &[HostName], plan: RoomPlan) -> Starts {
    let context = runner.context;
    let wanted = domus_of(&plan);
    let mut starts = Starts {
        running: Vec::new(),
        tried: Vec::new(),
        last_plan: plan,
    };
    loop {
        let exits = runner.start_shares(&starts.last_plan);
        let planned = starts.last_plan.starts.iter();
        let commanded = planned.filter(|(_, host)| runner.can_command(host));
        if runner.args.dry_run {
            if exits.iter().all(|exit| *exit == Exit::Done) {
                starts.running = commanded.map(|(domu, _)| domu.clone()).collect();
            }
            return starts;
        }
        starts.tried.extend(commanded.cloned());
        if exits.is_empty() {
            return starts;
        }

        let fleet = match look_again(context, runner.fleet, all_dead) {
            Ok(fleet) => fleet,
            Err(failure) => {
                context.err(failure.diagnostic.headline());
                return starts;
            }
        };
        let domus = fleet.domus_named(&wanted);
        starts.running.clear();
        for domu in &domus {
            if domu
                .current_host()
                .and_then(DomuOnHost::running_domain)
                .is_some()
            {
                starts.running.push(domu.name.clone());
            }
        }
        let limits = PlanLimits {
            accepts_old_data: runner.args.accept_old_data,
            tried: &starts.tried,
        };
        starts.last_plan = fleet.plan_failover(&domus, all_dead, limits);
    }
}

/// Asks the survivors again. The dead hosts are not waited for: each start probes them itself.
fn look_again(context: Context<'_>, before: &Fleet, all_dead: &[HostName]) -> CommandResult<Fleet> {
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
