//! The rehearsal of each host's death, as `status --fleet` and `check` report it.

use super::report::ProblemReport;
use crate::core::advice::Note;
use crate::core::exit::CommandResult;
use crate::core::fleet::{Domu, FailoverObstacle, Fleet, HostAnswer, Rehearsal};
use crate::core::names::{DomuName, HostName};
use crate::fleet::ask_all;
use crate::host::context::Context;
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
    Rehearsal::of_fleet(fleet, domus.iter().filter(|it| !cluster.has(&it.name)))
}

/// Adds what does not follow from a problem that the report has already.
pub(super) fn add_to_report(report: &mut ProblemReport, rehearsal: &Rehearsal, us: &HostName) {
    let subjects = report.entries.iter().filter_map(|it| it.subject.domu());
    let mut troubled: HashSet<DomuName> = subjects.cloned().collect();
    let with_silent_host = report.domus.iter().filter(|domu| domu.has_silent_host);
    troubled.extend(with_silent_host.map(|domu| domu.name.clone()));
    for risk in &rehearsal.risks {
        if !risk.obstacle.is_consequence() || !troubled.contains(&risk.domu) {
            report.add(&risk.domu, risk.note(us));
        }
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

/// The rehearsal for `check`, whose own questions are only about the domUs of this host. `named`:
/// the domUs to report, if not all. `asked`: the hosts that have findings if they gave no answer.
pub(super) fn of_all_hosts(
    context: Context<'_>,
    named: &[DomuName],
    asked: &[HostAnswer],
) -> CommandResult<Rehearsal> {
    let fleet = ask_all(context, &[])?;
    let mut rehearsal = rehearse(context.system, &fleet, &fleet.domus());
    for silent in asked.iter().filter(|it| it.answer.is_err()) {
        rehearsal.risks.retain(|risk| {
            let (FailoverObstacle::NoAnswer(host) | FailoverObstacle::NotReplicated(host)) =
                &risk.obstacle
            else {
                return true;
            };
            !host.same_host(&silent.host)
        });
    }
    if !named.is_empty() {
        rehearsal.risks.retain(|risk| named.contains(&risk.domu));
        let concerns = |domus: &[DomuName]| domus.iter().any(|domu| named.contains(domu));
        rehearsal.shortages.retain(|it| concerns(&it.domus));
    }
    Ok(rehearsal)
}
