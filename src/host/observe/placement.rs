//! Reads the files of this host that say where a domU belongs. [`Placement::resolve`] draws the
//! conclusion from them. They are:
//!
//! * The table and the state file.
//! * The domU's part of the host's record, with its stop mark and its takeover.
//! * The *own list* of domUs, which this host sends to its standbys, and the *received lists*,
//!   which other hosts have sent to this one.
//!
//! A saved takeover can be out of date, because another host may have started the domU since. So
//! this module also asks DRBD whether the domU has moved elsewhere.

use crate::core::config::migrate_options;
use crate::core::drbd::Role;
use crate::core::inventory::domu_of;
use crate::core::placement::{HostRecords, Placement};
use crate::core::report::check::Check;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing, unique};
use crate::core::standby::describe::InOtherLists;
use crate::core::storage::{all_resources_of, own_resources_of};
use crate::core::stored::domu_list::KeptConfig;
use crate::core::stored::domu_list::{DomuList, ListedDomu, ReceivedLists, listed_homes};
use crate::core::stored::domu_record::Takeover;
use crate::core::stored::state_file::StateEntry;
use crate::host::observe::hostname;
use crate::host::observe::inspect::HostState;
use crate::host::store::{domu_lists, domu_lock, domu_records, migrate_tab, state_file};
use crate::system::Look;
use std::collections::BTreeMap;

impl HostState {
    /// Where the domU belongs and whether it should run, by the files of this host alone.
    /// `config_path` is the config from which this host would start it.
    pub(crate) fn placement(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        config_path: Option<&str>,
    ) -> Placement {
        let notes = domu_records::read(system, domu);

        let lists = self.received_lists(system).values();
        let in_received_lists: Vec<_> = lists.filter_map(|list| list.domus.get(domu)).collect();

        let is_in_force = |_: &_| self.takeovers_in_force(system).contains_key(domu);
        let takeover = notes.takeover.as_ref().filter(is_in_force);
        // With `--ignore disks`, a failover may use the disks that this host has outside DRBD.
        let ignores_disks =
            self.entry_ignores_disks(domu) || self.received_entry_ignores_disks(&in_received_lists);

        Placement::resolve(&[HostRecords {
            config_path,
            takeover,
            is_started_as_standby: notes.is_started_as_standby,
            has_accepted_local_disks: notes.has_accepted_local_disks,
            ignores_disks,
            stop_mark: notes.mark.as_ref(),
            in_own_list: self.own_list(system).current_record(domu),
            in_received_lists: &in_received_lists,
            listed_homes: listed_homes(self.received_lists(system), domu, &[]),
            ..self.records_of_files(domu)
        }])
    }

