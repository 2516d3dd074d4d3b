//! Finds a standby that may be a *backup*: one that the operator has disconnected on purpose, to
//! keep its older data. `recover` would connect it, and so overwrite that data.
//!
//! DRBD does not record who has ended a connection. So every StandAlone link counts, unless a
//! migration explains it.

use crate::core::fleet::model::on_host::DiskSharing;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::report::names::{HostName, ResourceName};

impl<'a> Domu<'a> {
    /// A disconnected standby that `recover` would bring up to date, with its resource.
    pub(crate) fn disconnected_standby(&self) -> Option<(&'a HostName, &ResourceName)> {
        let mut found = Vec::new();
        for standby in &self.hosts {
            // A host that has the domU is not its standby.
            if !standby.domains.is_empty() {
                continue;
            }
            for disk in standby.disks.iter().filter(|disk| may_be_a_backup(disk)) {
                let name = disk.name();
                let mut others = self.hosts.iter().filter(|other| other.host != standby.host);
                if others.any(|other| may_be_kept_disconnected(standby, other, name)) {
                    let gets_writes = disk.replica.peer_is_primary();
                    found.push((standby, name, gets_writes));
                }
            }
        }
        // Both ends of a link may have been found. The backup is rather the one that gets no writes
        // from a Primary, and after that the one that is not the home. `false` sorts first.
        found.sort_by_key(|(standby, _, gets_writes)| (*gets_writes, standby.is_home()));
        let (standby, name, _) = found.first()?;
        Some((standby.host, name))
    }
}

/// Whether this replica could be a backup: it is not Primary, and the domU writes to that disk.
fn may_be_a_backup(disk: &DiskOnHost<'_>) -> bool {
    disk.sharing != DiskSharing::ReadOnly && !disk.is_primary()
}

/// Whether the standby may have been disconnected from `other` to keep its older data.
fn may_be_kept_disconnected(
    standby: &DomuOnHost<'_>,
    other: &DomuOnHost<'_>,
    name: &ResourceName,
) -> bool {
    let (Some(standby_disk), Some(other_disk)) = (standby.disk(name), other.disk(name)) else {
        return false;
    };
    let (mut links_there, mut links_back) = (standby_disk.links.iter(), other_disk.links.iter());
    let link_to_other = links_there.find(|link| link.may_lead_to(other.host));
    let link_to_standby = links_back.find(|link| link.may_lead_to(standby.host));
    let is_standalone = link_to_other.is_some_and(|link| link.is_standalone())
        || link_to_standby.is_some_and(|link| link.is_standalone());
    if !is_standalone {
        return false;
    }
    // If the standby was written to while it was disconnected, it is not just an older state of the
    // other replica. It does not count either if DRBD does not tell.
    let kib_written_on_standby =
        link_to_other.and_then(|link| standby_disk.replica.kib_written_without(link.peer?));
    if kib_written_on_standby != Some(0) {
        return false;
    }
    // A host without a disk has no data with which to overwrite the standby's.
    if other_disk.is_diskless() {
        return false;
    }
    // An unfinished migration may have disconnected any host.
    !standby.has_unfinished_migration() && !other.has_unfinished_migration()
}
