//! `xen-migrate rebalance`: migrates every domU to its home, from whichever host it is run on.
//!
//! The steps, of which a dry run only prints what they would do:
//!
//! 1. Ask all hosts, and run `recover` for the domUs that need it, such as after an interrupted
//!    migration or a failover ([`domus_to_recover`]).
//! 2. Wait for the resyncs of the domUs that are to migrate, and ask all hosts again.
//! 3. Select the *visitors*: the domUs that run away from their home, and may go there. Report
//!    those that are held back ([`select_visitors`]).
//! 4. *Repair* connected replicas that disagree, which those resyncs can leave behind. That is done
//!    by `recover` too ([`domus_to_repair`]).
//! 5. Migrate the visitors, first those that make room for others ([`order`]).
//!
//! The operator is asked at most once. The exit code combines those of all domUs, and of the hosts
//! that have not answered.

mod order;
mod recoveries;
mod visitors;

use crate::cli::xen_migrate::RebalanceArgs;
use crate::core::fleet::model::{Domu, Fleet, is_resyncing};
use crate::core::report::exit::{CommandResult, Exit, combined_exit};
use crate::core::report::names::{DomuName, HostName};
use crate::fleet;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::migration::batch::forecast::{self, Visitor};
use crate::migration::recover::missed_marks;
use crate::migration::remote::run_on;
use crate::migration::replicas::LONGEST_RESYNC;
use crate::migration::{recover, reverse, session, verbosity};
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::{Console, To};
use recoveries::{RecoveryTask, domus_to_recover, domus_to_repair, running_recovery};
use std::time::Duration;
use visitors::{away_from_home, select_visitors};

/// How often the hosts are searched for what needs `recover`.
const MAX_RECOVERY_ROUNDS: usize = 4;

pub(crate) fn run(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    verbosity::run_with(context, args.verbosity, &|context| rebalance(context, args))
}

fn rebalance(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    let fleet = ask_after_running_recoveries(context, args)?;
    fleet::check_except_option(&fleet, &args.except)?;
    let is_away = |domu: &DomuName| away_from_home(&fleet.domu(domu)).is_some();
    fleet::warn_of_needless_exceptions(context, &args.except, is_away);
    // All hosts have just been asked, so tell those that have missed a `stop` or `start`.
    let has_sent_marks = !args.dry_run && missed_marks::resend_missed_in_fleet(context, &fleet);
    match rebalance_fleet(context, fleet, args)? {
        // That code would promise that nothing has changed.
        Exit::Refused if has_sent_marks => Ok(Exit::PartlyFailed),
        exit => Ok(exit),
    }
}

/// A home that has just booted resyncs marked blocks by itself. That holds the domU's lock, and
/// answers from the middle of it contradict each other.
fn ask_after_running_recoveries(
    context: Context<'_>,
    args: &RebalanceArgs,
) -> CommandResult<Fleet> {
    let poll = context.poll(LONGEST_RESYNC, Duration::from_secs(2));
    let mut has_announced_wait = false;
    loop {
        let fleet = fleet::ask_all(context, &[])?;
        let holder = running_recovery(context.system, &fleet, args);
        let Some(holder) = holder.filter(|_| !args.dry_run) else {
            return Ok(fleet);
        };
        if !has_announced_wait {
            has_announced_wait = true;
            context.warn(msg!("Waiting for {} ...", holder.purpose));
        }
        if !poll.pause() {
            return Ok(fleet);
        }
    }
}

fn rebalance_fleet(context: Context<'_>, mut fleet: Fleet, args: &RebalanceArgs) -> CommandResult {
    // `recover` would fail for each of these, and ask for the same choice.
    let split = recover::choice::explain_together(context, &fleet, &args.except);
    let mut to_recover = domus_to_recover(context, &fleet, args);
    to_recover.retain(|task| !split.contains(&task.domu));
    let mut recovered = Vec::from_iter(split.into_iter().map(|domu| (domu, Exit::Failed)));
    announce_recoveries(context, &to_recover);
    let recovers_first = !args.dry_run && !to_recover.is_empty();
    if recovers_first {
        // The one question comes before the first recovery, so it covers the migrations too.
        if !args.yes {
            context.confirm(&msg!("Recover, and migrate every domU to its home? [y/N]"))?;
        }
        match recover_in_rounds(context, &fleet.here.host, args, to_recover, &mut recovered)? {
            Some(afterwards) => fleet = afterwards,
            None => return Ok(Exit::Failed),
        }
    } else if !args.dry_run && fleet.domus().iter().any(|domu| has_resync(domu, args)) {
        fleet = wait_for_resyncs(context, args)?;
    }
    let is_confirmed = args.yes || recovers_first;
    let exit = repair_and_migrate(context, &fleet, args, is_confirmed, &recovered)?;
    Ok(if args.dry_run {
        exit
    } else {
        counting_recoveries(exit, &recovered)
    })
}

