//! The domUs that this host has taken over from a home that was dead.
//!
//! That outlasts the word that the home is dead: a home that is back, or its replacement, may not be
//! able to run them yet. It ends when they run elsewhere.

use crate::core::drbd::Replica;
use crate::core::names::{DomuName, HostName, add_host};
use crate::core::snapshot::resources_of;
use crate::core::status_file::StatusRow;
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lock, domu_notes};
use crate::system::System;
use std::collections::BTreeMap;

impl HostState {
    /// Each with its home. The note of one that another host has by now is removed.
    pub(crate) fn taken_over(&self, system: &dyn System) -> BTreeMap<DomuName, HostName> {
        let mut found = BTreeMap::new();
        for (domu, notes) in domu_notes::all(system) {
            let Some(home) = notes.taken_over_from else {
                continue;
            };
            if self.has_domain(&domu)
                || self.is_moving(system, &domu)
                || !self.is_written_elsewhere(system, &domu)
            {
                found.insert(domu, home);
            } else {
                domu_notes::end_takeover(system, &domu);
            }
        }
        found
    }

    /// Where a domU that was taken over may migrate to: its home, and then the other hosts with its
    /// disks. Its entry is in the table of its home, which cannot be read.
    pub(crate) fn refuges(&self, system: &dyn System, domu: &DomuName) -> Vec<HostName> {
        let Some(home) = domu_notes::taken_over_from(system, domu) else {
            return Vec::new();
        };
        let mut hosts = vec![home];
        let (_, disks) = self.config(system, domu);
        for host in self
            .snapshot_with_disks(system, domu, &disks)
            .hosts_with_all_disks()
        {
            add_host(&mut hosts, &host);
        }
        hosts
    }

    /// The move may fail, and otherwise passes the note on.
    fn is_moving(&self, system: &dyn System, domu: &DomuName) -> bool {
        self.status_file
            .row(domu)
            .is_some_and(StatusRow::is_unfinished)
            || system.lock_holder(&domu_lock::lock_name(domu)).is_some()
    }

    fn is_written_elsewhere(&self, system: &dyn System, domu: &DomuName) -> bool {
        let (_, disks) = self.config(system, domu);
        resources_of(disks.iter().filter(|disk| disk.writable))
            .into_iter()
            .filter_map(|name| self.drbd.shown(name))
            .any(Replica::peer_is_primary)
    }
}
