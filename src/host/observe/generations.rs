//! Reads the UUIDs by which DRBD tells generations of data apart (`get-gi`). They have two uses:
//!
//! * With three or more disks, two connected ones can disagree although DRBD does not show it.
//!   Their generations reveal that.
//! * A replica whose generation is in the record [`StaleGenerations`] lacks all that was written since.

use crate::core::drbd::{Connection, Peer, Replica, Role};
use crate::core::inventory::Inventory;
use crate::core::replication::forgotten_writes;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::stored::stale_generations::StaleGenerations;
use crate::core::view::DomuView;
use crate::host::cut_links;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::stale_generations::{self, Disks};
use crate::host::store::{record, resync_sources};
use crate::system::Look;
use std::cell::LazyCell;

impl DrbdState {
    pub(crate) fn disks<'a>(&'a self, system: &'a dyn Look, us: &'a HostName) -> Disks<'a> {
        Disks {
            system,
            us,
            configured: &self.conf.resources,
            replicas: &self.replicas,
            metadata: &self.metadata,
        }
    }

    /// Sets [`Replica::data_generation`] where there is a connected disk to compare it with. A
    /// generation that cannot be read is logged, and stays `None`.
    pub(crate) fn add_generations<'a>(
        &self,
        system: &dyn Look,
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
        wanted.retain(|replica| {
            self.needs_data_generation(replica)
                || may_be_split(replica)
                || forgotten_writes::needs_generation(replica)
        });
        self.read_generations_into(system, &mut wanted);
        let record = LazyCell::new(|| record::known(system));
        for replica in wanted {
            if replica.differs_from_a_peer() {
                replica.last_writer = record.last_writers.get(&replica.resource).cloned();
                if replica.role == Role::Secondary && replica.peers.len() > 1 {
                    replica.resync_sources = resync_sources::of(system, replica);
                }
            }
        }
    }

    fn read_generations_into(&self, system: &dyn Look, replicas: &mut [&mut Replica]) {
        let names = unique(replicas.iter().map(|replica| replica.resource.clone()));
        let generations = self.metadata.generations(system, &names);
        for replica in replicas {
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
pub(crate) fn add_to_inventory(system: &dyn Look, drbd: &DrbdState, inventory: &mut Inventory) {
    let in_views = inventory.views.iter_mut().flat_map(replicas_of);
    drbd.add_generations(system, inventory.replicas.iter_mut().chain(in_views));
    // A failover compares these with a third host that only ssh reaches.
    let mut idle = Vec::from_iter(&mut inventory.replicas);
    idle.retain(|it| {
        let file = drbd.configured_resource(&it.resource);
        it.data_generation.is_none() && file.is_some_and(|file| it.may_meet_third_over_ssh(file))
    });
    drbd.read_generations_into(system, &mut idle);
}

impl HostState {
    /// The record as it was when this state first needed it.
    pub(crate) fn left_behind(&self, system: &dyn Look) -> &StaleGenerations {
        self.lazy
            .left_behind
            .get_or_init(|| stale_generations::read(system))
    }

    /// Whether the disk has the newest data, although DRBD does not call it UpToDate.
    pub(crate) fn is_newest_despite_drbd(&self, system: &dyn Look, name: &ResourceName) -> bool {
        let disks = self.drbd.disks(system, &self.host);
        self.drbd.is_consistent_but_newest(system, name)
            || cut_links::is_unwritten(disks, self.left_behind(system), name)
    }
}

/// The own and the shared replicas of a domU, for [`DrbdState::add_generations`].
pub(crate) fn replicas_of(view: &mut DomuView) -> impl Iterator<Item = &mut Replica> {
    let own = view.replicas.iter_mut();
    own.chain(&mut view.shared_replicas)
        .map(|resource| &mut resource.replica)
}
