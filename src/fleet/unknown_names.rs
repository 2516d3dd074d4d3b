//! Builds the error and the advice for a command line that names an unknown domU or host, or a domU
//! that is on another host.
//!
//! The best advice needs to know where the domU is, so some of these functions ask the other hosts.
//! They do that only if a person has typed the command (`context.typed_command`).

use super::ask_all;
use super::local::known_domus;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::exit::{Exit, Failure};
use crate::core::fleet::{Domu, DomuOnHost, Fleet};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, has_host, join, unique};
use crate::core::right_host::{CommandIntent, WayThroughHome, runs_elsewhere_message};
use crate::core::similar::most_similar;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, SnapshotPurpose};
use crate::host::store::domu_lists;
use crate::msg;
use crate::system::System;

/// Where a command finds its domUs.
#[derive(Clone, Copy)]
pub(crate) enum KnownNames<'a> {
    Here(&'a HostState),
    InFleet(&'a Fleet),
}

/// Refuses an `--except` that names no domU: after a typing error, the domU that was meant would
/// not be left out. Warns of one that the command would leave alone anyway.
pub(crate) fn check_except_option(
    context: Context<'_>,
    except: &[DomuName],
    known: KnownNames<'_>,
    is_affected: impl Fn(&DomuName) -> bool,
) -> Result<(), Failure> {
    for domu in except {
        match known {
            KnownNames::Here(host_state) if !host_state.knows_domu(context.system, domu) => {
                return Err(domu_not_found(context, host_state, domu));
            }
            KnownNames::Here(_) => {}
            KnownNames::InFleet(fleet) => {
                let domus = fleet.domus_including(except).into_iter();
                let names: Vec<DomuName> = domus.map(|domu| domu.name).collect();
                if !names.contains(domu) {
                    return Err(Failure::new(Exit::Usage, unknown_domu(domu, &names)));
                }
            }
        }
    }
    for domu in except.iter().filter(|domu| !is_affected(domu)) {
        context.warn(msg!("Warning: --except {} has no effect.", domu));
    }
    Ok(())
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
        return host_instead_of_domu(context, &host);
    }
    if let Some(note) = redirect_to_right_host(context, domu) {
        return Failure::of_note(Exit::Usage, note);
    }
    if let Some(note) = note_if_renamed(context, host_state, domu) {
        return Failure::of_note(Exit::Usage, note);
    }
    if let Some(host) = other_host_of_domu(context.system, host_state, domu) {
        return Failure::new(Exit::Usage, runs_elsewhere_message(domu, &host));
    }
    let text = if host_state.knows_domu(context.system, domu) {
        msg!("{} is not running on {}", domu, host_state.host)
    } else {
        unknown_domu(domu, &known_domus(context, host_state))
    };
    Failure::new(Exit::Usage, text)
}

/// Asks the other hosts where the domU is, and tells where to type the command that has named it.
/// `None`: they do not know, or no person has typed the command.
pub(crate) fn redirect_to_right_host(context: Context<'_>, domu: &DomuName) -> Option<Note> {
    let typed = context
        .typed_command
        .filter(|typed| typed.domus.contains(domu))?;
    let fleet = ask_all(context, &typed.domus).ok()?;
    let own_list = domu_lists::read_own(context.system).list;
    // The domU may be unknown only because its home has lost its entry in the table.
    if typed.intent != CommandIntent::Failover
        && let Some(note) = fleet.lost_entry_note(&fleet.here.host, domu, Some(&own_list))
    {
        return Some(note);
    }
    let named = fleet.domus_including(&typed.domus);
    let this_domu = named.iter().find(|other| other.name == *domu)?;
    typed.redirection(this_domu, &named)
}

/// The advice to type `command` at the home of a visiting domU, to bring it there. If a person has
/// typed the present command, the home is first asked whether it would take the domU.
pub(crate) fn advice_at_home(
    context: Context<'_>,
    domu: &DomuName,
    home: &HostName,
    command: Advice,
) -> Advice {
    let advice = ask_home(context, domu, home, |on_host| {
        on_host.how_to_receive(command.clone())
    });
    advice.unwrap_or_else(|| command.on(home))
}

/// The advice to take a visitor to a third host by way of its home. If a person has typed the
/// present command, the home is first asked whether it would send the domU there.
pub(crate) fn advice_through_home(
    context: Context<'_>,
    home: &HostName,
    way: WayThroughHome<'_>,
) -> Advice {
    let advice = ask_home(context, way.domu, home, |on_host| way.advice(on_host));
    advice.unwrap_or_else(|| way.commands().on(home))
}

/// Asks the hosts about the domU, and makes advice from what its home shows. `None`: no person has
/// typed the command, or the home does not answer.
fn ask_home(
    context: Context<'_>,
    domu: &DomuName,
    home: &HostName,
    advise: impl FnOnce(&DomuOnHost<'_>) -> Advice,
) -> Option<Advice> {
    // Nobody is asked unless a person has typed the command.
    context.typed_command?;
    let fleet = ask_all(context, std::slice::from_ref(domu)).ok()?;
    let domu = fleet.domu(domu);
    domu.on(home).map(advise)
}

/// Tells the new name of an unknown domU, if its home's list shows that its disks now belong to
/// another one.
fn note_if_renamed(context: Context<'_>, host_state: &HostState, domu: &DomuName) -> Option<Note> {
    if host_state.knows_domu(context.system, domu) {
        return None;
    }
    let lists = domu_lists::all_received(context.system);
    let is_shared = |name: &ResourceName| host_state.has_guest_on_top(context.system, name);
    let (home, new) = lists
        .iter()
        .find_map(|(host, list)| Some((host, list.successor_of(domu, is_shared)?)))?;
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

fn host_instead_of_domu(context: Context<'_>, host: &HostName) -> Failure {
    let failure = Failure::new(Exit::Usage, msg!("{} is a host, not a domU.", host));
    let is_failover = context
        .typed_command
        .is_some_and(|typed| typed.intent == CommandIntent::Failover);
    if is_failover {
        failure.with_advice(Advice::failover_all_if_dead(host))
    } else {
        failure
    }
}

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

/// The other host that has the domU, as far as this one can tell. Without a config here, its
/// resource is taken to have its name.
pub(crate) fn other_host_of_domu(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Option<HostName> {
    let mut resource = domu.as_str().parse().ok();
    // A shared resource does not show where one domU runs, so it is not used for the guess.
    resource.take_if(|name| host_state.has_guest_on_top(system, name));
    let snapshot = host_state
        .snapshot(system, domu, resource.as_slice(), SnapshotPurpose::General)
        .ok()?;
    let domu = Domu::of(&snapshot);
    // The first host that `status` would show for it.
    let host = *domu.host_column().first()?;
    (*host != host_state.host).then(|| host.clone())
}

/// Refuses a host name that no host knows. A mistyped name must not pass for a host without domUs.
pub(crate) fn check_host_name(fleet: &Fleet, host: &HostName) -> Result<(), Failure> {
    let named = fleet
        .inventories()
        .into_iter()
        .flat_map(|inventory| inventory.known_hosts());
    // With `floating` resources, only its list shows a host's name.
    let known = unique(named.chain(fleet.here.received_lists.keys().cloned()));
    if has_host(&known, host) {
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
