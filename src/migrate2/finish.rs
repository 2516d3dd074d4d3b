//! Cleans up on this host when the source of a migration reports that the domU has arrived here.
//!
//! This is a shortcut that takes a single request. The answer is a snapshot, from which the source
//! sees what is still to be done. So it does no harm if a step is left out or fails.

use super::snapshots::full_snapshot;
use super::steps::{add_arrival_to_history, log_action};
use crate::core::action::Action;
use crate::core::migration::{arrival, authorize::permit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::DomuSnapshot;
use crate::host::act::actions::ActionContext;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, SnapshotPurpose};
use crate::host::store::domu_lock::receive_lock_name;
use crate::host::store::state_file;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// How long to wait for the process that received the memory. It ends at the same time as
/// `xl migrate` on the source.
const RECEIVER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Restores DRBD's options and records the arrival, as far as `arrival::cleanup_steps` finds that
/// safe. Returns the snapshot of the domU afterwards.
pub(super) fn finish_arrival(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuSnapshot, Message> {
    let system = context.system;
    // It is safe to go on even if the receiver has not ended: `cleanup_steps` has steps only for a
    // domU that runs here in its only domain.
    wait_for_receiver(system, domu);
    let host_state = inspect::host_state(system, context.toolstack)?;
    let mut snapshot = host_state.snapshot(system, domu, resources, SnapshotPurpose::Arrival)?;
    for action in arrival::cleanup_steps(&snapshot, peer) {
        let action_context = ActionContext {
            drbd: Some(host_state.drbd.clone()),
            replicas: snapshot.replicas.clone(),
            ..ActionContext::new(context, domu, peer)
        };
        let result =
            permit(&action, &snapshot, peer).and_then(|()| action_context.perform(&action));
        log_action(&action_context, &action, &result);
        if result.is_err() {
            // The rest is left to the source, which gets a new snapshot to decide from.
            return full_snapshot(context, domu, resources);
        }
        if action == Action::RecordArrival {
            add_arrival_to_history(context, &snapshot.host, snapshot.state_entry.as_ref());
        }
        // Bring the snapshot up to date, without inspecting the host again.
        if let Action::RestoreOptions(name) = &action {
            note_restored_options(&mut snapshot, name);
        }
        snapshot.state_entry = state_file::read(system, &snapshot.host)?
            .state_entry(domu)
            .cloned();
    }
    Ok(snapshot)
}

/// Waits until the process that received the memory has ended, or the time for that is over.
fn wait_for_receiver(system: &dyn System, domu: &DomuName) {
    let poll = Poll::new(system, RECEIVER_EXIT_TIMEOUT, Duration::from_millis(20));
    poll.wait_while(|| system.lock_holder(&receive_lock_name(domu)).is_some());
}

/// Puts the options of drbd.conf into the snapshot of this resource. `RestoreOptions` has just
/// checked that they are in force.
fn note_restored_options(snapshot: &mut DomuSnapshot, name: &ResourceName) {
    let mut replicas = snapshot.replicas.iter_mut();
    if let Some(resource) = replicas.find(|r| r.replica.resource == *name) {
        resource.options = Some(resource.configured.options.clone());
        // These are the options of each single connection, as they were before the action.
        resource.connections.clear();
    }
}
