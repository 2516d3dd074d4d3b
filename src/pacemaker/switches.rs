//! What the monitor of `ocf:xen-drbd:hosts` does for the fence agent.

use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::store::fences::failed_fence;
use crate::power::checks;

/// The action under which the switches are asked, in the background. Pacemaker never asks for it.
pub(super) const ACTION: &str = "ask-switches";

pub(super) fn monitor(context: Context<'_>, us: &HostName, status: &ClusterStatus) {
    let system = context.system;
    for node in status
        .nodes
        .iter()
        .filter(|it| it.state != NodeState::Unclean)
    {
        let _ = failed_fence(&node.name).remove(system);
    }
    if checks::is_any_due(system, us, status)
        && let Err(why) = super::hosts::spawn(context, ACTION)
    {
        system.log(&format!("hosts {ACTION}: {}", why.english()));
    }
}
