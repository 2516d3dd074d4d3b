//! Keeps the standbys of this host up to date, and this host as a standby of others. Each host
//! sends its standbys a list of its domUs and copies of their configs, so that they can start the
//! right ones if it dies. The decisions are in [`crate::core::standby`].
//!
//! * [`own_list`] builds the list of this host, and [`send`] sends it.
//! * [`receive`] takes the list of a peer.
//! * [`configs`] sends and takes the config of a single domU.
//! * [`copies`] makes or hides the copy of a config, as the operator's own file goes or comes.
//! * [`restore`] gets lost entries and configs back from the standbys.

pub(crate) mod configs;
pub(crate) mod copies;
mod former;
pub(crate) mod own_list;
pub(crate) mod receive;
pub(crate) mod restore;
pub(crate) mod send;
