//! The part of `recover` that finishes an interrupted migration or rolls it back.
//!
//! [`Session::settle`] does the main work: it inspects both hosts and acts, until nothing is left
//! to do. Its result, a [`Settlement`], says where the domU is, and lists in `pending` what could
//! not be cleaned up.
//!
//! A recovery may find more than a migration does: the domU has moved on to another host, or DRBD
//! is disconnected. Each remedy for that changes the facts, so the migration is settled again after
//! it.
//!
//! This host takes the part of the source, and the peer that of the target, whichever way the domU
//! was going. So [`Outcome::Stayed`] means that it is here, and [`Outcome::Arrived`] that it is on
//! the peer.

use super::{
    RecoveryScope, on_neither_host, reconnect, report_disconnected, third_replicas,
    waits_since_failover_for,
};
use crate::core::action::{Action, Step};
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::migration::{Migration, describe_unfinished, split_brain};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::state_file::MigrationState;
use crate::migration::search;
use crate::migration::session::{self, Session};
use crate::msg;

/// Finishes the migration or rolls it back, and prints the outcome. `before` is the domU on this
/// host before the recovery.
pub(super) fn settle(
    mut session: Session<'_>,
    before: &DomuSnapshot,
    migration: Migration,
    scope: RecoveryScope,
) -> CommandResult {
    if let Some(entry) = &before.state_entry {
        let context = session.context;
        context.step(msg!("{}: {}", before.domu, describe_unfinished(entry)));
    }
    let settled = inspect_and_act(&mut session, &migration)?;
    let mut recovery = MigrationRecovery {
        session,
        before,
        migration,
        scope,
        settled,
    };
    recovery.search_if_undecided()?;
    recovery.reconnect_third_replicas()?;
    recovery.reconnect_other_replicas()?;
    recovery.finish()
}

/// Runs [`Session::settle`].
fn inspect_and_act(session: &mut Session<'_>, migration: &Migration) -> CommandResult<Settlement> {
    // A recovery has run no `xl migrate` that could have reported anything.
    let has_xl_reported_success = false;
    session.settle(migration, has_xl_reported_success)
}

/// A recovery whose migration was settled at least once.
struct MigrationRecovery<'s, 'a> {
    session: Session<'a>,
    /// The domU on this host before the recovery.
    before: &'s DomuSnapshot,
    migration: Migration,
    scope: RecoveryScope,
    /// The result of the latest attempt to settle it.
    settled: Settlement,
}

impl MigrationRecovery<'_, '_> {
    fn settle_again(&mut self) -> CommandResult<()> {
        self.settled = inspect_and_act(&mut self.session, &self.migration)?;
        Ok(())
    }

    /// Searches the other hosts if the two of the migration do not show where the domU is. If it
    /// runs on one of them, that host becomes the target.
    fn search_if_undecided(&mut self) -> CommandResult<()> {
        // Without a migration key the session has no peer, and no other host can be asked either.
        if !self.is_undecided() || self.session.peer.is_none() {
            return Ok(());
        }
        let (context, before) = (self.session.context, self.before);
        // The search begins at the target, and follows the hosts that each answer names.
        let first_hosts = std::slice::from_ref(&self.migration.to);
        let early_answer = None;
        let Ok(found) = search::find(context, before, first_hosts, early_answer) else {
            // No host answers. The outcome stays undecided, and is reported as that.
            return Ok(());
        };
        let is_third_host = !found.peer.host.same_host(&self.migration.to);
        if is_third_host && found.there.running_domain().is_some() {
            // The target has forwarded the domU since, or the third host has started it.
            release_target(&self.session, &self.migration.to);
            self.migration.to = found.peer.host.clone();
            self.session.connect_peer(&self.migration.to);
            self.settle_again()?;
        } else if let Some(error) = &found.first_peer_error {
            // The outcome stays undecided. The domU may be on the host that has not answered.
            context.err(search::unreachable_failure(context, &before.host, error).text());
        }
        Ok(())
    }

    /// Reconnects the replicas of the hosts that took no part in the migration.
    fn reconnect_third_replicas(&mut self) -> CommandResult<()> {
        let mut resources = self.before.replicas.iter();
        let has_thirds = resources.any(|resource| resource.replica.peers.len() > 1);
        if !has_thirds || !self.may_reconnect() {
            return Ok(());
        }
        let has_connected = third_replicas::connect(&mut self.session, &self.migration)?;
        if has_connected {
            self.settle_again()?;
        }
        Ok(())
    }

    /// Reconnects whatever is still disconnected, as far as that is safe.
    fn reconnect_other_replicas(&mut self) -> CommandResult<()> {
        if !self.may_be_disconnected() || !self.may_reconnect() {
            return Ok(());
        }
        let has_tried = reconnect::try_reconnect(&mut self.session)?;
        if has_tried {
            self.settle_again()?;
        }
        Ok(())
    }

    /// Whether there is a reason to look for disconnected replicas.
    fn may_be_disconnected(&self) -> bool {
        // A disconnected replica normally shows among what could not be cleaned up.
        if !self.settled.pending.is_empty() {
            return true;
        }
        // It does not if the peer knows nothing of the migration, as when its machine was replaced.
        // The cause need not be the migration then, so only a full recovery looks for it.
        self.scope == RecoveryScope::Everything
            && self
                .session
                .last_peer_snapshot
                .as_ref()
                .is_some_and(|there| {
                    there.state_entry.is_none()
                        && !split_brain::standalone_problems(self.before, Some(there)).is_empty()
                })
    }

