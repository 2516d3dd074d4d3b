//! `xen-migrate where DOMU`: asks all hosts, and says in one sentence on which of them the domU is.

use super::missing_hosts::MissingHosts;
use crate::cli::status::WhereArgs;
use crate::core::fleet::model::{Domu, Fleet, Location};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, join};
use crate::fleet::{ask_all, domu_not_found, other_host_of_domu};
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::msg;
use crate::system::To;

pub(crate) fn run(context: Context<'_>, args: &WhereArgs) -> CommandResult {
    let named = std::slice::from_ref(&args.domu);
    let fleet = ask_all(context, named)?;
    let domus = fleet.domus_including(named);
    let missing = MissingHosts::new(context.system, &fleet, &domus);
    let domu = domus.iter().find(|domu| domu.name == args.domu);
    if args.json {
        super::json::print_fleet(context, &fleet, &domus, &missing, Vec::new(), None)?;
    } else {
        let answer = match domu {
            Some(domu) => location_sentence(domu),
            None => not_found_message(context, &args.domu, &fleet)?,
        };
        context.console.print_message(To::Out, &answer);
        if domu.is_none() {
            super::fleet::print_hosts_not_included(context, &fleet);
        }
        super::fleet::problems(&fleet, &domus, &missing, None).print(context);
    }
    Ok(exit_code(domu, &fleet))
}

/// The exit code tells a script whether the domU was found on one host. `domu` is `None` if no host
/// that has answered knows the name.
fn exit_code(domu: Option<&Domu<'_>>, fleet: &Fleet) -> Exit {
    let Some(domu) = domu else {
        return if fleet.have_all_answered() {
            Exit::Usage
        } else {
            Exit::Unreachable
        };
    };
    if domu.is_rebooting() {
        return Exit::Done;
    }
    match domu.location {
        Location::On(..) | Location::OnlyLeftoverDomain(_) => Exit::Done,
        Location::RunningTwice(_) => Exit::Undecided,
        Location::PrimaryOn(_) | Location::ByStateFile(_) | Location::Unknown(_) => {
            Exit::Unreachable
        }
        Location::Stopped | Location::NotFound => Exit::Failed,
    }
}

/// The message for a domU that none of the hosts that have answered knows. If another host has not
/// answered, the name may still be right.
fn not_found_message(
    context: Context<'_>,
    domu: &DomuName,
    fleet: &Fleet,
) -> CommandResult<Message> {
    let host_state = inspect_host(context)?;
    // The usual message fits if no answer is missing. It also fits if this host can tell by itself
    // which host has the domU, because it then names that host.
    if fleet.have_all_answered() || other_host_of_domu(context.system, &host_state, domu).is_some()
    {
        return Ok(domu_not_found(context, &host_state, domu).text());
    }
    Ok(super::fleet::may_be_on_unanswered_host(fleet, domu))
}

/// The answer: `web: running on dom0-beta (home: dom0-alpha)`.
fn location_sentence(domu: &Domu<'_>) -> Message {
    let name = &domu.name;
    // The state and the hosts are those that `status` shows in its table.
    let state = domu.state().cell().text;
    let hosts = join(domu.host_column(), ",");
    let has_domain = matches!(domu.location, Location::On(..) | Location::RunningTwice(_));
    let mut text = if hosts.is_empty() {
        msg!("{}: {}", name, state)
    } else if has_domain || domu.is_rebooting() {
        msg!("{}: {} on {}", name, state, hosts)
    } else if domu.is_shown_running_by_drbd() {
        msg!("{}: running on {}, as DRBD shows", name, hosts)
    } else {
        msg!("{}: probably on {}, which is unreachable", name, hosts)
    };
    if let Some(home) = domu.home()
        && domu.location.host() != Some(home)
    {
        text += msg!(" (home: {})", home);
    }
    text
}
