//! The part of `recover` that finishes an interrupted migration or rolls it back.
//!
//! [`Session::settle`] does the main work: it inspects both hosts and acts, until nothing is left
//! to do. A recovery may find more than a migration does: the domU has moved on to another host, or
//! DRBD is disconnected. Each remedy for that changes the facts, so the migration is settled again
//! after it. In this file, `here` is the snapshot from before the recovery.

use super::{
    RecoveryScope, on_neither_host, reconnect, report_disconnected, third_replicas,
    waits_since_failover_for,
};
use crate::core::action::{Action, Step};
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::migration::{Migration, describe_unfinished, split_brain};
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::migration::search;
use crate::migration::session::{self, Session, SettlementAndError};
use crate::msg;

/// Finishes the migration or rolls it back, and prints the outcome.
pub(super) fn settle(
    mut session: Session<'_>,
    here: &DomuSnapshot,
    mut migration: Migration,
    scope: RecoveryScope,
) -> CommandResult {
    let (context, domu, us) = (session.context, &here.domu, &here.host);
    if let Some(entry) = &here.state_entry {
        context.step(msg!("{}: {}", domu, describe_unfinished(entry)));
    }
    let mut settled = settle_once(&mut session, &migration)?;
    search_if_undecided(&mut session, here, &mut migration, &mut settled)?;
    reconnect_replicas(&mut session, here, &migration, scope, &mut settled)?;
    // If the domU is on neither host, this ends the migration and prints its own report.
    if let Some(exit) = on_neither_host::end_migration(&mut session, &migration, &mut settled)? {
        return Ok(exit);
    }

    let (settlement, _) = &mut settled;
    // The text in `Stayed` replaces the usual sentence. Without one, the domU simply runs here.
    let has_stayed = matches!(settlement.outcome, Outcome::Stayed(None));
    // The domU runs here, although the state file had it on another host.
    if has_stayed && here.migrated_to().is_some() {
        let text = msg!("{} is running on {}; state file corrected.", domu, us);
        settlement.outcome = Outcome::Stayed(Some(text));
    }
    let mut exit = session.report(&migration, &settled, None);

    let (settlement, _) = &settled;
    end_wait_of_target(&session, here, &migration, settlement)?;
    if has_stayed {
        session::warn_if_unwatched(context, &session.inspect_here()?);
    }
    if let Some(report_exit) = report_other_disconnections(&mut session, here, settlement) {
        exit = exit.max(report_exit);
    }

    Ok(final_exit(&session, here, exit))
}

/// Turns `exit` into "unreachable" if nothing was changed and the peer's silence is the reason.
fn final_exit(session: &Session<'_>, here: &DomuSnapshot, exit: Exit) -> Exit {
    if !session.is_unreachable_and_unchanged() {
        return exit;
    }
    match exit {
        // Only the peer's part of the cleanup is left.
        Exit::Failed => Exit::Unreachable,
        // Only the peer knows where the domU is. If this host has a domain or was sending the
        // domU, the migration itself is in doubt, which stays "undecided".
        Exit::Undecided if here.domains.is_empty() && !is_source(here) => Exit::Unreachable,
        exit => exit,
    }
}

fn settle_once(
    session: &mut Session<'_>,
    migration: &Migration,
) -> CommandResult<SettlementAndError> {
    // A recovery has run no `xl migrate` that could have reported anything.
    let has_xl_reported_success = false;
    session.settle(migration, has_xl_reported_success)
}

/// Searches the other hosts if the two of the migration do not show where the domU is. If it runs
/// on one of them, that host becomes the target of `migration`, which is settled again.
fn search_if_undecided(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    migration: &mut Migration,
    settled: &mut SettlementAndError,
) -> CommandResult<()> {
    let context = session.context;
    let (settlement, _) = &*settled;
    let has_migration_key = session.peer.is_some();
    if !is_undecided(settlement) || !has_migration_key {
        return Ok(());
    }
    // If no host answers, the outcome stays undecided, and is reported as that.
    let Ok(found) = search::find(context, here, std::slice::from_ref(&migration.to), None) else {
        return Ok(());
    };
    if !found.peer.host.same_host(&migration.to) && found.there.running_domain().is_some() {
        // The target has forwarded the domU since, or a third host has started it.
        release_target(session, &migration.to);
        migration.to = found.peer.host.clone();
        session.connect_peer(&migration.to);
        *settled = settle_once(session, migration)?;
    } else if let Some(error) = &found.first_peer_error {
        // The outcome stays undecided. The domU may be on the host that has not answered.
        context.err(search::unreachable_failure(context, &here.host, error).text());
    }
    Ok(())
}

