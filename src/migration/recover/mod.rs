//! `xen-migrate recover [DOMU]`: finishes or rolls back an interrupted migration.
//!
//! This file has the entry points, and selects the domUs if none is named. Each domU then goes
//! through these modules, where the *peer* is the other host of its migration:
//!
//! 1. [`one_domu`] takes its lock, finds the peer, and calls the modules below.
//! 2. [`lost_peer`] ends the migration without the peer, if that is dead or retired.
//! 3. [`not_source`] leaves the recovery to the peer if that is the source. It also ends the
//!    recovery if there is nothing to settle, which [`in_order`] decides and [`report`] prints.
//! 4. [`settling`] finishes the migration or rolls it back.
//!
//! Where both sides of a split brain have written, [`choice`] explains that, and [`keep`] ends it.

pub(crate) mod choice;
pub(crate) mod command;
mod hosts;
mod in_order;
pub(crate) mod keep;
mod lost_peer;
pub(crate) mod missed_marks;
mod not_source;
pub(crate) mod on_neither_host;
mod one_domu;
mod reconnect;
mod report;
mod settling;
mod third_replicas;

use crate::cli::common::Verbosity;
use crate::core::report::exit::{CommandResult, Exit, Failure, combined_exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::fleet::{self, LocalStatus};
use crate::host::act::connections::resume::resume_and_await_peers;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::placement;
use crate::host::remember::inspect_host;
use crate::host::store::domu_lock;
use crate::migration::recover::report::report_disconnected;
use crate::migration::remote::run_on;
use crate::migration::{replicas, verbosity};
use crate::msg;
use crate::peer::RemoteHost;
use std::time::Duration;

/// How long to wait for an `xl` whose xen-migrate was killed.
const LONGEST_WAIT: Duration = Duration::from_mins(10);

/// How much a recovery repairs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecoveryScope {
    /// Only what a migration has left behind.
    Migration,
    /// Also replicas that are disconnected for any other reason.
    Everything,
}

/// Recovers one domU, or every domU for which `status` recommends it.
pub(crate) fn run(
    context: Context<'_>,
    domu: Option<&DomuName>,
    verbosity: Verbosity,
) -> CommandResult {
    verbosity::run_with(context, verbosity, &|context| {
        context
            .system
            .log_error(resume_and_await_peers(context.system));
        let host_state = inspect_host(context)?;
        // A domU that this host has taken over may have been started elsewhere since. Its takeover
        // then passes to that host, or ends.
        let just_started = &[];
        placement::relocate_takeovers(context, &host_state, just_started);
        // Without drbd.conf, a split brain would pass for nothing to recover.
        if let Some(why) = host_state.drbd.conf_read_error() {
            return Err(failed(Message::plain(why)));
        }
        match domu {
            None => recover_all(context, &host_state),
            Some(domu) if host_state.knows_domu(context.system, domu) => {
                wait_for_xl(context, domu);
                recover_domu(context, domu)
            }
            Some(domu) => Err(fleet::domu_not_found(context, &host_state, domu)),
        }
    })
}

/// Recovers a domU at the request of another host. That may name any domU, so one that this host
/// does not know is refused. Unlike [`run`], this does not wait for an `xl` that still migrates the
/// domU. That holds the domU's lock, so the recovery fails at once.
pub(crate) fn recover_if_known(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let host_state = inspect_host(context)?;
    if !host_state.knows_domu(context.system, domu) {
        let text = msg!("{} does not know {}.", host_state.host, domu);
        return Err(Failure::new(Exit::Refused, text));
    }
    recover_domu(context, domu)
}

/// Recovers a domU on this host, and repairs all that it can.
pub(crate) fn recover_domu(context: Context<'_>, domu: &DomuName) -> CommandResult {
    one_domu::recover(context, domu, RecoveryScope::Everything)
}

/// Has `host` recover a domU. That may be this host, `us`, or another one.
pub(crate) fn on_host(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    host: &HostName,
) -> CommandResult {
    if host == us {
        return recover_domu(context, domu);
    }
    let peer = RemoteHost::new(context.system, us, host);
    run_on(context, |console| peer.recover(console, domu))
}

