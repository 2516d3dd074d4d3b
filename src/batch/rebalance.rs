//! `xen-migrate rebalance`: migrates every domU to its home, from whichever host it is run on.
//! What needs `recover` is recovered first, unless that would connect a disconnected standby. The
//! operator may keep that one as a backup, which `recover` would overwrite.
//!
//! The steps, of which a dry run only prints what they would do:
//!
//! 1. Ask all hosts, and run `recover` for the domUs that need it ([`domus_to_recover`]).
//! 2. Wait for the resyncs of the domUs that are to migrate, and ask all hosts again.
//! 3. Select the *visitors*: the domUs that run away from their home, and may go there. Report
//!    those that cannot ([`select_visitors`]).
//! 4. Repair connected replicas that disagree ([`repairable_domus`]), and migrate the visitors.
//!
//! The operator is asked at most once. The exit code combines those of all domUs and silent hosts.

use crate::batch::forecast::{self, Visitor};
use crate::cli::xen_migrate::RebalanceArgs;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::drbd::mismatch::ReplicaMismatch;
use crate::core::exit::{CommandResult, Exit};
use crate::core::fleet::{AnswerStatus, Domu, DomuOnHost, Fleet, Location, Problem, is_resyncing};
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::MigrationState;
use crate::fleet::{self, KnownNames};
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::lifecycle::marks;
use crate::migration::remote::run_on;
use crate::migration::replicas::LONGEST_RESYNC;
use crate::migration::reverse;
use crate::migration::{recover, session, verbosity};
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::{Console, SleepEnd, To};
use std::time::Duration;

/// Whether the operator still has to be asked before anything is changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RebalanceConsent {
    Given,
    ToBeAsked,
}

pub(crate) fn run(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    verbosity::run_with(context, args.verbosity, &|context| rebalance(context, args))
}

fn rebalance(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    let fleet = fleet::ask_all(context, &[])?;
    let us = &fleet.here.host;
    fleet::check_except_option(context, &args.except, KnownNames::InFleet(&fleet), |domu| {
        away_from_home(&fleet.domu(domu)).is_some()
    })?;
    if !args.dry_run {
        // All hosts have just been asked, so tell those that have missed a `stop` or `start`.
        marks::resend_missed_in_fleet(context, &fleet);
    }
    let to_recover = domus_to_recover(context, &fleet, args);
    for (domu, host) in &to_recover {
        context.out(msg!("{}: to be recovered first, on {}", domu, host));
    }
    let consent = if args.yes {
        RebalanceConsent::Given
    } else {
        RebalanceConsent::ToBeAsked
    };
    if args.dry_run {
        return repair_and_migrate(context, &fleet, args, consent, &[]);
    }
    if !to_recover.is_empty() {
        return recover_and_migrate(context, us, args, to_recover);
    }
    if has_resync(&fleet, args) {
        let fleet = wait_for_resyncs(context, args)?;
        return repair_and_migrate(context, &fleet, args, consent, &[]);
    }
    repair_and_migrate(context, &fleet, args, consent, &[])
}

/// Recovers each domU on the given host, and goes on with the other steps. The one question comes
/// before the first recovery, so it covers the migrations too.
fn recover_and_migrate(
    context: Context<'_>,
    us: &HostName,
    args: &RebalanceArgs,
    to_recover: Vec<(DomuName, HostName)>,
) -> CommandResult {
    if !args.yes {
        context.confirm(&msg!("Recover, and migrate every domU to its home? [y/N]"))?;
    }
    let mut recovered = Vec::new();
    for (domu, host) in to_recover {
        if context.should_stop() {
            return Ok(Exit::Failed);
        }
        let exit = recover_on(context, us, &domu, &host);
        recovered.push((domu, exit));
    }
    let fleet = wait_for_resyncs(context, args)?;
    repair_and_migrate(context, &fleet, args, RebalanceConsent::Given, &recovered)
}

/// Runs `recover` for the domU on `host`, and prints its failure, if any.
fn recover_on(context: Context<'_>, us: &HostName, domu: &DomuName, host: &HostName) -> Exit {
    recover::on_host(context, us, domu, host).unwrap_or_else(|failure| {
        context.err(msg!("{}: {}", domu, failure.text()));
        failure.exit
    })
}

