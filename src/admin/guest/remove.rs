//! `xen-migrate remove`: takes a guest off all hosts. [`removal`] makes the plan.
//!
//! 1. The plan is printed, and the operator is asked.
//! 2. The guest is stopped as by `xen-migrate stop`, so that no boot starts it.
//! 3. The plan is made again, and must still name the same disks.
//! 4. A job is saved for each disk, so that a second run knows which hosts have had it.
//! 5. The snapshots are deleted, and the disks are taken out of DRBD. Their LVM volumes stay under
//!    other names, unless `--delete-volumes` is given.
//! 6. The configs and the entries go. They come after the disks, because the config tells which
//!    disks are the guest's.
//! 7. All hosts that answer forget the guest.
//! 8. The jobs end. If a host of the guest is dead, they stay instead, and the operator is told to
//!    repeat the command when that host is back.

use super::tasks::{do_tasks, print_tasks};
use crate::admin::disk::{dry_run, take_out};
use crate::admin::engine::command::{HostSearch, is_agreed};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::failure::unchanged;
use crate::admin::engine::guest_orders::unfinished;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminOrder, GuestOrder};
use crate::admin::guest::decide::new_guest::jobs_for;
use crate::admin::guest::decide::removal::{self, GuestRemoval, snapshots_of};
use crate::admin::snapshot;
use crate::cli::guests::RemoveArgs;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;

pub(crate) fn run(context: Context<'_>, args: &RemoveArgs) -> CommandResult {
    let domu = &args.domu;
    let option = if args.delete_volumes {
        " --delete-volumes"
    } else {
        ""
    };
    let command = format!("{}{option}", OwnCommand::Remove(domu));
    HostSearch::for_domus(args.how.program.as_ref()).run(context, &command, |hosts| {
        let plan = checked_plan(hosts, args).map_err(unchanged)?;
        print_plan(hosts, args, &plan);
        if !is_agreed(context, args.how.consent, true)? {
            return Ok(Exit::Done);
        }
        let history = HistoryRecorder::begin(context, Operation::Remove, domu);
        let removed =
            carry_out(hosts, args, &plan).map_err(|failure| unfinished(&failure, domu, &command));
        history.end_with(removed)?;
        for host in &plan.dead_hosts {
            let again = Advice::Fix(command.clone()).once_host_is_up(host);
            context.out(again.on(host).to_message());
        }
        Ok(Exit::Done)
    })
}

/// Makes the plan, and has each host check its steps in a dry run, which changes nothing.
fn checked_plan(hosts: &AdminHosts<'_>, args: &RemoveArgs) -> CommandResult<GuestRemoval> {
    let domu = &args.domu;
    let survey = &hosts.survey;
    let mut guest = SurveyedGuest::of(domu, survey);
    // `to_change` refuses a guest of which no host has a config or any other record. But an
    // unfinished `create` has no records yet, and an unfinished `remove` may have none left. So
    // that check is skipped if only jobs or snapshots of the guest exist.
    let has_traces = !jobs_for(domu, survey).is_empty()
        || !removal::removal_jobs(domu, survey).is_empty()
        || !snapshots_of(domu, &[], survey).is_empty();
    if !guest.hosts.is_empty() || !has_traces {
        guest = SurveyedGuest::to_change(domu, survey)?;
    }
    let run = hosts.random_id();
    let plan = removal::plan(&guest, args.delete_volumes, run)?;
    for disk in &plan.disks {
        dry_run::rehearse_removal(hosts, disk)?;
    }
    Ok(plan)
}

fn print_plan(hosts: &AdminHosts<'_>, args: &RemoveArgs, plan: &GuestRemoval) {
    let context = hosts.context;
    let domu = &args.domu;
    context.out(msg!("Remove {}:", domu));
    if let Some(runner) = SurveyedGuest::of(domu, &hosts.survey).runner() {
        context.out(msg!("  {}: stop {}", runner, domu));
    }
    for snapshot in snapshots_of(domu, &plan.jobs, &hosts.survey) {
        context.out(msg!(
            "  delete the snapshot {} of {}",
            snapshot.saved.label,
            snapshot.domu
        ));
    }
    for disk in &plan.disks {
        context.out(msg!(
            "  take {} out of DRBD and drbd.conf",
            disk.job.resource
        ));
        take_out::print_steps(hosts, disk);
    }
    print_tasks(hosts, &plan.tasks);
    for why in &plan.kept {
        context.out(msg!("  {}", why));
    }
    if args.delete_volumes && !plan.disks.is_empty() {
        context.out(msg!("All data on these volumes is lost."));
    }
}

fn carry_out(
    hosts: &mut AdminHosts<'_>,
    args: &RemoveArgs,
    agreed: &GuestRemoval,
) -> CommandResult {
    let domu = &args.domu;
    crate::admin::engine::guest_orders::keep_off(hosts, domu)?;
    // The operator may have taken long to agree, so another domU may use the disks by now.
    let all_hosts = Vec::from_iter(hosts.survey.hosts.iter().map(|it| it.host.clone()));
    hosts.refresh(&all_hosts, true)?;
    let plan = checked_plan(hosts, args)?;
    if SurveyedGuest::of(domu, &hosts.survey).runner().is_some()
        || plan.resources() != agreed.resources()
    {
        return Err(failed(msg!(
            "{} has changed since the plan was made.",
            domu
        )));
    }
    if !plan.jobs.is_empty() {
        let savers = SurveyedGuest::of(domu, &hosts.survey).hosts.into_iter();
        let orders = savers.map(|it| (it.name.clone(), AdminOrder::Save(plan.jobs.clone())));
        hosts.order_all(&Vec::from_iter(orders)).map_err(failed)?;
    }
    let found = snapshots_of(domu, &plan.jobs, &hosts.survey);
    snapshot::delete::delete_found(hosts, &found).map_err(failed)?;
    take_out::take_out(hosts, &plan.disks)?;
    do_tasks(hosts, domu, &plan.tasks)?;

    forget(hosts, domu, &plan).map_err(failed)?;
    hosts.context.out(msg!("{} is removed.", domu));
    take_out::print_left_volumes(hosts, &plan.disks);
    Ok(Exit::Done)
}

/// Has the hosts erase their records of the guest, tell their standbys that it is removed, and end
/// the jobs, in that order. All hosts erase their records, because even those without the guest's
/// disks remember where it has run.
fn forget(hosts: &AdminHosts<'_>, domu: &DomuName, plan: &GuestRemoval) -> Result<(), Message> {
    let jobs = [
        plan.jobs.clone(),
        removal::removal_jobs(domu, &hosts.survey),
    ]
    .concat();
    let mut records = Vec::new();
    let mut lists = Vec::new();
    let mut ends = Vec::new();
    for host in &hosts.survey.hosts {
        let Some(domus) = &host.domus else {
            continue;
        };
        let forget = GuestOrder::Forget {
            domu: domu.clone(),
            has_dead_hosts: !plan.dead_hosts.is_empty(),
        };
        records.push((host.host.clone(), AdminOrder::Guest(forget)));
        if domus.get(domu).is_some_and(|it| it.is_in_own_list) {
            lists.push((host.host.clone(), AdminOrder::SendLists));
        }
        // The jobs stay until a dead host has given up its disks too, because nothing else names
        // those disks any more.
        if plan.dead_hosts.is_empty() {
            ends.push((host.host.clone(), AdminOrder::Forget(jobs.clone())));
        }
    }
    for orders in [records, lists, ends] {
        hosts.order_all(&orders)?;
    }
    Ok(())
}
