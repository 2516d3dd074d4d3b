//! `xen-migrate status [ALL|DOMU…]`: the domUs of this host, and those of the peers that DRBD has
//! lost. No other host is asked.

use super::report::ProblemReport;
use super::table::{self, StatusLine};
use super::{json, lost_peers};
use crate::cli::status::StatusArgs;
use crate::core::config::file_error::{self, Fault};
use crate::core::config::migrate_tab;
use crate::core::fleet::model::{Domu, Fleet, is_resyncing};
use crate::core::host_facts::lock_holder::LockHolderState;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::finding::Subject;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;
use crate::fleet::{LocalStatus, domu_not_found, table_faults};
use crate::host::context::Context;
use crate::host::store::{fences, last_migration};
use crate::msg;
use crate::system::{System, To};

/// The domUs that `status` has found on this host.
struct LocalListing<'a> {
    status: &'a LocalStatus,
    /// The domUs of the command line. Empty: all are shown.
    named: &'a [DomuName],
    /// What is known of the peers that DRBD has lost, if there are any.
    with_lost_peers: Option<&'a Fleet>,
    known: &'a [&'a Domu<'a>],
    /// One of the names is no known domU.
    has_unknown: bool,
    /// The errors in migrate-tab.txt.
    faults: &'a [Fault],
}

/// Inspects this host, collects the problems in `report`, and prints the domUs as a table or as
/// JSON. If a name is no known domU, it still shows the others, and then fails.
pub(super) fn run(
    context: Context<'_>,
    args: &StatusArgs,
    report: &mut ProblemReport,
) -> CommandResult {
    let system = context.system;
    let named = super::named_domus(&args.domus)?;
    let status = LocalStatus::inspect(context, &named)?;
    let host_state = &status.host_state;
    let shows_all_domus = named.is_empty();
    let listed = status.domus();
    let with_lost_peers = shows_all_domus
        .then(|| lost_peers::ask(system, &status, &listed))
        .flatten();
    let located = |domu| lost_peers::locate(domu, with_lost_peers.as_ref());
    let domus = Vec::from_iter(listed.into_iter().map(located));
    let (known, unknown): (Vec<_>, Vec<_>) = domus.iter().partition(|domu| status.knows(domu));
    let faults = table_faults(system, host_state, (!shows_all_domus).then_some(&named));

    let listing = LocalListing {
        status: &status,
        named: &named,
        with_lost_peers: with_lost_peers.as_ref(),
        known: &known,
        has_unknown: !unknown.is_empty(),
        faults: &faults,
    };

    let here = &status.fleet.here;
    report.add_domus(known.iter().copied());
    report.add_read_errors(&here.host, &here.read_errors);
    let of_lost_peers = match &with_lost_peers {
        Some(fleet) => lost_peers::add_to_report(report, fleet, &domus),
        None => Vec::new(),
    };
    let config_problems_here = listing.add_problems(system, args, report);
    if !args.json {
        listing.print(context, args, &of_lost_peers, report);
    }
    // The table's faults join the report only after it is printed, for JSON and monitoring. A
    // person has seen them above, with the line in question.
    for fault in &faults {
        let place = format!("{}:{}:{}", migrate_tab::PATH, fault.line, fault.column);
        let (code, note) = (ProblemKind::TableFault.code(), fault.what.clone().into());
        report.add(Subject::PlaceInFile(place), code, note);
    }
    if args.json {
        json::print_local(context, &status, &domus, config_problems_here, report)?;
    }
    if let Some(domu) = unknown.first() {
        return Err(domu_not_found(context, host_state, &domu.name));
    }
    if !faults.is_empty() {
        return Ok(Exit::Usage);
    }
    Ok(report.exit_code(args))
}

