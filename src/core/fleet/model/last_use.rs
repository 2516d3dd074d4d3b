//! What follows from the roles that DRBD showed before it lost a host. They beat that host's list,
//! which may be stale.
//!
//! A resource is *unclaimed* if a missing host was using it, nobody uses it now, and neither a config
//! nor a list names it. A guest that nobody knows was on it.

use super::{Domu, Fleet};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::inventory::Inventory;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::domu_list::DomuList;
use crate::core::stored::last_primary::LastPrimary;
use crate::msg;
use std::collections::BTreeSet;

impl Fleet {
    /// A critical problem for each unclaimed resource. `counts` selects the missing hosts. The
    /// disks of the guests in `reported` are left out, so that none is counted twice.
    pub(crate) fn unclaimed_disk_problems(
        &self,
        reported: &[DomuName],
        counts: impl Fn(&HostName) -> bool,
    ) -> Vec<Finding> {
        let mut problems: Vec<Finding> = Vec::new();
        for inventory in self.inventories() {
            for (name, host) in self.unclaimed_on(inventory) {
                let subject = Subject::DomainOrResource(name.to_string());
                let is_reported = reported.iter().any(|it| was_disk_of(inventory, name, it));
                if counts(host) && !is_reported && problems.iter().all(|it| it.subject != subject) {
                    let note = self.note_of_unclaimed(name, host, &inventory.host);
                    problems.push(Finding::critical(subject, "unclaimed-disk", note));
                }
            }
        }
        problems
    }

    /// A critical problem for each resource that is down on a host that answers, and is a disk of
    /// one of these guests. They are down, and that host may be their only way back.
    pub(crate) fn down_replica_problems(&self, guests: &[DomuName]) -> Vec<Finding> {
        let mut problems = Vec::new();
        for inventory in self.inventories() {
            let host = &inventory.host;
            for configured in &inventory.configured {
                let name = &configured.resource;
                let is_down = inventory.read_errors.is_empty()
                    && !inventory.replica(name).is_some_and(Replica::is_up);
                let mut users = guests.iter().filter(|it| was_disk_of(inventory, name, it));
                if is_down && let Some(domu) = users.next() {
                    let what = msg!("is down, and so is DRBD {} on {}", name, host);
                    let bring_up =
                        Advice::Fix(connect::command_to_bring_up(name, Some(configured)));
                    let advice = connect::guard_adjust_advice(bring_up, Some(configured), None);
                    let note = Note::new(what, [advice.on(host).as_seen_from(&self.here.host)]);
                    problems.push(Finding::critical(domu, "down-with-its-replica", note));
                }
            }
        }
        problems
    }

    /// The unclaimed resources of this host.
    pub(crate) fn unclaimed_disks(&self) -> Vec<&ResourceName> {
        let unclaimed = self.unclaimed_on(&self.here).into_iter();
        unclaimed.map(|(name, _)| name).collect()
    }

    /// A problem for each missing host from which no list has ever come, if it may have been using a
    /// resource. `listed` are the domUs that have a verdict.
    pub(crate) fn unknown_guest_problems(
        &self,
        listed: &[Domu<'_>],
        counts: impl Fn(&HostName) -> bool,
    ) -> Vec<Finding> {
        let inventories = self.inventories();
        let disks = listed.iter().flat_map(Domu::disks);
        let judged = BTreeSet::from_iter(disks.filter(|it| !it.is_shared()).map(|it| it.name()));
        let mut problems = Vec::new();
        for (host, _) in self.missing_hosts() {
            let mut lists = inventories.iter().map(|it| &it.received_lists);
            let is_known = lists.any(|it| it.contains_key(host));
            if is_known || !counts(host) || !self.may_be_dead(host) {
                continue;
            }
            let mut resources = BTreeSet::new();
            for standby in &inventories {
                for configured in &standby.configured {
                    let name = &configured.resource;
                    if !judged.contains(name) && may_have_used(host, configured, standby) {
                        resources.insert(name);
                    }
                }
            }
            if !resources.is_empty() {
                let what = msg!(
                    "has never sent its list of domUs, so any that it ran on DRBD {} may be down",
                    join(resources, ", ")
                );
                let advice = msg!(
                    "Fail each of them over. If no domU needs a resource, take it out of drbd.conf."
                );
                let note = Note::new(what, [Advice::Do(advice)]);
                problems.push(Finding::new(
                    host,
                    "unknown-guests",
                    Severity::Unknown,
                    note,
                ));
            }
        }
        problems
    }

    fn note_of_unclaimed(&self, name: &ResourceName, host: &HostName, standby: &HostName) -> Note {
        let what = msg!(
            "this disk was in use on {}, and no config names it: its guest is down",
            host
        );
        let configure = msg!(
            "Put its config into /etc/xen on {}, and fail it over.",
            standby
        );
        let mut advice = vec![Advice::Do(configure)];
        if let Ok(domu) = name.as_str().parse() {
            let mut forget = OwnCommand::Forget(&domu).to_string();
            for (missing, _) in self.unanswered_hosts() {
                forget += &format!(" --dead {missing}");
            }
            let forget = Advice::If(msg!("no guest needs it"), forget);
            advice.push(forget.on(standby).as_seen_from(&self.here.host));
        }
        Note::new(what, advice)
    }

    /// The unclaimed resources of this standby, each with the host that was using it.
    fn unclaimed_on<'a>(&self, standby: &'a Inventory) -> Vec<(&'a ResourceName, &'a HostName)> {
        let mut unclaimed = Vec::new();
        for (name, last) in &standby.last_primaries {
            let host = &last.host;
            let may_still_use_it = || !last.has_let_go() && self.sign_of_life(host).is_some();
            if self.has_answered(host) || may_still_use_it() {
                continue;
            }
            // Another pair of hosts may have a resource of the same name.
            let configured = standby.resource_config(name);
            let mut with_replica = self.inventories().into_iter().filter(|other| {
                other.host == standby.host || configured.is_some_and(|it| it.has_host(&other.host))
            });
            // Between two moves, only the standby of its other disks has the guest in a list.
            let inventories = self.inventories().into_iter();
            let mut lists = inventories.filter_map(|it| it.received_lists.get(host));
            if !with_replica.any(|other| claims(other, name)) && !lists.any(|it| wants(it, name)) {
                unclaimed.push((name, host));
            }
        }
        unclaimed
    }
}

