//! Rehearses the death of each host: would all of its domUs start elsewhere?
//!
//! The host is taken out of the fleet, and [`Orphans::of`] plans `failover ALL` as it would on each
//! survivor. The operator may type it on any of them, so a domU is at risk if it would fail on one
//! that tries to start it. Only memory is pooled: what has no room on one survivor is left to the
//! next. A domU on a survivor is at risk, too, if it would lose its quorum or its only disk.
//!
//! A *guest* is a domU on the host that dies, a *survivor* is any other host, and an *obstacle* is
//! the reason why a domU would stay down. For each host that has guests:
//!
//! 1. [`RehearsedHosts::fleet_without`] makes the fleet as it would be after the death.
//! 2. [`RehearsedGuest::starting_hosts`] finds the survivors that would start each guest, or else
//!    its obstacle, which becomes a [`FailoverRisk`].
//! 3. [`memory_shortage`] checks that the survivors have room for those that would start.
//! 4. [`Rehearsal::add_needed_hosts`] finds the other hosts without which a guest would hang.

use super::failover_risk::{FailoverObstacle, FailoverRisk, MemoryShortage};
use super::hosts::{AnswerStatus, Fleet, HostAnswer, NoAnswer, NoAnswerKind};
use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::{DiskOnHost, DomuOnHost};
use super::orphans::Orphans;
use crate::core::capacity::{DomuStartNeeds, StartCapacity};
use crate::core::drbd::{Connection, Disk, Replica, Replication, ResourceConfig, Role};
use crate::core::inventory::{ConfigSummary, Inventory};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, has_host, unique};
use crate::core::network::{Uplink, lost_uplinks};
use crate::core::standby::list::ListedDomu;
use crate::core::standby::selection::{missing_disks, start_order};
use crate::core::standby::volumes::{self, SharedVolume, first_not_in};
use crate::core::xen::{DEFAULT_BRIDGE, Toolstack};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::slice;

/// What the death of each host would leave down.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rehearsal {
    /// The domUs that were rehearsed, each with its host.
    pub guests: Vec<(DomuName, HostName)>,
    pub risks: Vec<FailoverRisk>,
    pub shortages: Vec<MemoryShortage>,
    /// One of the hosts has the setting `ACCEPT_LOW_MEMORY`.
    pub accepts_low_memory: bool,
}

