//! Detects that a host has lost the table entries or boot configs of its domUs, as after it was
//! replaced. The other hosts still know them, from its lists and from their own state files.
//!
//! Throughout, `home` is the host that is examined, and `home_list` is its current list of domUs,
//! if the caller has it. A list keeps a record even of a domU that was removed on purpose. So a
//! domU that others attribute to `home`, and of which `home_list` has no record, was lost.
//!
//! A host *hosts* a domU for `home` if the domU is visiting from there, or was taken over from
//! there.

use super::hosts::Fleet;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::inventory::{ConfigSummary, HostProblem, Inventory};
use crate::core::names::{DomuName, HostName, join};
use crate::core::standby::delivery::lost_starts_at_boot;
use crate::core::standby::list::DomuList;
use crate::core::status_file::MigrationState;
use crate::msg;
use std::collections::BTreeSet;

impl Fleet {
    /// The problem of a host that lacks entries or boot configs of which the others know.
    pub(crate) fn lost_entries_problem(
        &self,
        home: &Inventory,
        home_list: Option<&DomuList>,
    ) -> Option<HostProblem> {
        // If the host already reports that `init` has to restore its files, that is not repeated.
        if home.problems.iter().any(HostProblem::is_fixed_by_init) {
            return None;
        }
        let lost = self.domus_with_lost_entry(home, home_list);
        if lost.is_empty() {
            // Lost boot configs can be recognised only with the current list.
            let home_list = home_list?;
            return lost_starts_at_boot(&self.no_longer_at_boot(home, home_list));
        }
        let what = msg!(
            "no longer has the entries of its domUs: {}",
            join(lost, ", ")
        );
        Some(HostProblem::new(what, Some(OwnCommand::InitWrite.as_fix())))
    }

    /// The domUs that `home` has in its table again, but no longer starts at boot. An earlier list,
    /// which another host still has, says that they started at boot, and `home_list` lacks them.
    ///
    /// Once `home_list` has a record of such a domU, the standby that receives it reports the loss
    /// instead: see `ListedDomu::has_lost_start_at_boot`.
    fn no_longer_at_boot(&self, home: &Inventory, home_list: &DomuList) -> BTreeSet<&DomuName> {
        let mut domus = BTreeSet::new();
        for other in self.inventories() {
            let sent = other.received_lists.get(&home.host).into_iter();
            for (domu, list_item) in sent.flat_map(DomuList::current_records) {
                if list_item.starts_from_boot_folder()
                    && !home_list.domus.contains_key(domu)
                    && home.table_entries.iter().any(|entry| entry.domu == *domu)
                    && !home.config(domu).is_some_and(ConfigSummary::is_for_boot)
                {
                    domus.insert(domu);
                }
            }
        }
        domus
    }

    /// Why a command about the domU fails, if its home has lost its entry.
    pub(crate) fn lost_entry_note(
        &self,
        home: &HostName,
        domu: &DomuName,
        home_list: Option<&DomuList>,
    ) -> Option<Note> {
        let mut inventories = self.inventories().into_iter();
        let home = inventories.find(|inventory| inventory.host.same_host(home))?;
        if !self.domus_with_lost_entry(home, home_list).contains(domu) {
            return None;
        }
        let what = msg!("{} has lost its entry of {}.", home.host, domu);
        let init = OwnCommand::InitWrite.as_fix().on(&home.host);
        Some(Note::new(what, [init.as_seen_from(&self.here.host)]))
    }

    /// The domUs that belong to `home` according to the files of other hosts, and that no table
    /// has.
    fn domus_with_lost_entry<'a>(
        &'a self,
        home: &'a Inventory,
        home_list: Option<&DomuList>,
    ) -> BTreeSet<&'a DomuName> {
        let mut lost = match home_list {
            Some(home_list) => self.domus_missing_from_list(home, home_list),
            // Without the list, an entry may have been removed on purpose. So it takes more
            // evidence that the domU is still wanted.
            None => self.domus_listed_and_hosted(&home.host),
        };
        // Nothing is lost if `home` still has the domU in a file, or another host is its home now.
        lost.retain(|domu| {
            home.state_entry(domu).is_none()
                && home.table_entries.iter().all(|entry| entry.domu != **domu)
                && self.domu(domu).hosts_with_own_entry().is_empty()
        });
        lost
    }

    /// The domUs that other hosts attribute to `home`, and of which `home_list` has no record, not
    /// even that they were removed.
    fn domus_missing_from_list<'a>(
        &'a self,
        home: &'a Inventory,
        home_list: &DomuList,
    ) -> BTreeSet<&'a DomuName> {
        let mut domus = BTreeSet::new();
        for other in self.inventories() {
            domus.extend(other.domus_with_entry_in_list_of(&home.host));
            domus.extend(other.domus_hosted_for(&home.host));
        }
        domus.extend(home.hosted_elsewhere_by_lists());
        domus.retain(|domu| !home_list.domus.contains_key(*domu));
        domus
    }

    /// The domUs that another host hosts, and whose table entry is in that host's list from `home`.
    fn domus_listed_and_hosted(&self, home: &HostName) -> BTreeSet<&DomuName> {
        let mut domus = BTreeSet::new();
        for other in self.inventories() {
            let hosted = other.domus_hosted_for(home);
            for domu in other.domus_with_entry_in_list_of(home) {
                // Any takeover counts, because one need not name the home.
                if hosted.contains(&domu) || other.taken_over.contains_key(domu) {
                    domus.insert(domu);
                }
            }
        }
        domus
    }
}

impl Inventory {
    /// The domUs that `home` had in its table, by the last list that it has sent to this host.
    fn domus_with_entry_in_list_of(&self, home: &HostName) -> Vec<&DomuName> {
        let list = self.received_lists.get(home).into_iter();
        list.flat_map(DomuList::current_records)
            .filter(|(_, listed)| listed.entry.is_some())
            .map(|(domu, _)| domu)
            .collect()
    }

    /// The domUs that visit this host from `home`, or that it has taken over from there.
    pub(crate) fn domus_hosted_for(&self, home: &HostName) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for entry in &self.state_entries {
            if entry.state == MigrationState::Visiting && entry.home_for(&self.host).same_host(home)
            {
                domus.push(&entry.domu);
            }
        }
        for (domu, takeover) in &self.taken_over {
            if takeover
                .home
                .as_ref()
                .is_some_and(|their_home| their_home.same_host(home))
            {
                domus.push(domu);
            }
        }
        domus
    }

    /// The domUs that other hosts keep for this one, according to the lists that they have sent. A
    /// domU with a table entry in one of those lists is left out, since that host is its home now.
    fn hosted_elsewhere_by_lists(&self) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for (domu, list_item) in self
            .received_lists
            .values()
            .flat_map(DomuList::current_records)
        {
            if let Some(home) = &list_item.home
                && home.same_host(&self.host)
                && !self
                    .received_lists
                    .values()
                    .any(|list| list.has_entry(domu))
            {
                domus.push(domu);
            }
        }
        domus
    }
}
