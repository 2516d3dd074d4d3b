//! `xen-migrate recover [DOMU]`: finishes or rolls back an interrupted migration.
//!
//! On whichever host it is typed, the decision is left to the source of the migration, if that has
//! the migration in its state file. So the two hosts cannot decide differently at the same time.
//!
//! The way of one domU through this file:
//!
//! 1. [`recover`] takes its lock, and lifts a cap that the migration has left.
//! 2. [`recover_in_session`] finds the peer: the other host of the migration. [`lost_peer`] takes
//!    over if that is dead or *retired*, which means that no table or drbd.conf names it.
//! 3. On a host that is not the source, [`recover_unless_source`] asks the source to recover, or
//!    finds that there is nothing to settle.
//! 4. Otherwise [`settling`] finishes the migration or rolls it back.

mod hosts;
mod lost_peer;
pub(crate) mod on_neither_host;
mod reconnect;
mod settling;
mod third_replicas;

use crate::cli::common::Verbosity;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::{Domu, DomuOnHost, Problem};
use crate::core::history::Operation;
use crate::core::message::{Message, ToMessage};
use crate::core::migrate_tab;
use crate::core::migration::Migration;
use crate::core::migration::split_brain::{self, ResourceProblem};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::{DomainNameKind, DomainSnapshot, DomuSnapshot};
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::fleet::{self, LocalStatus};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::HostState;
use crate::host::placement;
use crate::host::store::caps;
use crate::host::store::domu_lock;
use crate::host::store::history::HistoryRecorder;
use crate::migration::recover::lost_peer::PeerLoss;
use crate::migration::remote::run_on;
use crate::migration::replicas::{self, RepairScope};
use crate::migration::session::{self, Session};
use crate::migration::{pause, reverse, verbosity};
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::system::{Console, SleepEnd, To};
use std::time::Duration;

