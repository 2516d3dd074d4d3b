//! The logical volumes below DRBD. Only a fleet with [`Fleet::has_storage`] has them.
//!
//! The guests' data stays in the [`Replica`](super::Replica). A volume has what decides whether
//! that can be attached, and how large it is.

mod old_data;
mod snapshots;

use crate::model::{Fleet, Millis, Resource, Version};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use xen_drbd::core::drbd::Disk;

pub const EXTENT_BYTES: u64 = 4 << 20;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Group {
    pub name: String,
    pub bytes: u64,
    /// The logical sector size of its one disk.
    pub sector_bytes: u32,
    /// Until then, an `lvcreate` has its lock.
    #[serde(default)]
    pub locked_until: Millis,
    /// The extents of the volume that was removed last, if they hold zeros and are still free.
    #[serde(default)]
    pub free_zeros: Range<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogicalVolume {
    pub group: String,
    pub name: String,
    pub bytes: u64,
    pub tags: Vec<String>,
    /// The parts that were overwritten since it was created. The rest is an earlier guest's.
    pub overwritten: Vec<(u64, u64)>,
    /// The parts with neither zeros nor an earlier guest's data: DRBD's former metadata, and all
    /// that the volume had when the fleet was set up.
    #[serde(default)]
    pub own_parts: Vec<(u64, u64)>,
    /// Each volume that `lvcreate` makes has a stretch of extent numbers to itself.
    #[serde(default)]
    pub first_extent: u64,
    /// The size that the volume had when DRBD's metadata was put at its end.
    pub metadata_end: Option<u64>,
    /// DRBD 9: `max-peers` of that metadata. `None`: as many as drbd.conf has.
    #[serde(default)]
    pub slots: Option<usize>,
    /// The size that drbd-utils have noted, by which they find the metadata.
    pub noted_end: u64,
    /// DRBD has had it.
    pub has_held_data: bool,
    /// It was Inconsistent when it was renamed, and so taken from its replica.
    pub was_inconsistent: bool,
    pub kind: VolumeKind,
    pub uuid: u64,
    /// The data of a snapshot, and the size of the DRBD device when it was made.
    #[serde(default)]
    pub beats: snapshots::Beats,
    #[serde(default)]
    pub device_bytes: u64,
    /// Of a snapshot outside a pool. At 100 it has overflowed.
    #[serde(default)]
    pub used_percent: u8,
    /// LVM has not activated it, as is its default for a thin snapshot.
    #[serde(default)]
    pub is_skipped: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum VolumeKind {
    #[default]
    Linear,
    /// RAID 1, which takes twice its size.
    Raid,
    Pool,
    /// In the pool of this name. All of it has been written.
    Thin(String),
    /// Of the volume of this name.
    Snapshot(String),
    /// In the pool of this name, where it takes no room yet.
    ThinSnapshot(String),
}

/// A resize for which the peer still rewrites its bitmap.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PendingResize {
    pub due: Millis,
    pub host: String,
    pub resource: String,
    #[serde(default)]
    pub assumes_clean: bool,
}

impl LogicalVolume {
    pub fn path(&self) -> String {
        format!("/dev/{}/{}", self.group, self.name)
    }

    /// What so many bytes of it take from its group.
    pub fn cost_of(&self, bytes: u64) -> u64 {
        match self.kind {
            VolumeKind::Raid => 2 * bytes,
            VolumeKind::Thin(_) | VolumeKind::ThinSnapshot(_) => 0,
            _ => bytes,
        }
    }

    /// What `drbdmeta check-resize` does.
    pub fn move_metadata_by_note(&mut self) {
        if self.metadata_end == Some(self.noted_end) {
            self.metadata_end = Some(self.bytes);
            self.noted_end = self.bytes;
        }
    }
}

/// The superblock, the activity log and the bitmaps at the end of a volume.
fn metadata_bytes(volume: u64, peers: usize) -> u64 {
    36 * 1024 + (volume / 4096 / 8).next_multiple_of(4096) * peers as u64
}

/// The kernel's name of the disk of a host's first, second … group.
pub fn disk_of_group(position: usize) -> String {
    format!("sd{}", char::from(b'b' + position as u8))
}

impl Fleet {
    /// `word` is a path, or `GROUP/NAME`.
    pub fn logical_volume(&mut self, host: &str, word: &str) -> Option<&mut LogicalVolume> {
        let (group, name) = word.trim_start_matches("/dev/").split_once('/')?;
        let mut volumes = self.host_mut(host).volumes.iter_mut();
        volumes.find(|it| it.group == group && it.name == name)
    }

    pub fn free_bytes(&self, host: &str, group: &str) -> Option<u64> {
        let host = self.host(host);
        let total = host.groups.iter().find(|it| it.name == group)?.bytes;
        let own = host.volumes.iter().filter(|it| it.group == group);
        Some(total.saturating_sub(own.map(|it| it.cost_of(it.bytes)).sum()))
    }

    pub fn is_volume_open(&self, host: &str, path: &str) -> bool {
        self.resources.iter().any(|resource| {
            let replica = resource.on.get(host);
            replica.is_some_and(|it| it.up && !it.is_diskless())
                && resource.disks_on(host).iter().any(|disk| disk == path)
        })
    }

    /// Gives each replica without a disk what it would find on its volumes.
    pub(crate) fn look_at_volumes(&mut self, host: &str) {
        // Later versions do not look for the metadata on a volume that was extended.
        let finds_metadata = self.host(host).utils < Version::new(9, 26);
        for name in self.resources_of(host) {
            let replica = self.replica(host, &name).expect("listed");
            if replica.client || (replica.up && !replica.is_diskless()) {
                continue;
            }
            let disks = self.resource(&name).expect("listed").disks_on(host);
            let (mut is_blank, mut is_new) = (false, false);
            for disk in disks {
                let Some(volume) = self.logical_volume(host, &disk) else {
                    is_blank = true;
                    continue;
                };
                if finds_metadata {
                    volume.move_metadata_by_note();
                }
                if volume.metadata_end == Some(volume.bytes) {
                    volume.noted_end = volume.bytes;
                    is_new |= !std::mem::replace(&mut volume.has_held_data, true);
                } else {
                    is_blank = true;
                }
            }
            let replica = self.replica_mut(host, &name).expect("listed");
            if is_new {
                replica.create_meta_data();
            }
            replica.blank = is_blank;
        }
    }

    /// Changes each volume of a replica.
    pub fn change_volumes(
        &mut self,
        host: &str,
        resource: &str,
        change: impl Fn(&mut LogicalVolume),
    ) {
        for disk in self
            .resource(resource)
            .map_or(Vec::new(), |it| it.disks_on(host))
        {
            if let Some(volume) = self.logical_volume(host, &disk) {
                change(volume);
            }
        }
    }

    /// The size of the device that the connected hosts could have.
    pub fn possible_bytes(&mut self, host: &str, resource: &str) -> u64 {
        let members = self.partition(host, resource);
        let mut sizes = Vec::new();
        for member in &members {
            let disks = self
                .resource(resource)
                .expect("a resource")
                .disks_on(member);
            sizes.extend(self.logical_volume(member, &disks[0]).map(|it| {
                let slots = it.slots.unwrap_or((members.len() - 1).max(1));
                it.bytes.saturating_sub(metadata_bytes(it.bytes, slots))
            }));
        }
        sizes.into_iter().min().unwrap_or(0)
    }

    /// The resource that has this backing device.
    pub(crate) fn resource_on(&self, host: &str, path: &str) -> Option<&Resource> {
        let mut own = self.resources.iter().filter(|it| it.is_in_file_of(host));
        own.find(|it| it.disks_on(host).iter().any(|disk| disk == path))
    }

    /// The bytes between the end of the device and the metadata, if that is at the volume's end.
    pub fn unused_part(&mut self, host: &str, path: &str) -> Option<Range<u64>> {
        let volume = self.logical_volume(host, path)?.clone();
        let resource = self.resource_on(host, path)?;
        let peers = volume
            .slots
            .unwrap_or(self.other_hosts(host, &resource.name).len());
        (volume.metadata_end == Some(volume.bytes))
            .then(|| resource.bytes..volume.bytes - metadata_bytes(volume.bytes, peers))
    }

    /// Two that connect agree on the smaller limit (`receive_sizes`).
    pub(crate) fn share_size_limit(&mut self, name: &str, a: &str, b: &str) {
        let limits = [a, b].map(|host| self.replica(host, name).and_then(|it| it.size_limit));
        let Some(limit) = limits.into_iter().flatten().min() else {
            return;
        };
        for host in [a, b] {
            let replica = self.replica_mut(host, name).expect("a replica");
            replica.size_limit = (!replica.is_diskless()).then_some(limit);
        }
    }

    /// The disks of the groups and the logical volumes: the path, the kernel's name and the sector
    /// size of each.
    fn storage_devices(&self, host: &str) -> Vec<(String, String, u32)> {
        let host = self.host(host);
        let mut devices = Vec::new();
        for (position, group) in host.groups.iter().enumerate() {
            let name = disk_of_group(position);
            devices.push((format!("/dev/{name}"), name, group.sector_bytes));
            for (number, volume) in (1000..).zip(&host.volumes) {
                if volume.group == group.name {
                    devices.push((volume.path(), format!("dm-{number}"), group.sector_bytes));
                }
            }
        }
        devices
    }

    /// A fleet without storage shows a backing device only while DRBD lacks it: its path, the
    /// kernel's name, and whether it was attached since the boot.
    fn detached_devices(&self, host: &str) -> Vec<(String, String, bool)> {
        let mut devices = Vec::new();
        for resource in self.resources.iter().filter(|_| !self.has_storage) {
            let replica = resource.on.get(host);
            if let Some(replica) = replica.filter(|it| it.is_diskless() && !it.client) {
                for volume in &resource.volumes {
                    let name = format!("dm-{}", 2000 + volume.minor);
                    devices.push((volume.disk.clone(), name, replica.unattached.is_none()));
                }
            }
        }
        devices
    }

    pub fn resolve_storage(&self, host: &str, path: &str) -> Option<String> {
        if self
            .resource_on(host, path)
            .is_some_and(|it| it.on[host].is_late)
        {
            return None;
        }
        let mut devices = self.storage_devices(host).into_iter();
        let mut detached = self.detached_devices(host).into_iter();
        let name = devices.find(|it| it.0 == path).map(|it| it.1);
        let name = name.or_else(|| detached.find(|it| it.0 == path).map(|it| it.1))?;
        Some(format!("/dev/{name}"))
    }

    /// What sysfs has about them.
    pub fn storage_files(&self, host: &str) -> Vec<(String, String)> {
        let mut files = Vec::new();
        for (path, name, sector_bytes) in self.storage_devices(host) {
            let folder = format!("/sys/class/block/{name}");
            let volume = self.host(host).volumes.iter().find(|it| it.path() == path);
            // An attach writes to the metadata.
            let resource = self.resource_on(host, &path);
            let writes = match resource.map(|it| it.on[host].was_attached()) {
                Some(was_attached) => usize::from(was_attached),
                None => volume.map_or(0, |it| it.overwritten.len()),
            };
            let sectors = volume.map_or(2048, |it| it.bytes / 512);
            files.push((format!("{folder}/stat"), format!("0 0 0 0 0 0 {writes}\n")));
            files.push((format!("{folder}/size"), format!("{sectors}\n")));
            let zeroes = if self.disks_zero_blocks { 1 << 25 } else { 0 };
            files.push((
                format!("{folder}/queue/write_zeroes_max_bytes"),
                format!("{zeroes}\n"),
            ));
            files.push((
                format!("{folder}/queue/logical_block_size"),
                format!("{sector_bytes}\n"),
            ));
        }
        files.extend(self.attached_volume_files(host));
        for (_, name, was_attached) in self.detached_devices(host) {
            let (folder, writes) = (format!("/sys/class/block/{name}"), u8::from(was_attached));
            files.push((format!("{folder}/stat"), format!("0 0 0 0 0 0 {writes}\n")));
            files.push((format!("{folder}/size"), "2048\n".to_string()));
        }
        files
    }

    /// The link from each DRBD device to its volume. The model knows a volume only by its name, so
    /// one that was renamed is a device that no path leads to.
    fn attached_volume_files(&self, host: &str) -> Vec<(String, String)> {
        let devices = self.storage_devices(host);
        let mut files = Vec::new();
        for resource in self
            .resources
            .iter()
            .filter(|it| self.has_storage && it.is_in_file_of(host))
        {
            let replica = &resource.on[host];
            let volumes = resource
                .volumes_on(host)
                .into_iter()
                .zip(resource.disks_on(host));
            for ((volume, path), _) in volumes
                .zip(&replica.disks)
                .filter(|(_, disk)| replica.up && **disk != Disk::Diskless)
            {
                let device = devices.iter().find(|(known, ..)| *known == path);
                let name = device.map_or("dm-999", |(_, name, _)| name);
                files.push((
                    format!("/sys/class/block/drbd{}/slaves/{name}", volume.minor),
                    String::new(),
                ));
            }
        }
        files
    }

    /// `/var/lib/drbd/drbd-minor-N.lkbd`, in which drbd-utils note the size of a volume.
    pub fn size_note(&mut self, host: &str, path: &str) -> Option<String> {
        let minor = path
            .strip_prefix("/var/lib/drbd/drbd-minor-")?
            .strip_suffix(".lkbd")?;
        let mut own = self.resources.iter().filter(|it| it.is_in_file_of(host));
        let resource = own.find(|it| it.volumes_on(host)[0].minor.to_string() == minor)?;
        let disk = resource.disks_on(host).remove(0);
        Some(format!(
            "{}\t{disk}\n",
            self.logical_volume(host, &disk)?.noted_end
        ))
    }

    /// Whether the replica that has this volume, or had it last, is Inconsistent.
    pub fn is_inconsistent(&self, host: &str, volume: &LogicalVolume) -> bool {
        let mut own = self.resources.iter().filter(|it| it.on.contains_key(host));
        match own.find(|it| it.disks_on(host).contains(&volume.path())) {
            Some(resource) => resource.on[host].disks.contains(&Disk::Inconsistent),
            None => volume.was_inconsistent,
        }
    }

    /// DRBD's superblock, if that is what is read.
    pub fn superblock_part(&mut self, host: &str, path: &str, offset: u64) -> Option<Vec<u8>> {
        let mut volume = self.logical_volume(host, path)?.clone();
        if let VolumeKind::Snapshot(origin) = &volume.kind {
            let origin = format!("{}/{origin}", volume.group);
            volume = self.logical_volume(host, &origin)?.clone();
        }
        if offset != volume.bytes - 4096 {
            return None;
        }
        let mut sector = vec![0; 4096];
        if volume.metadata_end != Some(volume.bytes) {
            return Some(sector);
        }
        sector[59] = 0x80 | u8::from(!self.is_inconsistent(host, &volume));
        sector[60..64].copy_from_slice(&[0x83, 0x74, 0x02, 0x6b]);
        if let Some(unused) = self.unused_part(host, path) {
            let metadata = ((volume.bytes - unused.end) / 512) as u32;
            sector[..8].copy_from_slice(&(unused.start / 512).to_be_bytes());
            sector[64..68].copy_from_slice(&metadata.to_be_bytes());
        }
        // The data generation stays on a volume whose resource has left drbd.conf.
        for resource in &self.resources {
            let disks = resource.disks_on(host);
            if let Some(replica) = resource.on.get(host)
                && let Some(index) = disks.iter().position(|it| *it == volume.path())
            {
                let current = replica.current ^ ((index as u64) << 32);
                sector[8..16].copy_from_slice(&current.to_be_bytes());
            }
        }
        Some(sector)
    }

    /// A Primary of DRBD 8 takes all of its volumes when it connects: "No resync, but 8448 bits in
    /// bitmap!" Real hosts may need a second connect until both have the new size.
    pub(crate) fn grow_without_resync(&mut self, name: &str, a: &str, b: &str) {
        let before = self.resource(name).expect("a resource").bytes;
        if before == 0
            || self
                .replica(a, name)
                .is_some_and(|it| it.size_limit.is_some())
        {
            return;
        }
        let bytes = self.possible_bytes(a, name);
        // The volumes of `storage` have a part of an extent to spare.
        if bytes <= before + EXTENT_BYTES {
            return;
        }
        self.grow_device(name, bytes, &[a, b]);
        for (host, peer) in [(a, b), (b, a)] {
            self.change_volumes(host, name, |it| it.metadata_end = Some(it.bytes));
            self.link_mut(host, name, peer).expect("a link").differing += (bytes - before) >> 10;
        }
    }

    pub(crate) fn finish_resizes(&mut self) {
        let clock = self.clock;
        for pending in Vec::from_iter(self.pending_resizes.extract_if(.., |it| it.due <= clock)) {
            if self
                .replica(&pending.host, &pending.resource)
                .is_some_and(|it| it.up)
            {
                crate::programs::drbd_size::resize_now(
                    self,
                    &pending.host,
                    &pending.resource,
                    None,
                    pending.assumes_clean,
                );
            }
        }
    }

    /// The files in sysfs that have the sizes of a host's devices.
    pub fn size_files(&self, host: &str) -> Vec<(String, String)> {
        let mut files = Vec::new();
        for resource in self
            .resources
            .iter()
            .filter(|it| self.has_storage && it.stacked.is_empty())
        {
            let is_up = resource.on.get(host).is_some_and(|it| it.up);
            for volume in resource.volumes_on(host).iter().filter(|_| is_up) {
                let path = format!("/sys/class/block/drbd{}/size", volume.minor);
                files.push((path, format!("{}\n", resource.bytes / 512)));
            }
        }
        files
    }
}
