//! Cleans up on this host when the source of a migration reports that the domU has arrived here.
//!
//! This is a shortcut that takes a single request. The answer is a view, from which the source
//! sees what is still to be done. So it does no harm if a step is left out or fails.

use super::steps::{add_arrival_to_history, log_action};
use super::views::full_view;
use crate::core::action::Action;
use crate::core::migration::{arrival, authorize::permit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::DomuView;
use crate::host::act::actions::ActionContext;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, ViewPurpose};
use crate::host::store::domu_lock::receive_lock_name;
use crate::host::store::state_file;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// How long to wait for the process that received the memory. It ends at the same time as
/// `xl migrate` on the source.
const RECEIVER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Restores DRBD's options and records the arrival, as far as `arrival::cleanup_steps` finds that
/// safe. Returns the view of the domU afterwards.
pub(super) fn finish_arrival(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuView, Message> {
    let system = context.system;
    // It is safe to go on even if the receiver has not ended: `cleanup_steps` has steps only for a
    // domU that runs here in its only domain.
    wait_for_receiver(system, domu);
    let host_state = inspect::host_state(system, context.toolstack)?;
    let mut view = host_state.view(system, domu, resources, ViewPurpose::Arrival)?;
    for action in arrival::cleanup_steps(&view, peer) {
        let action_context = ActionContext {
            drbd: Some(host_state.drbd.clone()),
            replicas: view.replicas.clone(),
            ..ActionContext::new(context, domu, peer)
        };
        let result = permit(&action, &view, peer).and_then(|()| action_context.perform(&action));
        log_action(&action_context, &action, &result);
        if result.is_err() {
            // The rest is left to the source, which gets a new view to decide from.
            return full_view(context, domu, resources);
        }
        if action == Action::RecordArrival {
            add_arrival_to_history(context, &view.host, view.state_entry.as_ref());
        }
        // Bring the view up to date, without inspecting the host again.
        if let Action::RestoreOptions(name) = &action {
            record_restored_options(&mut view, name);
        }
        view.state_entry = state_file::read(system, &view.host)?
            .state_entry(domu)
            .cloned();
    }
    Ok(view)
}

/// Waits until the process that received the memory has ended, or the time for that is over.
fn wait_for_receiver(system: &dyn System, domu: &DomuName) {
    let poll = Poll::new(system, RECEIVER_EXIT_TIMEOUT, Duration::from_millis(20));
    poll.wait_while(|| system.lock_holder(&receive_lock_name(domu)).is_some());
}

/// Puts the options of drbd.conf into the view of this resource. `RestoreOptions` has just
/// checked that they are in force.
fn record_restored_options(view: &mut DomuView, name: &ResourceName) {
    let mut replicas = view.replicas.iter_mut();
    if let Some(resource) = replicas.find(|r| r.replica.resource == *name) {
        resource.options = Some(resource.configured.options.clone());
        // These are the options of each single connection, as they were before the action.
        resource.connections.clear();
    }
}