impl Rehearsal {
    /// Rehearses the failover of those of `domus` that run on a host that has answered.
    pub(crate) fn of_fleet<'a: 'd, 'd>(
        fleet: &'a Fleet,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
    ) -> Rehearsal {
        let mut guests = GuestsByHost::new();
        for domu in domus {
            // While a domU is moved or started, what the hosts show of it is about to change.
            if let Location::On(host, _) = domu.location
                && !domu.is_busy()
                && !domu.is_in_migration()
            {
                guests.entry(host).or_default().push(domu);
            }
        }
        Rehearsal::new(fleet, guests)
    }

    /// Rehearses the failover of those of `domus` that DRBD here shows on another host, as if this
    /// were the only survivor.
    pub(crate) fn of_standby<'a: 'd, 'd>(
        fleet: &'a Fleet,
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
    ) -> Rehearsal {
        let mut guests = GuestsByHost::new();
        for domu in domus {
            let here = domu.here();
            // If its home sees it nowhere and has not sent it away, it may simply be down. The
            // peer that `likely_host` names is then only a guess.
            let is_unseen = matches!(domu.location, Location::Unknown(_));
            let may_be_down_at_home = is_unseen && here.is_home() && here.sent_to().is_none();
            if let Some(host) = domu.location.likely_host()
                && here.domains.is_empty()
                && !may_be_down_at_home
                && !domu.is_kept_off()
            {
                guests.entry(host).or_default().push(domu);
            }
        }
        Rehearsal::new(fleet, guests)
    }

    fn new(fleet: &Fleet, guests: GuestsByHost<'_, '_>) -> Rehearsal {
        let hosts = RehearsedHosts::new(fleet);
        let mut capacities = hosts
            .inventories
            .iter()
            .flat_map(|inventory| &inventory.capacity);
        let mut rehearsal = Rehearsal {
            accepts_low_memory: capacities.any(|capacity| capacity.accepts_low_memory),
            ..Rehearsal::default()
        };
        for (host, mut guests) in guests {
            guests.retain(|domu| !hosts.stays_on_its_host(domu, host));
            rehearsal.add_death(&hosts, host, &guests);
            for domu in guests {
                rehearsal.add_needed_hosts(domu, host);
            }
        }
        rehearsal
    }

    /// Rehearses the death of `dead`, which runs `guests`, and adds the risks and the shortage.
    fn add_death(&mut self, hosts: &RehearsedHosts<'_>, dead: &HostName, guests: &[&Domu<'_>]) {
        let survivors = hosts.fleet_without(dead, guests);
        // The guests as the survivors would see them, in the same order.
        let orphans = survivors.as_ref().map(|fleet| {
            let names = guests.iter().map(|domu| &domu.name);
            fleet.domus_named(names)
        });
        let mut starts = Vec::new();
        for (position, domu) in guests.iter().enumerate() {
            self.guests.push((domu.name.clone(), dead.clone()));
            let guest = RehearsedGuest { hosts, domu, dead };
            let orphan = orphans.as_ref().map(|orphans| &orphans[position]);
            match guest.starting_hosts(orphan) {
                Ok(starting_hosts) => starts.push(RehearsedStart {
                    guest,
                    starting_hosts,
                }),
                Err(obstacle) => self.risks.push(FailoverRisk {
                    domu: domu.name.clone(),
                    dying_host: dead.clone(),
                    obstacle,
                }),
            }
        }
        // The operator may begin on any survivor. Report the first order that runs out of memory.
        for first in 0..hosts.inventories.len() {
            if let Some(shortage) = memory_shortage(hosts, first, dead, starts.clone()) {
                self.shortages.push(shortage);
                break;
            }
        }
    }

    /// Adds a risk for each other host whose death would make the domU hang on its own `host`.
    fn add_needed_hosts(&mut self, domu: &Domu<'_>, host: &HostName) {
        let Some(on_current_host) = domu.on(host) else {
            return;
        };
        let connected = on_current_host.links().filter(|link| link.is_connected());
        for dead in unique(connected.filter_map(DrbdLink::host)) {
            let in_use = on_current_host
                .disks
                .iter()
                .filter(|disk| disk.is_primary());
            let obstacle =
                lost_quorum(host, in_use.clone(), dead).or_else(|| lost_disk(host, in_use, dead));
            if let Some(obstacle) = obstacle {
                self.risks.push(FailoverRisk {
                    domu: domu.name.clone(),
                    dying_host: dead.clone(),
                    obstacle,
                });
            }
        }
    }

    /// The risks that do not follow from what is reported anyway: a problem of a domU in
    /// `troubled`, such as a lost connection, or a host in `asked` that gave no answer.
    pub(crate) fn risks_not_yet_reported(
        &self,
        troubled: &HashSet<DomuName>,
        asked: &[HostAnswer],
    ) -> Vec<&FailoverRisk> {
        let mut risks: Vec<&FailoverRisk> = self.risks.iter().collect();
        risks.retain(|risk| {
            !(risk.obstacle.follows_from_other_problem() && troubled.contains(&risk.domu))
        });
        for silent in asked.iter().filter(|other| other.answer.is_err()) {
            risks.retain(|risk| !risk.obstacle.is_absence_of(&silent.host));
        }
        risks
    }

    /// Drops the risks and shortages that concern none of these domUs.
    pub(crate) fn keep_only(&mut self, domus: &[DomuName]) {
        self.risks.retain(|risk| domus.contains(&risk.domu));
        self.shortages
            .retain(|shortage| shortage.domus.iter().any(|domu| domus.contains(domu)));
    }

    /// Whether the domU would run again after the death of its host. A lack of memory does not
    /// count against it if `ACCEPT_LOW_MEMORY` is set.
    pub(crate) fn survives_host_death(&self, domu: &DomuName) -> bool {
        let is_short = self
            .shortages
            .iter()
            .any(|shortage| shortage.domus.contains(domu));
        self.risks.iter().all(|risk| risk.domu != *domu) && (!is_short || self.accepts_low_memory)
    }
}

