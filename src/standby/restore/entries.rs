//! Plans the table entries to restore. They come from a standby's list, or else are guessed.

use super::RestorationPlanner;
use crate::core::config::{migrate_options, migrate_tab};
use crate::core::inventory::Inventory;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::core::stored::domu_list::{ListedDomu, ListedEntry};

impl RestorationPlanner<'_> {
    /// Plans to restore a domU's entry from a standby's record, unless the table has a line for it.
    pub(super) fn add_entry(&mut self, domu: &DomuName, listed: &ListedDomu) {
        let table = &self.host_state.table;
        if table.entry(domu).is_some() || table.faulty_line(domu).is_some() {
            return;
        }
        let Some(mut entry) = listed.entry.clone().filter(|entry| !entry.hosts.is_empty()) else {
            return;
        };
        // The options come from a peer, and some can name a program or a file. Unless all are
        // harmless, the entry gets only `--live`.
        if !are_harmless(&entry.options) {
            entry.options = vec!["--live".to_string()];
        }
        self.plan.entries.entry(domu.clone()).or_insert(entry);
    }

    /// Looks for the entries that no standby's list has brought back. Another host may still know
    /// such a domU as this one's, because it is visiting there or was taken over there.
    pub(super) fn add_entries_without_list(&mut self) {
        let (fleet, host_state) = (self.fleet, self.host_state);
        // The first inventory is this host's.
        for other in fleet.inventories().into_iter().skip(1) {
            for domu in other.domus_kept_for(&host_state.host) {
                if self.still_needs_entry(domu) {
                    self.guess_entry(domu, &other.host);
                }
            }
        }
    }

    /// Whether the entry of a domU that another host knows as this one's is lost, and is not in the
    /// plan yet.
    fn still_needs_entry(&self, domu: &DomuName) -> bool {
        // There is a note if the table, the state file and the own list here know nothing of the
        // domU, and no other host has become its home.
        let us = &self.host_state.host;
        let note = self.fleet.lost_entry_note(us, domu);
        // A line with an error is for the operator to correct, and gets no second one.
        let has_faulty_line = self.host_state.table.faulty_line(domu).is_some();
        note.is_some() && !self.plan.entries.contains_key(domu) && !has_faulty_line
    }

    /// Plans an entry that names only `current_host`, which has the domU now, with `--live`.
    fn guess_entry(&mut self, domu: &DomuName, current_host: &HostName) {
        let (fleet, host_state) = (self.fleet, self.host_state);
        // If a standby has the real entry but has not sent it, no entry is guessed. A guess
        // would replace the real one for good, with its hosts and options.
        let has_entry = |standby: &&Inventory| {
            let list = standby.received_lists.get(&host_state.host);
            list.is_some_and(|list| list.has_entry(domu))
        };
        if let Some(standby) = fleet.inventories().into_iter().find(has_entry) {
            self.plan
                .unfetched_entries
                .insert(domu.clone(), standby.host.clone());
            return;
        }
        let entry = ListedEntry {
            hosts: vec![current_host.clone()],
            options: vec!["--live".to_string()],
        };
        self.plan.entries.insert(domu.clone(), entry);
        self.plan.entries_without_list.push(domu.clone());
    }
}

/// Whether these options of an entry are valid, fit on one line of the table, and name neither a
/// transport nor a config file.
fn are_harmless(options: &[String]) -> bool {
    let line = format!("domu host {}", options.join(" "));
    let table = migrate_tab::parse(&line);
    let is_one_entry = matches!(&table.entries[..], [entry] if entry.options == options);
    let checked = migrate_options::check(Toolstack::Xl, options);
    is_one_entry
        && checked.is_ok_and(|parsed| !parsed.has_custom_transport && parsed.config.is_none())
}
