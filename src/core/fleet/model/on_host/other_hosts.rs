//! What the disks of a domU on one host show of the other hosts: whether one of them may run the
//! domU, and which of them are absent or declared dead.

use super::{DiskOnHost, DomuOnHost};
use crate::core::report::names::{HostName, unique};
use crate::core::stored::dead_host::DeadHost;

impl DomuOnHost<'_> {
    /// Whether the domU has no domain here, and all its exclusive disks are Secondary on all hosts.
    /// Why it is down plays no part: it may also be off.
    ///
    /// This is no proof for a domU that is only on shared resources, which has no exclusive disk.
    /// [`Self::is_stopped_everywhere`] covers that too.
    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        // Without a disk, nothing is known of the other hosts.
        if !self.domains.is_empty() || self.disks.is_empty() {
            return false;
        }
        // A guest that reboots has no domain for a moment, and without an exclusive disk no role
        // would show it.
        if self.is_only_on_shared_resources() && self.is_rebooting() {
            return false;
        }
        self.exclusive_disks()
            .all(DiskOnHost::is_secondary_everywhere)
    }

    /// Whether DRBD proves that the domU runs nowhere. If it is only on shared resources, they must
    /// be Secondary on all other hosts, because any Primary could run the domU.
    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        let mut shared = self.disks.iter().filter(|disk| disk.is_shared());
        self.seems_stopped_everywhere()
            && (!self.is_only_on_shared_resources()
                || shared.all(DiskOnHost::is_secondary_elsewhere))
    }

    /// The hosts with one of its disks that DRBD is still trying to connect to, and that are not
    /// among that disk's `dead_hosts`. Tiebreakers are left out.
    pub(crate) fn absent_hosts_not_declared_dead(&self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for disk in &self.disks {
            for link in &disk.links {
                if link.is_trying_to_connect() && !link.is_diskless {
                    hosts.extend(link.host().filter(|it| !disk.dead_hosts.contains(it)));
                }
            }
        }
        unique(hosts.into_iter().cloned())
    }

    /// Whether `host` has disks of the domU, and is declared dead for all of them. This goes by
    /// `declarations`, which may include those of other hosts, and not by the disks' `dead_hosts`.
    pub(crate) fn is_declared_dead(&self, host: &HostName, declarations: &[DeadHost]) -> bool {
        let is_declared_dead = |disk: &DiskOnHost<'_>| {
            let mut declarations = declarations.iter();
            declarations.any(|it| it.host == *host && it.disks.contains_key(disk.name()))
        };
        let disks = Vec::from_iter(self.disks.iter().filter(|disk| disk.may_be_on(host)));
        !disks.is_empty() && disks.into_iter().all(is_declared_dead)
    }
}
