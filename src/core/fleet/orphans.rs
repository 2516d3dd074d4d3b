//! Which domUs a dead host leaves behind, and where each can start.

use super::hosts::{Fleet, Reach};
use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::{DiskOnHost, DomuOnHost, has_left, has_never_run};
use crate::core::advice::Note;
use crate::core::drbd::{Configured, Disk};
use crate::core::lifecycle::notes::StopMark;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, add_host, has_host};
use crate::core::placement::{Keeper, Wanted};
use crate::core::standby::selection::{Selection, SelectionFacts, SkipReason, select};
use crate::core::status_file::MigrationState;
use crate::msg;
use serde::Serialize;
use std::collections::BTreeSet;

/// The domUs that share a disk or a migration with a dead host, and run on no host that answers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Orphans {
    /// The domUs that may have run there, and then those that a host waits to start.
    pub to_start: Vec<Orphan>,
    /// The domUs whose home answers and does not wait to start them. They may have been stopped on
    /// purpose.
    pub stopped_at_home: Vec<Orphan>,
    /// The domUs that may be running on other hosts, which do not answer either.
    pub elsewhere: Vec<(DomuName, Vec<HostName>)>,
    /// The domUs that `xen-migrate stop` has stopped, so that they are not missed.
    pub kept_off: Vec<(DomuName, StopMark)>,
    /// The domUs that may have been stopped on purpose: a host cannot read their mark, for this
    /// reason.
    pub maybe_kept_off: Vec<(Orphan, Message)>,
    /// The domUs whose start the lists of the dead hosts speak against, or the gate.
    pub skipped: Vec<(Orphan, SkipReason)>,
    /// The domUs of `to_start` of which it is only a guess that they ran: a config names the disks
    /// of a dead host.
    pub guessed: Vec<DomuName>,
}

/// A domU that is down after a host's death, and where it can start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Orphan {
    pub domu: DomuName,
    /// The best host that has its config and its disks. One with UpToDate disks is preferred, and
    /// after that its home. `None`: no host that answers has both.
    pub start_on: Option<HostName>,
    /// The state of its disk there, if its last writes may be missing. It can be UpToDate: see
    /// [`DiskOnHost::may_be_left_behind`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
}