/// Whether the domU is named in `--except`, or Pacemaker or libvirt may be managing it.
fn is_left_alone(
    domu: &Domu<'_>,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
) -> bool {
    args.except.contains(&domu.name) || managed_domus.contains(&domu.name)
}

/// The domUs whose replicas `recover` can make agree, each with the host to run it on. DRBD leaves
/// such replicas when the resyncs after the return of a host end.
fn repairable_domus(
    fleet: &Fleet,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
) -> Vec<(DomuName, HostName)> {
    let mut repairs = Vec::new();
    for domu in fleet.domus() {
        let Some(mismatch) = domu
            .mismatches()
            .into_iter()
            .find(ReplicaMismatch::is_repairable)
        else {
            continue;
        };
        let has_obstacle = domu
            .problems()
            .iter()
            .any(|found| needs_a_person(&found.problem) || found.problem.needs_recover());
        if !has_obstacle && !is_left_alone(&domu, args, managed_domus) {
            repairs.push((domu.name.clone(), domu.host_to_repair_on(&mismatch).clone()));
        }
    }
    repairs
}

/// Names the replicas of running domUs that disagree, and that are not among the `repairs`.
fn print_mismatches(context: Context<'_>, fleet: &Fleet, repairs: &[(DomuName, HostName)]) {
    for domu in fleet.domus() {
        if domu.current_host().is_some() && repairs.iter().all(|(name, _)| *name != domu.name) {
            for found in domu.mismatch_problems() {
                session::print_note(context, &domu.name, &found.note(&fleet.here.host));
            }
        }
    }
}

/// The domUs for which `status` advises `recover`, each with the host to run it on.
fn domus_to_recover(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
) -> Vec<(DomuName, HostName)> {
    let managed_domus = ExternallyManagedDomus::read(context.system);
    let mut to_recover = Vec::new();
    let mut split_resources = Vec::new();
    for domu in fleet.domus() {
        let problems = domu.problems();
        if is_left_alone(&domu, args, &managed_domus) {
            continue;
        }
        // `recover` would overwrite a standby that may be a backup.
        if domu.disconnected_standby().is_some() {
            continue;
        }
        if problems
            .iter()
            .any(|found| needs_a_person(&found.problem) || may_run_twice(&found.problem))
        {
            continue;
        }
        let Some(found) = problems.iter().find(|found| found.problem.needs_recover()) else {
            continue;
        };
        // All domUs of a shared resource have its split brain, and it is reported once.
        if let Problem::SharedSplit(split) = &found.problem {
            if split_resources.contains(&split.resource) {
                continue;
            }
            split_resources.push(split.resource.clone());
        }
        for host in hosts_to_recover_on(&domu, &found.host) {
            to_recover.push((domu.name.clone(), host.clone()));
        }
    }
    to_recover
}

/// The hosts on which `recover` has to run for a domU whose problem is on `reporter`, in order.
/// `recover` ends only the migrations of its own host, and after a failover two other hosts may
/// still have one. Those come first, then `reporter`, then perhaps the host that runs the domU.
fn hosts_to_recover_on<'a>(domu: &'a Domu<'_>, reporter: &'a HostName) -> Vec<&'a HostName> {
    let Some(runner) = domu.current_host() else {
        return vec![reporter];
    };
    let mut hosts = Vec::new();
    let is_between_others = |on: &DomuOnHost<'_>| {
        on.host != reporter
            && on
                .state_entry
                .is_some_and(|entry| entry.is_unfinished() && !entry.host.same_host(reporter))
    };
    for on in domu.hosts.iter().filter(|on| is_between_others(on)) {
        hosts.push(on.host);
    }
    hosts.push(reporter);
    // The host that runs the domU comes last, if its cleanup is pending. It tells the others where
    // the domU is, once their own migration is over. With two hosts there is no third one to tell.
    let has_third_host = domu.hosts.len() > 2;
    let is_cleanup_pending = runner.has_state(MigrationState::Here);
    if has_third_host && is_cleanup_pending && !hosts.contains(&runner.host) {
        hosts.push(runner.host);
    }
    hosts
}

