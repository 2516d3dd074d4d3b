//! The data that `xen-drbd-auto` keeps between its rounds. Whether a domU may start is decided in
//! [`crate::core::start`].
//!
//! * [`boot_state`]: the decisions since boot.

pub mod boot_state;
mod stored_entry;
