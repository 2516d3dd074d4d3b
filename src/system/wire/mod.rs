//! The two ends of the wire: between `xl migrate` and its ssh, and between sshd and the relay.
//! [`crate::core::wire`] has the format and the decisions.

mod bandwidth;
mod events;
pub(crate) mod receiver;
pub(crate) mod sender;

use rustix::pipe::fcntl_setpipe_size;
use std::os::fd::AsFd;

/// Makes room for two frames. What waits in a pipe when the domU is suspended adds to its pause, so
/// no more than that. It also works with a smaller pipe.
fn widen(pipe: impl AsFd) {
    let _ = fcntl_setpipe_size(pipe, 2 * crate::core::wire::frames::LARGEST);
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