type GuestsByHost<'d, 'a> = BTreeMap<&'d HostName, Vec<&'d Domu<'a>>>;

/// The hosts that have answered.
struct RehearsedHosts<'a> {
    fleet: &'a Fleet,
    /// Their inventories, sorted by name so that every host comes to the same result. The snapshots
    /// and the refusals of the gate are removed, because they would still show the domUs running on
    /// the dead host.
    inventories: Vec<Inventory>,
    configs: HashMap<(&'a HostName, &'a DomuName), &'a ConfigSummary>,
}

impl<'a> RehearsedHosts<'a> {
    fn new(fleet: &'a Fleet) -> RehearsedHosts<'a> {
        let mut inventories = Vec::new();
        let mut configs = HashMap::new();
        for inventory in fleet.inventories() {
            for config in &inventory.configs {
                configs.insert((&inventory.host, &config.domu), config);
            }
            inventories.push(Inventory {
                snapshots: Vec::new(),
                health: None,
                failover_refusals: BTreeMap::new(),
                ..inventory.clone()
            });
        }
        inventories.sort_by(|one, other| one.host.cmp(&other.host));
        RehearsedHosts {
            fleet,
            inventories,
            configs,
        }
    }

    /// The fleet after the death of a host, as far as it concerns these domUs. `None`: no other
    /// host has any part of them.
    fn fleet_without(&self, dead: &HostName, guests: &[&Domu<'_>]) -> Option<Fleet> {
        let mut survivors = Vec::new();
        for inventory in &self.inventories {
            let host = &inventory.host;
            let has_part = |domu: &&Domu<'_>| {
                domu.on(host)
                    .is_some_and(DomuOnHost::has_more_than_table_entry)
            };
            if !host.same_host(dead) && guests.iter().any(has_part) {
                survivors.push(cut_off_from(inventory, dead));
            }
        }
        // A fleet is seen from one host. Any survivor will do, and the dead host gives no answer.
        let mut survivors = survivors.into_iter();
        let here = survivors.next()?;
        let mut answers = vec![HostAnswer {
            host: dead.clone(),
            answer: Err(NoAnswer {
                kind: NoAnswerKind::NoReaction,
                detail: String::new(),
                advice: None,
            }),
        }];
        for inventory in survivors {
            answers.push(HostAnswer {
                host: self.fleet.address_of(&inventory.host).clone(),
                answer: Ok(inventory),
            });
        }
        Some(Fleet::new(here, answers))
    }

    /// Whether the domU is meant to stay on its host, as one without DRBD is.
    fn stays_on_its_host(&self, domu: &Domu<'_>, host: &HostName) -> bool {
        let needs = self
            .capacity(host)
            .and_then(|capacity| capacity.configs.get(&domu.name));
        let has_primary =
            |on_host: &DomuOnHost<'_>| on_host.exclusive_disks().any(DiskOnHost::is_primary);
        let has_no_drbd_disk = domu.disks().next().is_none();
        // The config may differ from the running domU. A domU that uses a resource of its own is
        // rehearsed, whatever its config says.
        let stays_by_config = needs.is_some_and(|needs| needs.stays_on_its_host);
        has_no_drbd_disk || (stays_by_config && !domu.on(host).is_some_and(has_primary))
    }

    fn inventory(&self, host: &HostName) -> Option<&Inventory> {
        self.inventories
            .iter()
            .find(|inventory| inventory.host == *host)
    }

    /// What a host has for starting domUs. `None`: it has a release before 0.4.0.
    fn capacity(&self, host: &HostName) -> Option<&StartCapacity> {
        self.inventory(host)?.capacity.as_ref()
    }
}

/// The inventory as it will be when DRBD has noticed the death of a host.
fn cut_off_from(inventory: &Inventory, dead: &HostName) -> Inventory {
    let files: HashMap<&ResourceName, &ResourceConfig> = inventory
        .configured
        .iter()
        .map(|file| (&file.resource, file))
        .collect();
    let mut after = inventory.clone();
    for replica in &mut after.replicas {
        let file = files.get(&replica.resource).copied();
        disconnect(replica, file, dead);
    }
    after
}

/// Cuts a replica's connection to the dead host. A disk that does not get the host's writes now
/// would lack the last ones. So it becomes Outdated, even where DRBD would still call it UpToDate.
fn disconnect(replica: &mut Replica, file: Option<&ResourceConfig>, dead: &HostName) {
    for peer in &mut replica.peers {
        if !DrbdLink::of(peer, file).may_lead_to(dead) {
            continue;
        }
        let gets_writes = peer.connection == Connection::Connected
            && peer
                .volumes
                .iter()
                .all(|volume| volume.replication != Replication::Behind);
        for volume in &mut replica.volumes {
            if !gets_writes && volume.disk.may_be_newest() {
                volume.disk = Disk::Outdated;
            }
        }
        peer.connection = Connection::Connecting;
        peer.role = Role::Unknown;
        for volume in &mut peer.volumes {
            volume.disk = Disk::Unknown;
            volume.replication = Replication::Off;
        }
    }
}

/// The first of these disks of `host` that needs `dead` for its quorum.
fn lost_quorum<'d, 'a: 'd>(
    host: &HostName,
    mut disks: impl Iterator<Item = &'d DiskOnHost<'a>>,
    dead: &HostName,
) -> Option<FailoverObstacle> {
    let disk = disks.find(|disk| disk.needs_for_quorum(dead))?;
    let is_absent = |link: &&DrbdLink<'_>| !link.is_connected() && !link.leads_to(dead);
    let absent = disk.links.iter().filter(is_absent);
    Some(FailoverObstacle::NoQuorum {
        host: host.clone(),
        resource: disk.name().clone(),
        absent: absent.filter_map(DrbdLink::host).cloned().collect(),
    })
}

