//! Carries the memory stream of a migration between two hosts. That path is the *wire*.
//!
//! On the source, `sender` sits between `xl migrate` and its ssh, and cuts the stream into
//! *frames*. On the target, `receiver` sits behind sshd, and turns them back into the stream for
//! the `xl` there. The target sends *receipts* for what it has passed on, so that the source knows
//! how much is still under way. [`crate::core::memory_stream`] has the format and the decisions.

mod bandwidth;
mod events;
mod intake;
mod queue;
pub(crate) mod receiver;
mod return_path;
pub(crate) mod sender;

use crate::core::memory_stream::frames::MAX_FRAME_CONTENT;
use rustix::pipe::fcntl_setpipe_size;
use std::io::{self, Read};
use std::os::fd::AsFd;

/// The size in frames of a pipe whose content the receipts do not account for. It is small, because
/// what waits there when the domU is suspended adds to its pause.
const SMALL_PIPE_FRAMES: usize = 2;

/// The size in frames of any other pipe. It is larger, so that the link stays busy while this
/// program gets no processor for a moment.
const LARGE_PIPE_FRAMES: usize = 4;

/// Makes room for so many frames. A failure is ignored, because a smaller pipe works too.
fn resize_pipe(pipe: impl AsFd, frames: usize) {
    let _ = fcntl_setpipe_size(pipe, frames * MAX_FRAME_CONTENT);
}

/// Reads what is there, and waits if nothing is. `None` at the end of the input.
fn read_some<'a>(from: &mut impl Read, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    loop {
        match from.read(buffer) {
            Ok(count @ 1..) => return Some(&buffer[..count]),
            Err(why) if why.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return None,
        }
    }
}

/// Whether the processor has instructions for AES-GCM.
pub(crate) fn has_aes() -> bool {
    #[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
    return is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
    false
}
