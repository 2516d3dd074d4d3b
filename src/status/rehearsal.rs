//! Reports which domUs would stay down if a host died now, for `status --fleet` and `check`. A
//! [`Rehearsal`] finds that out by planning a failover for each host.
//!
//! It finds *risks*, each a domU that would not be started, and *shortages*, where the other hosts
//! lack the memory for the domUs of the dying one.

use super::report::ProblemReport;
use crate::core::fleet::failover::Rehearsal;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::advice::Note;
use crate::core::report::names::{DomuName, HostName};
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::system::System;
use serde::Serialize;
use std::collections::HashSet;

/// DomUs that would stay down if a host died, in `status --fleet --json`.
#[derive(Serialize)]
pub(super) struct FailoverRiskJson<'a> {
    host: &'a HostName,
    domus: Vec<&'a DomuName>,
    note: Note,
    /// The operator has set `ACCEPT_LOW_MEMORY`, so this is no problem.
    accepted: bool,
}

/// Plans the failover of each host. While Pacemaker runs, its domUs are left out, as in
/// `failover ALL`: Pacemaker starts them itself.
pub(crate) fn rehearse(system: &dyn System, fleet: &Fleet, domus: &[Domu<'_>]) -> Rehearsal {
    let of_pacemaker = ExternallyManagedDomus::of_running_pacemaker(system);
    let ours = domus.iter().filter(|it| !of_pacemaker.contains(&it.name));
    Rehearsal::of_fleet(fleet, ours)
}

/// Adds the risks and memory shortages to the report. A risk that follows from a problem that the
/// report has already is left out.
pub(super) fn add_to_report(report: &mut ProblemReport, rehearsal: &Rehearsal, fleet: &Fleet) {
    let subjects = report.findings().filter_map(|it| it.subject.domu());
    let mut domus_with_problems: HashSet<DomuName> = subjects.cloned().collect();
    // A domU also has a problem if a host with its disks has not answered.
    let with_silent_host = report.domus.iter().filter(|it| it.has_unanswered_disk_host);
    domus_with_problems.extend(with_silent_host.map(|domu| domu.name.clone()));
    for risk in rehearsal.risks_not_yet_reported(&domus_with_problems, &fleet.others) {
        let note = risk.note(&fleet.here.host);
        let cause = risk.cause(&note);
        report.add_with_cause(&risk.domu, note, cause);
    }
    report.extend(rehearsal.restart_risks.clone());
    if !rehearsal.accepts_low_memory {
        for shortage in &rehearsal.shortages {
            report.add(
                &shortage.dying_host,
                "failover-memory",
                shortage.note.clone(),
            );
        }
    }
}

/// All risks and memory shortages, even those that [`add_to_report`] leaves out.
pub(super) fn risks_as_json<'a>(
    rehearsal: &'a Rehearsal,
    this_host: &HostName,
) -> Vec<FailoverRiskJson<'a>> {
    let mut risks = Vec::new();
    for risk in &rehearsal.risks {
        risks.push(FailoverRiskJson {
            host: &risk.dying_host,
            domus: vec![&risk.domu],
            note: risk.note(this_host),
            accepted: false,
        });
    }
    for shortage in &rehearsal.shortages {
        risks.push(FailoverRiskJson {
            host: &shortage.dying_host,
            domus: shortage.domus.iter().collect(),
            note: shortage.note.clone(),
            accepted: rehearsal.accepts_low_memory,
        });
    }
    risks
}