/// The first of these disks of `host` that is diskless there, and has its data only on `dead`.
fn lost_disk<'d, 'a: 'd>(
    host: &HostName,
    mut disks: impl Iterator<Item = &'d DiskOnHost<'a>>,
    dead: &HostName,
) -> Option<FailoverObstacle> {
    let disk = disks.find(|disk| {
        let mut good = disk
            .links
            .iter()
            .filter(|link| link.is_up_to_date())
            .peekable();
        disk.is_diskless() && good.peek().is_some() && good.all(|link| link.leads_to(dead))
    })?;
    Some(FailoverObstacle::NoDiskOfItsOwn(
        host.clone(),
        disk.name().clone(),
    ))
}

/// Whether the domU's entry on `home` names the standby.
fn entry_names_standby(home: &DomuOnHost<'_>, standby: &HostName) -> bool {
    has_host(home.table_hosts.unwrap_or_default(), standby)
}

/// A domU whose host is about to die.
#[derive(Clone, Copy)]
struct RehearsedGuest<'r, 'a> {
    hosts: &'r RehearsedHosts<'r>,
    /// The domU as it is now.
    domu: &'r Domu<'a>,
    dead: &'r HostName,
}

impl RehearsedGuest<'_, '_> {
    /// The hosts on which a failover would start the domU. `orphan`: the domU after the death.
    /// The list is empty if only a host that was not asked may start it. That is not reported.
    fn starting_hosts(&self, orphan: Option<&Domu<'_>>) -> Result<Vec<HostName>, FailoverObstacle> {
        let mut starting_hosts = Vec::new();
        if let Some(orphan) = orphan {
            for position in 0..orphan.hosts.len() {
                if orphan.hosts[position].has_more_than_table_entry() {
                    starting_hosts.extend(self.host_if_it_starts(orphan, position)?);
                }
            }
        }
        if starting_hosts.is_empty()
            && let Some(obstacle) = self.why_no_host_starts()
        {
            return Err(obstacle);
        }
        Ok(starting_hosts)
    }

