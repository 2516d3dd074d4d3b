//! Keeps the connected disks in step when a resource is promoted while a third one is absent.
//!
//! Example: a resource has disks on A, B and C. A has died, and B starts the domU. C is the *other
//! survivor*, and must go on getting B's writes. A *data generation* is DRBD's current UUID, and a
//! *handshake* is the comparison of the UUIDs when two hosts connect.
//!
//! DRBD 9 lets the connected disks fall behind in two ways, and shows neither as a fault:
//!
//! * A promotion that is forced, or of a disk that is only Consistent, begins a data generation
//!   that the peers do not get.
//! * A peer that has booted without the absent host stays Consistent, and gets no writes.
//!
//! [`OtherSurvivors::prepare`] runs before the promotion, and tries to make the disk here UpToDate.
//! [`OtherSurvivors::finish`] runs after it, and resyncs the peers that have fallen behind.
//!
//! The guest is down, so an error here is logged and does not stop its start. `failover` and
//! `status --fleet` compare the disks afterwards.

use crate::core::absence::AbsentPeer;
use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::{Connection, Disk, Peer, Replica, ResourceConfig, Role};
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::drbd::{PeerConnection, get_gi};
use crate::fleet::survivors;
use crate::host::act::connections;
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::rewritten_uuids;
use crate::msg;
use crate::start::promotion::{PromotionMethod, begin_generation_if_primary};
use crate::system::System;
use std::slice;
use std::time::Duration;

/// How long a handshake may take. DRBD tries every ten seconds (`connect-int`), and the first
/// attempt may fail.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether one disk of the resource is absent, and another is connected and as new as the one here.
pub(super) fn has_other_survivors(drbd: &DrbdState, name: &ResourceName) -> bool {
    let mut in_step = drbd
        .kernel_replica(name)
        .into_iter()
        .flat_map(Replica::peers_in_sync);
    in_step.next().is_some() && !drbd.absent_links(name).is_empty()
}

/// A resource between its preparation and the end of its promotion.
pub(super) struct OtherSurvivors<'a> {
    system: &'a dyn System,
    drbd: &'a DrbdState,
    file: &'a ResourceConfig,
    /// What the metadata here said of the absent peers before the promotion.
    absent: Vec<AbsentPeer>,
    /// The data generation of the disk here before the promotion.
    generation_before: Option<DataGeneration>,
    /// Whether the disk here was UpToDate just before the promotion.
    was_up_to_date: bool,
}

impl<'a> OtherSurvivors<'a> {
    /// Prepares the promotion. The fencing towards the absent hosts has been lifted by now.
    pub(super) fn prepare(
        system: &'a dyn System,
        drbd: &'a DrbdState,
        file: &'a ResourceConfig,
    ) -> Self {
        let mut survivors = OtherSurvivors {
            system,
            drbd,
            file,
            absent: drbd.absent_peers(system, &file.resource),
            generation_before: generation(system, &file.resource),
            was_up_to_date: false,
        };
        match survivors.become_up_to_date() {
            Ok(replica) => survivors.was_up_to_date = replica.is_up_to_date(),
            Err(why) => system.log(&why.english()),
        }
        survivors
    }

    /// Resyncs the connected disks that the promotion has left behind. An error is only logged.
    pub(super) fn finish(self, promoted: PromotionMethod) {
        if let Err(why) = self.resync_connected_peers(promoted) {
            self.system.log(&why.english());
        }
    }

    fn resync_connected_peers(&self, promoted: PromotionMethod) -> Result<(), Message> {
        let (system, file) = (self.system, self.file);
        // Asked first, because `renew_rewritten_uuids` may begin another generation.
        let has_own_generation = self.has_begun_own_generation(promoted);
        self.renew_rewritten_uuids();
        let replica = self.read_replica()?;
        // A resync overwrites the peers with the data here. That is safe only if it is the newest,
        // and no other host may be writing.
        if !replica.is_up_to_date() || replica.peer_is_primary() {
            return Ok(());
        }
        let mut has_resynced = false;
        for peer in replica
            .peers
            .iter()
            .filter(|peer| is_secondary_with_usable_disk(peer))
        {
            if has_own_generation {
                // Reconnect, so that a handshake finds the new generation. The link may be waiting
                // for a resync that the peer knows nothing of.
                self.reconnect(peer)?;
                has_resynced = true;
            } else if peer.is_in_sync() && peer.has_consistent_disk() {
                // The peer has stayed Consistent, and would get no writes.
                PeerConnection { file, peer }.resync(system)?;
                self.wait_for(peer, |now| now.is_in_sync() && !now.has_consistent_disk())?;
                has_resynced = true;
            }
        }
        if has_resynced {
            // A resync can erase the UUIDs which prove that the absent host has stayed away.
            let now = self.drbd.clone().with_replicas(system);
            survivors::renew_absence_proofs(
                system,
                &hostname::host(system)?,
                &now,
                &[&file.resource],
            );
        }
        Ok(())
    }

