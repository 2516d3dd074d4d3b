//! This Dom0: what is there, what is done, and the files that it keeps.

pub mod actions;
pub mod add_lines;
pub mod autostart_files;
pub(crate) mod brief_lock;
mod cib;
pub mod cluster_status;
pub mod config_copies;
mod config_search;
pub mod conflicts;
pub mod context;
pub mod domu_configs;
mod domu_disks;
pub mod domu_lock;
mod domu_snapshot;
mod drbd_state;
mod health;
pub mod hostname;
pub mod inspect;
pub mod inventory;
pub mod last_migration;
pub mod maintenance;
pub mod migrate_tab;
pub mod outdate;
pub mod reachability;
pub mod shutdown_list;
pub mod shutdown_mark;
pub mod status_file;
