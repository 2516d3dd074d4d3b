//! One run of `migrate` or `reverse` for several domUs, from the first inspection to the summary.
//!
//! [`run`] recovers interrupted migrations, inspects the domUs and their targets, plans, migrates,
//! and then checks what is still here. Two kinds of run have steps of their own:
//!
//! * `migrate --shutdown` is the evacuation of a host that shuts down. It keeps a list of the domUs
//!   that it sends away, the **evacuated** domUs.
//! * `reverse --evacuated` brings back the domUs of that list after the boot.
//!
//! A **reason to stay up** is something that still needs this host after the migrations, such as a
//! domU on another host that depends on a disk here. A host that `migrate ALL` has left without
//! domUs and without such a reason is marked as **emptied**, so that others do not count on it.

use crate::batch::candidates::{Candidates, blocked_by};
use crate::batch::going_down::ReasonsToStayUp;
use crate::batch::progress::BatchProgress;
use crate::batch::recover_first::Recovery;
use crate::batch::request::BatchRequest;
use crate::batch::result::BatchEnd;
use crate::batch::run::{BatchRun, inspection_failure, retry_inspection};
use crate::batch::setbacks::RetryHistory;
use crate::batch::{lock, remaining};
use crate::core::batch::{BatchPlan, BlockedDomu};
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::migration::precheck::{Check, Objection};
use crate::core::names::DomuName;
use crate::core::status_file::PATH as STATE_FILE;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::observe::inspect::{self, HostState, InspectError};
use crate::host::store::shutdown_list::{self, EvacuatedDomus};
use crate::host::store::{shutdown_mark, status_file};
use crate::migration::{fail_if_cancelled, migrate as migrate_one, session};
use crate::msg;
use crate::system::To;
use std::collections::BTreeSet;

/// How many plans a run makes at most. Each further one tries other hosts for the domUs that a host
/// has refused.
const MAX_PLANS: usize = 3;

/// Migrates the domUs of `request`, or refuses to. `history` has the failures of the earlier
/// attempts of `--wait`, and those of this run are added to it.
pub(crate) fn run(
    context: Context<'_>,
    request: &BatchRequest<'_>,
    history: &mut RetryHistory,
) -> CommandResult<BatchEnd> {
    let _lock = lock::take(context, request)?;
    let mut run = BatchRun::new(context, request, first_inspection(context, request)?);
    run.given_up_domus = history.given_up_domus();
    run.warn_of_faulty_table_lines();
    run.check_names()?;
    if request.is_shutdown() && !request.is_dry_run() {
        shutdown_mark::mark_shutting_down(context.system, context.console);
    }
    run.evacuated = read_evacuated_list(context, request)?;
    if request.is_reverse_evacuated() {
        run.warn_of_domus_not_brought_back();
    }

    let (recovery, candidates) = run.recover_and_inspect()?;
    let mut plan = candidates.plan(&run.tried_migrations);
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
    if request.is_shutdown() {
        candidates.postpone_too_slow(&mut plan, &run.tried_migrations);
    }
    let mut progress = BatchProgress::new(context, plan.moves.len(), not_tried);
    let migrated = if request.is_shutdown() {
        run.evacuate(&plan, &mut progress)
    } else {
        run.migrate(&plan, &mut progress)
    };
    progress.result.add_to_retry_history(history);
    migrated?;
    // With the failures of this run, further domUs may have used up their attempts.
    run.given_up_domus = history.given_up_domus();
    run.finish(&recovery, progress)
}

/// Reads the list of evacuated domUs. Only `reverse --evacuated` fails if it is unreadable, because
/// it selects its domUs from the list. Any other run can migrate without it.
fn read_evacuated_list(
    context: Context<'_>,
    request: &BatchRequest<'_>,
) -> CommandResult<EvacuatedDomus> {
    match EvacuatedDomus::read(context.system) {
        Ok(list) => Ok(list),
        Err(failure) if request.is_reverse_evacuated() => Err(failure),
        Err(_) => Ok(EvacuatedDomus::default()),
    }
}

/// Inspects this host at the beginning. At a shutdown the host is marked as going down even if the
/// inspection fails, so that it accepts no more domUs.
fn first_inspection(context: Context<'_>, request: &BatchRequest<'_>) -> CommandResult<HostState> {
    if !request.is_shutdown() || request.is_dry_run() {
        return session::host_state(context);
    }
    let inspected = retry_inspection(context, || session::host_state(context));
    inspected.inspect_err(|_| shutdown_mark::mark_shutting_down(context.system, context.console))
}

