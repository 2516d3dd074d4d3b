//! Restarts Pacemaker's fencer if it has not loaded our devices.
//!
//! The fencer waits ten seconds for the CIB at its start. After a slower boot it runs without any
//! device for good, and every fence fails. Pacemaker starts it again when it exits.

use crate::core::report::message::Message;
use crate::host::act::cluster_attributes::run_tool;
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::msg;
use crate::system::System;

/// Exists while a restart has not helped. Pacemaker gives up on a fencer that exits too often.
const RESTARTED_MARK: &str = "/run/xen-migrate/restarted-fencer";

/// As the kernel shortens it.
const PROCESS_NAME: &str = "pacemaker-fence";

pub(super) fn allow_restart(system: &dyn System) -> Result<(), Message> {
    delete(system, RESTARTED_MARK)
}

pub(super) fn restart_if_needed(context: Context<'_>) -> Result<(), Message> {
    let system = context.system;
    let Some(config) = cluster_status::our_config(system) else {
        return Ok(());
    };
    if cluster_status::has_fence_devices(system, &config)? {
        return allow_restart(system);
    }
    if system.exists(RESTARTED_MARK) {
        return Ok(());
    }
    // The fences are kept only in memory, and a new fencer gets them from the others after 30
    // seconds. If all restart within that time, a failover that is incomplete ends.
    if cluster_status::status(system).is_none_or(|status| status.may_have_fence()) {
        return Ok(());
    }
    write(system, RESTARTED_MARK, b"")?;
    if context.environment.fails_fast {
        return Err(msg!(
            "the fencer has not loaded its devices, and with PCMK_fail_fast its restart would reset this host"
        ));
    }
    // A container may have a Pacemaker of its own.
    let own_pid = std::process::id().to_string();
    let words = ["--ns", &own_pid, "--nslist", "ipc", "--exact", PROCESS_NAME];
    if let Err(why) = run_tool(system, "pkill", &words) {
        allow_restart(system)?;
        return Err(why);
    }
    system.log("the fencer has not loaded its devices, and is restarted");
    Ok(())
}
