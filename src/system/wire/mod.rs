//! The two ends of the wire: between `xl migrate` and its ssh, and between sshd and the relay.
//! [`crate::core::wire`] has the format and the decisions.

mod bandwidth;
mod events;
mod intake;
mod queue;
pub(crate) mod receiver;
mod return_path;
pub(crate) mod sender;

use rustix::pipe::fcntl_setpipe_size;
use std::io::{self, Read};
use std::os::fd::AsFd;

/// How many frames fit into a pipe whose content no receipt accounts for. What waits there when the
/// domU is suspended adds to its pause.
const FEW_FRAMES: usize = 2;

/// How many frames fit into any other pipe. The link then has work for a moment in which this
/// program gets no processor.
const MORE_FRAMES: usize = 4;

/// Makes room for so many frames. It also works with a smaller pipe.
fn resize_pipe(pipe: impl AsFd, frames: usize) {
    let _ = fcntl_setpipe_size(pipe, frames * crate::core::wire::frames::MAX_FRAME_CONTENT);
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
