//! Warns when a domU starts with disks outside DRBD. Such disks are not mirrored, so this host may
//! not have their current data. The start is not refused, because `xl create` or Pacemaker has
//! chosen this host.

use crate::core::names::DomuName;
use crate::core::start::local_disks;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::store::migrate_tab;
use crate::system::System;

/// Prints and logs a warning for each disk outside DRBD, unless this is the host on which those
/// disks have the domU's data.
pub(crate) fn warn(context: Context<'_>, domu: &DomuName) {
    let system = context.system;
    // Most starts are at home, and need not wait for an inspection of the host.
    if is_home(system, domu) {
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

fn is_home(system: &dyn System, domu: &DomuName) -> bool {
    let (Ok(this_host), Ok(table)) = (hostname::host(system), migrate_tab::read(system)) else {
        return false;
    };
    table
        .entry(domu)
        .is_some_and(|entry| entry.makes_home(&this_host))
}
