//! What this host shows: domains, DRBD, configs and other services. Nothing here changes it.

mod cib;
pub mod cluster_status;
mod config_search;
pub mod conflicts;
pub mod details;
pub mod domu_configs;
mod domu_disks;
mod domu_snapshot;
mod drbd_state;
mod health;
pub mod hostname;
pub(crate) mod hotplug_script;
pub mod inspect;
pub mod inventory;
pub mod reachability;
