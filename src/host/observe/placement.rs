//! Reads the files that say where a domU belongs.

use crate::core::names::DomuName;
use crate::core::placement::{HostRecords, Placement};
use crate::core::standby::list::{DomuList, ReceivedLists};
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lists, domu_notes};
use crate::system::System;

impl HostState {
    /// `config_path`: the config that would boot here.
    pub(crate) fn placement(
        &self,
        system: &dyn System,
        domu: &DomuName,
        config_path: Option<&str>,
    ) -> Placement {
        let notes = domu_notes::read(system, domu).unwrap_or_default();
        Placement::resolve(HostRecords {
            host: &self.host,
            domu,
            entry: self.table.entry(domu),
            row: self.status_file.row(domu),
            config_path,
            is_taken_over: notes.takeover.is_some() && self.taken_over(system).contains_key(domu),
            has_accepted_local_disks: notes.has_accepted_local_disks,
            lists: self.received_lists(system),
            own_record: self.own_list(system).kept(domu),
        })
    }

    /// This host's own list, as it was last derived.
    pub(crate) fn own_list(&self, system: &dyn System) -> &DomuList {
        self.own_list.get_or_init(|| domu_lists::own(system).list)
    }

    /// The lists of other hosts. A host that was renamed or retired has none.
    pub(crate) fn received_lists(&self, system: &dyn System) -> &ReceivedLists {
        self.received_lists.get_or_init(|| {
            let mut lists = domu_lists::all_received(system);
            let files = &self.drbd.files.resources;
            lists.retain(|host, _| files.iter().any(|it| it.has_host(host) || it.is_floating()));
            lists
        })
    }
}
