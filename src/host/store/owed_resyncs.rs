//! Records that a disk here lacks writes, until DRBD has taken its `invalidate`. Before that, any
//! disconnect or connect can make DRBD call it UpToDate.

use crate::core::drbd::{Disk, Replica, Role};
use crate::core::replication::forgotten_writes::owed_resync_paths;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::host::act::services::{delete_or_log, write};
use crate::system::{Look, System};

pub(crate) fn remember(system: &dyn System, name: &ResourceName) -> Result<(), Message> {
    let [lasting, spare] = owed_resync_paths(name);
    write(system, &lasting, b"").or_else(|_| write(system, &spare, b""))
}

pub(crate) fn forget(system: &dyn System, name: &ResourceName) {
    for path in owed_resync_paths(name) {
        delete_or_log(system, &path);
    }
}

fn is_recorded(system: &dyn Look, replica: &Replica) -> bool {
    let paths = owed_resync_paths(&replica.resource);
    replica.is_up() && paths.iter().any(|it| system.exists(it))
}

/// Shows the disks that have a record as Inconsistent, so that no host takes them for good. Whoever
/// has promoted such a disk by hand has accepted its data.
pub(crate) fn apply(system: &dyn Look, replicas: &mut [Replica]) {
    for replica in replicas {
        if replica.role == Role::Primary
            || is_inconsistent(replica)
            || !is_recorded(system, replica)
        {
            continue;
        }
        for volume in &mut replica.volumes {
            if volume.disk.is_attached() {
                volume.disk = Disk::Inconsistent;
                replica.owes_full_resync = true;
            }
        }
    }
}

/// Ends the records that [`apply`] has passed over. A later resync would discard good data.
pub(crate) fn forget_spent<'a>(
    system: &dyn System,
    replicas: impl IntoIterator<Item = &'a Replica>,
) {
    for replica in replicas.into_iter().filter(|it| !it.owes_full_resync) {
        if replica.role == Role::Primary || is_inconsistent(replica) {
            forget(system, &replica.resource);
        }
    }
}

fn is_inconsistent(replica: &Replica) -> bool {
    let mut volumes = replica.volumes.iter();
    replica.is_up() && volumes.all(|it| it.disk == Disk::Inconsistent)
}
