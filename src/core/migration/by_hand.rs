//! Builds the advice for a migration whose outcome a person has to decide: there are two domains,
//! or none that runs, or a disk may lack its last writes.
//!
//! An `end` is the view of either host of the migration. The *plain name* of a domain is that
//! of the domU, without a suffix such as `--incoming`.

use crate::core::migration::split_brain::{connect_command, discard_commands};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, join};
use crate::core::view::{DomainNameKind, DomainView, DomuView, ResourceView};
use crate::msg;
use std::fmt::Display;

/// The advice to run `recover` afterwards, on either host.
pub(crate) fn recover_afterwards(domu: &DomuName) -> Advice {
    Advice::recover(domu).when(msg!("that is resolved"))
}

/// The advice when both hosts have a domain under the plain name, and at most one executes.
/// Unpausing one could make the domU run twice.
pub(super) fn advice_to_choose_domain(here: &DomuView, there: &DomuView) -> Vec<Advice> {
    let uptime = |end: &DomuView| {
        let command = format!("{} uptime {}", end.toolstack, end.domu);
        Advice::See(command).on(&end.host)
    };
    // Both domains have the domU's name, so the command can use that. A domain id could belong to
    // another domU if the command is typed on the wrong host.
    let destroy = |wrong: &DomuView| {
        let is_wrong = msg!("the domain on {} is the wrong one", wrong.host);
        advice_to_destroy_if(is_wrong, wrong, &wrong.domu)
    };
    vec![
        Advice::Do(msg!("Do not unpause either domain.")),
        Advice::Do(msg!(
            "The one with the shorter uptime may have been started on old data:"
        )),
        uptime(here),
        uptime(there),
        destroy(here),
        destroy(there),
    ]
}

/// The advice for a domU that runs on the target (`there`), although its last writes on the source
/// (`here`) may not have reached the target's disk. `id` is that of its domain there.
///
/// The advice pauses the domU, and then gives two choices, each with one command for either host:
///
/// * Keep the disk here: the target destroys the domain and discards its changes, and the source
///   connects and starts the domU anew.
/// * Keep the disk there: the source discards its changes, and the target connects and unpauses.
///
/// The disk here is offered first. With the other one the guest runs on, and believes that it has
/// written data which that disk lacks.
pub(super) fn advice_to_choose_disk<'a>(
    here: &'a DomuView,
    there: &'a DomuView,
    id: u32,
    suspect_resources: &[&ResourceName],
) -> Vec<Advice> {
    let (domu, tool) = (&here.domu, there.toolstack);
    let recover = OwnCommand::Recover(domu).to_string();
    let pause = Advice::Fix(format!("{tool} pause {domu}")).on(&there.host);
    if let Some(remove_policies) = advice_if_discard_is_unsafe(here, there, suspect_resources) {
        return vec![pause, remove_policies, Advice::Then(recover)];
    }
    // If the view of an end lacks a replica, that of the source stands in, so that no resource
    // is left out of the commands.
    let replicas_on = |end: &'a DomuView| {
        let names = suspect_resources.iter();
        names.filter_map(move |name| end.replica(name).or(here.replica(name)))
    };
    let connect = |end, to: &DomuView| {
        let commands = replicas_on(end).map(|it| connect_command(it, to.host.as_str()));
        join(commands, "; ")
    };
    let discard = |end: &'a DomuView, keeper: &DomuView| {
        let commands_for = |it| discard_commands(end.drbd_version, it, keeper.host.as_str());
        join(replicas_on(end).flat_map(commands_for), "; ")
    };
    let create = here.create_command();
    let destroy_and_discard = format!("{tool} destroy {id}; {}", discard(there, here));
    let connect_and_create = format!("{}; {create}; {recover}", connect(here, there));
    let connect_and_unpause = format!("{}; {tool} unpause {domu}; {recover}", connect(there, here));
    let to_keep_disk_of = |keeper: &DomuView, command: String| {
        Advice::If(msg!("{} has the disk to keep", keeper.host), command)
    };
    vec![
        pause,
        Advice::Do(msg!(
            "Then decide which disk to keep; what only the other one has is lost."
        )),
        to_keep_disk_of(here, destroy_and_discard).on(&there.host),
        to_keep_disk_of(here, connect_and_create).on(&here.host),
        to_keep_disk_of(there, discard(here, there)).on(&here.host),
        to_keep_disk_of(there, connect_and_unpause).on(&there.host),
    ]
}

