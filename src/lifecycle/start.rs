//! `xen-migrate start DOMU`: starts the domU here with the checks of a start at boot, and takes
//! back a `stop`.
//!
//! The start itself is in [`single`]. This file has what the command does around it: it asks the
//! other hosts whether the domU runs there, and records on the domU's hosts that it should run.

use crate::cli::lifecycle::StartArgs;
use crate::core::fleet::diagnosis::Trait;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::lifecycle::events::{PlacementEvent, changes};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName};
use crate::core::storage::why_unmanaged;
use crate::core::stored::state_file::StateEntry;
use crate::fleet::LocalStatus;
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::store::domu_lists;
use crate::host::{old_copies, placement};
use crate::lifecycle::{LockedDomu, config, marks};
use crate::start::single;
use crate::system::To;
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &StartArgs) -> CommandResult {
    let context = context.with_reason(args.reason.as_deref());
    super::for_each_domu(context, &args.domus, args.verbosity, &start)
}

/// Makes sure that the domU runs, and records that it should. It is no error if it runs already,
/// here or on another host.
fn start(context: Context<'_>, name: &DomuName) -> CommandResult {
    let (locked, fleet) = lock_with_current_config(context, name)?;
    // This is not read again, so all steps below see the domU as it was before the start.
    let domu = fleet.domu(name);
    // A domU that was created by hand has its processes in the operator's login session, and they
    // could be killed with it.
    if let Some(domain) = domu.here().running_domain() {
        login_scope::move_domu_out_of_login_session(context.system, name, domain);
    }
    if let Some(host) = rebooting_or_running_elsewhere(&domu) {
        context.out(msg!("{} is already running on {}.", name, host));
        let old_copies = old_copies::in_inventory(context.system, &fleet.here);
        let has_moved = old_copies
            .iter()
            .any(|it| domu.here().disk(&it.resource).is_some());
        if domu.runs_on_other_disks() && !has_moved {
            context.warn(msg!(
                "Warning: its config here has other disks. If that is another domU, it was not started, and needs a name of its own."
            ));
        }
    } else {
        let refusal = domu
            .running_namesake_note()
            .or_else(|| config::mac_in_use(context, &locked));
        if let Some(note) = refusal {
            return Err(single::not_started(name, Exit::Refused, note));
        }
        if lacks_an_edit(&domu) {
            config::check_is_current(context, &domu)
                .map_err(|why| single::not_started(name, Exit::Refused, why))?;
        }
        config::warn_of_ignored_files(context, &locked);
        remove_entries_of_ended_visit(context, &domu)?;
        // The start takes the lock itself, and decides again under it.
        drop(locked);
        single::start_for_operator(context, &domu)
            .map_err(|failure| with_next_step(context, name, failure))?;
        placement::record(context, &domu, PlacementEvent::CreatedHere);
        warn_if_not_at_home(context, &domu);
        // It may be the same system, and this host's config be out of date.
        for namesake in &domu.namesakes {
            context.warn(msg!("Warning: {}", namesake.describe()));
        }
    }
    // This comes last, so that a start that was refused leaves the domU off.
    record_that_it_should_run(context, &domu)?;
    Ok(Exit::Done)
}

/// Whether the domU would be started from a copy that is not the home's config.
fn lacks_an_edit(domu: &Domu<'_>) -> bool {
    domu.current_host().is_none() && config::is_stale_copy(domu)
}

/// Locks the domU and asks its hosts, after its home has sent an edit that the copy here lacks.
fn lock_with_current_config(
    context: Context<'_>,
    name: &DomuName,
) -> CommandResult<(LockedDomu, Fleet)> {
    // If only the cleanup is left of a domU that belongs here, the gate decides as at a boot, because
    // that cleanup may need a link that is down.
    let needs_recover = |entry: &StateEntry| entry.is_unfinished() && !entry.has_domu_here();
    let lock_and_ask = || LockedDomu::lock_and_ask_hosts(context, name, "start", needs_recover);
    let (locked, fleet) = lock_and_ask()?;
    if !lacks_an_edit(&fleet.domu(name)) {
        return Ok((locked, fleet));
    }
    drop(locked);
    let overview = fleet::locate(context, name)?;
    config::ask_home_to_send(context, &overview, &overview.domu(name));
    lock_and_ask()
}

/// The host of a domU for which no start is tried: it is rebooting, on any host, or it runs on
/// another one.
fn rebooting_or_running_elsewhere<'d>(domu: &'d Domu<'_>) -> Option<&'d HostName> {
    let current = domu.current_host()?;
    if current.is_rebooting() {
        return Some(current.host);
    }
    // A domain on this host is left to the start, which creates no second one. It succeeds if
    // that domain runs as it should, and otherwise says what is wrong with it.
    if !domu.here().domains.is_empty() {
        return None;
    }
    current.running_domain().map(|_| current.host)
}

