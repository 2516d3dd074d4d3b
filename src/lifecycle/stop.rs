//! `xen-migrate stop DOMU`: shuts the domU down, and keeps it off until `xen-migrate start`.
//!
//! All hosts are told first, so that none starts the domU when its disks become free.

use crate::cli::lifecycle::StopArgs;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::{Domu, DomuOnHost, Location};
use crate::core::history::Operation;
use crate::core::lifecycle::request::{DEFAULT_TIMEOUT, LifecycleRequest};
use crate::core::message::Message;
use crate::core::migration::by_hand::go_on;
use crate::core::migration::unfinished;
use crate::core::names::DomuName;
use crate::core::placement::events::{PlacementEvent, changes};
use crate::core::snapshot::CopyName;
use crate::core::xen::ShutdownReason;
use crate::host::act::shutdown::{OnSignal, shut_down};
use crate::host::context::Context;
use crate::host::placement;
use crate::host::store::history::Recording;
use crate::lifecycle::marks::{self, MarkOf};
use crate::lifecycle::{LockedDomu, inspect, peer, refuse_if_busy};
use crate::migration::{self, session, verbosity};
use crate::{fleet, msg};
use std::time::Duration;

pub(crate) fn run(context: Context<'_>, args: &StopArgs) -> CommandResult {
    let context = Context {
        reason: args.reason.as_deref(),
        ..context
    };
    let timeout = args.timeout.unwrap_or(DEFAULT_TIMEOUT);
    verbosity::with(context, args.verbosity, &|context| {
        stop(context, &args.domu, timeout)
    })
}

fn stop(context: Context<'_>, name: &DomuName, timeout: Duration) -> CommandResult {
    let locked = LockedDomu::take_settled(context, name, "stop")?;
    let fleet = fleet::ask_for_snapshots(context, &locked.host_state, &locked.here)?;
    let domu = fleet.domu(name);
    check(&domu)?;
    migration::fail_if_cancelled(context)?;

    let runner = domu.runner().unwrap_or(domu.here());
    let remote_runner = Some(runner.host).filter(|host| **host != fleet.here.host);
    let recording = Recording::begin(context, Operation::Stop, name).source(runner.host);
    let order = placement::order(context, domu.here().host);
    let change = changes(&domu, PlacementEvent::Stopped(&order));
    let unsaved = match placement::save(context.system, &change) {
        Ok(unsaved) => unsaved,
        Err(refused) if Some(&refused.host) == remote_runner => {
            let there = OwnCommand::Stop(name).fix().on(runner.host);
            return Err(Failure::from(refused).advise(there));
        }
        Err(unsaved) => return Err(unsaved.into()),
    };
    marks::warn_of_unnotified(context, &domu, MarkOf::Stop, &unsaved);

    if domu.runner().is_some() {
        context.warn(msg!("Shutting down {} on {} ...", name, runner.host));
    }
    let ended = match remote_runner {
        Some(host) => peer(context, &fleet, host)
            .lifecycle(name, &LifecycleRequest::Stop(timeout))
            .map_err(|error| error.message()),
        None => shut_down(context, &locked.here, timeout, OnSignal::GiveUp),
    };
    if let Err(why) = ended {
        return recording.end_with(Err(may_still_run(&domu, runner, why)));
    }
    record_end(context, &domu);
    if domu.is_kept_off() && domu.runner().is_none() {
        context.out(msg!("{} is already stopped, and stays off.", name));
    } else {
        recording.end(Exit::Done);
        context.out(msg!(
            "{} is stopped, and stays off until: {}",
            name,
            OwnCommand::Start(name)
        ));
        let mut disks = locked.here.disks.iter();
        if remote_runner.is_none() && disks.any(|disk| disk.is_local() && disk.stack.is_some()) {
            context.out(msg!(
                "As long as its disk is usable on one host at a time, run xl create on {} before that.",
                runner.host
            ));
        }
    }
    Ok(Exit::Done)
}

/// Refuses unless it is known where the domU is, and this host may stop it.
fn check(domu: &Domu<'_>) -> Result<(), Failure> {
    let name = &domu.name;
    let with_domain = domu.hosts.iter().filter(|on| !on.copies.is_empty());
    if with_domain.count() > 1 {
        let why = msg!("it is on more than one host");
        return Err(refused(domu, why, Advice::recover(name)));
    }
    for on in &domu.hosts {
        refuse_if_busy(on)?;
        if let Some(entry) = on.state_entry.filter(|entry| entry.state.in_flight()) {
            let us = domu.here().host;
            if on.host == us || entry.host.same_host(us) {
                return Err(session::interrupted(entry));
            }
            // This host knows nothing of a migration between two others.
            let advice = Advice::recover(name).on(on.host);
            return Err(refused(domu, unfinished(entry), advice));
        }
        if let Some(copy) = on.copies.iter().find(|copy| copy.called != CopyName::Plain) {
            return Err(refused(domu, copy.domain.describe(), Advice::recover(name)));
        }
    }
    match (domu.runner(), &domu.location) {
        (Some(runner), _) if !domu.has_hidden_primary() => check_runner(domu, runner),
        (None, Location::Stopped | Location::NotFound) => check_stopped(domu),
        _ => Err(host_unreachable(domu)),
    }
}

