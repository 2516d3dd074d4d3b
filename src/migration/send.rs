//! The steps of every migration on its source: lock, inspect, check, transfer, inspect again.
//!
//! [`start_session_to`] takes the domU's lock, and [`inspect`] the snapshots of both hosts.
//! [`send_inspected`] makes the checks, and goes on with a cold move or with [`send_live`]. That
//! runs the transfer, settles the migration whatever the transfer has said, and reports the result.
//!
//! The snapshot of the target, `there`, is `None` if there is no migration key to ask it with.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{DomuOnHost, running_twice_warning};
use crate::core::history::Operation;
use crate::core::migrate_options::{self, BadOption, CheckedOptions};
use crate::core::migration::Transfer;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::precheck::{self, Check};
use crate::core::migration::{Migration, plan};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, Moment};
use crate::host::context::Context;
use crate::host::observe::details;
use crate::host::observe::inspect::HostStateCache;
use crate::host::store::caps;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{last_migration, shutdown_list};
use crate::migration::progress::Progress;
use crate::migration::session::{BothSnapshots, Session, SettlementAndError};
use crate::migration::transfer::{LiveTransfer, TransferFailure};
use crate::migration::{
    checks, cold, crash, events, fail_if_move_cancelled, pause, replicas, reverse, search, session,
    transfer,
};
use crate::msg;
use crate::peer::PeerError;
use crate::standby;
use crate::system::{SleepEnd, To};
use std::time::Duration;

/// A time after which DRBD has noticed a cut link, which takes it up to ten seconds.
const TIME_TO_NOTICE_CUT_LINK: Duration = Duration::from_secs(11);

/// How the transfer has ended. `Ok` says whether the toolstack has printed that it succeeded. Where
/// the domU is, only [`settle`] can tell.
type TransferResult = Result<bool, TransferFailure>;

/// Migrates the domU from this host. `known` is what an earlier inspection has found out about it.
pub(crate) fn send(
    context: Context<'_>,
    known: HostStateCache,
    domu: &DomuName,
    to: &HostName,
    options: &CheckedOptions,
    flags: &MigrateFlags,
) -> CommandResult {
    let mut session = start_session_to(context, &known.host, domu, to)?;
    session.known_host = Some(known);
    let snapshots = inspect(&mut session, flags.transfer())?;
    send_inspected(session, snapshots, to, options, flags)
}

/// Migrates the domU to the peer that has asked for it with these options. The outer error is an
/// option that a peer may not give; the inner result is that of the migration.
pub(crate) fn send_on_request(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
    words: &[String],
) -> Result<CommandResult, BadOption> {
    let inspected = start_session_to(context, us, domu, peer)
        .and_then(|mut session| Ok((inspect(&mut session, Transfer::Live)?, session)));
    let (snapshots, session) = match inspected {
        Ok(inspected) => inspected,
        Err(failure) => return Ok(Err(failure)),
    };
    let (here, _) = &snapshots;
    let options = migrate_options::check_from_peer(here.toolstack, words)?;
    Ok(send_inspected(
        session,
        snapshots,
        peer,
        &options,
        &MigrateFlags::default(),
    ))
}

/// The session of a migration from this host, `us`.
pub(super) fn start_session_to<'a>(
    context: Context<'a>,
    us: &HostName,
    domu: &DomuName,
    to: &HostName,
) -> CommandResult<Session<'a>> {
    if to.same_host(us) {
        let this_host = precheck::target_is_this_host(to);
        return Err(checks::refusal(context, domu, to, &[this_host]));
    }
    let purpose = format!("xen-migrate migrate {domu} to {to}");
    let mut session = Session::start(context, us, domu, &purpose)?;
    session.connect_peer(to);
    Ok(session)
}