/// Whether `host` may have had a guest on this resource of `standby`, of which no role tells.
fn may_have_used(host: &HostName, configured: &ResourceConfig, standby: &Inventory) -> bool {
    let name = &configured.resource;
    let replica = standby.replica(name).filter(|it| it.is_up());
    if !configured.may_have_host(host) || replica.is_some_and(Replica::is_connected) {
        return false;
    }
    let is_primary_here = replica.is_some_and(|it| it.role == Role::Primary);
    let is_primary_on_peer = replica.is_some_and(Replica::peer_is_primary);
    match (is_primary_here, is_primary_on_peer) {
        (true, true) => false,
        (false, false) => !standby.last_primaries.contains_key(name),
        // On a shared resource, the failover has named each volume that it had to leave.
        _ => configured.options.two_primaries && !standby.has_declared_dead(host),
    }
}

/// By its name, or by a list, even one that has removed the domU since.
fn was_disk_of(standby: &Inventory, name: &ResourceName, domu: &DomuName) -> bool {
    let lists = standby.received_lists.values();
    let mut records = lists.filter_map(|list| list.domus.get(domu));
    name.as_str() == domu.as_str() || records.any(|listed| listed.has_any_of(&[name]))
}

/// Whether the host shows the resource in use, or knows whose it is.
fn claims(inventory: &Inventory, name: &ResourceName) -> bool {
    let replica = inventory.replica(name);
    let mut in_configs = inventory.configs.iter().flat_map(|it| it.all_resources());
    replica.is_some_and(|it| it.role == Role::Primary || it.peer_is_primary())
        || in_configs.any(|resource| resource == name)
        || inventory.received_lists.values().any(|it| wants(it, name))
}

/// Whether the list has a domU on this resource that should run.
fn wants(list: &DomuList, name: &ResourceName) -> bool {
    let mut records = list.current_records();
    records.any(|(_, listed)| listed.should_run && listed.has_any_of(&[name]))
}

impl<'a> Domu<'a> {
    /// The hosts without an answer that have last used an exclusive disk of the domU.
    pub(in crate::core::fleet) fn last_primaries_on_unseen_hosts(
        &self,
    ) -> impl Iterator<Item = &'a LastPrimary> {
        let exclusive = self.disks().filter(|disk| disk.is_exclusive());
        exclusive
            .filter_map(|disk| disk.last_primary)
            .filter(|last| !self.has_answered(&last.host))
    }

    /// Why its config on `standby` may be out of date: the `dead` hosts were not using one of its
    /// disks, and were using an unclaimed one, which may have taken that disk's place.
    pub(in crate::core::fleet) fn contradiction_of_config(
        &self,
        standby: &HostName,
        dead: &[HostName],
    ) -> Option<Note> {
        let (fleet, on_standby) = (self.fleet?, self.on(standby)?);
        // A config that has run here since is newer than anything that those hosts had.
        if on_standby.takeover.is_some() {
            return None;
        }
        let mut disks = on_standby.exclusive_disks();
        let idle = disks.find(|disk| disk.last_primary.is_none_or(LastPrimary::has_let_go))?;
        let mut unclaimed = fleet.unclaimed_on(fleet.inventory_of(standby)?);
        unclaimed.retain(|(_, host)| dead.contains(host));
        let (_, host) = unclaimed.first()?;
        let what = msg!(
            "its config may be out of date: {} was not using DRBD {}, but was using {}, which no config names",
            host,
            idle.name(),
            join(unclaimed.iter().map(|(name, _)| name), ", ")
        );
        let start = OwnCommand::failover(&self.name).as_fix_if(msg!("its config is right"));
        Some(Note::new(what, [start.on(standby)]))
    }
}
