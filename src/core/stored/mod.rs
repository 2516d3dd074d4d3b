//! The formats of the files that this program writes.

pub mod absence;
pub mod dead_host;
pub mod domu_list;
pub mod domu_record;
pub mod failover_result;
pub mod former_replica;
pub(crate) mod guest_snapshot;
pub(crate) mod history;
pub mod last_primary;
pub mod lost_replicas;
pub mod remembered_fleet;
pub(crate) mod rename;
pub mod stale_generations;
pub mod state_file;
pub(crate) mod watched_peers;
