//! Starts a domU, whoever asks for it. [`crate::core::start`] decides.

pub(crate) mod better_replica;
pub(crate) mod claim;
pub(crate) mod create;
pub(crate) mod dead_hosts;
pub(crate) mod inquiry;
pub(crate) mod lock;
pub(crate) mod memory;
mod other_survivors;
pub(crate) mod procedure;
pub(crate) mod promotion;
pub(crate) mod single;