/// Ends an interrupted migration on behalf of another command. The operator has not asked for a
/// recovery and may have disconnected DRBD on purpose, so only what a migration has left is
/// repaired.
pub(crate) fn end_interrupted_migration(context: Context<'_>, domu: &DomuName) -> CommandResult {
    one_domu::recover(context, domu, RecoveryScope::Migration)
}

/// Recovers every domU that has an unfinished migration, or another problem that `recover` solves.
fn recover_all(context: Context<'_>, host_state: &HostState) -> CommandResult {
    // Without names, this inspects all domUs that `status` lists.
    let status = LocalStatus::from_host_state(context, host_state.clone(), &[])?;
    let domus = domus_to_recover(context, host_state, &status)?;

    // This host may also have replicas of other domUs, such as one that migrates between two other
    // hosts. Their problems are only reported.
    let strays = status.stray_replica_problems(context.system);
    let mut exits = match report_disconnected(context, &host_state.host, &strays) {
        Exit::Done => vec![],
        exit => vec![exit],
    };
    if domus.is_empty() && exits.is_empty() {
        let gaps = status.all_gaps();
        if gaps.is_empty() {
            context.out(msg!("Nothing to recover."));
        }
        for gap in gaps {
            context.out(msg!("Nothing to recover, but DRBD is not ok: {}", gap));
        }
        return Ok(Exit::Done);
    }
    let is_standalone = |name: &&DomuName| status.fleet.domu(name).has_standalone_disk();
    let mut explained = Vec::new();
    if domus.iter().filter(is_standalone).count() > 1 {
        explained = choice::explain_together(context, &fleet::ask_all(context, &[])?, &[]);
    }
    for domu in &domus {
        if explained.contains(domu) {
            exits.push(Exit::Failed);
            continue;
        }
        wait_for_xl(context, domu);
        exits.push(context.exit_of(recover_domu(context, domu)));
    }
    if domus.len() > 1 {
        let done = exits.iter().filter(|exit| **exit == Exit::Done).count();
        let others = exits.len() - done;
        context.out(msg!("{} recovered, {} need manual action.", done, others));
    }
    Ok(combined_exit(&exits))
}

/// The domUs that need a recovery, each once. Those with an unfinished migration come first.
fn domus_to_recover(
    context: Context<'_>,
    host_state: &HostState,
    status: &LocalStatus,
) -> CommandResult<Vec<DomuName>> {
    let entries = host_state.state_file.state_entries.iter();
    let unfinished = entries.filter(|entry| entry.is_unfinished());
    let mut domus: Vec<DomuName> = unfinished.map(|entry| entry.domu.clone()).collect();
    for domu in status.domus() {
        let problems = domu.problems();
        let needs_recovery = problems.iter().any(|found| found.problem.needs_recover());
        // Only watching it tells whether a resync is stuck.
        let may_be_stuck = !domu.standstills().is_empty();
        if (needs_recovery || may_be_stuck) && !domus.contains(&domu.name) {
            domus.push(domu.name);
        }
    }
    // Only the answers of all hosts show which replicas disagree. A data generation that could not
    // be read may hide a disagreement, so that domU is included, too.
    if let Some(fleet) = replicas::survey_connected_hosts(context, &host_state.host)? {
        for domu in fleet.domus() {
            let may_be_stuck = !domu.standstills().is_empty();
            if (!domu.mismatches().is_empty() || domu.has_unread_generation() || may_be_stuck)
                && !domus.contains(&domu.name)
                && host_state.knows_domu(context.system, &domu.name)
            {
                domus.push(domu.name);
            }
        }
    }
    Ok(domus)
}

/// Waits for the `xl` of a `xen-migrate migrate` that was killed. Nothing can be recovered before
/// it ends.
fn wait_for_xl(context: Context<'_>, domu: &DomuName) {
    let lock = domu_lock::lock_name(domu);
    let is_migrating = || {
        let holder = context.system.lock_holder(&lock);
        holder.is_some_and(|holder| holder.was_killed_while_migrating())
    };
    if !is_migrating() {
        return;
    }
    context.warn(msg!(
        "{} is still migrating, its xen-migrate was killed.\nWaiting up to {} min until xl has finished ...",
        domu,
        LONGEST_WAIT.as_secs() / 60
    ));
    context
        .poll(LONGEST_WAIT, Duration::from_secs(1))
        .wait_while(is_migrating);
}
