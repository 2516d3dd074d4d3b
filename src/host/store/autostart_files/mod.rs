//! The files from which domUs are started, and those that `xen-drbd-auto` keeps in `/run`.
//!
//! * [`boot_configs`] finds the configs that start at boot, above all in `/etc/xen/drbd-auto`.
//! * [`planned_start`] reads and checks a config, and makes the copy that the toolstack is given.
//! * [`boot_state_file`] reads and writes the decisions since boot.

mod boot_configs;
mod boot_state_file;
mod planned_start;

pub(crate) use boot_configs::{NamedConfig, config_file_names, configs, ignored_files};
pub(crate) use boot_state_file::{
    boot_state, boot_state_for_update, forget_decision_if, save_boot_state, try_boot_state,
};
pub(crate) use planned_start::{PlannedStart, copy_config, plan_start, plan_start_of_found};

use crate::core::autostart::boot_state::BootState;
use crate::core::domu_config;
use crate::host::store::audit::FileAudit;
use crate::host::store::json_file::JsonFile;
use crate::msg;

/// The folder with the configs that start at boot.
pub(crate) const FOLDER: &str = domu_config::BOOT_FOLDER;

/// The file with the decisions since boot.
pub(crate) const BOOT_STATE_FILE: &str = "/run/xen-drbd-auto/diary.json";

/// The lock for a round, in which domUs are checked and started.
pub(crate) const ROUND_LOCK: &str = "xen-drbd-auto";

/// The lock that the daemon holds while it runs.
pub(crate) use crate::system::lock::DAEMON_LOCK as DAEMON;

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    let loss = msg!("the decisions of xen-drbd-auto since the boot are lost");
    audit.check_json(loss, JsonFile::<BootState>::new(BOOT_STATE_FILE));
}