    /// Plans `failover ALL` on one of the orphan's hosts, and returns that host if it starts the
    /// domU. `Ok(None)`: it leaves the domU alone. An error is the reason why it fails to start it.
    fn host_if_it_starts(
        &self,
        orphan: &Domu<'_>,
        position: usize,
    ) -> Result<Option<HostName>, FailoverObstacle> {
        let mut orphan = orphan.clone();
        // Look at the domU from that host, which is done by putting it first.
        orphan.hosts[..=position].rotate_right(1);
        let (here, dead) = (orphan.here(), slice::from_ref(self.dead));
        let host = here.host;
        if self.is_reserved_for_table_hosts(host) {
            return Ok(None);
        }
        let plan = Orphans::of([&orphan], dead);
        // Where drbd.conf names no hosts, `failover ALL` does not start the domU, but advises a
        // failover of it by name. That counts as a start.
        let is_advised = orphan.may_be_orphan_of(dead)
            && here.can_start()
            && here.disks.iter().all(|disk| disk.replica.is_up_to_date());
        if is_advised || plan.to_start.iter().any(|orphan| orphan.is_ready_on(host)) {
            return match self.why_start_fails(here) {
                Some(obstacle) => Err(obstacle),
                None => Ok(Some(host.clone())),
            };
        }
        match self.why_plan_leaves_it_down(plan, here) {
            Some(obstacle) => Err(obstacle),
            // Another survivor may start it. If none does, `why_no_host_starts` finds the reason.
            None => Ok(None),
        }
    }

    /// Why the domU would not come up on a survivor that tries to start it.
    fn why_start_fails(&self, survivor: &DomuOnHost<'_>) -> Option<FailoverObstacle> {
        // A failover overrules the quorum of a domU's own resources, and of no shared one.
        let shared = survivor.disks.iter().filter(|disk| disk.is_shared());
        lost_quorum(survivor.host, shared, self.dead)
            .or_else(|| self.config_obstacle(survivor.host))
    }

    /// Why a survivor's `plan`, which is for this domU alone, does not start it. `None`: the plan
    /// gives no reason that concerns this survivor.
    fn why_plan_leaves_it_down(
        &self,
        plan: Orphans,
        survivor: &DomuOnHost<'_>,
    ) -> Option<FailoverObstacle> {
        let host = survivor.host;
        for (skipped, reason) in plan.skipped {
            // A skip counts only on a host that could otherwise have started the domU: it has a
            // config, and the plan prefers no other host.
            let is_for_this_host = skipped.start_on.as_ref().is_none_or(|other| other == host);
            if is_for_this_host && survivor.has_config {
                let skip = FailoverObstacle::Skipped(host.clone(), reason);
                // If the config has a fault too, that is reported instead.
                return Some(self.config_obstacle(host).unwrap_or(skip));
            }
        }
        if !plan.kept_off.is_empty() || !plan.maybe_kept_off.is_empty() {
            return Some(FailoverObstacle::MarkedAsOff);
        }
        // Its home survives and does not wait to start it, so it looks as if stopped on purpose.
        let mut stopped_at_home = plan.stopped_at_home.iter();
        let is_taken_for_stopped = stopped_at_home.any(|orphan| orphan.is_ready_on(host));
        is_taken_for_stopped.then(|| FailoverObstacle::UnknownAtHome(host.clone()))
    }

    /// Why no survivor starts the domU. `None`: a host that was not asked may do so.
    fn why_no_host_starts(&self) -> Option<FailoverObstacle> {
        let on_current_host = self.domu.on(self.dead);
        let links = on_current_host.into_iter().flat_map(DomuOnHost::links);
        // Of a host without an inventory, only DRBD's link to it tells anything. With an UpToDate
        // disk it may be the one that starts the domU. With any other it cannot be counted on.
        let mut unseen_with_old_data = None;
        for link in links.filter(|link| !link.is_diskless) {
            let Some(host) = link.host() else { continue };
            match (self.domu.answer_status(host), link.is_up_to_date()) {
                (AnswerStatus::Answered, _) => {}
                (AnswerStatus::NotAsked, true) => return None,
                (AnswerStatus::Unanswered | AnswerStatus::ReachedBy(_), true) => {
                    return Some(FailoverObstacle::NoAnswer(host.clone()));
                }
                (_, false) => unseen_with_old_data = unseen_with_old_data.or(Some(host)),
            }
        }
        let on_best_standby = self.obstacle_of_best_standby();
        Some(match (on_best_standby, unseen_with_old_data) {
            (Some(why), _) => why,
            (None, Some(host)) => FailoverObstacle::NotReplicated(host.clone()),
            (None, None) => FailoverObstacle::NoStandby,
        })
    }

