//! Questions about locks, links and the view of one host, for callers that have only a snapshot.

use super::DomuOnHost;
use crate::core::fleet::links::{DrbdLink, links};
use crate::core::lock_holder::LockHolder;
use crate::core::names::HostName;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};

impl DomuSnapshot {
    /// The holder of either of the two locks for the domU. One is the domU's lock, which a process
    /// holds to migrate, recover or start it. The other is that of the receiver, which waits for
    /// the domU's memory on the target of a live migration.
    pub fn lock_holder(&self) -> Option<&LockHolder> {
        self.domu_lock_holder
            .as_ref()
            .or(self.receive_lock_holder.as_ref())
    }

    /// Like [`Self::lock_holder`], but a receiver does not count if DRBD is not connected to the
    /// source of its migration. That migration cannot succeed any more.
    pub fn active_lock_holder(&self) -> Option<&LockHolder> {
        if let Some(entry) = &self.state_entry
            && entry.state.is_in_flight()
            && self
                .all_replicas()
                .any(|resource| resource.is_cut_off_from(&entry.host))
        {
            return self.domu_lock_holder.as_ref();
        }
        self.lock_holder()
    }

    /// Whether dual-primary mode is enabled for a migration, not by drbd.conf.
    pub(crate) fn is_dual_primary_enabled(&self) -> bool {
        self.replicas
            .iter()
            .any(ResourceSnapshot::is_temporarily_dual_primary)
    }

    // The rest are shortcuts to `DomuOnHost`.

    pub(crate) fn is_in_migration(&self) -> bool {
        DomuOnHost::of(self).is_in_migration()
    }

    pub(crate) fn is_at_home(&self) -> bool {
        DomuOnHost::of(self).is_home()
    }

    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).is_stopped_everywhere()
    }

    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).seems_stopped_everywhere()
    }
}

impl ResourceSnapshot {
    pub fn links(&self) -> Vec<DrbdLink<'_>> {
        links(&self.replica, Some(&self.configured))
    }

    /// The connections to that host. If none is known to lead there, any of them may: the table
    /// can have the host under another name than drbd.conf.
    pub(crate) fn links_towards(&self, host: &HostName) -> Vec<DrbdLink<'_>> {
        let mut links = self.links();
        links.retain(|link| link.peer.is_some());
        if links.iter().any(|link| link.leads_to(host)) {
            links.retain(|link| link.leads_to(host));
        }
        links
    }

    /// Whether the resource is up, but not connected to that host. The kernel may have no
    /// connection for it at all.
    fn is_cut_off_from(&self, host: &HostName) -> bool {
        let links = self.links_towards(host);
        self.replica.is_up() && (links.is_empty() || !links.iter().all(DrbdLink::is_connected))
    }
}