impl BatchRun<'_> {
    fn warn_of_faulty_table_lines(&self) {
        // Count the lines, not the errors: one line can have several.
        let faults = self.here.table.faults.iter();
        let faulty_lines: BTreeSet<u32> = faults.map(|fault| fault.line).collect();
        migrate_one::print_other_faults(self.context, faulty_lines.len());
    }

    /// Names the domUs that are away, but not because of the shutdown.
    fn warn_of_domus_not_brought_back(&self) {
        for entry in &self.here.status_file.state_entries {
            if let Some(why) = self.evacuated.why_not_brought_back(entry) {
                self.context.warn(msg!("Warning: {}", why));
            }
        }
    }

    /// Recovers interrupted migrations, then inspects all domUs.
    ///
    /// While another process migrates a domU, its two hosts are not inspected at the same moment
    /// and can contradict each other. So objections count only if a second inspection confirms
    /// them.
    fn recover_and_inspect(&mut self) -> CommandResult<(Recovery, Candidates)> {
        let (mut recovery, mut candidates) = self.recover_and_inspect_once()?;
        let all_can_migrate = candidates.skipped.is_empty()
            && candidates.plan(&self.tried_migrations).can_migrate_all();
        // The second inspection recovers again, so it would repeat a recovery that has just failed.
        let has_recovery_failed = !recovery.blocked_domus.is_empty();
        if !all_can_migrate && !has_recovery_failed {
            // A refusal must not say "no changes made" if either pass has tried a recovery.
            let was_tried = recovery.was_tried;
            self.inspect_here()?;
            (recovery, candidates) = self.recover_and_inspect_once()?;
            recovery.was_tried |= was_tried;
        }
        // Every plan lists the domUs of `no_route` as blocked, so those of the recovery go there.
        candidates.no_route.append(&mut recovery.blocked_domus);
        // The notes of the recovery come first.
        candidates.notes.splice(0..0, recovery.notes.drain(..));
        Ok((recovery, candidates))
    }

    fn recover_and_inspect_once(&mut self) -> CommandResult<(Recovery, Candidates)> {
        let recovery = self.recover_interrupted(self.context);
        if recovery.found_interrupted && !self.request.is_dry_run() {
            self.inspect_here()?;
        }
        let mut domus = self.domus_to_migrate();
        domus.retain(|domu| !recovery.unrecovered_domus.contains(domu));
        if self.request.is_reverse_evacuated() {
            let is_evacuated = |entry| self.evacuated.is_away_by_shutdown(entry);
            domus.retain(|domu| {
                self.here
                    .status_file
                    .state_entry(domu)
                    .is_some_and(is_evacuated)
            });
        }
        let managed_domus = ExternallyManagedDomus::read(self.context.system);
        let (managed, domus): (Vec<DomuName>, Vec<DomuName>) = domus
            .into_iter()
            .partition(|domu| managed_domus.contains(domu));
        let mut candidates = self.inspect(&domus)?;
        self.skip_given_up(&mut candidates);
        self.skip_managed(&mut candidates.skipped, &managed_domus, &managed);
        Ok((recovery, candidates))
    }

    /// Skips the domUs that `--wait` has given up after their failures.
    fn skip_given_up(&self, candidates: &mut Candidates) {
        let skipped = &mut candidates.skipped;
        let requests = &mut candidates.planner.requests;
        for wanted in requests.extract_if(.., |wanted| self.given_up_domus.contains(&wanted.domu)) {
            let see = OwnCommand::History(&wanted.domu).as_see();
            let why = Objection::new(Check::Domu, msg!("failed, and not tried again"), see);
            skipped.push(blocked_by(&wanted.domu, &self.here.host, why));
        }
    }

    /// Reports those of the `selected` domUs that run here as skipped, because Pacemaker or libvirt
    /// manages them. That replaces any other reason for which they were skipped.
    fn skip_managed(
        &self,
        skipped: &mut Vec<BlockedDomu>,
        managed_domus: &ExternallyManagedDomus,
        selected: &[DomuName],
    ) {
        skipped.retain(|blocked| !managed_domus.contains(&blocked.domu));
        for domu in selected.iter().filter(|domu| self.here.has_domain(domu)) {
            if let Some((why, advice)) = managed_domus.short_refusal(domu) {
                let why = Objection::new(Check::Domu, why, advice);
                skipped.push(blocked_by(domu, &self.here.host, why));
            }
        }
    }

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
        let mut failure = self.refusal(plan, recovery.was_tried);
        if !recovery.undecided_domus.is_empty() {
            failure.exit = Exit::Undecided;
        }
        Err(failure)
    }

    fn end_dry_run(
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
            && (candidates.unselected_domains.is_empty() || self.request.is_shutdown());
        let exit = if is_complete && reasons_to_stay_up.is_empty() {
            Exit::Done
        } else {
            Exit::PartlyFailed
        };
        Ok(BatchEnd::from_exit(exit))
    }

    /// Notes which domUs `migrate --shutdown` sends away, or `reverse --evacuated` brings back.
    fn begin_evacuated_list(&mut self, plan: &BatchPlan) {
        let system = self.context.system;
        let domus = plan.moves.iter().map(|m| m.domu.clone());
        // Errors are ignored here, because the domUs can migrate without the list.
        // `finish_evacuated_list` writes it again, and warns if that fails.
        if self.request.is_shutdown() {
            let entries = &self.here.status_file.state_entries;
            let _ = self.evacuated.begin(system, entries, domus);
        } else if self.request.is_reverse_evacuated() {
            let _ = self.evacuated.begin_return(system, domus);
        }
    }

    /// Updates the list of evacuated domUs, and warns if they will not come back at boot.
    fn finish_evacuated_list(&mut self) {
        let (context, file) = (self.context, &self.here.status_file);
        // A domU without a state entry is at home again, and leaves the list.
        if self.request.is_reverse_evacuated()
            && let Err(failure) =
                shutdown_list::retain(context.system, |domu| file.state_entry(domu).is_some())
        {
            context.warn(msg!("Warning: {}", failure.text()));
        }
        if !self.request.is_shutdown() {
            return;
        }
        let written = self.evacuated.end(context.system, file);
        // The boot loses a state file that is only in memory. This host then no longer knows which
        // domUs are away, so it takes `rebalance`, which asks all hosts.
        let (why, command) = if status_file::is_only_in_memory(context.system) {
            (msg!("cannot write {}", STATE_FILE), OwnCommand::Rebalance)
        } else if let Err(failure) = written {
            (failure.text(), OwnCommand::ReverseAll)
        } else {
            return;
        };
        context.warn(msg!(
            "Warning: {}\n  After the boot, bring the domUs back with: {}",
            why,
            command
        ));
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
            self.inspect_here_again()?;
            let candidates = self
                .inspect(&progress.result.to_replan)
                .map_err(inspection_failure)?;
            let plan = candidates.plan(&self.tried_migrations);
            if plan.moves.is_empty() {
                break;
            }
            self.run_further_plan(&plan, progress);
        }
        Ok(())
    }

    /// Finds out where the domUs are now, and prints the summary.
    fn finish(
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
        if request.is_shutdown() {
            reasons_to_stay_up = self.wait_while_needed()?;
            self.forget_failures_of_domus_elsewhere(recovery, &mut progress);
        }

        let result = &progress.result;
        let still_here = self.remaining_domains();
        let should_be_gone = |domain| request.is_failure_if_remaining(domain);
        let mut exit = result.exit();
        if exit == Exit::Done && still_here.iter().any(should_be_gone) {
            exit = Exit::PartlyFailed;
        }
        self.print_summary(&progress, &still_here);

        let has_moved_all = exit == Exit::Done;
        // Any other run looks for the reasons once. That also takes back the mark "emptied", unless
        // the host may go down.
        if !request.is_shutdown() {
            reasons_to_stay_up = self.find_reasons_to_stay_up(has_moved_all)?;
        }
        self.print_reasons_to_stay_up(&reasons_to_stay_up);
        // A run that has not moved all domUs keeps the exit code of that failure.
        let must_stay_up = has_moved_all && !reasons_to_stay_up.is_empty();
        if must_stay_up {
            exit = Exit::PartlyFailed;
        }
        if let Some(events) = context.events {
            events(&result.done_event(exit, &still_here, &reasons_to_stay_up.dependents));
        }
        let hopeless_domus = [&recovery.undecided_domus[..], &self.given_up_domus].concat();
        Ok(BatchEnd {
            exit,
            may_succeed_later: must_stay_up || result.may_succeed_later(&hopeless_domus),
        })
    }

    /// A domU whose recovery failed at first may be elsewhere by now, because its migration to this
    /// host was rolled back. That is no failure of the evacuation.
    fn forget_failures_of_domus_elsewhere(
        &self,
        recovery: &Recovery,
        progress: &mut BatchProgress<'_>,
    ) {
        for domu in &recovery.unrecovered_domus {
            if self.is_elsewhere(domu) {
                progress.result.forget_failure(domu);
            }
        }
    }

    /// Marks this host as emptied if the run has emptied it, and inspects it for the last time. If
    /// that fails, the mark is removed, and the failures are printed, because no summary follows.
    ///
    /// The mark is set first. A domU that arrives too late for the inspection then finds the mark,
    /// and the `migrate ALL` that sent it fails.
    fn mark_emptied_and_inspect(&self, progress: &BatchProgress<'_>) -> Result<HostState, Failure> {
        let (context, request) = (self.context, self.request);
        // The mark is for `migrate ALL`. A host that shuts down has a mark of its own already.
        let uses_mark = request.empties_host() && !request.is_shutdown();
        if uses_mark && progress.result.exit() == Exit::Done {
            self.mark_emptied();
        }
        let inspected = self.last_inspection();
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

    /// Inspects this host after the migrations. At a shutdown it retries, because the wait for the
    /// domUs that need this host depends on the result.
    fn last_inspection(&self) -> Result<HostState, InspectError> {
        let context = self.context;
        let inspect = || inspect::host_state(context.system, context.toolstack);
        if self.request.is_shutdown() {
            retry_inspection(context, inspect)
        } else {
            inspect()
        }
    }

    /// Whether a domU is neither here nor on its way from or to this host.
    fn is_elsewhere(&self, domu: &DomuName) -> bool {
        let entry = self.here.status_file.state_entry(domu);
        let remaining = remaining::remaining_domains(self.context.system, &self.here, &[]);
        !entry.is_some_and(|entry| entry.state.is_in_flight())
            && !remaining.iter().any(|domain| domain.name == domu.as_str())
    }
}