    /// Whether the cleanup has come far enough for a reconnect: it is known where the domU is, and
    /// the settlement does not ask for a later `recover`. If it does, the options may not be
    /// restored yet, and DRBD refuses to connect two hosts that differ in `allow-two-primaries`.
    fn may_reconnect(&self) -> bool {
        let settlement = &self.settled;
        let is_known = matches!(
            settlement.outcome,
            Outcome::Arrived(_) | Outcome::Stayed(_) | Outcome::RunsNowhere(_)
        );
        is_known && !settlement.needs_later_recover
    }

    /// Prints the outcome and the warnings, and returns the exit code.
    fn finish(mut self) -> CommandResult {
        // If the domU is on neither host, this ends the migration and prints its own report.
        if let Some(exit) =
            on_neither_host::end_migration(&mut self.session, &self.migration, &mut self.settled)?
        {
            return Ok(exit);
        }

        // `Stayed` has a text if the domain is here but does not run, as when it is paused.
        let runs_here = matches!(self.settled.outcome, Outcome::Stayed(None));
        let exit = self.report_outcome(runs_here);
        self.end_wait_of_target()?;
        if runs_here {
            // Warn if there is no `xl` process that would restart the domU when the guest reboots.
            let context = self.session.context;
            session::warn_if_xl_monitor_lost(context, &self.session.inspect_here()?);
        }
        let exit_of_others = self.report_other_disconnections().unwrap_or(Exit::Done);
        Ok(self
            .unreachable_if_only_silence(exit)
            .combined_with(exit_of_others))
    }

    /// Prints where the domU is and what is left to do, and returns the exit code for that.
    fn report_outcome(&mut self, runs_here: bool) -> Exit {
        let before = self.before;
        // The domU runs here, although the state file had it on another host. A sentence in the
        // outcome replaces the usual one.
        if runs_here && before.migrated_to().is_some() {
            let (domu, us) = (&before.domu, &before.host);
            let text = msg!("{} is running on {}; state file corrected.", domu, us);
            self.settled.outcome = Outcome::Stayed(Some(text));
        }
        let location_text = None;
        self.session
            .report(&self.migration, &self.settled, location_text)
    }

    /// Tells the target that this host has cleaned up its side, if the target waits for that.
    ///
    /// That is so if this host died while it sent the domU, and a failover has started the domU on
    /// the target. The target has kept a state entry since, which `RecordArrival` ends.
    fn end_wait_of_target(&self) -> CommandResult<()> {
        let settlement = &self.settled;
        if self.was_source()
            && matches!(settlement.outcome, Outcome::Arrived(_))
            && !settlement.needs_later_recover
            && let Some(Ok(there)) = self.session.inspect_peer()
            && waits_since_failover_for(&there, &self.before.host)
        {
            let arrived = Step::there(Action::RecordArrival);
            self.session
                .execute(&self.migration.to, &[arrived])
                .map_err(failed)?;
        }
        Ok(())
    }

    /// Reports replicas that are StandAlone for another reason than the migration, and returns the
    /// exit code of that report. `None`: there was no reason to look for them, or this host could
    /// not be inspected, which does not matter here.
    fn report_other_disconnections(&mut self) -> Option<Exit> {
        if !self.is_migration_over() {
            return None;
        }
        let here = self.session.inspect_here().ok()?;
        if here
            .replicas
            .iter()
            .all(|resource| resource.replica.is_connected())
        {
            return None;
        }
        let there = self.session.inspect_peer().and_then(Result::ok);
        let disconnected = split_brain::standalone_problems(&here, there.as_ref());
        Some(report_disconnected(
            self.session.context,
            &self.before.host,
            &disconnected,
        ))
    }

    /// Whether nothing is left of the migration. With an undecided outcome, that is so only if
    /// neither host has a domain of the domU or is in a migration of it.
    fn is_migration_over(&self) -> bool {
        let is_empty =
            |snapshot: &DomuSnapshot| snapshot.domains.is_empty() && !snapshot.is_in_migration();
        let there = self.session.last_peer_snapshot.as_ref();
        let are_both_empty = is_empty(self.before) && there.is_some_and(is_empty);
        self.settled.pending.is_empty() && (!self.is_undecided() || are_both_empty)
    }

    /// Turns `exit` into "unreachable" if nothing was changed and the peer's silence is the reason.
    fn unreachable_if_only_silence(&self, exit: Exit) -> Exit {
        if !self.session.is_unreachable_and_unchanged() {
            return exit;
        }
        match exit {
            // Only the peer's part of the cleanup is left.
            Exit::Failed => Exit::Unreachable,
            // Only the peer knows where the domU is. If this host has a domain or was sending the
            // domU, the migration itself is in doubt, which stays "undecided".
            Exit::Undecided if self.before.domains.is_empty() && !self.was_source() => {
                Exit::Unreachable
            }
            exit => exit,
        }
    }

    /// Whether this host really was sending the domU, by its state file.
    fn was_source(&self) -> bool {
        let entry = self.before.state_entry.as_ref();
        entry.is_some_and(|entry| entry.state == MigrationState::Leaving)
    }

    fn is_undecided(&self) -> bool {
        matches!(self.settled.outcome, Outcome::Undecided(_))
    }
}

/// Ends the migration on a target that still waits for a domU which runs on a third host. If that
/// fails, its own `recover` does it.
fn release_target(session: &Session<'_>, target: &HostName) {
    let Some(Ok(there)) = session.inspect_peer() else {
        return;
    };
    let Some(entry) = &there.state_entry else {
        return;
    };
    if there.domains.is_empty() && entry.state.is_incoming() && entry.host.same_host(&session.us) {
        let restore = entry
            .resources_to_restore
            .iter()
            .cloned()
            .map(Action::RestoreOptions);
        let actions = restore.chain([Action::EndArrivalOrVisit]);
        let steps: Vec<Step> = actions.map(Step::there).collect();
        let _ = session.execute(target, &steps);
    }
}
