//! Selects the domUs that `rebalance` migrates to their home, and reports those that it cannot.
//!
//! A domU is *held back* if a problem keeps it from running at its home. That gives the command one
//! of these exit codes:
//!
//! * [`Exit::Undecided`]: a person must decide what happens to the domU.
//! * [`Exit::Refused`]: the domU still needs `recover`, so its migration would be refused.
//! * [`Exit::Usage`]: the table of its home has lost its entry.

use crate::cli::xen_migrate::RebalanceArgs;
use crate::core::fleet::diagnosis::{Problem, Trait};
use crate::core::fleet::model::{AnswerStatus, Domu, Fleet, Location};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::Exit;
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::migration::batch::forecast::Visitor;
use crate::migration::session;
use crate::msg;
use crate::system::To;

/// Goes through all domUs, and prints which will migrate, and which are held back, down or hanging.
/// Returns those that will migrate, and an exit code for each reason for which one is held back.
/// `recovered` has the domUs for which `recover` has run, each with the exit code of that run.
pub(super) fn select_visitors(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
    recovered: &[(DomuName, Exit)],
) -> (Vec<Visitor>, Vec<Exit>) {
    let us = &fleet.here.host;
    let mut visitors: Vec<Visitor> = Vec::new();
    let mut held_back: Vec<Exit> = Vec::new();
    for domu in fleet.domus() {
        // Nothing more is printed after a failed recovery: `recover` has said what is left to do.
        if let Some(exit) = exit_after_failed_recovery(&domu.name, recovered) {
            held_back.push(exit);
            continue;
        }
        // Obstacles are reported, and count for the exit code, even for a domU in `--except`.
        let obstacle_exits = report_obstacles(context, &domu, us);
        if !obstacle_exits.is_empty() || args.except.contains(&domu.name) {
            held_back.extend(obstacle_exits);
            continue;
        }
        if let Some(note) = lost_entry_at_home(fleet, &domu) {
            context.print_with_advice(To::Err, &note.what, &note.advice);
            held_back.push(Exit::Usage);
            continue;
        }
        report_if_without_home(context, &domu);
        visitors.extend(announce_visitor(context, managed_domus, &domu));
        // Only Pacemaker or libvirt may start a domU that they manage, so it is not reported.
        if !managed_domus.contains(&domu.name) {
            held_back.extend(report_if_down_or_hanging(context, &domu, us));
        }
    }
    (visitors, held_back)
}

/// The exit code with which the domU is held back, if the last run of `recover` for it has failed.
fn exit_after_failed_recovery(domu: &DomuName, recovered: &[(DomuName, Exit)]) -> Option<Exit> {
    let (_, exit) = recovered.iter().rfind(|(name, _)| name == domu)?;
    match exit {
        Exit::Done => None,
        Exit::Undecided => Some(Exit::Undecided),
        // However it has failed, the domU counts like any other that still needs `recover`.
        _ => Some(Exit::Refused),
    }
}

/// The note that a visitor cannot go home, because the table there has lost its entry. An entry
/// counts as lost only if the files of other hosts show that the domU belongs there, and no table
/// has it. If it is missing without that evidence, the domU is not held back.
fn lost_entry_at_home(fleet: &Fleet, domu: &Domu<'_>) -> Option<Note> {
    let (_, home) = away_from_home(domu)?;
    let has_entry = domu.on(home)?.table_hosts.is_some();
    if has_entry {
        return None;
    }
    fleet.lost_entry_note(home, &domu.name)
}

/// Names a domU that a failover has started, and that has no home to return to.
fn report_if_without_home(context: Context<'_>, domu: &Domu<'_>) {
    if let Some(runner) = domu.current_host()
        && domu.is_taken_over()
        && domu.home().is_none()
    {
        let what = msg!(
            "stays on {}, because no table has an entry for it",
            runner.host
        );
        let advice = msg!("Add one on its home, and repeat this.");
        session::print_note(context, &domu.name, &Note::new(what, [Advice::Do(advice)]));
    }
}

/// Prints the problems for which `reverse` would refuse the domU, and returns their exit codes.
fn report_obstacles(context: Context<'_>, domu: &Domu<'_>, us: &HostName) -> Vec<Exit> {
    let mut exits = Vec::new();
    let mut problems = domu.problems();
    // A standby that may be a backup was not recovered. The operator is told how to do that.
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
        if problem.has(Trait::NeedsPerson) {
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

/// Continues the note about a disconnected standby with what that means for the domU: it cannot
/// start until the standby is connected, or it stays away from its home. Returns an exit code if
/// one of the two applies.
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

/// Reports a domU that is down or hangs, because "nothing to migrate" must not pass for "all is
/// well". Being off on purpose does not count as a problem. Returns an exit code if the domU has
/// ended away from its home, and so is not brought there.
fn report_if_down_or_hanging(context: Context<'_>, domu: &Domu<'_>, us: &HostName) -> Option<Exit> {
    let is_up = matches!(domu.location, Location::On(_, domain) if domain.state.is_executing());
    let mut exit = None;
    for found in domu.problems() {
        let is_to_report = if is_up {
            // Its I/O or its resync stands still. Other problems are left to `status`.
            found.problem.is_hang()
        } else {
            // Any problem may be why it is down. `report_obstacles` has dealt with StandAlone.
            found.problem != Problem::StandAlone
        };
        if !is_to_report {
            continue;
        }
        session::print_note(context, &domu.name, &found.note(us));
        let is_away = domu.home().is_some_and(|home| *home != found.host);
        let has_ended_away = matches!(found.problem, Problem::StoppedAway(..))
            || (is_away && matches!(found.problem, Problem::Crashed(_)));
        if has_ended_away {
            exit = Some(Exit::Undecided);
        }
    }
    exit
}

/// Returns the domU as a visitor if it is away from its home, and prints where it will migrate. For
/// one that Pacemaker or libvirt runs it prints why it stays.
fn announce_visitor(
    context: Context<'_>,
    managed_domus: &ExternallyManagedDomus,
    domu: &Domu<'_>,
) -> Option<Visitor> {
    let (host, home) = away_from_home(domu)?;
    if let Some((why, advice)) = managed_domus.refusal(&domu.name) {
        context.print_with_advice(To::Out, &why, &[advice]);
        return None;
    }
    context.out(msg!("{}: {} -> {}", domu.name, host, home));
    Some(Visitor {
        domu: domu.name.clone(),
        host: host.clone(),
        home: home.clone(),
    })
}

/// The host and the home of a domU that runs away from its home, if both answer.
pub(super) fn away_from_home<'a>(domu: &'a Domu<'_>) -> Option<(&'a HostName, &'a HostName)> {
    let Location::On(host, domain) = domu.location else {
        return None;
    };
    let home = domu.home()?;
    let is_away = domain.state.is_executing() && home != host;
    (is_away && domu.answer_status(home) == AnswerStatus::Answered).then_some((host, home))
}