impl Orphans {
    /// Finds the domUs that the dead hosts leave down, and sorts them by what a failover does with
    /// each.
    pub(crate) fn of<'a: 'd, 'd>(
        domus: impl IntoIterator<Item = &'d Domu<'a>>,
        dead: &[HostName],
    ) -> Orphans {
        let is_dead = |host: &HostName| has_host(dead, host);
        let mut orphans = Orphans::default();
        let mut awaited = Vec::new();
        for domu in domus {
            if !dead.iter().any(|host| domu.depends_on(host)) || domu.is_alive_without(dead) {
                continue;
            }
            // First the domUs that should not run, or may not.
            if let Some(reason) = domu.removal_after_stop() {
                orphans.skipped.push((domu.orphan(), reason));
                continue;
            }
            match &domu.placement.wanted {
                Wanted::Running => {}
                Wanted::Stopped(mark) => {
                    orphans.kept_off.push((domu.name.clone(), mark.clone()));
                    continue;
                }
                Wanted::Unreadable { host, why } => {
                    let why = msg!("{}: {}", host, why);
                    orphans.maybe_kept_off.push((domu.orphan(), why));
                    continue;
                }
            }
            let mut other_suspects = domu.suspects();
            other_suspects.retain(|host| !is_dead(host));
            let was_sent = domu.state_entries().any(|entry| is_dead(&entry.host));
            let home = domu.hosts.iter().find(|on| on.is_home());
            // The others are sorted by where they were last, and by who wants them to run.
            if let Location::Recorded(host) = domu.location
                && !is_dead(host)
            {
                let hosts = vec![host.clone()];
                orphans.elsewhere.push((domu.name.clone(), hosts));
            } else if was_sent {
                orphans.add_wanted(domu);
            } else if home.is_none() {
                orphans.add_homeless(domu);
            } else if domu.is_awaited() {
                awaited.push(domu);
            } else if other_suspects.is_empty() && domu.was_kept_by_dead_host() {
                orphans.add_wanted(domu);
            } else if other_suspects.is_empty() {
                orphans.stopped_at_home.push(domu.orphan());
            } else {
                orphans.elsewhere.push((domu.name.clone(), other_suspects));
            }
        }
        for domu in awaited {
            orphans.add_if_permitted(domu);
        }
        orphans
    }

    /// Adds a domU whose home has not answered. Unless a survivor wants to run it, the lists
    /// decide.
    fn add_homeless(&mut self, domu: &Domu<'_>) {
        let orphan = domu.orphan();
        let mut hosts = domu.hosts.iter();
        let is_wanted_here = domu.placement.keeper != Keeper::Home
            || hosts.any(|on| on.is_awaited || on.has_config_for_boot);
        if is_wanted_here {
            return self.add_wanted(domu);
        }
        match domu.selection(orphan.start_on.as_ref()) {
            Selection::Skip(reason) => self.skipped.push((orphan, reason)),
            Selection::Guess => {
                self.guessed.push(domu.name.clone());
                self.add_if_permitted(domu);
            }
            Selection::Start => self.add_if_permitted(domu),
        }
    }

    /// Adds a domU that a living host wants to run. The lists cannot overrule that, except by
    /// showing that its config has the wrong disks.
    fn add_wanted(&mut self, domu: &Domu<'_>) {
        let orphan = domu.orphan();
        match domu.other_disks(orphan.start_on.as_ref()) {
            Some(reason) => self.skipped.push((orphan, reason)),
            None => self.add_if_permitted(domu),
        }
    }

    /// Adds a domU that should start, unless the gate of the host that would start it refuses.
    fn add_if_permitted(&mut self, domu: &Domu<'_>) {
        let orphan = domu.orphan();
        let host = orphan.start_on.as_ref();
        match host.and_then(|host| domu.failover_refusal(host)) {
            Some(why) => self.skipped.push((orphan, SkipReason::Refused(why))),
            None => self.to_start.push(orphan),
        }
    }

    /// How many domUs are down that may have been running.
    pub(crate) fn missed(&self) -> usize {
        let skipped = self.skipped.iter().filter(|(_, why)| why.may_be_missed());
        self.to_start.len() + self.maybe_kept_off.len() + skipped.count()
    }

    /// The names of all these domUs, except those that are kept off.
    pub(crate) fn names(&self) -> impl Iterator<Item = &DomuName> {
        let startable = self.to_start.iter().chain(&self.stopped_at_home);
        startable
            .chain(self.maybe_kept_off.iter().map(|(orphan, _)| orphan))
            .chain(self.skipped.iter().map(|(orphan, _)| orphan))
            .map(|orphan| &orphan.domu)
            .chain(self.elsewhere.iter().map(|(domu, _)| domu))
    }

    /// Whether the domU is not started, because it was or may have been stopped on purpose.
    pub(crate) fn has_as_stopped(&self, domu: &DomuName) -> bool {
        self.kept_off.iter().any(|(name, _)| name == domu)
            || self
                .stopped_at_home
                .iter()
                .any(|orphan| orphan.domu == *domu)
    }

    /// Whether no domU is down that may be wanted.
    pub(crate) fn is_empty(&self) -> bool {
        self.missed() == 0 && self.stopped_at_home.is_empty() && self.elsewhere.is_empty()
    }
}

impl Fleet {
    /// The domUs that were running on these hosts by their lists, and of which no host that answers
    /// has a usable config.
    pub(crate) fn listed_without_config(&self, dead: &[HostName]) -> Vec<DomuName> {
        let mut wanted = BTreeSet::new();
        for (_, list) in self
            .here
            .lists
            .iter()
            .filter(|(host, _)| has_host(dead, host))
        {
            let running = list.all_kept().filter(|(_, listed)| listed.should_run);
            wanted.extend(running.map(|(domu, _)| domu));
        }
        let mut domus = self.named(wanted);
        domus
            .retain(|domu| !domu.hosts.iter().any(DomuOnHost::has_any_part) && !domu.is_kept_off());
        domus.into_iter().map(|domu| domu.name).collect()
    }
}

