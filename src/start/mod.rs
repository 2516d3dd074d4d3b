//! Starts a domU, whoever asks for it. [`crate::core::start`] decides.

pub(crate) mod claim;
pub(crate) mod create;
pub(crate) mod dead_hosts;
pub(crate) mod doubts;
pub(crate) mod facts;
pub(crate) mod lock;
mod other_survivors;
pub(crate) mod peers;
pub(crate) mod promotion;
pub(crate) mod single;
pub(crate) mod takeover;
