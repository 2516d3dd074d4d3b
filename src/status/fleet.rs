//! `xen-migrate status --fleet`: the domUs of all hosts.

use super::json;
use super::missing_hosts::MissingHosts;
use super::rehearsal;
use super::report::ProblemReport;
use super::table::{self, StatusLine};
use crate::cli::status::StatusArgs;
use crate::core::diagnostic::Severity;
use crate::core::exit::{CommandResult, Exit};
use crate::core::fleet::{DiskOnHost, Domu, DomuProblem, Fleet, Location};
use crate::core::names::DomuName;
use crate::fleet::{ask_all, domu_not_found};
use crate::host::context::Context;
use crate::host::peers::signs_of_life::inspect_host;
use crate::msg;
use crate::system::To;
use std::collections::HashSet;

/// Asks all hosts, and prints their domUs and problems as a table or as JSON. The problems are also
/// left in `report` for the caller.
pub(super) fn run(
    context: Context<'_>,
    args: &StatusArgs,
    report: &mut ProblemReport,
) -> CommandResult {
    let named = super::named_domus(&args.domus)?;
    let fleet = ask_and_confirm(context, &named)?;
    let domus = fleet.domus_including(&named);
    let missing = MissingHosts::new(context.system, &fleet, &domus);
    *report = problems(&fleet, &domus, &missing);
    // Also report what would stay down if one of the hosts died now.
    let rehearsal = rehearsal::rehearse(context.system, &fleet, &domus);
    rehearsal::add_to_report(report, &rehearsal, &fleet);
    if args.json {
        let risks = rehearsal::risks_as_json(&rehearsal, &fleet.here.host);
        json::print_fleet(context, &fleet, &domus, &missing, risks)?;
    } else {
        let lines: Vec<_> = domus.iter().map(StatusLine::of).collect();
        table::begin_screen(context, args);
        // If only unknown domUs were named, an empty table would say that there are none at all.
        if named.is_empty() || !domus.is_empty() {
            table::print(context, args, &lines);
            table::print_unmanaged_domains(context, args, &fleet.inventories(), &domus);
        }
        for inventory in fleet.inventories() {
            table::print_maintenance(context, inventory);
            super::dead_hosts::print(context, inventory, &fleet.here.host);
        }
        print_hosts_not_included(context, &fleet);
        report.print(context);
    }
    let runs_twice = |domu: &Domu<'_>| matches!(domu.location, Location::RunningTwice(_));
    let is_known = |name: &DomuName| domus.iter().any(|domu| domu.name == *name);
    Ok(if domus.iter().any(runs_twice) {
        // This code means that a person must look at the hosts.
        Exit::Undecided
    } else if !fleet.have_all_answered() {
        Exit::Unreachable
    } else if let Some(unknown) = named.iter().find(|name| !is_known(name)) {
        return Err(domu_not_found(context, &inspect_host(context)?, unknown));
    } else {
        report.exit_code(args)
    })
}

/// Asks all hosts, and asks them a second time if the answers look alarming.
fn ask_and_confirm(context: Context<'_>, named: &[DomuName]) -> CommandResult<Fleet> {
    let first = ask_all(context, named)?;
    // The second answers replace the first only if no host has fallen silent in between. Otherwise
    // what that host has shown would be lost.
    if needs_confirming(&first, named)
        && let Ok(second) = ask_all(context, named)
        && first
            .inventories()
            .into_iter()
            .all(|inventory| second.has_answered(&inventory.host))
    {
        return Ok(second);
    }
    Ok(first)
}

/// Whether the hosts have to be asked again before an alarm is raised. They are not seen in the
/// same moment, so a domU that migrates meanwhile seems to run on both, or on neither.
///
/// If a host is silent, asking again means waiting for it again. That is done only for a domU that
/// seems to run twice.
fn needs_confirming(fleet: &Fleet, named: &[DomuName]) -> bool {
    fleet.domus_including(named).iter().any(|domu| {
        let is_critical =
            |found: &DomuProblem| found.problem.severity(&domu.state()) == Severity::Critical;
        matches!(domu.location, Location::RunningTwice(_))
            || (fleet.have_all_answered() && domu.problems().iter().any(is_critical))
    })
}

/// Names the hosts that only other hosts know and that gave no answer. They need not accept this
/// host's key, so this is only a remark, and does not count as a problem.
pub(super) fn print_hosts_not_included(context: Context<'_>, fleet: &Fleet) {
    for stranger in &fleet.unrelated_hosts {
        if let Err(no_answer) = &stranger.answer {
            let why = no_answer.in_one_line();
            let text = msg!("The domUs of {} are not included ({}).", stranger.host, why);
            context.console.print_message(To::Err, &text);
        }
    }
}

/// The problems of the hosts, and then those of the domUs.
pub(super) fn problems<'a>(
    fleet: &Fleet,
    domus: &'a [Domu<'a>],
    missing: &MissingHosts<'_>,
) -> ProblemReport {
    let this_host = &fleet.here.host;
    let mut domu_problems = Vec::new();
    let mut reported_resources = HashSet::new();
    for domu in domus {
        let problems = domu.problems();
        if !problems.is_empty() {
            reported_resources.extend(domu.disks().map(DiskOnHost::name));
        }
        domu_problems.extend(problems);
    }
    let mut report = ProblemReport::default();
    // This adds the states of the domUs, which decide how urgent their problems are.
    report.add_domus(domus);
    for inventory in fleet.inventories() {
        let host = &inventory.host;
        report.add_read_errors(host, &inventory.read_errors);
        // The host's current list of domUs is not at hand, so this goes by the other hosts' files.
        let current_list = None;
        let lost_entries = fleet.lost_entries_problem(inventory, current_list);
        for problem in inventory.problems.iter().chain(&lost_entries) {
            // A host's problem with a resource is left out if a domU on it is reported already.
            let resource = problem.resource.as_ref();
            if !resource.is_some_and(|name| reported_resources.contains(name)) {
                report.add_host_problem(host, problem, this_host);
            }
        }
    }
    for (host, no_answer) in fleet.unanswered_hosts() {
        report.add(host, missing.note(host, no_answer));
    }
    report.add_problems(&domu_problems, this_host);
    report
}
