//! The damaged files of this host.

use crate::core::damage::DamagedFile;
use crate::core::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::host::store::audit;
use crate::system::System;

impl HostState {
    pub(crate) fn damaged_files(&self, system: &dyn System) -> Vec<DamagedFile> {
        let has_config = |domu: &DomuName| self.config(system, domu).0.is_some();
        let mut damaged = Vec::new();
        for failed in audit::all(system) {
            damaged.push(failed.file.damaged(failed.path, &failed.why, has_config));
        }
        damaged
    }
}
