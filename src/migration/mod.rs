//! Migrates one domU to another host and back, and recovers interrupted migrations.

mod crash;
pub(crate) mod events;
pub(crate) mod migrate;
pub(crate) mod progress;
pub mod receive;
pub(crate) mod recover;
pub(crate) mod reverse;
mod search;
pub(crate) mod session;
pub(crate) mod transfer;
pub(crate) mod verbosity;
pub mod wire;

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::twice_warning;
use crate::core::history::Operation;
use crate::core::lifecycle::cold;
use crate::core::message::Message;
use crate::core::migrate_options::{self, BadOption, Checked};
use crate::core::migration::outcome::Outcome;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::migration::{Migration, plan};
use crate::core::names::{DomuName, HostName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, Moment, StatusRow};
use crate::host::context::Context;
use crate::host::observe::inspect::KnownHost;
use crate::host::observe::{details, hostname};
use crate::host::store::history::Recording;
use crate::host::store::{config_copies, last_migration, shutdown_list};
use crate::migration::progress::Progress;
use crate::migration::session::{SeenHosts, Session, Settled};
use crate::migration::transfer::TransferFailure;
use crate::msg;
use crate::peer::PeerError;
use crate::system::SleepEnd;
use std::time::Duration;

/// Migrates the domU from this host, of which much is known already.
pub fn send(
    context: Context<'_>,
    known: KnownHost,
    domu: &DomuName,
    to: &HostName,
    options: &Checked,
    how: &MigrateFlags,
) -> CommandResult {
    let mut session = session_to(context, &known.host, domu, to)?;
    session.known = Some(known);
    let seen = session.look_at_both()?;
    send_seen(session, seen, to, options, how)
}

/// Migrates the domU to the peer that has asked for it with these options. Fails if a peer may not
/// give them.
pub(crate) fn send_on_request(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
    words: &[String],
) -> Result<CommandResult, BadOption> {
    let looked = session_to(context, us, domu, peer)
        .and_then(|mut session| Ok((session.look_at_both()?, session)));
    let (seen, session) = match looked {
        Ok(looked) => looked,
        Err(failure) => return Ok(Err(failure)),
    };
    let options = migrate_options::check_from_peer(seen.0.toolstack, words)?;
    Ok(send_seen(
        session,
        seen,
        peer,
        &options,
        &MigrateFlags::default(),
    ))
}

/// The session of a migration from this host, `us`.
fn session_to<'a>(
    context: Context<'a>,
    us: &HostName,
    domu: &DomuName,
    to: &HostName,
) -> CommandResult<Session<'a>> {
    if to.same_host(us) {
        let this_host = precheck::this_very_host(to);
        return Err(refusal(context, domu, to, &[this_host]));
    }
    let purpose = format!("xen-migrate migrate {domu} to {to}");
    let mut session = Session::start(context, us, domu, &purpose)?;
    session.connect_peer(to);
    Ok(session)
}

