//! The part of `check` that uses the model of the whole fleet: domUs that hang, failovers that
//! would not work, hosts that have lost files, and domUs that depend on this host.
//!
//! Each result is a [`Finding`]. It has a subject, the name of the check that has made it (such as
//! `"drbd"` or `"failover"`), and a note with advice.

use std::collections::HashSet;

use crate::core::fleet::{Dependent, Fleet};
use crate::core::health::{HostFacts, Level};
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Note;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

/// Reports the domUs that hang, and removes the findings that call them ready to migrate. A domU
/// hangs if DRBD holds up its I/O, as without a quorum, or if its resync has stalled.
pub(super) fn check_hangs(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let fleet = Fleet::new(facts.here.clone(), facts.peer_answers.to_vec());
    for domu in fleet.domus_named(facts.domus.iter().map(|checked| &checked.domu)) {
        for hang in domu
            .problems()
            .iter()
            .filter(|reported| reported.problem.is_hang())
        {
            let note = hang.note(&facts.here.host);
            findings.retain(|finding| finding.ready_domu() != Some(&domu.name));
            findings.push(Finding::fault(&domu.name, "drbd", note));
        }
    }
}

/// Reports what the death of a host would leave down, as found by the rehearsal, which plans a
/// failover for each host. These are warnings at most, so nothing is refused because of them.
pub(super) fn check_failovers(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    // A risk that only follows from a reported fault, such as a lost connection, is left out. So
    // this check has to come after those that find such faults.
    let faults = findings
        .iter()
        .filter(|finding| finding.level() == Level::Fault);
    let domus_with_fault: HashSet<DomuName> = faults
        .filter_map(|finding| finding.subject.domu())
        .cloned()
        .collect();
    for risk in facts
        .rehearsal
        .risks_not_yet_reported(&domus_with_fault, facts.peer_answers)
    {
        let note = risk.note(&facts.here.host);
        findings.push(Finding::warning(&risk.domu, "failover", note));
    }
    for risk in &facts.rehearsal.restart_risks {
        findings.push(Finding::warning(&risk.domu, "restart", risk.note.clone()));
    }
    for shortage in &facts.rehearsal.shortages {
        let about = Subject::Host(shortage.dying_host.clone());
        findings.push(facts.low_memory_finding(about, "failover", shortage.note()));
    }
}

impl HostFacts<'_> {
    /// The finding that the other hosts lack the memory for all domUs of one host. It is a warning,
    /// unless the operator has accepted that with the setting `ACCEPT_LOW_MEMORY`.
    pub(super) fn low_memory_finding(
        &self,
        about: Subject,
        check: &'static str,
        note: Note,
    ) -> Finding {
        if self.rehearsal.accepts_low_memory {
            Finding::ok(about, check, msg!("accepted: {}", note.what))
        } else {
            Finding::warning(about, check, note)
        }
    }
}

/// Warns of each host that cannot read its record, and so could start no domU.
pub(super) fn check_records(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for (inventory, _) in facts.answered_hosts() {
        for problem in inventory
            .problems
            .iter()
            .filter(|it| it.kind == ProblemKind::RecordLost)
        {
            let note = problem.finding(&inventory.host, &facts.here.host).note;
            findings.push(Finding::warning(&inventory.host, "failover", note));
        }
    }
}

impl Finding {
    /// The warning for a host that has lost files which `init` would restore. Its advice is worded
    /// for an operator on `this_host`.
    pub(crate) fn of_lost_files(
        host: &HostName,
        problem: &HostProblem,
        this_host: &HostName,
    ) -> Finding {
        Finding::warning(host, "table", problem.finding(host, this_host).note)
    }

    /// The warning for one of [`Fleet::gaps_here`].
    pub(crate) fn of_gap(note: Note) -> Finding {
        Finding::warning(Subject::Drbd, "drbd", note)
    }

    /// The warning for a failed disk of this host, whose domU is not among the checked ones.
    pub(crate) fn of_failed_disk(this_host: &HostName, problem: &HostProblem) -> Finding {
        Finding::warning(
            this_host,
            "drbd",
            Note::new(problem.what.clone(), problem.all_advice(this_host)),
        )
    }

    /// The fault for a domU that needs this host, and so would make `migrate ALL` fail.
    pub(crate) fn of_dependent(dependent: &Dependent) -> Finding {
        let note = dependent.note();
        Finding::fault(
            Subject::DomainOrResource(dependent.name.clone()),
            "dependent",
            note,
        )
    }

    /// The warning for a domU that is still here, and will need this host after `migrate ALL`.
    pub(crate) fn of_foreseen_dependent(dependent: &Dependent) -> Finding {
        let note = dependent.note();
        let what = msg!(
            "after migrate ALL, this host must stay up: {} {}",
            dependent.name,
            note.what
        );
        Finding::warning(
            Subject::DomainOrResource(dependent.name.clone()),
            "dependent",
            Note::new(what, note.advice),
        )
    }

    /// The domU of this finding, if it says that the domU is ready to migrate or to return.
    pub(crate) fn ready_domu(&self) -> Option<&DomuName> {
        if self.code == super::READY {
            self.subject.domu()
        } else {
            None
        }
    }
}
