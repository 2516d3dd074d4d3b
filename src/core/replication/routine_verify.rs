//! Decides which part of which disk the timer compares with its replicas next.
//!
//! A disk is compared in slices, and a host begins at most one slice at each run of the timer. That
//! throttles the work without a change to DRBD's options, and a lost link costs only one slice.
//!
//! The Primary compares each disk once a month. With three or more hosts, DRBD 9 can take a standby
//! for current although it has missed writes (docs/versions.md). So a host that has booted, has lost
//! a link while no host was Primary, or has ended a stuck resync *owes* a verify of its own disk.

use crate::core::drbd::{ConfiguredVolume, Disk, Peer, Replica, Replication, ResourceConfig, Role};
use crate::core::report::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ops::Range;

const MONTH_SECONDS: u64 = 30 * 86_400;

const RETRY_SECONDS: u64 = 600;

/// 2 GiB. With one slice a minute, a host reads about 35 MB/s, and gets through 80 TiB in a month.
const SLICE_SECTORS: u64 = 4 << 20;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VerifySchedule {
    disks: BTreeMap<ResourceName, VerifyProgress>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct VerifyProgress {
    /// When the monthly verify is due, in seconds since 1970.
    due: u64,
    is_owed: bool,
    /// When DRBD has last refused to verify the disk.
    refused_at: Option<u64>,
    /// The id of the boot in which the timer has last seen the disk.
    boot: String,
    /// The position in drbd.conf of the volume to go on with, and the sector in it.
    volume: usize,
    sector: u64,
    /// The slice at that place was begun, with these peers. It counts if the next run finds them connected.
    begun_with: Vec<String>,
}

/// A guest's disk on this host.
pub(crate) struct DiskToVerify<'a> {
    pub replica: &'a Replica,
    pub configured: &'a ResourceConfig,
}

pub(crate) struct Slice<'a> {
    pub configured: &'a ResourceConfig,
    pub peers: Vec<&'a Peer>,
    pub volume: &'a ConfiguredVolume,
    pub sectors: Range<u64>,
}

impl VerifySchedule {
    pub(crate) fn owe(&mut self, resource: &ResourceName) {
        let progress = self.disks.entry(resource.clone()).or_default();
        progress.rewind();
        progress.is_owed = true;
    }

    pub(crate) fn is_owed(&self, resource: &ResourceName) -> bool {
        self.disks.get(resource).is_some_and(|it| it.is_owed)
    }

    pub(crate) fn keep_only(&mut self, is_configured: impl Fn(&ResourceName) -> bool) {
        self.disks.retain(|name, _| is_configured(name));
    }

    /// Records what has happened since the last run. `size_of` gives the sectors of a volume. Returns
    /// the resources whose verify has ended.
    pub(crate) fn update(
        &mut self,
        disks: &[DiskToVerify<'_>],
        boot: &str,
        now: u64,
        size_of: impl Fn(&ConfiguredVolume) -> Option<u64>,
    ) -> Vec<ResourceName> {
        let mut ended = Vec::new();
        for disk in disks {
            let (name, replica) = (&disk.configured.resource, disk.replica);
            let first = || VerifyProgress {
                due: now + offset_in_month(name),
                ..VerifyProgress::default()
            };
            let progress = self.disks.entry(name.clone()).or_insert_with(first);
            let has_booted = !progress.boot.is_empty() && progress.boot != boot;
            progress.boot = boot.to_string();
            // A clock that was ahead must not put the next verify off.
            progress.due = progress.due.min(now + MONTH_SECONDS);
            let is_connected = |name: &String| replica.connected_peers().any(|it| it.name == *name);
            if has_booted || !progress.begun_with.iter().all(is_connected) {
                progress.begun_with.clear();
            }
            if !progress.begun_with.is_empty()
                && disk.is_at_rest()
                && progress.advance(disk.configured, &size_of)
            {
                progress.rewind();
                (progress.due, progress.is_owed) = (now + MONTH_SECONDS, false);
                ended.push(name.clone());
            }
            let is_unused = replica.role != Role::Primary && !replica.peer_is_primary();
            if replica.peers.len() > 1 && (has_booted || (is_unused && !replica.is_connected())) {
                self.owe(name);
            }
        }
        ended
    }

    /// The slice to compare now. An owed verify comes first, and then the one that is due longest.
    pub(crate) fn next_slice<'a>(
        &self,
        disks: &[DiskToVerify<'a>],
        us: &HostName,
        now: u64,
    ) -> Option<Slice<'a>> {
        // A verify or a resync of any disk has the host to itself.
        if !disks.iter().all(DiskToVerify::is_at_rest) {
            return None;
        }
        let mut candidates = Vec::new();
        for disk in disks.iter().filter(|it| it.can_be_compared()) {
            let progress = self.disks.get(&disk.configured.resource)?;
            let is_put_off = progress
                .refused_at
                .is_some_and(|it| now.abs_diff(it) < RETRY_SECONDS);
            if !is_put_off && (progress.is_owed || (progress.due <= now && disk.is_led_by(us))) {
                candidates.push((disk, progress));
            }
        }
        let (disk, progress) = candidates
            .into_iter()
            .min_by_key(|(_, it)| (!it.is_owed, it.due))?;
        let volumes = &disk.configured.volumes;
        Some(Slice {
            configured: disk.configured,
            peers: disk.peers_to_compare(),
            volume: volumes.get(progress.volume).or(volumes.last())?,
            sectors: progress.sector..progress.sector + SLICE_SECTORS,
        })
    }

