//! Finds the domUs that are down after a host's death, and the host on which each can start. This
//! is the plan of `failover ALL`, and of its rehearsal.
//!
//! [`Orphans::of`] puts each such domU into one field of [`Orphans`], by asking in this order:
//!
//! 1. Should it run? It may have been removed, or stopped on purpose.
//! 2. May it be running on another host that does not answer?
//! 3. Does a host that answers want it to run? If its home has not answered and no other host wants
//!    it, the *lists* decide, which the absent hosts sent to their standbys earlier.
//! 4. Would the gate of the best host for it refuse the start?
//!
//! The rest of the file has the questions that this asks of a [`Domu`], its hosts and its disks.

use super::hosts::{AnswerStatus, Fleet};
use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::{DiskOnHost, DomuOnHost, has_never_run, is_migrated_away_domain};
use crate::core::advice::Note;
use crate::core::drbd::{Disk, ResourceConfig};
use crate::core::inventory::Inventory;
use crate::core::lifecycle::notes::StopMark;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::placement::{DesiredState, Keeper};
use crate::core::standby::selection::{Selection, SelectionFacts, SkipReason, select};
use crate::core::status_file::MigrationState;
use crate::msg;
use serde::Serialize;
use std::collections::BTreeSet;

/// The domUs that share a disk or a migration with a dead host, and run on no host that answers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Orphans {
    /// The domUs to start: first those that may have run on a dead host, and then those that
    /// `xen-drbd-auto` on a survivor waits to start.
    pub to_start: Vec<Orphan>,
    /// The domUs whose home answers and does not wait to start them. They may have been stopped on
    /// purpose.
    pub stopped_at_home: Vec<Orphan>,
    /// The domUs that may be running on other hosts, which do not answer either.
    pub maybe_running_elsewhere: Vec<(DomuName, Vec<HostName>)>,
    /// The domUs that `xen-migrate stop` has stopped, and that are therefore meant to be down.
    pub kept_off: Vec<(DomuName, StopMark)>,
    /// The domUs that may have been stopped on purpose, because a host cannot read their mark. Each
    /// comes with the error.
    pub maybe_kept_off: Vec<(Orphan, Message)>,
    /// The domUs that are not started, because of the lists of the dead hosts or because the gate
    /// refuses.
    pub skipped: Vec<(Orphan, SkipReason)>,
    /// The domUs of `to_start` of which it is only a guess that they ran: a config names the disks
    /// of a dead host.
    pub guessed_to_have_run: Vec<DomuName>,
}

/// A domU that is down after a host's death, and where it can start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Orphan {
    pub domu: DomuName,
    /// The best host that has its config and its disks. One with UpToDate disks is preferred, and
    /// after that its home. `None`: no host that answers has both.
    pub start_on: Option<HostName>,
    /// The state of a disk on that host whose last writes may be missing, if there is such a host
    /// and such a disk. Even that can be UpToDate: see [`DiskOnHost::may_have_stale_data`].
    #[serde(rename = "disk", skip_serializing_if = "Option::is_none")]
    pub stale_disk_state: Option<Disk>,
}

/// Where an orphan that is not off was last, and who wants it to run.
enum OrphanCase {
    /// It may be running on these hosts, which are not dead and have not answered.
    MaybeRunningOn(Vec<HostName>),
    /// A state file or a list shows that it was in use with a dead host.
    Wanted,
    /// Its home has not answered, so cannot say whether it should run.
    HomeIsAbsent,
    /// `xen-drbd-auto` on a survivor waits to start it.
    AwaitsAutostart,
    /// Its home has answered, and nothing shows that it was running.
    StoppedAtHome,
}

