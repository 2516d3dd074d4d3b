//! Keeps this host's record of the generations that were left behind, and compares the disks here
//! with it. [`crate::core::stored::stale_generations`] has the rules.
//!
//! [`own_notes`] writes what this host sees and does.

pub(crate) mod own_entries;

use crate::core::drbd::generation::{DataGeneration, VolumeUuids};
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::stale_generations::{OldGeneration, StaleGenerations};
use crate::core::stored::state_file::Moment;
use crate::drbd::DrbdError;
use crate::drbd::get_gi::ReadAhead;
use crate::host::store::record;
use crate::system::{Look, System};

/// What can be read of them. A start takes them from a [`record::WholeRecord`].
pub(crate) fn read(system: &dyn Look) -> StaleGenerations {
    record::known(system).left_behind.clone()
}

fn change(
    system: &dyn System,
    edit: impl Fn(&mut StaleGenerations, Moment),
) -> Result<(), Message> {
    let now = Moment::from(system.now());
    record::remember(system, |record| edit(&mut record.left_behind, now))
}

/// The replicas of this host, and the way to their metadata.
#[derive(Clone, Copy)]
pub(crate) struct Disks<'a> {
    pub system: &'a dyn Look,
    pub us: &'a HostName,
    pub configured: &'a [ResourceConfig],
    pub replicas: &'a [Replica],
    pub metadata: &'a ReadAhead,
}

impl<'a> Disks<'a> {
    pub(crate) fn find(self, name: &ResourceName) -> Option<(&'a Replica, &'a ResourceConfig)> {
        let replica = self.replicas.iter().find(|it| it.resource == *name);
        replica.zip(self.configured.iter().find(|it| it.resource == *name))
    }

    /// The UUIDs of each volume. There are none without a disk.
    fn uuids(self, name: &ResourceName) -> Result<Vec<VolumeUuids>, DrbdError> {
        // `get-gi` is asked about a peer. Any will do, because the current UUIDs are the same.
        match self.find(name) {
            Some((replica, file))
                if !replica.peers.is_empty()
                    && !replica.volumes.iter().any(|it| it.disk.is_lost()) =>
            {
                self.metadata.uuids(self.system, file, &replica.peers[0])
            }
            _ => Ok(Vec::new()),
        }
    }

    /// The generation that this host has now.
    pub(crate) fn current(self, name: &ResourceName) -> Option<OldGeneration> {
        let volumes = self.uuids(name).ok().filter(|it| !it.is_empty())?;
        Some(OldGeneration {
            resource: name.clone(),
            host: self.us.clone(),
            uuids: BitmapUuids::of_current(&volumes),
        })
    }

    /// Why the disk here has old data although DRBD does not show that. No program is run unless the
    /// record has an old generation of the resource.
    pub(crate) fn old_data(
        self,
        record: &StaleGenerations,
        name: &ResourceName,
    ) -> Result<Option<OldGeneration>, DrbdError> {
        // The target of a resync keeps its generation until that ends.
        let old = record.old_generations(name);
        let replica = self.find(name).map(|(replica, _)| replica);
        let Some(replica) = replica.filter(|it| it.may_be_newest() && !old.is_empty()) else {
            return Ok(None);
        };
        let mut generation = DataGeneration::of(&self.uuids(name)?);
        if let Some(found) = record.find_old(name, &generation) {
            return Ok(Some(found));
        }
        // DRBD 8 begins a generation when it meets a Primary without a disk, even one that refuses
        // it. Until something is written, the data is still that of the generation before.
        let is_unwritten =
            |peer: &Peer| !peer.is_named() && replica.kib_written_without(peer) == Some(0);
        if replica.role != Role::Secondary || !replica.peers.iter().any(is_unwritten) {
            return Ok(None);
        }
        generation.current = generation.bitmap_uuids.clone();
        let mut own = old.into_iter().filter(|it| it.host == *self.us);
        Ok(own.find(|it| it.uuids.is_current_in(&generation)))
    }

    /// The resources with old data, or of which that cannot be ruled out.
    pub(crate) fn with_old_data(
        self,
        record: &StaleGenerations,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> Vec<ResourceName> {
        let mut names = Vec::from_iter(record.resources().cloned());
        names.retain(|it| is_wanted(it) && !matches!(self.old_data(record, it), Ok(None)));
        names
    }

    /// The generations that may have outgrown entries of the `record`.
    fn newer_generations(self, record: &StaleGenerations) -> Vec<OldGeneration> {
        let replicas = self.replicas.iter().filter(|it| record.may_be_outgrown(it));
        Vec::from_iter(replicas.filter_map(|it| self.current(&it.resource)))
    }

    /// Ends the entries that those have outgrown. With `may_accept`, data that is in use counts as
    /// chosen.
    fn end_outgrown(
        self,
        record: &mut StaleGenerations,
        newer: &[OldGeneration],
        may_accept: bool,
    ) {
        let now = Moment::from(self.system.now());
        for current in newer {
            if let Some((replica, file)) = self.find(&current.resource) {
                let is_in_use = replica.role == Role::Primary || replica.peer_is_primary();
                let user = is_in_use.then_some(&replica.role);
                record.end_outgrown(current.clone(), file, user, may_accept, now);
            }
        }
    }

    /// Saves what other hosts have told of the resources that they share with this one. Returns
    /// whether that was news.
    pub(crate) fn learn<'t>(
        self,
        system: &dyn System,
        told: impl IntoIterator<Item = (&'t HostName, StaleGenerations)>,
    ) -> bool {
        let mut news = StaleGenerations::default();
        for (host, record) in told {
            let is_shared = |name: &ResourceName| {
                let mut files = self.configured.iter();
                files.any(|it| it.resource == *name && it.may_have_host(host))
            };
            news.merge(&record.about(is_shared));
        }
        if news.is_empty() {
            return false;
        }
        let known = read(self.system);
        let mut merged = known.clone();
        merged.merge(&news);
        news.retain(|entry| {
            merged.contains(entry) && !known.entries_of(&entry.data.resource).contains(entry)
        });
        // A peer may know that it has gone on before DRBD here does, so nothing is accepted.
        let newer = self.newer_generations(&news);
        self.end_outgrown(&mut news, &newer, false);
        merged.clone_from(&known);
        merged.merge(&news);
        if merged == known {
            return false;
        }
        let saved = change(system, |all, _| all.merge(&news));
        self.system.log_error(saved);
        true
    }
}
