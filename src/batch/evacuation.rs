//! `migrate --shutdown`: what is still here at the end is stopped with the host. So it tries again
//! until the deadline, as long as a domU is held up by something that can end by itself.

use crate::batch::candidates::{Candidates, Delay};
use crate::batch::progress::BatchProgress;
use crate::batch::retry::PrintOnce;
use crate::batch::run::{PAUSE, Run, inspection_failure, patiently};
use crate::core::batch::Plan;
use crate::core::exit::{CommandResult, Exit};
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::MigrationState;
use crate::host::context::Context;
use crate::host::observe::conflicts::ClusterDomus;
use crate::host::store::shutdown_mark;
use crate::msg;
use std::collections::{BTreeMap, BTreeSet};

/// How often a migration to one host may fail although nothing is seen to be in its way.
const ATTEMPTS: u32 = 3;

/// How often each migration has failed.
#[derive(Default)]
struct FailedAttempts(BTreeMap<(DomuName, HostName), u32>);

impl FailedAttempts {
    fn count(&mut self, plan: &Plan, progress: &BatchProgress<'_>) {
        for planned in &plan.moves {
            let exit = progress.result.exit_of(&planned.domu);
            if !matches!(exit, None | Some(Exit::Done | Exit::Unreachable)) {
                let migration = (planned.domu.clone(), planned.to.clone());
                *self.0.entry(migration).or_default() += 1;
            }
        }
    }

    /// Forgets the failures of a migration, because this delay explains them.
    fn excuse(&mut self, delay: &Delay) {
        self.0.remove(&(delay.domu.clone(), delay.host.clone()));
    }

    fn given_up(&self) -> BTreeSet<(DomuName, HostName)> {
        self.0
            .iter()
            .filter(|(_, count)| **count >= ATTEMPTS)
            .map(|(migration, _)| migration.clone())
            .collect()
    }
}

impl Run<'_> {
    /// Runs the plan, and then further plans for the domUs that are still here or have arrived.
    pub(super) fn evacuate(
        &mut self,
        plan: &Plan,
        progress: &mut BatchProgress<'_>,
    ) -> CommandResult<()> {
        let context = self.context;
        let console = PrintOnce::new(context.console);
        let quiet = Context {
            console: &console,
            ..context
        };
        let mut failed = FailedAttempts::default();
        self.run_plan(plan, progress);
        failed.count(plan, progress);
        shutdown_mark::wait_for_arrivals(context, &self.here.host, context.until);
        while let Some(plan) = self.wait_for_plan(quiet, &mut failed, progress)? {
            let domus = plan.moves.iter().map(|m| m.domu.clone());
            // The list is written again at the end, which reports a failure.
            let _ = self.evacuated.add(context.system, domus);
            self.run_further_plan(&plan, progress);
            failed.count(&plan, progress);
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
    ) -> CommandResult<Option<Plan>> {
        let mut has_paused = false;
        let mut was_hopeless = false;
        while !context.stopping() {
            let Some(candidates) = patiently(context, || self.inspect_remaining(context))? else {
                break;
            };
            // A host that was not tried yet is better than a second attempt.
            let mut plan = candidates.plan(&self.tried);
            candidates.put_off_late(&mut plan, &failed.given_up());
            if !plan.moves.is_empty() {
                return Ok(Some(plan));
            }
            if context.until.is_none() {
                break;
            }
            for delay in &candidates.delays {
                failed.excuse(delay);
                context.warn(msg!(
                    "{}: retrying until the deadline: {}",
                    delay.domu,
                    delay.why
                ));
            }
            let mut plan = candidates.plan(&failed.given_up());
            candidates.put_off_late(&mut plan, &failed.given_up());
            if has_paused && !plan.moves.is_empty() {
                return Ok(Some(plan));
            }
            progress.result.update_reasons(&plan.left);
            // Two hosts are not seen in the same moment, so a second inspection has to confirm
            // this.
            let is_hopeless = plan.moves.is_empty() && candidates.delays.is_empty();
            if is_hopeless && was_hopeless {
                break;
            }
            was_hopeless = is_hopeless;
            if !is_hopeless {
                context.sleep(PAUSE);
                has_paused = true;
            }
        }
        Ok(None)
    }

    /// Recovers interrupted migrations, and inspects the domUs that still have to leave, if any.
    fn inspect_remaining(&mut self, context: Context<'_>) -> CommandResult<Option<Candidates>> {
        self.inspect_here_again()?;
        if self.recover_interrupted(context).any {
            self.inspect_here_again()?;
        }
        let cluster = ClusterDomus::read(context.system);
        let mut domus = self.domus();
        domus.retain(|domu| self.has_to_leave(domu) && !cluster.has(domu));
        if domus.is_empty() {
            return Ok(None);
        }
        self.inspect(&domus).map(Some).map_err(inspection_failure)
    }

    fn has_to_leave(&self, domu: &DomuName) -> bool {
        let entry = self.here.status_file.state_entry(domu);
        self.here.has_domain(domu)
            || entry.is_some_and(|entry| entry.state == MigrationState::Leaving)
    }
}
