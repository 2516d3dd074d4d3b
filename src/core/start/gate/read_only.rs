//! The gate's rules for a resource that the domU only reads.
//!
//! Several guests may use such a resource at once. Its roles then do not tell where this domU is,
//! and it may be Primary already for another guest.

use crate::core::drbd::Role;
use crate::core::report::names::ResourceName;
use crate::core::start::StartFacts;
use crate::core::storage::{Promoter, own_resources_of};

/// Whether other guests may use this resource of the domU too.
pub(super) fn is_open_to_other_guests(facts: &StartFacts<'_>, name: &ResourceName) -> bool {
    let written = own_resources_of(facts.disks.iter().filter(|disk| disk.writable));
    // Something else must keep the domU from running twice: a resource that it writes to, or the
    // checks for a domU on a shared resource.
    let has_other_guard = !written.is_empty() || facts.is_shared_only();
    has_other_guard && !written.contains(&name)
}

/// Whether the start leaves this resource as it is, because the domU only reads it and another
/// guest seems to use it already, here or on a peer.
pub(super) fn needs_no_claim(facts: &StartFacts<'_>, name: &ResourceName) -> bool {
    let Some(replica) = facts.replica(name) else {
        return false;
    };
    if !is_open_to_other_guests(facts, name) {
        return false;
    }
    if replica.peer_is_primary() {
        return can_promote_beside_peer(facts, name);
    }
    // A Primary role here is taken for another guest's, unless something else explains it. A claim
    // would fail: it first demotes a Primary, and DRBD refuses that while the disk is in use.
    replica.role == Role::Primary && !facts.is_primary_role_explained(name)
}

/// Whether `block-drbd` will be able to promote the resource although a peer is Primary.
fn can_promote_beside_peer(facts: &StartFacts<'_>, name: &ResourceName) -> bool {
    let mut disks = facts
        .disks
        .iter()
        .filter(|disk| disk.resource.as_ref() == Some(name));
    disks.all(|disk| disk.promoter == Promoter::HotplugScript)
        && facts
            .resource_config(name)
            .is_some_and(|file| file.options.two_primaries)
}
