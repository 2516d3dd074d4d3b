//! `xen-migrate stop DOMU`: shuts the domU down, and keeps it off until `xen-migrate start`.
//!
//! The stop mark is sent to all hosts first, so that none starts the domU when its disks become
//! free. Then the *runner*, the host that has the domU, shuts it down. That is this host, or a peer
//! if this host is the domU's home.

use crate::cli::lifecycle::StopArgs;
use crate::core::drbd::Role;
use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::lifecycle::events::{PlacementEvent, changes};
use crate::core::migration::by_hand::advice_to_unpause_or_destroy;
use crate::core::migration::describe_unfinished;
use crate::core::protocol::lifecycle::{DEFAULT_TIMEOUT, LifecycleRequest};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::ShutdownReason;
use crate::core::start::{Decision, StartCause};
use crate::core::storage::why_unmanaged;
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::{DomainNameKind, DomuView};
use crate::host::act::shutdown::{OnSignal, shut_down, wait_for_memory};
use crate::host::context::Context;
use crate::host::observe::inspect::host_state;
use crate::host::placement;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files;
use crate::host::store::history::HistoryRecorder;
use crate::lifecycle::{LockedDomu, inspect, marks, peer, refuse_if_busy, unfinished_migration};
use crate::migration;
use crate::msg;
use crate::start::inquiry::PeerQuery;
use crate::system::To;
use std::time::Duration;

pub(crate) fn run(context: Context<'_>, args: &StopArgs) -> CommandResult {
    let context = context.with_reason(args.reason.as_deref());
    let timeout = args.timeout.unwrap_or(DEFAULT_TIMEOUT);
    super::for_each_domu(context, &args.domus, args.verbosity, &|context, domu| {
        stop(context, domu, timeout)
    })
}

fn stop(context: Context<'_>, name: &DomuName, timeout: Duration) -> CommandResult {
    let (locked, fleet) =
        LockedDomu::lock_and_ask_hosts(context, name, "stop", StateEntry::is_unfinished)?;
    let domu = fleet.domu(name);
    if let Some(note) = domu.running_namesake_note() {
        return Err(Failure::with_subject(Exit::Refused, name, note));
    }
    check_may_stop(&domu)?;
    migration::fail_if_cancelled(context)?;

    // For a domU that runs nowhere, this host stands in as the runner.
    let runner = domu.current_host().unwrap_or(domu.here());
    let remote_runner = Some(runner.host).filter(|host| **host != fleet.here.host);
    let recording = HistoryRecorder::begin(context, Operation::Stop, name).with_source(runner.host);

    save_stop_mark(context, &domu, remote_runner)?;

    if domu.current_host().is_some() {
        context.warn(msg!("Shutting down {} on {} ...", name, runner.host));
    }
    let ended = match remote_runner {
        Some(host) => peer(context, &fleet, host)
            .request_lifecycle(name, &LifecycleRequest::Stop(timeout))
            .map_err(|error| error.message()),
        None => shut_down(context, &locked.here, timeout, OnSignal::GiveUp),
    };
    if let Err(why) = ended {
        let runner_now = match remote_runner {
            Some(host) => peer(context, &fleet, host).inspect(name, &[]).ok(),
            None => inspect(context, name).ok(),
        };
        let failure = runner_now
            .and_then(|now| failure_to_release_disks(&domu, &now, &why))
            .unwrap_or_else(|| failure_while_still_running(&domu, runner, why));
        return recording.end_with(Err(failure));
    }
    record_back_home(context, &domu);
    if !locked.here.domains.is_empty() {
        wait_for_memory(context, &locked.here);
    }
    // `domu` still shows the state from before this command.
    if domu.is_kept_off() && domu.current_host().is_none() {
        // Nothing has changed, so the history gets no record.
        context.out(msg!("{} is already stopped, and stays off.", name));
        return Ok(Exit::Done);
    }
    recording.end(Exit::Done);
    context.out(msg!(
        "{} is stopped, and stays off until: {}",
        name,
        OwnCommand::Start(name)
    ));
    // Only `xl create` can start a domU with such a disk. The operator runs that first, and
    // then `start`, to lift the stop mark.
    if let Some(why) = why_only_xl_starts(&locked.here).filter(|_| remote_runner.is_none()) {
        context.out(msg!(
            "Before that, run xl create on {}: {}",
            runner.host,
            why
        ));
    } else if domu.current_host().is_some() {
        // The gate would object to this command's own lock.
        drop(locked);
        if let Some(why) = obstacle_to_next_start(context, &domu) {
            let text = msg!(
                "Warning: {} could not be started again now: {}",
                name,
                why.what
            );
            context.print_with_advice(To::Warning, &text, &why.advice);
        }
    }
    Ok(Exit::Done)
}

