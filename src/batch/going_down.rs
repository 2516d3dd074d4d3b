//! The end of `migrate ALL`: this host may go down only if no domU elsewhere depends on it.

use crate::batch::retry::PrintOnce;
use crate::batch::run::{PAUSE, Run, inspection_failure, retry_inspection};
use crate::core::batch::Plan;
use crate::core::drbd::Role;
use crate::core::exit::CommandResult;
use crate::core::fleet::{Certainty, Dependency, Dependent, is_resyncing};
use crate::core::names::join;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::shutdown_mark;
use crate::system::{SleepEnd, To};
use crate::{fleet, msg};

/// Why this host must stay up although it is empty.
#[derive(Default)]
pub(super) struct Holds {
    pub dependents: Vec<Dependent>,
    /// Why DRBD could not be read. Other domUs may depend on this host then.
    read_errors: Vec<String>,
    /// The domUs that may need this host. They only get a warning.
    doubts: Vec<Dependent>,
}

impl Holds {
    fn new(found: Vec<Dependent>, here: &HostState) -> Holds {
        let (dependents, doubts) = found.into_iter().partition(Dependent::keeps_host_up);
        Holds {
            dependents,
            read_errors: here.drbd.read_errors.clone(),
            doubts,
        }
    }

    /// Whether waiting can end one of the holds. It cannot for one that is only due to a missing
    /// migration key.
    fn may_end(&self) -> bool {
        let mut dependents = self.dependents.iter();
        dependents.any(|dependent| dependent.certainty == Certainty::Certain)
    }

    /// Whether this result may replace the earlier one. It may not if DRBD could not be read, or if
    /// a domU that needed this host has become a mere doubt because its host is silent.
    fn can_replace(&self, before: &Holds) -> bool {
        let was_needed = |doubt: &Dependent| {
            doubt.certainty == Certainty::IfSilentHostIsUp
                && before
                    .dependents
                    .iter()
                    .any(|dependent| dependent.name == doubt.name)
        };
        self.read_errors.is_empty() && !self.doubts.iter().any(was_needed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.dependents.is_empty() && self.read_errors.is_empty()
    }
}

impl Run<'_> {
    /// What the real run would find after these migrations.
    pub(super) fn foresee_holds(&self, plan: &Plan) -> CommandResult<Holds> {
        if !self.request.empties_host() {
            return Ok(Holds::default());
        }
        let mut planned = Vec::new();
        for (resource, domu) in self.here.owners(self.context.system) {
            // A disk that was added to the config is used only after the next start.
            let replica = self.here.drbd.shown(&resource);
            let is_in_use = replica.is_some_and(|replica| replica.role == Role::Primary);
            if (is_in_use || self.request.flags().cold)
                && let Some(planned_move) = plan.moves.iter().find(|planned| planned.domu == domu)
            {
                planned.push((resource, planned_move.to.clone()));
            }
        }
        let found = fleet::dependents(self.context, &self.here, &planned)?;
        Ok(Holds::new(found, &self.here))
    }

    /// Marks this host as emptied, before the others are asked. So of two hosts that are emptied at
    /// the same time, at least one does not count on the other.
    pub(super) fn mark_emptied(&self) {
        if self.request.empties_host()
            && let Err(why) = shutdown_mark::mark_emptied(self.context.system)
        {
            self.context.warn(msg!(
                "Warning: other hosts cannot see that this one may go down: {}",
                why
            ));
        }
    }

    /// Finds what keeps this host up, and removes the mark "emptied" if anything does. It also
    /// removes the mark unless `is_empty`, which says that no domU is left here.
    pub(super) fn find_holds(&self, is_empty: bool) -> CommandResult<Holds> {
        let context = self.context;
        if !self.request.empties_host() {
            return Ok(Holds::default());
        }
        let holds = self.holds_now();
        if !is_empty || !holds.as_ref().is_ok_and(Holds::is_empty) {
            shutdown_mark::clear_emptied(context.system);
        }
        holds
    }

    fn holds_now(&self) -> CommandResult<Holds> {
        let found = fleet::dependents(self.context, &self.here, &[]).map_err(inspection_failure)?;
        Ok(Holds::new(found, &self.here))
    }

    /// Waits until no domU elsewhere needs this host, or until the deadline, and returns what still
    /// needs it. At a shutdown the host goes down whatever the exit code is.
    pub(super) fn wait_while_needed(&mut self) -> CommandResult<Holds> {
        if !self.request.empties_host() {
            return Ok(Holds::default());
        }
        let console = PrintOnce::new(self.context.console);
        let context = Context {
            console: &console,
            ..self.context
        };
        let mut holds = self.first_holds()?;
        while holds.may_end() && context.until.is_some() && !context.stopping() {
            for dependent in &holds.dependents {
                let what = dependent.note().what;
                context.warn(msg!(
                    "Waiting until the deadline: {} {}",
                    dependent.name,
                    what
                ));
            }
            if context.sleep(PAUSE) == SleepEnd::Stopped {
                break;
            }
            // Keep the earlier holds if the inspection fails: that does not show that the domUs
            // have stopped needing this host.
            match self.inspect_here_again().and_then(|()| self.holds_now()) {
                Ok(now) if now.can_replace(&holds) => holds = now,
                Ok(_) => {}
                Err(failure) => context.warn(msg!("Warning: {}", failure.text())),
            }
        }
        Ok(holds)
    }

    /// Finds the holds at the beginning of the wait. It retries, so that one failed inspection does
    /// not end the wait before it has begun.
    fn first_holds(&mut self) -> CommandResult<Holds> {
        let is_seen = |holds: &Holds| holds.read_errors.is_empty();
        let first = self.holds_now();
        if first.as_ref().is_ok_and(is_seen) {
            return first;
        }
        let later = retry_inspection(self.context, || {
            let holds = self.inspect_here_again().and_then(|()| self.holds_now());
            holds.ok().filter(is_seen).ok_or(())
        });
        later.or(first)
    }

    /// Warns of running resyncs. No running domU needs this host for them, but until they end, the
    /// data is on one disk fewer.
    fn warn_of_resyncs(&self) {
        let replicas = self.here.drbd.replicas.iter();
        let resyncing = replicas.filter(|replica| is_resyncing(replica));
        let names = join(resyncing.map(|replica| &replica.resource), ", ");
        if !names.is_empty() && self.request.empties_host() && !self.request.is_shutdown() {
            self.context.warn(msg!(
                "Warning: DRBD is still resyncing {}. Do not reboot before it has finished.",
                names
            ));
        }
    }

    pub(super) fn print_holds(&self, holds: &Holds) {
        let (context, us) = (self.context, &self.here.host);
        for dependent in &holds.doubts {
            let note = dependent.note();
            let text = msg!("Warning: {} {}", dependent.name, note.what);
            context.console.advise(To::Warning, &text, &note.advice, 2);
        }
        if holds.is_empty() {
            self.warn_of_resyncs();
        } else {
            context.err(msg!("WARNING: {} must stay up:", us));
        }
        for what in &holds.read_errors {
            context.err(msg!("  cannot check whether a domU needs it: {}", what));
        }
        for dependent in &holds.dependents {
            let note = dependent.note();
            let text = msg!("  {} {}", dependent.name, note.what);
            context.console.advise(To::Err, &text, &note.advice, 4);
        }
        let will_end = holds
            .dependents
            .iter()
            .any(|dependent| dependent.need == Dependency::Resync);
        if will_end && self.request.wait().is_none() && !self.request.is_shutdown() {
            context.err(msg!("To wait for that, add: --wait TIME"));
        }
    }
}
