//! LZ4 blocks, compiled for speed.
//!
//! The functions of `lz4_flex` are inlined into their caller, and get its level of optimisation.
//! xen-drbd is compiled for size, which makes unpacking take more than twice as long. Cargo sets
//! that level for a whole crate, so the callers have this one to themselves.

use lz4_flex::block;

/// The room that [`compress`] needs for content of this length.
pub const fn room_for(length: usize) -> usize {
    block::get_maximum_output_size(length)
}

/// Returns the length of the block, or `None` if the room is too small.
#[inline(never)]
pub fn compress(content: &[u8], room: &mut [u8]) -> Option<usize> {
    block::compress_into(content, room).ok()
}

/// Returns the length of the content, or `None` if the block is damaged or the room is too small.
#[inline(never)]
pub fn decompress(block: &[u8], room: &mut [u8]) -> Option<usize> {
    block::decompress_into(block, room).ok()
}