/// Takes a domU that has ended while it was away out of the state files. As long as the entry here
/// says that another host has the domU, the gate would not let it start here.
fn remove_entries_of_ended_visit(context: Context<'_>, domu: &Domu<'_>) -> CommandResult<()> {
    let change = changes(domu, PlacementEvent::Starting);
    for failed_write in placement::save(context.system, &change)? {
        context.warn(msg!("Warning: {}", failed_write.error.message()));
    }
    Ok(())
}

/// Takes back a `stop`, by saving a newer stop mark on the domU's hosts. Warns of those that have
/// not got it.
pub(super) fn record_that_it_should_run(
    context: Context<'_>,
    domu: &Domu<'_>,
) -> CommandResult<()> {
    // Who has typed this `start`, when and why.
    let command = placement::stop_or_start_command(context, domu.here().host);
    let change = changes(domu, PlacementEvent::Started(&command));
    let failed_writes = placement::save(context.system, &change)?;
    // A host that misses this start keeps the domU off only if it has the mark of a `stop`. So the
    // warning is given only for a domU that is known to have had a mark.
    if domu.stop_mark().is_some() {
        marks::warn_of_unnotified(context, domu, OwnCommand::Start(&domu.name), &failed_writes);
    }
    Ok(())
}

/// Completes the failure of a start with what `status` knows, so that it names the next step.
fn with_next_step(context: Context<'_>, name: &DomuName, failure: Failure) -> Failure {
    let Ok(status) = LocalStatus::inspect(context, std::slice::from_ref(name)) else {
        return failure;
    };
    let domu = status.fleet.domu(name);
    let (here, problems) = (domu.here(), domu.problems_in_order());
    // The gate only sees that the resource is Primary, and advises to demote it in vain.
    if failure.exit == Exit::Refused
        && let Some(found) = problems.iter().find(|it| it.problem.has(Trait::DiskHeld))
    {
        return single::not_started(name, Exit::Refused, found.note(here.host));
    }
    if !failure.finding.note.advice.is_empty() {
        return failure;
    }
    if let Some(why) = here
        .start_refusal()
        .filter(|_| failure.exit == Exit::Failed)
    {
        return failure.with_cause(why);
    }
    let disks = here.view.map(|it| it.disks.iter().as_slice());
    // A bare `xl create` on a shared resource would go past the lock across the hosts.
    let is_unmanaged = disks.is_some_and(|disks| {
        why_unmanaged(disks).is_some() && disks.iter().all(|it| it.stack.is_none())
    });
    let mut advice = Vec::new();
    if failure.exit == Exit::Usage {
        advice.push(Advice::Do(msg!("Correct it on {}.", here.host)));
    } else if !here.domains.is_empty() {
        advice.extend(problems.iter().flat_map(|it| it.note(here.host).advice));
    } else if let Some(path) = here.config_path.filter(|_| is_unmanaged) {
        let create = format!("{} create {path}", here.toolstack);
        advice.push(Advice::If(msg!("no other host runs it"), create));
    }
    if advice.is_empty() {
        advice.push(OwnCommand::StatusOfFleet.as_see());
    }
    advice.into_iter().fold(failure, Failure::with_advice)
}

/// Warns if the domU was started here although its home is another host. `domu` is from before
/// the start.
fn warn_if_not_at_home(context: Context<'_>, domu: &Domu<'_>) {
    let (name, here) = (&domu.name, domu.here());
    let Some(home) = domu.home().filter(|home| *home != here.host) else {
        return;
    };
    let is_in_state_file = here.state_entry.is_some();
    let was_here_already = !here.domains.is_empty();
    let is_taken_over = placement::has_takeover(context.system, name);
    // While the home is lost, this is where the domU belongs.
    let stands_in_for_home = is_taken_over && domu.on(home).is_none();
    if is_in_state_file || was_here_already || stands_in_for_home {
        return;
    }
    let mut text = msg!("Warning: the home of {} is {}.", name, home);
    // At boot, a host starts the domUs of its config folder, those that it has taken over, and
    // those that start at boot by the lists of their homes.
    let lists = domu_lists::all_received(context.system);
    let mut listed = lists.values().filter_map(|list| list.current_record(name));
    let starts_at_home = listed.any(|listed| listed.is_from_home() && listed.starts_at_boot);
    if !here.has_config_for_boot && !is_taken_over && !starts_at_home {
        text = msg!("{} {}", text, msg!("It does not start at boot here."));
    }
    let reverse = match domu.on(home) {
        Some(there) => there.advice_to_bring_here(Advice::bring_home(name)),
        None => Advice::bring_home(name).on(home),
    };
    context.print_with_advice(To::Warning, &text, &[reverse]);
}
