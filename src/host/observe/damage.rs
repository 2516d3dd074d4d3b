//! Describes the files of xen-drbd on this host that cannot be read, so that they can be reported
//! to the operator. `store::audit` finds them.

use crate::core::inventory::damage::DamagedFile;
use crate::core::words::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::host::store::audit;
use crate::system::System;

impl HostState {
    /// Each damaged file, with the consequence and advice. The advice for a domU's file depends on
    /// whether the domU still has a config here.
    pub(crate) fn damaged_files(&self, system: &dyn System) -> Vec<DamagedFile> {
        let has_config = |domu: &DomuName| self.has_config(system, domu);
        let mut damaged = Vec::new();
        for failed in audit::damaged_files(system) {
            damaged.push(
                failed
                    .kind
                    .describe_damage(failed.path, &failed.why, has_config),
            );
        }
        damaged
    }
}