/// Migrates the domU after a look at both hosts.
fn send_seen(
    mut session: Session<'_>,
    (mut here, mut there): SeenHosts,
    to: &HostName,
    options: &Checked,
    how: &MigrateFlags,
) -> CommandResult {
    let context = session.context;
    let ignored = &[&how.ignore[..], &options.ignored].concat();
    if let (Some(peer), Some(Ok(there))) = (&session.peer, &mut there) {
        details::complete(context.system, &session.us, peer, &mut here, there);
    }
    let (us, domu) = (&here.host, &here.domu);
    let mut there = there
        .transpose()
        .map_err(|error| unseen_target(&session, &here, to, error))?;
    if let Some(there) = &there {
        let is_there = there.running().is_some() && !there.in_flight();
        if is_there && here.copies.is_empty() && !here.in_flight() {
            context.out(msg!("{} is already running on {}.", domu, to));
            return Ok(Exit::Done);
        }
        if reverse::has_ended_away(&here, there) {
            return Err(Failure {
                exit: Exit::Refused,
                ..reverse::not_running(&here, there)
            });
        }
    }

    let migration = planned(context, &here, there.as_ref(), to, options);
    if how.dry_run {
        return dry_run(context, &here, there.as_ref(), &migration, ignored);
    }
    check(context, &here, there.as_ref(), &migration, ignored)?;
    events::begin(context, &here, to);
    // Older versions do not take a copy of the domU's config.
    if let Some(there) = &mut there
        && config_copies::send(context.system, &here, there).is_err()
        && let (None, Some(ours)) = (&there.config, &here.config)
        && !precheck::ignored_checks(&here, Some(there), ignored).contains(&Check::Config)
    {
        let missing = precheck::no_config(&here, ours, to);
        let missing = [missing];
        let mut failure = refusal(context, domu, to, &missing);
        failure.text += precheck::ignoring(&missing);
        return Err(failure);
    }
    let plan = plan::plan(&here, there.as_ref(), &migration);
    not_cancelled(context)?;

    shutdown_list::went_for_another_reason(context, domu);
    context.step(msg!("{}: {} -> {}", domu, us, to));
    let began = context.system.clock();
    let recording = Recording::begin(context, Operation::Migrate, domu)
        .source(us)
        .target(to);
    let mut progress = Progress::new(context, domu);
    let abilities = there.as_ref().and_then(|there| there.wire);
    let sent = transfer::run(
        &session,
        &here,
        abilities,
        &migration,
        options,
        &plan,
        &mut progress,
    );
    let outcome = match settle(&mut session, &migration, &sent) {
        Ok(outcome) => outcome,
        Err(failure) => return recording.end_with(Err(failure)),
    };
    let took = progress.took();
    if let (Some(before), Some(after)) = (&there, &session.last_there) {
        let look = || session.look_there()?.ok();
        if crash::watch(context, &here, before, after, look) {
            return recording.end_with(after_crash(&mut session, &migration, &here, before));
        }
    }
    let arrived = matches!(outcome.0.ending, Outcome::Arrived(_));
    match &sent {
        // The domU has arrived, and only the end of the connection was lost.
        Err(failure) if arrived => context.step(failure.why.clone()),
        Err(failure) if failure.cancelled => {
            context.err(msg!("Migration cancelled: {}", failure.why));
        }
        Err(failure) => context.err(msg!("Migration failed: {}", failure.why)),
        Ok(_) => {}
    }
    let place = if arrived {
        msg!("{} is now running on {} ({}).", domu, to, took)
    } else {
        msg!("{} is still running on {}.", domu, us)
    };
    let exit = session.report(&migration, &outcome, Some(place));
    if arrived {
        last_migration::note(context.system, domu, to, began);
    } else if sent.is_err_and(|failure| failure.has_log) {
        context.err(msg!("Log on {}: /run/xen-migrate/{}.log", us, domu));
        session::tell_unwatched(context, &session.look_here()?);
    }
    recording.end_with(Ok(match outcome.0.ending {
        Outcome::Stayed(_) => exit.max(Exit::Failed),
        _ => exit,
    }))
}

/// Reports a crash on the target, and what `on_crash` has made of the domU.
fn after_crash(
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
    let place = msg!("{} has booted again on {}.", source.domu, migration.to);
    let exit = session.report(migration, &outcome, Some(place));
    Ok(exit.max(Exit::Failed))
}

/// Fails after SIGINT or SIGTERM. Only called before the first change.
pub(crate) fn not_cancelled(context: Context<'_>) -> Result<(), Failure> {
    if context.stopping() {
        Err(failed(msg!("Cancelled. No changes made.")))
    } else {
        Ok(())
    }
}

/// The failure when the target cannot be looked at.
fn unseen_target(
    session: &Session<'_>,
    here: &DomuSnapshot,
    to: &HostName,
    error: PeerError,
) -> Failure {
    if let Some(note) = twice_warning(here) {
        session::tell_note(session.context, &here.domu, &note);
    }
    // The person is on the target, and has to be told which host has the problem.
    if session.context.asked_by.is_some() {
        let why = search::unreachable(session.context, &here.host, &error).text;
        return Failure {
            text: msg!("{}: {}", here.host, why),
            ..error.into()
        };
    }
    // The table may have a typing error in the host's name.
    let meant = here.host_of_disks_meant_by(to);
    meant.into_iter().fold(error.into(), Failure::advise)
}

/// Finds out where the domU is, and cleans up.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    sent: &Result<bool, TransferFailure>,
) -> CommandResult<Settled> {
    let outcome = session.settle(migration, matches!(sent, Ok(true)))?;
    let is_in_order = matches!(outcome.0.ending, Outcome::Stayed(_)) && outcome.0.is_over();
    // It may have failed because the link was cut, which DRBD notices within ten seconds.
    if is_in_order
        && sent.as_ref().is_err_and(|failure| !failure.cancelled)
        && session.context.sleep(Duration::from_secs(11)) == SleepEnd::Over
        && !session.is_replicating()
    {
        return session.settle(migration, false);
    }
    Ok(outcome)
}

