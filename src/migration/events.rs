//! Emits the events of `--json` that come before the migration of one domU.
//!
//! `context.events` is the function that prints an event. Without `--json` there is none.

use crate::core::migration::precheck::Objection;
use crate::core::report::event::{Event, FailedCheck, PlannedMove, RefusedDomu};
use crate::core::report::message::ToMessage;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use crate::host::context::Context;

/// Reports the plan for one domU: its move, or its refusal if there are objections.
pub(crate) fn emit_plan(
    context: Context<'_>,
    source: &DomuView,
    to: &HostName,
    objections: &[Objection],
) {
    if !objections.is_empty() {
        return emit_refusal(context, &source.domu, &[(to.clone(), objections.to_vec())]);
    }
    let planned = PlannedMove {
        domu: source.domu.clone(),
        from: source.host.clone(),
        to: to.clone(),
        memory_mib: source.memory_needed(),
        passed_over: vec![],
    };
    emit_plan_event(context, vec![planned], vec![]);
}

/// Reports that one domU can go to none of these hosts.
pub(crate) fn emit_refusal(
    context: Context<'_>,
    domu: &DomuName,
    objections: &[(HostName, Vec<Objection>)],
) {
    emit_plan_event(context, vec![], vec![describe_refused(domu, objections)]);
}

/// Emits the same event as for several domUs. What only their planner finds stays empty: the domUs
/// that it skips, the other domains that stay behind, and the hosts that it has passed over.
fn emit_plan_event(context: Context<'_>, moves: Vec<PlannedMove>, refused: Vec<RefusedDomu>) {
    context.emit(Event::Plan {
        moves,
        refused,
        skipped: vec![],
        staying_domains: vec![],
        jobs: 1,
    });
}

/// Reports that the migration of one domU begins.
pub(crate) fn emit_begin(context: Context<'_>, source: &DomuView, to: &HostName) {
    let (domu, from) = (source.domu.clone(), source.host.clone());
    let to = to.clone();
    context.emit(Event::Begin { domu, from, to });
}

/// The failed checks for each host that the domU could go to.
pub(crate) fn describe_refused(
    domu: &DomuName,
    objections: &[(HostName, Vec<Objection>)],
) -> RefusedDomu {
    let failed_checks = objections.iter().flat_map(|(host, list)| {
        list.iter().map(|objection| FailedCheck {
            host: host.clone(),
            check: objection.check.to_string(),
            what: objection.what.english(),
            expected: objection.check.expected().to_string(),
            advice: objection.advice.to_message().english(),
        })
    });
    RefusedDomu {
        domu: domu.clone(),
        objections: failed_checks.collect(),
    }
}
