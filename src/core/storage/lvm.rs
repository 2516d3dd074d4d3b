//! LVM's volumes and groups, and how large a volume below DRBD has to be.

use crate::core::report::advice::Advice;
use crate::core::report::size::{MIB, Size};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The words in the name of a volume that is being made, and of one that was left behind.
const NEW: &str = "-new-";
const LEFT: &str = "-left-";

/// For the new volume of a cancelled move, which must not get the name of the old one on another host.
const PART: &str = "-part-";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeName {
    pub group: String,
    pub name: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LvmVolume {
    pub name: VolumeName,
    pub size: Size,
    pub tags: Vec<String>,
    pub is_open: bool,
    /// It takes its space from a pool, and not from the group.
    pub is_thin: bool,
    /// The name of that pool.
    pub pool: Option<String>,
    /// That pool zeroes a block before its first use.
    #[serde(default)]
    pub zeroes_new_blocks: bool,
    /// Only an active thin pool has this.
    pub free_in_pool: Option<Size>,
    #[serde(default)]
    pub is_raid: bool,
    /// LVM does not extend it then. The snapshots of a thin volume do not count.
    #[serde(default)]
    pub has_snapshot: bool,
    pub uuid: Option<String>,
    /// It is active, and no snapshot that has overflowed or is being merged.
    #[serde(default)]
    pub is_readable: bool,
    /// What a snapshot outside a pool has for the changes to its origin.
    pub room: Option<Size>,
    /// Of that room, or of a thin pool.
    pub used_percent: Option<u8>,
}

/// The volume that takes the changes since a snapshot, and how full it is. That is the snapshot's
/// own volume, or its thin pool.
pub(crate) struct SnapshotSpace {
    pub volume: VolumeName,
    pub percent: u8,
    size: Size,
}

impl SnapshotSpace {
    pub(crate) fn advice(&self) -> Advice {
        let more_mib = (self.size.0 / 2).div_ceil(MIB);
        Advice::Fix(format!("lvextend -L +{more_mib}m {}", self.volume))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct VolumeGroup {
    pub name: String,
    pub free: Size,
    pub extent: Size,
    /// One of its disks is missing, so LVM refuses to change it.
    pub is_partial: bool,
    /// It is on a shared resource, or inside a guest's disk.
    #[serde(default)]
    pub is_on_drbd: bool,
    /// The logical sector sizes of its disks, in bytes. It is empty if they are not known.
    #[serde(default)]
    pub sector_sizes: Vec<u32>,
    /// A disk whose sector size could not be read.
    pub unread_disk: Option<String>,
}

impl VolumeName {
    /// Reads `/dev/GROUP/NAME` or `/dev/mapper/GROUP-NAME`.
    pub(crate) fn of_path(path: &str) -> Option<VolumeName> {
        let (folder, file) = path.strip_prefix("/dev/")?.split_once('/')?;
        if file.contains('/') {
            return None;
        }
        if folder != "mapper" {
            return Some(VolumeName {
                group: folder.to_string(),
                name: file.to_string(),
            });
        }
        // The mapper doubles each dash of the two names.
        let marked = file.replace("--", "/");
        let (group, name) = marked.split_once('-')?;
        Some(VolumeName {
            group: group.replace('/', "-"),
            name: name.replace('/', "-"),
        })
    }

    pub(crate) fn path(&self) -> String {
        format!("/dev/{self}")
    }

    /// Its name until it is complete.
    pub(crate) fn temporary(&self, job_id: u32) -> VolumeName {
        self.with_suffix(NEW, job_id)
    }

    /// Its name when DRBD no longer uses it. So the `lvremove` does no harm on another host.
    pub(crate) fn left_behind(&self, job_id: u32) -> VolumeName {
        self.with_suffix(LEFT, job_id)
    }

    pub(crate) fn left_unfinished(&self, job_id: u32) -> VolumeName {
        self.with_suffix(PART, job_id)
    }

    pub(crate) fn before_it_was_left(&self) -> VolumeName {
        let end = self.name.rfind(LEFT).max(self.name.rfind(PART));
        let mut before = self.clone();
        before.name.truncate(end.unwrap_or(self.name.len()));
        before
    }

    fn with_suffix(&self, word: &str, job_id: u32) -> VolumeName {
        VolumeName {
            group: self.group.clone(),
            name: format!("{}{word}{job_id:08x}", self.name),
        }
    }

    /// Whether LVM takes this name and those made of it. They must also fit the mapper's 127 bytes.
    pub(crate) fn is_valid(&self) -> bool {
        const RESERVED: [&str; 16] = [
            "_cdata", "_cmeta", "_corig", "_cpool", "_cvol", "_imeta", "_iorig", "_mimage",
            "_mlog", "_pmspare", "_rimage", "_rmeta", "_tdata", "_tmeta", "_vdata", "_vorigin",
        ];
        let longest = self.left_behind(0).to_string();
        longest.len() + longest.matches('-').count() <= 120
            && !["snapshot", "pvmove"]
                .iter()
                .any(|word| self.name.starts_with(word))
            && !RESERVED.iter().any(|word| self.name.contains(word))
    }
}

impl fmt::Display for VolumeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group, self.name)
    }
}

/// The tag of the volumes that a job has made.
pub(crate) fn tag_of_job(job_id: u32) -> String {
    format!("xen-drbd-{job_id:08x}")
}

/// The tag of the volumes that a job has left behind.
pub(crate) const LEFT_BEHIND_TAG: &str = "xen-drbd-left";

