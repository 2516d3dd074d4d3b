//! The transfer of a cold move: shuts the domU down on one host and starts it on the other. All
//! checks have passed, and the session holds the domU's lock.
//!
//! The host on which it is typed does its own steps and asks the other one for the rest, so one
//! migration key is enough for both directions: `send` runs on the source, `fetch` on the
//! target. Both note the move in the state file, and then run its two halves in `transfer`:
//! *halt* shuts the guest down and releases its disks, and *boot* starts it on the target. After a
//! failure, they try to start the domU on the source again.
//!
//! `with_absent_thirds` are the resources whose third hosts with a disk are all unreachable. The
//! move disconnects from those hosts first (see [`thirds::resources_to_disconnect`]). Both state
//! files list these resources as `resources_to_restore`, so that `recover` reconnects them after a
//! crash.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::Domu;
use crate::core::history::Operation;
use crate::core::lifecycle::request::{DEFAULT_TIMEOUT, LifecycleRequest};
use crate::core::message::Message;
use crate::core::migration::outcome::Outcome;
use crate::core::migration::{Migration, Transfer, plan, precheck, thirds};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::placement::events::PlacementEvent;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, StateEntry};
use crate::host::act::shutdown::{OnSignal, release_disks, shut_down_guest};
use crate::host::context::Context;
use crate::host::placement;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::shutdown_list;
use crate::migration::session::Session;
use crate::migration::{checks, cold_steps, events, fail_if_move_cancelled, send};
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::standby;
use crate::system::To;
use std::time::Duration;

/// The step at which a cold move has failed, and why.
enum ColdFailure {
    /// The guest was not asked to shut down.
    Preparation(Message),
    /// The guest may still be running, and may shut down later.
    Shutdown(Message),
    /// The guest is down.
    Handover(Message),
}

/// Runs `migrate --cold`, for which this host is the source.
pub(super) fn send(
    session: &mut Session<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    flags: &MigrateFlags,
) -> CommandResult {
    let (context, domu, to) = (session.context, &source.domu, &migration.to);
    fail_if_move_cancelled(context, &session.domu)?;
    if source.should_send_config_to(target) {
        copy_config(session, source, target, migration, flags)?;
    }
    let with_absent_thirds = thirds::resources_to_disconnect(source, target);
    announce(session, source, migration, &with_absent_thirds)?;
    // `reverse --evacuated` must not take this move for one of an earlier shutdown.
    shutdown_list::unlist_before_migration(context, domu);
    events::emit_begin(context, source, to);
    let recording = HistoryRecorder::begin(context, Operation::MigrateCold, domu)
        .with_source(&source.host)
        .with_target(to);

    let peer = RemoteHost::new(context.system, &session.us, to);
    let began = context.system.clock();
    let halt = || {
        shut_down_guest(context, source, timeout(flags), OnSignal::KeepWaiting)
            .map_err(ColdFailure::Shutdown)?;
        release_disks(context, source).map_err(ColdFailure::Handover)
    };
    let boot = || match peer.request_lifecycle(domu, &boot_request(target, migration)) {
        // The answer was lost, but the domU runs there, so the start has worked.
        Err(error) if is_unanswered(&error) && runs_on(&peer, source) => Ok(()),
        answer => answer.map_err(|error| error.message()),
    };
    let moved = session
        .execute(to, &plan::steps_to_disconnect_thirds(&with_absent_thirds))
        .map_err(ColdFailure::Preparation)
        .and_then(|()| transfer(context, source, migration, &halt, &boot));
    // The duration is taken now, without the cleanup. `settle` prints it only after an arrival.
    let arrival_text = arrival_message(context, migration, source, began);
    if let Err(failure) = &moved {
        failure.report(context);
        // This is safe whichever step has failed. It does nothing while the domU has a domain here,
        // and DRBD has to confirm that the target does not use the disks.
        if let Err(why) = cold_steps::start_again(context, domu, &migration.affected_resources) {
            context.err(not_started_again(source, why));
        }
    }
    recording.end_with(settle(session, migration, moved, arrival_text))
}

/// Runs `reverse --cold`, for which this host is the target. Settling a migration is the source's
/// job, so this ends with a rollback or a cleanup of its own.
pub(super) fn fetch(
    session: &Session<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    flags: &MigrateFlags,
) -> CommandResult {
    let (context, domu, us) = (session.context, &source.domu, &target.host);
    fail_if_move_cancelled(context, &session.domu)?;
    let with_absent_thirds = thirds::resources_to_disconnect(source, target);
    let returning = StateEntry {
        resources_to_restore: with_absent_thirds.clone(),
        ..StateEntry::new(domu, MigrationState::Returning, &peer.host, migration.now)
    };
    cold_steps::write_state_entry(context, domu, Some(returning)).map_err(failed)?;
    events::emit_begin(context, source, us);
    let recording = HistoryRecorder::begin(context, Operation::ReverseCold, domu)
        .with_source(&source.host)
        .with_target(us);

    let began = context.system.clock();
    let request = LifecycleRequest::HaltForColdMove(timeout(flags), with_absent_thirds.clone());
    // The error does not tell which step has failed there, so the guest may still be running.
    let halt = || ask(peer, source, &request).map_err(ColdFailure::Shutdown);
    let boot = || cold_steps::start_and_end_move(context, domu, &migration.affected_resources);
    let moved = cold_steps::disconnect_for_move(context, domu, &peer.host, &with_absent_thirds)
        .map_err(ColdFailure::Preparation)
        .and_then(|()| transfer(context, source, migration, &halt, &boot));
    if let Err(failure) = moved {
        failure.report(context);
        return recording.end_with(Err(roll_back_on_peer(
            context, peer, source, target, migration, &failure,
        )));
    }
    context.out(arrival_message(context, migration, source, began));
    let cleaned = clean_up_after_fetch(context, peer, source, target);
    recording.end_with(
        cleaned
            .map(|()| Exit::Done)
            .map_err(|why| cleanup_pending(source, why)),
    )
}

