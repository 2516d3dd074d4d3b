//! The superblock of DRBD's internal metadata, whose first fields are alike in 8.4 and 9. `drbdmeta`
//! would need a minor that is free to read it.

use crate::core::drbd::generation::ROLE_BIT;
use crate::core::words::size::Size;
use std::ops::Range;

/// Of 8.4, of 8.4 while it is attached, and of 9.
const MAGICS: [u32; 3] = [0x8374_026b, 0x8374_026c, 0x8374_026d];

const CONSISTENT: u32 = 1;

pub(crate) struct Superblock {
    device_sectors: u64,
    /// The current UUID, without the role.
    pub generation: u64,
    pub is_consistent: bool,
    metadata_sectors: u32,
}

impl Superblock {
    /// It is in the last whole 4 KiB of a volume.
    pub(crate) fn offset(volume: Size) -> Option<u64> {
        Some((volume.0 / 4096).checked_sub(1)? * 4096)
    }

    pub(crate) fn parse(block: &[u8]) -> Option<Superblock> {
        let u64_at = |at: usize| Some(u64::from_be_bytes(*block.get(at..)?.first_chunk()?));
        let u32_at = |at: usize| Some(u32::from_be_bytes(*block.get(at..)?.first_chunk()?));
        MAGICS.contains(&u32_at(60)?).then_some(Superblock {
            device_sectors: u64_at(0)?,
            generation: u64_at(8)? & !ROLE_BIT,
            is_consistent: u32_at(56)? & CONSISTENT != 0,
            metadata_sectors: u32_at(64)?,
        })
    }

    /// The bytes of the volume between the end of its device and the metadata. `None` unless this
    /// is the superblock of a device of this size: a removed volume may have left one there.
    pub(crate) fn space_before_metadata(&self, device: Size, volume: Size) -> Option<Range<u64>> {
        let metadata = u64::from(self.metadata_sectors) * 512;
        let end = (Superblock::offset(volume)? + 4096).checked_sub(metadata)?;
        (self.device_sectors == device.0 / 512).then(|| device.0.next_multiple_of(4096)..end)
    }
}