fn announce_recoveries(context: Context<'_>, tasks: &[RecoveryTask]) {
    for RecoveryTask { domu, host } in tasks {
        context.out(msg!("{}: to be recovered first, on {}", domu, host));
    }
}

/// Runs the recoveries of step 1, adds them to `recovered`, and returns the fleet as it is after
/// step 2. `None`: the command was cancelled.
fn recover_in_rounds(
    context: Context<'_>,
    us: &HostName,
    args: &RebalanceArgs,
    mut to_recover: Vec<RecoveryTask>,
    recovered: &mut Vec<(DomuName, Exit)>,
) -> CommandResult<Option<Fleet>> {
    let mut rounds = 0;
    loop {
        let earlier_count = recovered.len();
        for RecoveryTask { domu, host } in to_recover {
            if context.should_stop() {
                return Ok(None);
            }
            let exit = exit_for(context, &domu, recover::on_host(context, us, &domu, &host));
            recovered.push((domu, exit));
        }
        let fleet = wait_for_resyncs(context, args)?;

        // A recovery on one host can be what that on another was waiting for.
        rounds += 1;
        to_recover = domus_to_recover(context, &fleet, args);
        to_recover
            .retain(|task| recovered[earlier_count..].contains(&(task.domu.clone(), Exit::Done)));
        if to_recover.is_empty() || rounds == MAX_RECOVERY_ROUNDS {
            return Ok(Some(fleet));
        }
    }
}

/// The exit code of the whole command. That of the migrations may promise that nothing was changed.
fn counting_recoveries(exit: Exit, recovered: &[(DomuName, Exit)]) -> Exit {
    let has_ended_with = |wanted: &[Exit]| recovered.iter().any(|(_, exit)| wanted.contains(exit));
    match exit {
        Exit::Done | Exit::Failed | Exit::Undecided | Exit::PartlyFailed => exit,
        _ if has_ended_with(&[Exit::Done, Exit::PartlyFailed]) => Exit::PartlyFailed,
        _ if has_ended_with(&[Exit::Failed]) => Exit::Failed,
        _ => exit,
    }
}

/// The exit code of a command for one domU. A failure is printed with the domU's name.
fn exit_for(context: Context<'_>, domu: &DomuName, result: CommandResult) -> Exit {
    result.unwrap_or_else(|failure| {
        context.err(msg!("{}: {}", domu, failure.text()));
        failure.exit
    })
}

/// Step 2: waits until no domU [`has_resync`], or that takes too long. Returns the fleet as it is
/// then.
fn wait_for_resyncs(context: Context<'_>, args: &RebalanceArgs) -> CommandResult<Fleet> {
    let poll = context.poll(LONGEST_RESYNC, Duration::from_secs(5));
    let mut has_announced_wait = false;
    loop {
        let fleet = fleet::ask_all(context, &[])?;
        let mut resyncing = fleet.domus();
        resyncing.retain(|domu| has_resync(domu, args));
        if resyncing.is_empty() || poll.is_over() {
            return Ok(fleet);
        }
        if !has_announced_wait {
            has_announced_wait = true;
            let minutes = LONGEST_RESYNC.as_secs() / 60;
            context.warn(msg!("Waiting up to {} min for the resync ...", minutes));
        }
        let mut is_in_vain = false;
        for domu in &resyncing {
            let replicas = domu.disks().map(|disk| disk.replica);
            is_in_vain |= stuck::end(context, &fleet.here.host, &domu.name, replicas).is_any_left;
        }
        if is_in_vain || !poll.pause() {
            return Ok(fleet);
        }
    }
}

/// Whether the domU is away from its home, is not in `--except`, and has a disk that is resyncing.
fn has_resync(domu: &Domu<'_>, args: &RebalanceArgs) -> bool {
    let mut disks = domu.hosts.iter().flat_map(|on| &on.disks);
    away_from_home(domu).is_some()
        && !args.except.contains(&domu.name)
        && disks.any(|disk| is_resyncing(disk.replica))
}

