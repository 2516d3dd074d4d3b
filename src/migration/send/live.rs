//! A live migration on its source, once it has passed its checks: transfers the domU, settles the
//! migration, and reports the result.
//!
//! What `xl migrate` says does not prove where the domU is. So the migration is settled, by
//! inspecting both hosts, whether the transfer has succeeded or not.
//!
//! A failed transfer ([`TransferFailure`]) has ended in one of these ways:
//!
//! * This program has ended it on purpose (`is_deliberate`): `--max-pause` or `--timeout` was
//!   exceeded, or the target was asked to stop.
//! * This program has ended it for another reason, such as a signal or a lost DRBD connection.
//!   `is_ended_by_us` is set both in this case and in the first.
//! * It has failed. If it was `xl migrate` that failed, its log says more (`has_log`).

use crate::core::config::migrate_options::CheckedOptions;
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::migration::{Migration, plan};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::history::Operation;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{caps, last_migration, shutdown_list};
use crate::migration::progress::Progress;
use crate::migration::session::Session;
use crate::migration::transfer::{LiveTransfer, TransferFailure};
use crate::migration::{crash, fail_if_move_cancelled, pause, replicas, session, transfer};
use crate::msg;
use crate::system::{SleepEnd, To};
use std::time::Duration;

/// A time after which DRBD has noticed a cut link, which takes it up to ten seconds.
const TIME_TO_NOTICE_CUT_LINK: Duration = Duration::from_secs(11);

/// How the transfer has ended. `Ok` says whether the toolstack has printed that it succeeded.
type TransferResult = Result<bool, TransferFailure>;

/// Migrates the domU, cleans up, and reports the outcome. `here` and `there` are the snapshots from
/// before the migration. `there` is `None` without a migration key.
pub(super) fn send(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    options: &CheckedOptions,
) -> CommandResult {
    let (context, us, domu, to) = (session.context, &here.host, &here.domu, &migration.to);
    let plan = plan::plan(here, there, migration);
    fail_if_move_cancelled(context, domu)?;
    // An earlier migration may have left a cap, which `xl migrate` would take to the target.
    pause::lift_leftover_cap(context, domu)?;
    // A shutdown that was killed may have listed the domU as evacuated. `reverse --evacuated` would
    // then undo this migration too.
    shutdown_list::unlist_before_migration(context, domu);

    // Transfer the domU.
    context.step(msg!("{}: {} -> {}", domu, us, to));
    let began = context.system.clock();
    let mut recording = HistoryRecorder::begin(context, Operation::Migrate, domu)
        .with_source(us)
        .with_target(to);
    let mut progress = Progress::new(context, domu);
    let live_transfer = LiveTransfer {
        migration,
        plan: &plan,
        target_has_aes: there.is_some_and(|there| there.wire_abilities.aes),
        // The target's table entry may limit the pause, too. A target that has asked for the domU
        // has sent its options with the request, so its table entry is not read.
        max_pause_there: there
            .filter(|_| context.asked_by.is_none())
            .and_then(|there| pause::max_pause_in_entry(context, there)),
        options,
    };
    let sent: TransferResult = transfer::run(session, here, &live_transfer, &mut progress);
    // The transport may slow the guest with a cap. It lifts that itself, unless it is killed.
    let is_cap_lifted = try_lift_cap(context, domu);
    note_transfer_in_history(context, &mut recording, here, &progress, &sent);

    // Find out where the domU is, and clean up.
    let settled = settle(session, migration, &sent);
    // Lift the cap once more after a failure. A guest that reboots keeps its cap, and may have had
    // no domain at the first attempt.
    if sent.is_err() && is_cap_lifted {
        try_lift_cap(context, domu);
    }
    let settled = match settled {
        Ok(settled) => settled,
        Err(failure) => return recording.end_with(Err(failure)),
    };

    // Report the result. A guest that has arrived may still have crashed on the target.
    let timing = progress.timing_summary();
    if let Some(there) = there
        && has_crashed_on_target(session, here, there)
    {
        return recording.end_with(report_crash_on_target(session, migration, here, there));
    }
    let exit = report_result(session, migration, here, &sent, &settled, timing);
    if has_arrived(&settled) {
        last_migration::save(context.system, domu, to, began, progress.pause);
        clean_up_after_arrival(context, here);
    } else if let Err(failure) = &sent {
        print_hints_after_failure(session, here, failure)?;
    }
    recording.end_with(Ok(exit))
}

/// Lifts the cap that a migration has left on the domU, if there is one. After an error it prints
/// that, and returns false.
fn try_lift_cap(context: Context<'_>, domu: &DomuName) -> bool {
    let lifted = pause::lift_leftover_cap(context, domu);
    if let Err(failure) = &lifted {
        context.err(failure.text());
    }
    lifted.is_ok()
}

/// Finds out where the domU is, and cleans up.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    sent: &TransferResult,
) -> CommandResult<Settlement> {
    let success_reported = matches!(sent, Ok(true));
    let settled = session.settle(migration, success_reported)?;
    let is_rolled_back = matches!(settled.outcome, Outcome::Stayed(_)) && settled.is_over();
    // The transfer may have failed because the link was cut. So DRBD is checked again when it has
    // had time to notice that, and if it is disconnected, the migration is settled once more.
    if is_rolled_back
        && sent.as_ref().is_err_and(|failure| !failure.is_ended_by_us)
        && session.context.sleep(TIME_TO_NOTICE_CUT_LINK) == SleepEnd::Elapsed
        && !session.is_replicating()
    {
        return session.settle(migration, success_reported);
    }
    Ok(settled)
}

