//! Finds standbys that may have been disconnected on purpose, to keep their older data. `recover`
//! would overwrite that data.
//!
//! DRBD does not record who has ended a connection. So every StandAlone link counts, unless a
//! migration explains it.

use crate::core::fleet::{DiskOnHost, Domu, DomuOnHost};
use crate::core::names::{HostName, ResourceName};

impl<'a> Domu<'a> {
    /// A disconnected standby that `recover` would bring up to date, with its resource.
    pub(crate) fn disconnected_standby(&self) -> Option<(&'a HostName, &ResourceName)> {
        let may_be_a_backup =
            |disk: &&DiskOnHost<'_>| (disk.is_shared || !disk.is_shareable) && !disk.is_primary();
        let mut found = Vec::new();
        for standby in self
            .hosts
            .iter()
            .filter(|on_host| on_host.domains.is_empty())
        {
            for disk in standby.disks.iter().filter(may_be_a_backup) {
                let name = disk.name();
                let mut others = self
                    .hosts
                    .iter()
                    .filter(|on_host| on_host.host != standby.host);
                if others.any(|other| is_kept_disconnected(standby, other, name)) {
                    found.push((standby, name, disk.replica.peer_is_primary()));
                }
            }
        }
        // Of the two ends of a link, the one that still gets the writes is not the backup.
        found.sort_by_key(|(on_host, _, gets_writes)| (*gets_writes, on_host.is_home()));
        found
            .first()
            .map(|(on_host, name, _)| (on_host.host, *name))
    }
}

/// Whether the link between the two is StandAlone, the standby has written nothing since, and no
/// migration explains it.
fn is_kept_disconnected(
    standby: &DomuOnHost<'_>,
    other: &DomuOnHost<'_>,
    name: &ResourceName,
) -> bool {
    let (Some(standby_disk), Some(other_disk)) = (standby.disk(name), other.disk(name)) else {
        return false;
    };
    let link_to_other = standby_disk
        .links
        .iter()
        .find(|link| link.may_lead_to(other.host));
    let link_to_standby = other_disk
        .links
        .iter()
        .find(|link| link.may_lead_to(standby.host));
    let written =
        link_to_other.and_then(|link| standby_disk.replica.kib_written_without(link.peer?));
    link_to_other
        .into_iter()
        .chain(link_to_standby)
        .any(|link| link.is_standalone())
        && written == Some(0)
        && !other_disk.is_diskless()
        && !has_open_migration(standby)
        && !has_open_migration(other)
}

/// Whether the state file has an unfinished migration, which may have disconnected any host.
fn has_open_migration(on_host: &DomuOnHost<'_>) -> bool {
    on_host
        .state_entry
        .is_some_and(|entry| entry.state.is_in_flight() || !entry.resources_to_restore.is_empty())
}
