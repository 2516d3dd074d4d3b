//! Records that DRBD is about to fill a peer's empty disk from a replica that nobody uses.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Disk, Replica, Replication, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::drbd::{get_gi, replica_of};
use crate::host::observe::{cluster_drbd, hostname};
use crate::host::store::record::{self, LOCK_WAIT_IN_HANDLER};
use crate::peer::ssh;
use crate::system::System;

/// For `before-resync-source`. An ordinary resync costs one call of `drbdsetup`.
pub(super) fn remember(system: &dyn System, operand: &str) -> Result<(), Message> {
    let Some(replica) = replica_of(system, operand) else {
        return Ok(());
    };
    if empty_peers(&replica, None).is_empty() {
        return Ok(());
    }
    let us = hostname::host(system)?;
    // Without a key, no answer could ever end the record.
    if ssh::has_key(system, &us) {
        let drbd = cluster_drbd::read(system, &us);
        let name = &replica.resource;
        let configured = drbd.configured_resource(name);
        for link in empty_peers(&replica, configured) {
            // The disk of a resync that was interrupted is Inconsistent too, and known to be older.
            let is_older = configured
                .zip(link.peer)
                .and_then(|(file, peer)| get_gi::is_ahead_of(system, file, peer));
            if is_older == Some(true) {
                continue;
            }
            for host in &link.hosts {
                record::remember_within(system, LOCK_WAIT_IN_HANDLER, |record| {
                    record.filled_peers.insert((name.clone(), host.clone()));
                })?;
            }
        }
    }
    Ok(())
}

/// There are none beside a Primary, whose data has been chosen.
fn empty_peers<'a>(replica: &'a Replica, configured: Option<&ResourceConfig>) -> Vec<DrbdLink<'a>> {
    let is_in_use = replica.role == Role::Primary || replica.peer_is_primary();
    let mut all = links(replica, configured);
    all.retain(|link| {
        let mut volumes = link.peer.iter().flat_map(|it| &it.volumes);
        !is_in_use
            && volumes.any(|it| {
                it.disk == Disk::Inconsistent && it.replication == Replication::BitMapSource
            })
    });
    all
}
