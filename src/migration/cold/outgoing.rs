//! `migrate --cold`: a cold move for which this host is the source.
//!
//! This host shuts the guest down, and asks the target to start it. Whether that works or not, the
//! move ends as a live migration does: it is settled by what both hosts show.

use super::{
    ColdFailure, arrival_message, boot_request, halt_and_boot, not_started_again,
    runs_without_migration, shutdown_timeout, stayed_message,
};
use crate::core::action::Action;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::{Migration, plan, precheck};
use crate::core::replication::thirds;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::stored::history::Operation;
use crate::core::view::DomuView;
use crate::host::act::shutdown::{OnSignal, release_disks, shut_down_guest, wait_for_memory};
use crate::host::store::history::HistoryRecorder;
use crate::host::store::shutdown_list;
use crate::migration::send::inspect;
use crate::migration::session::Session;
use crate::migration::{checks, cold_steps, events, fail_if_move_cancelled};
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::standby;

/// Moves the domU to the target. `source` and `target` are the views from before the move.
pub(crate) fn send(
    session: &mut Session<'_>,
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
) -> CommandResult {
    let (context, domu, to) = (session.context, &source.domu, &migration.to);
    fail_if_move_cancelled(context, &session.domu)?;
    if source.should_send_config_to(target) {
        copy_config(session, source, target, migration)?;
    }
    let to_disconnect = thirds::resources_to_disconnect(source, target);
    announce(session, source, migration, &to_disconnect)?;
    // The domU may still be listed as evacuated at an earlier shutdown of this host.
    // `reverse --evacuated` would then undo this move.
    shutdown_list::unlist_before_migration(context, domu);
    events::emit_begin(context, source, to);
    let recording = HistoryRecorder::begin(context, Operation::MigrateCold, domu)
        .with_source(&source.host)
        .with_target(to);

    let peer = RemoteHost::new(context.system, &session.us, to);
    let began = context.system.clock();
    let timeout = shutdown_timeout(context);
    let halt = || {
        // A signal does not end the wait, because a guest's shutdown cannot be called off.
        shut_down_guest(context, source, timeout, OnSignal::KeepWaiting)
            .map_err(ColdFailure::Shutdown)?;
        release_disks(context, source).map_err(ColdFailure::AfterShutdown)
    };
    let boot = || boot_on_target(&peer, domu, migration);
    let moved = session
        .execute(to, &plan::steps_to_disconnect_thirds(&to_disconnect))
        .map_err(ColdFailure::Preparation)
        .and_then(|()| halt_and_boot(context, source, migration, &halt, &boot));
    // Only `settle` finds out whether the domU has arrived. The text for that case is made now, so
    // that the duration in it does not include the cleanup.
    let text_if_arrived = arrival_message(session, to, began);
    if let Err(failure) = &moved {
        failure.report(context);
        // This is safe whichever step has failed. It does nothing while the domU has a domain here,
        // and DRBD has to confirm that the target does not use the disks.
        if let Err(why) = cold_steps::start_again(context, domu, &migration.affected_resources) {
            context.err(not_started_again(source, why));
        }
    }
    let result = recording.end_with(settle(session, migration, moved.err(), text_if_arrived));
    wait_for_memory(context, source);
    result
}

/// Sends the config to the target, and repeats the checks. The target may interpret the config
/// differently from this host.
fn copy_config(
    session: &mut Session<'_>,
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
) -> CommandResult<()> {
    let (context, to) = (session.context, &migration.to);
    // `send_to` adds the copy to the view that it is given. A clone will do for that, because
    // the target is inspected again.
    standby::configs::send_to(context.system, source, &mut target.clone(), to)
        .map_err(PeerError::into_failure_of_change)?;

    let (source, inspected_target) = inspect(session)?;
    // `None`: there is no migration key with which to inspect the target.
    let target: Option<DomuView> = inspected_target.transpose()?;
    let ignored = &context.migrate_flags.ignore;
    let mut objections = precheck::objections(&source, target.as_ref(), migration, ignored);
    let still_needs_copy = target.is_some_and(|target| source.should_send_config_to(&target));
    if still_needs_copy && let Some(config) = source.config.found() {
        objections.push(precheck::no_config_objection(&source, config, to));
    }
    if objections.is_empty() {
        return Ok(());
    }
    Err(checks::refusal(context, &source.domu, to, &objections))
}

/// Saves the migration in the state files of both hosts. The source's is written first, because the
/// source is the one that recovers an interrupted migration.
fn announce(
    session: &Session<'_>,
    source: &DomuView,
    migration: &Migration,
    to_disconnect: &[ResourceName],
) -> CommandResult<()> {
    let (context, domu, to) = (session.context, &source.domu, &migration.to);
    session.set_entry(Some(migration.entry_before_cold_move(domu, to_disconnect)))?;
    // `migration.home` is set only if the home is not the source.
    let home = migration.home.as_ref().unwrap_or(&source.host);
    let expect = Action::ExpectIncoming {
        resources_to_restore: to_disconnect.to_vec(),
        home: Some(home.clone()),
    };
    match RemoteHost::new(context.system, &session.us, to).act(domu, &[expect]) {
        Ok(()) => Ok(()),
        // The target has no entry for this move, so putting back the old one here undoes it all.
        Err(error) if error.has_changed_nothing() => {
            cold_steps::write_state_entry(context, domu, source.state_entry.clone())
                .map_err(failed)?;
            Err(error.into())
        }
        // The target may have written its entry, so the one here stays for `recover`.
        Err(error) => Err(failed(error.message()).with_advice(Advice::recover(domu))),
    }
}

/// Asks the target to start the domU.
fn boot_on_target(
    peer: &RemoteHost<'_>,
    domu: &DomuName,
    migration: &Migration,
) -> Result<(), Message> {
    let Err(error) = peer.request_lifecycle(domu, &boot_request(migration)) else {
        return Ok(());
    };
    // If the answer was lost or garbled, the start may have worked nevertheless.
    let is_result_unknown = matches!(error.fault, PeerFault::Lost | PeerFault::Invalid);
    if is_result_unknown && runs_without_migration(peer, domu) {
        return Ok(());
    }
    Err(error.message())
}

/// Finds out where the domU is, cleans up, and prints the result. `failure` is `None` if both the
/// halt and the boot have worked.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    failure: Option<ColdFailure>,
    text_if_arrived: Message,
) -> CommandResult {
    let settlement = session.settle(&Migration {
        success_reported: failure.is_none(),
        ..migration.clone()
    })?;
    let (location_text, exit_of_move) = match settlement.outcome {
        // With `None`, the domU simply runs on that host.
        Outcome::Arrived(None) => (Some(text_if_arrived), Exit::Done),
        Outcome::Stayed(None) => {
            let text = stayed_message(&session.domu, &session.us, failure.as_ref());
            (Some(text), Exit::Failed)
        }
        // A person has to look at any other outcome. It has its own text, which `report` prints.
        _ => (None, Exit::Undecided),
    };
    let exit_of_report = session.report(migration, &settlement, location_text);
    // The higher exit code is the worse one.
    Ok(exit_of_report.max(exit_of_move))
}