/// Reconnects DRBD: first the third replicas, then any other. The migration is settled again after
/// each attempt. The options must be restored first, because DRBD refuses to connect two hosts that
/// differ in `allow-two-primaries`.
fn reconnect_replicas(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    migration: &Migration,
    scope: RecoveryScope,
    settled: &mut SettlementAndError,
) -> CommandResult<()> {
    let has_thirds = here
        .replicas
        .iter()
        .any(|resource| resource.replica.peers.len() > 1);
    if has_thirds && is_cleaned_up(settled) && third_replicas::connect(session, migration)? {
        *settled = settle_once(session, migration)?;
    }
    // A disconnected replica normally shows in `pending`. That is not so if the peer knows nothing
    // of the migration, as when its machine was replaced. The cause need not be the migration then,
    // so only a full recovery looks for it.
    let is_disconnected_unreported = scope == RecoveryScope::Everything
        && session.last_peer_snapshot.as_ref().is_some_and(|there| {
            there.state_entry.is_none()
                && !split_brain::standalone_problems(here, Some(there)).is_empty()
        });
    let (settlement, _) = &*settled;
    let needs_reconnect = is_disconnected_unreported || !settlement.pending.is_empty();
    if needs_reconnect && is_cleaned_up(settled) && reconnect::try_reconnect(session)? {
        *settled = settle_once(session, migration)?;
    }
    Ok(())
}

/// Tells the target that this host has cleaned up its side. The target waits for that if the domU
/// was started there while this host was dead.
fn end_wait_of_target(
    session: &Session<'_>,
    here: &DomuSnapshot,
    migration: &Migration,
    settlement: &Settlement,
) -> CommandResult<()> {
    if is_source(here)
        && matches!(settlement.outcome, Outcome::Arrived(_))
        && !settlement.needs_later_recover
        && let Some(Ok(there)) = session.inspect_peer()
        && waits_since_failover_for(&there, &here.host)
    {
        let arrived = Step::there(Action::RecordArrival);
        session.execute(&migration.to, &[arrived]).map_err(failed)?;
    }
    Ok(())
}

/// Reports replicas that are StandAlone for another reason than the migration, and returns the exit
/// code of that report. `None`: there was no reason to look for them, or this host could not be
/// inspected, which does not matter here.
fn report_other_disconnections(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    settlement: &Settlement,
) -> Option<Exit> {
    // Even with an undecided outcome, the migration is over if neither host has a domain of the
    // domU or is in a migration of it.
    let is_empty =
        |snapshot: &DomuSnapshot| snapshot.domains.is_empty() && !snapshot.is_in_migration();
    let has_left_nothing =
        is_empty(here) && session.last_peer_snapshot.as_ref().is_some_and(is_empty);
    let is_migration_over =
        settlement.pending.is_empty() && (!is_undecided(settlement) || has_left_nothing);
    if !is_migration_over {
        return None;
    }
    let here_now = session.inspect_here().ok()?;
    if here_now
        .replicas
        .iter()
        .all(|resource| resource.replica.is_connected())
    {
        return None;
    }
    let there = session.inspect_peer().and_then(Result::ok);
    let disconnected = split_brain::standalone_problems(&here_now, there.as_ref());
    Some(report_disconnected(
        session.context,
        &here.host,
        &disconnected,
    ))
}

fn is_source(here: &DomuSnapshot) -> bool {
    here.state_entry
        .as_ref()
        .is_some_and(|entry| entry.state == MigrationState::Leaving)
}

fn is_undecided(settlement: &Settlement) -> bool {
    matches!(settlement.outcome, Outcome::Undecided(_))
}

/// Whether both hosts of the migration have their options back.
fn is_cleaned_up((settlement, _): &SettlementAndError) -> bool {
    let is_known = matches!(
        settlement.outcome,
        Outcome::Arrived(_) | Outcome::Stayed(_) | Outcome::RunsNowhere(_)
    );
    is_known && !settlement.needs_later_recover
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
        let actions = restore.chain([Action::CancelIncoming]);
        let steps: Vec<Step> = actions.map(Step::there).collect();
        let _ = session.execute(target, &steps);
    }
}
