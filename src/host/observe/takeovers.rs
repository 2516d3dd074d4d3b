//! The domUs that this host has taken over from a home that was dead.

use crate::core::drbd::Role;
use crate::core::lifecycle::notes::Takeover;
use crate::core::names::{DomuName, HostName, add_host};
use crate::core::snapshot::resources_of;
use crate::core::status_file::StatusRow;
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lock, domu_notes};
use crate::system::System;
use std::collections::BTreeMap;

impl HostState {
    /// Without those that seem to have left. They count again if that was only a start that failed.
    pub(crate) fn taken_over(&self, system: &dyn System) -> &BTreeMap<DomuName, Takeover> {
        self.taken_over.get_or_init(|| {
            let mut found = domu_notes::takeovers(system);
            found.retain(|domu, _| !self.has_left(system, domu));
            found
        })
    }

    /// DRBD shows that only another host uses its disks, and no migration is going on.
    pub(crate) fn has_left(&self, system: &dyn System, domu: &DomuName) -> bool {
        !self.has_domain(domu)
            && !self.is_moving(system, domu)
            && self.is_written_elsewhere(system, domu)
    }

    /// Where a domU that was taken over may migrate to: its home, and then the other hosts with its
    /// disks. Its entry is in the table of its home, which cannot be read.
    pub(crate) fn refuges(&self, system: &dyn System, domu: &DomuName) -> Vec<HostName> {
        let Some(takeover) = domu_notes::takeover(system, domu) else {
            return Vec::new();
        };
        let mut hosts = Vec::from_iter(takeover.home);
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
    pub(crate) fn is_moving(&self, system: &dyn System, domu: &DomuName) -> bool {
        self.status_file
            .row(domu)
            .is_some_and(StatusRow::is_unfinished)
            || system.lock_holder(&domu_lock::lock_name(domu)).is_some()
    }

    pub(crate) fn is_written_elsewhere(&self, system: &dyn System, domu: &DomuName) -> bool {
        let (_, disks) = self.config(system, domu);
        resources_of(disks.iter().filter(|disk| disk.writable))
            .into_iter()
            .filter_map(|name| self.drbd.shown(name))
            .any(|replica| replica.role != Role::Primary && replica.peer_is_primary())
    }
}
