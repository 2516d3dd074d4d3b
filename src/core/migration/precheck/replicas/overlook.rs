//! Hides from the checks of the replicas what does not prevent a migration.
//!
//! The checks object to any peer that is not connected, and to any disk that is not UpToDate. But
//! a migration can do without a third host that is gone, and only the target needs a disk. So the
//! checks get copies of the resource that show neither. A disk is *lost* if it has failed or is
//! detached.

use crate::core::drbd::{Disk, Peer};
use crate::core::migration::Transfer;
use crate::core::migration::precheck::Checks;
use crate::core::replication::thirds;
use crate::core::start::claim::with_data_of_peers;
use crate::core::view::ResourceView;

impl Checks<'_> {
    /// One of the source's resources as the checks are to see it: on the source, and on the target
    /// if that has shown it.
    pub(super) fn replicas_to_check(
        &self,
        resource: &ResourceView,
    ) -> (ResourceView, Option<ResourceView>) {
        let (mut on_source, mut on_target) = self.without_lost_thirds(resource);

        // The source's own lost disk counts as UpToDate if a peer has an UpToDate one, which DRBD
        // then uses for the guest.
        on_source.replica = with_data_of_peers(&on_source.replica);

        // Among the peers of the source, the target is left as it is: its disk has to be checked.
        let links_to_thirds = resource.links_to_thirds(&self.migration.to);
        for peer in &mut on_source.replica.peers {
            let mut third_hosts = links_to_thirds.iter().filter_map(|link| link.peer);
            if third_hosts.any(|third| third.name == peer.name) {
                overlook_lost_disks(peer);
            }
        }

        // The peers of the target are the source and the third hosts. None of them needs a disk.
        if let Some(on_target) = &mut on_target {
            for peer in &mut on_target.replica.peers {
                overlook_lost_disks(peer);
            }
        }
        (on_source, on_target)
    }

    /// Copies of the resource on the source and on the target, without the third hosts that both
    /// try in vain to reach and that the migration can do without.
    fn without_lost_thirds(&self, resource: &ResourceView) -> (ResourceView, Option<ResourceView>) {
        let Some(there) = self.there else {
            return (resource.clone(), None);
        };
        // In a `reverse`, the target runs these checks and has both views, even if the source
        // has no migration key. But such a source sends a running domU without seeing the target's
        // connections. It cannot tell that both ends have lost a third host, so that host stays in.
        let sends_without_key = self.migration.transfer == Transfer::Live && self.here.has_no_key;
        if !sends_without_key
            && let Some((on_source, on_target)) =
                thirds::replicas_without_lost(resource, &self.here.host, there)
        {
            return (on_source, Some(on_target));
        }
        let on_target = there.replica(resource.name());
        (resource.clone(), on_target.cloned())
    }
}

/// Makes the lost disks of a peer look UpToDate.
fn overlook_lost_disks(peer: &mut Peer) {
    for volume in peer.volumes.iter_mut().filter(|v| v.disk.is_lost()) {
        volume.disk = Disk::UpToDate;
    }
}
