//! The files and locks that this host keeps, and the table that it reads.
//!
//! What it must remember across a reboot is in its [`record`], and what ends with a boot in its
//! [`boot_record`]. "Stored files" in `docs/architecture.md` names the other files.

pub(crate) mod arrival;
pub(crate) mod audit;
pub(crate) mod autostart_files;
pub(crate) mod boot_record;
pub(crate) mod brief_lock;
pub(crate) mod caps;
pub(crate) mod cluster_maintenance;
pub(crate) mod config_copies;
pub(crate) mod dead_hosts;
pub(crate) mod disk_jobs;
pub(crate) mod domu_lists;
pub(crate) mod domu_lock;
pub(crate) mod domu_records;
pub(crate) mod fences;
pub(crate) mod growing_disks;
pub(crate) mod heard_peers;
pub(crate) mod history;
pub(crate) mod json_file;
pub(crate) mod last_drbd_conf;
pub(crate) mod last_migration;
pub(crate) mod last_probes;
pub(crate) mod maintenance;
pub(crate) mod migrate_tab;
pub(crate) mod notifier;
pub(crate) mod owed_resyncs;
pub(crate) mod parsed_configs;
pub(crate) mod power_tab;
pub(crate) mod record;
pub(crate) mod refused_resyncs;
pub(crate) mod remembered_fleet;
pub(crate) mod resync_sources;
pub(crate) mod resyncs;
pub(crate) mod rewritten_uuids;
pub(crate) mod settings;
pub(crate) mod shutdown_list;
pub(crate) mod shutdown_mark;
pub(crate) mod state_file;
pub(crate) mod switch_checks;