/// At a connect, DRBD's `after-sb` policies may discard the very disk that the operator has chosen
/// to keep. If that can happen with either choice, this returns the advice to remove the policies.
fn advice_if_discard_is_unsafe(
    here: &DomuView,
    there: &DomuView,
    resources: &[&ResourceName],
) -> Option<Advice> {
    for name in resources {
        let source = LinkEnd::of(here, name, &there.host);
        let target = LinkEnd::of(there, name, &here.host);
        // The source has no guest any more, and may be demoted before the advice is followed.
        let demoted = source.clone().demoted();
        for (loser, keeper) in [(&source, &target), (&target, &source), (&target, &demoted)] {
            if let Err(refusal) = may_connect(loser, keeper, ConnectIntent::GiveUpChanges) {
                return Some(refusal.advice_to_remove_policies());
            }
        }
    }
    None
}

/// The advice to destroy a domain under a `condition`, and then to run `recover` on its host.
/// `domain` is its id or its name.
pub(super) fn advice_to_destroy_if(
    condition: Message,
    end: &DomuView,
    domain: impl Display,
) -> Advice {
    let (tool, recover) = (end.toolstack, OwnCommand::Recover(&end.domu));
    Advice::If(condition, format!("{tool} destroy {domain}; {recover}")).on(&end.host)
}

/// The advice to let a paused guest go on, if the split brain is ended in favour of its host.
pub(super) fn advice_to_unpause_if_kept(end: &DomuView) -> Advice {
    let unpause = format!("{} unpause {}", end.toolstack, end.domu);
    Advice::If(msg!("{} has the data to keep", end.host), unpause).on(&end.host)
}

/// The advice for a domain that does not execute: to destroy it if it has shut down, and to unpause
/// it if it is paused. Both are conditional, because the state may be intended.
pub(crate) fn advice_to_unpause_or_destroy(end: &DomuView, domain: &DomainView) -> Advice {
    let (tool, state) = (end.toolstack, &domain.domain.state);
    let (condition, command) = match state.shutdown {
        Some(_) => (
            msg!("its console is of no more use"),
            format!("{tool} destroy {}", domain.domain.id),
        ),
        None if state.paused && !state.dying => (
            msg!("it was not paused on purpose"),
            format!("{tool} unpause {}", end.domu),
        ),
        None => return Advice::Do(msg!("Try again later.")),
    };
    Advice::If(condition, command).on(&end.host)
}

/// The command that lets a suspended domain go on under the domU's name. `save -c` saves a domain
/// and then lets it continue, and only that second effect is wanted.
pub(super) fn resume_command(here: &DomuView, domain: &DomainView) -> String {
    let (domu, tool, id) = (&here.domu, here.toolstack, domain.domain.id);
    let rename = match domain.name_kind {
        DomainNameKind::Plain => String::new(),
        _ => format!("; {tool} rename {id} {domu}"),
    };
    format!("{tool} save -c {id} /dev/null{rename}")
}

/// The advice for a suspended domain. It may only go on if the domU has certainly not run anywhere
/// since: else its memory is older than the disk.
pub(super) fn advice_to_resume_or_restart(here: &DomuView, domain: &DomainView) -> Vec<Advice> {
    let is_latest = msg!("{} has certainly not run on another host since", here.domu);
    let may_be_old = msg!("it has, or you are unsure");
    vec![
        Advice::If(is_latest, resume_command(here, domain)).on(&here.host),
        advice_to_destroy_if(may_be_old, here, domain.domain.id),
        Advice::Do(msg!(
            "\"save -c\" lets the domain go on; its errors do not matter."
        )),
    ]
}

/// The advice to start the domU from its disk, and then to clean up after the migration. That disk
/// is only known to be the newest if all replicas are connected.
pub(super) fn advice_to_start_again(here: &DomuView) -> Vec<Advice> {
    // If the domU is on a shared resource and writes to none of its own, no role shows where it
    // runs. Only the other hosts can tell that, and `xl create` does not ask them.
    if here.is_shared_only() {
        return vec![recover_afterwards(&here.domu)];
    }
    let is_idle_and_up_to_date = |resource: &ResourceView| {
        let replica = &resource.replica;
        resource.is_secondary_everywhere()
            && replica.is_up_to_date()
            && replica.peers_are_up_to_date()
    };
    let can_start = !here.replicas.is_empty() && here.replicas.iter().all(is_idle_and_up_to_date);
    // Only the cleanup needs DRBD's link, and has advice of its own.
    if !can_start && here.entry_to_recover().is_some_and(|it| it.has_domu_here()) {
        return vec![Advice::start_if_wanted(&here.domu).on(&here.host)];
    }
    let start_or_connect = if can_start {
        Advice::Fix(here.create_command()).on(&here.host)
    } else {
        Advice::Do(msg!("Restore the DRBD connection between its hosts."))
    };
    vec![start_or_connect, recover_afterwards(&here.domu)]
}