fn has_arrived(settlement: &Settlement) -> bool {
    matches!(settlement.outcome, Outcome::Arrived(_))
}

/// Prints why the transfer has failed, if it has, and where the domU is now. Returns the exit code.
fn report_result(
    session: &Session<'_>,
    migration: &Migration,
    here: &DomuSnapshot,
    sent: &TransferResult,
    settled: &Settlement,
    timing: Message,
) -> Exit {
    let (us, domu, to) = (&here.host, &here.domu, &migration.to);
    let arrived = has_arrived(settled);
    if let Err(failure) = sent {
        print_transfer_failure(session.context, failure, arrived);
    }
    let location_text = if arrived {
        msg!("{} is now running on {} ({}).", domu, to, timing)
    } else {
        msg!("{} is still running on {}.", domu, us)
    };
    // For any outcome but a plain arrival or rollback, `report` has a sentence of its own.
    let exit = session.report(migration, settled, Some(location_text));
    match settled.outcome {
        // Even after a clean rollback, the command has not done what was asked.
        Outcome::Stayed(_) => exit.max(Exit::Failed),
        _ => exit,
    }
}

/// Notes the figures of the transfer, and whether it was cancelled.
fn note_transfer_in_history(
    context: Context<'_>,
    recording: &mut HistoryRecorder<'_>,
    here: &DomuSnapshot,
    progress: &Progress<'_>,
    sent: &TransferResult,
) {
    recording.note_pause(progress.pause);
    // The speed under a `--bwlimit` of this one command says nothing about later migrations.
    if sent.is_ok() && context.migrate_flags.wire.bwlimit.is_none() {
        recording.note_memory_copy(progress.memory_copy_figures(here.memory()));
    }
    // If this program has ended the transfer because of a fault, such as a lost DRBD connection,
    // the history has it as a failure.
    if sent.as_ref().is_err_and(|failure| failure.is_deliberate) {
        recording.note_cancelled();
    }
}

/// What is left to do on the source when the domU is on the target.
fn clean_up_after_arrival(context: Context<'_>, here: &DomuSnapshot) {
    // The saved cap is no longer needed: whatever cap the domU has on the target is its own.
    let _ = caps::record(&here.domu).remove(context.system);
    // If a third host with the disks was declared dead, DRBD's bitmap UUID proves that it has
    // stayed away. A promotion or a resync can rewrite that UUID, so the proof is renewed.
    replicas::renew_absence_proofs(context.system, here);
}

/// For a domU that has not arrived: names the log, and warns if the attempt has cost the domU the
/// `xl` process that restarts it when the guest reboots.
fn print_hints_after_failure(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    failure: &TransferFailure,
) -> CommandResult<()> {
    let (context, us, domu) = (session.context, &here.host, &here.domu);
    if failure.has_log {
        context.err(msg!("Log on {}: /run/xen-migrate/{}.log", us, domu));
    }
    // `xl migrate` may have suspended the guest before it failed or was ended. Up to Xen 4.19, the
    // `xl` that monitors a domU ends when that is suspended.
    let may_have_suspended = failure.has_log || failure.is_ended_by_us;
    if may_have_suspended {
        session::warn_if_xl_monitor_lost(context, &session.inspect_here()?);
    }
    Ok(())
}

/// Prints why the transfer has failed or was cancelled. `arrived`: the domU is on the target all
/// the same.
fn print_transfer_failure(context: Context<'_>, failure: &TransferFailure, arrived: bool) {
    if arrived {
        // Only the end of the connection was lost.
        context.step(failure.why.clone());
    } else if failure.is_ended_by_us {
        // `should_stop`: this process has got a signal, or its deadline has passed. If neither that
        // nor `is_deliberate` explains the cancellation, it was due to a fault, and is an error.
        let channel = if failure.is_deliberate || context.should_stop() {
            To::Cancelled
        } else {
            To::Err
        };
        let text = msg!("Migration cancelled: {}", failure.why);
        context.console.print_message(channel, &text);
    } else {
        context.err(msg!("Migration failed: {}", failure.why));
    }
}

/// Whether the guest has crashed on its arrival. If the hosts differ in CPU or Xen, this waits some
/// seconds and inspects the target again. `source` and `target` are from before the migration.
fn has_crashed_on_target(
    session: &Session<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> bool {
    let Some(target_now) = &session.last_peer_snapshot else {
        return false;
    };
    let inspect_target = || session.inspect_peer()?.ok();
    crash::has_crashed_on_arrival(session.context, source, target, target_now, inspect_target)
}

/// Reports a crash on the target, and what `on_crash` has made of the domU.
fn report_crash_on_target(
    session: &mut Session<'_>,
    migration: &Migration,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> CommandResult {
    let context = session.context;
    // A `migrate ALL` is told at once, so that it sends no more domUs there.
    crash::tell_batch_of_crash(context, target);
    crash::report(context, target, source);
    // With `on_crash="restart"`, `xl` needs some time to create a new domain.
    context.system.sleep_uninterrupted(crash::RESTART_TIME);
    // What `xl` has reported was before the crash, and does not tell where the domU is now.
    let success_reported = false;
    let settled = session.settle(migration, success_reported)?;
    let location_text = msg!("{} has booted again on {}.", source.domu, migration.to);
    let exit = session.report(migration, &settled, Some(location_text));
    Ok(exit.max(Exit::Failed))
}
