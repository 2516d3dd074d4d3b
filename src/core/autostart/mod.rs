//! What `xen-drbd-auto` adds to a start.
//!
//! * [`boot_state`]: the decisions since boot.

pub mod boot_state;
mod stored_entry;
