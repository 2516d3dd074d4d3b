//! `xen-migrate where DOMU`: asks all hosts, and says in one sentence on which of them the domU is.

use super::missing_hosts::MissingHosts;
use crate::cli::status::WhereArgs;
use crate::core::exit::{CommandResult, Exit};
use crate::core::fleet::{Domu, Fleet, Location};
use crate::core::message::Message;
use crate::core::names::{DomuName, join};
use crate::fleet::{ask_all, domu_not_found, other_host_of_domu};
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::msg;
use crate::system::To;

pub(crate) fn run(context: Context<'_>, args: &WhereArgs) -> CommandResult {
    let named = std::slice::from_ref(&args.domu);
    let fleet = ask_all(context, named)?;
    let domus = fleet.domus_including(named);
    let missing = MissingHosts::new(context.system, &fleet, &domus);
    let domu = domus.iter().find(|domu| domu.name == args.domu);
    if args.json {
        super::json::print_fleet(context, &fleet, &domus, &missing, Vec::new())?;
    } else {
        let answer = match domu {
            Some(domu) => location_sentence(domu),
            None => not_found_message(context, &args.domu, &fleet)?,
        };
        context.console.print_message(To::Out, &answer);
        if domu.is_none() {
            super::fleet::print_hosts_not_included(context, &fleet);
        }
        super::fleet::problems(&fleet, &domus, &missing).print(context);
    }
    Ok(exit_code(domu, &fleet))
}

/// The exit code tells a script whether the domU was found on one host. `domu` is `None` if no host
/// that has answered knows the name.
fn exit_code(domu: Option<&Domu<'_>>, fleet: &Fleet) -> Exit {
    match domu.map(|domu| &domu.location) {
        _ if domu.is_some_and(Domu::is_rebooting) => Exit::Done,
        Some(Location::On(..) | Location::OnlyLeftoverDomain(_)) => Exit::Done,
        Some(Location::RunningTwice(_)) => Exit::Undecided,
        Some(Location::PrimaryOn(_) | Location::ByStateFile(_) | Location::Unknown(_)) => {
            Exit::Unreachable
        }
        Some(Location::Stopped | Location::NotFound) => Exit::Failed,
        None if fleet.have_all_answered() => Exit::Usage,
        None => Exit::Unreachable,
    }
}

/// The message for a domU that no host that answers knows. While others are silent, its name may
/// still be right.
fn not_found_message(
    context: Context<'_>,
    domu: &DomuName,
    fleet: &Fleet,
) -> CommandResult<Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    if fleet.have_all_answered() || other_host_of_domu(context.system, &host_state, domu).is_some()
    {
        return Ok(domu_not_found(context, &host_state, domu).text());
    }
    let silent_hosts = join(fleet.unanswered_hosts().map(|(host, _)| host), ", ");
    Ok(msg!(
        "domU '{}' not found. It may be on {}.",
        domu,
        silent_hosts
    ))
}

/// The answer: `web: running on dom0-beta (home: dom0-alpha)`.
fn location_sentence(domu: &Domu<'_>) -> Message {
    let (name, state) = (&domu.name, domu.state().cell().text);
    let hosts = join(domu.host_column(), ",");
    let mut text = match domu.location {
        _ if hosts.is_empty() => msg!("{}: {}", name, state),
        Location::On(..) | Location::RunningTwice(_) => msg!("{}: {} on {}", name, state, hosts),
        _ if domu.is_rebooting() => msg!("{}: {} on {}", name, state, hosts),
        _ if domu.is_shown_by_drbd() => msg!("{}: running on {}, as DRBD shows", name, hosts),
        _ => msg!("{}: probably on {}, which is unreachable", name, hosts),
    };
    if let Some(home) = domu.home()
        && domu.location.host() != Some(home)
    {
        text += msg!(" (home: {})", home);
    }
    text
}
