//! The data of snapshots, and what is written to a DRBD device from Dom0.
//!
//! The data of a disk is the last heartbeat of each guest. A text in its first block is one more key
//! among those, so that it reaches the same replicas. So is the place where a rollback has left off.

use crate::model::{Fleet, Millis};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use xen_drbd::core::drbd::Role;

const FIRST_BLOCK: &str = "first block: ";
const FIRST_BLOCK_BYTES: u64 = 4096;

/// Its value is the first byte that a rollback has not written back, or has passed over.
const NOT_WRITTEN_BACK: &str = "not written back from byte";

/// What a heartbeat changes on a disk.
const BEAT_BYTES: u64 = 4096;

/// As measured on the emulated hosts of `tests/real`.
const SNAPSHOT_TIME: Millis = 2500;

pub type Beats = BTreeMap<String, u64>;

impl Fleet {
    /// The resource and the position of the volume, for a DRBD device or for the disk below it.
    fn volume_at(&self, host: &str, path: &str) -> Option<(String, usize)> {
        let mut own = self.resources.iter().filter(|it| it.is_in_file_of(host));
        own.find_map(|resource| {
            let volumes = resource.volumes_on(host).into_iter();
            let mut paths = volumes.zip(resource.disks_on(host));
            let position = paths.position(|(volume, disk)| {
                disk == path || path == format!("/dev/drbd{}", volume.minor)
            })?;
            Some((resource.name.clone(), position))
        })
    }

    /// A device without a good disk reads from a peer.
    pub(crate) fn beats_at(&self, host: &str, path: &str) -> Option<Beats> {
        let (resource, position) = self.volume_at(host, path)?;
        let mut replica = self.replica(host, &resource)?;
        if path.starts_with("/dev/drbd") && !replica.is_up_to_date() {
            let peers = replica.connected();
            let mut peers = peers.filter_map(|(peer, _)| self.replica(peer, &resource));
            replica = peers.find(|it| it.is_up_to_date())?;
        }
        replica.data.get(position).cloned()
    }

    /// `None`: this is no disk with a text in its first block.
    pub fn first_block_text(&self, host: &str, path: &str, length: usize) -> Option<Vec<u8>> {
        let beats = self.beats_at(host, path)?;
        let text = beats.keys().find_map(|it| it.strip_prefix(FIRST_BLOCK))?;
        let mut block = text.as_bytes().to_vec();
        block.resize(length, 0);
        Some(block)
    }

    /// Changes the data of each replica that a write to the device reaches.
    fn write_from_dom0(
        &mut self,
        host: &str,
        device: &str,
        change: impl Fn(&mut Beats),
    ) -> io::Result<()> {
        let found = self.volume_at(host, device);
        let (resource, position) = found.ok_or(io::ErrorKind::NotFound)?;
        let replica = self.replica(host, &resource).expect("a replica");
        assert!(
            replica.openers.is_empty(),
            "{host} writes to {resource} while a guest has it"
        );
        if replica.role != Role::Primary || !self.write_beat(host, &resource, position, "", 0) {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        let replicas = self.resource_mut(&resource).expect("a resource");
        for replica in replicas.on.values_mut() {
            if replica.data[position].remove("").is_some() {
                change(&mut replica.data[position]);
            }
        }
        Ok(())
    }

    /// A guest must not run while the text is there. Without it, the guest has what the disk has.
    pub fn write_first_block(&mut self, host: &str, device: &str, block: &[u8]) -> io::Result<()> {
        let text = String::from_utf8_lossy(block).replace('\0', "");
        self.write_from_dom0(host, device, |beats| {
            beats.retain(|key, _| !key.starts_with(FIRST_BLOCK));
            if !text.is_empty() {
                beats.insert(format!("{FIRST_BLOCK}{text}"), 0);
            }
        })?;
        if text.is_empty() {
            let mut beats = self.beats_at(host, device).unwrap_or_default();
            beats.remove(NOT_WRITTEN_BACK);
            // A guest that has got its name since the snapshot has no heartbeat in it.
            if let Some((resource, _)) = self.volume_at(host, device) {
                for (name, guest) in &self.guests {
                    if guest.resources.first() == Some(&resource) {
                        beats.entry(name.clone()).or_default();
                    }
                }
            }
            for (guest, beat) in beats {
                let acknowledged = self.acknowledged.entry(guest).or_default();
                *acknowledged = beat.min(*acknowledged);
            }
        }
        Ok(())
    }

    /// The heartbeats lie at the end of a disk. Until the copy has got there, the disk has none.
    /// It equals the snapshot only if the parts leave no gap behind the first block.
    pub fn copy_from_snapshot(
        &mut self,
        host: &str,
        source: &str,
        device: &str,
        part: &Range<u64>,
    ) -> io::Result<u64> {
        let snapshot = self.logical_volume(host, source);
        let snapshot = snapshot.ok_or(io::ErrorKind::NotFound)?.clone();
        if snapshot.used_percent >= 100 || snapshot.is_skipped {
            return Err(io::Error::from_raw_os_error(5));
        }
        let is_last = part.end >= snapshot.device_bytes;
        self.write_from_dom0(host, device, |beats| {
            let mut reached = *beats.get(NOT_WRITTEN_BACK).unwrap_or(&FIRST_BLOCK_BYTES);
            if part.start <= reached {
                reached = part.end;
            }
            beats.retain(|key, _| key.starts_with(FIRST_BLOCK));
            if reached < snapshot.device_bytes {
                beats.insert(NOT_WRITTEN_BACK.to_string(), reached);
            }
            if is_last {
                beats.extend(snapshot.beats.clone());
            }
        })?;
        Ok(if is_last { BEAT_BYTES } else { 0 })
    }

    /// How long it takes to read or write so many bytes.
    pub fn disk_time(&self, bytes: u64) -> Millis {
        self.disk_speed
            .map_or(0, |speed| bytes * 1000 / (speed << 20))
    }

    /// How long a snapshot takes from now, with the wait for the lock of the host's first group.
    /// Without a disk speed it takes no time.
    pub fn time_for_snapshot(&mut self, host: &str) -> Millis {
        let (now, is_timed) = (self.clock, self.disk_speed.is_some());
        let Some(group) = self.host_mut(host).groups.first_mut().filter(|_| is_timed) else {
            return 0;
        };
        group.locked_until = group.locked_until.max(now) + SNAPSHOT_TIME;
        group.locked_until - now
    }

    /// A snapshot volume that has other data on one host than on another.
    pub fn unequal_snapshot(&self) -> Option<&str> {
        let volumes = || self.hosts.values().flat_map(|host| &host.volumes);
        let mut unequal = volumes()
            .filter(|one| volumes().any(|it| it.name == one.name && it.beats != one.beats));
        unequal.next().map(|it| it.name.as_str())
    }
}
