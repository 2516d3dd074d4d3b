//! The steps of a cold move on this host. `cold` calls them for a command that was typed here, and
//! `lifecycle/serve.rs` for the peer's requests. The caller holds the domU's lock.
//!
//! | Step | `migrate --cold` | `reverse --cold` |
//! | --- | --- | --- |
//! | the source shuts the guest down | in `cold` | [`shut_down_for_move`] |
//! | the target starts it | [`start_and_end_move`] | [`start_and_end_move`] |
//! | the source ends the move | in `cold` | [`end_move_on_source`] |
//! | after a failure, the source starts it | [`start_again`] | [`start_and_end_move`] |
//!
//! No host is Primary between the shutdown and the start. An absent third host could come back just
//! then, and start the domU too. So both ends *disconnect* from such hosts while the guest still
//! runs, and *reconnect* at the end.
//!
//! Both state files record the move, so that `recover` can end it after a crash. The entry's
//! `resources_to_restore` lists the resources that `recover` then has to look after. At first those
//! are the disconnected ones. [`start_through_gate`] adds to them.

use crate::core::action::Action;
use crate::core::migration::{Migration, Transfer};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::start::StartCause;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;
use crate::host::act::actions::act;
use crate::host::act::shutdown::{OnSignal, shut_down};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, HostState};
use crate::host::start_facts::WantedStart;
use crate::host::store::{domu_lock, shutdown_list, state_file};
use crate::msg;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, Starter};
use crate::start::single;
use crate::system::LockGuard;
use std::time::Duration;

/// The source's first step when the host `to` asks for the domU: saves that the domU leaves,
/// disconnects the third hosts of `resources_to_disconnect`, and shuts the guest down.
pub(crate) fn shut_down_for_move(
    context: Context<'_>,
    here: &DomuView,
    to: &HostName,
    timeout: Duration,
    resources_to_disconnect: &[ResourceName],
) -> Result<(), Message> {
    let domu = &here.domu;
    if here.running_domain().is_none() {
        return Err(msg!("{} is not running on {}", domu, here.host));
    }
    // The domU may still be listed as evacuated, from a time when this host was shutting down.
    // `reverse --evacuated` would then undo this move.
    shutdown_list::unlist_before_migration(context, domu);
    let now = Moment::from(context.system.now());
    // The target has asked for this move, which it does with `reverse`.
    let is_reverse = true;
    let migration = Migration::planned(here, to, is_reverse, Transfer::Cold, now);
    let leaving = migration.entry_before_cold_move(domu, resources_to_disconnect);
    write_state_entry(context, domu, Some(leaving))?;
    disconnect_for_move(context, domu, to, resources_to_disconnect)?;
    // A signal does not end the wait. The guest's shutdown cannot be called off, and the domU can
    // only be started again when it is over.
    shut_down(context, here, timeout, OnSignal::KeepWaiting)
}

/// Disconnects the third hosts of these resources. The entry of the move must list them in
/// `resources_to_restore` already, so that `recover` reconnects them after a crash.
pub(super) fn disconnect_for_move(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    resources: &[ResourceName],
) -> Result<(), Message> {
    for name in resources {
        let disconnect = Action::DisconnectThirdHosts(name.clone());
        act(context, domu, peer, &disconnect)?;
    }
    Ok(())
}

/// Reconnects the third hosts of these resources, once the domU runs. The action `RestoreOptions`
/// includes that. It connects only the thirds that are StandAlone, so it does no harm to name a
/// resource that was not disconnected.
pub(super) fn reconnect_after_move(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    resources: &[ResourceName],
) -> Result<(), Message> {
    for name in resources {
        act(context, domu, peer, &Action::RestoreOptions(name.clone()))?;
    }
    Ok(())
}

