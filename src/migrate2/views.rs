//! Answers the requests for views: of one domU, of one before a `reverse`, and of several.

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::generations;
use crate::host::observe::inspect::{self, ViewPurpose};
use crate::host::remember::inspect_host;

/// The full view of a domU on this host. `resources` are those that the peer says it has. This
/// also records the signs of life that DRBD shows, which end the declaration that a peer is dead.
pub(super) fn full_view(
    context: Context<'_>,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuView, Message> {
    let host_state = inspect_host(context)?;
    Ok(host_state.view(context.system, domu, resources, ViewPurpose::General)?)
}

/// The view for a peer that is about to ask for its domU back. If the domU is visiting from
/// that peer and runs here, its domains are enough: the request `Send` inspects everything.
pub(super) fn view_before_reverse(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
) -> Result<DomuView, Message> {
    let system = context.system;
    let host_state = inspect::host_state_without_drbd(system, context.toolstack)?;
    let here = host_state.view_of_domains(system, domu);
    let is_visitor = here
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.is_visiting_from(peer));
    // Without a migration key this host cannot inspect the peer. The peer then checks the migration
    // itself, for which it needs the full view.
    if is_visitor && here.running_domain().is_some() && !here.has_no_key {
        return Ok(here);
    }
    full_view(context, domu, &[])
}

/// Like [`full_view`] for a list of domUs, with the state of this host read only once.
///
/// A plan for many domUs sends this request. So does a start, with just the domU to be started.
pub(super) fn inspect_several(
    context: Context<'_>,
    domus: &[(DomuName, Vec<ResourceName>)],
) -> Result<Vec<DomuView>, Message> {
    let system = context.system;
    let may_be_for_start = domus.len() == 1;
    let host_state = inspect_host(context)?.prefetch_for_many_domus(system);
    let mut views = Vec::new();
    for (domu, resources) in domus {
        views.push(host_state.view(system, domu, resources, ViewPurpose::General)?);
    }
    // Two connected disks can disagree without DRBD noticing. Where that is possible, the peer gets
    // the generation of the disk here, to compare it.
    let replicas = views.iter_mut().flat_map(generations::replicas_of);
    host_state.drbd.add_generations(system, replicas);
    if may_be_for_start {
        // A start on a shared resource also needs to know which domUs use which disks here.
        host_state.add_facts_for_start(system, &mut views[0]);
        if let Some(peer) = context.asked_by {
            views[0].kept_config = host_state.config_kept_from(system, peer, &domus[0].0);
            let drbd = &host_state.drbd;
            drbd.add_generations_for_lost_peer(system, peer, &mut views[0]);
        }
    }
    Ok(views)
}
