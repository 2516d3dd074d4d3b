//! `reverse --cold`: a cold move for which this host is the target, and the peer is the source.
//!
//! This host asks the source to shut the guest down, and then starts it. It cannot end the move
//! with [`Session::settle`], which works only on the source. So this file has its own cleanup after
//! a success, and its own rollback after a failure.
//!
//! `source` and `target` are always the views from before the move.

use super::{
    ColdFailure, arrival_message, boot_request, halt_and_boot, not_started_again,
    runs_without_migration, shutdown_timeout, stayed_message,
};
use crate::core::fleet::model::Domu;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::migration::Migration;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::replication::thirds;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::placement;
use crate::host::store::history::HistoryRecorder;
use crate::migration::session::Session;
use crate::migration::{cold_steps, events, fail_if_move_cancelled};
use crate::msg;
use crate::peer::RemoteHost;

/// Moves the domU from `peer` to this host.
pub(crate) fn fetch(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
) -> CommandResult {
    let (context, domu, us) = (session.context, &source.domu, &target.host);
    fail_if_move_cancelled(context, &session.domu)?;
    let to_disconnect = thirds::resources_to_disconnect(source, target);
    let returning = StateEntry {
        resources_to_restore: to_disconnect.clone(),
        ..StateEntry::new(domu, MigrationState::Returning, &peer.host, migration.now)
    };
    cold_steps::write_state_entry(context, domu, Some(returning)).map_err(failed)?;
    events::emit_begin(context, source, us);
    let recording = HistoryRecorder::begin(context, Operation::ReverseCold, domu)
        .with_source(&source.host)
        .with_target(us);

    let began = context.system.clock();
    // With this request the source also saves the move in its state file, and disconnects its side.
    let request =
        LifecycleRequest::HaltForColdMove(shutdown_timeout(context), to_disconnect.clone());
    // The error does not tell which step has failed there, so the guest may still be running.
    let halt = || ask(peer, domu, &request).map_err(ColdFailure::Shutdown);
    let boot = || cold_steps::start_and_end_move(context, domu, &migration.affected_resources);
    let moved = cold_steps::disconnect_for_move(context, domu, &peer.host, &to_disconnect)
        .map_err(ColdFailure::Preparation)
        .and_then(|()| halt_and_boot(context, source, migration, &halt, &boot));

    let result = match moved {
        Ok(()) => {
            context.out(arrival_message(session, &migration.to, began));
            clean_up(context, peer, source, target)
                .map(|()| Exit::Done)
                .map_err(|why| cleanup_pending(domu, why))
        }
        Err(cause) => {
            cause.report(context);
            Err(roll_back(context, peer, source, target, migration, &cause))
        }
    };
    recording.end_with(result)
}

/// Saves that the domU runs here, and has the source end its side of the move.
fn clean_up(
    context: Context<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuView,
    target: &DomuView,
) -> Result<(), Message> {
    let event = PlacementEvent::RunsOn {
        host: &target.host,
        lost_hosts: &[],
    };
    placement::record(context, &Domu::from_views(target, [source]), event);
    // A forwarding entry means that the domU was a visitor here, and that this host has sent it on.
    // Now that it is back, it is a visitor again: its home is still another host.
    if let Some(entry) = &target.state_entry
        && entry.state == MigrationState::Passed
    {
        cold_steps::write_state_entry(context, &source.domu, Some(entry.as_visiting_again()))?;
    }
    ask(peer, &source.domu, &LifecycleRequest::ConfirmColdMove)
}

/// Undoes a failed move: has the source run the domU, and restores DRBD and the state file here.
/// Returns the failure to print.
fn roll_back(
    context: Context<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
    cause: &ColdFailure,
) -> Failure {
    let domu = &source.domu;
    if let Err(why) = ensure_running_on_source(peer, source, migration) {
        let text = msg!(
            "MANUAL ACTION NEEDED: {} may not be running.\n{}",
            domu,
            not_started_again(source, why)
        );
        return Failure::new(Exit::Undecided, text).with_advice(Advice::recover(domu));
    }
    let mut failure = failed(stayed_message(domu, &source.host, Some(cause)));
    let disconnected = thirds::resources_to_disconnect(source, target);
    let entry_before_move = target.state_entry.clone();
    let cleaned = cold_steps::reconnect_after_move(context, domu, &peer.host, &disconnected)
        .and_then(|()| cold_steps::write_state_entry(context, domu, entry_before_move));
    if let Err(why) = cleaned {
        failure.append_text(msg!("\n{}", cleanup_pending(domu, why).text()));
    }
    failure
}

/// Asks the source to start the domU again and to end the move, unless it has nothing to undo.
fn ensure_running_on_source(
    peer: &RemoteHost<'_>,
    source: &DomuView,
    migration: &Migration,
) -> Result<(), Message> {
    let domu = &source.domu;
    // The source has not begun the move: it has refused the halt, or was never asked.
    if runs_without_migration(peer, domu) {
        return Ok(());
    }
    ask(peer, domu, &boot_request(migration))?;
    // The source starts nothing while it has a domain of the domU, even a crashed one. So its
    // success does not prove that the domU runs.
    let there = peer.inspect(domu, &[]).map_err(|error| error.message())?;
    match there.running_domain() {
        Some(_) => Ok(()),
        None => Err(there.describe_domains()),
    }
}

/// Has the peer do one of its steps of the move.
fn ask(peer: &RemoteHost<'_>, domu: &DomuName, request: &LifecycleRequest) -> Result<(), Message> {
    peer.request_lifecycle(domu, request)
        .map_err(|error| error.message())
}

fn cleanup_pending(domu: &DomuName, why: Message) -> Failure {
    failed(msg!("Cleanup pending: {}", why)).with_advice(Advice::recover(domu))
}
