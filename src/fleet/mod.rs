//! Gathers the facts for [`crate::core::fleet`]: what this host shows, and what the others answer.

mod ask;
mod local;
mod table_faults;
mod unknown_names;

pub use ask::{FleetRequest, WithoutKey, ask, ask_all, ask_witnesses, follow};
pub use local::{LocalStatus, known_domus, survey};
pub use table_faults::table_faults;
pub use unknown_names::{elsewhere, not_found};
