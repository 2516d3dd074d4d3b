//! Decisions about a domU outside of a migration: `stop`, `start`, `forget` and its config.
//!
//! * [`events`]: what a stop, a start or a new host changes in the files of each host.
//! * [`permission`]: which requests about a domU this host accepts from which peer.
//! * [`configs`]: what keeps a domU's config the same on its hosts.

pub(crate) mod configs;
pub(crate) mod events;
pub(crate) mod permission;
