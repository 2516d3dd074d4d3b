//! Starts a domU, whoever asks for it. [`crate::core::start`] decides.

pub mod claim;
pub mod create;
pub(crate) mod facts;
pub mod lock;
pub mod peers;
pub mod single;
