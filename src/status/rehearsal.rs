//! The rehearsal of each host's death, as `status --fleet` and `check` report it.

use super::report::ProblemReport;
use crate::core::advice::Note;
use crate::core::fleet::{Domu, Fleet, Rehearsal};
use crate::core::names::{DomuName, HostName};
use crate::host::observe::conflicts::ClusterDomus;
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

/// Leaves out the domUs of Pacemaker, as `failover ALL` does.
pub(super) fn rehearse(system: &dyn System, fleet: &Fleet, domus: &[Domu<'_>]) -> Rehearsal {
    let cluster = ClusterDomus::started_after_fencing(system);
    Rehearsal::of_fleet(fleet, domus.iter().filter(|domu| !cluster.has(&domu.name)))
}

/// Adds what does not follow from a problem that the report has already.
pub(super) fn add_to_report(report: &mut ProblemReport, rehearsal: &Rehearsal, fleet: &Fleet) {
    let subjects = report
        .entries
        .iter()
        .filter_map(|entry| entry.subject.domu());
    let mut troubled: HashSet<DomuName> = subjects.cloned().collect();
    let with_silent_host = report.domus.iter().filter(|domu| domu.has_silent_host);
    troubled.extend(with_silent_host.map(|domu| domu.name.clone()));
    for risk in rehearsal.risks_beyond(&troubled, &fleet.others) {
        report.add(&risk.domu, risk.note(&fleet.here.host));
    }
    if !rehearsal.accepts_low_memory {
        for shortage in &rehearsal.shortages {
            report.add(&shortage.dead, shortage.note());
        }
    }
}

pub(super) fn json<'a>(rehearsal: &'a Rehearsal, us: &HostName) -> Vec<FailoverRiskJson<'a>> {
    let mut risks = Vec::new();
    for risk in &rehearsal.risks {
        risks.push(FailoverRiskJson {
            host: &risk.dead,
            domus: vec![&risk.domu],
            note: risk.note(us),
            accepted: false,
        });
    }
    for shortage in &rehearsal.shortages {
        risks.push(FailoverRiskJson {
            host: &shortage.dead,
            domus: shortage.domus.iter().collect(),
            note: shortage.note(),
            accepted: rehearsal.accepts_low_memory,
        });
    }
    risks
}
