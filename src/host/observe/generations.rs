//! Reads the UUIDs by which DRBD tells generations of data apart (`get-gi`). They have two uses:
//!
//! * With three or more disks, two connected ones can disagree although DRBD does not show it.
//!   Their generations reveal that.
//! * When a host is declared dead, the generation of its data is noted as [`AbandonedData`]. A
//!   replica that has this generation again lacks all that was written since.

use crate::core::drbd::{Connection, Peer, Replica, ResourceConfig, Role};
use crate::core::inventory::Inventory;
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::notes::AbandonedData;
use crate::core::words::names::unique;
use crate::drbd::DrbdError;
use crate::drbd::get_gi::ReadAhead;
use crate::host::observe::inspect::DrbdState;
use crate::system::System;

impl DrbdState {
    /// Sets [`Replica::data_generation`] where there is a connected disk to compare it with. A
    /// generation that cannot be read is logged, and stays `None`.
    pub(crate) fn add_generations<'a>(
        &self,
        system: &dyn System,
        replicas: impl IntoIterator<Item = &'a mut Replica>,
    ) {
        let mut wanted: Vec<&mut Replica> = replicas.into_iter().collect();
        // It tells a split brain from unrelated data, and from the marks that a crash has left.
        let is_marked_for =
            |peer: &Peer| peer.connection != Connection::Connected && peer.out_of_sync_kib() > 0;
        let may_be_split = |replica: &Replica| {
            let is_idle_and_marked =
                replica.role == Role::Secondary && replica.peers.iter().any(is_marked_for);
            (replica.is_standalone() || is_idle_and_marked)
                && !replica.volumes.iter().any(|volume| volume.disk.is_lost())
        };
        wanted.retain(|replica| self.needs_data_generation(replica) || may_be_split(replica));
        let names = unique(wanted.iter().map(|replica| replica.resource.clone()));
        let generations = self.metadata.generations(system, &names);
        for replica in wanted {
            replica.data_generation = generations.get(&replica.resource).cloned();
        }
    }

    /// Whether the replica needs a [`Replica::data_generation`], because a connected disk may
    /// disagree with it unnoticed.
    pub(crate) fn needs_data_generation(&self, replica: &Replica) -> bool {
        self.configured_resource(&replica.resource)
            .is_some_and(|configured| replica.may_have_hidden_mismatch(configured))
    }
}

/// Disks can disagree without DRBD showing it. So the replicas get their data generations, which are
/// compared with those of the other hosts.
pub(crate) fn add_to_inventory(system: &dyn System, drbd: &DrbdState, inventory: &mut Inventory) {
    let in_snapshots = inventory.snapshots.iter_mut().flat_map(replicas_of);
    drbd.add_generations(system, inventory.replicas.iter_mut().chain(in_snapshots));
}

/// Checks whether the replica's current data is one of the `noted` abandoned generations, and
/// returns that note. No program is run unless there is a note for its resource.
pub(crate) fn find_abandoned_data<'a>(
    system: &dyn System,
    metadata: &ReadAhead,
    replica: &Replica,
    configured: &ResourceConfig,
    noted: &'a [AbandonedData],
) -> Result<Option<&'a AbandonedData>, DrbdError> {
    let is_for_replica = |old: &&AbandonedData| old.resource == replica.resource;
    let noted: Vec<&AbandonedData> = noted.iter().filter(is_for_replica).collect();
    let has_disk = replica.volumes.iter().all(|volume| !volume.disk.is_lost());
    if noted.is_empty() || !has_disk {
        return Ok(None);
    }
    // `get-gi` is asked about a peer. Any will do, because only the current UUIDs are compared,
    // and they are the same for all peers.
    let Some(peer) = replica.peers.first() else {
        return Ok(None);
    };
    let volumes = metadata.uuids(system, configured, peer)?;
    Ok(noted
        .into_iter()
        .find(|old| old.uuids.is_current_in(&volumes)))
}

/// The *old data* of a domU: the abandoned data, by the notes of this host, that one of its disks
/// holds again. What cannot be read is left for a start to report.
pub(super) fn old_data_of_domu(
    system: &dyn System,
    metadata: &ReadAhead,
    snapshot: &DomuSnapshot,
) -> Vec<AbandonedData> {
    let mut found = Vec::new();
    for resource in snapshot.all_replicas() {
        let mut noted = snapshot.abandoned_data().to_vec();
        // The target of a resync keeps its generation until that ends.
        if resource.replica.may_be_newest() {
            noted.extend_from_slice(&snapshot.outdated_data);
        }
        if let Ok(Some(old)) = find_abandoned_data(
            system,
            metadata,
            &resource.replica,
            &resource.configured,
            &noted,
        ) {
            found.push(old.clone());
        }
    }
    found
}

/// The own and the shared replicas of a domU, for [`DrbdState::add_generations`].
pub(crate) fn replicas_of(snapshot: &mut DomuSnapshot) -> impl Iterator<Item = &mut Replica> {
    let own = snapshot.replicas.iter_mut();
    own.chain(&mut snapshot.shared_replicas)
        .map(|resource| &mut resource.replica)
}