impl Orphans {
    /// Finds the domUs that the dead hosts leave down, and sorts them by what a failover does with
    /// each.
    pub(crate) fn of<'a: 'd, 'd>(
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
        dead: &[HostName],
    ) -> Orphans {
        let mut orphans = Orphans::default();
        // These are added last, so that they start after the others.
        let mut awaiting_autostart = Vec::new();
        for domu in domus {
            if !dead.iter().any(|host| domu.depends_on(host)) || domu.is_alive_without(dead) {
                continue;
            }
            // First the domUs that are not meant to run, or perhaps not.
            if let Some(reason) = domu.skip_reason_if_removed() {
                orphans.skipped.push((domu.to_orphan(), reason));
                continue;
            }
            match &domu.placement.desired_state {
                DesiredState::Running => {}
                DesiredState::Off(mark) => {
                    orphans.kept_off.push((domu.name.clone(), mark.clone()));
                    continue;
                }
                DesiredState::Unreadable { host, why } => {
                    let why = msg!("{}: {}", host, why);
                    orphans.maybe_kept_off.push((domu.to_orphan(), why));
                    continue;
                }
            }
            match domu.orphan_case(dead) {
                OrphanCase::MaybeRunningOn(hosts) => {
                    orphans
                        .maybe_running_elsewhere
                        .push((domu.name.clone(), hosts));
                }
                OrphanCase::Wanted => orphans.add_wanted(domu),
                OrphanCase::HomeIsAbsent => orphans.add_with_absent_home(domu),
                OrphanCase::AwaitsAutostart => awaiting_autostart.push(domu),
                OrphanCase::StoppedAtHome => orphans.stopped_at_home.push(domu.to_orphan()),
            }
        }
        for domu in awaiting_autostart {
            orphans.add_if_permitted(domu);
        }
        orphans
    }

    /// Adds a domU whose home has not answered. Unless a survivor wants to run it, the lists
    /// decide.
    fn add_with_absent_home(&mut self, domu: &Domu<'_>) {
        let orphan = domu.to_orphan();
        // The keeper comes from the survivors' own files. If it is not the home, they show a
        // takeover or a migration, so the domU was in use.
        let has_left_home = domu.placement.keeper != Keeper::Home;
        let mut hosts = domu.hosts.iter();
        let is_autostarted_by_survivor =
            hosts.any(|on_host| on_host.awaits_autostart || on_host.has_config_for_boot);
        if has_left_home || is_autostarted_by_survivor {
            return self.add_wanted(domu);
        }
        match domu.failover_selection(orphan.start_on.as_ref()) {
            Selection::Skip(reason) => self.skipped.push((orphan, reason)),
            Selection::DecideByLocalConfig => {
                self.guessed_to_have_run.push(domu.name.clone());
                self.add_if_permitted(domu);
            }
            Selection::Start => self.add_if_permitted(domu),
        }
    }

    /// Adds a domU that is known to be wanted. The lists cannot overrule that, except by
    /// showing that its config has the wrong disks.
    fn add_wanted(&mut self, domu: &Domu<'_>) {
        let orphan = domu.to_orphan();
        match domu.skip_reason_for_other_disks(orphan.start_on.as_ref()) {
            Some(reason) => self.skipped.push((orphan, reason)),
            None => self.add_if_permitted(domu),
        }
    }

    /// Adds a domU that should start, unless the gate of the host that would start it refuses.
    fn add_if_permitted(&mut self, domu: &Domu<'_>) {
        let orphan = domu.to_orphan();
        let host = orphan.start_on.as_ref();
        match host.and_then(|host| domu.failover_refusal(host)) {
            Some(why) => self.skipped.push((orphan, SkipReason::Refused(why))),
            None => self.to_start.push(orphan),
        }
    }

    /// How many domUs are down that may have been running.
    pub(crate) fn down_domu_count(&self) -> usize {
        let skipped = self
            .skipped
            .iter()
            .filter(|(_, why)| why.may_have_been_running());
        self.to_start.len() + self.maybe_kept_off.len() + skipped.count()
    }

    /// The names of all these domUs, except those that are kept off.
    pub(crate) fn names(&self) -> impl Iterator<Item = &DomuName> {
        let startable = self.to_start.iter().chain(&self.stopped_at_home);
        startable
            .chain(self.maybe_kept_off.iter().map(|(orphan, _)| orphan))
            .chain(self.skipped.iter().map(|(orphan, _)| orphan))
            .map(|orphan| &orphan.domu)
            .chain(self.maybe_running_elsewhere.iter().map(|(domu, _)| domu))
    }

    /// Whether the domU is left down because it is off, or because its home has answered and does
    /// not start it. One of `maybe_kept_off` does not count: its mark could not be read.
    pub(crate) fn counts_as_stopped_on_purpose(&self, domu: &DomuName) -> bool {
        self.kept_off.iter().any(|(name, _)| name == domu)
            || self
                .stopped_at_home
                .iter()
                .any(|orphan| orphan.domu == *domu)
    }

    /// Whether no domU is down that may be wanted.
    pub(crate) fn is_empty(&self) -> bool {
        self.down_domu_count() == 0
            && self.stopped_at_home.is_empty()
            && self.maybe_running_elsewhere.is_empty()
    }
}