/// Starts the domU unless it is here already, reconnects the third hosts, and ends the move in the
/// state file. `used_resources` are those that the guest had before its shutdown.
///
/// This is the target's step. But if a `reverse --cold` fails, the target asks the source to do it,
/// which undoes the move.
pub(crate) fn start_and_end_move(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<(), Message> {
    let system = context.system;
    let _receiving = lock_start(context, domu)?;
    let entry = start_unless_here(context, domu, used_resources)?;
    // The domU runs, so an error does not fail the start. `status` reports what stays StandAlone.
    let disconnected_resources = &entry.resources_to_restore;
    if let Err(why) = reconnect_after_move(context, domu, &entry.host, disconnected_resources) {
        system.log(&why.english());
    }
    let is_source = entry.state == MigrationState::Leaving;
    if is_source {
        let migration = Migration::of_entry(&entry, Moment::from(system.now()));
        write_state_entry(context, domu, migration.entry_when_stayed(domu))
    } else {
        act(context, domu, &entry.host, &Action::RecordArrival)
    }
}

/// Starts the domU again on the source, after a `migrate --cold` has failed. The target may still
/// be trying to start it, but DRBD lets only one of them claim the disks. The move stays in the
/// state file, because the caller goes on to settle it with the target.
pub(super) fn start_again(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<(), Message> {
    let _receiving = lock_start(context, domu)?;
    start_unless_here(context, domu, used_resources).map(drop)
}

/// Takes the lock for receiving, which tells `recover` and a start on the other host that a start
/// is under way here and they have to wait.
fn lock_start(context: Context<'_>, domu: &DomuName) -> Result<Box<dyn LockGuard>, Message> {
    let name = domu_lock::receive_lock_name(domu);
    Ok(context.system.lock(&name, "xen-migrate --cold")?)
}

/// The source's last step, when the target reports that the domU runs there: reconnects the third
/// hosts, and saves where the domU is.
pub(crate) fn end_move_on_source(context: Context<'_>, domu: &DomuName) -> Result<(), Message> {
    let system = context.system;
    let file = state_file::read(system, &hostname::host(system)?)?;
    let Some(entry) = file.state_entry(domu) else {
        return Ok(());
    };
    reconnect_after_move(context, domu, &entry.host, &entry.resources_to_restore)?;
    let migration = Migration::of_entry(entry, Moment::from(system.now()));
    write_state_entry(context, domu, migration.entry_when_arrived(domu))
}

/// Replaces the domU's entry in the state file. `None` removes it.
pub(crate) fn write_state_entry(
    context: Context<'_>,
    domu: &DomuName,
    entry: Option<StateEntry>,
) -> Result<(), Message> {
    Ok(state_file::update(context.system, |file| match entry {
        Some(entry) => file.set_entry(entry),
        None => file.remove_entry(domu),
    })?)
}

/// Starts the domU unless it has a domain here. Returns its state entry from before the start.
fn start_unless_here(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<StateEntry, Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    let entry = host_state.state_file.state_entry(domu).cloned();
    let entry = entry.ok_or_else(|| msg!("{} is not in the state file here", domu))?;
    if !host_state.has_domain(domu) {
        start_through_gate(context, &host_state, domu, &entry, used_resources)?;
    }
    Ok(entry)
}

/// Asks the gate, claims the disks, and creates the domain. `entry` is the state entry of the move.
///
/// As at boot, DRBD has to confirm that no other host uses the disks. So it is safe to try this on
/// the source without knowing what became of the start on the target.
///
/// On the way, this writes `resources_to_restore` twice: first with the `used_resources`, and then
/// also with those that the start claims. Only used resources are ever disconnected, so `recover`
/// still finds the disconnected ones in both lists.
fn start_through_gate(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
    entry: &StateEntry,
    used_resources: &[ResourceName],
) -> Result<(), Message> {
    let system = context.system;
    let planned =
        single::find_config(context, host_state, domu).map_err(|failure| failure.text())?;
    let mut starter =
        Starter::begin(context, "xen-migrate --cold").map_err(|failure| failure.text())?;
    let cause = if entry.state == MigrationState::Leaving {
        StartCause::ColdRollback
    } else {
        StartCause::ColdArrival
    };
    let wanted = WantedStart::new(&planned, cause);
    // The start does not wait for the third hosts that were disconnected for the move. If a start
    // has failed here before, the entry may list more than the disconnected resources. But of any
    // listed resource, only the links that are StandAlone count as disconnected.
    let inquiry = &mut PeerQuery::new(system, host_state)
        .skipping_disconnected_thirds(&entry.resources_to_restore);

    let list_in_entry = |resources_to_restore| {
        let entry = StateEntry {
            resources_to_restore,
            ..entry.clone()
        };
        write_state_entry(context, domu, Some(entry))
    };

    // Ask the gate. It must refuse a config that lacks a resource which the guest has used. It
    // learns of those from the state entry, which `procedure::check` reads from the file again.
    list_in_entry(used_resources.to_vec())?;
    let gate_check = procedure::check(wanted, &starter.boot_state, inquiry)?;
    let permit = gate_check.permit.as_ref();
    let permit = permit.map_err(|decision| decision.evidence().to_message())?;

    // Claim the disks. That changes their options in DRBD for a moment, so they are listed first,
    // for `recover` to restore after a crash.
    let claimed = permit.proofs().iter().map(|(name, _)| name);
    let used_or_claimed = unique(used_resources.iter().chain(claimed).cloned());
    list_in_entry(used_or_claimed)?;
    let claim = starter.claim(gate_check);

    // Create the domain if the claim has succeeded, and save the boot state.
    let result = starter.finish(wanted, claim, None);
    if let Some(why) = result.save_error {
        system.log(&why.english());
    }
    result.outcome.check_is_start()
}
