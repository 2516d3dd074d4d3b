//! `xen-migrate remove`.

use super::serve::GuestOrder;
use super::template::label_for;
use super::{check_takes_part, do_tasks, print_tasks, unfinished};
use crate::cli::guests::RemoveArgs;
use crate::core::disk::guests::Guest;
use crate::core::disk::guests::new_guest::jobs_for;
use crate::core::disk::guests::removal::{self, GuestRemoval};
use crate::core::disk::snapshots::all;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::ToMessage;
use crate::core::report::names::DomuName;
use crate::core::stored::guest_snapshot::GuestSnapshot;
use crate::core::stored::history::Operation;
use crate::disk::hosts::DiskHosts;
use crate::disk::serve::DiskOrder;
use crate::disk::{HostSearch, dry_run, is_agreed, snapshots, take_out, unchanged};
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
            carry_out(hosts, args).map_err(|failure| unfinished(&failure, domu, &command));
        history.end_with(removed)?;
        for host in &plan.dead_hosts {
            context.out(
                Advice::If(msg!("{} is up again", host), command.clone())
                    .on(host)
                    .to_message(),
            );
        }
        Ok(Exit::Done)
    })
}

/// Its own, and the one from which an unfinished `create` has been copying it.
fn snapshots_of(hosts: &DiskHosts<'_>, domu: &DomuName) -> Vec<GuestSnapshot> {
    let saved = all(&hosts.survey).into_iter().map(|it| it.saved);
    saved
        .filter(|it| it.domu == *domu || it.label == label_for(domu))
        .cloned()
        .collect()
}

fn checked_plan(hosts: &DiskHosts<'_>, args: &RemoveArgs) -> CommandResult<GuestRemoval> {
    let (domu, survey) = (&args.domu, &hosts.survey);
    let mut guest = Guest::of(domu, survey);
    // An unfinished `create` has no records yet.
    if !guest.hosts.is_empty()
        || (jobs_for(domu, survey).is_empty() && snapshots_of(hosts, domu).is_empty())
    {
        guest = Guest::to_change(domu, survey)?;
    }
    for host in &guest.hosts {
        check_takes_part(hosts, host.name)?;
    }
    let run = hosts.context.system.random_below(1 << 32) as u32;
    let plan = removal::plan(&guest, args.delete_volumes, run)?;
    for disk in &plan.disks {
        dry_run::rehearse_removal(hosts, disk)?;
    }
    Ok(plan)
}

fn print_plan(hosts: &DiskHosts<'_>, args: &RemoveArgs, plan: &GuestRemoval) {
    let (context, domu) = (hosts.context, &args.domu);
    context.out(msg!("Remove {}:", domu));
    if let Some(runner) = Guest::of(domu, &hosts.survey).runner() {
        context.out(msg!("  {}: stop {}", runner, domu));
    }
    for snapshot in snapshots_of(hosts, domu) {
        context.out(msg!(
            "  delete the snapshot {} of {}",
            snapshot.label,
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

fn carry_out(hosts: &mut DiskHosts<'_>, args: &RemoveArgs) -> CommandResult {
    let (context, domu) = (hosts.context, &args.domu);
    let agreed = Vec::from_iter(Guest::of(domu, &hosts.survey).disks().into_iter().cloned());
    keep_off(hosts, domu)?;
    let all_hosts = Vec::from_iter(hosts.survey.hosts.iter().map(|it| it.host.clone()));
    // The question may have been open for long, so another guest may have one of the disks by now.
    hosts.refresh(&all_hosts, true)?;
    let guest = Guest::of(domu, &hosts.survey);
    if guest.runner().is_some() || guest.disks().iter().any(|it| !agreed.contains(it)) {
        return Err(failed(msg!(
            "{} has changed since the plan was made.",
            domu
        )));
    }
    let plan = checked_plan(hosts, args)?;
    snapshots::delete_by_ids(
        hosts,
        &Vec::from_iter(snapshots_of(hosts, domu).iter().map(|it| it.id)),
    )
    .map_err(failed)?;
    take_out::take_out(hosts, &plan.disks)?;
    do_tasks(hosts, domu, &plan.tasks)?;

    // Hosts without its disks remember where it has run.
    let forget = |host| {
        let (domu, has_dead_hosts) = (domu.clone(), !plan.dead_hosts.is_empty());
        (
            host,
            DiskOrder::Guest(GuestOrder::Forget {
                domu,
                has_dead_hosts,
            }),
        )
    };
    let mut forgetting = Vec::from_iter(
        hosts
            .survey
            .hosts
            .iter()
            .filter(|it| it.domus.is_some())
            .map(|it| it.host.clone()),
    );
    forgetting.retain(|host| check_takes_part(hosts, host).is_ok());
    hosts
        .order_all(&Vec::from_iter(forgetting.into_iter().map(forget)))
        .map_err(failed)?;
    context.out(msg!("{} is removed.", domu));
    take_out::print_left_volumes(hosts, &plan.disks);
    Ok(Exit::Done)
}

/// The mark of a `stop` also keeps a guest from starting at a boot, while its disks are taken away.
fn keep_off(hosts: &DiskHosts<'_>, domu: &DomuName) -> CommandResult<()> {
    let guest = Guest::of(domu, &hosts.survey);
    let unmarked = guest
        .keeper()
        .filter(|(host, _)| !host.records.mark.as_ref().is_some_and(|it| it.off));
    let unmarked = unmarked.filter(|_| !guest.disks().is_empty());
    match guest.runner().or(unmarked.map(|(host, _)| host.name)) {
        Some(host) => super::stop(hosts, host, domu),
        None => Ok(()),
    }
}
