//! The end of `migrate ALL`: this host may go down only if no domU elsewhere depends on it.
//!
//! `migrate ALL` *empties* a host, so that it can be switched off. A domU on another host may still
//! need its DRBD, for example as the source of a resync or for the quorum. Such a domU is a
//! *dependent*. This file finds the dependents, waits for them if there is a deadline, and prints
//! them. The host must also stay up if the cluster's watchdogs would reset others without its vote.
//!
//! If another host cannot be asked, a dependency may be in doubt. Its [`Certainty`] decides what
//! follows:
//!
//! | Certainty | Keeps this host up | A shutdown waits for it |
//! | --- | --- | --- |
//! | `Certain` | yes | yes |
//! | `HostNotInspected` | yes | no |
//! | `TiebreakerNotInspected`, `HostMayBeDown` | no, there is only a warning | no |

use crate::core::batch::BatchPlan;
use crate::core::drbd::Role;
use crate::core::fleet::diagnosis::{Certainty, Dependency, Dependent, Resets};
use crate::core::fleet::model::is_resyncing;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::join;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::store::shutdown_mark;
use crate::migration::batch::print_once::print_once;
use crate::migration::batch::run::{
    BatchRun, INSPECTION_INTERVAL, inspection_failure, retry_inspection,
};
use crate::system::console::RedirectedConsole;
use crate::system::{SleepEnd, To};
use crate::{fleet, msg};

/// Why this host must stay up although it is empty.
#[derive(Default)]
pub(super) struct ReasonsToStayUp {
    /// The domUs that keep this host up.
    pub dependents: Vec<Dependent>,
    /// Why DRBD could not be read. That keeps this host up too, because it may hide a dependent.
    read_errors: Vec<String>,
    /// The domUs that only get a warning, because their need is too uncertain.
    doubtful_dependents: Vec<Dependent>,
    resets: Option<Resets>,
}

impl ReasonsToStayUp {
    /// Whether waiting can end one of the reasons, as it does when a resync finishes. A dependent
    /// that is not `Certain` counts only because a host could not be asked or inspected, for
    /// example without a migration key. Waiting does not change that.
    fn may_end_by_waiting(&self) -> bool {
        let mut dependents = self.dependents.iter();
        dependents.any(|dependent| dependent.certainty == Certainty::Certain)
            || self
                .resets
                .as_ref()
                .is_some_and(|it| it.hits_host_that_stays)
    }

    /// Whether these reasons may lack one of `earlier` only because less could be seen this time.
    fn has_seen_less_than(&self, earlier: &ReasonsToStayUp) -> bool {
        if !self.read_errors.is_empty() {
            return true;
        }
        // A domU kept this host up before, and now its host has fallen silent. That turns it into a
        // doubtful dependent, although it may need this host as much as before.
        self.doubtful_dependents.iter().any(|now| {
            let mut needed_before = earlier.dependents.iter();
            now.certainty == Certainty::HostMayBeDown
                && needed_before.any(|before| before.name == now.name)
        })
    }

    /// Whether nothing keeps this host up. There may still be doubtful dependents.
    pub(super) fn allows_going_down(&self) -> bool {
        self.dependents.is_empty() && self.read_errors.is_empty() && self.resets.is_none()
    }
}

