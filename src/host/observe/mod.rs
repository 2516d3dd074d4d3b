//! What this host shows: domains, DRBD, configs and other services. Nothing here changes it.

mod absent_peers;
mod block_layers;
mod bridges;
mod capacity;
mod cib;
pub(crate) mod cluster_status;
pub(crate) mod config_search;
pub(crate) mod conflicts;
pub(crate) mod details;
mod direct_disks;
mod disk_users;
pub(crate) mod domu_configs;
mod domu_disks;
mod domu_snapshot;
mod drbd_state;
pub(crate) mod generations;
mod guest_shutdown;
mod health;
pub(crate) mod hostname;
mod hotplug_script;
pub(crate) mod inspect;
pub(crate) mod inventory;
pub(crate) mod lvm;
mod placement;
mod shared_resources;
mod xendomains;
