//! `xen-migrate reverse DOMU`: asks the host that has the domU to send it back. That host is called
//! the peer, or `there`.
//!
//! [`run`] goes through these steps:
//!
//! 1. It inspects this host ([`inspection`]), and ends early if the domU is here already.
//! 2. It searches for the peer, and ends if the domU does not run there.
//! 3. It fetches the domU: [`fetch_live`], or [`fetch_cold`] with `--cold`. The options that the
//!    peer gets for a live migration come from [`peer_options`].
//! 4. It updates the files on this host and on the others ([`after_arrival`]).
//!
//! [`early_end`] has the reasons not to fetch the domU, each with its advice.

mod after_arrival;
mod early_end;
mod inspection;

pub(crate) use early_end::{
    has_ended_away, not_running_failure, refuse_in_maintenance_or_shutdown,
};

use crate::cli::common::Verbosity;
use crate::core::migration::{Migration, precheck};
use crate::core::report::check::Check;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::core::view::{DomuView, ignored_checks};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::observe::{conflicts, hostname};
use crate::host::peers::inquiries::inquire_for_migration;
use crate::host::store::history::HistoryRecorder;
use crate::migration::fetch;
use crate::migration::search::{DomuSearchResult, find};
use crate::migration::session::Session;
use crate::migration::{self, checks, cold, events, peer_options, replicas, retired, verbosity};

/// Brings the domU back to this host: finds the host that has it, and migrates it from there.
pub(crate) fn run(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let flags = context.migrate_flags;
    refuse_in_maintenance_or_shutdown(context)?;
    conflicts::refuse_if_externally_managed(context.system, domu)?;
    let us = &hostname::host(context.system)?;
    let mut session = Session::start(context, us, domu, &format!("xen-migrate reverse {domu}"))?;

    let depth = inspection::needed_depth(context);
    let (inspected, early_answer) = inspection::inspect_while_asking(&mut session, depth);
    let (host_state, mut here) = inspected?;
    // For a visitor whose home has been retired, `reverse` makes this host the home instead.
    if retired::adopt_visitor(&mut session, &host_state, &here)? {
        return Ok(Exit::Done);
    }
    if let Some(exit) = early_end::exit_if_already_here(context, &here)? {
        return Ok(exit);
    }

    let hosts = inspection::hosts_to_ask(context, &host_state, &here)?;
    early_end::fail_without_key(context, &here, &hosts[0])?;
    let found = find(context, &here, &hosts, early_answer)?;
    let there = &found.there;
    // The first view may lack the disks, so it is taken again wherever they are needed: to
    // explain why the domU does not run, and to check the migration from here.
    if there.running_domain().is_none() {
        here = session.view_from(&host_state)?;
        return Err(early_end::nothing_to_fetch_failure(&here, there));
    }
    if is_checked_here(context, there) {
        here = session.view_from(&host_state)?;
    }
    // The peer sends only this very guest, and only to a host that is allowed to fetch it.
    let objection = precheck::namesake_objection(&here, there);
    if let Some(objection) = objection.or_else(|| precheck::refusal_to_send(there, us)) {
        return Err(Failure::new(Exit::Refused, objection.what).with_advice(objection.advice));
    }

    let ignored = ignored_checks(&here, Some(there), &flags.ignore);
    let exit = if flags.cold {
        fetch_cold(&session, &found, &host_state, &ignored)?
    } else {
        fetch_live(&mut session, &found, &host_state, &here, &ignored)?
    };
    if exit == Exit::Done && !flags.dry_run {
        after_arrival::update_files(&mut session, &found, &here);
    }
    Ok(exit)
}

/// Runs `reverse DOMU` without options, as a part of another command.
pub(crate) fn without_options(context: Context<'_>, domu: &DomuName) -> CommandResult {
    verbosity::run_with(context, Verbosity::default(), &|context| run(context, domu))
}

/// Whether this host checks a live migration itself. Usually the peer does that when it is asked to
/// send. But in a dry run it is not asked, and a peer that has no migration key cannot inspect this
/// host.
fn is_checked_here(context: Context<'_>, there: &DomuView) -> bool {
    context.migrate_flags.dry_run || there.has_no_key
}

/// Checks the cold move to this host and does it. With `--dry-run` it only prints the steps.
fn fetch_cold(
    session: &Session<'_>,
    found: &DomuSearchResult<'_>,
    host_state: &HostState,
    ignored: &[Check],
) -> CommandResult {
    let context = session.context;
    let (source, target, migration) = migration_to_check(context, host_state, found)?;
    if context.migrate_flags.dry_run {
        return checks::dry_run(context, &source, Some(&target), &migration, ignored);
    }
    checks::check(context, &source, Some(&target), &migration, ignored)?;
    let exit = cold::fetch(session, &found.peer, &source, &target, &migration)?;
    // A live migration leaves this to its source.
    replicas::renew_absence_proofs(context.system, &target);
    Ok(exit)
}

/// Has the peer migrate the domU live to this host. With `--dry-run` it only prints the steps.
fn fetch_live(
    session: &mut Session<'_>,
    found: &DomuSearchResult<'_>,
    host_state: &HostState,
    here: &DomuView,
    ignored: &[Check],
) -> CommandResult {
    let (context, us, domu, there) = (session.context, &here.host, &here.domu, &found.there);
    let words = peer_options::write(context, host_state, here, ignored);
    if is_checked_here(context, there) {
        // The options are read as the peer will read them.
        let (options, sent) = peer_options::read(there.toolstack, &words)
            .map_err(|bad| Failure::new(Exit::Usage, bad.to_string()))?;
        let (source, target, migration) = migration_to_check(context, host_state, found)?;
        let migration = migration.with_options(&options);
        if context.migrate_flags.dry_run {
            return checks::dry_run(context, &source, Some(&target), &migration, &sent.ignore);
        }
        checks::check(context, &source, Some(&target), &migration, &sent.ignore)?;
    } else {
        // `checks` reports the plan for `--json`. Without a check here, no objection is known.
        let objections = &[];
        events::emit_plan(context, there, us, objections);
    }
    migration::fail_if_move_cancelled(context, domu)?;
    let mut recording = HistoryRecorder::begin(context, Operation::Reverse, domu)
        .with_source(&there.host)
        .with_target(us);
    let fetched = fetch::fetch_live(session, here, found, &words, &mut recording);
    recording.end_with(fetched)
}

/// The migration to this host, after the views of its source and its target. The target's is a
/// new, full one, which also has the resources that the domU uses on the source.
fn migration_to_check(
    context: Context<'_>,
    host_state: &HostState,
    found: &DomuSearchResult<'_>,
) -> CommandResult<(DomuView, DomuView, Migration)> {
    let (system, mut source) = (context.system, found.there.clone());
    let resources: Vec<_> = source.resources().cloned().collect();
    let mut target = host_state.view(system, &source.domu, &resources, ViewPurpose::General)?;
    // This process holds the domU's lock itself, which must not count as an objection.
    target.domu_lock_holder = None;
    // The checks also need details that no view has, such as the CPUID.
    let us = &host_state.host;
    inquire_for_migration(system, us, &found.peer, &mut source, &mut target);
    let (is_reverse, transfer) = (true, context.migrate_flags.transfer());
    let migration = Migration::planned(&source, us, is_reverse, transfer, system.now().into());
    Ok((source, target, migration))
}
