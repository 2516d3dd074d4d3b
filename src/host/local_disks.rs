//! Warns when a domU starts with disks outside DRBD. Such disks are not mirrored, so this host may
//! not have their current data. The start is not refused, because `xl create` or Pacemaker has
//! chosen this host.

use crate::core::start::local_disks;
use crate::core::words::names::DomuName;
use crate::host::context::Context;
use crate::host::observe::{inspect, placement};

/// Prints and logs a warning for each disk outside DRBD, unless this is the host on which those
/// disks have the domU's data.
pub(crate) fn warn(context: Context<'_>, domu: &DomuName) {
    let system = context.system;
    // Most starts are at home, and need not wait for an inspection of the host.
    if placement::ask_files(system, domu, |records| records.is_home()) {
        return;
    }
    let Ok(host_state) = inspect::host_state(system, context.toolstack) else {
        return;
    };
    let (config, disks) = host_state.find_config(system, domu);
    let path = config.as_ref().map(|config| config.path.as_str());
    if host_state.placement(system, domu, path).has_local_data() {
        return;
    }
    for warning in local_disks::warnings(&disks) {
        system.log(&format!("{domu}: {}", warning.english()));
        context.warn(warning);
    }
}
