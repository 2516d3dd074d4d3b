//! The part of `check` that uses the model of the whole fleet: domUs that hang, failovers that
//! would not work, and the cluster.

use std::collections::HashSet;

use crate::check::decide::{Findings, HostFacts};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::Note;
use crate::core::report::finding::Subject;
use crate::core::report::names::DomuName;
use crate::msg;

/// Reports the domUs that hang, and removes the findings that call them ready to migrate. A domU
/// hangs if DRBD holds up its I/O, as without a quorum, or if its resync has stalled.
pub(super) fn check_hangs(facts: &HostFacts<'_>, findings: &mut Findings) {
    let fleet = Fleet::new(facts.here.clone(), facts.peer_answers.to_vec());
    for domu in fleet.domus_named(facts.domus.iter().map(|checked| &checked.domu)) {
        for found in domu.problems().iter().filter(|it| it.problem.is_hang()) {
            let note = found.note(&facts.here.host);
            findings
                .0
                .retain(|finding| finding.ready_domu() != Some(&domu.name));
            findings.fault(&domu.name, "drbd", note.what, note.advice);
        }
    }
}

/// Reports what the death of a host would leave down, as found by the rehearsal, which plans a
/// failover for each host. These are warnings at most, so nothing is refused because of them.
pub(super) fn check_failovers(facts: &HostFacts<'_>, findings: &mut Findings) {
    // A risk that only follows from a reported fault, such as a lost connection, is left out. So
    // this check has to come after those that find such faults.
    let faults = findings.0.iter().filter(|finding| finding.is_fault());
    let domus_with_fault: HashSet<DomuName> = faults
        .filter_map(|finding| finding.subject.domu())
        .cloned()
        .collect();
    for risk in facts
        .rehearsal
        .risks_not_yet_reported(&domus_with_fault, facts.peer_answers)
    {
        let note = risk.note(&facts.here.host);
        findings.warn(&risk.domu, "failover", note.what, note.advice);
    }
    for risk in &facts.rehearsal.restart_risks {
        let note = risk.note.clone();
        findings.warn(&risk.subject, "restart", note.what, note.advice);
    }
    for shortage in &facts.rehearsal.shortages {
        let about = Subject::Host(shortage.dying_host.clone());
        report_low_memory(facts, about, "failover", shortage.note.clone(), findings);
    }
}

/// Reports that the other hosts lack the memory for all domUs of one host. It is a warning, unless
/// the operator has accepted that with the setting `ACCEPT_LOW_MEMORY`.
pub(super) fn report_low_memory(
    facts: &HostFacts<'_>,
    about: Subject,
    check: &'static str,
    note: Note,
    findings: &mut Findings,
) {
    if facts.rehearsal.accepts_low_memory {
        findings.ok(about, check, msg!("accepted: {}", note.what));
    } else {
        findings.warn(about, check, note.what, note.advice);
    }
}

/// Reports whether the cluster would fail over now. There is no finding without one.
pub(crate) fn check_cluster(fleet: &Fleet, findings: &mut Findings) {
    let problems = fleet.cluster_problems();
    if fleet.has_cluster() && problems.is_empty() {
        let what = msg!("it has a quorum, fencing and the handlers");
        findings.ok(Subject::Cluster, "cluster", what);
    }
    findings.0.extend(problems);
    if let Some(limit) = fleet.layout_limit().filter(|it| !it.is_accepted) {
        let note = limit.note;
        findings.warn(Subject::Cluster, "cluster", note.what, note.advice);
    }
}
