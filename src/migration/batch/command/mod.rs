//! One run of `migrate` or `reverse` for several domUs, from the first inspection to the summary.
//!
//! [`run`] recovers interrupted migrations and inspects the domUs and their targets (`inspection`),
//! plans, migrates, and then checks what is still here (`finish`). Two kinds of run have steps of
//! their own, and share a list (`evacuated_list`):
//!
//! * `migrate --shutdown` is the evacuation of a host that shuts down. It records the domUs that it
//!   sends away, the **evacuated** domUs.
//! * `reverse --evacuated` brings those domUs back after the boot.

mod evacuated_list;
mod finish;
mod inspection;

use crate::core::batch::BatchPlan;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::shutdown_mark;
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::lock;
use crate::migration::batch::progress::BatchProgress;
use crate::migration::batch::recover_first::Recovery;
use crate::migration::batch::request::BatchRequest;
use crate::migration::batch::result::BatchEnd;
use crate::migration::batch::run::{BatchRun, inspection_failure, retry_inspection};
use crate::migration::batch::setbacks::RetryHistory;
use crate::migration::{checks, fail_if_cancelled, migrate as migrate_one};

/// How many plans a run makes at most. Each further one tries other hosts for the domUs that a host
/// has refused.
const MAX_PLANS: usize = 3;

/// Migrates the domUs of `request`, or refuses to. `history` has the failures of the earlier
/// attempts of `--wait`, and those of this run are added to it.
pub(crate) fn run(
    context: Context<'_>,
    request: &BatchRequest,
    history: &mut RetryHistory,
) -> CommandResult<BatchEnd> {
    let _lock = lock::take(context, request)?;
    let mut run = BatchRun::new(context, request, first_inspection(context, request)?);
    run.given_up_domus = history.given_up_domus();
    migrate_one::print_other_faults(context, run.here.table.faulty_entries.len());
    run.check_names()?;
    // From here on a host that shuts down accepts no domUs. A command that was refused for an
    // unknown name has left no such mark.
    if request.is_shutdown && !request.is_dry_run() {
        shutdown_mark::mark_shutting_down(context.system, context.console);
    }
    run.evacuated = evacuated_list::read(context, request)?;

    let (recovery, candidates) = run.recover_and_inspect()?;
    let mut plan = candidates.plan_without(&run.tried_migrations);
    // Under a deadline the smallest domUs go first, so print the plan in that order.
    if run.deadline().is_some() {
        plan.moves.sort_by_key(|planned| planned.copied_mib);
    }
    run.print_or_refuse(&recovery, &candidates, &plan)?;
    run.warn_of_overrun(&plan);
    let not_tried = [&plan.blocked_domus[..], &candidates.skipped].concat();
    if request.is_dry_run() {
        return run.end_dry_run(&candidates, &plan, &not_tried);
    }
    fail_if_cancelled(context)?;

    run.begin_evacuated_list(&plan);
    // A shutdown first runs the migrations that can end before its deadline. `evacuate` then goes
    // on to make further plans for the domUs that are left.
    if request.is_shutdown {
        candidates.postpone_too_slow(&mut plan, &run.tried_migrations);
    }
    let mut progress = BatchProgress::new(context, not_tried);
    let migrated = if run.wait_while_others_would_reset() {
        progress.result.not_begun.extend(plan.domus());
        Ok(())
    } else if request.is_shutdown {
        run.evacuate(&plan, &mut progress)
    } else {
        run.migrate(&plan, &mut progress)
    };
    // The history gets the failures even if the run ends with an error here.
    history.add_run(&progress.result);
    migrated?;
    // With the failures of this run, further domUs may have used up their attempts.
    run.given_up_domus = history.given_up_domus();
    run.finish(&recovery, progress)
}

/// Inspects this host at the beginning. At a shutdown it retries. If it still fails, [`run`] ends
/// before it has marked the host as shutting down, so that is done here.
fn first_inspection(context: Context<'_>, request: &BatchRequest) -> CommandResult<HostState> {
    if !request.is_shutdown || request.is_dry_run() {
        return Ok(inspect_host(context)?);
    }
    let inspected = retry_inspection(context, || inspect_host(context).map_err(Failure::from));
    inspected.inspect_err(|_| shutdown_mark::mark_shutting_down(context.system, context.console))
}

impl BatchRun<'_> {
    /// Prints the plan. Refuses it if some domUs cannot migrate and `--partial` is not given.
    fn print_or_refuse(
        &self,
        recovery: &Recovery,
        candidates: &Candidates,
        plan: &BatchPlan,
    ) -> Result<(), Failure> {
        let is_refused = !plan.can_migrate_all() && !self.request.allows_partial();
        // The refusal names the blocked domUs itself, so a refused plan is only printed as JSON.
        let prints_json = self.context.events.is_some();
        if !is_refused || prints_json {
            self.print_plan(candidates, plan);
        }
        if !is_refused {
            return Ok(());
        }
        let (us, verb) = (&self.here.host, self.request.verb());
        let mut failure = checks::refusal_of_plan(self.context, us, verb, plan, recovery.was_tried);
        // A person must decide about an interrupted migration, and the exit code says so.
        if !recovery.undecided_domus.is_empty() {
            failure.exit = Exit::Undecided;
        }
        Err(failure)
    }

    /// Runs the plan, and then plans what did not migrate for hosts that have not refused it yet.
    fn migrate(
        &mut self,
        plan: &BatchPlan,
        progress: &mut BatchProgress<'_>,
    ) -> Result<(), Failure> {
        self.run_plan(plan, progress);
        for _ in 1..MAX_PLANS {
            let result = &progress.result;
            if self.context.should_stop() || result.is_aborted || result.to_replan.is_empty() {
                break;
            }
            self.inspect_here_after_migrations()?;
            let candidates = self
                .inspect(&progress.result.to_replan)
                .map_err(inspection_failure)?;
            let plan = candidates.plan_without(&self.tried_migrations);
            if plan.moves.is_empty() {
                break;
            }
            self.run_further_plan(&plan, progress);
        }
        Ok(())
    }
}
