//! What `xen-drbd-auto` adds to a start.
//!
//! * [`diary`]: the decisions since boot.
//! * [`pause`]: the time between two starts.

pub mod diary;