    /// What the table and the state file say about the domU.
    pub(crate) fn records_of_files(&self, domu: &DomuName) -> HostRecords<'_> {
        HostRecords::of_files(&self.host, &self.table, &self.state_file, domu)
    }

    /// The hosts whose lists claim a domU that has a domain here, and of whose home the table and
    /// the state file say nothing. For any other domU the lists are not read.
    pub(super) fn listed_homes_of_domain(
        &self,
        system: &dyn Look,
        domu: &DomuName,
    ) -> Vec<HostName> {
        if !self.has_domain(domu) || self.records_of_files(domu).home().is_some() {
            return Vec::new();
        }
        let lists = self.received_lists(system);
        // Reading the config may run `xl`, so the name alone is tried first.
        if listed_homes(lists, domu, &[]).is_empty() {
            return Vec::new();
        }
        let (_, disks) = self.find_config(system, domu);
        let homes = listed_homes(lists, domu, &all_resources_of(&disks));
        homes.into_iter().cloned().collect()
    }

    /// For a domU that another host has on `resources_there`: whether this host has a guest of its
    /// own under that name, on none of them.
    pub(crate) fn has_own_namesake(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        resources_there: &[&ResourceName],
    ) -> bool {
        if resources_there.is_empty() || !self.records_of_files(domu).is_home_by_table() {
            return false;
        }
        let (_, disks) = self.find_config(system, domu);
        let own = all_resources_of(&disks);
        !own.is_empty() && !own.iter().any(|name| resources_there.contains(name))
    }

    /// The home of a domU that was started here although it is another host's, by that host's list.
    fn home_of_started_domu(&self, system: &dyn Look, domu: &DomuName) -> Option<HostName> {
        let listed_homes = self.listed_homes_of_domain(system, domu);
        let placement = Placement::resolve(&[HostRecords {
            listed_homes: listed_homes.iter().collect(),
            ..HostRecords::empty(&self.host)
        }]);
        placement.home_name(&self.host).cloned()
    }

    /// The domUs that this host has for another one although no migration has brought them: those
    /// that it has taken over, and those that were started here.
    pub(crate) fn domus_of_other_homes(&self, system: &dyn Look) -> Vec<DomuName> {
        let mut domus: Vec<DomuName> = self.takeovers_in_force(system).keys().cloned().collect();
        for domu in self.domains.iter().filter_map(|it| domu_of(&it.name)) {
            if self.home_of_started_domu(system, &domu).is_some() {
                domus.push(domu);
            }
        }
        unique(domus)
    }

    /// Whether the domU's entry in the table here has `--ignore disks`.
    pub(in crate::host) fn entry_ignores_disks(&self, domu: &DomuName) -> bool {
        let entry = self.table.entry(domu);
        entry.is_some_and(|entry| self.has_ignore_disks_option(&entry.options))
    }

    /// Whether another host has `--ignore disks` in its table entry for the domU. A home sends that
    /// entry with its list. Its options hold only for the hosts that it names.
    fn received_entry_ignores_disks(&self, in_received_lists: &[&ListedDomu]) -> bool {
        in_received_lists
            .iter()
            .filter(|listed| !listed.is_removed)
            .filter_map(|listed| listed.entry.as_ref())
            .filter(|entry| entry.hosts.contains(&self.host))
            .any(|entry| self.has_ignore_disks_option(&entry.options))
    }

    /// Whether the options of a table entry are valid, and include `--ignore disks`.
    fn has_ignore_disks_option(&self, options: &[String]) -> bool {
        let checked = migrate_options::check(self.toolstack, options);
        checked.is_ok_and(|checked| checked.ignored_checks.contains(&Check::Disks))
    }

    /// The list of this host's domUs, as the last sync has saved it.
    pub(crate) fn own_list(&self, system: &dyn Look) -> &DomuList {
        self.lazy
            .own_list
            .get_or_init(|| domu_lists::read_own(system).list)
    }

    /// The config of the domU in the last list of that peer.
    pub(crate) fn config_kept_from(
        &self,
        system: &dyn Look,
        peer: &HostName,
        domu: &DomuName,
    ) -> Option<KeptConfig> {
        let record = self
            .received_lists(system)
            .get(peer)?
            .current_record(domu)?;
        Some(KeptConfig {
            version: record.config.clone()?,
            resources: record.resources.clone(),
        })
    }

    /// The lists that other hosts have sent. That of a host which is no longer in drbd.conf, as
    /// after a rename or a retirement, is left out.
    pub(crate) fn received_lists(&self, system: &dyn Look) -> &ReceivedLists {
        self.lazy.received_lists.get_or_init(|| {
            let mut lists = domu_lists::all_received(system);
            let resources = &self.drbd.conf.resources;
            lists.retain(|host, _| resources.iter().any(|it| it.may_have_host(host)));
            lists
        })
    }

    /// Whether the list of another host says that the domU is in that host's table.
    pub(crate) fn has_other_home(&self, system: &dyn Look, domu: &DomuName) -> bool {
        InOtherLists::of(self.received_lists(system), domu) == InOtherLists::AtOtherHome
    }

    /// The takeover of each domU that this host still keeps in place of its home.
    ///
    /// A domU that has moved elsewhere is left out, but its takeover is not deleted here. The other
    /// host may be Primary only for a start that then fails, and the takeover then counts again.
    pub(crate) fn takeovers_in_force(&self, system: &dyn Look) -> &BTreeMap<DomuName, Takeover> {
        self.lazy.taken_over.get_or_init(|| {
            let mut found = domu_records::takeovers(system);
            found.retain(|domu, _| !self.has_moved_elsewhere(system, domu));
            found
        })
    }

    /// Whether the domU has left this host, as far as DRBD shows: a peer is Primary in its place.
    ///
    /// A domU that is still being moved has not left yet. So its takeover stays in force: a move
    /// that fails still needs it, and one that succeeds passes it on.
    pub(crate) fn has_moved_elsewhere(&self, system: &dyn Look, domu: &DomuName) -> bool {
        !self.has_domain(domu)
            && !self.is_migrating_or_locked(system, domu)
            && self.is_written_elsewhere(system, domu)
    }

    /// Whether the domU has an unfinished migration, or a process holds its lock for any purpose.
    pub(crate) fn is_migrating_or_locked(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let entry = self.state_file.state_entry(domu);
        entry.is_some_and(StateEntry::is_unfinished)
            || system.lock_holder(&domu_lock::lock_name(domu)).is_some()
    }

    /// Whether at least one writable disk in the domU's config is Primary on a peer, and not here.
    pub(crate) fn is_written_elsewhere(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let (_, disks) = self.find_config(system, domu);
        own_resources_of(disks.iter().filter(|disk| disk.writable))
            .into_iter()
            .filter_map(|name| self.drbd.kernel_replica(name))
            .any(|replica| replica.role != Role::Primary && replica.peer_is_primary())
    }

    /// Whether the domU has writable disks of its own, and all are Secondary on all their hosts.
    pub(crate) fn is_unused_everywhere(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let (_, disks) = self.find_config(system, domu);
        let names = own_resources_of(disks.iter().filter(|disk| disk.writable));
        let is_unused = |name: &&ResourceName| {
            let resource = self.drbd.resource_without_options(name);
            resource.is_some_and(|resource| resource.is_secondary_everywhere())
        };
        !names.is_empty() && names.iter().all(is_unused)
    }

    /// Where a domU that was taken over may migrate to: its home, if that is known, and then the
    /// other hosts that have all its disks. This takes the place of its table entry, which is on
    /// its home and cannot be read from here.
    ///
    /// Any saved takeover counts, whatever DRBD shows. Without one, a domU that was started here
    /// may go to its home.
    pub(crate) fn fallback_hosts(&self, system: &dyn Look, domu: &DomuName) -> Vec<HostName> {
        let Some(takeover) = domu_records::read(system, domu).takeover else {
            return Vec::from_iter(self.home_of_started_domu(system, domu));
        };
        let mut hosts: Vec<HostName> = takeover.home.into_iter().collect();
        let (_, disks) = self.find_config(system, domu);
        let view = self.minimal_view_for_disks(system, domu, &disks);
        add_missing(&mut hosts, view.hosts_with_all_disks());
        hosts
    }
}

/// Answers a question about the table and the state file, without an inspection of the host. False
/// if they cannot be read.
pub(crate) fn ask_files(
    system: &dyn Look,
    domu: &DomuName,
    question: impl FnOnce(&HostRecords<'_>) -> bool,
) -> bool {
    let Ok(host) = hostname::host(system) else {
        return false;
    };
    match (migrate_tab::read(system), state_file::read(system, &host)) {
        (Ok(table), Ok(state_file)) => {
            question(&HostRecords::of_files(&host, &table, &state_file, domu))
        }
        _ => false,
    }
}