    pub(crate) fn record_begun(&mut self, slice: &Slice<'_>) {
        if let Some(progress) = self.disks.get_mut(&slice.configured.resource) {
            progress.begun_with = Vec::from_iter(slice.peers.iter().map(|it| it.name.clone()));
            progress.refused_at = None;
        }
    }

    /// The disks that DRBD refuses to verify, although that has been due for a month.
    pub(crate) fn overdue(&self, now: u64) -> Vec<&ResourceName> {
        let is_overdue = |it: &VerifyProgress| {
            it.refused_at
                .is_some_and(|at| at > it.due + MONTH_SECONDS && now < at + MONTH_SECONDS)
        };
        let overdue = self.disks.iter().filter(|(_, it)| is_overdue(it));
        overdue.map(|(name, _)| name).collect()
    }

    /// Lets the other disks go first, after DRBD has refused to verify this one.
    pub(crate) fn put_off(&mut self, resource: &ResourceName, now: u64) {
        if let Some(progress) = self.disks.get_mut(resource) {
            progress.refused_at = Some(now);
        }
    }
}

impl VerifyProgress {
    fn rewind(&mut self) {
        (self.volume, self.sector) = (0, 0);
        self.begun_with.clear();
    }

    /// Moves behind the slice. Returns whether that was the last one.
    fn advance(
        &mut self,
        configured: &ResourceConfig,
        size_of: impl Fn(&ConfiguredVolume) -> Option<u64>,
    ) -> bool {
        self.begun_with.clear();
        self.sector += SLICE_SECTORS;
        let size = configured.volumes.get(self.volume).and_then(size_of);
        if size.is_none_or(|size| self.sector >= size) {
            (self.volume, self.sector) = (self.volume + 1, 0);
        }
        self.volume >= configured.volumes.len()
    }
}

impl<'a> DiskToVerify<'a> {
    fn is_at_rest(&self) -> bool {
        let mut volumes = self.replica.connected_peers().flat_map(|it| &it.volumes);
        volumes.all(|it| it.replication == Replication::Established)
    }

    /// Differences that are known wait for the operator. Two Primaries are a migration, or a shared
    /// resource, on which a block may be written on one host while the other reads it.
    fn can_be_compared(&self) -> bool {
        let replica = self.replica;
        let peers = self.peers_to_compare();
        let is_current = |peer: &&Peer| peer.volumes.iter().all(|it| it.disk == Disk::UpToDate);
        replica.is_up_to_date()
            // A guest that runs on after a host's death cannot wait for that host.
            && (replica.role == Role::Primary || (replica.is_connected() && replica.peers_are_up_to_date()))
            && peers.iter().all(is_current)
            && !replica.differs_from_a_peer()
            && !(replica.role == Role::Primary && replica.peer_is_primary())
            && !self.configured.peers.iter().any(|it| it.has_no_verify_alg)
            && !peers.is_empty()
    }

    /// Without a Primary, the first host by name does the monthly verify.
    fn is_led_by(&self, us: &HostName) -> bool {
        let others = self.configured.peers.iter().filter(|it| !it.diskless);
        let is_first = others
            .flat_map(|it| &it.hosts)
            .all(|it| us.as_str() < it.as_str());
        self.replica.role == Role::Primary || (!self.replica.peer_is_primary() && is_first)
    }

    /// Two standbys get a write at different moments, so beside a Primary only that is compared.
    fn peers_to_compare(&self) -> Vec<&'a Peer> {
        let has_primary = self.replica.peer_is_primary();
        let peers = self.replica.connected_peers().filter(|it| !it.is_client());
        peers
            .filter(|it| !has_primary || it.role == Role::Primary)
            .collect()
    }
}

/// Spreads the disks over the first month.
fn offset_in_month(resource: &ResourceName) -> u64 {
    let digest = Sha256::digest(resource.as_str());
    u64::from(u32::from_be_bytes([
        digest[0], digest[1], digest[2], digest[3],
    ])) % MONTH_SECONDS
}

#[cfg(test)]
#[path = "routine_verify_tests.rs"]
mod tests;