    /// The obstacle on the standby that is nearest to starting the domU: one whose disks are ready,
    /// if there is any. `None`: no standby has answered.
    fn obstacle_of_best_standby(&self) -> Option<FailoverObstacle> {
        let is_standby = |on_host: &&DomuOnHost<'_>| {
            !on_host.host.same_host(self.dead)
                && !on_host.disks.is_empty()
                && !on_host.disks.iter().any(DiskOnHost::is_diskless)
        };
        let standbys = self.domu.hosts.iter().filter(is_standby);
        let (_, why) = standbys
            .map(|on_host| (on_host.host, self.why_not_on(on_host)))
            .min_by_key(|(host, why)| (why.follows_from_other_problem(), *host))?;
        Some(why)
    }

    /// Why a host with the domU's disks cannot start it.
    fn why_not_on(&self, standby: &DomuOnHost<'_>) -> FailoverObstacle {
        let host = standby.host.clone();
        let gets_all_writes = |disk: &DiskOnHost<'_>| {
            let mut to_dead_host = disk.links.iter().filter(|link| link.may_lead_to(self.dead));
            disk.replica.is_up_to_date() && to_dead_host.all(DrbdLink::is_connected)
        };
        if !standby.disks.iter().all(gets_all_writes) {
            return FailoverObstacle::NotReplicated(host);
        }
        let mut shared = standby.disks.iter().filter(|disk| disk.is_shared());
        if let Some(disk) = shared.find(|disk| !disk.is_primary()) {
            return FailoverObstacle::NotPromoted(host, disk.name().clone());
        }
        if let Some(disk) = standby.missing_disk {
            return FailoverObstacle::DiskMissing(host, Box::new(disk.clone()));
        }
        if let Some(obstacle) = self.config_obstacle(&host) {
            return obstacle;
        }
        // Nothing above explains why the plan has not started it. `NotReplicated` is the fallback.
        if standby.has_config {
            return FailoverObstacle::NotReplicated(host);
        }
        // The standby has no config, so find a host that can send one. Both need `xl`: `xm` runs a
        // config as a program, so none is sent or taken.
        let senders = self.domu.hosts.iter().filter(|on_host| {
            on_host.has_config
                && on_host.toolstack == Toolstack::Xl
                && standby.toolstack == Toolstack::Xl
        });
        // Prefer the domU's home, and then the host that runs it.
        let sender = senders.min_by_key(|on_host| (!on_host.is_home(), on_host.domains.is_empty()));
        FailoverObstacle::NoConfig {
            standby: host,
            sender: sender.map(|on_host| on_host.host.clone()),
        }
    }

    /// Why the domU would not come up from the config on that host, or not with its data.
    fn config_obstacle(&self, host: &HostName) -> Option<FailoverObstacle> {
        let needs = self.start_needs(host);
        if let Some(why) = needs.and_then(|needs| needs.obstacle.clone()) {
            return Some(FailoverObstacle::CannotBoot(host.clone(), why));
        }
        if let Some(why) = needs.and_then(|needs| needs.local_disk_refusal.clone()) {
            return Some(self.local_disk_obstacle(host, why));
        }
        // If qemu is not found where the domU runs either, it is in a place that we do not know.
        let has_qemu = |host| self.start_needs(host).and_then(|needs| needs.has_qemu);
        if has_qemu(host) == Some(false) && has_qemu(self.dead) != Some(false) {
            return Some(FailoverObstacle::NoQemu(host.clone()));
        }
        let missing = self.disks_missing_in_config(host);
        if !missing.is_empty() {
            return Some(FailoverObstacle::ConfigLacksResources(
                host.clone(),
                missing,
            ));
        }
        if let Some(volume) = self.differing_volume(host) {
            return Some(FailoverObstacle::ConfigVolumeDiffers(
                host.clone(),
                volume.path.clone(),
            ));
        }
        self.network_obstacle(host, &needs?.bridges)
    }

    /// The obstacle for a disk outside DRBD. If the domU's entry has `--ignore disks`, the obstacle
    /// is only that the standby does not know that.
    fn local_disk_obstacle(&self, standby: &HostName, why: Message) -> FailoverObstacle {
        let home = self.host_that_ignores_disks();
        match home.filter(|home| entry_names_standby(home, standby)) {
            Some(home) => FailoverObstacle::IgnoreDisksUnknown {
                standby: standby.clone(),
                sender: (home.toolstack == Toolstack::Xl).then(|| home.host.clone()),
            },
            None => FailoverObstacle::LocalDisk(why),
        }
    }

    /// The host whose entry for the domU has `--ignore disks`.
    fn host_that_ignores_disks(&self) -> Option<&DomuOnHost<'_>> {
        self.domu.hosts.iter().find(|on_host| {
            self.start_needs(on_host.host)
                .is_some_and(|needs| needs.ignores_disks)
        })
    }

    /// Whether a disk outside DRBD keeps the domU off this standby, while its entry allows that
    /// disk on others. `failover ALL` there leaves the domU to them.
    fn is_reserved_for_table_hosts(&self, standby: &HostName) -> bool {
        self.start_needs(standby)
            .is_some_and(|needs| needs.local_disk_refusal.is_some())
            && self
                .host_that_ignores_disks()
                .is_some_and(|home| !entry_names_standby(home, standby))
    }

    /// A volume on a shared resource that the standby's config gets wrong: the lists show it in use
    /// and that config lacks it, or only one of that config and the running domU's has it.
    fn differing_volume(&self, host: &HostName) -> Option<&SharedVolume> {
        let standby_volumes = &self.start_needs(host)?.volumes;
        let lists = &self.hosts.inventory(host)?.received_lists;
        volumes::volume_missing_from_config(lists, &self.domu.name, standby_volumes).or_else(|| {
            let running = &self.start_needs(self.dead)?.volumes;
            first_not_in(running, standby_volumes).or(first_not_in(standby_volumes, running))
        })
    }

    /// The resources in use that the standby's config lacks. They are taken from the running domU,
    /// because its host's list would show them only a minute later, and with `xm` there is no list.
    fn disks_missing_in_config(&self, host: &HostName) -> Vec<ResourceName> {
        let (Some(on_current_host), Some(config)) = (self.domu.on(self.dead), self.config(host))
        else {
            return Vec::new();
        };
        let in_use = on_current_host
            .disks
            .iter()
            .filter(|disk| disk.is_primary());
        let configured = self
            .config(on_current_host.host)
            .map(ConfigSummary::all_resources);
        // `missing_disks` has the failover's rule for which disks count. It takes a record of a
        // list, so one is made up for the running domU.
        let running = ListedDomu {
            resources_in_use: in_use.map(|disk| disk.name().clone()).collect(),
            resources: configured.into_iter().flatten().cloned().collect(),
            ..ListedDomu::default()
        };
        missing_disks(&running, &Vec::from_iter(config.all_resources().cloned()))
    }

    /// A bridge of the domU that is missing on that host, or has no uplink there.
    fn network_obstacle(&self, host: &HostName, bridges: &[String]) -> Option<FailoverObstacle> {
        let has_bridge = |host: &HostName, bridge: &String| {
            let capacity = self.hosts.capacity(host);
            capacity.is_some_and(|capacity| capacity.interfaces.contains(bridge))
        };
        for bridge in bridges {
            // A card without `bridge=` is listed with the default bridge. If the domU's present
            // host does not have that one, the card must be on another.
            let is_unused = bridge == DEFAULT_BRIDGE && !has_bridge(self.dead, bridge);
            if !is_unused && !has_bridge(host, bridge) {
                return Some(FailoverObstacle::NoBridge(host.clone(), bridge.clone()));
            }
        }
        let standby_bridges = &self.hosts.inventory(host)?.bridges;
        let Some(running) = self.hosts.inventory(self.dead) else {
            // The domU's host has not answered, so every lost uplink counts: nothing shows that the
            // domU does without it now.
            let lost = lost_uplinks(bridges, standby_bridges, &[])
                .into_iter()
                .next()?;
            return Some(FailoverObstacle::NoUplink(host.clone(), lost));
        };
        let current_bridges = &running.bridges;
        let mut lost = lost_uplinks(bridges, standby_bridges, &[current_bridges]);
        // A lost uplink counts only if the domU has it on its present host.
        lost.retain(|lost| {
            current_bridges
                .get(&lost.bridge)
                .is_some_and(|bridge| bridge.uplink == Uplink::Live)
        });
        let lost = lost.into_iter().next()?;
        Some(FailoverObstacle::NoUplink(host.clone(), lost))
    }

    fn config(&self, host: &HostName) -> Option<&ConfigSummary> {
        self.hosts.configs.get(&(host, &self.domu.name)).copied()
    }

    /// What the domU needs for a start from its config on that host, and what would prevent it.
    fn start_needs(&self, host: &HostName) -> Option<&DomuStartNeeds> {
        self.hosts.capacity(host)?.configs.get(&self.domu.name)
    }

    /// The memory that the domU needs on that host, in MiB.
    fn memory_on(&self, host: &HostName) -> u64 {
        let now = self.domu.on(self.dead).and_then(DomuOnHost::domain);
        let configured = self.start_needs(host).and_then(|needs| needs.memory);
        configured.or(now.map(|domain| domain.memory)).unwrap_or(0)
    }
}

