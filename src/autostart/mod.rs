//! Starts domUs when DRBD proves that no other host runs them.

pub mod claim;
pub mod create;
pub(crate) mod facts;
pub mod metrics;
pub mod pause;
pub mod peers;
pub mod poll;
pub mod round;
pub mod service;
pub mod single;
pub mod status;