/// Inspects both hosts, with all that the checks need.
pub(super) fn inspect(
    session: &mut Session<'_>,
    transfer: Transfer,
) -> CommandResult<BothSnapshots> {
    let (mut here, mut there) = session.inspect_both()?;
    let config_resources = here.resources_with_those_of_config();
    // A cold move starts the domU from its config, so the target has to show the resources of that
    // too, even those that the guest does not use at the moment.
    if transfer == Transfer::Cold
        && let Some(Ok(target)) = &there
        && config_resources
            .iter()
            .any(|name| target.replica(name).is_none())
    {
        session.include_resources(&config_resources);
        there = session.inspect_peer();
    }
    if let (Some(peer), Some(Ok(there))) = (&session.peer, &mut there) {
        details::add_to_snapshots(session.context.system, &session.us, peer, &mut here, there);
    }
    Ok((here, there))
}

/// Migrates the domU after [`inspect`].
pub(super) fn send_inspected(
    mut session: Session<'_>,
    (here, there): BothSnapshots,
    to: &HostName,
    options: &CheckedOptions,
    flags: &MigrateFlags,
) -> CommandResult {
    let context = session.context;
    let ignored = &[&flags.ignore[..], &options.ignored_checks].concat();
    let domu = &here.domu;
    let mut there = there
        .transpose()
        .map_err(|error| target_unreachable(&session, &here, to, error))?;
    // The domU may have left already, and run on the target or have ended there.
    if let Some(there) = &there {
        let is_there = there.running_domain().is_some() && !there.has_migration_in_flight();
        if is_there && here.domains.is_empty() && !here.has_migration_in_flight() {
            context.out(msg!("{} is already running on {}.", domu, to));
            return Ok(Exit::Done);
        }
        if reverse::has_ended_away(&here, there) {
            // The text is that of `reverse`. But nothing was changed, so this is always a refusal.
            return Err(Failure {
                exit: Exit::Refused,
                ..reverse::not_running_failure(&here, there)
            });
        }
    }

    let migration =
        planned_migration(context, &here, there.as_ref(), to, flags).with_options(options);
    if flags.dry_run {
        return checks::dry_run(context, &here, there.as_ref(), &migration, ignored);
    }
    checks::check(context, &here, there.as_ref(), &migration, ignored)?;
    if let (Transfer::Cold, Some(there)) = (migration.transfer, &there) {
        let moved = cold::send(&mut session, &here, there, &migration, flags);
        // A promotion or a resync can erase DRBD's proof that a dead third host has stayed away.
        replicas::renew_absence_proofs(context.system, &here);
        return moved;
    }
    events::emit_begin(context, &here, to);
    if let Some(there) = &mut there {
        send_config_to_target(context, &here, there, to, ignored)?;
    }
    send_live(
        &mut session,
        &here,
        there.as_ref(),
        &migration,
        options,
        flags,
    )
}

/// Sends the domU's config to the target. That may fail, because an older version does not accept
/// it. The migration is then refused only if the target needs it.
fn send_config_to_target(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: &mut DomuSnapshot,
    to: &HostName,
    ignored: &[Check],
) -> CommandResult<()> {
    if standby::configs::send(context.system, here, there).is_ok() {
        return Ok(());
    }
    // Nothing is missing if the target has a config of its own, or if this host has none either.
    let (None, Some(config_here)) = (there.config.found(), here.config.found()) else {
        return Ok(());
    };
    if precheck::ignored_checks(here, Some(&*there), ignored).contains(&Check::Config) {
        return Ok(());
    }
    let missing = [precheck::no_config_objection(here, config_here, to)];
    let mut failure = checks::refusal(context, &here.domu, to, &missing);
    failure.append_text(precheck::ignore_hint(&missing));
    Err(failure)
}

