//! LZ4 blocks, compiled for speed.
//!
//! The functions of `lz4_flex` are inlined into their caller, and get its level of optimisation.
//! xen-drbd is compiled for size, which makes unpacking take more than twice as long. Cargo sets
//! that level for a whole crate, so the calls of `lz4_flex` are in a crate of their own.

use lz4_flex::block;

/// The size of the output buffer that [`compress`] needs for content of this length.
pub const fn room_for(length: usize) -> usize {
    block::get_maximum_output_size(length)
}

/// Compresses `content` into `room`. Returns the block's length, or `None` if `room` is too small.
#[inline(never)]
pub fn compress(content: &[u8], room: &mut [u8]) -> Option<usize> {
    block::compress_into(content, room).ok()
}

/// Unpacks `block` into `room`. Returns the length of the content, or `None` if the block is
/// damaged or `room` is too small.
#[inline(never)]
pub fn decompress(block: &[u8], room: &mut [u8]) -> Option<usize> {
    block::decompress_into(block, room).ok()
}
