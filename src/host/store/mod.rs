//! The files and locks that this host keeps, and the table that it reads.

pub mod autostart_files;
pub(crate) mod brief_lock;
pub mod config_copies;
pub mod domu_lock;
pub mod domu_notes;
pub mod history;
pub mod last_migration;
pub mod maintenance;
pub mod migrate_tab;
pub mod shutdown_list;
pub mod shutdown_mark;
pub mod status_file;
