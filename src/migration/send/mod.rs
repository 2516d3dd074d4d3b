//! The steps of every migration on its source: lock, inspect, check, transfer.
//!
//! 1. [`start_session_to`] takes the domU's lock.
//! 2. [`inspect`] takes the views of both hosts.
//! 3. [`send_inspected`] makes the checks. It then goes on in `cold/` for a cold move, and in
//!    `send/live.rs` for a live migration.
//!
//! [`send`] and [`send_on_request`] do all three. `xen-migrate migrate` calls the steps itself,
//! because it may choose among several targets.
//!
//! The view of the target, `there`, is `None` if there is no migration key to ask it with.

mod live;

use crate::core::config::migrate_options::{BadOption, CheckedOptions};
use crate::core::fleet::diagnosis::running_twice_warning;
use crate::core::fleet::model::Namesake;
use crate::core::migration::{Migration, Transfer, precheck};
use crate::core::report::check::Check;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::{MigrationState, Moment};
use crate::core::view::{DomuView, ignored_checks};
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::peers::inquiries::inquire_for_migration;
use crate::migration::session::{BothViews, Session};
use crate::migration::{checks, cold, events, peer_options, replicas, reverse, search, session};
use crate::msg;
use crate::peer::PeerError;
use crate::standby;

/// Migrates the domU to `to`. `this_host` has what an earlier inspection has read of this host,
/// such as drbd.conf, so that it is not read again.
pub(crate) fn send(
    context: Context<'_>,
    this_host: &HostState,
    domu: &DomuName,
    to: &HostName,
    options: &CheckedOptions,
) -> CommandResult {
    let mut session = start_session_to(context, &this_host.host, domu, to)?;
    session.known_host = Some(this_host.clone());
    let views = inspect(&mut session)?;
    send_inspected(session, views, to, options)
}

/// Migrates the domU to the peer that has asked for it with `reverse`. `option_words` are the
/// options that it has sent. The outer error is an option that a peer may not give; the inner
/// result is that of the migration.
pub(crate) fn send_on_request(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
    option_words: &[String],
) -> Result<CommandResult, BadOption> {
    let inspected = start_session_to(context, us, domu, peer)
        .and_then(|mut session| Ok((inspect(&mut session)?, session)));
    let (views, mut session) = match inspected {
        Ok(inspected) => inspected,
        Err(failure) => return Ok(Err(failure)),
    };
    // The options depend on the toolstack, so they can only be checked after the inspection.
    let (here, _) = &views;
    let (options, flags) = peer_options::read(here.toolstack, option_words)?;
    session.context.migrate_flags = &flags;
    Ok(send_inspected(session, views, peer, &options))
}

/// Takes the domU's lock for a migration from this host, `us`. Refuses if `to` is this host.
pub(super) fn start_session_to<'a>(
    context: Context<'a>,
    us: &HostName,
    domu: &DomuName,
    to: &HostName,
) -> CommandResult<Session<'a>> {
    if to == us {
        let this_host = precheck::target_is_this_host(to);
        return Err(checks::refusal(context, domu, to, &[this_host]));
    }
    let purpose = format!("xen-migrate migrate {domu} to {to}");
    let mut session = Session::start(context, us, domu, &purpose)?;
    session.connect_peer(to);
    Ok(session)
}

/// Inspects both hosts, with all that the checks need.
pub(super) fn inspect(session: &mut Session<'_>) -> CommandResult<BothViews> {
    let (mut here, mut there) = session.inspect_both()?;
    let replicas = Vec::from_iter(here.all_replicas().map(|it| &it.replica));
    if !session.context.migrate_flags.dry_run
        && stuck::end(session.context, &here.host, &here.domu, replicas).has_reconnected
    {
        (here, there) = session.inspect_both()?;
    }
    let config_resources = here.resources_with_those_of_config();
    // A cold move starts the domU from its config, so the target has to show the resources of that
    // too, even those that the guest does not use at the moment.
    if session.context.migrate_flags.cold
        && let Some(Ok(target)) = &there
        && config_resources
            .iter()
            .any(|name| target.replica(name).is_none())
    {
        session.include_resources(&config_resources);
        there = session.inspect_peer();
    }
    // Add what a view leaves out because it is seldom needed, such as the guest's CPUID.
    if let (Some(peer), Some(Ok(there))) = (&session.peer, &mut there) {
        inquire_for_migration(session.context.system, &session.us, peer, &mut here, there);
    }
    Ok((here, there))
}

