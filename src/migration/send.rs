//! The steps of every migration on its source: lock, inspect, check, transfer, inspect again.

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
    let (observed, session) = match inspected {
        Ok(inspected) => inspected,
        Err(failure) => return Ok(Err(failure)),
    };
    let options = migrate_options::check_from_peer(observed.0.toolstack, words)?;
    Ok(send_inspected(
        session,
        observed,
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
    let of_config = here.resources_with_those_of_config();
    // A cold move starts the domU from its config, so the target has to show the resources of that
    // too, even those that the guest does not use at the moment.
    if transfer == Transfer::Cold
        && let Some(Ok(target)) = &there
        && of_config.iter().any(|name| target.replica(name).is_none())
    {
        session.include_resources(&of_config);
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
    if let Some(there) = &there {
        let is_there = there.running_domain().is_some() && !there.has_unfinished_migration();
        if is_there && here.domains.is_empty() && !here.has_unfinished_migration() {
            context.out(msg!("{} is already running on {}.", domu, to));
            return Ok(Exit::Done);
        }
        if reverse::has_ended_away(&here, there) {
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
        replicas::renew_absence_proofs(context.system, &here);
        return moved;
    }
    events::emit_begin(context, &here, to);
    // The config is sent to the target, which an older version does not accept. That only stops the
    // migration if the target has no config of its own, and that check is not ignored.
    if let Some(there) = &mut there
        && standby::configs::send(context.system, &here, there).is_err()
        && let (None, Some(config_here)) = (there.config.found(), here.config.found())
        && !precheck::ignored_checks(&here, Some(there), ignored).contains(&Check::Config)
    {
        let missing = [precheck::no_config_objection(&here, config_here, to)];
        let mut failure = checks::refusal(context, domu, to, &missing);
        failure.append_text(precheck::ignore_hint(&missing));
        return Err(failure);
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

    shutdown_list::unlist_before_migration(context, domu);
    context.step(msg!("{}: {} -> {}", domu, us, to));
    let began = context.system.clock();
    let mut recording = HistoryRecorder::begin(context, Operation::Migrate, domu)
        .with_source(us)
        .with_target(to);
    let mut progress = Progress::new(context, domu);
    let order = LiveTransfer {
        migration,
        plan: &plan,
        target_abilities: there.and_then(|there| there.wire_abilities),
        // A host that asks for the domU has sent its own options.
        max_pause_there: there
            .filter(|_| context.asked_by.is_none())
            .and_then(|there| pause::max_pause_in_entry(context, there)),
        options,
        flags,
    };
    let sent = transfer::run(session, here, &order, &mut progress);
    // The transport has lifted its cap, unless it was killed.
    let cap_lifted = pause::lift_leftover_cap(context, domu);
    if let Err(failure) = &cap_lifted {
        context.err(failure.text());
    }
    recording.note_pause(progress.pause);
    // A limit that was typed for this once says nothing about later migrations.
    if sent.is_ok() && context.wire.bwlimit.is_none() {
        recording.note_memory_copy(progress.memory_copy_figures(here.memory()));
    }
    let is_deliberate = sent.as_ref().is_err_and(|failure| failure.is_deliberate);
    if is_deliberate {
        recording.note_cancelled();
    }
    let settled = settle(session, migration, &sent);
    // A guest that reboots takes the cap along, and may have had no domain a moment ago.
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
    let timing = progress.timing_summary();
    if let (Some(before), Some(after)) = (there, &session.last_peer_snapshot) {
        let inspect = || session.inspect_peer()?.ok();
        if crash::watch(context, here, before, after, inspect) {
            return recording.end_with(report_crash_on_target(session, migration, here, before));
        }
    }
    let (settlement, _) = &outcome;
    let arrived = matches!(settlement.outcome, Outcome::Arrived(_));
    match &sent {
        // The domU has arrived, and only the end of the connection was lost.
        Err(failure) if arrived => context.step(failure.why.clone()),
        Err(failure) if failure.cancelled => {
            let is_deliberate = is_deliberate || context.should_stop();
            let to = if is_deliberate {
                To::Cancelled
            } else {
                To::Err
            };
            let text = msg!("Migration cancelled: {}", failure.why);
            context.console.print_message(to, &text);
        }
        Err(failure) => context.err(msg!("Migration failed: {}", failure.why)),
        Ok(_) => {}
    }
    let location_text = if arrived {
        msg!("{} is now running on {} ({}).", domu, to, timing)
    } else {
        msg!("{} is still running on {}.", domu, us)
    };
    let exit = session.report(migration, &outcome, Some(location_text));
    if arrived {
        last_migration::save(context.system, domu, to, began, progress.pause);
        // Whatever cap it has there is its own.
        let _ = caps::remove(context.system, domu);
        replicas::renew_absence_proofs(context.system, here);
    } else if let Err(failure) = &sent {
        if failure.has_log {
            context.err(msg!("Log on {}: /run/xen-migrate/{}.log", us, domu));
        }
        // Also a cancelled migration may have suspended the guest.
        if failure.has_log || failure.cancelled {
            session::warn_if_unwatched(context, &session.inspect_here()?);
        }
    }
    recording.end_with(Ok(match settlement.outcome {
        Outcome::Stayed(_) => exit.max(Exit::Failed),
        _ => exit,
    }))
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
    let outcome = session.settle(migration, false)?;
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
    // The person is on the target, and has to be told which host has the problem.
    if session.context.asked_by.is_some() {
        let why = search::unreachable_failure(session.context, &here.host, &error);
        return Failure::with_subject(Failure::from(error).exit, &here.host, why.diagnostic.note);
    }
    // The table may have a typing error in the host's name.
    let meant = here.suggest_similar_disk_host(to);
    meant.into_iter().fold(error.into(), Failure::with_advice)
}

/// Finds out where the domU is, and cleans up.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    sent: &Result<bool, TransferFailure>,
) -> CommandResult<SettlementAndError> {
    let outcome = session.settle(migration, matches!(sent, Ok(true)))?;
    let (settlement, _) = &outcome;
    let is_rolled_back = matches!(settlement.outcome, Outcome::Stayed(_)) && settlement.is_over();
    // The transfer may have failed because the link was cut, which DRBD notices only within ten
    // seconds. So after that time DRBD is checked again, and if it is disconnected, the migration
    // is settled once more.
    if is_rolled_back
        && sent.as_ref().is_err_and(|failure| !failure.cancelled)
        && session.context.sleep(Duration::from_secs(11)) == SleepEnd::Elapsed
        && !session.is_replicating()
    {
        return session.settle(migration, false);
    }
    Ok(outcome)
}

/// The migration from `here`, as the target's state file shows it too.
pub(crate) fn planned_migration(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    to: &HostName,
    flags: &MigrateFlags,
) -> Migration {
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
