//! The retries of `migrate --shutdown`, which migrates all domUs away while the host shuts down.
//!
//! A domU that is still here at the end is stopped with the host. So after the first plan has run,
//! the hosts are inspected again and further plans are made. That goes on until the deadline, as
//! long as a failed migration is worth another attempt, or one is *delayed*: held up by something
//! that can end by itself.

use crate::batch::candidates::{Candidates, DelayedMigration};
use crate::batch::progress::BatchProgress;
use crate::batch::retry::PrintOnce;
use crate::batch::run::{BatchRun, INSPECTION_INTERVAL, inspection_failure, retry_inspection};
use crate::core::batch::BatchPlan;
use crate::core::exit::{CommandResult, Exit};
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::MigrationState;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::store::shutdown_mark;
use crate::msg;
use std::collections::{BTreeMap, BTreeSet};

/// How often a migration to one host may fail although nothing is seen to be in its way.
const MAX_ATTEMPTS: u32 = 3;

/// How often each migration has failed, by its domU and its target.
#[derive(Default)]
struct FailedAttempts(BTreeMap<(DomuName, HostName), u32>);

impl FailedAttempts {
    /// Counts the migrations of this plan that have failed or were refused. An unreachable target
    /// does not count, because a lost link is waited out.
    fn count_failures(&mut self, plan: &BatchPlan, progress: &BatchProgress<'_>) {
        for planned in &plan.moves {
            let exit = progress.result.exit_of(&planned.domu);
            if !matches!(exit, None | Some(Exit::Done | Exit::Unreachable)) {
                let migration = (planned.domu.clone(), planned.to.clone());
                *self.0.entry(migration).or_default() += 1;
            }
        }
    }

    /// Forgets the failures of a migration, because this delay explains them.
    fn forget_explained_by(&mut self, delay: &DelayedMigration) {
        self.0.remove(&(delay.domu.clone(), delay.host.clone()));
    }

    /// The migrations that have failed too often to be tried again.
    fn given_up(&self) -> BTreeSet<(DomuName, HostName)> {
        self.0
            .iter()
            .filter(|(_, count)| **count >= MAX_ATTEMPTS)
            .map(|(migration, _)| migration.clone())
            .collect()
    }
}

impl BatchRun<'_> {
    /// Runs the plan, and then further plans for the domUs that are still here or have arrived.
    pub(super) fn evacuate(
        &mut self,
        plan: &BatchPlan,
        progress: &mut BatchProgress<'_>,
    ) -> CommandResult<()> {
        let context = self.context;
        let console = PrintOnce::new(context.console);
        let without_repeats = Context {
            console: &console,
            ..context
        };
        let mut failed = FailedAttempts::default();
        self.run_plan(plan, progress);
        failed.count_failures(plan, progress);
        // A domU that is still on its way to this host must leave again, so the next plan needs it.
        shutdown_mark::wait_for_arrivals(context, &self.here.host, context.deadline);
        while let Some(plan) = self.wait_for_plan(without_repeats, &mut failed, progress)? {
            let domus = plan.moves.iter().map(|m| m.domu.clone());
            // An error is ignored here: the list of evacuated domUs is written again at the end,
            // with a warning if that fails.
            let _ = self.evacuated.add(context.system, domus);
            self.run_further_plan(&plan, progress);
            failed.count_failures(&plan, progress);
        }
        Ok(())
    }

    /// Inspects the hosts until a domU can migrate, and returns the plan. `None`: no domU will, or
    /// the time is over.
    fn wait_for_plan(
        &mut self,
        context: Context<'_>,
        failed: &mut FailedAttempts,
        progress: &mut BatchProgress<'_>,
    ) -> CommandResult<Option<BatchPlan>> {
        // This call has slept at least once, so a migration that has failed may be repeated.
        let mut has_paused = false;
        // The previous inspection found nothing to do or to wait for.
        let mut was_hopeless = false;
        while !context.should_stop() {
            let remaining = retry_inspection(context, || self.inspect_remaining(context))?;
            let Some(candidates) = remaining else {
                break;
            };
            // A host that was not tried yet is better than a second attempt, so this plan leaves
            // out the migrations that were tried. One that cannot end before the deadline waits for
            // all that can, including second attempts.
            let mut first_attempts = candidates.plan(&self.tried_migrations);
            candidates.postpone_too_slow(&mut first_attempts, &failed.given_up());
            if !first_attempts.moves.is_empty() {
                return Ok(Some(first_attempts));
            }
            // Second attempts and waiting need a deadline to end them.
            if context.deadline.is_none() {
                break;
            }
            for delay in &candidates.delays {
                failed.forget_explained_by(delay);
                context.warn(msg!(
                    "{}: retrying until the deadline: {}",
                    delay.domu,
                    delay.why
                ));
            }
            // This plan leaves out only the migrations that have failed too often.
            let mut retries = candidates.plan(&failed.given_up());
            candidates.postpone_too_slow(&mut retries, &failed.given_up());
            // A migration is repeated only after a pause.
            if has_paused && !retries.moves.is_empty() {
                return Ok(Some(retries));
            }
            progress.result.update_reasons(&retries.blocked_domus);
            // Give up only if two inspections in a row find nothing to do or to wait for. One can
            // be wrong, because the hosts are not inspected at the same moment.
            let is_hopeless = retries.moves.is_empty() && candidates.delays.is_empty();
            if is_hopeless && was_hopeless {
                break;
            }
            was_hopeless = is_hopeless;
            // The inspection that confirms a hopeless one follows without a pause.
            if !is_hopeless {
                context.sleep(INSPECTION_INTERVAL);
                has_paused = true;
            }
        }
        Ok(None)
    }

    /// Recovers interrupted migrations, and inspects the domUs that still have to leave.
    /// `None`: no such domU is left.
    fn inspect_remaining(&mut self, context: Context<'_>) -> CommandResult<Option<Candidates>> {
        self.inspect_here_again()?;
        if self.recover_interrupted(context).found_interrupted {
            self.inspect_here_again()?;
        }
        // The domUs that Pacemaker manages are left to it.
        let managed_externally = ExternallyManagedDomus::read(context.system);
        let mut domus = self.domus_to_migrate();
        domus.retain(|domu| self.has_to_leave(domu) && !managed_externally.contains(domu));
        if domus.is_empty() {
            return Ok(None);
        }
        self.inspect(&domus).map(Some).map_err(inspection_failure)
    }

    /// Whether the domU is still here, or is not known to have arrived: its migration from here has
    /// no recorded end.
    fn has_to_leave(&self, domu: &DomuName) -> bool {
        let entry = self.here.status_file.state_entry(domu);
        self.here.has_domain(domu)
            || entry.is_some_and(|entry| entry.state == MigrationState::Leaving)
    }
}
