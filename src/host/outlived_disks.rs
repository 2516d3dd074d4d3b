//! Records and finds the [`OutlivedDisk`]s of this host: failed disks of peers, without which a
//! guest here has gone on running. The record shows a later start that the newest data is here.
//!
//! A record is a file in `/run` with DRBD's bitmap UUIDs for that peer, which tell since when this
//! disk has been ahead of it. The record counts only while DRBD still shows the same UUIDs.

use crate::core::drbd::{DrbdVersion, Replica, ResourceConfig, Role};
use crate::core::start::outlived::{OutlivedDisk, peer_without_disk};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::words::names::ResourceName;
use crate::drbd::get_gi;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::record::{Record, Rules};
use crate::system::System;

fn record(name: &ResourceName) -> Record<OutlivedDisk> {
    Record::at(
        format!("/run/xen-migrate/outlived-{name}.json"),
        Rules::CACHE,
    )
}

/// Records a peer's failed disk, for a resource that a guest has used until now. An error is only
/// logged, because a missing record is safe: the next start is then refused.
pub(crate) fn record_failed_peer_disk(
    system: &dyn System,
    version: Option<DrbdVersion>,
    configured: &ResourceConfig,
    replica: &Replica,
) {
    if replica.role != Role::Primary {
        return;
    }
    if let Some(disk) = inspect(system, version, configured, replica) {
        record(&replica.resource).save_or_log(system, &disk);
    }
}

/// The records about these resources that still hold.
pub(crate) fn find(
    system: &dyn System,
    drbd: &DrbdState,
    names: &[&ResourceName],
) -> Vec<OutlivedDisk> {
    let valid_record = |name: &&ResourceName| {
        let replica = drbd.kernel_replica(name)?;
        // The record holds only while the peer still has no disk, and the UUIDs are the same. The
        // first is checked at once, so that usually no file is read.
        peer_without_disk(replica)?;
        let recorded = record(name).known(system)?;
        let current = inspect(
            system,
            drbd.major_version,
            drbd.configured_resource(name)?,
            replica,
        )?;
        (current == recorded).then_some(current)
    };
    names.iter().filter_map(valid_record).collect()
}

/// The peer's failed disk, as DRBD shows it now. `None` unless DRBD is 8.4 or 9, the peer has lost
/// its disk, and the disk here has gone on without it.
fn inspect(
    system: &dyn System,
    version: Option<DrbdVersion>,
    configured: &ResourceConfig,
    replica: &Replica,
) -> Option<OutlivedDisk> {
    let peer = peer_without_disk(replica)?;
    // `get_gi` reads the UUIDs only of these versions.
    if !matches!(version, Some(DrbdVersion::V84 | DrbdVersion::V9)) {
        return None;
    }
    let volumes = get_gi::uuids(system, configured, peer);
    let volumes = volumes.inspect_err(|why| system.log(&why.to_string()));
    Some(OutlivedDisk {
        resource: replica.resource.clone(),
        bitmap_uuids: BitmapUuids::if_ahead_of_peer(&volumes.ok()?)?,
    })
}