/// How long to wait for an `xl` whose xen-migrate was killed.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// Recovers one domU, or every domU for which `status` recommends it.
pub(crate) fn run(
    context: Context<'_>,
    domu: Option<&DomuName>,
    verbosity: Verbosity,
) -> CommandResult {
    verbosity::run_with(context, verbosity, &|context| {
        let host_state = session::host_state(context)?;
        placement::relocate_takeovers(context, &host_state, &[]);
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
/// does not know is refused.
pub(crate) fn run_for_peer(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let host_state = session::host_state(context)?;
    if !host_state.knows_domu(context.system, domu) {
        let text = msg!("{} does not know {}.", host_state.host, domu);
        return Err(Failure::new(Exit::Refused, text));
    }
    recover_domu(context, domu)
}

/// Recovers every domU that has an unfinished migration, or another problem that `recover` solves.
fn recover_all(context: Context<'_>, host_state: &HostState) -> CommandResult {
    let unfinished = host_state
        .status_file
        .state_entries
        .iter()
        .filter(|entry| entry.is_unfinished());
    let mut domus: Vec<DomuName> = unfinished.map(|entry| entry.domu.clone()).collect();
    let status = LocalStatus::of(context, host_state.clone(), &[])?;
    for domu in status.domus() {
        let needs_recovery = domu
            .problems()
            .iter()
            .any(|found| found.problem.needs_recover());
        if needs_recovery && !domus.contains(&domu.name) {
            domus.push(domu.name);
        }
    }
    // Only the answers of all hosts show which replicas disagree. A data generation that could not
    // be read may hide a disagreement, so that domU is included, too.
    if let Some(fleet) = replicas::survey_connected_hosts(context, &host_state.host)? {
        for domu in fleet.domus() {
            if (!domu.mismatches().is_empty() || domu.has_unread_generation())
                && !domus.contains(&domu.name)
                && host_state.knows_domu(context.system, &domu.name)
            {
                domus.push(domu.name);
            }
        }
    }
    // Problems with the replicas of domUs that `status` does not list are only reported.
    let strays = status.stray_replica_problems(context.system);
    let mut exits = match report_disconnected(context, &host_state.host, &strays) {
        Exit::Done => vec![],
        exit => vec![exit],
    };
    if domus.is_empty() && exits.is_empty() {
        context.out(msg!("Nothing to recover."));
        return Ok(Exit::Done);
    }
    for domu in &domus {
        wait_for_xl(context, domu);
        exits.push(recover_domu(context, domu).unwrap_or_else(|failure| {
            context.err(failure.text());
            failure.exit
        }));
    }
    if domus.len() > 1 {
        let done = exits.iter().filter(|exit| **exit == Exit::Done).count();
        let others = exits.len() - done;
        context.out(msg!("{} recovered, {} need manual action.", done, others));
    }
    Ok(combined_exit(&exits))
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
    let until = context.system.clock() + LONGEST_WAIT;
    while is_migrating()
        && context.system.clock() < until
        && context.sleep(Duration::from_secs(1)) == SleepEnd::Elapsed
    {}
}

/// The exit code for several domUs: [`Exit::PartlyFailed`] if only some succeeded, else the worst.
/// The order is not that of the numbers: a failure that changed nothing is better than one that
/// did.
pub(crate) fn combined_exit(exits: &[Exit]) -> Exit {
    let rank = |exit: &Exit| match exit {
        Exit::Done => 0,
        Exit::Usage => 1,
        Exit::Refused => 2,
        Exit::Unreachable => 3,
        Exit::Failed => 4,
        Exit::PartlyFailed => 5,
        Exit::Undecided => 6,
    };
    match exits.iter().copied().max_by_key(rank) {
        None | Some(Exit::Done) => Exit::Done,
        Some(_) if exits.contains(&Exit::Done) => Exit::PartlyFailed,
        Some(worst) => worst,
    }
}

/// How much a recovery repairs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecoveryScope {
    /// Only what a migration has left behind.
    Migration,
    /// Also replicas that are disconnected for any other reason.
    Everything,
}

/// Recovers a domU for the operator.
pub(crate) fn recover_domu(context: Context<'_>, domu: &DomuName) -> CommandResult {
    recover(context, domu, RecoveryScope::Everything)
}

/// Recovers a domU on this host or another.
pub(crate) fn on_host(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    host: &HostName,
) -> CommandResult {
    if host.same_host(us) {
        return recover_domu(context, domu);
    }
    let peer = RemoteHost::new(context.system, us, host);
    let request = |console: &dyn Console| peer.recover(console, domu);
    run_on(context, host, Advice::recover(domu), request)
}

/// Ends an interrupted migration on behalf of another command. The operator has not asked for a
/// recovery and may have disconnected DRBD on purpose, so only what a migration has left is
/// repaired.
pub(crate) fn end_interrupted_migration(context: Context<'_>, domu: &DomuName) -> CommandResult {
    recover(context, domu, RecoveryScope::Migration)
}

/// Locks the domU, lifts a cap that is left, and recovers it.
fn recover(context: Context<'_>, domu: &DomuName, scope: RecoveryScope) -> CommandResult {
    let us = hostname::host(context.system)?;
    let purpose = format!("xen-migrate recover {domu}");
    let mut session = Session::start(context, &us, domu, &purpose)?;
    let mut cap_lifted = pause::lift_leftover_cap(context, domu);
    let recovered = session
        .inspect_here()
        .and_then(|here| recover_with_replicas(session, here, scope));
    // A guest that reboots takes its cap along, and may have had no domain a moment ago.
    // So a cap that is still recorded is lifted again, under a new lock.
    if cap_lifted.is_ok()
        && matches!(caps::read(context.system, domu), Ok(Some(_)))
        && let Ok(_locked) = Session::start(context, &us, domu, &purpose)
    {
        cap_lifted = pause::lift_leftover_cap(context, domu);
    }
    // A cap that cannot be lifted must not keep the domU from being recovered.
    let exit = recovered?;
    cap_lifted?;
    Ok(exit)
}

/// Recovers the domU, and then makes its connected replicas agree.
fn recover_with_replicas(
    session: Session<'_>,
    here: DomuSnapshot,
    scope: RecoveryScope,
) -> CommandResult {
    // Only with three or more disks can DRBD show replicas as in order although they disagree.
    if !here.has_three_or_more_replicas() {
        return recover_in_session(session, here, scope);
    }
    let (context, us, domu) = (session.context, here.host.clone(), here.domu.clone());
    let exit = recover_in_session(session, here, scope)?;
    // A full repair may resync most of a disk, so it is not done just to end a migration.
    let repair_scope = match scope {
        RecoveryScope::Migration => RepairScope::Generations,
        RecoveryScope::Everything => RepairScope::Everything,
    };
    Ok(exit.max(replicas::repair(context, &us, &domu, repair_scope)))
}

/// Recovers a domU whose lock is held: finds the host to work with, and settles the migration.
fn recover_in_session(
    mut session: Session<'_>,
    here: DomuSnapshot,
    scope: RecoveryScope,
) -> CommandResult {
    let (context, domu) = (session.context, &here.domu);
    let now = Moment::from(context.system.now());
    let entry = here.state_entry.as_ref();
    hosts::refuse_if_disks_are_taken(context, &here)?;

    // Find the peer. An unfinished migration names it. Otherwise the snapshots of the other hosts
    // with the disks help, and may show that only the host in the state entry is wrong.
    let others = hosts::inspect_replicas_unless_migrating(context, &here);
    let domu_on_hosts = Domu::from_snapshots(&here, &others);
    if let Some(correction) = domu_on_hosts.state_entry_correction() {
        return hosts::correct_state_entry(&mut session, &correction);
    }
    let Some(peer) = domu_on_hosts.recovery_peer() else {
        return recover_without_peer(&mut session, &here, scope);
    };

    // A lost peer cannot take part, so the migration is ended without it.
    match lost_peer::end_migration(&mut session, &here, scope)? {
        // A dead peer still has the disks, so whatever else is left has to wait for it.
        Some(PeerLoss::Dead) => return Ok(Exit::Done),
        // A retired one does not have them any more, and the domU may have another peer by now.
        Some(PeerLoss::Retired) => return recover_after_retirement(session, scope),
        None => {}
    }

    // Work with the peer. The source settles at once. Any other host first checks whether the peer
    // has to do it, and whether there is anything to settle.
    session.connect_peer(&peer);
    let is_source = entry.is_some_and(|entry| entry.state == MigrationState::Leaving);
    if !is_source && let Some(exit) = recover_unless_source(&mut session, &here, &peer, scope)? {
        return Ok(exit);
    }
    let migration = match entry {
        Some(entry) => Migration::of_entry(entry, now),
        None => Migration::to(&peer, now),
    };
    HistoryRecorder::begin(context, Operation::Recover, domu)
        .end_with(settling::settle(session, &here, migration, scope))
}

/// The recovery if no other host is known to work with. It can only reconnect DRBD. What a
/// migration has left needs a peer, so the operator is asked to name one in the table.
fn recover_without_peer(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    scope: RecoveryScope,
) -> CommandResult {
    let domu = &here.domu;
    if is_in_order(here, None) {
        let is_disconnected = !split_brain::standalone_problems(here, None).is_empty();
        if is_disconnected
            && scope == RecoveryScope::Everything
            && reconnect::try_reconnect(session)?
        {
            let here_now = session.inspect_here()?;
            return nothing_to_recover(session, &here_now, None);
        }
        return nothing_to_recover(session, here, None);
    }
    let domains = here.describe_domains();
    let text = msg!("{}: {}, and its peer is unknown.", here.host, domains);
    let add = msg!("Add a line to {}: {} PEER --live", migrate_tab::PATH, domu);
    Err(Failure::new(Exit::Undecided, text)
        .with_advice(Advice::Do(add))
        .with_advice(Advice::recover(domu)))
}

/// Recovers the domU once more after a migration was ended without a retired host, unless it still
/// has a state entry. A visitor keeps naming its retired home, which only `reverse` ends.
fn recover_after_retirement(mut session: Session<'_>, scope: RecoveryScope) -> CommandResult {
    let here = session.inspect_here()?;
    if here.state_entry.is_some() {
        return Ok(Exit::Done);
    }
    recover_in_session(session, here, scope)
}

/// The recovery on a host that is not the source. It inspects the peer, and leaves the recovery to
/// it if that is the source. It also handles the cases in which no migration has to be settled.
/// `None`: the caller has to settle one on this host.
fn recover_unless_source(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    peer: &HostName,
    scope: RecoveryScope,
) -> CommandResult<Option<Exit>> {
    match session.inspect_peer() {
        Some(Ok(there)) => recover_with_inspected_peer(session, here, &there, peer, scope),
        Some(Err(error)) if is_in_order(here, None) && here.running_domain().is_some() => {
            let exit = report_uninspected_peer(session.context, here, peer, &error);
            Ok(Some(exit))
        }
        // The domU does not run here, or something is left. Settling also works without the peer's
        // answer, and reports what stays undecided.
        Some(Err(_)) => Ok(None),
        // Without a migration key the peer cannot be asked, so only this host counts.
        None => end_if_in_order(session, here, None),
    }
}

/// The rest of [`recover_unless_source`], once the peer has answered.
fn recover_with_inspected_peer(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
    peer: &HostName,
    scope: RecoveryScope,
) -> CommandResult<Option<Exit>> {
    // A command on the peer is working on the domU. A `reverse` or `recover` is no obstacle: it
    // holds its lock while it waits for another host, and may have asked for this recovery.
    if let Some(holder) = &there.locked_by
        && !holder.waits_for_peer()
    {
        return Err(session::locked_failure(&here.domu, holder));
    }

    // A cap that is left on the peer can only be lifted there, and the peer does that only for the
    // host that its state entry names.
    let has_come_from_here = there
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.host.same_host(&here.host));
    if must_peer_recover(there, here) || (there.has_migration_cap() && has_come_from_here) {
        return recover_on_source(session, peer).map(Some);
    }

    // This host only forwarded the domU, for a home that is retired, and the peer no longer has it
    // as a visitor. The entry here is obsolete. It is removed, and the recovery begins again.
    if DomuOnHost::of(here).has_forwarded_for_retired_home() && there.state_entry.is_none() {
        let clear = Step::here(Action::RemoveStateEntry);
        session.execute(peer, &[clear]).map_err(failed)?;
        let here = session.inspect_here()?;
        return recover_unless_source(session, &here, peer, scope);
    }

    // Disconnected replicas are reconnected, and then the recovery begins again. That is not done
    // after an unfinished migration, whose options have to be restored first. An attempt sets
    // `may_have_changed`, so there is no second one.
    let is_unfinished = here
        .state_entry
        .as_ref()
        .is_some_and(StateEntry::is_unfinished);
    if scope == RecoveryScope::Everything
        && !is_unfinished
        && !session.may_have_changed.get()
        && !split_brain::standalone_problems(here, Some(there)).is_empty()
        && reconnect::try_reconnect(session)?
    {
        let here = session.inspect_here()?;
        return recover_unless_source(session, &here, peer, scope);
    }

    if reverse::has_ended_away(here, there) {
        let exit = report_not_running_on_peer(session.context, here, there);
        return Ok(Some(exit));
    }
    end_if_in_order(session, here, Some(there))
}

/// Ends the recovery if the domU is in order. `None`: a migration has to be settled.
fn end_if_in_order(
    session: &Session<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> CommandResult<Option<Exit>> {
    if is_in_order(here, there) {
        nothing_to_recover(session, here, there).map(Some)
    } else {
        Ok(None)
    }
}

/// Reports that the domU runs here and is in order, but that the peer could not be inspected.
fn report_uninspected_peer(
    context: Context<'_>,
    here: &DomuSnapshot,
    peer: &HostName,
    error: &PeerError,
) -> Exit {
    let (domu, us) = (&here.domu, &here.host);
    let again = Advice::recover(domu).when(msg!("{} is reachable again", peer));
    let advice: Vec<Advice> = error.advice.clone().into_iter().chain([again]).collect();
    let text = msg!("{} is running on {}. {}", domu, us, error.message());
    context
        .console
        .print_with_advice(To::Err, &text, &advice, 2);
    let exit = match error.fault {
        PeerFault::Unreachable(_) => Exit::Unreachable,
        _ => Exit::Undecided,
    };
    let disconnected = split_brain::standalone_problems(here, None);
    exit.max(report_disconnected(context, us, &disconnected))
}

/// Reports that the domU has migrated to the peer, and does not run there any more.
fn report_not_running_on_peer(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> Exit {
    context.err(reverse::not_running_failure(here, there).text());
    let disconnected = split_brain::standalone_problems(here, Some(there));
    report_disconnected(context, &here.host, &disconnected);
    // A paused domU is no failure: it may have been paused on purpose.
    let is_paused = there
        .domains
        .iter()
        .any(|snapshot| snapshot.domain.state.paused);
    if is_paused {
        Exit::Done
    } else {
        Exit::Undecided
    }
}

/// Whether the peer has to run the recovery, because of its state entry with this host.
fn must_peer_recover(there: &DomuSnapshot, here: &DomuSnapshot) -> bool {
    let is_with_us = |entry: &&StateEntry| entry.host.same_host(&here.host);
    let Some(peer_entry) = there.state_entry.as_ref().filter(is_with_us) else {
        return false;
    };
    // The peer is the source.
    if peer_entry.state == MigrationState::Leaving {
        return true;
    }
    // The peer waits for this host to clean up its side, as after a failover there. If this host
    // waits in the same way, each would leave the recovery to the other, so neither does.
    let state_here = here.state_entry.as_ref().map(|entry| entry.state);
    if waits_since_failover_for(there, &here.host) && state_here != Some(MigrationState::Here) {
        return true;
    }
    // This host still expects the domU, and the peer has options to restore.
    state_here.is_some_and(|state| state.is_incoming())
        && !peer_entry.resources_to_restore.is_empty()
}

/// Whether the domU was started there while `host` was dead, and the state file there still waits
/// for `host` to clean up its side. [`MigrationState::Here`] is the state for that wait.
fn waits_since_failover_for(there: &DomuSnapshot, host: &HostName) -> bool {
    let waits =
        |entry: &StateEntry| entry.state == MigrationState::Here && entry.host.same_host(host);
    there.state_entry.as_ref().is_some_and(waits)
}

/// Whether the domU is where the state file here says, and nothing is left of a migration.
/// Without a snapshot of the peer, only this host is judged.
fn is_in_order(here: &DomuSnapshot, there: Option<&DomuSnapshot>) -> bool {
    is_state_entry_settled(here, there)
        && here.domains.iter().all(has_own_name)
        && there.is_none_or(|there| is_peer_clean(here, there))
}

/// Whether the state entry here, if there is one, leaves nothing to do and says where the domU is.
fn is_state_entry_settled(here: &DomuSnapshot, there: Option<&DomuSnapshot>) -> bool {
    let Some(entry) = &here.state_entry else {
        return true;
    };
    if !entry.resources_to_restore.is_empty() {
        return false;
    }
    match entry.state {
        MigrationState::Away | MigrationState::Passed => {
            here.domains.is_empty() && there.is_none_or(|there| there.running_domain().is_some())
        }
        MigrationState::Visiting => here.running_domain().is_some(),
        // The migration is in flight.
        MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => false,
        // The domU is here, but a cleanup is pending.
        MigrationState::Here => false,
    }
}

/// Whether the peer has nothing left of a migration with this host.
fn is_peer_clean(here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    // With a domain on each host, one of them may be paused. Unpausing it would make the domU run
    // twice.
    let is_on_both =
        here.domains.iter().any(has_own_name) && there.domains.iter().any(has_own_name);
    // A renamed domain there is left over if the domU runs here. If it does not, that domain may
    // belong to a migration between the peer and another host.
    let has_leftover_there =
        here.running_domain().is_some() && !there.domains.iter().all(has_own_name);
    let is_migrating_with_us = there
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.state.is_in_flight() && entry.host.same_host(&here.host));
    !is_on_both && !has_leftover_there && !is_migrating_with_us
}

/// Whether the domain has the domU's own name, and not one that a migration gives.
fn has_own_name(domain: &DomainSnapshot) -> bool {
    domain.name_kind == DomainNameKind::Plain
}

/// The message for a domU that is stopped and has nothing to recover.
fn stopped_domu_message(
    context: Context<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> Message {
    let domu_on_hosts = Domu::from_snapshots(here, there);
    if let Some(old) = domu_on_hosts.abandoned_data() {
        let problem = Problem::StoppedOnOldData(old.clone());
        let note = domu_on_hosts
            .problem_on(domu_on_hosts.here(), problem)
            .note(&here.host);
        let advice = Message::join(note.advice.iter().map(Advice::to_message), "\n  ");
        return msg!("{}: {}\n  {}", here.domu, note.what, advice);
    }
    msg!(
        "{}: nothing to recover, but it is stopped.\n  {}",
        here.domu,
        context.advice(&here.how_to_start(), &here.host)
    )
}

/// Ends `recover` for a domU without an unfinished migration, and reports what else is wrong with
/// it.
fn nothing_to_recover(
    session: &Session<'_>,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> CommandResult {
    let context = session.context;
    let mut exit = report_disconnected(
        context,
        &here.host,
        &split_brain::standalone_problems(here, there),
    );
    if let Some(there) = there.filter(|there| there.has_migration_cap()) {
        let text = msg!("{} is still slowed on {}.", here.domu, there.host);
        let advice = Advice::recover(&here.domu).on(&there.host);
        context
            .console
            .print_with_advice(To::Err, &text, &[advice], 2);
        exit = Exit::Failed;
    }
    // "Nothing to recover" would be wrong if replicas disagree. `recover_with_replicas` deals with
    // those afterwards.
    if exit == Exit::Done && !replicas::disagree(context.system, here) {
        context.out(match sole_paused_domain(here, there) {
            Some((snapshot, domain_snapshot)) => {
                let unpause = format!("{} unpause {}", snapshot.toolstack, here.domu);
                let unpause = Advice::Fix(unpause).on(&snapshot.host);
                let unpause = context.advice(&unpause, &here.host);
                let name = &domain_snapshot.domain.name;
                msg!("{} is paused on {}.\n  {}", name, snapshot.host, unpause)
            }
            None if here.is_at_home() && here.is_stopped_everywhere() => {
                stopped_domu_message(context, here, there)
            }
            None if session.may_have_changed.get() => {
                msg!("{}: nothing else to recover.", here.domu)
            }
            None => msg!("{}: nothing to recover.", here.domu),
        });
        session::warn_if_unwatched(context, here);
    }
    Ok(exit)
}

/// The only domain of the domU, if that is paused and can be unpaused. After a split brain both
/// domains were paused, and one of them was destroyed.
fn sole_paused_domain<'a>(
    here: &'a DomuSnapshot,
    there: Option<&'a DomuSnapshot>,
) -> Option<(&'a DomuSnapshot, &'a DomainSnapshot)> {
    // Without a snapshot of the peer, it is unknown whether that has a domain too.
    let there = there?;
    let mut domains = Vec::new();
    for snapshot in [here, there] {
        for domain_snapshot in &snapshot.domains {
            domains.push((snapshot, domain_snapshot));
        }
    }
    let [(snapshot, domain_snapshot)] = domains[..] else {
        return None;
    };
    let state = &domain_snapshot.domain.state;
    // While a replica is not connected, the domU may run on a host that is not seen from here.
    let is_connected = here
        .all_replicas()
        .all(|resource| resource.replica.is_connected());
    if is_connected && state.paused && state.shutdown.is_none() {
        Some((snapshot, domain_snapshot))
    } else {
        None
    }
}

/// Runs `recover` on the peer, and prints what is here afterwards. The peer is called the source,
/// although it may also be a host that only has a cap to lift, or a cleanup pending.
fn recover_on_source(session: &mut Session<'_>, source: &HostName) -> CommandResult {
    let (context, domu) = (session.context, session.domu.clone());
    context.step(msg!("{}: recovering on {}, its source", domu, source));
    session.may_have_changed.set(true);
    let peer = RemoteHost::new(context.system, &session.us, source);
    let exit = match peer.settle_migration(context.console, &domu) {
        Ok(code) => Exit::from_code(code),
        Err(error) if error.has_changed_nothing() => return Err(error.into()),
        // The source may have begun.
        Err(error) => {
            let failure = Failure::new(Exit::Undecided, error.message());
            let failure = error.advice.into_iter().fold(failure, Failure::with_advice);
            let when = msg!("{} is reachable again", source);
            return Err(failure.with_advice(Advice::recover(&domu).when(when)));
        }
    };
    let after = session.inspect_here()?;
    context.step(msg!("  {}: {}", session.us, after.describe_domains()));
    if has_ended_at_home(session, &after) {
        let clear = Step::here(Action::RemoveStateEntry);
        session.execute(source, &[clear]).map_err(failed)?;
    }
    Ok(exit)
}

/// Whether the entry `away` here is obsolete: the domU had come home, but this host lost its power
/// before it recorded that. The domU is then down on both hosts, and the source, which has closed
/// the migration, does not have it as a visitor any more.
fn has_ended_at_home(session: &Session<'_>, here: &DomuSnapshot) -> bool {
    let is_away =
        |entry: &StateEntry| entry.state == MigrationState::Away && !entry.is_unfinished();
    here.state_entry.as_ref().is_some_and(is_away)
        && here.seems_stopped_everywhere()
        && matches!(
            session.inspect_peer(),
            Some(Ok(there)) if there.state_entry.is_none() && there.seems_stopped_everywhere()
        )
}

/// Prints the replicas that are StandAlone, and the commands for them. `recover` does not run these
/// itself, because they may discard changes.
fn report_disconnected(
    context: Context<'_>,
    us: &HostName,
    disconnected: &[ResourceProblem],
) -> Exit {
    for split in disconnected {
        context.err(msg!("{}.", split.what));
        for advice in &split.advice {
            context.err(msg!("  {}", context.advice(advice, us)));
        }
    }
    if disconnected.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_several_that_all_went_wrong_the_worst_counts() {
        for (ends, exit) in [
            (vec![Exit::Done, Exit::Done], Exit::Done),
            (vec![Exit::Refused, Exit::Failed], Exit::Failed),
            (
                vec![Exit::Undecided, Exit::Failed, Exit::Unreachable],
                Exit::Undecided,
            ),
            (vec![Exit::Done, Exit::Refused], Exit::PartlyFailed),
            (vec![Exit::Refused], Exit::Refused),
        ] {
            assert_eq!(combined_exit(&ends), exit, "{ends:?}");
        }
    }
}