/// Runs a live migration that has passed its checks, cleans up, and reports the outcome.
fn send_live(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    options: &CheckedOptions,
    flags: &MigrateFlags,
) -> CommandResult {
    let (context, us, domu, to) = (session.context, &here.host, &here.domu, &migration.to);
    let plan = plan::plan(here, there, migration);
    fail_if_move_cancelled(context, domu)?;
    pause::lift_leftover_cap(context, domu)?;

    // `reverse --evacuated` must not take this migration for one of an earlier shutdown.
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
        target_abilities: there.and_then(|there| there.wire_abilities),
        // The target's table entry may limit the pause, too. A target that has asked for the domU
        // has sent its options with the request, so its table entry is not read.
        max_pause_there: there
            .filter(|_| context.asked_by.is_none())
            .and_then(|there| pause::max_pause_in_entry(context, there)),
        options,
        flags,
    };
    let sent: TransferResult = transfer::run(session, here, &live_transfer, &mut progress);
    // The transport may slow the guest with a cap. It lifts that itself, unless it is killed.
    let cap_lifted = pause::lift_leftover_cap(context, domu);
    if let Err(failure) = &cap_lifted {
        context.err(failure.text());
    }
    note_transfer_in_history(context, &mut recording, here, &progress, &sent);

    // Find out where the domU is, and clean up.
    let settled = settle(session, migration, &sent);
    // Lift the cap once more after a failure. A guest that reboots keeps its cap, and may have had
    // no domain at the first attempt.
    if sent.is_err()
        && cap_lifted.is_ok()
        && let Err(failure) = pause::lift_leftover_cap(context, domu)
    {
        context.err(failure.text());
    }
    let outcome = match settled {
        Ok(outcome) => outcome,
        Err(failure) => return recording.end_with(Err(failure)),
    };

    // Report the result. A guest that has arrived may still have crashed on the target.
    let timing = progress.timing_summary();
    if let (Some(before), Some(after)) = (there, &session.last_peer_snapshot) {
        let inspect = || session.inspect_peer()?.ok();
        if crash::watch(context, here, before, after, inspect) {
            return recording.end_with(report_crash_on_target(session, migration, here, before));
        }
    }
    let (settlement, _) = &outcome;
    let arrived = matches!(settlement.outcome, Outcome::Arrived(_));
    if let Err(failure) = &sent {
        print_transfer_failure(context, failure, arrived);
    }
    let location_text = if arrived {
        msg!("{} is now running on {} ({}).", domu, to, timing)
    } else {
        msg!("{} is still running on {}.", domu, us)
    };
    let exit = session.report(migration, &outcome, Some(location_text));
    if arrived {
        last_migration::save(context.system, domu, to, began, progress.pause);
        clean_up_after_arrival(context, here);
    } else if let Err(failure) = &sent {
        print_hints_after_failure(session, here, failure)?;
    }
    recording.end_with(Ok(match settlement.outcome {
        // Even after a clean rollback, the command has not done what was asked.
        Outcome::Stayed(_) => exit.max(Exit::Failed),
        _ => exit,
    }))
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
    if sent.is_ok() && context.wire.bwlimit.is_none() {
        recording.note_memory_copy(progress.memory_copy_figures(here.memory()));
    }
    // Only a limit or a request counts as a cancellation. If this program has ended the transfer
    // because of a fault, such as a lost DRBD connection, that is a failure.
    if sent.as_ref().is_err_and(|failure| failure.is_deliberate) {
        recording.note_cancelled();
    }
}

/// What is left to do on the source when the domU is on the target.
fn clean_up_after_arrival(context: Context<'_>, here: &DomuSnapshot) {
    // The saved cap is no longer needed: whatever cap the domU has on the target is its own.
    let _ = caps::remove(context.system, &here.domu);
    // A promotion or a resync can erase DRBD's proof that a dead third host has stayed away.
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
    // `has_log` means that `xl` has run and failed by itself. Then, or if it was cancelled, it may
    // have suspended the guest.
    let may_have_suspended = failure.has_log || failure.cancelled;
    if may_have_suspended {
        session::warn_if_unwatched(context, &session.inspect_here()?);
    }
    Ok(())
}