/// Why `start` would be refused or fail on this host, now that the domU is down.
fn obstacle_to_next_start(context: Context<'_>, domu: &Domu<'_>) -> Option<Note> {
    let system = context.system;
    let config = domu.here().view?.config.found()?;
    if let Some(why) = &config.read_error {
        return Some(Message::plain(why).into());
    }
    let host_state = host_state(system, context.toolstack).ok()?;
    let planned = autostart_files::plan_start_of_found(system, &host_state, config).ok()?;
    let wanted = WantedStart::new(&planned, StartCause::Operator);
    let mut inquiry = PeerQuery::new(system, &host_state).with_answered_hosts(domu);
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    match inquiry.first_decision(wanted, &boot_state) {
        Decision::Wait(why) => Some(why),
        Decision::LeftAlone(why) if !why.is_healthy && !why.is_stopped_on_purpose => {
            Some(why.evidence)
        }
        Decision::MayStart(_) => host_state.boot_obstacle(system, &domu.name, config),
        _ => None,
    }
}

/// Saves the stop mark on all hosts, and warns of those that have missed it. Fails if a write that
/// is required has failed. `remote_runner` is the runner, unless that is this host.
fn save_stop_mark(
    context: Context<'_>,
    domu: &Domu<'_>,
    remote_runner: Option<&HostName>,
) -> Result<(), Failure> {
    let command = placement::stop_or_start_command(context, domu.here().host);
    let change = changes(domu, PlacementEvent::Stopping(&command));
    let unsaved = match placement::save(context.system, &change) {
        Ok(failed_optional_writes) => failed_optional_writes,
        // A peer stops a domU on request only if it has the mark.
        Err(failed_write) if Some(&failed_write.host) == remote_runner => {
            let stop_there = OwnCommand::Stop(&domu.name).as_fix().on(&failed_write.host);
            return Err(Failure::from(failed_write).with_advice(stop_there));
        }
        Err(failed_write) => return Err(failed_write.into()),
    };
    marks::warn_of_unnotified(context, domu, OwnCommand::Stop(&domu.name), &unsaved);
    Ok(())
}

fn why_only_xl_starts(here: &DomuView) -> Option<Message> {
    let disks = here.disks.iter().as_slice();
    match disks.iter().find(|it| it.is_local() && it.is_on_drbd()) {
        Some(on_one_host) => Some(on_one_host.why_unusable_elsewhere()),
        None => why_unmanaged(disks),
    }
}

/// Refuses unless this host may stop the domU, and the guest can hear the request.
pub(super) fn check_may_stop(domu: &Domu<'_>) -> Result<(), Failure> {
    check_may_end(domu)?;
    match domu.current_host() {
        Some(runner) => check_runner(domu, runner),
        None => Ok(()),
    }
}

/// Refuses unless it is known where the domU is, and nothing else is at work on it.
pub(super) fn check_may_end(domu: &Domu<'_>) -> Result<(), Failure> {
    let recover = Advice::recover(&domu.name);
    let with_domain = domu.hosts.iter().filter(|it| !it.domains.is_empty());
    if with_domain.count() > 1 {
        let why = msg!("it is on more than one host");
        return Err(refused(domu, why, recover));
    }
    for on_host in &domu.hosts {
        refuse_if_busy(on_host)?;
        if let Some(entry) = on_host.state_entry
            && entry.state.is_in_flight()
        {
            let us = domu.here().host;
            if on_host.host == us || entry.host == *us {
                return Err(unfinished_migration(domu, entry));
            }
            // This host knows nothing of a migration between two others.
            return Err(refused(
                domu,
                describe_unfinished(entry),
                recover.on(on_host.host),
            ));
        }
        // A domain under another name, such as `web--incoming`, is left from a migration.
        let mut domains = on_host.domains.iter();
        if let Some(left) = domains.find(|it| it.name_kind != DomainNameKind::Plain) {
            return Err(refused(domu, left.domain.describe(), recover));
        }
    }
    match (domu.current_host(), &domu.location) {
        // A host that has not answered, or was not asked, is Primary. The domU may run there too.
        (Some(_), _) if domu.has_primary_on_unseen_host() => Err(host_unreachable(domu)),
        (Some(_), _) => Ok(()),
        (None, Location::Stopped | Location::NotFound) => check_stopped(domu),
        (None, _) if domu.may_only_be_on_dead_hosts() => check_stopped(domu),
        // No host that has answered has the domU, but another one may.
        (None, _) => Err(host_unreachable(domu)),
    }
}