/// Whether a problem means that the domU may be running twice. Such a domU is not listed for
/// recovery, because the warning would then come only after the question whether to recover.
fn may_run_twice(problem: &Problem) -> bool {
    matches!(
        problem,
        Problem::ProbablyRunningTwice(_) | Problem::MayRunTwice(_)
    )
}

/// Whether only the operator can decide what to do about a problem.
fn needs_a_person(problem: &Problem) -> bool {
    problem.is_running_twice()
        || matches!(
            problem,
            Problem::TwoHomes(..) | Problem::RehomedWhileAway(_)
        )
}

/// Waits until no domU that is to migrate has a resync any more, or that takes too long, and
/// returns the fleet as it is then.
fn wait_for_resyncs(context: Context<'_>, args: &RebalanceArgs) -> CommandResult<Fleet> {
    let until = context.system.clock() + LONGEST_RESYNC;
    let mut has_announced_wait = false;
    loop {
        let fleet = fleet::ask_all(context, &[])?;
        if !has_resync(&fleet, args) || context.system.clock() >= until {
            return Ok(fleet);
        }
        if !has_announced_wait {
            has_announced_wait = true;
            let minutes = LONGEST_RESYNC.as_secs() / 60;
            context.warn(msg!("Waiting up to {} min for the resync ...", minutes));
        }
        if context.sleep(Duration::from_secs(5)) == SleepEnd::Interrupted {
            return Ok(fleet);
        }
    }
}

/// Whether a disk is resyncing of a domU that is to migrate to its home.
fn has_resync(fleet: &Fleet, args: &RebalanceArgs) -> bool {
    fleet.domus().iter().any(|domu| {
        let mut disks = domu.hosts.iter().flat_map(|on| &on.disks);
        away_from_home(domu).is_some()
            && !args.except.contains(&domu.name)
            && disks.any(|disk| is_resyncing(disk.replica))
    })
}

/// Repairs the replicas that disagree, and migrates each domU to its home. `recovered` has the
/// domUs for which `recover` has run, with its exit code.
fn repair_and_migrate(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
    consent: RebalanceConsent,
    recovered: &[(DomuName, Exit)],
) -> CommandResult {
    let us = &fleet.here.host;
    let mut exits = report_unanswered_hosts(context, fleet);
    let managed_domus = ExternallyManagedDomus::read(context.system);
    let visitors = select_visitors(context, fleet, args, &managed_domus, recovered, &mut exits);
    let repairs = repairable_domus(fleet, args, &managed_domus);
    for (domu, host) in &repairs {
        context.out(msg!("{}: to be recovered first, on {}", domu, host));
    }
    print_mismatches(context, fleet, &repairs);
    if visitors.is_empty() && repairs.is_empty() {
        // `select_visitors` gives these codes to domUs that are held back, for which "nothing to
        // migrate" would be wrong.
        let leaves_work_undone =
            |exit: &Exit| matches!(exit, Exit::Undecided | Exit::Refused | Exit::Usage);
        if !exits.iter().any(leaves_work_undone) {
            context.out(msg!("Nothing to migrate."));
        }
        return Ok(recover::combined_exit(&exits));
    }
    if args.dry_run {
        exits.extend(forecast::check_migrations_home(context, us, &visitors));
        context.out(msg!("No changes made (dry run)."));
        return Ok(recover::combined_exit(&exits));
    }
    if consent == RebalanceConsent::ToBeAsked {
        let question = if repairs.is_empty() {
            msg!("Migrate them? [y/N]")
        } else {
            msg!("Recover, and migrate every domU to its home? [y/N]")
        };
        context.confirm(&question)?;
    }
    for (domu, host) in &repairs {
        if context.should_stop() {
            exits.push(Exit::Failed);
            break;
        }
        exits.push(recover_on(context, us, domu, host));
    }
    exits.extend(bring_all_home(context, us, &visitors));
    Ok(recover::combined_exit(&exits))
}