/// A guest without an obstacle, and the survivors that would start it if they had the memory.
#[derive(Clone)]
struct RehearsedStart<'r, 'a> {
    guest: RehearsedGuest<'r, 'a>,
    starting_hosts: Vec<HostName>,
}

/// Plays through the starts on one survivor after the other, each in the order of a failover there,
/// and returns the domUs for which no memory is left.
///
/// `first` is the index of the host on which the operator begins.
fn memory_shortage(
    hosts: &RehearsedHosts<'_>,
    first: usize,
    dead: &HostName,
    mut waiting: Vec<RehearsedStart<'_, '_>>,
) -> Option<MemoryShortage> {
    // A domU that is left to a host that was not asked takes no memory on these.
    waiting.retain(|start| !start.starting_hosts.is_empty());
    let mut left_free = Vec::new();
    let (before_first, from_first) = hosts.inventories.split_at(first);
    for inventory in from_first.iter().chain(before_first) {
        let host = &inventory.host;
        let (mut tried, others): (Vec<_>, Vec<_>) = waiting
            .into_iter()
            .partition(|start| start.starting_hosts.contains(host));
        waiting = others;
        // A host that does not tell its free memory is taken to have room for all of its domUs.
        let Some(mut free) = hosts
            .capacity(host)
            .and_then(|capacity| capacity.free_memory)
        else {
            continue;
        };
        tried.sort_by_cached_key(|start| {
            let guest = &start.guest;
            let path = guest.config(host).map_or("", |config| &config.path);
            let file = path.rsplit('/').next().unwrap_or_default();
            let (is_late, file) = start_order(&inventory.received_lists, &guest.domu.name, file);
            (is_late, file.to_string())
        });
        for start in tried {
            match free.checked_sub(start.guest.memory_on(host)) {
                Some(rest) => free = rest,
                None => waiting.push(start),
            }
        }
        left_free.push((host.clone(), free));
    }
    // What still waits has found no room. Report the free memory of the hosts that were tried for
    // it, and what each domU needs on the first of its hosts.
    left_free.retain(|(host, _)| {
        waiting
            .iter()
            .any(|start| start.starting_hosts.contains(host))
    });
    let needed = waiting
        .iter()
        .map(|start| start.guest.memory_on(&start.starting_hosts[0]));
    (!waiting.is_empty()).then(|| MemoryShortage {
        dying_host: dead.clone(),
        domus: waiting
            .iter()
            .map(|start| start.guest.domu.name.clone())
            .collect(),
        needed_mib: needed.fold(0, u64::saturating_add),
        remaining_mib: left_free,
    })
}
