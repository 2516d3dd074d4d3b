//! The steps of a cold move on this host. The caller holds the domU's lock.
//!
//! Both state files record the move as they do a live migration, so `recover` ends it if it is
//! interrupted. The entry's `resources_to_restore` holds three different things in turn:
//!
//! 1. From the beginning of the move: the resources whose absent third hosts are disconnected for
//!    it (`with_absent_thirds`). Those hosts are reconnected at the end.
//! 2. When a start is tried on this host: the resources that the guest used before its shutdown
//!    (`used_resources`). The gate reads them from the entry, and refuses a config that lacks one.
//! 3. Once the gate has permitted the start: those, and all that the start claims. The claim
//!    changes their options in DRBD, which `recover` has to restore after a crash.
//!
//! Only `start` writes the second and the third. On a host that tries no start, the first stays.

use crate::core::action::Action;
use crate::core::autostart::boot_state::StartOutcome;
use crate::core::message::{Message, ToMessage};
use crate::core::migration::Migration;
use crate::core::migration::Transfer;
use crate::core::names::ResourceName;
use crate::core::names::unique;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartCause;
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::host::act::actions::{self, ActionContext};
use crate::host::act::shutdown::{OnSignal, shut_down};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self};
use crate::host::start_facts::WantedStart;
use crate::host::store::{domu_lock, shutdown_list, status_file};
use crate::msg;
use crate::start::inquiry::StartInquiry;
use crate::start::procedure::{StartResult, Starter};
use crate::start::single;
use crate::system::LockGuard;
use std::time::Duration;

/// Saves that the domU leaves, and shuts it down. It runs on the source, for a peer that asks for
/// the domU. Before the shutdown, it disconnects the third hosts of `with_absent_thirds`.
pub(crate) fn shut_down_for_move(
    context: Context<'_>,
    here: &DomuSnapshot,
    to: &HostName,
    timeout: Duration,
    with_absent_thirds: &[ResourceName],
) -> Result<(), Message> {
    let domu = &here.domu;
    if here.running_domain().is_none() {
        return Err(msg!("{} is not running on {}", domu, here.host));
    }
    // `reverse --evacuated` must not take this move for one of an earlier shutdown of this host.
    shutdown_list::unlist_before_migration(context, domu);
    let now = Moment::from(context.system.now());
    // The target has asked for this move, which it does with `reverse`.
    let is_reverse = true;
    let migration = Migration::planned(here, to, is_reverse, Transfer::Cold, now);
    write_state_entry(
        context,
        domu,
        Some(migration.entry_when_leaving(domu, with_absent_thirds)),
    )?;
    disconnect_for_move(context, domu, to, with_absent_thirds)?;
    // A guest's shutdown cannot be called off, and the domU can only be started again after it.
    shut_down(context, here, timeout, OnSignal::KeepWaiting)
}

/// Disconnects the third hosts of these resources. The entry of the move must list them in
/// `resources_to_restore` already, so that `recover` reconnects them after a crash.
pub(super) fn disconnect_for_move(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    with_absent_thirds: &[ResourceName],
) -> Result<(), Message> {
    for name in with_absent_thirds {
        act(
            context,
            domu,
            peer,
            &Action::DisconnectThirdHosts(name.clone()),
        )?;
    }
    Ok(())
}

/// Reconnects the third hosts, once the domU runs. It uses the action `RestoreOptions`, which
/// includes that reconnect.
pub(super) fn reconnect_after_move(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    with_absent_thirds: &[ResourceName],
) -> Result<(), Message> {
    for name in with_absent_thirds {
        act(context, domu, peer, &Action::RestoreOptions(name.clone()))?;
    }
    Ok(())
}

