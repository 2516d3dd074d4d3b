//! `xen-migrate start DOMU`: starts the domU here with the checks of a start at boot, and takes back
//! a `stop`.

use crate::cli::lifecycle::StartArgs;
use crate::core::action::Action;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::names::DomuName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartCause;
use crate::host::context::Context;
use crate::host::store::{config_copies, domu_notes, status_file};
use crate::lifecycle::other_hosts::{OtherHosts, hosts_of};
use crate::lifecycle::{LockedDomu, new_mark, newest_mark};
use crate::migration::verbosity;
use crate::msg;
use crate::peer::RemoteHost;
use crate::start::single;

pub(crate) fn run(context: Context<'_>, args: &StartArgs) -> CommandResult {
    let context = Context {
        reason: args.reason.as_deref(),
        ..context
    };
    verbosity::with(context, args.verbosity, &|context| {
        start(context, &args.domu)
    })
}

fn start(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let locked = LockedDomu::take_settled(context, domu, "start")?;
    let here = locked.here.clone();
    let mut others = OtherHosts::look(context, &here, hosts_of(&here));
    let runner = others.snapshots().find(|there| there.running().is_some());
    if let Some(there) = runner.filter(|_| here.copies.is_empty()) {
        context.out(msg!("{} is already running on {}.", domu, there.host));
    } else {
        if others.with_domain().is_none() {
            end_visit(context, &here, &others)?;
        }
        // The start takes the lock itself, and decides again under it.
        drop(locked);
        single::start(context, domu, StartCause::Operator, false)?;
    }

    // The mark is changed last: a start that was refused leaves the domU off.
    if here.is_at_home() {
        for (host, there) in &mut others.seen {
            if let Err(error) = config_copies::send_to(context.system, &here, there, host) {
                context.warn(msg!("Warning: {}", error.message()));
            }
        }
    }
    let is_damaged = domu_notes::read(context.system, domu).is_err();
    let known = newest_mark(&here, &others);
    // A host that could not be asked may know of a later `stop`.
    let is_certain = others.unseen.is_empty() && !is_damaged;
    let mark = match known {
        Some(mark) if !mark.off && is_certain => mark.clone(),
        None if is_certain => return Ok(Exit::Done),
        _ => new_mark(context, &here, &others, false),
    };
    domu_notes::save_mark(context.system, domu, &mark).map_err(failed)?;
    for host in others.tell(context, &here, &mark) {
        if known.is_some() {
            host.report(context, domu, &mark);
        }
    }
    Ok(Exit::Done)
}

/// A domU that has ended while it was away is taken out of the state files, if DRBD proves that it
/// runs nowhere. The start would otherwise leave it to its last host.
fn end_visit(context: Context<'_>, here: &DomuSnapshot, others: &OtherHosts) -> CommandResult<()> {
    let is_idle = |there: &DomuSnapshot| there.holder().is_none() && !there.in_flight();
    if !here.is_at_home() || !here.is_stopped_everywhere() || !others.snapshots().all(is_idle) {
        return Ok(());
    }
    for (host, there) in &others.seen {
        if there.row.is_some() && !there.is_at_home() {
            let peer = RemoteHost::new(context.system, &here.host, host);
            if let Err(error) = peer.act(&here.domu, &[Action::CancelIncoming]) {
                context.warn(msg!("Warning: {}", error.message()));
            }
        }
    }
    if here.went_on_to().is_some() {
        status_file::update(context.system, |file| file.forget(&here.domu))?;
    }
    Ok(())
}
