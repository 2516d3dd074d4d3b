//! Moves Xen domUs whose disks are DRBD between Dom0s, and starts them at boot only when no other host runs them.
//!
//! How the folders fit together: docs/architecture.md.

pub mod applets;
pub mod autostart;
pub mod batch;
pub mod cli;
pub mod core;
pub mod drbd;
pub mod failover;
mod fleet;
pub mod host;
pub mod hotplug;
pub mod lifecycle;
pub mod messages;
pub mod migration;
pub mod pacemaker;
pub mod peer;
pub mod start;
pub mod status;
pub mod system;
pub mod xen;
