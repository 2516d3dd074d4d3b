//! A live migration on its source, once it has passed its checks: transfers the domU, settles the
//! migration, and reports the result.
//!
//! What `xl migrate` says does not prove where the domU is. So the migration is settled, by
//! inspecting both hosts, whether the transfer has succeeded or not.

use crate::core::config::migrate_options::CheckedOptions;
use crate::core::migration::Migration;
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{caps, last_migration, shutdown_list};
use crate::migration::progress::Progress;
use crate::migration::session::Session;
use crate::migration::transfer::{TransferEnd, TransferFailure};
use crate::migration::{crash, fail_if_move_cancelled, pause, replicas, session, transfer};
use crate::msg;
use crate::system::{SleepEnd, To};
use std::time::Duration;

/// A time after which DRBD has noticed a cut link, which takes it up to ten seconds.
const TIME_TO_NOTICE_CUT_LINK: Duration = Duration::from_secs(11);

/// How the transfer has ended. `Ok` says whether the toolstack has printed that it succeeded.
type TransferResult = Result<bool, TransferFailure>;

/// Migrates the domU, cleans up, and reports the outcome. `here` and `there` are the views from
/// before the migration. `there` is `None` without a migration key.
pub(super) fn send(
    session: &mut Session<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
    migration: &Migration,
    options: &CheckedOptions,
) -> CommandResult {
    let (context, us, domu, to) = (session.context, &here.host, &here.domu, &migration.to);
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
    let sent = transfer::run(session, here, there, migration, options, &mut progress);
    // The transport may slow the guest with a cap. It lifts that itself, unless it is killed.
    let is_cap_lifted = try_lift_cap(context, domu);
    recording.record_pause(progress.pause);
    match &sent {
        // The speed under a `--bwlimit` of this one command says nothing about later migrations.
        Ok(_) if context.migrate_flags.wire.bwlimit.is_none() => {
            recording.record_memory_copy(progress.memory_copy_figures(here.memory()));
        }
        Err(failure) if failure.end == TransferEnd::Cancelled => recording.record_cancelled(),
        _ => {}
    }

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
    let inspect_target = || session.inspect_peer()?.ok();
    if let (Some(there), Some(now)) = (there, &session.last_peer_view)
        && crash::has_crashed_on_arrival(context, here, there, now, inspect_target)
    {
        return recording.end_with(report_crash_on_target(session, migration, here, there));
    }
    let exit = report_result(session, migration, &sent, &settled, timing);
    if matches!(settled.outcome, Outcome::Arrived(_)) {
        last_migration::save(context.system, domu, to, began, progress.pause);
        // The saved cap is no longer needed: whatever cap the domU has on the target is its own.
        let _ = caps::record(domu).remove(context.system);
        replicas::renew_absence_proofs(context.system, here);
    } else if let Err(failure) = &sent {
        let hinted = print_hints_after_failure(session, failure.end);
        return recording.end_with(hinted.map(|()| exit));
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
    let migration = &Migration {
        success_reported: matches!(sent, Ok(true)),
        ..migration.clone()
    };
    let settled = session.settle(migration)?;
    let is_rolled_back = matches!(settled.outcome, Outcome::Stayed(_)) && settled.is_over();
    // The transfer may have failed because the link was cut. So DRBD is checked again when it has
    // had time to notice that, and if it is disconnected, the migration is settled once more.
    if is_rolled_back
        && sent.as_ref().is_err_and(|failure| !failure.end.is_by_us())
        && session.context.sleep(TIME_TO_NOTICE_CUT_LINK) == SleepEnd::Elapsed
        && !session.is_replicating()
    {
        return session.settle(migration);
    }
    Ok(settled)
}

/// Prints why the transfer has failed, if it has, and where the domU is now. Returns the exit code.
fn report_result(
    session: &Session<'_>,
    migration: &Migration,
    sent: &TransferResult,
    settled: &Settlement,
    timing: Message,
) -> Exit {
    let (us, domu, to) = (&session.us, &session.domu, &migration.to);
    let arrived = matches!(settled.outcome, Outcome::Arrived(_));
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

/// For a domU that has not arrived: names the log, and warns if the attempt has cost the domU the
/// `xl` process that restarts it when the guest reboots.
fn print_hints_after_failure(session: &mut Session<'_>, end: TransferEnd) -> CommandResult<()> {
    let (context, us, domu) = (session.context, &session.us, &session.domu);
    if end == TransferEnd::Failed {
        context.err(msg!("Log on {}: /run/xen-migrate/{}.log", us, domu));
    }
    // `xl migrate` may have suspended the guest before it failed or was ended. Up to Xen 4.19, the
    // `xl` that monitors a domU ends when that is suspended.
    if end != TransferEnd::NotStarted {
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
    } else if failure.end.is_by_us() {
        // An abort is an error, unless it was for a signal or the deadline.
        let channel = if failure.end == TransferEnd::Cancelled || context.should_stop() {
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

/// Reports a crash on the target, and what `on_crash` has made of the domU.
fn report_crash_on_target(
    session: &mut Session<'_>,
    migration: &Migration,
    source: &DomuView,
    target: &DomuView,
) -> CommandResult {
    let context = session.context;
    // A `migrate ALL` is told at once, so that it sends no more domUs there.
    crash::tell_batch_of_crash(context, target);
    crash::report(context, target, source);
    // With `on_crash="restart"`, `xl` needs some time to create a new domain.
    context.system.sleep_uninterrupted(crash::RESTART_TIME);
    // `migration` has no `success_reported`, which would be from before the crash.
    let settled = session.settle(migration)?;
    let location_text = msg!("{} has booted again on {}.", source.domu, migration.to);
    let exit = session.report(migration, &settled, Some(location_text));
    Ok(exit.max(Exit::Failed))
}