impl LocalListing<'_> {
    /// Adds the problems of the domUs to the report. Those of the whole host count only if no domU
    /// was named. Returns the problems of this host's configuration, which JSON also lists apart.
    fn add_problems(
        &self,
        system: &dyn System,
        args: &StatusArgs,
        report: &mut ProblemReport,
    ) -> Vec<HostProblem> {
        let status = self.status;
        // Advice is worded for the host on which it is read.
        let reader = &status.fleet.here.host;
        // A person needs a missing host's line only once. A program may look for the entries of one
        // domU.
        let missing = if args.is_read_by_a_program() {
            Vec::new()
        } else {
            report.missing_hosts()
        };
        for domu in self.known {
            let mut problems = lost_peers::problems(domu, self.with_lost_peers);
            problems.retain(|found| !lost_peers::is_only_absence_of(&missing, found));
            report.add_problems(&problems, reader);
        }
        let config_problems = if self.named.is_empty() {
            add_problems_of_unlisted_domus(system, status, &missing, report);
            add_incomplete_failovers(system, report);
            status.setup_problems(system)
        } else {
            let is_named = |domu: &DomuName| self.named.contains(domu);
            status.host_state.rival_config_problems(system, is_named)
        };
        for problem in &config_problems {
            report.extend([problem.finding(&status.fleet.here.host, reader)]);
        }
        report.add_unexplained_alarms();
        config_problems
    }

    /// Prints the domUs and the problems for a person. `of_lost_peers` follow the domUs from here.
    fn print(
        &self,
        context: Context<'_>,
        args: &StatusArgs,
        of_lost_peers: &[Domu<'_>],
        report: &ProblemReport,
    ) {
        let system = context.system;
        let here = &self.status.fleet.here;
        let tab = &self.status.host_state.table;
        table::begin_screen(context, args);
        if self.named.is_empty() && tab.is_missing {
            let text = msg!("No {}; showing what is running on DRBD.", migrate_tab::PATH);
            context.console.print_message(To::Err, &text);
        }
        // If only unknown domUs were named, the error of `run` is enough, without an empty table.
        let are_all_unknown = self.known.is_empty() && self.has_unknown;
        if !are_all_unknown {
            let shown = self
                .known
                .iter()
                .copied()
                .chain(of_lost_peers)
                .filter(|domu| !args.problems || !report.is_well(domu));
            let lines: Vec<_> = shown.map(|domu| status_line(system, domu)).collect();
            table::print(context, args, &lines);
            table::print_unmanaged_domains(context, args, &[here], !report.domus.is_empty());
        }
        if let Some(note) = self.status.note_of_idle_boot_configs(system) {
            context.print_with_advice(To::Err, &note.what, &note.advice);
        }
        table::print_maintenance(context, here);
        super::dead_hosts::print(context, &[here]);
        for text in file_error::render_all(self.faults, migrate_tab::PATH, &tab.text) {
            context.console.print_message(To::Err, &text);
        }
        report.print(context);
    }
}

/// The line of a domU, with the progress of a resync and of a migration, which only this host can
/// see.
fn status_line<'a>(system: &dyn System, domu: &'a Domu<'a>) -> StatusLine<'a> {
    let here = domu.here();
    let mut line = StatusLine::of(domu);
    if let Some(disk) = here.disks.iter().find(|disk| is_resyncing(disk.replica)) {
        let volumes = disk.replica.peers.iter().flat_map(|peer| &peer.volumes);
        let least = volumes.filter_map(|volume| volume.sync_progress).min();
        line.drbd.percent = least.map(|hundredths| u64::from(hundredths / 100));
    }
    // The saved progress is current only while the process that migrates the domU holds its lock.
    if here.has_state(MigrationState::Leaving)
        && let Some(holder) = here.view.and_then(|it| it.domu_lock_holder.as_ref())
        && holder.state != LockHolderState::Exited
    {
        line.state.percent = last_migration::percent(&domu.name).known(system);
    }
    line
}

/// Reports the problems of DRBD resources whose domUs `status` does not list, mostly because they
/// run on other hosts: a replica that is StandAlone, Primary without its domU, or not connected.
fn add_problems_of_unlisted_domus(
    system: &dyn System,
    status: &LocalStatus,
    missing: &[HostName],
    report: &mut ProblemReport,
) {
    for problem in status.stray_replica_problems(system) {
        let note = problem.note_for(&status.host_state.host);
        report.add(Subject::Drbd, ProblemKind::StrayReplica.code(), note);
    }
    for note in status.stray_gaps(missing) {
        report.add(Subject::Drbd, "replication-gap", note);
    }
}

/// Reports the failovers that this host keeps trying for the cluster.
fn add_incomplete_failovers(system: &dyn System, report: &mut ProblemReport) {
    for record in fences::read(system).iter().filter(|it| it.is_incomplete()) {
        let what = msg!("it was fenced, and its failover is incomplete");
        let note = Note::new(what, [OwnCommand::StatusOfFleet.as_see()]);
        report.add(&record.host, "failover-incomplete", note);
    }
}
