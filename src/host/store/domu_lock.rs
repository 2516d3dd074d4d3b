//! The names of the locks that keep two commands from working on one domU.

use crate::core::report::names::DomuName;

/// The name of the lock of the process that migrates, recovers or starts a domU.
pub(crate) fn lock_name(domu: &DomuName) -> String {
    format!("domu-{domu}")
}

/// The name of the lock of the process that receives a domU.
pub(crate) fn receive_lock_name(domu: &DomuName) -> String {
    format!("receive-{domu}")
}