impl BatchRun<'_> {
    /// For a dry run: the reasons that would be found after the migrations of `plan`.
    pub(super) fn predict_reasons_to_stay_up(
        &self,
        plan: &BatchPlan,
    ) -> CommandResult<ReasonsToStayUp> {
        if !self.request.empties_host() {
            return Ok(ReasonsToStayUp::default());
        }
        // Each resource that would be in use elsewhere, with the host that would use it.
        let mut planned = Vec::new();
        for (resource, domu) in self.here.resource_owners(self.context.system) {
            // A disk that was added to the config is used only after the next start. So it counts
            // only for a cold move, which starts the domU again.
            let replica = self.here.drbd.kernel_replica(&resource);
            let is_in_use = replica.is_some_and(|replica| replica.role == Role::Primary);
            if (is_in_use || self.request.flags.cold)
                && let Some(planned_move) = plan.moves.iter().find(|one| one.domu == domu)
            {
                planned.push((resource, planned_move.to.clone()));
            }
        }
        let found = fleet::dependents(self.context, &self.here, &planned)?;
        self.reasons_with(found)
    }

    /// Marks this host as emptied, so that no other host counts on its disks or its vote.
    ///
    /// This has to come before the search for dependents. If two hosts are emptied at the same
    /// time, at least one of them then sees the mark of the other.
    pub(super) fn mark_emptied(&self) {
        if let Err(why) = shutdown_mark::mark_emptied(self.context.system) {
            self.context.warn(msg!(
                "Warning: other hosts cannot see that this one may go down: {}",
                why
            ));
        }
    }

    /// Finds what keeps this host up, without waiting. If it has to stay up, because of such a
    /// reason or a domU that is still here, this removes the mark of [`Self::mark_emptied`]. Other
    /// hosts then count on this one again.
    pub(super) fn find_reasons_to_stay_up(
        &self,
        has_no_domus: bool,
    ) -> CommandResult<ReasonsToStayUp> {
        let reasons = self.current_reasons_to_stay_up();
        let may_go_down = has_no_domus
            && reasons
                .as_ref()
                .is_ok_and(ReasonsToStayUp::allows_going_down);
        if !may_go_down {
            shutdown_mark::clear_emptied(self.context.system);
        }
        reasons
    }

    /// Finds the reasons from the last inspection of this host, and from what the others say now.
    fn current_reasons_to_stay_up(&self) -> CommandResult<ReasonsToStayUp> {
        let found = fleet::dependents(self.context, &self.here, &[]).map_err(inspection_failure)?;
        self.reasons_with(found)
    }

    fn reasons_with(&self, found: Vec<Dependent>) -> CommandResult<ReasonsToStayUp> {
        let (dependents, doubtful_dependents) =
            found.into_iter().partition(Dependent::keeps_host_up);
        Ok(ReasonsToStayUp {
            dependents,
            read_errors: self.here.drbd.read_errors.clone(),
            doubtful_dependents,
            resets: self.resets()?,
        })
    }

    /// Without a cluster, no host is asked.
    fn resets(&self) -> CommandResult<Option<Resets>> {
        if cluster_status::our_config(self.context.system).is_none() {
            return Ok(None);
        }
        let fleet = fleet::ask_all(self.context, &[]).map_err(inspection_failure)?;
        Ok(fleet.resets_without_this_host())
    }

    /// Inspects this host again, and then finds the reasons.
    fn refreshed_reasons_to_stay_up(&mut self) -> CommandResult<ReasonsToStayUp> {
        self.inspect_here_after_migrations()?;
        self.current_reasons_to_stay_up()
    }

    /// A domU is better shut down here than reset with its new host. Returns whether that danger
    /// has lasted until the deadline of a shutdown.
    pub(super) fn wait_while_others_would_reset(&self) -> bool {
        let context = self.context;
        if !self.request.is_shutdown
            || self.request.is_dry_run()
            || self.remaining_domains().is_empty()
        {
            return false;
        }
        let mut has_warned = false;
        while let Ok(Some(resets)) = self.resets()
            && resets.hits_host_that_stays
            && resets.is_certain
        {
            if !has_warned {
                context.warn(msg!("Waiting until the deadline: {}", resets.note.what));
                has_warned = true;
            }
            let may_wait = context.deadline.is_some() && !context.should_stop();
            if !may_wait || context.sleep(INSPECTION_INTERVAL) == SleepEnd::Interrupted {
                return true;
            }
        }
        false
    }

    /// Waits until no domU elsewhere needs this host, or until the deadline, and returns what still
    /// needs it. This is for a shutdown: an exit code cannot prevent that, but waiting delays it.
    pub(super) fn wait_while_needed(&mut self) -> CommandResult<ReasonsToStayUp> {
        // Each pass of the loop has the same warnings, which are to be printed only once.
        let say = print_once(self.context.console);
        let context = Context {
            console: &RedirectedConsole::new(self.context.console, &say),
            ..self.context
        };
        let mut reasons = self.initial_reasons_to_stay_up()?;
        while reasons.may_end_by_waiting() && context.deadline.is_some() && !context.should_stop() {
            for dependent in &reasons.dependents {
                let what = dependent.note().what;
                context.warn(msg!(
                    "Waiting until the deadline: {} {}",
                    dependent.name,
                    what
                ));
            }
            if let Some(resets) = &reasons.resets {
                context.warn(msg!("Waiting until the deadline: {}", resets.note.what));
            }
            if context.sleep(INSPECTION_INTERVAL) == SleepEnd::Interrupted {
                break;
            }
            // Keep the earlier reasons if the inspection fails, or has seen less: neither shows
            // that the domUs have stopped needing this host.
            match self.refreshed_reasons_to_stay_up() {
                Ok(now) if now.has_seen_less_than(&reasons) => {}
                Ok(now) => reasons = now,
                Err(failure) => context.warn(msg!("Warning: {}", failure.text())),
            }
        }
        Ok(reasons)
    }

    /// Finds the reasons to stay up at the beginning of the wait. It retries, so that one failed
    /// inspection does not end the wait before it has begun.
    fn initial_reasons_to_stay_up(&mut self) -> CommandResult<ReasonsToStayUp> {
        let is_complete = |reasons: &ReasonsToStayUp| reasons.read_errors.is_empty();
        let first = self.current_reasons_to_stay_up();
        if first.as_ref().is_ok_and(is_complete) {
            return first;
        }
        let later = retry_inspection(self.context, || match self.refreshed_reasons_to_stay_up() {
            Ok(reasons) if is_complete(&reasons) => Ok(reasons),
            // Try again.
            _ => Err(()),
        });
        // If no attempt has given a complete result, the first one counts.
        later.or(first)
    }

    /// Warns of running resyncs. No running domU needs this host for them, but until they end, the
    /// data is on one disk fewer. A shutdown gets no such warning, because it has already begun.
    fn warn_of_resyncs(&self) {
        let replicas = self.here.drbd.replicas.iter();
        let resyncing = replicas.filter(|replica| is_resyncing(replica));
        let names = join(resyncing.map(|replica| &replica.resource), ", ");
        if !names.is_empty() && self.request.is_typed_migrate_all() {
            self.context.warn(msg!(
                "Warning: DRBD is still resyncing {}. Do not reboot before it has finished.",
                names
            ));
        }
    }

    /// Prints the warnings, and then why this host must stay up, if it must.
    pub(super) fn print_reasons_to_stay_up(&self, reasons: &ReasonsToStayUp) {
        let (context, console, us) = (self.context, self.context.console, &self.here.host);
        for dependent in &reasons.doubtful_dependents {
            let note = dependent.note();
            let text = msg!("Warning: {} {}", dependent.name, note.what);
            context.print_with_advice(To::Warning, &text, &note.advice);
        }
        if reasons.allows_going_down() {
            self.warn_of_resyncs();
        } else {
            context.err(msg!("WARNING: {} must stay up:", us));
        }
        for what in &reasons.read_errors {
            context.err(msg!("  cannot check whether a domU needs it: {}", what));
        }
        for dependent in &reasons.dependents {
            let note = dependent.note();
            let text = msg!("  {} {}", dependent.name, note.what);
            console.print_with_advice(To::Err, &text, &note.advice, 4);
        }
        if let Some(Resets { note, .. }) = &reasons.resets {
            let text = msg!("  {}", note.what);
            console.print_with_advice(To::Err, &text, &note.advice, 4);
        }
        let mut dependents = reasons.dependents.iter();
        let has_resync_dependent = dependents.any(|it| it.need == Dependency::Resync);
        // A resync ends by itself, so suggest `--wait`. That is pointless if it was given already,
        // and it cannot be combined with `--shutdown`.
        let can_add_wait = self.request.retry_time.is_none() && !self.request.is_shutdown;
        if has_resync_dependent && can_add_wait {
            context.err(msg!("To wait for that, add: --wait TIME"));
        }
    }
}
