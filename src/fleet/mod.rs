//! Gathers the facts for [`crate::core::fleet`]: what this host shows, and what the others answer.

mod ask;
mod local;
mod table_faults;
mod unknown_names;

pub(crate) use ask::{FleetRequest, WithoutKey, ask_all, ask_witnesses};
pub(crate) use ask::{ask, follow};
pub(crate) use local::survey;
pub(crate) use local::{LocalStatus, known_domus};
pub(crate) use table_faults::table_faults;
pub(crate) use unknown_names::elsewhere;
pub(crate) use unknown_names::not_found;