/// The tag of a volume that only holds the extents by which another is to grow.
pub(crate) const PLACEHOLDER_TAG: &str = "xen-drbd-placeholder";

const ZEROS_TAG: &str = "xen-drbd-zeros-";

/// The tag of a volume that was extended from one size to the other by extents with zeros.
pub(crate) fn tag_of_zeros(from: Size, to: Size) -> String {
    format!("{ZEROS_TAG}{}-{}", from.0, to.0)
}

/// On a placeholder: the sizes between which it is to extend its volume.
pub(crate) fn tag_of_extension(from: Size, to: Size) -> String {
    format!("{PLACEHOLDER_TAG}-{}-{}", from.0, to.0)
}

impl LvmVolume {
    pub(crate) fn is_placeholder(&self) -> bool {
        self.is_incomplete() && self.tags.iter().any(|tag| tag == PLACEHOLDER_TAG)
    }

    pub(crate) fn is_placeholder_of(&self, volume: &VolumeName) -> bool {
        let job_id = self.abandoning_job();
        self.is_placeholder() && job_id.is_some_and(|id| self.name == volume.temporary(id))
    }

    pub(crate) fn tags_of_zeros(&self) -> impl Iterator<Item = &String> {
        self.tags.iter().filter(|tag| tag.starts_with(ZEROS_TAG))
    }

    /// From here to its end, it held zeros when it was last extended. A tag for another size says
    /// nothing, because somebody else has extended the volume since.
    pub(crate) fn start_of_zeros(&self) -> Option<u64> {
        self.tags_of_zeros().find_map(|tag| {
            let (from, to) = tag.strip_prefix(ZEROS_TAG)?.split_once('-')?;
            from.parse().ok().filter(|_| to.parse() == Ok(self.size.0))
        })
    }

    /// Of a snapshot among the `volumes` of its host. `None`: it has room for every block.
    pub(crate) fn snapshot_space(&self, volumes: &[LvmVolume]) -> Option<SnapshotSpace> {
        let is_pool = |it: &&LvmVolume| {
            it.name.group == self.name.group && Some(&it.name.name) == self.pool.as_ref()
        };
        let (volume, size) = match volumes.iter().find(is_pool) {
            Some(pool) => (pool, pool.size),
            None => (self, self.room.filter(|room| *room <= self.size)?),
        };
        Some(SnapshotSpace {
            volume: volume.name.clone(),
            percent: volume.used_percent?,
            size,
        })
    }

    pub(crate) fn was_made_by(&self, job_id: u32) -> bool {
        self.tags.contains(&tag_of_job(job_id))
    }

    /// Whether it still has its temporary name, and so has never been a replica.
    pub(crate) fn is_incomplete(&self) -> bool {
        let suffix = |id: u32| format!("{NEW}{id:08x}");
        self.abandoning_job()
            .is_some_and(|id| self.name.name.ends_with(&suffix(id)))
    }

    /// The job that has left it behind, or has not completed it. The name alone could be an
    /// operator's, and the tag alone stays on a volume that the operator uses again.
    pub(crate) fn abandoning_job(&self) -> Option<u32> {
        let id_after = |word| u32::from_str_radix(self.name.name.rsplit_once(word)?.1, 16).ok();
        let is_left = self.tags.iter().any(|tag| tag == LEFT_BEHIND_TAG);
        let incomplete = id_after(NEW).filter(|id| self.was_made_by(*id));
        incomplete.or(id_after(LEFT).or(id_after(PART)).filter(|_| is_left))
    }
}

impl VolumeGroup {
    /// The smallest volume that holds so much data, and DRBD's metadata for so many peers.
    pub(crate) fn size_for(&self, data: Size, peers: usize) -> Size {
        let mut volume = data.0;
        loop {
            let needed = data.0 + metadata_bytes(volume, peers);
            let needed = needed.next_multiple_of(self.extent.0.max(4096));
            if needed <= volume {
                return Size(volume);
            }
            volume = needed;
        }
    }
}

/// The superblock and the activity log, and for each peer one bit for every 4 KiB of the volume.
fn metadata_bytes(volume: u64, peers: usize) -> u64 {
    36 * 1024 + volume.div_ceil(128 * MIB) * 4096 * peers as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_room_for_the_metadata_and_no_more() {
        let group = VolumeGroup {
            unread_disk: None,
            name: "vg0".into(),
            free: Size(0),
            extent: Size(4 * MIB),
            is_partial: false,
            is_on_drbd: false,
            sector_sizes: vec![512],
        };
        // DRBD 8.4 shows this size on a volume of 64 MiB.
        assert_eq!(group.size_for(Size(65496 * 1024), 1), Size(64 * MIB));
        assert_eq!(group.size_for(Size(65500 * 1024), 1), Size(68 * MIB));
        assert_eq!(group.size_for(Size(1 << 40), 2), Size((1 << 40) + 68 * MIB));
    }

    #[test]
    fn both_paths_of_a_volume_are_read() {
        for path in ["/dev/my-vg/web-disk", "/dev/mapper/my--vg-web--disk"] {
            assert_eq!(
                VolumeName::of_path(path).unwrap().to_string(),
                "my-vg/web-disk"
            );
        }
        for path in [
            "/dev/sdb1",
            "/dev/zvol/tank/web",
            "/dev/mapper/crypt",
            "none",
        ] {
            assert_eq!(VolumeName::of_path(path), None);
        }
    }
}
