//! Reads the files of this host that say where a domU belongs: the table, the state file, the
//! domU's notes, and the lists of domUs. [`Placement::resolve`] draws the conclusion from them.
//!
//! The domU's *notes* are its file `domus/DOMU.json`, with its mark and its takeover. A takeover
//! counts only as long as the domU has not moved on, so this module also asks DRBD about that.

use crate::core::drbd::Role;
use crate::core::lifecycle::notes::Takeover;
use crate::core::migrate_options;
use crate::core::migration::precheck::Check;
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::placement::{HostRecords, Placement};
use crate::core::snapshot::resources_of;
use crate::core::standby::describe::InOtherLists;
use crate::core::standby::list::{DomuList, ReceivedLists};
use crate::core::status_file::StateEntry;
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lists, domu_lock, domu_notes};
use crate::system::System;
use std::collections::BTreeMap;

impl HostState {
    /// The placement by the files of this host. `config_path`: the config that would boot here.
    pub(crate) fn placement(
        &self,
        system: &dyn System,
        domu: &DomuName,
        config_path: Option<&str>,
    ) -> Placement {
        let notes = domu_notes::read(system, domu);
        let notes_read_error = notes.as_ref().err().map(|why| why.english());
        let notes = notes.unwrap_or_default();
        let lists = self.received_lists(system).values();
        let in_received_lists: Vec<_> = lists.filter_map(|list| list.domus.get(domu)).collect();
        let is_still_kept = |_: &&Takeover| self.taken_over(system).contains_key(domu);
        let not_removed = in_received_lists
            .iter()
            .filter(|in_list| !in_list.is_removed);
        // A home sends the domU's table entry with its list. The options of that entry hold only
        // for the hosts that it names.
        let mut sent_entries = not_removed
            .filter_map(|in_list| in_list.entry.as_ref())
            .filter(|entry| has_host(&entry.hosts, &self.host));
        Placement::resolve(&[HostRecords {
            host: &self.host,
            table_hosts: self.table.entry(domu).map(|entry| entry.hosts.as_slice()),
            state_entry: self.status_file.state_entry(domu),
            config_path,
            takeover: notes.takeover.as_ref().filter(is_still_kept),
            has_accepted_local_disks: notes.has_accepted_local_disks,
            ignores_disks: self.entry_ignores_disks(domu)
                || sent_entries.any(|entry| self.ignores_disks(&entry.options)),
            stop_mark: notes.mark.as_ref(),
            notes_read_error: notes_read_error.as_deref(),
            in_own_list: self.own_list(system).current_record(domu),
            in_received_lists: &in_received_lists,
        }])
    }

    /// Whether the domU's entry in the table here has `--ignore disks`.
    pub(super) fn entry_ignores_disks(&self, domu: &DomuName) -> bool {
        let entry = self.table.entry(domu);
        entry.is_some_and(|entry| self.ignores_disks(&entry.options))
    }

    fn ignores_disks(&self, options: &[String]) -> bool {
        let checked = migrate_options::check(self.toolstack, options);
        checked.is_ok_and(|checked| checked.ignored_checks.contains(&Check::Disks))
    }

    /// This host's own list, as it was last derived.
    pub(crate) fn own_list(&self, system: &dyn System) -> &DomuList {
        self.own_list
            .get_or_init(|| domu_lists::read_own(system).list)
    }

    /// Whether the list of another host says that the domU is in that host's table.
    pub(crate) fn has_other_home(&self, system: &dyn System, domu: &DomuName) -> bool {
        InOtherLists::of(self.received_lists(system), domu) == InOtherLists::AtOtherHome
    }

    /// The lists of other hosts, without those of hosts that drbd.conf does not have, as after a
    /// rename or a retirement.
    pub(crate) fn received_lists(&self, system: &dyn System) -> &ReceivedLists {
        self.received_lists.get_or_init(|| {
            let mut lists = domu_lists::all_received(system);
            let resources = &self.drbd.conf.resources;
            lists.retain(|host, _| {
                resources
                    .iter()
                    .any(|resource| resource.may_have_host(host))
            });
            lists
        })
    }

    /// The domUs that this host keeps in place of their homes. One whose disks are in use on
    /// another host is left out, but its takeover is not deleted here: it counts again if that was
    /// only a start that failed.
    pub(crate) fn taken_over(&self, system: &dyn System) -> &BTreeMap<DomuName, Takeover> {
        self.taken_over.get_or_init(|| {
            let mut found = domu_notes::takeovers(system);
            found.retain(|domu, _| !self.has_moved_elsewhere(system, domu));
            found
        })
    }

    /// Whether DRBD shows that only another host uses the domU's disks, and no migration is going
    /// on.
    pub(crate) fn has_moved_elsewhere(&self, system: &dyn System, domu: &DomuName) -> bool {
        !self.has_domain(domu)
            && !self.is_moving(system, domu)
            && self.is_written_elsewhere(system, domu)
    }

    /// Where a domU that was taken over may migrate to: its home, and then the other hosts with its
    /// disks. Its entry is in the table of its home, which cannot be read.
    pub(crate) fn fallback_hosts(&self, system: &dyn System, domu: &DomuName) -> Vec<HostName> {
        let Some(takeover) = domu_notes::takeover(system, domu) else {
            return Vec::new();
        };
        let mut hosts = Vec::from_iter(takeover.home);
        let (_, disks) = self.find_config(system, domu);
        for host in self
            .minimal_snapshot_for_disks(system, domu, &disks)
            .hosts_with_all_disks()
        {
            add_host(&mut hosts, &host);
        }
        hosts
    }

    /// Whether the domU is being moved. Its takeover must stay meanwhile: a move that fails still
    /// needs it, and one that succeeds passes it on.
    pub(crate) fn is_moving(&self, system: &dyn System, domu: &DomuName) -> bool {
        self.status_file
            .state_entry(domu)
            .is_some_and(StateEntry::is_unfinished)
            || system.lock_holder(&domu_lock::lock_name(domu)).is_some()
    }

    /// Whether a writable disk of the domU is Primary on a peer, and not here.
    pub(crate) fn is_written_elsewhere(&self, system: &dyn System, domu: &DomuName) -> bool {
        let (_, disks) = self.find_config(system, domu);
        resources_of(disks.iter().filter(|disk| disk.writable))
            .into_iter()
            .filter_map(|name| self.drbd.kernel_replica(name))
            .any(|replica| replica.role != Role::Primary && replica.peer_is_primary())
    }
}
