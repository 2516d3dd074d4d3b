//! The part of `check` that plans `migrate ALL` and the evacuation at a shutdown, and warns if
//! memory or time would run out. In `--json` the two checks are called `memory` and `deadline`.

use crate::check::decide::fleet::report_low_memory;
use crate::check::decide::{Findings, HostFacts};
use crate::core::batch::BatchPlan;
use crate::core::batch::planner::{PlanRules, Planner};
use crate::core::migration::{Migration, Transfer};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::Subject;
use crate::core::report::names::join;
use crate::msg;

/// Warns if the domUs will not all have left by the deadline of the evacuation.
pub(super) fn check_deadline(facts: &HostFacts<'_>, findings: &mut Findings) {
    let Some(deadline) = facts.evacuation_deadline else {
        return;
    };
    let plan = facts.plan_migrate_all(PlanRules {
        is_shutdown: true,
        time_left: Some(deadline),
        speeds: facts.speeds.clone(),
        ..PlanRules::default()
    });
    if let Some(overrun) = facts.speeds.predict_overrun(&plan.moves, deadline) {
        let (what, advice) = (overrun.describe(), overrun.longer_deadline_advice());
        findings.warn(Subject::Shutdown, "deadline", what, [advice]);
    }
}

/// Warns if the domUs do not all fit on the other hosts, although each one may fit on some host.
/// That matters because `migrate ALL` migrates all or none.
pub(super) fn check_memory(facts: &HostFacts<'_>, findings: &mut Findings) {
    let plan = facts.plan_migrate_all(PlanRules::default());
    if plan.can_migrate_all() {
        return;
    }
    let what = msg!(
        "migrate ALL: not enough memory on the other hosts for {}",
        join(plan.blocked_domus.iter().map(|blocked| &blocked.domu), ", ")
    );
    let advice = Advice::Do(msg!("Free memory there, or use --partial."));
    let note = Note::new(what, [advice]);
    report_low_memory(facts, Subject::AllDomus, "memory", note, findings);
}

impl HostFacts<'_> {
    /// Plans the migration of all domUs that run here, each to one of the hosts that it may go to.
    pub(crate) fn plan_migrate_all(&self, rules: PlanRules) -> BatchPlan {
        // A typed `migrate ALL` refuses a target that has just been emptied and may reboot, because
        // that refusal does no harm. An evacuation has to get the domUs away, so it accepts one.
        let refuses_emptied_target = !rules.is_shutdown;
        let is_reverse = false;
        let mut planner = Planner::new(rules);
        for domu in &self.domus {
            let here = self.view_here(domu);
            let Some(here) = here.filter(|here| here.running_domain().is_some()) else {
                continue;
            };
            let mut targets = Vec::new();
            for host in &domu.route {
                if let Some(there) = self.view_on(host, domu) {
                    let migration = Migration {
                        is_typed_migrate_all: refuses_emptied_target,
                        has_custom_transport: domu.has_custom_transport,
                        ..Migration::planned(here, host, is_reverse, Transfer::Live, self.here.now)
                    };
                    targets.push(planner.check_target(here, there, &migration));
                }
            }
            // A domU that could not migrate even alone is left out. It has a finding of its own.
            if planner.plan_for_one(here, &targets).can_migrate_all() {
                planner.add(here, targets);
            }
        }
        planner.plan()
    }
}
