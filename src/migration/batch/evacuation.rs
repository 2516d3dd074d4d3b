//! The retries of `migrate --shutdown`, which migrates all domUs away while the host shuts down.
//!
//! A domU that is still here at the end is stopped with the host. So after the first plan has run,
//! the hosts are inspected again and further plans are made. That goes on until the deadline, as
//! long as a failed migration is worth another attempt, or one is *delayed*: held up by something
//! that can end by itself.

use crate::core::batch::BatchPlan;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::store::shutdown_mark;
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::print_once::print_once;
use crate::migration::batch::progress::BatchProgress;
use crate::migration::batch::run::{
    BatchRun, INSPECTION_INTERVAL, inspection_failure, retry_inspection,
};
use crate::msg;
use crate::system::console::RedirectedConsole;
use std::collections::{BTreeMap, BTreeSet};

/// After this many failures that no delay explains, a domU is not sent to the same host again.
const MAX_ATTEMPTS: u32 = 3;

/// How many times each migration has failed, by its domU and its target.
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
        // The inspections are repeated, and would print the same warnings each time.
        let say = print_once(context.console);
        let without_repeats = Context {
            console: &RedirectedConsole::new(context.console, &say),
            ..context
        };
        let mut failed = FailedAttempts::default();
        self.run_plan(plan, progress);
        failed.count_failures(plan, progress);
        // A domU that is still on its way to this host must leave again, so the next plan needs it.
        shutdown_mark::wait_for_arrivals(context, &self.here.host, context.deadline);
        while let Some(plan) = self.wait_for_plan(without_repeats, &mut failed, progress)? {
            // An error is ignored here: the list of evacuated domUs is written again at the end,
            // with a warning if that fails.
            let _ = self.evacuated.add(context.system, plan.domus());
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
        // A failed migration is repeated only after a pause.
        let mut has_paused = false;
        let mut has_just_found_nothing = false;
        while !context.should_stop() {
            let remaining = retry_inspection(context, || self.inspect_remaining(context))?;
            let Some(candidates) = remaining else {
                break;
            };

            // A host that was not tried yet is better than a second attempt.
            let first_attempts = plan_without(&candidates, &self.tried_migrations, failed);
            if !first_attempts.moves.is_empty() {
                return Ok(Some(first_attempts));
            }

            // Only second attempts and waiting are left, and they need a deadline to end them.
            if context.deadline.is_none() {
                break;
            }
            record_delays(context, &candidates, failed);
            let retries = plan_without(&candidates, &failed.given_up(), failed);
            if has_paused && !retries.moves.is_empty() {
                return Ok(Some(retries));
            }
            progress.result.update_reasons(&retries.blocked_domus);

            let is_worth_waiting = !retries.moves.is_empty() || !candidates.delays.is_empty();
            if is_worth_waiting {
                context.sleep(INSPECTION_INTERVAL);
                has_paused = true;
                has_just_found_nothing = false;
            } else if has_just_found_nothing {
                break;
            } else {
                // One inspection can be wrong, because the hosts are not inspected at the same
                // moment. So a second one, which follows at once, has to confirm it.
                has_just_found_nothing = true;
            }
        }
        Ok(None)
    }

    /// Recovers interrupted migrations, and inspects the domUs that still have to leave.
    /// `None`: no such domU is left.
    fn inspect_remaining(&mut self, context: Context<'_>) -> CommandResult<Option<Candidates>> {
        self.inspect_here_after_migrations()?;
        if self.recover_interrupted(context).found_interrupted {
            self.inspect_here_after_migrations()?;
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

    /// Whether the domU still has a domain here, or its migration from here has no recorded end.
    fn has_to_leave(&self, domu: &DomuName) -> bool {
        let entry = self.here.state_file.state_entry(domu);
        self.here.has_domain(domu)
            || entry.is_some_and(|entry| entry.state == MigrationState::Leaving)
    }
}

/// Plans the migrations of the candidates, except those in `left_out`.
///
/// A migration that is too slow to end before the deadline comes last. It is kept out of the plan
/// while a faster one is still to come, even as a second attempt or after a delay.
fn plan_without(
    candidates: &Candidates,
    left_out: &BTreeSet<(DomuName, HostName)>,
    failed: &FailedAttempts,
) -> BatchPlan {
    let mut plan = candidates.plan_without(left_out);
    candidates.postpone_too_slow(&mut plan, &failed.given_up());
    plan
}

/// Warns of each delayed migration, and no longer holds its earlier failures against it.
fn record_delays(context: Context<'_>, candidates: &Candidates, failed: &mut FailedAttempts) {
    for delay in &candidates.delays {
        failed.0.remove(&(delay.domu.clone(), delay.host.clone()));
        context.warn(msg!(
            "{}: retrying until the deadline: {}",
            delay.domu,
            delay.why
        ));
    }
}