/// Prints the hosts that have not answered, and returns an exit code for each.
fn report_unanswered_hosts(context: Context<'_>, fleet: &Fleet) -> Vec<Exit> {
    let mut exits = Vec::new();
    for (host, no_answer) in fleet.unanswered_hosts() {
        let text = msg!("{}: {}", host, no_answer.describe());
        let advice = no_answer.advice.as_slice();
        context.console.print_with_advice(To::Err, &text, advice, 2);
        exits.push(Exit::Unreachable);
    }
    exits
}

/// Migrates one visitor after the other, and returns their exit codes. If the command is cancelled,
/// those that are left count as one failure.
fn bring_all_home(context: Context<'_>, us: &HostName, visitors: &[Visitor]) -> Vec<Exit> {
    let mut exits = Vec::new();
    for Visitor { domu, home, .. } in visitors {
        if context.should_stop() {
            exits.push(Exit::Failed);
            break;
        }
        exits.push(
            bring_home(context, us, domu, home).unwrap_or_else(|failure| {
                context.err(msg!("{}: {}", domu, failure.text()));
                failure.exit
            }),
        );
    }
    exits
}

/// Prints and returns the domUs that will migrate to their home. It also reports those that cannot
/// migrate or are down, and adds the exit codes for them to `exits`.
fn select_visitors(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
    recovered: &[(DomuName, Exit)],
    exits: &mut Vec<Exit>,
) -> Vec<Visitor> {
    let us = &fleet.here.host;
    let mut visitors: Vec<Visitor> = Vec::new();
    for domu in fleet.domus() {
        // Skip a domU whose recovery has failed: `recover` has said what is left to do. It gets
        // the codes of `report_obstacles`: Undecided if it needs a person, else Refused.
        let last_recovery = recovered.iter().rfind(|(name, _)| *name == domu.name);
        if let Some((_, exit)) = last_recovery
            && *exit != Exit::Done
        {
            let is_undecided = *exit == Exit::Undecided;
            exits.push(if is_undecided { *exit } else { Exit::Refused });
            continue;
        }
        // Obstacles are reported, and count for the exit code, even for a domU in `--except`.
        let obstacle_exits = report_obstacles(context, &domu, us);
        if !obstacle_exits.is_empty() || args.except.contains(&domu.name) {
            exits.extend(obstacle_exits);
            continue;
        }
        // The domU cannot go to a home whose table has lost its entry. There is a note only if the
        // files of other hosts show that the domU belongs there, and no table has it.
        if let Some((_, home)) = away_from_home(&domu)
            && domu.on(home).is_some_and(|on| on.table_hosts.is_none())
            && let Some(note) = fleet.lost_entry_note(home, &domu.name, None)
        {
            context
                .console
                .print_with_advice(To::Err, &note.what, &note.advice, 2);
            exits.push(Exit::Usage);
            continue;
        }
        visitors.extend(announce_visitor(context, managed_domus, &domu));
        // Only Pacemaker or libvirt may start a domU that they manage, so it is not reported.
        if !managed_domus.contains(&domu.name) {
            exits.extend(report_if_down(context, &domu, us));
        }
    }
    visitors
}

/// Prints the problems for which `reverse` would refuse the domU, and returns their exit codes.
fn report_obstacles(context: Context<'_>, domu: &Domu<'_>, us: &HostName) -> Vec<Exit> {
    let mut exits = Vec::new();
    let mut problems = domu.problems();
    if let Some((standby, resource)) = domu.disconnected_standby() {
        let what = msg!(
            "the standby of {} on {} is left disconnected",
            resource,
            standby
        );
        let recover =
            OwnCommand::Recover(&domu.name).as_fix_if(msg!("you do not keep it as a backup"));
        let found = problems.iter().find(|found| found.problem.needs_recover());
        let host_to_recover_on = found.map_or(standby, |found| &found.host);
        let recover = recover.on(host_to_recover_on).as_seen_from(us);
        session::print_note(context, &domu.name, &Note::new(what, [recover]));
        // That note has reported the disconnection, so the loop below must not repeat it.
        problems.retain(|found| found.problem != Problem::StandAlone);
        exits.extend(report_effects_of_disconnection(context, domu, us));
    }
    for found in problems {
        let problem = &found.problem;
        if needs_a_person(problem) {
            exits.push(Exit::Undecided);
        } else if problem.needs_recover() {
            exits.push(Exit::Refused);
        } else {
            continue;
        }
        session::print_note(context, &domu.name, &found.note(us));
    }
    exits
}

