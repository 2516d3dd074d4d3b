//! Decisions about a domU outside of a migration: `stop`, `start`, `forget` and its config.
//!
//! * [`notes`]: what a host keeps of a domU beside the state file.
//! * [`request`]: what a peer can be asked for.
//! * [`permission`]: which of that a peer may ask for here.
//! * [`configs`]: what keeps a domU's config the same on its hosts.

pub(crate) mod configs;
pub(crate) mod notes;
pub(crate) mod permission;
pub(crate) mod request;
