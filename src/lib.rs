//! Moves Xen domUs whose disks are DRBD between Dom0s, and starts them at boot only when no other
//! host runs them.
//!
//! How the folders fit together: docs/architecture.md.

// Only what the executable and the test crates use is exported, so that the compiler finds dead
// code.
#![warn(unreachable_pub)]
#![warn(clippy::match_bool)]

mod admin;
pub mod applets;
pub mod autostart;
pub(crate) mod check;
pub mod cli;
pub mod core;
pub mod drbd;
mod failover;
mod fleet;
mod forward;
mod helper;
pub(crate) mod history;
pub mod host;
pub mod hotplug;
mod lifecycle;
pub(crate) mod maintenance;
pub mod messages;
pub(crate) mod migrate2;
pub mod migration;
mod pacemaker;
pub mod peer;
mod power;
pub(crate) mod setup;
mod standby;
mod start;
mod status;
pub mod system;
pub mod xen;
