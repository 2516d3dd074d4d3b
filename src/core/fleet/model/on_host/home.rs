//! Where a domU belongs, as far as the files of one host tell.
//!
//! A host is *retired* for a domU if the operator has removed it from the domU's table entry and
//! from drbd.conf. The state file may still name such a host as the domU's home.

use super::DomuOnHost;
use crate::core::placement::HostRecords;
use crate::core::report::names::HostName;
use crate::core::stored::domu_record::Takeover;
use crate::core::stored::state_file::MigrationState;

impl<'a> DomuOnHost<'a> {
    /// What the host's files say about where the domU belongs.
    pub(crate) fn records(&self) -> HostRecords<'a> {
        HostRecords {
            table_hosts: self.table_hosts,
            state_entry: self.state_entry,
            config_path: self.config_path,
            takeover: self.takeover,
            stop_mark: self.stop_mark,
            listed_homes: self.listed_homes.clone(),
            ..HostRecords::empty(self.host)
        }
    }

    // Shortcuts to `HostRecords`, which explains them.

    pub(crate) fn has_own_entry(&self) -> bool {
        self.records().has_own_entry()
    }

    pub fn home(&self) -> Option<&'a HostName> {
        self.records().home()
    }

    pub(crate) fn is_home(&self) -> bool {
        self.records().is_home()
    }

    /// Whether the domU runs here because this host has taken it over from `home`. A takeover that
    /// names no home counts for any. With an own entry, the domU is this host's own instead.
    pub(crate) fn runs_in_place_of(&self, home: &HostName) -> bool {
        let is_from_there = |it: &Takeover| it.home.as_ref().is_none_or(|other| other == home);
        self.running_domain().is_some()
            && self.takeover.is_some_and(is_from_there)
            && !self.has_own_entry()
    }

    /// Whether neither the table nor drbd.conf names that other host for the domU any more.
    pub(crate) fn is_retired(&self, host: &HostName) -> bool {
        host != self.host && !self.table_hosts.is_some_and(|hosts| hosts.contains(host))
            // Without a disk, nothing shows which hosts drbd.conf names.
            && !self.disks.is_empty()
            && self.disks.iter().all(|disk| !disk.may_be_on(host))
    }

    /// The home that the state file names, if that host is retired. `None` also while a migration
    /// is unfinished, which `recover` has to end first.
    pub(crate) fn retired_home(&self) -> Option<&'a HostName> {
        let entry = self.state_entry.filter(|entry| !entry.is_unfinished())?;
        let home = entry.home_for(self.host);
        self.is_retired(home).then_some(home)
    }

    /// Whether this host has sent the domU on to a third host, and its home is retired.
    pub(crate) fn has_forwarded_for_retired_home(&self) -> bool {
        self.has_state(MigrationState::Passed) && self.retired_home().is_some()
    }
}