/// Starts the domU unless it is here already, and ends the move in the state file. On the target
/// the domU has then arrived. On the source, where this undoes a failed move, it has stayed.
/// `used_resources`: the resources that the guest had before its shutdown.
pub(crate) fn start_and_end_move(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<(), Message> {
    let system = context.system;
    let _receiving = lock_start(context, domu)?;
    let entry = start(context, domu, used_resources)?;
    // `entry` is from before the start, so its `resources_to_restore` still names the disconnected
    // resources. The domU runs, so an error does not fail the start. `status` reports what stays
    // StandAlone.
    if let Err(why) = reconnect_after_move(context, domu, &entry.host, &entry.resources_to_restore)
    {
        system.log(&why.english());
    }
    if entry.state == MigrationState::Leaving {
        let migration = Migration::of_entry(&entry, Moment::from(system.now()));
        write_state_entry(context, domu, migration.entry_when_stayed(domu))
    } else {
        act(context, domu, &entry.host, &Action::RecordArrival)
    }
}

/// Starts the domU again on the source, after a failure. The target may still be trying to start
/// it, but DRBD lets only one of them claim the disks. Unlike `start_and_end_move`, it leaves the
/// move in the state file, because the caller goes on to settle it with the target.
pub(super) fn start_again(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<(), Message> {
    let _receiving = lock_start(context, domu)?;
    start(context, domu, used_resources).map(drop)
}

/// Takes the lock for receiving, which tells `recover` and a start on the other host that a start
/// is under way here and they have to wait.
fn lock_start(context: Context<'_>, domu: &DomuName) -> Result<Box<dyn LockGuard>, Message> {
    let name = domu_lock::receive_lock_name(domu);
    Ok(context.system.lock(&name, "xen-migrate --cold")?)
}

/// Ends the move on the source: reconnects the third hosts, and saves that the domU runs on the
/// target.
pub(crate) fn end_move_on_source(context: Context<'_>, domu: &DomuName) -> Result<(), Message> {
    let system = context.system;
    let file = status_file::read(system, &hostname::host(system)?)?;
    let Some(entry) = file.state_entry(domu) else {
        return Ok(());
    };
    reconnect_after_move(context, domu, &entry.host, &entry.resources_to_restore)?;
    let migration = Migration::of_entry(entry, Moment::from(system.now()));
    write_state_entry(context, domu, migration.entry_when_arrived(domu))
}

/// Does one action on this host, for the move to or from `peer`.
fn act(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    action: &Action,
) -> Result<(), Message> {
    // Nothing is known of DRBD here, so the action reads what it needs.
    let action_context = ActionContext {
        domu: domu.clone(),
        peer: peer.clone(),
        toolstack: context.toolstack,
        drbd: None,
        replicas: vec![],
    };
    actions::perform_action(context.system, &action_context, action)
}

/// Replaces the domU's entry in the state file. `None` removes it.
pub(crate) fn write_state_entry(
    context: Context<'_>,
    domu: &DomuName,
    entry: Option<StateEntry>,
) -> Result<(), Message> {
    Ok(status_file::update(context.system, |file| match entry {
        Some(entry) => file.set_entry(entry),
        None => file.remove_entry(domu),
    })?)
}

/// Writes `entry` to the state file, with other `resources_to_restore`.
fn write_resources_to_restore(
    context: Context<'_>,
    domu: &DomuName,
    entry: &StateEntry,
    resources_to_restore: Vec<ResourceName>,
) -> Result<(), Message> {
    let entry = StateEntry {
        resources_to_restore,
        ..entry.clone()
    };
    write_state_entry(context, domu, Some(entry))
}

/// Starts the domU unless it is here. It rewrites `resources_to_restore` in the state file twice
/// (see the top of the module), and returns the entry as it was before that.
///
/// As at boot, DRBD has to confirm that no other host uses the disks. So it is safe to try this on
/// the source without knowing what became of the start on the target. `used_resources`: the
/// resources that the guest had before its shutdown.
fn start(
    context: Context<'_>,
    domu: &DomuName,
    used_resources: &[ResourceName],
) -> Result<StateEntry, Message> {
    let system = context.system;
    let host_state = inspect::host_state(system, context.toolstack)?;
    let entry = host_state.status_file.state_entry(domu).cloned();
    let entry = entry.ok_or_else(|| msg!("{} is not in the state file here", domu))?;
    if host_state.has_domain(domu) {
        return Ok(entry);
    }
    let planned =
        single::find_config(context, &host_state, domu).map_err(|failure| failure.text())?;
    let mut starter =
        Starter::begin(context, "xen-migrate --cold").map_err(|failure| failure.text())?;
    let cause = if entry.state == MigrationState::Leaving {
        StartCause::ColdRollback
    } else {
        StartCause::ColdArrival
    };
    let wanted = WantedStart {
        planned: &planned,
        cause,
        // `--trust-quorum` is an option of `xen-drbd-auto start` only.
        trust_quorum: false,
    };
    // The start does not wait for the third hosts that were disconnected for the move.
    let with_absent_thirds = &entry.resources_to_restore;
    let inquiry = &mut StartInquiry::new(system, &host_state)
        .skipping_disconnected_thirds(&host_state, with_absent_thirds);
    // `check` reads the state file again, and the gate refuses a config that lacks one of these.
    write_resources_to_restore(context, domu, &entry, used_resources.to_vec())?;
    let check = starter.check(&host_state, wanted, inquiry)?;
    let permit = check.permit.as_ref();
    let permit = permit.map_err(|decision| decision.evidence().to_message())?;
    // The claim changes options of DRBD for a moment, which `recover` has to restore after a crash.
    let claimed = permit.proofs().iter().map(|(name, _)| name);
    let used_or_claimed = unique(used_resources.iter().chain(claimed).cloned());
    write_resources_to_restore(context, domu, &entry, used_or_claimed)?;
    let claim = starter.claim(check);
    let StartResult {
        outcome,
        save_error,
        ..
    } = starter.finish(wanted, claim);
    if let Some(why) = save_error {
        system.log(&why.english());
    }
    match outcome {
        StartOutcome::Started(_) => Ok(entry),
        other => Err(other.evidence().to_message()),
    }
}