/// Saves that the domU runs here, and has the source end its side of the move.
fn clean_up_after_fetch(
    context: Context<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> Result<(), Message> {
    let event = PlacementEvent::RunsOn {
        host: &target.host,
        lost_hosts: &[],
    };
    placement::record(context, &Domu::from_snapshots(target, [source]), event);
    // If the domU was visiting here and was passed to a third host, it is now a visitor again.
    if let Some(entry) = &target.state_entry
        && entry.state == MigrationState::Passed
    {
        cold_steps::write_state_entry(context, &source.domu, Some(entry.as_visiting_again()))?;
    }
    ask(peer, source, &LifecycleRequest::ConfirmColdMove)
}

/// Runs the two halves of the move: `halt` on the source, and then `boot` on the target.
fn transfer(
    context: Context<'_>,
    source: &DomuSnapshot,
    migration: &Migration,
    halt: &dyn Fn() -> Result<(), ColdFailure>,
    boot: &dyn Fn() -> Result<(), Message>,
) -> Result<(), ColdFailure> {
    let (domu, to) = (&source.domu, &migration.to);
    // A batch, which reads this process's events, prints warnings only when the migration is over.
    // That is too late for this line, so there it is printed as a step.
    let stream = if context.events.is_some() {
        To::Step
    } else {
        To::Warning
    };
    context.console.print_message(
        stream,
        &msg!("Shutting down {} on {} ...", domu, source.host),
    );
    halt()?;
    if context.should_stop() {
        return Err(ColdFailure::Handover(msg!("cancelled")));
    }
    context.step(msg!("  {}: starting {}", to, domu));
    boot().map_err(|why| ColdFailure::Handover(msg!("{} did not start on {}: {}", domu, to, why)))
}

/// Sends the config to the target, and repeats the checks. The target may interpret the config
/// differently from this host.
fn copy_config(
    session: &mut Session<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    flags: &MigrateFlags,
) -> CommandResult<()> {
    let (context, to) = (session.context, &migration.to);
    // `send_to` notes the copy in the snapshot. That is discarded: the target is inspected anew.
    standby::configs::send_to(context.system, source, &mut target.clone(), to)?;
    let (here, there) = send::inspect(session, Transfer::Cold)?;
    let there = there.transpose()?;
    let mut objections = precheck::objections(&here, there.as_ref(), migration, &flags.ignore);
    // The target still needs a copy, so it has not taken the one that was sent.
    if there.is_some_and(|there| here.should_send_config_to(&there)) {
        objections.extend(
            here.config
                .found()
                .into_iter()
                .map(|config| precheck::no_config_objection(&here, config, to)),
        );
    }
    if objections.is_empty() {
        return Ok(());
    }
    Err(checks::refusal(context, &here.domu, to, &objections))
}

/// Saves the migration in the state files of both hosts. The source's is written first, because the
/// source is the one that recovers an interrupted migration.
fn announce(
    session: &Session<'_>,
    source: &DomuSnapshot,
    migration: &Migration,
    with_absent_thirds: &[ResourceName],
) -> CommandResult<()> {
    let (context, domu, to) = (session.context, &source.domu, &migration.to);
    let leaving = Step::here(Action::WriteStateEntry(
        migration.entry_when_leaving(domu, with_absent_thirds),
    ));
    session.execute(to, &[leaving]).map_err(failed)?;
    let expect = Action::ExpectIncoming {
        resources_to_restore: with_absent_thirds.to_vec(),
        home: Some(migration.home.as_ref().unwrap_or(&source.host).clone()),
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

/// Finds out where the domU is and cleans up, as after every migration. [`Exit::Undecided`] unless
/// it is known to run.
fn settle(
    session: &mut Session<'_>,
    migration: &Migration,
    moved: Result<(), ColdFailure>,
    arrival_text: Message,
) -> CommandResult {
    let settled = session.settle(migration, moved.is_ok())?;
    let (settlement, _) = &settled;
    let (domu, us) = (&session.domu, &session.us);
    // `None` in an outcome means that the domU simply runs there. `report` words any other outcome.
    let (location_text, minimum_exit) = match settlement.outcome {
        Outcome::Arrived(None) => (Some(arrival_text), Exit::Done),
        Outcome::Stayed(None) => (
            Some(stayed_message(domu, us, moved.as_ref().err())),
            Exit::Failed,
        ),
        _ => (None, Exit::Undecided),
    };
    Ok(session
        .report(migration, &settled, location_text)
        .max(minimum_exit))
}

/// Has the source start the domU again after a failed `reverse --cold`, and returns the failure to
/// print.
fn roll_back_on_peer(
    context: Context<'_>,
    peer: &RemoteHost<'_>,
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    cause: &ColdFailure,
) -> Failure {
    let domu = &source.domu;
    // If the domU still runs there with no migration in the state file, the peer has refused to
    // shut it down, and there is nothing to undo on it.
    if !runs_on(peer, source)
        && let Err(why) = start_on_source(peer, source, migration)
    {
        let text = msg!(
            "MANUAL ACTION NEEDED: {} may not be running.\n{}",
            domu,
            not_started_again(source, why)
        );
        return Failure::new(Exit::Undecided, text).with_advice(Advice::recover(domu));
    }
    let mut failure = failed(stayed_message(domu, &source.host, Some(cause)));
    let with_absent_thirds = thirds::resources_to_disconnect(source, target);
    // The snapshot `target` is from before the move, so this puts back the old state entry.
    let cleaned = cold_steps::reconnect_after_move(context, domu, &peer.host, &with_absent_thirds)
        .and_then(|()| cold_steps::write_state_entry(context, domu, target.state_entry.clone()));
    if let Err(why) = cleaned {
        failure.append_text(msg!("\n{}", cleanup_pending(source, why).text()));
    }
    failure
}

/// Asks the source to start the domU again, and checks that it runs. The peer starts nothing while
/// it has a domain of the domU, even a crashed one.
fn start_on_source(
    peer: &RemoteHost<'_>,
    source: &DomuSnapshot,
    migration: &Migration,
) -> Result<(), Message> {
    ask(peer, source, &boot_request(source, migration))?;
    let there = peer
        .inspect(&source.domu, &[])
        .map_err(|error| error.message())?;
    match there.running_domain() {
        Some(_) => Ok(()),
        None => Err(there.describe_domains()),
    }
}

impl ColdFailure {
    fn report(&self, context: Context<'_>) {
        let (Self::Preparation(why) | Self::Shutdown(why) | Self::Handover(why)) = self;
        context.err(msg!("Migration failed: {}", why));
    }
}

/// The request that starts the domU on `peer`. It names the disks if that release understands them.
fn boot_request(peer: &DomuSnapshot, migration: &Migration) -> LifecycleRequest {
    if peer.capabilities().supports(Ability::BootWithDisks) {
        LifecycleRequest::BootForColdMove(migration.affected_resources.clone())
    } else {
        LifecycleRequest::BootForColdMove(Vec::new())
    }
}

fn timeout(flags: &MigrateFlags) -> Duration {
    flags.timeout.unwrap_or(DEFAULT_TIMEOUT)
}

/// Has the peer do `request` for the domU of `source`.
fn ask(
    peer: &RemoteHost<'_>,
    source: &DomuSnapshot,
    request: &LifecycleRequest,
) -> Result<(), Message> {
    peer.request_lifecycle(&source.domu, request)
        .map_err(|error| error.message())
}

/// Whether the answer was lost, so the step may be done, or still going on.
fn is_unanswered(error: &PeerError) -> bool {
    matches!(error.fault, PeerFault::Lost | PeerFault::Invalid)
}

/// Whether the domU of `source` runs on `peer`, whose state file has no unfinished migration of it.
fn runs_on(peer: &RemoteHost<'_>, source: &DomuSnapshot) -> bool {
    let there = peer.inspect(&source.domu, &[]);
    there.is_ok_and(|there| there.running_domain().is_some() && !there.has_migration_in_flight())
}

fn arrival_message(
    context: Context<'_>,
    migration: &Migration,
    source: &DomuSnapshot,
    began: Duration,
) -> Message {
    let seconds = context.system.clock().saturating_sub(began).as_secs();
    let took = msg!("{} s, restarted", seconds);
    msg!(
        "{} is now running on {} ({}).",
        source.domu,
        migration.to,
        took
    )
}

/// Says that the domU runs on its source `host`, and what the failed move has done to it.
fn stayed_message(domu: &DomuName, host: &HostName, cause: Option<&ColdFailure>) -> Message {
    let text = msg!("{} is running on {}.", domu, host);
    match cause {
        Some(ColdFailure::Shutdown(_)) => {
            let start = Advice::If(
                msg!("it shuts down later"),
                OwnCommand::Start(domu).to_string(),
            );
            msg!("{}\n  {}", text, start)
        }
        Some(ColdFailure::Handover(_)) => msg!("{} It was restarted.", text),
        Some(ColdFailure::Preparation(_)) | None => text,
    }
}

fn not_started_again(source: &DomuSnapshot, why: Message) -> Message {
    msg!("It was not started on {} again: {}", source.host, why)
}

fn cleanup_pending(source: &DomuSnapshot, why: Message) -> Failure {
    failed(msg!("Cleanup pending: {}", why)).with_advice(Advice::recover(&source.domu))
}