impl Fleet {
    /// The domUs that were running on these hosts by their lists, and of which no host that answers
    /// has a config, or anything else but an entry in its table. Those that are off are left out.
    pub(crate) fn wanted_domus_without_config(&self, dead: &[HostName]) -> Vec<DomuName> {
        let mut wanted = BTreeSet::new();
        for (_, list) in self
            .here
            .received_lists
            .iter()
            .filter(|(host, _)| has_host(dead, host))
        {
            let running = list
                .current_records()
                .filter(|(_, listed)| listed.should_run);
            wanted.extend(running.map(|(domu, _)| domu));
        }
        let mut domus = self.domus_named(wanted);
        domus.retain(|domu| {
            !domu.hosts.iter().any(DomuOnHost::has_more_than_table_entry) && !domu.is_kept_off()
        });
        domus.into_iter().map(|domu| domu.name).collect()
    }
}

impl Orphan {
    /// Whether `failover ALL` on this host starts the domU.
    pub(crate) fn is_ready_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.stale_disk_state.is_none()
    }

    /// Whether the domU can start on this host, and DRBD cannot tell whether its data there is the
    /// newest. It is Consistent after a power failure of all hosts, and UpToDate but StandAlone
    /// after a split brain. An Outdated disk is not uncertain: it is known to be old.
    pub(crate) fn is_uncertain_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host)
            && matches!(
                self.stale_disk_state,
                Some(Disk::Consistent | Disk::UpToDate)
            )
    }

    /// Whether the domU can start on this host, but its data there may be old.
    pub(crate) fn may_be_old_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.stale_disk_state.is_some()
    }
}

