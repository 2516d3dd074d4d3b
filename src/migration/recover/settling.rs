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

use super::{RecoveryScope, on_neither_host, reconnect, report_disconnected, third_replicas};
use crate::core::action::{Action, Step};
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::migration::{Migration, describe_unfinished, split_brain};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::migration::search;
use crate::migration::session::{self, Session};
use crate::msg;
use std::slice;

/// Finishes the migration or rolls it back, and prints the outcome. `before` is the domU on this
/// host before the recovery.
pub(super) fn settle(
    mut session: Session<'_>,
    before: &DomuView,
    mut migration: Migration,
    scope: RecoveryScope,
) -> CommandResult {
    let context = session.context;
    if let Some(entry) = &before.state_entry {
        context.step(msg!("{}: {}", before.domu, describe_unfinished(entry)));
    }
    let mut settled = session.settle(&migration)?;

    // If the two hosts do not show where the domU is, the others are searched, beginning at the
    // target. If none answers, the outcome stays undecided, and is reported as that.
    if is_undecided(&settled)
        && session.has_key
        && let Ok(found) = search::find(context, before, slice::from_ref(&migration.to), None)
    {
        if found.peer.host != migration.to && found.there.running_domain().is_some() {
            // The target has forwarded the domU since, or the third host has started it.
            release_target(&session, &migration.to);
            migration.to = found.peer.host.clone();
            session.connect_peer(&migration.to);
            settled = session.settle(&migration)?;
        } else if let Some(error) = &found.first_peer_error {
            // The domU may be on the host that has not answered.
            context.err(search::unreachable_failure(context, &before.host, error).text());
        }
    }

    // The replicas of the hosts that took no part in the migration are reconnected first, and then
    // whatever is still disconnected, as far as that is safe.
    let has_thirds = before.replicas.iter().any(|it| it.replica.peers.len() > 1);
    if has_thirds && may_reconnect(&settled) && third_replicas::connect(&mut session, &migration)? {
        settled = session.settle(&migration)?;
    }
    // A disconnected replica normally shows among what could not be cleaned up. It does not if the
    // peer knows nothing of the migration, as when its machine was replaced. The cause need not be
    // the migration then, so only a full recovery looks for it.
    let is_apart_unnoticed = |there: &DomuView| {
        there.state_entry.is_none()
            && !split_brain::standalone_problems(before, Some(there)).is_empty()
    };
    let there = session.last_peer_view.as_ref();
    let may_be_disconnected = !settled.pending.is_empty()
        || (scope == RecoveryScope::Everything && there.is_some_and(is_apart_unnoticed));
    if may_be_disconnected && may_reconnect(&settled) && reconnect::try_reconnect(&mut session)? {
        settled = session.settle(&migration)?;
    }

    // If the domU is on neither host, this ends the migration and prints its own report.
    match on_neither_host::end_migration(&mut session, &migration, &mut settled)? {
        Some(exit) => Ok(exit),
        None => finish(session, before, &migration, settled),
    }
}

fn is_undecided(settled: &Settlement) -> bool {
    matches!(settled.outcome, Outcome::Undecided(_))
}

/// Whether the cleanup has come far enough for a reconnect: it is known where the domU is, and the
/// settlement does not ask for a later `recover`. If it does, the options may not be restored yet,
/// and DRBD refuses to connect two hosts that differ in `allow-two-primaries`.
fn may_reconnect(settled: &Settlement) -> bool {
    let is_known = matches!(
        settled.outcome,
        Outcome::Arrived(_) | Outcome::Stayed(_) | Outcome::RunsNowhere(_)
    );
    is_known && !settled.needs_later_recover
}

/// Prints the outcome and the warnings, and returns the exit code.
fn finish(
    mut session: Session<'_>,
    before: &DomuView,
    migration: &Migration,
    mut settled: Settlement,
) -> CommandResult {
    let (domu, us) = (&before.domu, &before.host);
    // `Stayed` has a text if the domain is here but does not run, as when it is paused.
    let runs_here = matches!(settled.outcome, Outcome::Stayed(None));
    if runs_here && before.migrated_to().is_some() {
        let text = msg!("{} is running on {}; state file corrected.", domu, us);
        settled.outcome = Outcome::Stayed(Some(text));
    }
    let exit = session.report(migration, &settled, None);

    // If this host died while it sent the domU, a failover may have started it on the target. That
    // has kept an entry since, to wait for this host's cleanup.
    let was_source = before.entry_state() == Some(MigrationState::Leaving);
    if was_source
        && matches!(settled.outcome, Outcome::Arrived(_))
        && !settled.needs_later_recover
        && let Some(Ok(there)) = session.inspect_peer()
        && there.state_with(us) == Some(MigrationState::Cleanup)
    {
        let arrived = Step::there(Action::RecordArrival);
        session.execute(&migration.to, &[arrived]).map_err(failed)?;
    }
    if runs_here {
        session::warn_if_xl_monitor_lost(session.context, &session.inspect_here()?);
    }
    let exit_of_others = report_other_disconnections(&mut session, before, &settled);

    // The exit code is "unreachable" if nothing was changed and the peer's silence is the reason.
    let exit = match exit {
        _ if !session.is_unreachable_and_unchanged() => exit,
        // Only the peer's part of the cleanup is left.
        Exit::Failed => Exit::Unreachable,
        // Only the peer knows where the domU is. If this host has a domain or was sending the
        // domU, the migration itself is in doubt, which stays "undecided".
        Exit::Undecided if before.domains.is_empty() && !was_source => Exit::Unreachable,
        _ => exit,
    };
    Ok(exit.combined_with(exit_of_others))
}

/// Once nothing is left of the migration, reports the replicas that are StandAlone for another
/// reason. It does not matter here if this host cannot be inspected.
fn report_other_disconnections(
    session: &mut Session<'_>,
    before: &DomuView,
    settled: &Settlement,
) -> Exit {
    // An undecided migration is over only if neither host has a domain or is in a migration.
    let is_empty = |end: &DomuView| end.domains.is_empty() && !end.is_in_migration();
    let there = session.last_peer_view.as_ref();
    let are_both_empty = is_empty(before) && there.is_some_and(is_empty);
    if settled.pending.is_empty()
        && (!is_undecided(settled) || are_both_empty)
        && let Ok(here) = session.inspect_here()
        && !here.replicas.iter().all(|it| it.replica.is_connected())
    {
        let there = session.inspect_peer().and_then(Result::ok);
        let disconnected = split_brain::standalone_problems(&here, there.as_ref());
        return report_disconnected(session.context, &before.host, &disconnected);
    }
    Exit::Done
}

/// Ends the migration on a target that still waits for a domU which runs on a third host. If that
/// fails, its own `recover` does it.
fn release_target(session: &Session<'_>, target: &HostName) {
    if let Some(Ok(there)) = session.inspect_peer()
        && there.domains.is_empty()
        && there.expects_domu_from(&session.us)
        && let Some(entry) = there.state_entry
    {
        let resources = entry.resources_to_restore.into_iter();
        let restore = resources.map(Action::RestoreOptions);
        let actions = restore.chain([Action::EndArrivalOrVisit]);
        let steps: Vec<Step> = actions.map(Step::there).collect();
        let _ = session.execute(target, &steps);
    }
}
