//! The entries that a host has lost, as when it was replaced.

use super::hosts::Fleet;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::inventory::{Config, HostProblem, Inventory};
use crate::core::names::{DomuName, HostName, join};
use crate::core::standby::delivery::lost_starts_at_boot;
use crate::core::standby::list::DomuList;
use crate::core::status_file::MigrationState;
use crate::msg;
use std::collections::BTreeSet;

impl Fleet {
    /// The problem of a host that lacks entries or boot configs of which the others know. `own`:
    /// see [`Fleet::lost_domus`].
    pub(crate) fn lost_entries(
        &self,
        home: &Inventory,
        own: Option<&DomuList>,
    ) -> Option<HostProblem> {
        // The host may have found that out itself.
        if home.problems.iter().any(HostProblem::is_for_init) {
            return None;
        }
        let lost = self.lost_domus(home, own);
        if lost.is_empty() {
            return lost_starts_at_boot(&self.no_longer_at_boot(home, own?));
        }
        let what = msg!(
            "no longer has the entries of its domUs: {}",
            join(lost, ", ")
        );
        Some(HostProblem::new(what, Some(OwnCommand::Init.fix())))
    }

    /// The domUs that started at boot by the list that `home` once sent, and that have got a new
    /// entry since it lost that list.
    fn no_longer_at_boot(&self, home: &Inventory, own: &DomuList) -> BTreeSet<&DomuName> {
        let mut domus = BTreeSet::new();
        for other in self.inventories() {
            let sent = other.lists.get(&home.host).into_iter();
            for (domu, listed) in sent.flat_map(DomuList::all_kept) {
                if listed.starts_from_boot_folder()
                    && !own.domus.contains_key(domu)
                    && home.listed.iter().any(|entry| entry.domu == *domu)
                    && !home.config(domu).is_some_and(Config::is_for_boot)
                {
                    domus.insert(domu);
                }
            }
        }
        domus
    }

    /// Why a command about the domU fails, if its home has lost its entry.
    pub(crate) fn lost_entry(
        &self,
        home: &HostName,
        domu: &DomuName,
        own: Option<&DomuList>,
    ) -> Option<Note> {
        let mut inventories = self.inventories().into_iter();
        let home = inventories.find(|it| it.host.same_host(home))?;
        if !self.lost_domus(home, own).contains(domu) {
            return None;
        }
        let what = msg!("{} has lost its entry of {}.", home.host, domu);
        let init = OwnCommand::Init.fix().on(&home.host);
        Some(Note::new(what, [init.as_seen_from(&self.here.host)]))
    }

    /// The domUs that belong to `home` by the files of other hosts, and that no table has. `own` is
    /// the list of `home`, which tells what was removed on purpose. Without it, only the domUs count
    /// that another host keeps for `home`.
    fn lost_domus<'a>(
        &'a self,
        home: &'a Inventory,
        own: Option<&DomuList>,
    ) -> BTreeSet<&'a DomuName> {
        let mut lost = BTreeSet::new();
        for other in self.inventories() {
            let kept = other.kept_for(&home.host);
            let listed = other.lists.get(&home.host).into_iter();
            for (domu, listed) in listed.flat_map(DomuList::all_kept) {
                let is_kept = kept.contains(&domu) || other.taken_over.contains_key(domu);
                if listed.entry.is_some() && (is_kept || own.is_some()) {
                    lost.insert(domu);
                }
            }
            if own.is_some() {
                lost.extend(kept);
            }
        }
        if let Some(own) = own {
            lost.extend(home.kept_elsewhere_by_lists());
            lost.retain(|domu| !own.domus.contains_key(*domu));
        }
        lost.retain(|domu| {
            home.state_entry(domu).is_none()
                && home.listed.iter().all(|entry| entry.domu != **domu)
                && self.domu(domu).claimants().is_empty()
        });
        lost
    }
}

impl Inventory {
    /// The domUs that visit this host from `home`, or that it has taken over from there.
    pub(crate) fn kept_for(&self, home: &HostName) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for entry in &self.state_entries {
            if entry.state == MigrationState::Visiting && entry.home_for(&self.host).same_host(home)
            {
                domus.push(&entry.domu);
            }
        }
        for (domu, takeover) in &self.taken_over {
            if takeover.home.as_ref().is_some_and(|it| it.same_host(home)) {
                domus.push(domu);
            }
        }
        domus
    }

    /// The domUs that other hosts keep for this one, by the lists that they have sent.
    fn kept_elsewhere_by_lists(&self) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for (domu, listed) in self.lists.values().flat_map(DomuList::all_kept) {
            if let Some(home) = &listed.home
                && home.same_host(&self.host)
                && !self.lists.values().any(|list| list.has_entry(domu))
            {
                domus.push(domu);
            }
        }
        domus
    }
}
