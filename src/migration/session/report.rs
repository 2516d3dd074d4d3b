//! Prints how a migration or a recovery has ended: where the domU is, what is left of the cleanup,
//! and what a person has to do.

use super::Session;
use crate::core::migration::Migration;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::msg;

impl Session<'_> {
    /// Prints the result of [`Session::settle`], and returns the exit code.
    ///
    /// A command that has tried to move the domU passes `location_text`, its own sentence about
    /// where the domU runs. That is used if the domU has simply arrived or stayed.
    pub(crate) fn report(
        &self,
        migration: &Migration,
        settlement: &Settlement,
        location_text: Option<Message>,
    ) -> Exit {
        let mut exit = self.print_outcome(migration, &settlement.outcome, location_text);
        if self.has_arrived_on_emptied_host(migration, &settlement.outcome) {
            // This is not `Exit::Failed`, because `--wait` would then try again, and find nothing
            // left to migrate.
            exit = Exit::Undecided;
            let (domu, us, to) = (&self.domu, &self.us, &migration.to);
            let text = msg!(
                "{} has just been emptied too, and may reboot with {}.",
                to,
                domu
            );
            self.context.err(text);
            self.print_advice(&OwnCommand::Migrate { domu, to: us }.as_fix().on(to));
        }
        if let Some(why) = &settlement.step_error {
            exit = exit.max(Exit::Failed);
            self.context.err(msg!("Cleanup failed: {}", why));
        }
        for what in &settlement.pending {
            exit = exit.max(Exit::Failed);
            self.context.err(msg!("Cleanup pending: {}", what));
        }
        self.print_what_to_do(settlement);
        exit
    }

    /// Says where the domU is. Returns the exit code for that alone, whatever the cleanup.
    fn print_outcome(
        &self,
        migration: &Migration,
        outcome: &Outcome,
        location_text: Option<Message>,
    ) -> Exit {
        let (context, domu, us, to) = (self.context, &self.domu, &self.us, &migration.to);
        match outcome {
            Outcome::Arrived(None) if migration.leave_paused => {
                context.out(msg!("{} is now on {}, paused (option -p).", domu, to));
            }
            Outcome::Arrived(None) => {
                context
                    .out(location_text.unwrap_or_else(|| msg!("{} is running on {}.", domu, to)));
            }
            Outcome::Stayed(None) => match location_text {
                // The command has tried to move the domU, so that it has stayed is an error.
                Some(location_text) => context.err(location_text),
                None => context.out(msg!("{} is running on {}.", domu, us)),
            },
            // The domU does not simply run there, and the outcome has a sentence that says so.
            Outcome::Arrived(Some(sentence)) | Outcome::Stayed(Some(sentence)) => {
                context.out(sentence.clone());
            }
            Outcome::ArrivedWithProblems(what) => {
                context.err(msg!("{} is on {}, but not healthy:\n  {}", domu, to, what));
                return Exit::Undecided;
            }
            Outcome::InProgress(what) | Outcome::RunsNowhere(what) | Outcome::Undecided(what) => {
                // With an unreachable peer, it may be enough to run `recover` when it is back.
                context.err(if self.peer_unreachable.get() {
                    what.clone()
                } else {
                    msg!("MANUAL ACTION NEEDED: {}", what)
                });
                return Exit::Undecided;
            }
        }
        Exit::Done
    }

    /// Whether two hosts were emptied at the same time. This one runs `migrate ALL`, and so did the
    /// target. The target's run ended after our checks, and before it knew of this domU. So its
    /// operator takes it for empty, and may reboot it with the domU on it.
    fn has_arrived_on_emptied_host(&self, migration: &Migration, outcome: &Outcome) -> bool {
        let target = self.last_peer_view.as_ref();
        migration.is_typed_migrate_all
            && matches!(outcome, Outcome::Arrived(_))
            && target.is_some_and(|target| target.was_just_emptied)
    }

    /// Prints the advice of the last decision, and whether to run `recover`.
    fn print_what_to_do(&self, settlement: &Settlement) {
        let has_cleanup_failed = settlement.step_error.is_some();
        // The advice for a domU that runs nowhere would start it. It is left out if the cleanup has
        // failed: two Primaries may still be allowed, so the domU could be started on two hosts.
        let is_advice_unsafe =
            has_cleanup_failed && matches!(settlement.outcome, Outcome::RunsNowhere(_));
        if !is_advice_unsafe {
            for advice in &settlement.advice {
                self.print_advice(advice);
            }
        }
        // Not all that is pending needs `recover`: after a split brain it has nothing to do.
        if has_cleanup_failed || settlement.needs_later_recover {
            self.print_advice(&recover_afterwards(&self.domu));
        }
    }

    fn print_advice(&self, advice: &Advice) {
        let (context, us) = (self.context, &self.us);
        context.err(msg!("  {}", context.advice(advice, us)));
    }
}
