//! Detects that a host has lost the table entries or boot configs of its domUs, as after it was
//! replaced. The other hosts still know them, and `init --write` restores them from there.
//!
//! Throughout, `home` is the host that is examined. Two kinds of list of domUs are compared:
//!
//! * The *own list* of `home` is the one that it keeps now. Its inventory has the names in it
//!   (`listed_domus`).
//! * A *received list* is one that a host has stored from another. What the others have received
//!   from `home` still has the domUs from before the loss.
//!
//! An entry may also be missing because the operator has removed it. The own list tells the two
//! cases apart. A domU that was removed stays in it, with a record that is marked as removed. But a
//! host that has lost its files has lost that list too, and its new one has no record of the domU.
//!
//! A domU is *kept for* `home` by a host that it visits from there, or that has taken it over.
//!
//! Three sets name domUs that belong to `home`. Say that is alpha, and beta is another host:
//!
//! * `last_known_table_of`, from beta's inventory: what alpha had in its table, by the list that
//!   beta has received from it.
//! * `domus_kept_for`, from beta's inventory: what beta keeps for alpha now, by beta's state file
//!   and takeovers.
//! * `domus_that_others_keep_for_it`, from alpha's inventory: what beta keeps for alpha, by the
//!   list that alpha has received from it. This works even if beta does not answer.

use super::Fleet;
use crate::core::inventory::{ConfigSummary, HostProblem, Inventory};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::standby::delivery::problem_of_lost_starts_at_boot;
use crate::core::stored::domu_list::DomuList;
use crate::core::stored::state_file::MigrationState;
use crate::msg;
use std::collections::BTreeSet;

impl Fleet {
    /// The problem that `home` has lost entries, or else that it has lost boot configs.
    pub(crate) fn lost_entries_problem(&self, home: &Inventory) -> Option<HostProblem> {
        // If the host already reports that `init` has to restore its files, that is not repeated.
        if home.problems.iter().any(HostProblem::is_fixed_by_init) {
            return None;
        }
        let lost = self.domus_with_lost_entry(home);
        if lost.is_empty() {
            return problem_of_lost_starts_at_boot(&self.domus_with_lost_boot_config(home));
        }
        let what = msg!(
            "no longer has the entries of its domUs: {}",
            join(lost, ", ")
        );
        Some(HostProblem::of_lost_files(what))
    }

    /// The note that `home_name` has lost its entry of this domU, if it has. That explains why a
    /// command about the domU fails.
    pub(crate) fn lost_entry_note(&self, home_name: &HostName, domu: &DomuName) -> Option<Note> {
        let home = self.inventory_of(home_name)?;
        if !self.domus_with_lost_entry(home).contains(domu) {
            return None;
        }
        let what = msg!("{} has lost its entry of {}.", home.host, domu);
        let init = OwnCommand::InitWrite.as_fix().on(&home.host);
        Some(Note::new(what, [init.as_seen_from(&self.here.host)]))
    }

    /// The domUs that belong to `home` according to the files of other hosts, and that no table
    /// has.
    pub(in crate::core::fleet) fn domus_with_lost_entry<'a>(
        &'a self,
        home: &'a Inventory,
    ) -> BTreeSet<&'a DomuName> {
        let mut lost = self.candidates_by_own_list(home);
        // The candidates are the domUs that seem to belong to `home`, and not to have been removed
        // on purpose. This second filter checks that the entry is really gone. Nothing is lost if
        // `home` still has the domU in its state file or table, or another host is its home now.
        lost.retain(|domu| {
            home.state_entry(domu).is_none()
                && home.table_hosts(domu).is_none()
                && self.domu(domu).hosts_with_own_entry().is_empty()
        });
        lost
    }

    /// The domUs whose entry may be lost: another host takes `home` for their home, but its own
    /// list has no record of them, not even that they were removed.
    fn candidates_by_own_list<'a>(&'a self, home: &'a Inventory) -> BTreeSet<&'a DomuName> {
        let mut domus = BTreeSet::new();
        // What the hosts that have answered know of `home`.
        for other in self.inventories() {
            domus.extend(other.last_known_table_of(&home.host));
            domus.extend(other.domus_kept_for(&home.host));
        }
        // What other hosts have told `home` in their lists, whether they have answered now or not.
        domus.extend(home.domus_that_others_keep_for_it());
        // Any record in the own list, even a removed one, shows that `home` has not forgotten the
        // domU.
        domus.retain(|domu| !home.listed_domus.contains(*domu));
        domus
    }

    /// The domUs that used to start at boot on `home`, and now have an entry there, but no boot
    /// config. That happens if the operator writes the entries of a replaced host by hand.
    ///
    /// Say alpha was replaced, and beta still has its old list, in which web starts at boot. This
    /// finds web only until a sync on alpha puts it into the new own list. From then on beta
    /// notices the loss, when it receives that list (`ListedDomu::has_lost_start_at_boot`).
    pub(in crate::core::fleet) fn domus_with_lost_boot_config(
        &self,
        home: &Inventory,
    ) -> BTreeSet<&DomuName> {
        let mut domus = BTreeSet::new();
        for other in self.inventories() {
            let Some(received) = other.received_lists.get(&home.host) else {
                continue;
            };
            for (domu, earlier) in received.current_records() {
                if earlier.starts_from_boot_folder()
                    && !home.listed_domus.contains(domu)
                    && home.table_hosts(domu).is_some()
                    && !home.config(domu).is_some_and(ConfigSummary::is_for_boot)
                {
                    domus.insert(domu);
                }
            }
        }
        domus
    }
}

// In these methods "this host" is the host of the inventory. `current_records` leaves out the
// records that are marked as removed.
impl Inventory {
    /// The domUs that `home` had in its table, by the list that this host has received from it.
    fn last_known_table_of(&self, home: &HostName) -> Vec<&DomuName> {
        let list = self.received_lists.get(home).into_iter();
        list.flat_map(DomuList::current_records)
            .filter(|(_, listed)| listed.entry.is_some())
            .map(|(domu, _)| domu)
            .collect()
    }

    /// The domUs that this host keeps for `home`: its visitors from there, and its takeovers.
    pub(crate) fn domus_kept_for(&self, home: &HostName) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for entry in &self.state_entries {
            if entry.state == MigrationState::Visiting && entry.home_for(&self.host) == home {
                domus.push(&entry.domu);
            }
        }
        for (domu, takeover) in &self.taken_over {
            if takeover.home.as_ref() == Some(home) {
                domus.push(domu);
            }
        }
        domus
    }

    /// The domUs that other hosts keep for this one, by the lists that it has received from them.
    fn domus_that_others_keep_for_it(&self) -> Vec<&DomuName> {
        let lists = || self.received_lists.values();
        let mut domus = Vec::new();
        for (domu, listed) in lists().flat_map(DomuList::current_records) {
            let is_kept_for_this_host = listed.home.as_ref() == Some(&self.host);
            // A host whose list has a table entry for the domU is its home now.
            if is_kept_for_this_host && !lists().any(|list| list.has_entry(domu)) {
                domus.push(domu);
            }
        }
        domus
    }
}
