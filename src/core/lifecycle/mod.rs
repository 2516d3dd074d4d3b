//! Decisions about a domU outside of a live migration: `stop`, `start`, `forget` and a cold move.
//!
//! * [`notes`]: what a host keeps of a domU beside the state file.
//! * [`request`]: what a peer can be asked for.
//! * [`permission`]: which of that a peer may ask for here.
//! * [`configs`]: what keeps a domU's config the same on its hosts.
//! * [`cold`]: the checks before a cold move.

pub(crate) mod cold;
pub(crate) mod configs;
pub(crate) mod notes;
pub(crate) mod permission;
pub(crate) mod request;
