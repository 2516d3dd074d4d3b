//! Keeps the standbys of this host up to date, and this host as a standby of others.
//! [`crate::core::standby`] decides.

pub(crate) mod configs;
pub(crate) mod copies;
mod own_list;
pub(crate) mod receive;
pub(crate) mod restore;
pub(crate) mod send;