impl Domu<'_> {
    /// The case of an orphan that is not off. The first that fits counts.
    fn orphan_case(&self, dead: &[HostName]) -> OrphanCase {
        let is_dead = |host: &HostName| has_host(dead, host);
        if let Location::ByStateFile(host) = self.location
            && !is_dead(host)
        {
            return OrphanCase::MaybeRunningOn(vec![host.clone()]);
        }
        // It has migrated to or from a dead host, or was doing so.
        if self.state_entries().any(|entry| is_dead(&entry.host)) {
            return OrphanCase::Wanted;
        }
        if !self.hosts.iter().any(DomuOnHost::is_home) {
            return OrphanCase::HomeIsAbsent;
        }
        if self.awaits_autostart() {
            return OrphanCase::AwaitsAutostart;
        }
        // Its home has answered, but neither runs it nor waits to. Another host may have taken it
        // over without the home's knowledge.
        let mut other_possible_hosts = self.possible_unseen_hosts();
        other_possible_hosts.retain(|host| !is_dead(host));
        if !other_possible_hosts.is_empty() {
            OrphanCase::MaybeRunningOn(other_possible_hosts)
        } else if self.is_wanted_by_absent_host() {
            OrphanCase::Wanted
        } else {
            OrphanCase::StoppedAtHome
        }
    }

    /// What the lists on a host say about starting the domU. `None` stands for this host.
    pub(crate) fn failover_selection(&self, host: Option<&HostName>) -> Selection {
        let host = host.unwrap_or(self.here().host);
        // The lists are in the host's inventory, and the config there tells which of them matter.
        // If either is missing, they say nothing.
        let (Some(inventory), Some(on_host)) = (self.inventory_for_failover(host), self.on(host))
        else {
            return Selection::DecideByLocalConfig;
        };
        let Some(config) = inventory.config(&self.name) else {
            return Selection::DecideByLocalConfig;
        };
        let absent = self.absent_replica_hosts(on_host, inventory);
        let resources: Vec<_> = config.all_resources().cloned().collect();
        let mut own_resources = config.resources.clone();
        own_resources.retain(|name| !config.read_only.contains(name));
        select(SelectionFacts {
            domu: &self.name,
            resources: &resources,
            own_resources: &own_resources,
            lists: &inventory.received_lists,
            absent_hosts: &absent,
        })
    }

    /// A host's inventory, with its lists and the refusals of its gate. `None` if it has not
    /// answered, or if this [`Domu`] was made from snapshots alone.
    fn inventory_for_failover(&self, host: &HostName) -> Option<&Inventory> {
        self.fleet?.inventory_of(host)
    }

    /// The hosts that have not answered, among those with which `on_host` mirrors the domU's disks.
    /// `inventory` is that of the same host.
    fn absent_replica_hosts(
        &self,
        on_host: &DomuOnHost<'_>,
        inventory: &Inventory,
    ) -> Vec<HostName> {
        let mut absent = Vec::new();
        for link in on_host.links().filter(|link| !link.is_diskless) {
            let mut candidates: Vec<&HostName> = link.hosts.iter().collect();
            // drbd.conf does not name a `floating` peer, so it can be any sender of a list.
            if candidates.is_empty() {
                candidates.extend(inventory.received_lists.keys());
            }
            for host in candidates {
                if self.answer_status(host) != AnswerStatus::Answered {
                    add_host(&mut absent, host);
                }
            }
        }
        absent
    }

    /// The reason to skip the domU if its config on a host lacks disks that, according to the
    /// lists, it was last using. That does not apply after a takeover, because the lists are then
    /// older than the config.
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

    /// Why the gate on a host would refuse to start it in a `failover ALL`.
    fn failover_refusal(&self, host: &HostName) -> Option<Note> {
        let inventory = self.inventory_for_failover(host)?;
        Some(inventory.failover_refusals.get(&self.name)?.to_note())
    }

    /// The reason to skip a domU that is off and has been removed since, so that only a leftover
    /// config here still names it. Otherwise it would be reported as kept off. A removed domU that
    /// is not off is left to [`Orphans::add_with_absent_home`], which asks the same lists.
    fn skip_reason_if_removed(&self) -> Option<SkipReason> {
        // A domU still exists if a survivor is its home, or has taken it over.
        let belongs_to_survivor =
            self.is_taken_over() || self.hosts.iter().any(DomuOnHost::is_home);
        if !self.is_kept_off() || belongs_to_survivor {
            return None;
        }
        match self.failover_selection(Some(self.here().host)) {
            Selection::Skip(reason @ (SkipReason::Removed(_) | SkipReason::DisksOf(_))) => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Whether the list of a host that has not answered says that the domU should run there. Only
    /// a list that is kept current counts, because another may be from before the domU went home.
    fn is_wanted_by_absent_host(&self) -> bool {
        let inventories = self.fleet.into_iter().flat_map(Fleet::inventories);
        let mut lists = inventories.flat_map(|inventory| &inventory.received_lists);
        lists.any(|(host, list)| {
            let should_run = list
                .current_record(&self.name)
                .is_some_and(|listed| listed.should_run);
            should_run && list.is_kept_current && self.answer_status(host) != AnswerStatus::Answered
        })
    }

    /// Whether the domU's home waits to start it, or the host that it is visiting does.
    fn awaits_autostart(&self) -> bool {
        self.hosts.iter().any(|on_host| {
            on_host.awaits_autostart
                && (on_host.is_home() || on_host.has_state(MigrationState::Visiting))
        })
    }

    /// Whether a state file names that host, or a disk has a replica there and is not connected to
    /// it.
    fn depends_on(&self, dead: &HostName) -> bool {
        self.state_entries().any(|entry| entry.host.same_host(dead))
            || self
                .hosts
                .iter()
                .filter(|on_host| on_host.has_config)
                .flat_map(DomuOnHost::links)
                .any(|link| link.leads_to(dead) && !link.is_connected())
    }

    /// Whether the domU would be among the [`Orphans`] if the lost peer of a `floating` resource
    /// were a dead host.
    pub(crate) fn may_be_orphan_of(&self, dead: &[HostName]) -> bool {
        let has_lost_floating_peer = |disk: &DiskOnHost<'_>| {
            disk.configured.is_some_and(ResourceConfig::is_floating)
                && !disk.links.iter().all(DrbdLink::is_connected)
        };
        let with_config = self.hosts.iter().filter(|on_host| on_host.has_config);
        with_config
            .flat_map(|on_host| &on_host.disks)
            .any(has_lost_floating_peer)
            && !dead.iter().any(|host| self.depends_on(host))
            && !self.is_alive_without(dead)
            && !self.is_kept_off()
    }

    /// Whether a host that is not dead has a domain that runs or can go on, or is Primary.
    fn is_alive_without(&self, dead: &[HostName]) -> bool {
        // `xl` is about to create its next domain.
        if self.is_rebooting() {
            return true;
        }
        // With this location no host that answers has a domain, so only the Primary matters.
        if let Location::PrimaryOn(host) = &self.location {
            // A Primary that nothing names cannot be shown to be one of the dead hosts.
            return host.as_ref().is_none_or(|host| !has_host(dead, host));
        }
        self.hosts.iter().any(|on_host| {
            let entry_with_dead_host = on_host
                .state_entry
                .filter(|entry| has_host(dead, &entry.host));
            // A migration can leave two kinds of domain that cannot go on: one that has not fully
            // arrived, and one that was already sent to a dead host.
            on_host.domains.iter().any(|named| {
                let is_migrated_away = entry_with_dead_host
                    .is_some_and(|entry| is_migrated_away_domain(named.domain, entry));
                !has_never_run(&self.name, named.domain) && !is_migrated_away
            })
        })
    }

    /// The domU as an orphan, with the best host to start it on.
    fn to_orphan(&self) -> Orphan {
        let best = self
            .hosts
            .iter()
            .filter(|on_host| on_host.can_start())
            .map(|on_host| (on_host, on_host.disks.iter().find_map(state_if_maybe_old)))
            .min_by_key(|(on_host, stale_state)| {
                let is_refused = self.failover_refusal(on_host.host).is_some();
                // `false` sorts first. The newest data matters most. Next comes a host with an
                // interrupted migration of the domU, because no other may start it meanwhile. Then
                // the home, and then a gate that has nothing against it.
                (
                    stale_state.is_some(),
                    !on_host.has_migration_in_flight(),
                    !on_host.is_home(),
                    is_refused,
                )
            });
        Orphan {
            domu: self.name.clone(),
            start_on: best.as_ref().map(|(on_host, _)| on_host.host.clone()),
            stale_disk_state: best.and_then(|(_, stale_state)| stale_state),
        }
    }
}