/// Steps 3 to 5. `recovered` has the domUs for which `recover` has run in step 1, each with the
/// exit code of that run.
fn repair_and_migrate(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
    is_confirmed: bool,
    recovered: &[(DomuName, Exit)],
) -> CommandResult {
    let us = &fleet.here.host;
    let managed_domus = ExternallyManagedDomus::read(context.system);
    let mut exits = Vec::new();
    for (host, no_answer) in fleet.unanswered_hosts() {
        let text = msg!("{}: {}", host, no_answer.describe());
        context.print_with_advice(To::Err, &text, no_answer.advice.as_slice());
        exits.push(Exit::Unreachable);
    }
    let (visitors, held_back) = select_visitors(context, fleet, args, &managed_domus, recovered);
    let visitors = order::making_room_first(fleet, visitors);
    exits.extend(&held_back);
    let repairs = domus_to_repair(fleet, args, &managed_domus);
    announce_recoveries(context, &repairs);
    print_mismatches(context, fleet, &repairs);

    if visitors.is_empty() && repairs.is_empty() {
        if held_back.is_empty() {
            context.out(msg!("Nothing to migrate."));
        }
        return Ok(combined_exit(&exits));
    }
    if args.dry_run {
        exits.extend(forecast::check_migrations_home(context, us, &visitors));
        context.out(msg!("No changes made (dry run)."));
        return Ok(combined_exit(&exits));
    }
    if !is_confirmed {
        let question = if repairs.is_empty() {
            msg!("Migrate them? [y/N]")
        } else {
            msg!("Recover, and migrate every domU to its home? [y/N]")
        };
        context.confirm(&question)?;
    }

    exits.extend(run_repairs(context, us, &repairs));
    exits.extend(bring_home(context, us, &visitors));
    // Marks between two standbys have a direction once the domU runs on one of them.
    let has_marks_left = |domu: &DomuName| {
        !fleet.domu(domu).mismatches().is_empty() && repairs.iter().all(|it| it.domu != *domu)
    };
    let mut marked = Vec::from_iter(visitors.into_iter().map(|it| it.domu));
    marked.retain(has_marks_left);
    if !marked.is_empty() && !context.should_stop() {
        let mut repairs = domus_to_repair(&fleet::ask_all(context, &marked)?, args, &managed_domus);
        repairs.retain(|task| marked.contains(&task.domu));
        exits.extend(run_repairs(context, us, &repairs));
    }
    Ok(combined_exit(&exits))
}

/// Names the replicas of running domUs that disagree, and that are not among the `repairs`.
fn print_mismatches(context: Context<'_>, fleet: &Fleet, repairs: &[RecoveryTask]) {
    for domu in fleet.domus() {
        if domu.current_host().is_some() && repairs.iter().all(|task| task.domu != domu.name) {
            for found in domu.mismatch_problems() {
                session::print_note(context, &domu.name, &found.note(&fleet.here.host));
            }
        }
    }
}

fn run_repairs(context: Context<'_>, us: &HostName, repairs: &[RecoveryTask]) -> Vec<Exit> {
    let tasks = repairs.iter().map(|task| (&task.domu, &task.host));
    run_each(context, tasks, |domu, host| {
        recover::on_host(context, us, domu, host)
    })
}

/// Migrates each visitor to its home. A home that is another host runs `xen-migrate reverse`.
fn bring_home(context: Context<'_>, us: &HostName, visitors: &[Visitor]) -> Vec<Exit> {
    let tasks = visitors
        .iter()
        .map(|visitor| (&visitor.domu, &visitor.home));
    run_each(context, tasks, |domu, home| {
        if home == us {
            return reverse::without_options(context, domu);
        }
        let peer = RemoteHost::new(context.system, us, home);
        run_on(context, |console: &dyn Console| peer.reverse(console, domu))
    })
}

/// Runs a command for one domU after the other, and returns their exit codes. If it is cancelled,
/// those that are left count as one failure.
fn run_each<'a>(
    context: Context<'_>,
    tasks: impl Iterator<Item = (&'a DomuName, &'a HostName)>,
    command: impl Fn(&DomuName, &HostName) -> CommandResult,
) -> Vec<Exit> {
    let mut exits = Vec::new();
    for (domu, host) in tasks {
        if context.should_stop() {
            exits.push(Exit::Failed);
            break;
        }
        exits.push(exit_for(context, domu, command(domu, host)));
    }
    exits
}
