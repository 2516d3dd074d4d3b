//! Builds the error for a command line that names a domU or a host that is not found: in
//! `--except`, as the domU of a command, or as a host.

use super::elsewhere::{other_host_of_domu, redirect_to_right_host};
use super::local::known_domus;
use crate::core::command_forwarding::{CommandIntent, runs_elsewhere_message};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::report::similar::most_similar;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lists, remembered_fleet};
use crate::msg;

/// Refuses an `--except` that names no domU: after a typing error, the domU that was meant would
/// not be left out.
pub(crate) fn check_except_option(fleet: &Fleet, except: &[DomuName]) -> Result<(), Failure> {
    for domu in except {
        // These are the fleet's domUs, and those of `except` of which some host has only a config.
        // A name that no host knows is not among them.
        let domus = fleet.domus_including(except).into_iter();
        let names: Vec<DomuName> = domus.map(|domu| domu.name).collect();
        if !names.contains(domu) {
            return Err(Failure::new(Exit::Usage, unknown_domu(domu, &names)));
        }
    }
    Ok(())
}

/// Warns of each domU of `--except` that the command would leave alone anyway.
pub(crate) fn warn_of_needless_exceptions(
    context: Context<'_>,
    except: &[DomuName],
    is_affected: impl Fn(&DomuName) -> bool,
) {
    for domu in except.iter().filter(|domu| !is_affected(domu)) {
        context.warn(msg!("Warning: --except {} has no effect.", domu));
    }
}

/// The first of these names that no host knows, and that was not last seen on a silent one.
pub(crate) fn first_unknown_domu<'a>(fleet: &Fleet, names: &'a [DomuName]) -> Option<&'a DomuName> {
    fleet.unknown_domus(names).into_iter().find(|name| {
        let last_host = fleet.here.remembered.host_with(name.as_str());
        fleet.domu(name).current_host().is_none()
            && last_host.is_none_or(|host| fleet.has_answered(host))
    })
}

/// Refuses the name of a host, for a command that also takes domUs which this host does not know.
pub(crate) fn refuse_host_as_domu(
    context: Context<'_>,
    host_state: &HostState,
    name: &DomuName,
) -> Result<(), Failure> {
    match as_host(host_state, name) {
        Some(host) if !host_state.knows_domu(context.system, name) => {
            Err(host_instead_of_domu(&host))
        }
        _ => Ok(()),
    }
}

/// The failure of a command for a domU that this host does not know, or that is not here. It gives
/// the first explanation that fits: the name is that of a host, the command belongs on another
/// host, the domU was renamed, it runs elsewhere, it is down, or the name is unknown.
pub(crate) fn domu_not_found(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Failure {
    if let Some(host) = as_host(host_state, domu) {
        return host_instead_of_domu(&host);
    }
    if let Some(failure) = redirect_to_right_host(context, domu) {
        return failure;
    }
    if let Some(note) = record_if_renamed(context, host_state, domu) {
        return Failure::of_note(Exit::Usage, note);
    }
    if let Some(host) = other_host_of_domu(context.system, host_state, domu) {
        return Failure::new(Exit::Usage, runs_elsewhere_message(domu, &host));
    }
    let text = if host_state.knows_domu(context.system, domu) {
        msg!("{} is not running on {}", domu, host_state.host)
    } else if let Some(host) = remembered_fleet::read(context.system)
        .host_with(domu.as_str())
        .filter(|host| **host != host_state.host)
    {
        msg!("{} is not here. It may be on {}.", domu, host)
    } else {
        unknown_domu(domu, &known_domus(context, host_state))
    };
    Failure::new(Exit::Usage, text)
}

/// Tells the new name of a domU that this host does not know. The lists that the other hosts have
/// sent show a rename: the domU is marked as removed, and another domU has the same disks.
fn record_if_renamed(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Option<Note> {
    if host_state.knows_domu(context.system, domu) {
        return None;
    }
    let lists = domu_lists::all_received(context.system);
    // Many domUs have their volumes on a shared resource, so that resource alone identifies none.
    let is_shared = |name: &ResourceName| host_state.has_guest_on_top(context.system, name);
    let (home, new) = lists
        .iter()
        .find_map(|(host, list)| Some((host, list.new_name_of(domu, is_shared)?)))?;
    let what = msg!(
        "{} was removed on {}. Its disks now belong to {}.",
        domu,
        home,
        new
    );
    let advice = match context.typed_command.map(|typed| typed.intent) {
        Some(CommandIntent::Failover) => Advice::failover_if_dead(home, new),
        _ => OwnCommand::Where(new).as_see(),
    };
    Some(Note::new(what, [advice]))
}

/// The host of the table or of drbd.conf that has this name.
fn as_host(host_state: &HostState, name: &DomuName) -> Option<HostName> {
    let entries = host_state.table.entries.iter();
    let listed = entries.flat_map(|entry| &entry.hosts).map(HostName::as_str);
    let mut hosts = listed.chain(host_state.drbd.peer_names().map(String::as_str));
    hosts.find(|host| *host == name.as_str())?.parse().ok()
}

fn host_instead_of_domu(host: &HostName) -> Failure {
    Failure::new(Exit::Usage, msg!("{} is a host, not a domU.", host))
}

/// Says that no domU has this name, and offers a similar name, or else some of the `known` ones.
fn unknown_domu(domu: &DomuName, known: &[DomuName]) -> Message {
    if let Some(similar) = most_similar(domu.as_str(), known) {
        msg!("domU '{}' not found. Did you mean {}?", domu, similar)
    } else if known.is_empty() {
        msg!("domU '{}' not found.", domu)
    } else {
        let known = join(known.iter().take(5), ", ");
        msg!("domU '{}' not found. Known here: {}", domu, known)
    }
}

/// Refuses a host name that no host knows. A mistyped name must not pass for a host without domUs.
pub(crate) fn check_host_name(fleet: &Fleet, host: &HostName) -> Result<(), Failure> {
    let inventories = fleet.inventories();
    let named = inventories.iter().flat_map(|it| it.known_hosts());
    // With `floating` resources, drbd.conf names no hosts. A peer's name may then be known only
    // because the peer has sent its list of domUs.
    let known = unique(named.chain(fleet.here.received_lists.keys().cloned()));
    if known.contains(host) {
        return Ok(());
    }
    // drbd.conf may have the name, if only it could be read.
    let here = &fleet.here;
    if here.configured.is_empty() && !here.read_errors.is_empty() {
        let why = here.read_errors.join("; ");
        return Err(failed(msg!(
            "cannot tell what is on {}: {}\nNo changes made.",
            host,
            why
        )));
    }
    // Only a host that is dead too may name it.
    if here.remembered.other_hosts(&here.host).contains(host) {
        return Ok(());
    }
    // Until it is retired, a replaced host can still be switched off.
    let mut former = here.former_replicas.iter();
    if former.any(|it| it.host == *host && it.may_run_a_domu(&here.host)) {
        return Ok(());
    }
    let text = match most_similar(host.as_str(), &known) {
        Some(similar) => msg!("host '{}' not found. Did you mean {}?", host, similar),
        None => msg!(
            "host '{}' not found. Known here: {}",
            host,
            join(known, ", ")
        ),
    };
    Err(Failure::new(Exit::Usage, text))
}
