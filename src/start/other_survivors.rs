//! Keeps the connected disks in step when a resource is promoted.
//!
//! Example: a resource has disks on A, B and C. A has died, and B starts the domU. C is the *other
//! survivor*, and must go on getting B's writes. A *data generation* is DRBD's current UUID, and a
//! *handshake* is the comparison of the UUIDs when two hosts connect.
//!
//! DRBD 9 lets the connected disks fall behind in two ways, and shows neither as a fault:
//!
//! * A promotion that is forced, or of a disk that is only Consistent, begins a data generation
//!   that the peers do not get.
//! * A peer that has booted without the absent host stays Consistent, and gets no writes. So does
//!   the peer of a pair that has connected before the disk here was attached.
//!
//! [`OtherSurvivors::prepare`] runs before the promotion, and tries to make the disk here UpToDate.
//! [`OtherSurvivors::finish`] runs after it, and resyncs the peers that have fallen behind.
//!
//! Neither may destroy the *proof* that A has stayed away, without which A no longer counts as
//! dead. That proof is the bitmap UUID that each survivor keeps for A. A resync rewrites this UUID
//! on its target, which then saves an *alias* of the UUID that the new one stands for. The details
//! are in [`crate::core::stored::absence`].
//!
//! The guest is down, so an error here is logged and does not stop its start. `failover` and
//! `status --fleet` compare the disks afterwards.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::{Connection, Disk, Peer, Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::stored::absence::AbsentPeer;
use crate::drbd::{PeerConnection, get_gi};
use crate::fleet::survivors;
use crate::host::act::connections;
use crate::host::act::connections::joined_sides::peers_to_resync;
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::rewritten_uuids;
use crate::start::promotion::{PromotionMethod, begin_generation_if_primary};
use crate::system::System;
use std::slice;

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
    /// The resource as drbd.conf defines it.
    file: &'a ResourceConfig,
    /// The bitmap UUIDs here for each absent peer, with the alias about them, before the promotion.
    absent_before: Vec<AbsentPeer>,
    /// The data generation of the disk here before the promotion.
    generation_before: Option<DataGeneration>,
    /// Whether the disk here was UpToDate just before the promotion.
    was_up_to_date: bool,
}

impl<'a> OtherSurvivors<'a> {
    /// Records the state before the promotion, and tries to make the disk here UpToDate. With fencing
    /// towards the absent hosts it would stay Consistent, so the claim has lifted that by now.
    pub(super) fn prepare(
        system: &'a dyn System,
        drbd: &'a DrbdState,
        file: &'a ResourceConfig,
    ) -> Self {
        let mut survivors = OtherSurvivors {
            system,
            drbd,
            file,
            absent_before: drbd.absent_peers(system, &file.resource),
            generation_before: generation(system, &file.resource),
            was_up_to_date: false,
        };
        match survivors.try_to_become_up_to_date() {
            Ok(is_up_to_date) => survivors.was_up_to_date = is_up_to_date,
            Err(why) => system.log(&why.english()),
        }
        survivors
    }

    /// Reconnects to a peer if the disk here is only Consistent, because DRBD raises it to UpToDate
    /// only at a handshake. Returns whether the disk is UpToDate in the end.
    fn try_to_become_up_to_date(&self) -> Result<bool, Message> {
        let replica = self.read_replica()?;
        let is_only_consistent = replica.volumes.iter().any(|v| v.disk == Disk::Consistent);
        // The bitmap must have no blocks that differ from the peer's. A handshake between equal
        // generations would clear them from the bitmap without copying them.
        let identical_peer = replica
            .peers_in_sync()
            .find(|peer| peer.out_of_sync_kib() == 0);
        // While a peer is Primary the resource is in use, so no connection is interrupted.
        if let Some(peer) = identical_peer
            && is_only_consistent
            && !replica.peer_is_primary()
        {
            self.reconnect(peer)?;
            return Ok(self.read_replica()?.is_up_to_date());
        }
        Ok(replica.is_up_to_date())
    }

