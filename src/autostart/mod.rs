//! `xen-drbd-auto`: starts the domUs of its folder at boot, and waits for those that cannot start
//! yet.

pub(crate) mod metrics;
pub(crate) mod no_saving;
pub(crate) mod pause;
pub mod poll;
pub(crate) mod round;
pub(crate) mod service;
pub(crate) mod status;
