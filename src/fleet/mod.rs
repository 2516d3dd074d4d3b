//! Gathers the facts for [`crate::core::fleet`]: what this host shows, and what the others answer.

mod ask;
mod boot_domus;
mod dependents;
mod elsewhere;
pub(crate) mod local;
pub(crate) mod memory;
pub(crate) mod namesakes;
pub(crate) mod own_inventory;
pub(crate) mod survivors;
pub(crate) mod table_faults;
mod unknown_names;
pub(crate) mod witness;

pub(crate) use ask::{
    FleetRequest, WithoutKey, ask, ask_about_dead, ask_all, ask_all_except_failed, ask_for_views,
    ask_transitively, ask_with_optional_hosts, ask_witnesses, locate,
};
pub(crate) use dependents::{dependency_facts, dependents};
pub(crate) use elsewhere::{
    advice_at_home, advice_through_home, other_host_of_domu, pass_command, redirect_to_right_host,
};
pub(crate) use local::{
    LocalStatus, full_inventory, inventory_for_failover, inventory_for_peer, known_domus,
    unmanaged_domains,
};
pub(crate) use table_faults::table_faults;
pub(crate) use unknown_names::{
    check_except_option, check_host_name, domu_not_found, first_unknown_domu, refuse_host_as_domu,
    warn_of_needless_exceptions,
};
