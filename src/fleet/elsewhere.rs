//! Commands that belong on another host, because the domU or its home is there: passes one on, or
//! advises to type it there.
//!
//! The best advice needs the answers of the other hosts. They are asked only if a person has typed
//! the command (`context.typed_command`). Otherwise there is simpler advice, or none.

use super::ask_all;
use crate::core::command_forwarding::{CommandIntent, WayThroughHome};
use crate::core::fleet::model::{Domu, DomuOnHost};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::store::history;
use crate::peer::{PeerError, RemoteHost};
use crate::system::System;

/// Asks the other hosts where the domU is, and tells where to type the command that has named it.
/// `None`: they do not know, the command belongs here, or no person has typed it.
pub(crate) fn redirect_to_right_host(context: Context<'_>, domu: &DomuName) -> Option<Failure> {
    let typed = context.typed_command.filter(|it| it.domus.contains(domu))?;
    let fleet = ask_all(context, &typed.domus).ok()?;
    // This host may be the right one, and have lost the domU's entry in its table. That would not
    // explain why a failover fails, which needs no entry.
    if typed.intent != CommandIntent::Failover
        && let Some(note) = fleet.lost_entry_note(&fleet.here.host, domu)
    {
        return Some(Failure::of_note(Exit::Usage, note));
    }
    // The command may name several domUs. It can be repeated on another host only if all of them
    // belong there, so the advice depends on them all.
    let typed_domus = fleet.domus_including(&typed.domus);
    let wanted = typed_domus.iter().find(|found| found.name == *domu)?;
    let note = typed.redirection(wanted, &typed_domus)?;
    let is_unanswered = |host: &&HostName| wanted.on(host).is_none();
    let exit = if wanted.host_column().iter().any(is_unanswered) {
        Exit::Unreachable
    } else {
        Exit::Usage
    };
    Some(Failure::of_note(exit, note))
}

/// The advice to type `command` at the home of a visiting domU, to bring the domU there. If the
/// home is asked and is in maintenance, the advice is to wait for the end of that.
pub(crate) fn advice_at_home(
    context: Context<'_>,
    domu: &DomuName,
    home: &HostName,
    command: Advice,
) -> Advice {
    let advice = ask_home(context, domu, home, |on_host| {
        on_host.advice_to_bring_here(command.clone())
    });
    advice.unwrap_or_else(|| command.on(home))
}

/// The advice to take a visitor to a third host by way of its home. If the home is asked and its
/// table entry lacks that host, the advice is about that instead.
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
    let in_fleet = fleet.domu(domu);
    in_fleet.on(home).map(advise)
}

/// The other host that has the domU, as far as this host can tell without asking: by its own files
/// and by DRBD's roles.
pub(crate) fn other_host_of_domu(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Option<HostName> {
    // This host may have no config that names the domU's disks, so a resource with the domU's name
    // is taken for one. A shared resource, which has guests on top of it, is not: its roles do not
    // show where one domU runs.
    let namesake: Option<ResourceName> = domu.as_str().parse().ok();
    let namesake = namesake.filter(|name| !host_state.has_guest_on_top(system, name));
    let view = host_state
        .view(system, domu, namesake.as_slice(), ViewPurpose::General)
        .ok()?;
    let seen_from_here = Domu::of(&view);
    // The host is the one that `status` would show, so there is none if it could only be guessed.
    let host = *seen_from_here.host_column().first()?;
    (*host != host_state.host).then(|| host.clone())
}

/// Has `host` run a command, whose output is shown here.
pub(crate) fn pass_command(
    context: Context<'_>,
    us: &HostName,
    host: &HostName,
    words: Vec<String>,
) -> CommandResult {
    let peer = RemoteHost::new(context.system, us, host);
    let ended = peer.run_command(context.console, words, history::requester(context));
    ended
        .map(Exit::from_code)
        .map_err(PeerError::into_failure_of_change)
}
