//! Decisions about a domU outside of a migration: `stop`, `start`, `forget` and its config.
//!
//! * [`notes`]: what a host records about a domU outside the state file, such as its stop mark.
//! * [`request`]: the requests about a domU that one host can send to another.
//! * [`permission`]: which of those requests this host accepts from which peer.
//! * [`configs`]: what keeps a domU's config the same on its hosts.

pub(crate) mod configs;
pub(crate) mod notes;
pub(crate) mod permission;
pub(crate) mod request;