    /// Resyncs the connected disks that the promotion has left behind.
    pub(super) fn finish(self, promoted: PromotionMethod) -> Result<(), Message> {
        let (system, file) = (self.system, self.file);
        // Asked first, because `renew_aliases` may begin another generation.
        let has_own_generation = self.has_begun_own_generation(promoted);
        self.renew_aliases();
        let replica = self.read_replica()?;
        // A resync overwrites the peers with the data here. That is safe only if it is the newest,
        // and no other host may be writing.
        if !replica.is_up_to_date() || replica.peer_is_primary() {
            return Ok(());
        }
        let mut has_resynced = false;
        let passed_over = peers_to_resync(system, &replica, file);
        for peer in &replica.peers {
            if has_own_generation && is_secondary_with_usable_disk(peer) {
                // DRBD has not told the peer of the new generation, so the two may disagree on
                // whether a resync is due. A handshake finds the generation, and begins the resync.
                self.reconnect(peer)?;
                has_resynced = true;
            } else if passed_over.contains(&peer) && !has_own_generation {
                // DRBD sees no need for a resync, but writes to the peer only after one. Right after
                // a forced promotion it would drop the link instead, so that is left to the timer.
                PeerConnection {
                    configured: file,
                    peer,
                }
                .resync(system)?;
                self.wait_for(peer, |now| now.is_in_sync() && !now.is_passed_over())?;
                has_resynced = true;
            }
        }
        if has_resynced {
            // The resync may have rewritten the peers' bitmap UUIDs for the absent host. This host
            // tells them its own, so that they can save their aliases.
            let now = self.drbd.clone().with_current_replicas(system);
            let us = hostname::host(system)?;
            survivors::renew_absence_proofs(system, &us, &now, &[&file.resource]);
        }
        Ok(())
    }

    /// Whether the promotion has begun a generation that the peers lack.
    fn has_begun_own_generation(&self, promoted: PromotionMethod) -> bool {
        // A normal promotion of an UpToDate disk never does.
        if promoted == PromotionMethod::Normal && self.was_up_to_date {
            return false;
        }
        // If the generation could not be read before the promotion, assume that it has changed.
        self.generation_before.is_none()
            || self.generation_before != generation(self.system, &self.file.resource)
    }

    /// Keeps this host's aliases valid, if it has any from an earlier resync.
    ///
    /// An alias may hold only for the generation in which it was saved. The guest's first request
    /// would begin a new one, and the proof would be lost. So this begins that generation now, and
    /// saves again each alias that has become invalid by it.
    fn renew_aliases(&self) {
        let has_attribute = |peer: &AbsentPeer| peer.rewritten_uuids.is_some();
        if !self.absent_before.iter().any(has_attribute) {
            return;
        }
        let (system, name) = (self.system, &self.file.resource);
        let now = self.drbd.clone().with_current_replicas(system);
        begin_generation_if_primary(system, &now, name);
        for peer in now.absent_peers(system, name) {
            let mut all_before = self.absent_before.iter();
            if let Some(before) = all_before.find(|before| before.host == peer.host)
                && let Some(alias) = peer.renewed_alias(before)
            {
                rewritten_uuids::save(system, alias);
            }
        }
    }

    /// Disconnects from the peer and connects again, which brings about a handshake.
    fn reconnect(&self, peer: &Peer) -> Result<(), Message> {
        connections::reconnect(self.system, &self.file.resource, &peer.name, None, || ())?;
        self.wait_for(peer, Peer::is_in_sync)
    }

    /// Waits until the peer is ready, or the time is over. The latter is no error: the claim checks
    /// DRBD itself after the promotion.
    fn wait_for(&self, peer: &Peer, is_ready: fn(&Peer) -> bool) -> Result<(), Message> {
        let has_ready_peer = |replica: &Replica| {
            let mut peers = replica.peers.iter();
            peers.any(|now| now.name == peer.name && is_ready(now))
        };
        connections::wait_until(self.system, self.drbd, &self.file.resource, has_ready_peer)?;
        Ok(())
    }

    /// The resource as the kernel shows it now.
    fn read_replica(&self) -> Result<Replica, Message> {
        connections::wait_until(self.system, self.drbd, &self.file.resource, |_| true)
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
    get_gi::ReadAhead::default()
        .generations(system, slice::from_ref(name))
        .remove(name)
}
