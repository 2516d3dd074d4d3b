//! `xen-migrate start DOMU`: starts the domU here with the checks of a start at boot, and takes back
//! a `stop`.

use crate::cli::lifecycle::StartArgs;
use crate::core::action::Action;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::fleet::{Domu, DomuOnHost, Fleet, Location};
use crate::core::names::DomuName;
use crate::core::start::StartCause;
use crate::core::status_file::MigrationState;
use crate::host::context::Context;
use crate::host::store::{domu_notes, status_file};
use crate::lifecycle::{LockedDomu, marks, peer};
use crate::migration::verbosity;
use crate::standby;
use crate::start::peers::Peers;
use crate::start::single;
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &StartArgs) -> CommandResult {
    let context = Context {
        reason: args.reason.as_deref(),
        ..context
    };
    verbosity::with(context, args.verbosity, &|context| {
        start(context, &args.domu)
    })
}

fn start(context: Context<'_>, name: &DomuName) -> CommandResult {
    let locked = LockedDomu::take_settled(context, name, "start")?;
    let fleet = fleet::ask_closely(context, &locked.host_state, &locked.here)?;
    let domu = fleet.domu(name);
    let runner = domu
        .runner()
        .filter(|on| on.running().is_some() || on.is_rebooting());
    if let Some(on) = runner.filter(|on| on.is_rebooting() || domu.here().copies.is_empty()) {
        context.out(msg!("{} is already running on {}.", name, on.host));
    } else {
        end_visit(context, &fleet, &domu)?;
        // The start takes the lock itself, and decides again under it.
        drop(locked);
        let answering = domu.hosts[1..].iter().map(|on| on.host.clone());
        let peers = Peers::after_answers_of(answering.collect());
        single::start_with(context, name, StartCause::Operator, false, peers)?;
    }

    // The mark is changed last: a start that was refused leaves the domU off.
    send_config(context, &fleet, &domu);
    // A host that could not be asked, or cannot read its mark, may know of a later `stop`.
    let is_certain =
        domu.missing_hosts().is_empty() && domu.hosts.iter().all(|on| on.damaged_mark.is_none());
    let mark = match domu.mark() {
        Some(mark) if !mark.off && is_certain => mark.clone(),
        None if is_certain => return Ok(Exit::Done),
        _ => marks::new(context, &domu, false),
    };
    domu_notes::save_mark(context.system, name, &mark).map_err(failed)?;
    let warnings = marks::tell_all(context, &fleet, &domu, &mark);
    if domu.mark().is_some() {
        marks::warn(context, &warnings);
    }
    Ok(Exit::Done)
}

/// From its home to the hosts that need a copy, and take no list.
fn send_config(context: Context<'_>, fleet: &Fleet, domu: &Domu<'_>) {
    let Some(here) = domu.here().snapshot.filter(|here| here.is_at_home()) else {
        return;
    };
    for there in domu.hosts[1..].iter().filter_map(|on| on.snapshot) {
        let address = fleet.address_of(&there.host);
        if !there.contact().has(Ability::Lists)
            && domu
                .here()
                .disks
                .iter()
                .all(|disk| disk.may_be_on(&there.host))
            && let Err(error) =
                standby::configs::send_to(context.system, here, &mut there.clone(), address)
        {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
}

/// A domU that has ended while it was away is taken out of the state files. The start would otherwise
/// leave it to its last host.
fn end_visit(context: Context<'_>, fleet: &Fleet, domu: &Domu<'_>) -> CommandResult<()> {
    let here = domu.here();
    let is_stopped = domu.location == Location::Stopped && here.shows_no_trace();
    // While its home is dead, the host that has sent it stands in for that.
    let mut rows = domu.hosts[1..].iter().filter_map(|on| on.row);
    let was_forwarded = domu.is_taken_over()
        && here.row_is(MigrationState::Passed)
        && rows.all(|row| row.visits_from(here.host));
    if !(here.is_home() || was_forwarded)
        || !(is_stopped || domu.has_ended_on_last_host())
        || domu.is_busy()
        || domu.hosts.iter().any(DomuOnHost::in_flight)
    {
        return Ok(());
    }
    for on in &domu.hosts[1..] {
        if on.row.is_some()
            && !on.is_home()
            && let Err(error) =
                peer(context, fleet, on.host).act(&domu.name, &[Action::CancelIncoming])
        {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
    if here.sent_to().is_some() {
        status_file::update(context.system, |file| file.forget(&domu.name))?;
    }
    Ok(())
}