pub(crate) fn planned(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    to: &HostName,
    options: &Checked,
) -> Migration {
    let row = here.row.as_ref();
    let visit = row.filter(|r| r.state == MigrationState::Visiting);
    // A host that asks for the domU with `reverse` is its home, even if this host's state file has
    // no row that says so: the domU may have been started here at boot or by hand.
    let is_asking =
        |row: &StatusRow| row.state == MigrationState::Returning && row.host.same_host(&here.host);
    let returns = there.and_then(|there| there.row.as_ref());
    let returns = returns.is_some_and(is_asking)
        || (there.is_none() && context.asked_by.is_some_and(|asker| asker.same_host(to)));
    Migration {
        leave_paused: options.leave_paused,
        own_transport: options.own_transport,
        home: visit
            .map(|r| r.home.clone().unwrap_or_else(|| r.host.clone()))
            .or_else(|| returns.then(|| to.clone())),
        from: visit.map(|r| r.host.clone()),
        opened: plan::opening(here),
        ..Migration::to(to, Moment::from(context.system.now()))
    }
}

/// Prints ignored checks and reports the plan to `--json`. Fails if any other check fails.
pub(crate) fn check(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    ignored: &[Check],
) -> Result<(), Failure> {
    let to = &migration.to;
    let ignored = precheck::ignored_checks(here, there, ignored);
    let mut found = precheck::all_objections(here, there, migration);
    for o in found.extract_if(.., |o| o.is_ignored(&ignored)) {
        context.warn(msg!("Warning: ignoring {}: {}", o.check, o.seen));
    }
    events::plan(context, here, to, &found);
    if !found.is_empty() {
        let mut failure = refusal(context, &here.domu, to, &found);
        // `reverse` of an older version has no `--ignore`.
        let is_older_home =
            context.asked_by.is_some() && there.is_some_and(|there| there.offers.is_none());
        if !is_older_home {
            failure.text += precheck::ignoring(&found);
        }
        if let Some(there) = there {
            cold::note_if_possible(&mut found, here, there, migration, &ignored);
        }
        if found.iter().any(|objection| objection.can_move_cold) {
            failure.text += msg!("\nTo shut it down and start it on {}, add: --cold", to);
        }
        return Err(failure);
    }
    for warning in warnings(context, here, there, to) {
        context.warn(warning);
    }
    Ok(())
}

/// What a person should know of a migration that is not refused.
fn warnings(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    to: &HostName,
) -> Vec<Message> {
    let (us, is_asked) = (&here.host, context.asked_by.is_some());
    let Some(there) = there else {
        // The host that asks for the domU has checked both.
        if is_asked {
            return vec![];
        }
        let setup = Advice::Fix(format!("xen-migrate setup {to}"));
        return vec![msg!(
            "Warning: no migration key; {} was not checked.\n  {}",
            to,
            setup
        )];
    };
    let mut warnings: Vec<Message> = precheck::cautions(here, there)
        .into_iter()
        .map(|what| msg!("Warning: {}", what))
        .collect();
    if !is_asked && precheck::has_no_way_back(here, there) {
        let setup = Advice::Fix(format!("xen-migrate setup {us}")).on(to);
        warnings.push(msg!(
            "Warning: {} has no migration key, so {} cannot come back.\n  {}",
            to,
            here.domu,
            setup
        ));
    }
    warnings
}

/// `--dry-run`: prints the steps. `here` is the source, also when `reverse` calls this on the
/// target.
pub(crate) fn dry_run(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    ignored: &[Check],
) -> CommandResult {
    check(context, here, there, migration, ignored)?;
    let (us, to) = (&here.host, &migration.to);
    context.out(msg!("{}: {} -> {}", here.domu, us, to));
    for step in plan::plan(here, there, migration) {
        context.out(session::line(&step, us, to));
    }
    if !migration.opened.is_empty() {
        let resources = join(&migration.opened, ", ");
        context.out(msg!(
            "  both hosts: disabling dual-primary mode on {}",
            resources
        ));
    }
    let passed = precheck::passed(there, &precheck::ignored_checks(here, there, ignored));
    let count = passed.len();
    context.step(msg!("Passed: {}", join(passed, ", ")));
    context.out(msg!("{} checks passed. No changes made (dry run).", count));
    Ok(Exit::Done)
}

/// The failure that lists the failed checks.
pub(crate) fn refusal(
    context: Context<'_>,
    domu: &DomuName,
    to: &HostName,
    found: &[Objection],
) -> Failure {
    let us = hostname::host(context.system).ok();
    let reader = context.asked_by.or(us.as_ref()).unwrap_or(to);
    let mut text = msg!("Cannot migrate {} to {} (no changes made):", domu, to);
    for o in found {
        let advice = o.advice.read_on(reader);
        text += msg!("\n  {}: {}\n    {}", o.check.title(), o.seen, advice);
    }
    Failure::new(Exit::Refused, text)
}