impl Orphan {
    /// Whether `failover ALL` on this host starts the domU.
    pub(crate) fn is_ready_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.disk.is_none()
    }

    /// Whether the domU can start on this host, and DRBD cannot tell whether its data there is the
    /// newest, as after a power failure of all hosts, or a split brain.
    pub(crate) fn is_uncertain_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host)
            && matches!(self.disk, Some(Disk::Consistent | Disk::UpToDate))
    }

    /// Whether the domU can start on this host, but its data there may be old.
    pub(crate) fn may_be_old_on(&self, host: &HostName) -> bool {
        self.start_on.as_ref() == Some(host) && self.disk.is_some()
    }
}

impl Domu<'_> {
    /// What the lists on a host say about starting the domU. `None` stands for this host.
    pub(crate) fn selection(&self, host: Option<&HostName>) -> Selection {
        let host = host.unwrap_or(self.here().host);
        let mut inventories = self.fleet.into_iter().flat_map(Fleet::inventories);
        let (Some(inventory), Some(on)) = (
            inventories.find(|inventory| inventory.host == *host),
            self.on(host),
        ) else {
            return Selection::Guess;
        };
        let Some(config) = inventory.config(&self.name) else {
            return Selection::Guess;
        };
        let mut absent = Vec::new();
        for link in on.links().filter(|link| !link.is_diskless) {
            // A `floating` peer can be any host.
            let unnamed = inventory.lists.keys().filter(|_| link.hosts.is_empty());
            for host in link.hosts.iter().chain(unnamed) {
                if self.reach(host) != Reach::Answered {
                    add_host(&mut absent, host);
                }
            }
        }
        let resources: Vec<_> = config.all_resources().cloned().collect();
        let mut own_resources = config.resources.clone();
        own_resources.retain(|name| !config.read_only.contains(name));
        select(SelectionFacts {
            domu: &self.name,
            resources: &resources,
            own_resources: &own_resources,
            lists: &inventory.lists,
            absent: &absent,
        })
    }

    /// The reason to skip the domU if its config on a host lacks disks that were last in use by the
    /// lists. That does not apply after a takeover, because the lists are then older than the
    /// config.
    pub(crate) fn other_disks(&self, host: Option<&HostName>) -> Option<SkipReason> {
        match self.selection(host) {
            Selection::Skip(reason @ SkipReason::OtherDisks(_)) if !self.is_taken_over() => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Why the gate on a host would refuse to start it in a `failover ALL`.
    fn failover_refusal(&self, host: &HostName) -> Option<Note> {
        let mut inventories = self.fleet?.inventories().into_iter();
        let inventory = inventories.find(|inventory| inventory.host == *host)?;
        Some(inventory.failover_refusals.get(&self.name)?.note())
    }

    /// The reason to skip a stopped domU that has been removed since, so that only a leftover
    /// config here still names it.
    fn removal_after_stop(&self) -> Option<SkipReason> {
        let is_claimed = self.is_taken_over() || self.hosts.iter().any(DomuOnHost::is_home);
        if !self.is_kept_off() || is_claimed {
            return None;
        }
        match self.selection(None) {
            Selection::Skip(reason @ (SkipReason::Removed(_) | SkipReason::DisksOf(_))) => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Whether a dead host has run the domU in place of its home. A list that is not kept current
    /// may be from before the domU went home.
    fn was_kept_by_dead_host(&self) -> bool {
        let inventories = self.fleet.into_iter().flat_map(Fleet::inventories);
        let mut lists = inventories.flat_map(|inventory| &inventory.lists);
        lists.any(|(host, list)| {
            let is_kept = list
                .kept(&self.name)
                .is_some_and(|listed| listed.should_run);
            is_kept && list.is_kept_current && self.reach(host) != Reach::Answered
        })
    }

    /// Whether the domU's home waits to start it, or the host that it is visiting does.
    fn is_awaited(&self) -> bool {
        self.hosts
            .iter()
            .any(|on| on.is_awaited && (on.is_home() || on.has_state(MigrationState::Visiting)))
    }

    /// Whether a state file names that host, or a disk has a replica there and is not connected to
    /// it.
    fn depends_on(&self, dead: &HostName) -> bool {
        self.state_entries().any(|entry| entry.host.same_host(dead))
            || self
                .hosts
                .iter()
                .filter(|on| on.has_config)
                .flat_map(DomuOnHost::links)
                .any(|link| link.leads_to(dead) && !link.is_connected())
    }

    /// Whether the domU would be among the [`Orphans`] if the lost peer of a `floating` resource
    /// were a dead host.
    pub(crate) fn may_be_orphan_of(&self, dead: &[HostName]) -> bool {
        let has_lost_unnamed = |disk: &DiskOnHost<'_>| {
            disk.file.is_some_and(Configured::is_floating)
                && !disk.links.iter().all(DrbdLink::is_connected)
        };
        let with_config = self.hosts.iter().filter(|on| on.has_config);
        with_config.flat_map(|on| &on.disks).any(has_lost_unnamed)
            && !dead.iter().any(|host| self.depends_on(host))
            && !self.is_alive_without(dead)
            && !self.is_kept_off()
    }

    /// Whether a host that is not dead has a domain that runs or can go on, or is Primary.
    fn is_alive_without(&self, dead: &[HostName]) -> bool {
        if self.is_rebooting() {
            return true;
        }
        if let Location::Primary(host) = &self.location {
            return host.as_ref().is_none_or(|host| !has_host(dead, host));
        }
        self.hosts.iter().any(|on| {
            let entry = on.state_entry.filter(|entry| has_host(dead, &entry.host));
            on.copies.iter().any(|copy| {
                !has_never_run(&self.name, copy.domain)
                    && !entry.is_some_and(|entry| has_left(copy.domain, entry))
            })
        })
    }

    /// The domU as an orphan, with the best host to start it on. While a host has an interrupted
    /// migration of it, no other may start it.
    fn orphan(&self) -> Orphan {
        let best = self
            .hosts
            .iter()
            .filter(|on| on.can_start())
            .map(|on| (on, on.disks.iter().find_map(state_if_maybe_old)))
            .min_by_key(|(on, old)| {
                let is_refused = self.failover_refusal(on.host).is_some();
                // `false` sorts first: the newest data, then an interrupted migration, then the
                // home, then a gate that has nothing against it.
                (old.is_some(), !on.in_flight(), !on.is_home(), is_refused)
            });
        Orphan {
            domu: self.name.clone(),
            start_on: best.as_ref().map(|(on, _)| on.host.clone()),
            disk: best.and_then(|(_, old)| old),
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
                && (!disk.is_shared || disk.is_primary() && !disk.replica.is_standalone());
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
    /// UpToDate however long another host has gone on without it.
    pub(crate) fn may_be_left_behind(&self) -> bool {
        !self.is_shared
            && !self.is_primary()
            && self.replica.is_standalone()
            && !self.is_disconnected_for_move
    }
}

/// The state of the disk if its data may be old. `None`: it has the newest data.
fn state_if_maybe_old(disk: &DiskOnHost<'_>) -> Option<Disk> {
    if disk.replica.is_up_to_date() || disk.is_ahead {
        return disk.may_be_left_behind().then_some(Disk::UpToDate);
    }
    let volumes = &disk.replica.volumes;
    let old = volumes.iter().find(|volume| volume.disk != Disk::UpToDate);
    Some(old.map_or(Disk::Unknown, |volume| volume.disk.clone()))
}