impl DomuOnHost<'_> {
    /// Whether the host has the config and every disk, if only with old data.
    pub fn can_start(&self) -> bool {
        let is_usable = |disk: &DiskOnHost<'_>| {
            let volumes = &disk.replica.volumes;
            // A start does not promote a shared resource, and is refused during its split brain.
            let is_ready = disk.replica.is_up()
                && (!disk.is_shared() || (disk.is_primary() && !disk.replica.is_standalone()));
            is_ready && !volumes.iter().any(|volume| volume.disk.is_unusable())
        };
        self.has_config
            && self.missing_disk.is_none()
            && !self.disks.is_empty()
            && self.disks.iter().all(is_usable)
    }
}

impl DiskOnHost<'_> {
    /// Whether another host may have newer data than this disk. Without fencing, DRBD calls it
    /// UpToDate however long another host has gone on without it. So a StandAlone disk is suspect,
    /// except in these cases:
    ///
    /// * It is shared. [`DomuOnHost::can_start`] rules that out altogether while it is StandAlone.
    /// * It is Primary, so this host is the one that has gone on.
    /// * A migration in flight has disconnected it, and only from third hosts.
    pub(crate) fn may_have_stale_data(&self) -> bool {
        !self.is_shared()
            && !self.is_primary()
            && self.replica.is_standalone()
            && !self.is_disconnected_for_move
    }
}

/// The state of the disk if its data may be old. `None`: it has the newest data.
fn state_if_maybe_old(disk: &DiskOnHost<'_>) -> Option<Disk> {
    // A Consistent disk is as good as an UpToDate one if no absent host has newer data.
    if disk.replica.is_up_to_date() || disk.is_ahead_of_absent_peers {
        return disk.may_have_stale_data().then_some(Disk::UpToDate);
    }
    let volumes = &disk.replica.volumes;
    let stale_volume = volumes.iter().find(|volume| volume.disk != Disk::UpToDate);
    Some(stale_volume.map_or(Disk::Unknown, |volume| volume.disk.clone()))
}
