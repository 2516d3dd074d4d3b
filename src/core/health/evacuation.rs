//! What `migrate ALL` and the evacuation at a shutdown would do now.

use crate::core::advice::{Advice, Note};
use crate::core::batch::Plan;
use crate::core::batch::planner::{PlanRules, Planner};
use crate::core::diagnostic::Subject;
use crate::core::health::{Finding, HostFacts};
use crate::core::migration::{Migration, Transfer};
use crate::core::names::join;
use crate::msg;

/// The warning that the domUs will not all have left when the deadline is over.
pub(super) fn deadline(facts: &HostFacts<'_>, found: &mut Vec<Finding>) {
    let Some(deadline) = facts.evacuation else {
        return;
    };
    let plan = facts.plan_of_all(PlanRules {
        is_shutdown: true,
        time_left: Some(deadline),
        speeds: facts.speeds.clone(),
        ..PlanRules::default()
    });
    if let Some(overrun) = facts.speeds.overrun(&plan.moves, deadline) {
        let (what, advice) = (overrun.describe(), overrun.longer_deadline());
        found.push(Finding::warning(
            Subject::Shutdown,
            "deadline",
            Note::new(what, [advice]),
        ));
    }
}

/// Warns if the domUs do not all fit on the other hosts, although each one may fit on some host.
/// `migrate ALL` migrates all or none.
pub(super) fn memory(facts: &HostFacts<'_>, found: &mut Vec<Finding>) {
    let plan = facts.plan_of_all(PlanRules::default());
    if plan.is_whole() {
        return;
    }
    let what = msg!(
        "migrate ALL: not enough memory on the other hosts for {}",
        join(plan.left.iter().map(|left| &left.domu), ", ")
    );
    let advice = Advice::Do(msg!("Free memory there, or use --partial."));
    found.push(facts.low_memory(Subject::AllDomus, "memory", Note::new(what, [advice])));
}

impl HostFacts<'_> {
    /// The plan for the domUs that run here. One that could not migrate even alone has a finding of
    /// its own, and is not in it.
    pub(crate) fn plan_of_all(&self, rules: PlanRules) -> Plan {
        let empties_source = !rules.is_shutdown;
        let mut planner = Planner::new(rules);
        for wanted in &self.domus {
            let here = self.snapshot_here(wanted);
            let Some(here) = here.filter(|here| here.running().is_some()) else {
                continue;
            };
            let mut choices = Vec::new();
            for host in &wanted.route {
                if let Some(there) = self.snapshot_on(host, wanted) {
                    let migration = Migration {
                        empties_source,
                        own_transport: wanted.own_transport,
                        ..Migration::planned(here, host, false, Transfer::Live, self.here.now)
                    };
                    choices.push(planner.choice(here, there, &migration));
                }
            }
            let _ = planner.add_if_possible_alone(here, choices);
        }
        planner.plan()
    }
}
