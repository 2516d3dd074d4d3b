//! What the lists say about a domU that is down. Each host sends its standbys a list of its domUs,
//! with whether each should run and which disks it uses. After the host's death, those lists are in
//! the inventories of the standbys.
//!
//! An *unseen* host has not answered, or was not asked. Only the lists of such hosts matter: the
//! others have said themselves what they run.

use crate::core::fleet::model::{AnswerStatus, Domu, DomuOnHost, Fleet};
use crate::core::inventory::Inventory;
use crate::core::report::names::{DomuName, HostName, add_missing};
use crate::core::standby::selection::{Selection, SkipReason, select};
use crate::core::stored::domu_list::ListedDomu;
use std::collections::BTreeSet;

impl Fleet {
    /// The domUs that were running on the dead hosts or should run by their lists, and that no survivor could start:
    /// none has a config with its disk, a domain or a state entry of them, or only those of a namesake.
    /// Those that are off are left out.
    pub(crate) fn wanted_domus_without_config(&self, dead: &[HostName]) -> Vec<DomuName> {
        let mut wanted = Vec::new();
        for (host, list) in &self.here.received_lists {
            for (domu, listed) in list.current_records() {
                if dead.contains(host) && listed.should_run {
                    wanted.push((domu, host, listed));
                }
            }
        }
        let domus = self.domus_named(wanted.iter().map(|(domu, ..)| *domu));
        let mut without_config = BTreeSet::new();
        for (domu, (_, host, listed)) in domus.into_iter().zip(wanted) {
            let is_missing = if domu.is_namesake_in_list(host, listed) {
                !listed.mark.as_ref().is_some_and(|mark| mark.off)
            } else {
                domu.is_unknown_to_survivors()
            };
            if is_missing {
                without_config.insert(domu.name);
            }
        }

        // The lists here have only the domUs of which this host is a standby.
        for host in dead {
            let remembered = Vec::from_iter(self.here.remembered.domus_on(host));
            for domu in self.domus_named(&remembered) {
                if domu.is_unknown_to_survivors() || domu.cannot_have_been_on(host) {
                    without_config.insert(domu.name);
                }
            }
        }
        without_config.into_iter().collect()
    }

    /// A host stops counting as unrelated if it is remembered with a domU that no survivor has.
    pub(crate) fn need_last_hosts_of_unseen_domus(&mut self) {
        for asked in std::mem::take(&mut self.unrelated_hosts) {
            let remembered = self.here.remembered.domus_wanted_on(&asked.host);
            let domus = self.domus_named(&remembered);
            if domus.iter().any(Domu::is_unknown_to_survivors) {
                self.others.push(asked);
            } else {
                self.unrelated_hosts.push(asked);
            }
        }
    }
}

impl Domu<'_> {
    /// Whether the host has none of its disks, so that a guest of this name there was another one.
    fn cannot_have_been_on(&self, host: &HostName) -> bool {
        self.disks().next().is_some() && !self.disks().any(|disk| disk.may_be_on(host))
    }

    fn is_unknown_to_survivors(&self) -> bool {
        !self.hosts.iter().any(|on_host| self.is_known_on(on_host)) && !self.is_kept_off()
    }

    /// A config alone does not count: some admins copy all configs to all hosts.
    fn is_known_on(&self, on_host: &DomuOnHost<'_>) -> bool {
        let has_resource_of_config = |inventory: &Inventory| {
            let config = inventory.config(&self.name).into_iter();
            let mut resources = config.flat_map(|config| config.all_resources());
            resources.any(|name| inventory.resource_config(name).is_some())
        };
        let inventory = || self.inventory_for_failover(on_host.host);
        !on_host.domains.is_empty()
            || on_host.state_entry.is_some()
            || !on_host.disks.is_empty()
            || inventory().is_some_and(has_resource_of_config)
    }

    /// What the lists that `host` has received say about starting the domU there. `None` stands for
    /// this host.
    pub(crate) fn failover_selection(&self, host: Option<&HostName>) -> Selection {
        let host = host.unwrap_or(self.here().host);
        // The lists are in the host's inventory, and the disks in its config tell whose lists
        // matter. If either is missing, the lists say nothing.
        let (Some(inventory), Some(on_host)) = (self.inventory_for_failover(host), self.on(host))
        else {
            return Selection::DecideByLocalConfig;
        };
        let Some(config) = inventory.config(&self.name) else {
            return Selection::DecideByLocalConfig;
        };
        let unseen_hosts = self.unseen_replica_hosts(on_host, inventory);
        select(config, &inventory.received_lists, &unseen_hosts)
    }

    /// The inventory of a host. `None` if it has not answered, or if this [`Domu`] was made from
    /// views alone.
    pub(super) fn inventory_for_failover(&self, host: &HostName) -> Option<&Inventory> {
        self.fleet?.inventory_of(host)
    }

    /// Its current records in the lists that a host has received.
    pub(crate) fn records_in<'i>(
        &self,
        inventory: &'i Inventory,
    ) -> impl Iterator<Item = &'i ListedDomu> {
        let lists = inventory.received_lists.values();
        lists.filter_map(|list| list.current_record(&self.name))
    }

    /// The unseen hosts with which `on_host` mirrors the domU's disks. `inventory` is that of the
    /// same host as `on_host`.
    fn unseen_replica_hosts(
        &self,
        on_host: &DomuOnHost<'_>,
        inventory: &Inventory,
    ) -> Vec<HostName> {
        let mut unseen = Vec::new();
        for link in on_host.links().filter(|link| !link.is_diskless) {
            let mut candidates: Vec<&HostName> = link.hosts.iter().collect();
            // drbd.conf does not name a `floating` peer, so it can be any sender of a list.
            if candidates.is_empty() {
                candidates.extend(inventory.received_lists.keys());
            }
            candidates.retain(|host| self.answer_status(host) != AnswerStatus::Answered);
            add_missing(&mut unseen, candidates.into_iter().cloned());
        }
        unseen
    }

    /// The reason to skip the domU if its config on `host` lacks disks that, according to the
    /// lists, it was last using. That does not apply after a takeover, because the lists are then
    /// older than the config. `None` stands for this host.
    pub(crate) fn skip_reason_for_other_disks(
        &self,
        host: Option<&HostName>,
    ) -> Option<SkipReason> {
        match self.failover_selection(host) {
            Selection::Skip(reason @ SkipReason::OtherDisks(_)) if !self.is_taken_over() => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Whether the list of an unseen host says that the domU should run there. Only a list that its
    /// host keeps current counts, because another may be from before the domU went home.
    pub(in crate::core::fleet) fn should_run_by_list_of_unseen_host(&self) -> bool {
        self.should_run_by_list_of(|host| self.answer_status(host) != AnswerStatus::Answered)
    }

    pub(super) fn should_run_by_list_of(&self, is_meant: impl Fn(&HostName) -> bool) -> bool {
        let inventories = self.fleet.into_iter().flat_map(Fleet::inventories);
        let mut lists = inventories.flat_map(|inventory| &inventory.received_lists);
        lists.any(|(host, list)| {
            let should_run = list
                .current_record(&self.name)
                .is_some_and(|listed| listed.should_run && !self.is_namesake_in_list(host, listed));
            should_run && list.is_kept_current && is_meant(host)
        })
    }
}
