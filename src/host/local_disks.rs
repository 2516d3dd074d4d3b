//! Collects for `block-drbd` whether a domU's disks outside DRBD may hold its data on this host.

use crate::core::report::advice::Note;
use crate::core::report::names::DomuName;
use crate::core::report::xen::Toolstack;
use crate::core::start::local_disks;
use crate::host::observe::{inspect, placement};
use crate::system::System;

/// Why `xl create` must not start the domU here. Only its config tells of such a disk, so there is
/// no objection if that cannot be found.
pub(crate) fn objection_to_xl_create(system: &dyn System, domu: &DomuName) -> Option<Note> {
    // Most starts are at home, and need not wait for an inspection of the host.
    if placement::ask_files(system, domu, |records| records.is_home()) {
        return None;
    }
    let host_state = inspect::host_state(system, Some(Toolstack::Xl)).ok()?;
    // A domain that runs already only gets another disk.
    let mut domains = host_state.domains.iter();
    if domains.any(|it| it.name == domu.as_str() && it.state.is_executing()) {
        return None;
    }
    let (config, disks) = host_state.find_config(system, domu);
    let path = config.as_ref().map(|config| config.path.as_str());
    local_disks::objection_to_xl_create(domu, &disks, &host_state.placement(system, domu, path))
}
