//! `xen-migrate stop DOMU`: shuts the domU down, and keeps it off until `xen-migrate start`.
//!
//! All hosts are told first, so that none starts the domU when its disks become free.

use crate::cli::lifecycle::StopArgs;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::history::Operation;
use crate::core::lifecycle::notes::StopMark;
use crate::core::lifecycle::request::{DEFAULT_TIMEOUT, LifecycleRequest};
use crate::core::message::Message;
use crate::core::migration::by_hand::go_on;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::{CopyName, DomuSnapshot};
use crate::core::xen::ShutdownReason;
use crate::host::context::Context;
use crate::host::store::domu_notes;
use crate::host::store::history::Recording;
use crate::lifecycle::other_hosts::{OtherHosts, hosts_of};
use crate::lifecycle::shutdown::{OnSignal, shut_down};
use crate::lifecycle::{LockedDomu, look, new_mark, newest_mark};
use crate::migration::{self, session, verbosity};
use crate::msg;
use crate::peer::RemoteHost;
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

fn stop(context: Context<'_>, domu: &DomuName, timeout: Duration) -> CommandResult {
    let locked = LockedDomu::take_settled(context, domu, "stop")?;
    let here = &locked.here;
    let others = OtherHosts::look(context, here, hosts_of(here));
    let remote = others.with_domain();
    let earlier = newest_mark(here, &others).filter(|mark| mark.off);
    check(here, &others, earlier.is_some())?;
    migration::not_cancelled(context)?;

    let runner = remote.map_or(here, |(_, there)| there);
    let is_repeated = earlier.is_some() && runner.copies.is_empty();
    let recording = Recording::begin(context, Operation::Stop, domu).source(&runner.host);
    let mark = match earlier {
        Some(mark) if context.reason.is_none() => mark.clone(),
        _ => new_mark(context, here, &others, true),
    };
    if let Some((host, _)) = remote {
        // If the host that has the domU refuses, nothing has been changed yet.
        let peer = RemoteHost::new(context.system, &here.host, host);
        let told = peer.lifecycle(domu, &LifecycleRequest::Mark(mark.clone()));
        told.map_err(|error| Failure::from(error).advise(stop_on(host, domu)))?;
    }
    domu_notes::save_mark(context.system, domu, &mark).map_err(failed)?;
    for host in others.tell(context, here, &mark) {
        host.report(context, domu, &mark);
    }

    if !runner.copies.is_empty() {
        context.warn(msg!("Shutting down {} on {} ...", domu, runner.host));
    }
    let ended = match remote {
        Some((host, _)) => RemoteHost::new(context.system, &here.host, host)
            .lifecycle(domu, &LifecycleRequest::Stop(timeout))
            .map_err(|error| error.message()),
        None => shut_down(context, here, timeout, OnSignal::GiveUp),
    };
    if let Err(why) = ended {
        return recording.end_with(Err(not_stopped(here, runner, why)));
    }
    end_visits(context, here, &others, &mark);
    if is_repeated {
        context.out(msg!("{} is already stopped, and stays off.", domu));
    } else {
        recording.end(Exit::Done);
        context.out(msg!(
            "{} is stopped, and stays off until: xen-migrate start {}",
            domu,
            domu
        ));
    }
    Ok(Exit::Done)
}

