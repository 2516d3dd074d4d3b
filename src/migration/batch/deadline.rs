//! The deadline of a run for several domUs: finds the time limit, passes it to the planner with the
//! speeds of earlier migrations, and warns if the plan will not end in time.

use crate::core::batch::BatchPlan;
use crate::core::batch::deadline::{self, MigrationSpeeds};
use crate::core::batch::planner::PlanRules;
use crate::core::config::settings::SettingsFile;
use crate::host::store::{history, settings};
use crate::migration::batch::run::BatchRun;
use crate::msg;
use crate::system::To;
use std::time::Duration;

impl BatchRun<'_> {
    /// The time limit of this run, from `--deadline`. `migrate --shutdown --dry-run` rehearses what
    /// the evacuation service does at a shutdown, so without that option it takes the service's
    /// limit.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let request = self.request;
        let from_option = request.selection.deadline;
        let rehearses_shutdown = request.is_shutdown && request.is_dry_run();
        if from_option.is_some() || !rehearses_shutdown {
            return from_option;
        }
        let of_service =
            settings::read_without_warnings(self.context.system, SettingsFile::Evacuation)
                .evacuation_deadline;
        Some(of_service.unwrap_or(deadline::DEFAULT_SERVICE_DEADLINE))
    }

    /// The speeds to expect, from earlier migrations and `--bwlimit`. There are none for a cold
    /// move, which copies no memory, or for `reverse`, where another host sends the memory.
    pub(super) fn speeds(&self) -> MigrationSpeeds {
        if self.request.flags.cold || self.request.is_reverse {
            return MigrationSpeeds::default();
        }
        history::speeds(self.context.system, self.request.flags.wire)
    }

    /// What the planner must know of this run. It needs the speeds only if there is a time limit.
    pub(super) fn plan_rules(&self) -> PlanRules {
        let now = self.context.system.clock();
        // The context has the moment at which `--deadline` is over. A rehearsal that takes the
        // service's limit has no such moment, and plans with the whole limit.
        let until_deadline = self.context.deadline.map(|until| until.saturating_sub(now));
        let time_left = until_deadline.or_else(|| self.deadline());
        PlanRules {
            ignored_checks: self.request.flags.ignore.clone(),
            is_shutdown: self.request.is_shutdown,
            time_left,
            speeds: match time_left {
                Some(_) => self.speeds(),
                None => MigrationSpeeds::default(),
            },
        }
    }

    /// Prints a warning if the planned migrations are expected to last longer than the whole time
    /// limit. Unlike the planner, this does not deduct the time that has passed already.
    pub(super) fn warn_of_overrun(&self, plan: &BatchPlan) {
        let Some(deadline) = self.deadline() else {
            return;
        };
        let Some(overrun) = self.speeds().predict_overrun(&plan.moves, deadline) else {
            return;
        };
        let selection = &self.request.selection;
        // The advice is to raise the service's limit, so it is left out for a limit that was typed.
        // The limit is the service's in two cases: this is the service itself (`--as-service`), or
        // a rehearsal that had no `--deadline` and so took it from the settings.
        let is_limit_of_service = selection.as_service || selection.deadline.is_none();
        let advice = is_limit_of_service.then(|| overrun.longer_deadline_advice());
        let text = msg!("Warning: {}", overrun.describe());
        self.context
            .print_with_advice(To::Warning, &text, advice.as_slice());
    }
}