/// Refuses if the domU cannot be shut down on the host that runs it.
fn check_runner(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Result<(), Failure> {
    let (name, host) = (&domu.name, runner.host);
    // A guest that is paused, suspended or has crashed cannot react to a shutdown request. One that
    // is rebooting or ending does not execute either, but `shut_down` waits for that to pass.
    if let Some(view) = runner.view.filter(|view| !view.is_rebooting)
        && let Some(domain) = view.domain_named(DomainNameKind::Plain)
    {
        let state = &domain.domain.state;
        let is_ending = matches!(
            state.shutdown,
            Some(ShutdownReason::Poweroff | ShutdownReason::Reboot)
        );
        if !state.is_executing() && !is_ending && !state.dying {
            let advice = advice_to_unpause_or_destroy(view, domain);
            let mut failure = refused(domu, domain.domain.describe(), advice);
            if state.shutdown.is_none() {
                let commands = stop_after(runner, "unpause", name);
                let stop = Advice::If(msg!("it should be off"), commands).on(host);
                failure = failure.with_advice(stop.as_seen_from(domu.here().host));
            }
            return Err(failure);
        }
    }
    // A home may stop its domU on the peer that the domU is visiting. A peer that takes itself for the
    // home too would deny the request (`core/lifecycle/permission.rs`).
    if host == domu.here().host || (domu.here().is_home() && !runner.is_home()) {
        return Ok(());
    }
    let stop_there = OwnCommand::Stop(name).as_fix().on(host);
    Err(refused(domu, msg!("it is running on {}", host), stop_there))
}

/// For a domU that runs nowhere: refuses if its disks are in use, or if only its home may turn it
/// off. Once it is off, any host may repeat the `stop`, to tell the hosts that have missed it.
fn check_stopped(domu: &Domu<'_>) -> Result<(), Failure> {
    let name = &domu.name;
    if domu.is_used_elsewhere() {
        let why = msg!("its disks are in use on another host");
        return Err(refused(domu, why, OwnCommand::Where(name).as_see()));
    }
    match domu.hosts.iter().find(|on_host| on_host.is_home()) {
        Some(home) if !domu.here().is_home() && !domu.is_kept_off() => {
            let stop_there = OwnCommand::Stop(name).as_fix().on(home.host);
            Err(refused(domu, msg!("its home is {}", home.host), stop_there))
        }
        _ => Ok(()),
    }
}

/// The failure for a domU that may be running on a host that has not answered.
fn host_unreachable(domu: &Domu<'_>) -> Failure {
    let missing = domu.relevant_unanswered_hosts();
    let inspect = OwnCommand::Where(&domu.name).as_see();
    if missing.is_empty() {
        return refused(domu, msg!("it is not known where it is"), inspect);
    }
    let reasons = missing
        .iter()
        .map(|(host, why)| why.describe_with_host(host));
    let why = Message::join(reasons, "; ");
    let text = msg!(
        "{} may be running elsewhere: {}\nNo changes made.",
        domu.name,
        why
    );
    let fix = missing
        .iter()
        .find_map(|(_, no_answer)| no_answer.advice_unless_silent());
    Failure::new(Exit::Unreachable, text).with_advice(fix.unwrap_or(inspect))
}

fn refused(domu: &Domu<'_>, why: Message, advice: Advice) -> Failure {
    let text = msg!(
        "{} was not stopped (no changes made):\n  {}",
        domu.name,
        why
    );
    Failure::new(Exit::Refused, text).with_advice(advice.as_seen_from(domu.here().host))
}

/// Whether the view proves that its host has no domain of the domU, and is not creating one.
pub(super) fn has_ended(view: &DomuView) -> bool {
    view.domains.is_empty() && !view.is_rebooting && view.read_errors.is_empty()
}

/// The failure if the guest has ended, and has left a resource Primary on the host that ran it.
fn failure_to_release_disks(
    domu: &Domu<'_>,
    runner_now: &DomuView,
    why: &Message,
) -> Option<Failure> {
    if !has_ended(runner_now) {
        return None;
    }
    let mut replicas = runner_now.replicas.iter().map(|it| &it.replica);
    let resource = &replicas.find(|it| it.role == Role::Primary)?.resource;
    let text = msg!(
        "{} is stopped and stays off, but DRBD {} is still Primary on {}: {}",
        domu.name,
        resource,
        runner_now.host,
        why
    );
    let demote = format!("drbdadm secondary {resource}");
    let demote = Advice::If(msg!("nothing uses it"), demote).on(&runner_now.host);
    Some(failed(text).with_advice(demote.as_seen_from(domu.here().host)))
}

fn failure_while_still_running(domu: &Domu<'_>, runner: &DomuOnHost<'_>, why: Message) -> Failure {
    let name = &domu.name;
    let text = msg!(
        "{} may still be running on {}: {}\nOnce it has ended, it stays off.",
        name,
        runner.host,
        why
    );
    let destroy = stop_after(runner, "destroy", name);
    let destroy = Advice::If(msg!("it hangs"), destroy).on(runner.host);
    let start = OwnCommand::Start(name).as_fix_if(msg!("it should run"));
    failed(text)
        .with_advice(destroy.as_seen_from(domu.here().host))
        .with_advice(start)
}

/// A command of the runner's toolstack, followed by `stop`.
fn stop_after(runner: &DomuOnHost<'_>, verb: &str, name: &DomuName) -> String {
    let (toolstack, stop) = (runner.toolstack, OwnCommand::Stop(name));
    format!("{toolstack} {verb} {name}; {stop}")
}

/// Saves that a domU that was away is at home from now on. A write that fails is only reported,
/// because the next `start` makes up for it.
fn record_back_home(context: Context<'_>, before: &Domu<'_>) {
    if before.state_entry().is_none() {
        return;
    }
    if let Ok(here) = inspect(context, &before.name) {
        placement::record(
            context,
            &before.with_local_view(&here),
            PlacementEvent::Ended,
        );
    }
}
