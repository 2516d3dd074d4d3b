//! The part of `recover` for a host that is not the source of an interrupted migration.
//!
//! On whichever host `recover` is typed, the decision is left to the source, if that has the
//! migration in its state file. So the two hosts cannot decide differently at the same time. Any
//! other host first inspects the peer, with one of three results:
//!
//! * The peer has to run the recovery, and is asked to.
//! * There is no migration to settle. This host reports how the domU is.
//! * This host has to settle the migration after all, which is left to the caller.
//!
//! `here` is this host's view of the domU, and `there` the peer's.

use super::in_order::is_in_order;
use super::on_neither_host::was_removed_at_home;
use super::{RecoveryScope, reconnect, report};
use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::split_brain;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::migration::reverse;
use crate::migration::session::{self, Session};
use crate::msg;
use crate::peer::RemoteHost;

/// Inspects the peer, ends the recovery and prints its result. `None`: the caller has to settle a
/// migration on this host instead.
pub(super) fn recover_without_settling(
    session: &mut Session<'_>,
    here: &DomuView,
    peer: &HostName,
    scope: RecoveryScope,
) -> CommandResult<Option<Exit>> {
    let context = session.context;
    let there = &match session.inspect_peer() {
        Some(Ok(there)) => there,
        // Without a migration key the peer cannot be asked, so only this host counts.
        None => return Ok(end_if_in_order(session, here, None)),
        Some(Err(error)) if is_in_order(here, None) && here.running_domain().is_some() => {
            let exit = report::report_uninspected_peer(context, here, peer, &error);
            return Ok(Some(exit));
        }
        // The domU does not run here, or something is left. Settling also works without the peer's
        // answer, and reports what stays undecided.
        Some(Err(_)) => return Ok(None),
    };
    // A command on the peer is working on the domU. A `reverse` or `recover` is no obstacle: it
    // holds its lock while it waits for another host, and may have asked for this recovery.
    if let Some(holder) = &there.domu_lock_holder
        && !holder.waits_for_peer()
    {
        return Err(session::locked_failure(&here.domu, holder));
    }

    if must_peer_recover(there, here) {
        return delegate_to_peer(session, peer).map(Some);
    }

    // This host only forwarded the domU, for a home that no table or drbd.conf names any more. The
    // peer no longer has it as a visitor either, so the entry here is obsolete.
    let is_obsolete =
        DomuOnHost::of(here).has_forwarded_for_retired_home() && there.state_entry.is_none();
    if is_obsolete {
        session.set_entry(None)?;
    }
    // After either change, the recovery begins again with new views.
    if is_obsolete
        || (should_reconnect(session, here, there, scope) && reconnect::try_reconnect(session)?)
    {
        let here = session.inspect_here()?;
        return recover_without_settling(session, &here, peer, scope);
    }

    if there.domains.is_empty() && was_removed_at_home(here, there) {
        return Ok(None);
    }
    // The domU has migrated to the peer, and has stopped or is paused there.
    if reverse::has_ended_away(here, there) {
        let exit = report::report_not_running_on_peer(context, here, there);
        return Ok(Some(exit));
    }
    Ok(end_if_in_order(session, here, Some(there)))
}

/// Ends the recovery if the domU is where the state file says, and no migration has left anything.
fn end_if_in_order(
    session: &Session<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
) -> Option<Exit> {
    is_in_order(here, there).then(|| report::report_nothing_to_settle(session, here, there))
}

/// Whether replicas are StandAlone, and it is the time to reconnect them.
fn should_reconnect(
    session: &Session<'_>,
    here: &DomuView,
    there: &DomuView,
    scope: RecoveryScope,
) -> bool {
    // After an unfinished migration, DRBD's options have to be restored first.
    let is_unfinished = here.entry_to_recover().is_some();
    // Each action of the session sets this, also an attempt to reconnect. So an attempt that has
    // failed is not repeated when the recovery begins again.
    let has_acted = session.may_have_changed.get();
    scope == RecoveryScope::Everything
        && !is_unfinished
        && !has_acted
        && !split_brain::standalone_problems(here, Some(there)).is_empty()
}

/// Whether the peer has to run the recovery.
fn must_peer_recover(there: &DomuView, here: &DomuView) -> bool {
    // The peer accepts that request only from the host that its state entry names.
    let Some(peer_entry) = there.entry_with(&here.host) else {
        return false;
    };
    // The peer is the source.
    if peer_entry.state == MigrationState::Leaving {
        return true;
    }
    // The peer waits for this host to clean up its side, as after a failover there. If this host
    // waits in the same way, each would leave the recovery to the other, so neither does.
    let state_here = here.entry_state();
    if peer_entry.state == MigrationState::Cleanup && state_here != Some(MigrationState::Cleanup) {
        return true;
    }
    // Only the home can end both entries of a domU that no longer exists.
    if here.domains.is_empty() && was_removed_at_home(there, here) {
        return true;
    }
    // A migration has left a cap on the peer, which can only be lifted there.
    if there.has_migration_cap() {
        return true;
    }
    // Both expect the domU, as after a failover that was killed. Each would leave the recovery to
    // the other, so the home does it.
    if peer_entry.state.is_incoming() {
        return state_here == Some(MigrationState::Arriving)
            && peer_entry.state == MigrationState::Returning;
    }
    // This host still expects the domU, so the peer was the source. Its entry is no longer
    // `Leaving`, but its side is still unfinished if it has DRBD's options to restore.
    here.expects_domu() && !peer_entry.resources_to_restore.is_empty()
}

/// Runs `recover` on the peer, and prints what is here afterwards. The message calls the peer the
/// source, which it is in the usual case.
fn delegate_to_peer(session: &mut Session<'_>, peer: &HostName) -> CommandResult {
    let (context, domu) = (session.context, session.domu.clone());
    context.step(msg!("{}: recovering on {}, its source", domu, peer));
    session.may_have_changed.set(true);
    let remote = RemoteHost::new(context.system, &session.us, peer);
    let exit = match remote.recover_migration(context.console, &domu) {
        Ok(code) => Exit::from_code(code),
        Err(error) if error.has_changed_nothing() => return Err(error.into()),
        // The peer may have begun the recovery, so its result is not known.
        Err(error) => {
            let failure = Failure::new(Exit::Undecided, error.message());
            let failure = error.advice.into_iter().fold(failure, Failure::with_advice);
            return Err(failure.with_advice(Advice::recover_once_reachable(&domu, peer)));
        }
    };
    let after = session.inspect_here()?;
    context.step(msg!("  {}: {}", session.us, after.describe_domains()));
    if check_away_entry_is_obsolete(session, &after) {
        session.set_entry(None)?;
    }
    Ok(exit)
}

/// Whether the entry `away` here is obsolete, for which the peer may be inspected once more.
///
/// That happens if the domU came home, and this host lost its power before it recorded that. The
/// peer has closed the migration and has no entry any more, and the domU is down on both hosts.
fn check_away_entry_is_obsolete(session: &Session<'_>, here: &DomuView) -> bool {
    here.entry_state() == Some(MigrationState::Away)
        && here.entry_to_recover().is_none()
        && here.seems_stopped_everywhere()
        && matches!(
            session.inspect_peer(),
            Some(Ok(there)) if there.state_entry.is_none() && there.seems_stopped_everywhere()
        )
}
