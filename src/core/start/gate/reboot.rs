//! The gate's rule for a `restart` in which the domU keeps its disks.
//!
//! Their resources have stayed Primary here, and the domU's lock was held throughout. So no other
//! host has had a chance to start it that it did not have while the guest ran. As in the guest's
//! own reboot, no peer has to be present, and nothing is promoted.

use super::{Permit, StartFacts, read_only};
use crate::core::drbd::Role;
use crate::core::report::names::ResourceName;
use crate::core::start::StartCause;
use crate::core::start::claim::with_data_of_peers;
use crate::core::storage::{all_resources_of, own_resources_of, why_unmanaged};
use crate::msg;

/// `None`: this is no such start, or a disk was not kept after all. The usual checks decide then.
pub(super) fn permit(facts: &StartFacts<'_>) -> Option<Permit> {
    // A Primary that cannot write may have been replaced by another host meanwhile.
    let is_working_primary = |name: &ResourceName| {
        facts.replica(name).is_some_and(|replica| {
            let lacks_quorum = facts
                .resource_config(name)
                .is_some_and(|it| it.lacks_quorum(replica));
            let has_data = with_data_of_peers(replica)
                .volumes
                .iter()
                .all(|it| !it.disk.is_lost());
            replica.role == Role::Primary
                && replica.suspended.is_empty()
                && !lacks_quorum
                && has_data
        })
    };
    let is_used_elsewhere = |name: &ResourceName| {
        facts.replica(name).is_some_and(|it| it.peer_is_primary())
            && !read_only::is_open_to_other_guests(facts, name)
    };
    let is_reboot = facts.cause == StartCause::Reboot
        && facts.domains.is_empty()
        && facts.lock_holder.is_none()
        && why_unmanaged(facts.disks).is_none()
        && all_resources_of(facts.disks)
            .into_iter()
            .all(is_working_primary)
        && !own_resources_of(facts.disks)
            .into_iter()
            .any(is_used_elsewhere)
        && facts
            .answers
            .views
            .iter()
            .all(|there| there.domains.is_empty());
    is_reboot.then(|| Permit {
        cause: facts.cause,
        proofs: Vec::new(),
        shared_proofs: Vec::new(),
        dead_peers: Vec::new(),
        to_outdate: Vec::new(),
        doubts: Vec::new(),
        evidence: msg!("its disks have stayed Primary here"),
    })
}
