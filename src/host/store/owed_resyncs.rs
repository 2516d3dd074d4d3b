//! Notes that a disk here lacks writes, until DRBD has taken its `invalidate`. Before that, any
//! disconnect or connect can make DRBD call it UpToDate.

use crate::core::drbd::{Disk, Replica, Role};
use crate::core::replication::forgotten_writes::owed_resync_paths;
use crate::core::words::message::Message;
use crate::core::words::names::ResourceName;
use crate::host::act::services::{delete, exists, write};
use crate::system::System;

pub(crate) fn note(system: &dyn System, name: &ResourceName) -> Result<(), Message> {
    let [lasting, spare] = owed_resync_paths(name);
    write(system, &lasting, b"").or_else(|_| write(system, &spare, b""))
}

pub(crate) fn forget(system: &dyn System, name: &ResourceName) {
    for path in owed_resync_paths(name)
        .iter()
        .filter(|it| exists(system, it))
    {
        system.log_error(delete(system, path));
    }
}

/// Shows the disks that have a note as Inconsistent, so that no host takes them for good. A note
/// ends when DRBD shows that itself, or if a person has promoted the disk.
pub(crate) fn apply(system: &dyn System, replicas: &mut [Replica]) {
    for replica in replicas.iter_mut().filter(|it| it.is_up()) {
        if !owed_resync_paths(&replica.resource)
            .iter()
            .any(|it| exists(system, it))
        {
            continue;
        }
        let is_invalidated = replica
            .volumes
            .iter()
            .all(|it| it.disk == Disk::Inconsistent);
        if is_invalidated || replica.role == Role::Primary {
            forget(system, &replica.resource);
            continue;
        }
        for volume in replica
            .volumes
            .iter_mut()
            .filter(|it| it.disk.is_attached())
        {
            volume.disk = Disk::Inconsistent;
            replica.owes_full_resync = true;
        }
    }
}