/// Prints why the transfer has failed or was cancelled. `arrived`: the domU is on the target all
/// the same.
fn print_transfer_failure(context: Context<'_>, failure: &TransferFailure, arrived: bool) {
    if arrived {
        // Only the end of the connection was lost.
        context.step(failure.why.clone());
    } else if failure.cancelled {
        // Without a limit or a request behind it, the cancellation was due to a fault.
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

/// Reports a crash on the target, and what `on_crash` has made of the domU.
fn report_crash_on_target(
    session: &mut Session<'_>,
    migration: &Migration,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> CommandResult {
    let context = session.context;
    crash::announce(context, target);
    crash::report(context, target, source);
    context.system.sleep_uninterrupted(crash::RESTART_TIME);
    // What `xl` has reported was before the crash, and does not tell where the domU is now.
    let success_reported = false;
    let outcome = session.settle(migration, success_reported)?;
    let location_text = msg!("{} has booted again on {}.", source.domu, migration.to);
    let exit = session.report(migration, &outcome, Some(location_text));
    Ok(exit.max(Exit::Failed))
}

/// The failure when the target cannot be inspected.
fn target_unreachable(
    session: &Session<'_>,
    here: &DomuSnapshot,
    to: &HostName,
    error: PeerError,
) -> Failure {
    if let Some(note) = running_twice_warning(here) {
        session::print_note(session.context, &here.domu, &note);
    }
    // If the target has asked for the domU, the person reads this there, and has to be told that it
    // is this host that cannot connect.
    if session.context.asked_by.is_some() {
        let why = search::unreachable_failure(session.context, &here.host, &error);
        return Failure::with_subject(Failure::from(error).exit, &here.host, why.diagnostic.note);
    }
    // The table may have a typing error in the host's name.
    let suggestions = here.suggest_similar_disk_host(to);
    suggestions
        .into_iter()
        .fold(error.into(), Failure::with_advice)
}

/// Finds out where the domU is, and cleans up.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    sent: &TransferResult,
) -> CommandResult<SettlementAndError> {
    let success_reported = matches!(sent, Ok(true));
    let outcome = session.settle(migration, success_reported)?;
    let (settlement, _) = &outcome;
    let is_rolled_back = matches!(settlement.outcome, Outcome::Stayed(_)) && settlement.is_over();
    // The transfer may have failed because the link was cut. So DRBD is checked again when it has
    // had time to notice that, and if it is disconnected, the migration is settled once more.
    if is_rolled_back
        && sent.as_ref().is_err_and(|failure| !failure.cancelled)
        && session.context.sleep(TIME_TO_NOTICE_CUT_LINK) == SleepEnd::Elapsed
        && !session.is_replicating()
    {
        return session.settle(migration, success_reported);
    }
    Ok(outcome)
}

/// Describes the migration from `here` to `to`. The target's snapshot helps to tell whether it is
/// a `reverse`, and which host is the domU's home.
pub(crate) fn planned_migration(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    to: &HostName,
    flags: &MigrateFlags,
) -> Migration {
    // The domU is fetched if the target has asked for it, with `reverse`.
    let is_fetched = match there {
        Some(there) => there.state_entry.as_ref().is_some_and(|entry| {
            entry.state == MigrationState::Returning && entry.host.same_host(&here.host)
        }),
        None => context.asked_by.is_some_and(|asker| asker.same_host(to)),
    };
    let now = Moment::from(context.system.now());
    let mut migration = Migration::planned(here, to, is_fetched, flags.transfer(), now);
    migration.empties_source = flags.emptying;
    // For a domU that was taken over, the home is the one noted in the takeover. If the target's
    // table has the domU as its own, that is newer, and the target is the home.
    let has_home_from_takeover =
        here.takeover().is_some() && !here.is_visiting() && !here.is_at_home();
    if has_home_from_takeover && there.is_some_and(|there| DomuOnHost::of(there).is_home_by_table())
    {
        migration.home = Some(to.clone());
    }
    migration
}
