//! The events of `--json` before the migration of one domU.

use crate::core::event::{Against, Event, PlannedMove, Refused};
use crate::core::message::ToMessage;
use crate::core::migration::precheck::Objection;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;

/// Reports the plan for one domU: its move, or its refusal if there are objections.
pub(crate) fn plan(
    context: Context<'_>,
    source: &DomuSnapshot,
    to: &HostName,
    objections: &[Objection],
) {
    if !objections.is_empty() {
        return refusal(context, &source.domu, &[(to.clone(), objections.to_vec())]);
    }
    let planned = PlannedMove {
        domu: source.domu.clone(),
        from: source.host.clone(),
        to: to.clone(),
        memory_mib: source.memory_needed(),
        passed_over: vec![],
    };
    report_plan(context, vec![planned], vec![]);
}

/// Reports that one domU can go to none of these hosts.
pub(crate) fn refusal(
    context: Context<'_>,
    domu: &DomuName,
    objections: &[(HostName, Vec<Objection>)],
) {
    report_plan(context, vec![], vec![refused(domu, objections)]);
}

fn report_plan(context: Context<'_>, moves: Vec<PlannedMove>, left: Vec<Refused>) {
    if let Some(events) = context.events {
        events(&Event::Plan {
            moves,
            left,
            skipped: vec![],
            stays: vec![],
            jobs: 1,
        });
    }
}

/// Reports that the migration of one domU begins.
pub(crate) fn begin(context: Context<'_>, source: &DomuSnapshot, to: &HostName) {
    if let Some(events) = context.events {
        let (domu, from) = (source.domu.clone(), source.host.clone());
        let to = to.clone();
        events(&Event::Begin { domu, from, to });
    }
}

/// The failed checks for each host that the domU could go to.
pub(crate) fn refused(domu: &DomuName, objections: &[(HostName, Vec<Objection>)]) -> Refused {
    let objections = objections.iter().flat_map(|(host, list)| {
        list.iter().map(|o| Against {
            host: host.clone(),
            check: o.check.to_string(),
            what: o.what.english(),
            expected: o.check.expected().to_string(),
            advice: o.advice.to_message().english(),
        })
    });
    Refused {
        domu: domu.clone(),
        objections: objections.collect(),
    }
}
