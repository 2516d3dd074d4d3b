//! The superblock of DRBD's internal metadata, whose first fields are alike in 8.4 and 9. `drbdmeta`
//! would need a minor that is free to read it.

use crate::core::drbd::generation::ROLE_BIT;
use crate::core::report::size::Size;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const MAGIC_OF_9: u32 = 0x8374_026d;
/// The first two are of 8.4, and of 8.4 while it is attached.
const MAGICS: [u32; 3] = [0x8374_026b, 0x8374_026c, MAGIC_OF_9];

const CONSISTENT: u32 = 1;

/// DRBD 9 has an entry of 32 bytes for each of 32 node ids. These bytes say which slot it has.
const SLOTS_OF_NODES: Range<usize> = 132..132 + 32 * 32;
const NO_SLOT: u32 = u32::MAX;

pub(crate) struct Superblock {
    device_sectors: u64,
    /// The current UUID, without the role.
    pub generation: u64,
    pub is_consistent: bool,
    metadata_sectors: u32,
    /// Only of DRBD 9.
    bitmap: Option<BitmapLayout>,
}

/// The metadata begins with the bitmap, which has one slot for each possible peer.
struct BitmapLayout {
    slots: u32,
    used_slots: usize,
    bytes_per_bit: u32,
    /// The activity log lies between the bitmap and the superblock.
    log_sectors: u32,
}

/// A peer keeps its slot until `forget-peer`, even if drbd.conf no longer has it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct BitmapSlots {
    pub all: usize,
    pub used: usize,
}

/// The bytes of a volume that its device can still get, and that DRBD does not touch before that.
pub(crate) struct UnusedSpace {
    pub data: Range<u64>,
    /// Its pages of the bitmap. DRBD 9 does not write them when it grows without a resync, and
    /// would take what they hold for marks at the next attach. For 8.4 this is empty.
    pub bitmap: Range<u64>,
}

impl Superblock {
    /// It is in the last whole 4 KiB of a volume.
    pub(crate) fn offset(volume: Size) -> Option<u64> {
        Some((volume.0 / 4096).checked_sub(1)? * 4096)
    }

    pub(crate) fn parse(block: &[u8]) -> Option<Superblock> {
        let u64_at = |at: usize| Some(u64::from_be_bytes(*block.get(at..)?.first_chunk()?));
        let u32_at = |at: usize| Some(u32::from_be_bytes(*block.get(at..)?.first_chunk()?));
        let nodes = SLOTS_OF_NODES.step_by(32);
        let bitmap = BitmapLayout {
            slots: u32_at(88)?,
            used_slots: nodes.filter(|at| u32_at(*at) != Some(NO_SLOT)).count(),
            bytes_per_bit: u32_at(80)?,
            log_sectors: u32_at(68)?.wrapping_neg(),
        };
        let has_slots = u32_at(60)? == MAGIC_OF_9 && bitmap.slots > 0 && bitmap.bytes_per_bit > 0;
        MAGICS.contains(&u32_at(60)?).then_some(Superblock {
            device_sectors: u64_at(0)?,
            generation: u64_at(8)? & !ROLE_BIT,
            is_consistent: u32_at(56)? & CONSISTENT != 0,
            metadata_sectors: u32_at(64)?,
            bitmap: has_slots.then_some(bitmap),
        })
    }

    /// `None` unless this is DRBD 9's superblock of a device of this size.
    pub(crate) fn slots(&self, device: Size) -> Option<BitmapSlots> {
        let layout = self.bitmap.as_ref()?;
        (self.device_sectors == device.0 / 512).then_some(BitmapSlots {
            all: layout.slots as usize,
            used: layout.used_slots,
        })
    }

    /// `None` unless this is the superblock of a device of this size: a removed volume may have
    /// left one there.
    pub(crate) fn unused_space(&self, device: Size, volume: Size) -> Option<UnusedSpace> {
        let superblock = Superblock::offset(volume)?;
        let metadata = (superblock + 4096).checked_sub(u64::from(self.metadata_sectors) * 512)?;
        let mut bitmap = 0..0;
        if let Some(layout) = &self.bitmap {
            // The slots are interleaved, and each has whole words of 64 bits (`drbd_bm_resize`).
            let words = device.0.div_ceil(u64::from(layout.bytes_per_bit) * 64);
            let used = (words * 8).checked_mul(layout.slots.into())?;
            let log = superblock.checked_sub(u64::from(layout.log_sectors) * 512)?;
            bitmap = metadata + used.next_multiple_of(4096)..log;
        }
        let data = device.0.next_multiple_of(4096)..metadata;
        (self.device_sectors == device.0 / 512).then_some(UnusedSpace { data, bitmap })
    }
}
