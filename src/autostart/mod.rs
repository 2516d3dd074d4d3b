//! `xen-drbd-auto`: starts the domUs of its folder at boot, and waits for those that cannot start yet.

pub mod metrics;
pub mod pause;
pub mod poll;
pub mod round;
pub mod service;
pub mod status;
