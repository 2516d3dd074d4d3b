//! `xen-migrate status --fleet`: the domUs of all hosts.

use super::json;
use super::missing_hosts::MissingHosts;
use super::rehearsal;
use super::report::{HOST_CUT_OFF, HOST_MISSING, ProblemReport, ReportedFleet};
use super::table::{self, StatusLine};
use crate::cli::status::StatusArgs;
use crate::core::fleet::model::{DiskOnHost, Domu, Fleet, Location, NoAnswerKind};
use crate::core::inventory::Inventory;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join};
use crate::fleet::witness::ask_witnesses_for_guests;
use crate::fleet::{ask_all, domu_not_found};
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::msg;
use crate::system::To;
use std::borrow::Cow;
use std::collections::HashSet;

/// The table of domUs, as a person gets it.
struct FleetTable<'a> {
    lines: Vec<StatusLine<'a>>,
    /// The fleet has domUs, even if the options leave no line.
    has_domus: bool,
}

/// Asks all hosts, and prints their domUs and problems as a table or as JSON. The problems are also
/// left in `report` for the caller.
pub(super) fn run(
    context: Context<'_>,
    args: &StatusArgs,
    report: &mut ProblemReport,
) -> CommandResult {
    let named = super::named_domus(&args.domus)?;
    let ask = || -> CommandResult<Fleet> {
        let mut fleet = ask_all(context, &named)?;
        ask_witnesses_for_guests(context.system, &mut fleet);
        Ok(fleet)
    };
    let first = ask()?;
    let domus = first.domus_including(&named);
    // The second answers replace the first only if no host has fallen silent in between. Otherwise
    // what that host has shown would be lost.
    let mut answered = first.inventories().into_iter();
    if needs_confirming(&first, &domus)
        && let Ok(second) = ask()
        && answered.all(|inventory| second.has_answered(&inventory.host))
    {
        let domus = second.domus_including(&named);
        return show(context, args, &named, &second, domus, report);
    }
    show(context, args, &named, &first, domus, report)
}

/// Collects the problems of the answers in `report`, prints all, and returns the exit code.
fn show(
    context: Context<'_>,
    args: &StatusArgs,
    named: &[DomuName],
    fleet: &Fleet,
    mut all_domus: Vec<Domu<'_>>,
    report: &mut ProblemReport,
) -> CommandResult {
    // Every host is to print the same.
    all_domus.sort_by(|one, other| one.name.cmp(&other.name));
    let missing = MissingHosts::new(context.system, fleet, &all_domus);
    // Also find what would stay down if one of the hosts died now.
    let mut rehearsal = rehearsal::rehearse(context.system, fleet, &all_domus);

    let only = args.host.as_ref();
    let mut domus = Cow::Borrowed(&all_domus[..]);
    if let Some(host) = only {
        crate::fleet::check_host_name(fleet, host)?;
        domus.to_mut().retain(|domu| runs_or_lives_on(domu, host));
        rehearsal.keep_only(&Vec::from_iter(domus.iter().map(|domu| domu.name.clone())));
    }
    *report = problems(fleet, &domus, &missing, only);
    rehearsal::add_to_report(report, &rehearsal, fleet);
    let is_shown = |host: &HostName| is_selected(host, only);
    let unlisted = fleet.unlisted_down_guests(&all_domus, is_shown);
    report.add_unlisted_down_guests(&unlisted);
    report.extend(fleet.down_replica_problems(&unlisted));
    let unknown = fleet.unknown_domus(named);
    if !fleet.have_all_answered() {
        add_unseen_domus(report, fleet, &unknown);
    }
    if named.is_empty() {
        add_problems_of_hosts(report, fleet, &all_domus, &unlisted, only);
    }
    report.add_unexplained_alarms();
    if args.json {
        let risks = rehearsal::risks_as_json(&rehearsal, &fleet.here.host);
        json::print_fleet(context, fleet, &domus, &missing, risks, Some(report))?;
    } else {
        let shown = domus
            .iter()
            .filter(|domu| !args.problems || !report.is_well(domu));
        let line = |domu| StatusLine::in_fleet(domu, &rehearsal);
        let lines: Vec<_> = shown.map(line).collect();
        let has_domus = !all_domus.is_empty() || !unlisted.is_empty();
        // If only unknown domUs were named, an empty table would say that there are none at all.
        let has_table = named.is_empty() || !domus.is_empty();
        let table = has_table.then_some(FleetTable { lines, has_domus });
        print_for_person(context, args, named, fleet, table, report);
    }
    let runs_twice = |domu: &Domu<'_>| matches!(domu.location, Location::RunningTwice(_));
    Ok(if domus.iter().any(runs_twice) {
        // This code means that a person must look at the hosts.
        Exit::Undecided
    } else if !fleet.have_all_answered() || !unlisted.is_empty() {
        Exit::Unreachable
    } else if let Some(unknown) = unknown.first() {
        return Err(domu_not_found(context, &inspect_host(context)?, unknown));
    } else {
        report.exit_code(args)
    })
}