/// Prints what a disconnected standby means for the domU: it cannot start, or it stays away from
/// its home. Returns an exit code if one of the two applies.
fn report_effects_of_disconnection(
    context: Context<'_>,
    domu: &Domu<'_>,
    us: &HostName,
) -> Option<Exit> {
    let is_down = domu.location == Location::Stopped && !domu.is_kept_off();
    if is_down {
        let what = msg!("stopped, and cannot start until then");
        session::print_note(context, &domu.name, &Note::new(what, []));
    }
    let away = away_from_home(domu);
    if let Some((host, home)) = away {
        let reverse = OwnCommand::Reverse(&domu.name).as_fix_if(msg!("it should go home"));
        let note = Note::new(
            msg!("stays on {}", host),
            [reverse.on(home).as_seen_from(us)],
        );
        session::print_note(context, &domu.name, &note);
    }
    (is_down || away.is_some()).then_some(Exit::Refused)
}

/// Reports a domU that is down, because "nothing to migrate" must not pass for "all is well".
/// Returns an exit code if it has ended away from its home, and so was not brought there.
fn report_if_down(context: Context<'_>, domu: &Domu<'_>, us: &HostName) -> Option<Exit> {
    let is_up = matches!(domu.location, Location::On(_, domain) if domain.state.is_executing());
    let mut problems = domu.problems();
    // `report_obstacles` has reported a disconnected standby already.
    problems.retain(|found| found.problem != Problem::StandAlone);
    // A domU that runs counts as down only if it hangs.
    if is_up {
        problems.retain(|found| found.problem.is_hang());
    }
    let mut exit = None;
    for found in problems {
        session::print_note(context, &domu.name, &found.note(us));
        let is_away = domu.home().is_some_and(|home| !home.same_host(&found.host));
        let has_ended_away = matches!(found.problem, Problem::StoppedAway(..))
            || (is_away && matches!(found.problem, Problem::Crashed(_)));
        if has_ended_away {
            exit = Some(Exit::Undecided);
        }
    }
    exit
}

/// The host and the home of a domU that runs away from its home, if both answer.
fn away_from_home<'a>(domu: &'a Domu<'_>) -> Option<(&'a HostName, &'a HostName)> {
    let Location::On(host, domain) = domu.location else {
        return None;
    };
    let home = domu.home()?;
    let is_away = domain.state.is_executing() && !home.same_host(host);
    (is_away && domu.answer_status(home) == AnswerStatus::Answered).then_some((host, home))
}

/// Returns the domU as a visitor if it is away from its home, and prints where it will migrate. For
/// one that Pacemaker runs it prints why it stays.
fn announce_visitor(
    context: Context<'_>,
    managed_domus: &ExternallyManagedDomus,
    domu: &Domu<'_>,
) -> Option<Visitor> {
    let (host, home) = away_from_home(domu)?;
    if let Some((why, advice)) = managed_domus.refusal(&domu.name) {
        context
            .console
            .print_with_advice(To::Out, &why, &[advice], 2);
        return None;
    }
    context.out(msg!("{}: {} -> {}", domu.name, host, home));
    Some(Visitor {
        domu: domu.name.clone(),
        host: host.clone(),
        home: home.clone(),
    })
}

/// Migrates a domU to its home. If that is another host, that host runs `xen-migrate reverse`.
fn bring_home(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    home: &HostName,
) -> CommandResult {
    if home.same_host(us) {
        return reverse::without_options(context, domu);
    }
    let peer = RemoteHost::new(context.system, us, home);
    let request = |console: &dyn Console| peer.reverse(console, domu);
    run_on(context, home, OwnCommand::Reverse(domu).as_fix(), request)
}
