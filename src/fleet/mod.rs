//! Gathers the facts for [`crate::core::fleet`]: what this host shows, and what the others answer.

mod ask;
mod boot_domus;
mod dependents;
mod local;
pub(crate) mod own_inventory;
pub(crate) mod survivors;
mod table_faults;
mod unknown_names;

pub(crate) use ask::{
    FleetRequest, WithoutKey, ask, ask_all, ask_for_snapshots, ask_the_rest, ask_with_strangers,
    ask_witnesses, follow,
};
pub(crate) use dependents::{dependents, dependents_in};
pub(crate) use local::{LocalStatus, known_domus, left_out, survey};
pub(crate) use table_faults::table_faults;
pub(crate) use unknown_names::{
    KnownNames, advice_at_home, advice_through_home, check_except, check_host, elsewhere,
    not_found, redirection,
};