/// Refuses if the domU cannot be shut down on the host that runs it.
fn check_runner(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Result<(), Failure> {
    let (name, host) = (&domu.name, runner.host);
    if let Some(snapshot) = runner.snapshot.filter(|snapshot| !snapshot.is_rebooting)
        && let Some(copy) = snapshot.copy(CopyName::Plain)
    {
        let state = &copy.domain.state;
        let is_ending = matches!(
            state.shutdown,
            Some(ShutdownReason::Poweroff | ShutdownReason::Reboot)
        );
        if !state.executes() && !is_ending && !state.dying {
            return Err(refused(domu, copy.domain.describe(), go_on(snapshot, copy)));
        }
    }
    if host == domu.here().host {
        Ok(())
    } else if !runner.release.has(Ability::Lifecycle) {
        let why = msg!("it is running on {}, which has an older xen-migrate", host);
        let shut_down = Advice::Fix(format!("{} shutdown -w {name}", runner.toolstack));
        let again = Advice::Then(OwnCommand::Stop(name).to_string());
        Err(refused(domu, why, shut_down.on(host)).advise(again))
    } else if domu.here().is_home() && !runner.is_home() {
        Ok(())
    } else {
        let there = OwnCommand::Stop(name).fix().on(host);
        Err(refused(domu, msg!("it is running on {}", host), there))
    }
}

/// For a domU that runs nowhere: refuses if its disks are in use, or if only its home may turn it
/// off.
fn check_stopped(domu: &Domu<'_>) -> Result<(), Failure> {
    let name = &domu.name;
    if domu.is_used_elsewhere() {
        let why = msg!("its disks are in use on another host");
        return Err(refused(domu, why, OwnCommand::Where(name).see()));
    }
    match domu.hosts.iter().find(|on| on.is_home()) {
        Some(home) if !domu.here().is_home() && !domu.is_kept_off() => {
            let there = OwnCommand::Stop(name).fix().on(home.host);
            Err(refused(domu, msg!("its home is {}", home.host), there))
        }
        _ => Ok(()),
    }
}

/// The failure for a domU that may be running on a host that has not answered.
fn host_unreachable(domu: &Domu<'_>) -> Failure {
    let missing = domu.missing_hosts();
    let inspect = OwnCommand::Where(&domu.name).see();
    if missing.is_empty() {
        return refused(domu, msg!("it is not known where it is"), inspect);
    }
    let why = Message::join(missing.iter().map(|(host, why)| why.about(host)), "; ");
    let text = msg!(
        "{} may be running elsewhere: {}\nNo changes made.",
        domu.name,
        why
    );
    let fix = missing.iter().find_map(|(_, no_answer)| no_answer.fix());
    Failure::new(Exit::Unreachable, text).advise(fix.unwrap_or(inspect))
}

fn refused(domu: &Domu<'_>, why: Message, advice: Advice) -> Failure {
    let text = msg!(
        "{} was not stopped (no changes made):\n  {}",
        domu.name,
        why
    );
    Failure::new(Exit::Refused, text).advise(advice.as_seen_from(domu.here().host))
}

fn may_still_run(domu: &Domu<'_>, runner: &DomuOnHost<'_>, why: Message) -> Failure {
    let name = &domu.name;
    let text = msg!(
        "{} may still be running on {}: {}\nOnce it has ended, it stays off.",
        name,
        runner.host,
        why
    );
    let destroy = format!(
        "{} destroy {name}; {}",
        runner.toolstack,
        OwnCommand::Stop(name)
    );
    let destroy = Advice::If(msg!("it hangs"), destroy).on(runner.host);
    failed(text)
        .advise(destroy.as_seen_from(domu.here().host))
        .advise(OwnCommand::Start(name).when(msg!("it should run")))
}

/// Saves that a domU that was away is at home from now on. A write that fails is only reported,
/// because the next `start` makes up for it.
fn record_end(context: Context<'_>, before: &Domu<'_>) {
    if before.state_entry().is_none() {
        return;
    }
    let Ok(here) = inspect(context, &before.name) else {
        return;
    };
    let change = changes(&before.with_here(&here), PlacementEvent::Ended);
    match placement::save(context.system, &change) {
        Ok(on_peers) => {
            for unsaved in on_peers {
                context.step(unsaved.error.message());
            }
        }
        Err(unsaved) => context.warn(msg!("Warning: {}", unsaved.error.message())),
    }
}