/// Checks whether the domU may migrate, and migrates it. The views are those of [`inspect`].
pub(super) fn send_inspected(
    mut session: Session<'_>,
    (here, there): BothViews,
    to: &HostName,
    options: &CheckedOptions,
) -> CommandResult {
    let context = session.context;
    let ignored = &context.migrate_flags.ignore;
    let mut there = there
        .transpose()
        .map_err(|error| target_unreachable(&session, &here, to, error))?;
    if let Some(there) = &there
        && let Some(result) = result_if_already_away(context, &here, there, to)
    {
        return result;
    }

    let migration = planned_migration(context, &here, there.as_ref(), to).with_options(options);
    if context.migrate_flags.dry_run {
        return checks::dry_run(context, &here, there.as_ref(), &migration, ignored);
    }
    checks::check(context, &here, there.as_ref(), &migration, ignored)?;
    if let Some(there) = &there
        && replicas::resync_marked_blocks(&mut session, &here, there)?
    {
        // That may have taken minutes, so all is checked again.
        let views = inspect(&mut session)?;
        return send_inspected(session, views, to, options);
    }
    // A cold move needs the target's view. Without a migration key, the checks have refused it.
    if let (Transfer::Cold, Some(there)) = (migration.transfer, &there) {
        let moved = cold::send(&mut session, &here, there, &migration);
        replicas::renew_absence_proofs(context.system, &here);
        return moved;
    }
    events::emit_begin(context, &here, to);
    if let Some(there) = &mut there {
        send_config_to_target(context, &here, there, to)?;
    }
    live::send(&mut session, &here, there.as_ref(), &migration, options)
}

/// The result of the command if the domU has gone to the target before, so that there is nothing to
/// migrate. It may be running there, or have stopped there since.
fn result_if_already_away(
    context: Context<'_>,
    here: &DomuView,
    there: &DomuView,
    to: &HostName,
) -> Option<CommandResult> {
    let domu = &here.domu;
    // The checks that follow refuse this, and say why.
    if Namesake::on_other_host(here, there).is_some() {
        return None;
    }
    let runs_there = there.running_domain().is_some() && !there.has_migration_in_flight();
    let has_left_here = here.domains.is_empty() && !here.has_migration_in_flight();
    if runs_there && has_left_here {
        context.out(msg!("{} is already running on {}.", domu, to));
        return Some(Ok(Exit::Done));
    }
    if reverse::has_ended_away(here, there) {
        // The text is that of `reverse`. But nothing was changed, so this is always a refusal.
        return Some(Err(Failure {
            exit: Exit::Refused,
            ..reverse::not_running_failure(here, there)
        }));
    }
    None
}

/// Sends the domU's config to the target. If that fails, the migration is refused only if the
/// target needs it.
fn send_config_to_target(
    context: Context<'_>,
    here: &DomuView,
    there: &mut DomuView,
    to: &HostName,
) -> CommandResult<()> {
    if standby::configs::send(context.system, here, there).is_ok() {
        return Ok(());
    }
    // Nothing is missing if the target has a config of its own, or if this host has none either.
    let (None, Some(config_here)) = (there.config.found(), here.config.found()) else {
        return Ok(());
    };
    // `--ignore` may be on the command line, or in the table entry of either host.
    if ignored_checks(here, Some(there), &context.migrate_flags.ignore).contains(&Check::Config) {
        return Ok(());
    }
    let missing = [precheck::no_config_objection(here, config_here, to)];
    let mut failure = checks::refusal(context, &here.domu, to, &missing);
    failure.append_text(precheck::ignore_hint(&missing));
    Err(failure)
}

/// The failure when the target cannot be inspected.
fn target_unreachable(
    session: &Session<'_>,
    here: &DomuView,
    to: &HostName,
    error: PeerError,
) -> Failure {
    // If DRBD is StandAlone as well, the other host may have started the domU too.
    if let Some(note) = running_twice_warning(here) {
        session::print_note(session.context, &here.domu, &note);
    }
    // If the target has asked for the domU, the person reads this there, and has to be told that it
    // is this host that cannot connect.
    if session.context.asked_by.is_some() {
        let with_advice = search::unreachable_failure(session.context, &here.host, &error);
        let note = with_advice.finding.note;
        let exit = Failure::from(error).exit;
        return Failure::with_subject(exit, &here.host, note);
    }
    // The table may have a typing error in the host's name.
    let suggestions = here.suggest_similar_disk_host(to);
    suggestions
        .into_iter()
        .fold(error.into(), Failure::with_advice)
}

/// Describes the migration from `here` to `to`. The target's view helps to tell whether it is
/// a `reverse`, and which host is the domU's home.
pub(crate) fn planned_migration(
    context: Context<'_>,
    here: &DomuView,
    there: Option<&DomuView>,
    to: &HostName,
) -> Migration {
    // A target that wants the domU back with `reverse` has the state entry `Returning`. If it
    // cannot be inspected, the test is whether the request has come from there.
    let is_reverse = match there {
        Some(there) => there.state_with(&here.host) == Some(MigrationState::Returning),
        None => context.asked_by == Some(to),
    };
    let now = Moment::from(context.system.now());
    let transfer = context.migrate_flags.transfer();
    let mut migration = Migration::planned(here, to, is_reverse, transfer, now);
    // `migrate ALL` passes the hidden option `--emptying` to each of its migrations.
    migration.is_typed_migrate_all = context.migrate_flags.emptying;
    match there {
        Some(there) => migration.with_target(here, there),
        None => migration,
    }
}
