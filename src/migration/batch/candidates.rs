//! The candidates of a run of `migrate` or `reverse`: the domUs that may migrate, the hosts that
//! each may migrate to, and why the others do not migrate.

use crate::core::batch::planner::Planner;
use crate::core::batch::{BatchPlan, BlockedDomu};
use crate::core::migration::precheck::Objection;
use crate::core::report::event::{SkippedDomu, StayingDomain};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use std::collections::BTreeSet;

/// The selected domUs of a run, sorted by whether they can migrate.
#[derive(Default)]
pub(super) struct Candidates {
    /// Has the domUs that may migrate, each with the hosts that it may migrate to.
    pub planner: Planner,
    /// The domUs that need no migration, and why.
    pub nothing_to_do: Vec<SkippedDomu>,
    /// The domUs that do not migrate, and do not keep the others from migrating: they were moved by
    /// hand, or Pacemaker runs them.
    pub skipped: Vec<BlockedDomu>,
    /// The domUs that have no host to migrate to.
    pub blocked_domus: Vec<BlockedDomu>,
    /// Domains that run here and were not selected.
    pub unselected_domains: Vec<StayingDomain>,
    /// Further lines for `--verbose` and `--dry-run`.
    pub notes: Vec<String>,
    /// The migrations that may become possible by waiting.
    pub delays: Vec<DelayedMigration>,
}

/// A migration that is not possible now, and may become so without a person.
pub(super) struct DelayedMigration {
    pub domu: DomuName,
    pub host: HostName,
    pub why: Message,
    /// The migration would not end before the deadline anyway.
    pub is_too_slow: bool,
}

impl Candidates {
    pub(super) fn block(&mut self, domu: &DomuName, host: &HostName, why: Objection) {
        self.blocked_domus.push(domu_blocked_by(domu, host, why));
    }

    pub(super) fn skip(&mut self, domu: &DomuName, host: &HostName, why: Objection) {
        self.skipped.push(domu_blocked_by(domu, host, why));
    }

    /// Plans the migrations, without the `excluded` pairs of a domU and its target.
    pub(super) fn plan_without(&self, excluded: &BTreeSet<(DomuName, HostName)>) -> BatchPlan {
        let mut plan = self.planner.plan_without(excluded);
        plan.blocked_domus
            .extend(self.blocked_domus.iter().cloned());
        plan
    }

    /// Lets the migrations that can end before the deadline go first: as long as any of them is
    /// still to come, now or after a delay, the others are removed from the plan. `given_up` has
    /// the migrations that are not tried again.
    pub(super) fn postpone_too_slow(
        &self,
        plan: &mut BatchPlan,
        given_up: &BTreeSet<(DomuName, HostName)>,
    ) {
        // `plan` may have only first attempts, but a second attempt is still to come as well.
        let possible = self.plan_without(given_up).moves;
        let has_timely_move = possible
            .iter()
            .any(|planned| !planned.drawbacks.is_too_slow);
        let has_timely_delay = self.delays.iter().any(|delay| !delay.is_too_slow);
        if has_timely_move || has_timely_delay {
            plan.moves.retain(|planned| !planned.drawbacks.is_too_slow);
        }
    }
}

/// A domU that cannot migrate because of one objection to one host.
pub(super) fn domu_blocked_by(
    domu: &DomuName,
    host: &HostName,
    objection: Objection,
) -> BlockedDomu {
    BlockedDomu {
        domu: domu.clone(),
        objections: vec![(host.clone(), vec![objection])],
    }
}
