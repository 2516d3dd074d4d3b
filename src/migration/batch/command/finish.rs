//! The end of a run: finds out what is still here, prints the summary, and chooses the exit code.
//!
//! A **reason to stay up** is something that still needs this host after the migrations, such as a
//! domU on another host that depends on a disk here. A host that `migrate ALL` has left without
//! domUs and without such a reason is marked as **emptied**, so that others do not count on it.

use crate::core::batch::{BatchPlan, BlockedDomu};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::shutdown_mark;
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::going_down::ReasonsToStayUp;
use crate::migration::batch::progress::BatchProgress;
use crate::migration::batch::recover_first::Recovery;
use crate::migration::batch::result::BatchEnd;
use crate::migration::batch::run::{BatchRun, inspection_failure, retry_inspection};
use crate::msg;
use crate::system::To;

impl BatchRun<'_> {
    /// Ends a dry run: prints what would stay here, and predicts the exit code.
    pub(super) fn end_dry_run(
        &self,
        candidates: &Candidates,
        plan: &BatchPlan,
        not_tried: &[BlockedDomu],
    ) -> CommandResult<BatchEnd> {
        self.print_not_migrated(not_tried);
        let reasons_to_stay_up = self.predict_reasons_to_stay_up(plan)?;
        self.print_reasons_to_stay_up(&reasons_to_stay_up);
        self.context.out(if plan.moves.is_empty() {
            msg!("Nothing to migrate. No changes made (dry run).")
        } else {
            msg!("No changes made (dry run).")
        });
        // At a shutdown, `xendomains` stops the domains that were not selected.
        let is_complete = not_tried.is_empty()
            && (candidates.unselected_domains.is_empty() || self.request.is_shutdown);
        let exit = if is_complete && reasons_to_stay_up.allows_going_down() {
            Exit::Done
        } else {
            Exit::PartlyFailed
        };
        Ok(BatchEnd::from_exit(exit))
    }

    /// Finds out where the domUs are now, and prints the summary.
    pub(super) fn finish(
        mut self,
        recovery: &Recovery,
        mut progress: BatchProgress<'_>,
    ) -> CommandResult<BatchEnd> {
        let (context, request) = (self.context, self.request);
        self.here = self.mark_emptied_and_inspect(&progress)?;
        // Save the list of evacuated domUs before the wait below, during which the host may be
        // switched off.
        self.finish_evacuated_list();
        let mut reasons_to_stay_up = ReasonsToStayUp::default();
        // An exit code cannot prevent a shutdown, so wait for the reasons to stay up to end.
        if request.is_shutdown {
            if request.empties_host() {
                reasons_to_stay_up = self.wait_while_needed()?;
            }
            // A domU whose recovery failed at first may be elsewhere by now, because its migration
            // to this host was rolled back. That is no failure of the evacuation.
            for domu in &recovery.unrecovered_domus {
                if self.is_elsewhere(domu) {
                    progress.result.forget_failure(domu);
                }
            }
        }

        let result = &progress.result;
        let still_here = self.remaining_domains();
        let should_be_gone = |domain| self.is_failure_if_remaining(domain);
        let mut exit = result.exit();
        if exit == Exit::Done && still_here.iter().any(should_be_gone) {
            exit = Exit::PartlyFailed;
        }
        self.print_summary(&progress, &still_here);

        let has_moved_all = exit == Exit::Done;
        // A run that is no shutdown does not wait, and looks for the reasons only once. This call
        // also removes the mark "emptied" again, if a domU is left or there is a reason to stay up.
        if request.is_typed_migrate_all() {
            reasons_to_stay_up = self.find_reasons_to_stay_up(has_moved_all)?;
        }
        self.print_reasons_to_stay_up(&reasons_to_stay_up);
        // A run that has not moved all domUs keeps the exit code of that failure.
        let must_stay_up = has_moved_all && !reasons_to_stay_up.allows_going_down();
        if must_stay_up {
            exit = Exit::PartlyFailed;
        }
        context.emit(result.done_event(exit, &still_here, &reasons_to_stay_up.dependents));
        // Another attempt of `--wait` cannot help a domU about which a person must decide, nor one
        // that has used up its attempts.
        let hopeless_domus = [&recovery.undecided_domus[..], &self.given_up_domus].concat();
        Ok(BatchEnd {
            exit,
            may_succeed_later: must_stay_up || result.may_succeed_later(&hopeless_domus),
        })
    }

    /// Marks this host as emptied if the run has emptied it, and inspects it for the last time. If
    /// that fails, the mark is removed, and the failures are printed, because no summary follows.
    ///
    /// The mark is set first. A domU that arrives too late for the inspection then finds the mark,
    /// and the `migrate ALL` that sent it fails.
    fn mark_emptied_and_inspect(&self, progress: &BatchProgress<'_>) -> Result<HostState, Failure> {
        let (context, request) = (self.context, self.request);
        // The mark is for `migrate ALL`. A host that shuts down has a mark of its own already.
        let uses_mark = request.is_typed_migrate_all();
        if uses_mark && progress.result.exit() == Exit::Done {
            self.mark_emptied();
        }
        // The wait of a shutdown for the domUs that need this host depends on the result.
        let inspected = if request.is_shutdown {
            retry_inspection(context, || inspect_host(context))
        } else {
            inspect_host(context)
        };
        if inspected.is_err() {
            if uses_mark {
                shutdown_mark::clear_emptied(context.system);
            }
            for (_, line) in &progress.failure_lines {
                context.console.say(To::Err, line);
            }
        }
        inspected.map_err(inspection_failure)
    }

    /// Whether a domU is neither here nor on its way from or to this host.
    fn is_elsewhere(&self, domu: &DomuName) -> bool {
        let entry = self.here.state_file.state_entry(domu);
        !entry.is_some_and(|entry| entry.state.is_in_flight())
            && !self
                .domains_here()
                .iter()
                .any(|it| it.name == domu.as_str())
    }
}