/// Reports the named domUs that no answer has, while some host has not answered.
fn add_unseen_domus(report: &mut ProblemReport, fleet: &Fleet, unknown: &[&DomuName]) {
    for name in unknown {
        let note = Note::from(may_be_on_unanswered_host(fleet, name));
        let problem = Finding::new(Subject::Program, "not-seen", Severity::Unknown, note);
        report.extend([problem]);
    }
}

/// Reports what belongs to no listed domU: hosts that are not included, disks and guests that
/// nobody claims, and the cluster. `unlisted` are the guests that are down and have no line.
fn add_problems_of_hosts(
    report: &mut ProblemReport,
    fleet: &Fleet,
    all_domus: &[Domu<'_>],
    unlisted: &[DomuName],
    only: Option<&HostName>,
) {
    let is_shown = |host: &HostName| is_selected(host, only);
    add_hosts_not_included(report, fleet, all_domus, only);
    report.extend(fleet.unclaimed_disk_problems(unlisted, is_shown));
    report.extend(fleet.unknown_guest_problems(all_domus, is_shown));
    let is_about_shown_host = |problem: &Finding| match &problem.subject {
        Subject::Host(host) => is_shown(host),
        _ => true,
    };
    let of_cluster = fleet.cluster_problems().into_iter();
    report.extend(of_cluster.filter(is_about_shown_host));
}

/// Prints the table, the state of the hosts, the problems and the summary.
fn print_for_person(
    context: Context<'_>,
    args: &StatusArgs,
    named: &[DomuName],
    fleet: &Fleet,
    table: Option<FleetTable<'_>>,
    report: &ProblemReport,
) {
    let mut inventories = sorted_inventories(fleet);
    inventories.retain(|inventory| is_selected(&inventory.host, args.host.as_ref()));
    table::begin_screen(context, args);
    if let Some(FleetTable { lines, has_domus }) = table {
        table::print(context, args, &lines);
        table::print_unmanaged_domains(context, args, &inventories, has_domus);
    }
    for inventory in &inventories {
        table::print_maintenance(context, inventory);
    }
    super::dead_hosts::print(context, &inventories);
    if !named.is_empty() {
        print_hosts_not_included(context, fleet);
    }
    report.print(context);
    if named.is_empty() && args.host.is_none() {
        super::summary::print(context, args, fleet, report);
    }
}

fn sorted_inventories(fleet: &Fleet) -> Vec<&Inventory> {
    let mut inventories = fleet.inventories();
    inventories.sort_by_key(|inventory| &inventory.host);
    inventories
}

fn runs_or_lives_on(domu: &Domu<'_>, host: &HostName) -> bool {
    domu.host_column().contains(&host) || domu.home() == Some(host)
}

/// Whether a host is to be shown. `only` is that of `--host`.
fn is_selected(host: &HostName, only: Option<&HostName>) -> bool {
    only.is_none_or(|only| only == host)
}

/// Whether the hosts have to be asked again before an alarm is raised. They are not seen in the
/// same moment, so a domU that migrates meanwhile seems to run on both, or on neither.
///
/// If a host is silent, asking again means waiting for it again. That is done only for a domU that
/// seems to run twice.
fn needs_confirming(fleet: &Fleet, domus: &[Domu<'_>]) -> bool {
    domus.iter().any(|domu| {
        matches!(domu.location, Location::RunningTwice(_))
            || (fleet.have_all_answered() && domu.is_critical())
    })
}

/// Reports the hosts that only other hosts know and that gave no answer. What could not be seen
/// must not pass for being well.
fn add_hosts_not_included(
    report: &mut ProblemReport,
    fleet: &Fleet,
    listed: &[Domu<'_>],
    only: Option<&HostName>,
) {
    for (host, no_answer) in fleet.unanswered_unrelated_hosts() {
        if is_selected(host, only) {
            let mut advice = Vec::from_iter(fleet.here.remembered.maintenance_remark(host));
            let mut domus = fleet.here.remembered.domus_on(host);
            // Those that it had sent away may be seen elsewhere.
            domus.retain(|domu| fleet.domu(domu).current_host().is_none());
            if !domus.is_empty() {
                let names = join(domus, ", ");
                advice.push(Advice::Do(msg!("These were running there: {}", names)));
            }
            if no_answer.kind == NoAnswerKind::OtherMachine {
                advice.extend(no_answer.advice.clone());
            } else if !no_answer.is_silence() {
                advice.push(OwnCommand::SetupAll.as_fix_if(msg!("all hosts may trust each other")));
            } else if may_be_retired(fleet, listed, host) {
                advice.push(OwnCommand::SetupAll.as_fix_if(msg!("it is to go")));
            }
            let note = Note::new(no_answer.describe(), advice);
            report.add(host, "host-not-included", note);
        }
    }
}

/// Whether no disk, no unfinished work on one, and no guest that is down leads to a silent host.
fn may_be_retired(fleet: &Fleet, listed: &[Domu<'_>], host: &HostName) -> bool {
    let distant = fleet.here.remembered.distant_members(&fleet.here.host);
    let mut inventories = fleet.inventories().into_iter();
    let down = fleet.unlisted_down_guests(listed, |it| it == host);
    distant.contains(host) && !inventories.any(|it| it.has_job_with(host)) && down.is_empty()
}

/// Whether the host was failed over, and has a replica of a disk that another host lacks.
fn can_be_replaced_by_others(fleet: &Fleet, host: &HostName) -> bool {
    let all = fleet.inventories();
    let has_taker = |name| all.iter().any(|it| it.resource_config(name).is_none());
    let mut disks = all.iter().flat_map(|it| &it.configured);
    fleet.has_been_absent_since_declared(host)
        && disks.any(|it| it.has_host(host) && has_taker(&it.resource))
}

/// For a domU that no answer has, while some answers are missing.
pub(super) fn may_be_on_unanswered_host(fleet: &Fleet, domu: &DomuName) -> Message {
    let mut hosts: Vec<&HostName> = fleet.unanswered_hosts().map(|(host, _)| host).collect();
    hosts.retain(|host| fleet.here.remembered.domus_wanted_on(host).contains(domu));
    if hosts.is_empty() {
        hosts.extend(fleet.unanswered_hosts().map(|(host, _)| host));
    }
    let hosts = join(hosts, ", ");
    msg!("domU '{}' not found. It may be on {}.", domu, hosts)
}

/// Names the unrelated hosts for a command about named domUs. They have nothing to do with these,
/// so it is only a remark.
pub(super) fn print_hosts_not_included(context: Context<'_>, fleet: &Fleet) {
    for (host, no_answer) in fleet.unanswered_unrelated_hosts() {
        let why = no_answer.in_one_line();
        let text = msg!("The domUs of {} are not included ({}).", host, why);
        context.console.print_message(To::Err, &text);
    }
}

/// The problems of the hosts, and then those of the domUs. With `only`, those of other hosts that
/// have answered are left out.
pub(super) fn problems<'a>(
    fleet: &Fleet,
    domus: &'a [Domu<'a>],
    missing: &MissingHosts<'_>,
    only: Option<&HostName>,
) -> ProblemReport {
    let this_host = &fleet.here.host;
    let mut domu_problems = Vec::new();
    let mut reported_resources = HashSet::new();
    for domu in domus {
        let problems = domu.problems_in_order();
        if !problems.is_empty() {
            reported_resources.extend(domu.disks().map(DiskOnHost::name));
        }
        domu_problems.extend(problems);
    }
    let mut report = ProblemReport::default();
    let others = fleet.inventories().into_iter().skip(1);
    report.fleet = Some(ReportedFleet {
        reader: this_host.clone(),
        others: others
            .map(|it| (it.host.clone(), it.notifier.clone()))
            .collect(),
    });
    // This adds the verdicts on the domUs, which decide how urgent their problems are.
    report.add_domus(domus);
    for inventory in sorted_inventories(fleet) {
        let host = &inventory.host;
        if !is_selected(host, only) {
            continue;
        }
        report.add_read_errors(host, &inventory.read_errors);
        if let Some(note) = fleet.lost_replicas_note(inventory, domus) {
            report.add_blank_host(host, note);
        }
        let lost_entries = fleet.lost_entries_problem(inventory);
        let comes_first = |domu: &DomuName| fleet.domu(domu).holds_up_disk_jobs();
        // The host of an old copy knows best what is on it.
        let own = inventory.problems_among(&fleet.inventories(), comes_first, |record| {
            let there = fleet
                .inventory_of(&record.host)
                .filter(|it| is_selected(&it.host, only));
            let mut own = there.into_iter().flat_map(|it| &it.former_replicas);
            !own.any(|it| it.is_old_copy(&record.resource, &record.host))
        });
        for note in inventory.last_copy_notes(&fleet.inventories()) {
            report.add(host, "last-copy", note.for_reader(this_host));
        }
        for problem in own.iter().chain(&lost_entries) {
            // A host's problem with a resource is left out if a domU on it is reported already.
            let resource = problem.resource.as_ref();
            if !resource.is_some_and(|name| reported_resources.contains(name)) {
                report.extend([problem.finding(host, this_host)]);
            }
        }
    }
    let mut unanswered = Vec::from_iter(fleet.unanswered_hosts());
    unanswered.sort_by_key(|(host, _)| *host);
    for (host, no_answer) in unanswered {
        let mut note = missing.note(host, no_answer);
        if note.advice.is_empty() && can_be_replaced_by_others(fleet, host) {
            let moves = OwnCommand::MoveDisk {
                name: "ALL",
                from: host,
                to: None,
            };
            note.advice.push(moves.as_fix_if(msg!("it is to go")));
        }
        if let Some(remark) = fleet.here.remembered.maintenance_remark(host) {
            note.advice.insert(0, remark);
        }
        if no_answer.is_silence() && fleet.witness_that_reaches(host).is_some() {
            report.add(host, HOST_CUT_OFF, note);
        } else {
            report.add(host, HOST_MISSING, note);
        }
    }
    report.add_problems(&domu_problems, this_host);
    report
}
