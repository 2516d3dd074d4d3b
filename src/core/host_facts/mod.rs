//! What a host has and what it can do, and what a domU needs of it.

pub mod asked;
pub(crate) mod cpu;
pub mod exposure;
pub mod lock_holder;
pub(crate) mod needs;
pub mod network;
