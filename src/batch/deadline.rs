//! What a run for several domUs knows of its deadline, and what it asks of its plan.

use crate::batch::request::BatchRequest;
use crate::batch::run::Run;
use crate::core::batch::Plan;
use crate::core::batch::deadline::{self, Speeds};
use crate::core::batch::planner::PlanRules;
use crate::core::settings::SettingsFile;
use crate::host::store::{history, settings};
use crate::msg;
use crate::system::To;
use std::time::Duration;

impl Run<'_> {
    /// The time limit of this run. The dry run of a shutdown takes that of the service, which it
    /// rehearses.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let request = self.request;
        let typed = request.selection().deadline;
        if typed.is_some() || !(request.is_shutdown() && request.is_dry_run()) {
            return typed;
        }
        let of_service = settings::peek(self.context.system, SettingsFile::Evacuation).deadline;
        Some(of_service.unwrap_or(deadline::OF_THE_SERVICE))
    }

    /// The speeds of earlier migrations. There are none for a cold move, which copies no memory, or
    /// for what another host sends.
    pub(super) fn speeds(&self) -> Speeds {
        if self.request.flags().cold || matches!(self.request, BatchRequest::Reverse(_)) {
            return Speeds::default();
        }
        history::speeds(self.context.system, self.context.wire)
    }

    pub(super) fn plan_rules(&self) -> PlanRules {
        let now = self.context.system.clock();
        let left = self.context.until.map(|until| until.saturating_sub(now));
        let time_left = left.or_else(|| self.deadline());
        PlanRules {
            ignored: self.request.flags().ignore.clone(),
            is_shutdown: self.request.is_shutdown(),
            time_left,
            speeds: time_left.map(|_| self.speeds()).unwrap_or_default(),
        }
    }

    pub(super) fn warn_of_overrun(&self, plan: &Plan) {
        let Some(deadline) = self.deadline() else {
            return;
        };
        let Some(overrun) = self.speeds().overrun(&plan.moves, deadline) else {
            return;
        };
        let selection = self.request.selection();
        let is_of_service = selection.as_service || selection.deadline.is_none();
        let advice = is_of_service.then(|| overrun.longer_deadline());
        let text = msg!("Warning: {}", overrun.describe());
        let console = self.context.console;
        console.advise(To::Warning, &text, advice.as_slice(), 2);
    }
}