/// Refuses unless it is known where the domU is, and this host may stop it.
fn check(here: &DomuSnapshot, others: &OtherHosts, is_marked: bool) -> Result<(), Failure> {
    let domu = &here.domu;
    let refused = |why: Message, advice: Advice| {
        let text = msg!("{} was not stopped (no changes made):\n  {}", domu, why);
        Err(Failure::new(Exit::Refused, text).advise(advice.read_on(&here.host)))
    };
    let everywhere = || others.snapshots().chain([here]);
    let mut with_domain = everywhere().filter(|host| !host.copies.is_empty());
    let runner = with_domain.next();
    if with_domain.next().is_some() {
        return refused(msg!("it is on more than one host"), Advice::recover(domu));
    }
    for there in others.snapshots() {
        if let Some(holder) = there.holder() {
            return Err(session::locked(domu, holder));
        }
        if let Some(row) = there.row.as_ref().filter(|row| row.state.in_flight()) {
            return Err(session::interrupted(row));
        }
    }

    let Some(runner) = runner else {
        let is_used = here.replicas.iter().any(|r| r.replica.peer_is_primary());
        if is_used || here.went_on_to().is_some() && !here.is_stopped_everywhere() {
            if let Some((_, why)) = others.unseen.first() {
                let text = msg!(
                    "{} may be running elsewhere: {}\nNo changes made.",
                    domu,
                    why
                );
                return Err(Failure::new(Exit::Unreachable, text));
            }
            if is_used {
                let find = Advice::See(format!("xen-migrate where {domu}"));
                return refused(msg!("its disks are in use on another host"), find);
            }
        }
        return match others.snapshots().find(|there| there.is_at_home()) {
            Some(home) if !here.is_at_home() && !is_marked => {
                refused(msg!("its home is {}", home.host), stop_on(&home.host, domu))
            }
            _ => Ok(()),
        };
    };
    for copy in &runner.copies {
        let state = &copy.domain.state;
        if copy.called != CopyName::Plain {
            return refused(runner.copies_in_words(), Advice::recover(domu));
        }
        let is_ending = matches!(
            state.shutdown,
            Some(ShutdownReason::Poweroff | ShutdownReason::Reboot)
        );
        if !state.executes() && !is_ending && !state.dying {
            return refused(copy.domain.in_words(), go_on(runner, copy));
        }
    }
    let host = &runner.host;
    if *host == here.host {
        Ok(())
    } else if runner.is_older_version() {
        let why = msg!("it is running on {}, which has an older xen-migrate", host);
        let shut_down = format!("{} shutdown -w {domu}", runner.toolstack);
        let again = Advice::Then(format!("xen-migrate stop {domu}"));
        refused(why, Advice::Fix(shut_down).on(host)).map_err(|failure| failure.advise(again))
    } else if here.is_at_home() && !runner.is_at_home() {
        Ok(())
    } else {
        refused(msg!("it is running on {}", host), stop_on(host, domu))
    }
}

fn stop_on(host: &HostName, domu: &DomuName) -> Advice {
    Advice::Fix(format!("xen-migrate stop {domu}")).on(host)
}

fn not_stopped(here: &DomuSnapshot, runner: &DomuSnapshot, why: Message) -> Failure {
    let domu = &runner.domu;
    let text = msg!(
        "{} may still be running on {}: {}\nOnce it has ended, it stays off.",
        domu,
        runner.host,
        why
    );
    let destroy = format!(
        "{} destroy {domu}; xen-migrate stop {domu}",
        runner.toolstack
    );
    let destroy = Advice::If(msg!("it hangs"), destroy).on(&runner.host);
    let start = format!("xen-migrate start {domu}");
    failed(text)
        .advise(destroy.read_on(&here.host))
        .advise(Advice::If(msg!("it should run"), start))
}

/// A domU that was away is at home from now on. A host ends its visit when it gets the mark again
/// and sees that the domU runs nowhere. What fails here is made up for by `start`.
fn end_visits(context: Context<'_>, here: &DomuSnapshot, others: &OtherHosts, mark: &StopMark) {
    if here.row.is_some()
        && let Ok(now) = look(context, &here.domu)
        && let Err(why) = domu_notes::end_visit(context.system, &now)
    {
        context.warn(msg!("Warning: {}", why));
    }
    for (host, there) in &others.seen {
        if there.row.is_some() && !there.is_older_version() {
            let peer = RemoteHost::new(context.system, &here.host, host);
            if let Err(error) = peer.lifecycle(&here.domu, &LifecycleRequest::Mark(mark.clone())) {
                context.step(error.message());
            }
        }
    }
}