    /// Whether the promotion has begun a generation that the peers lack. If the old one could not
    /// be read, it assumes so.
    fn has_begun_own_generation(&self, promoted: PromotionMethod) -> bool {
        if promoted != PromotionMethod::Forced && self.was_up_to_date {
            return false;
        }
        self.generation_before.is_none()
            || self.generation_before != generation(self.system, &self.file.resource)
    }

    /// Lets DRBD raise a Consistent disk to UpToDate, which it does only at a handshake.
    fn become_up_to_date(&self) -> Result<Replica, Message> {
        let replica = self.read_replica()?;
        let is_consistent = replica.volumes.iter().any(|v| v.disk == Disk::Consistent);
        // Only a peer for which no blocks are marked will do. A handshake between equal generations
        // drops the marks of blocks that differ.
        let peer = replica
            .peers_in_sync()
            .find(|peer| peer.out_of_sync_kib() == 0);
        match peer {
            // While a peer is Primary the resource is in use, so no connection is interrupted.
            Some(peer) if is_consistent && !replica.peer_is_primary() => {
                self.reconnect(peer)?;
                self.read_replica()
            }
            _ => Ok(replica.clone()),
        }
    }

    /// Keeps the records of rewritten bitmap UUIDs valid after the promotion.
    ///
    /// The bitmap UUID for an absent peer proves that it has not been back. If a resync has
    /// rewritten that UUID, a stored record says which one the new one stands for. A new generation
    /// can make the record invalid. So this begins the generation now, instead of leaving that to
    /// the guest, and saves each record again for it.
    fn renew_rewritten_uuids(&self) {
        if self
            .absent
            .iter()
            .all(|peer| peer.rewritten_uuids.is_none())
        {
            return;
        }
        let (system, name) = (self.system, &self.file.resource);
        let now = self.drbd.clone().with_replicas(system);
        begin_generation_if_primary(system, &now, name);
        for peer in now.absent_peers(system, name) {
            let before = self.absent.iter().find(|before| before.host == peer.host);
            if let Some(rewritten) = before.and_then(|before| peer.note_after_promotion(before)) {
                rewritten_uuids::save(system, rewritten);
            }
        }
    }

    fn reconnect(&self, peer: &Peer) -> Result<(), Message> {
        connections::reconnect(self.system, &self.file.resource, &peer.name)?;
        self.wait_for(peer, Peer::is_in_sync)
    }

    /// Waits until the peer is ready, or the time is over. The claim checks DRBD in either case.
    fn wait_for(&self, peer: &Peer, is_ready: fn(&Peer) -> bool) -> Result<(), Message> {
        let until = self.system.clock() + HANDSHAKE_TIMEOUT;
        while self.system.clock() < until {
            let peers = self.read_replica()?.peers;
            if peers
                .iter()
                .any(|now| now.name == peer.name && is_ready(now))
            {
                break;
            }
            self.system.sleep_uninterrupted(Duration::from_millis(500));
        }
        Ok(())
    }

    fn read_replica(&self) -> Result<Replica, Message> {
        let name = &self.file.resource;
        let mut replicas = self.drbd.query_replicas(self.system)?.into_iter();
        replicas
            .find(|replica| replica.resource == *name)
            .ok_or_else(|| msg!("{} is gone", name))
    }
}

/// Whether the peer is a connected Secondary whose disk is UpToDate or Consistent. Only such a disk
/// can have fallen behind without DRBD showing it.
fn is_secondary_with_usable_disk(peer: &Peer) -> bool {
    peer.connection == Connection::Connected
        && peer.role == Role::Secondary
        && peer
            .volumes
            .iter()
            .all(|volume| volume.disk.may_be_newest())
}

fn generation(system: &dyn System, name: &ResourceName) -> Option<DataGeneration> {
    get_gi::generations(system, slice::from_ref(name)).remove(name)
}
