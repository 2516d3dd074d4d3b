//! [`Domu`] joins what all hosts show of one domU. This file builds it, and answers small questions
//! about it, for the diagnosis and the commands.
//!
//! `location.rs` decides where the domU is. `unseen_hosts.rs` says which of the hosts that have not
//! answered may have it.

use super::{Activity, AnswerStatus, DiskOnHost, DomuOnHost, Fleet, Location, Namesake};
use crate::core::drbd::links::DrbdLink;
use crate::core::inventory::Inventory;
use crate::core::placement::{DesiredState, HostRecords, Placement};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::msg;

/// One domU on all hosts that have answered.
#[derive(Debug, Clone)]
pub struct Domu<'a> {
    pub name: DomuName,
    /// What each host has of the domU, this host first.
    pub hosts: Vec<DomuOnHost<'a>>,
    pub location: Location<'a>,
    /// Where it belongs, by the files of these hosts and the lists that they have received.
    pub placement: Placement,
    /// The other guests with this name. Their hosts count as having nothing of this one.
    pub namesakes: Vec<Namesake>,
    /// The fleet that the domU is part of. `None`: there are only the views in `hosts`.
    pub fleet: Option<&'a Fleet>,
}

impl<'a> Domu<'a> {
    pub(in crate::core::fleet) fn new(
        name: DomuName,
        hosts: Vec<DomuOnHost<'a>>,
        fleet: Option<&'a Fleet>,
    ) -> Domu<'a> {
        let records: Vec<_> = hosts.iter().map(DomuOnHost::records).collect();
        let mut domu = Domu {
            name,
            placement: Placement::resolve(&records),
            hosts,
            location: Location::NotFound,
            namesakes: Vec::new(),
            fleet,
        };
        domu.location = domu.locate();
        if let Some(host) = domu.host_with_later_start().cloned() {
            let why = msg!("it was started there after the last stop that is known here");
            domu.placement.desired_state = DesiredState::Unknown { host, why };
        } else if let Some(host) = domu.host_with_later_use().cloned() {
            let why = msg!("its disk was in use there after the last stop that is known here");
            domu.placement.desired_state = DesiredState::Unknown { host, why };
        }
        domu
    }

    /// A host that DRBD has lost, and that was using the domU's disk after its `stop`. That may have
    /// been a `start` of which it could not tell.
    fn host_with_later_use(&self) -> Option<&'a HostName> {
        let DesiredState::Off(stop) = &self.placement.desired_state else {
            return None;
        };
        if matches!(self.location, Location::On(..) | Location::PrimaryOn(_)) {
            return None;
        }
        let mut last_uses = self.last_primaries_on_unseen_hosts();
        let later = last_uses.find(|last| last.is_later_than(&self.name, stop))?;
        Some(&later.host)
    }

    /// A host that has not answered, and is remembered to have a newer mark than the `stop` of
    /// those that have. They were away at that `start`.
    fn host_with_later_start(&self) -> Option<&'a HostName> {
        let (DesiredState::Off(stop), Location::Unknown(possible_hosts)) =
            (&self.placement.desired_state, &self.location)
        else {
            return None;
        };
        let remembered = &self.fleet?.here.remembered;
        let mut unanswered = self.unanswered_hosts().map(|(host, _)| host);
        unanswered.find(|host| {
            possible_hosts.contains(host) && remembered.has_started_since(host, &self.name, stop)
        })
    }

    /// The domU as one host sees it.
    pub fn of(here: &'a DomuView) -> Domu<'a> {
        Domu::from_views(here, [])
    }

    /// The domU as this host and others see it in their views.
    pub(crate) fn from_views(
        here: &'a DomuView,
        others: impl IntoIterator<Item = &'a DomuView>,
    ) -> Domu<'a> {
        let hosts = [here].into_iter().chain(others).map(DomuOnHost::of);
        Domu::new(here.domu.clone(), hosts.collect(), None)
    }

    /// This domU with a new view of this host.
    pub(crate) fn with_local_view(&self, here: &'a DomuView) -> Domu<'a> {
        let mut hosts = self.hosts.clone();
        hosts[0] = DomuOnHost::of(here);
        Domu {
            namesakes: self.namesakes.clone(),
            ..Domu::new(self.name.clone(), hosts, self.fleet)
        }
    }
}

// Its hosts and disks.
impl<'a> Domu<'a> {
    /// The domU on this host.
    pub fn here(&self) -> &DomuOnHost<'a> {
        &self.hosts[0]
    }

    /// The domU on the given host, if that has answered.
    pub fn on(&self, host: &HostName) -> Option<&DomuOnHost<'a>> {
        self.hosts.iter().find(|on_host| on_host.host == host)
    }

    /// The name under which a host that has answered was reached.
    pub(crate) fn address_of(&self, host: &'a HostName) -> &'a HostName {
        self.fleet.map_or(host, |fleet| fleet.contact_name_of(host))
    }

    /// Whether the given host was asked, and has answered.
    pub fn answer_status(&self, host: &HostName) -> AnswerStatus<'a> {
        match self.fleet {
            Some(fleet) => fleet.answer_status(host),
            None if self.on(host).is_some() => AnswerStatus::Answered,
            None => AnswerStatus::NotAsked,
        }
    }

    pub(in crate::core::fleet) fn has_answered(&self, host: &HostName) -> bool {
        self.answer_status(host) == AnswerStatus::Answered
    }

    pub(in crate::core::fleet) fn was_asked(&self, host: &HostName) -> bool {
        self.answer_status(host) != AnswerStatus::NotAsked
    }

    /// The inventories of its fleet.
    pub(in crate::core::fleet) fn inventories(&self) -> Vec<&'a Inventory> {
        self.fleet.map_or(Vec::new(), Fleet::inventories)
    }

    pub(in crate::core::fleet) fn views(&self) -> impl Iterator<Item = &'a DomuView> {
        self.hosts.iter().filter_map(|on_host| on_host.view)
    }

    /// The hosts with a domain under any of its names.
    pub(in crate::core::fleet) fn hosts_with_domain(
        &self,
    ) -> impl Iterator<Item = &DomuOnHost<'a>> {
        self.hosts.iter().filter(|on| !on.domains.is_empty())
    }

    /// The hosts on which it runs, each with that domain.
    pub(in crate::core::fleet) fn runners(
        &self,
    ) -> impl Iterator<Item = (&DomuOnHost<'a>, &'a Domain)> {
        let hosts = self.hosts.iter();
        hosts.filter_map(|on_host| Some((on_host, on_host.running_domain()?)))
    }

    /// The host that has its domain, or is between two domains of a reboot.
    pub(crate) fn current_host(&self) -> Option<&DomuOnHost<'a>> {
        match self.location {
            Location::On(host, _) => self.on(host),
            Location::RunningTwice(_) => None,
            _ => self.hosts.iter().find(|on_host| on_host.is_rebooting()),
        }
    }

    pub(crate) fn is_rebooting(&self) -> bool {
        self.current_host().is_some_and(DomuOnHost::is_rebooting)
    }

    /// The domU's disks on all hosts.
    pub fn disks(&self) -> impl Iterator<Item = &DiskOnHost<'a>> {
        self.hosts.iter().flat_map(|on_host| &on_host.disks)
    }

    /// One resource on all hosts.
    pub(in crate::core::fleet) fn replicas_of(
        &self,
        name: &ResourceName,
    ) -> impl Iterator<Item = &DiskOnHost<'a>> {
        self.disks().filter(move |disk| disk.name() == name)
    }

    pub(in crate::core::fleet) fn disk_on(
        &self,
        host: &HostName,
        name: &ResourceName,
    ) -> Option<&DiskOnHost<'a>> {
        self.on(host)?.disk(name)
    }

    /// Whether the domU is on a shared resource, and has no disk that is for it alone. Then no role
    /// tells where it is.
    pub(crate) fn is_only_on_shared_resources(&self) -> bool {
        self.disks().any(|disk| disk.is_shared()) && self.disks().all(|disk| !disk.is_exclusive())
    }

    /// Whether DRBD here shows that another host uses the domU's disks.
    pub(crate) fn is_used_elsewhere(&self) -> bool {
        self.here().exclusive_disk_links().any(DrbdLink::is_primary)
    }

    /// If this host is merely a standby of the domU: the host that uses its disks, as a name for
    /// messages.
    pub(crate) fn primary_host_if_standby(&self) -> Option<String> {
        let here = self.here();
        // This host knows a home only if its own table or state file has the domU.
        if !here.domains.is_empty() || here.home().is_some() {
            return None;
        }
        let link = here.exclusive_disk_links().find(|link| link.is_primary())?;
        Some(link.display_name())
    }
}

// Where it belongs, and whether it should run.
impl<'a> Domu<'a> {
    /// The home, if something names it.
    pub fn home(&self) -> Option<&HostName> {
        self.placement.home_name(self.here().host)
    }

    /// The domU on its home. `None` if the home is unknown, or has not answered.
    pub(in crate::core::fleet) fn home_if_answered(&self) -> Option<&DomuOnHost<'a>> {
        self.on(self.home()?)
    }

    /// What the files of each host say about it, this host first.
    pub(crate) fn records(&self) -> Vec<HostRecords<'a>> {
        self.hosts.iter().map(DomuOnHost::records).collect()
    }

    /// Whether a host or DRBD shows the domU on its home. A state file alone does not count.
    pub(in crate::core::fleet) fn is_seen_on_home(&self) -> bool {
        let is_seen = matches!(self.location, Location::On(..) | Location::PrimaryOn(_));
        is_seen && self.home().is_some() && self.location.host() == self.home()
    }

    /// The hosts whose tables have the domU as their own.
    pub(in crate::core::fleet) fn hosts_with_own_entry(&self) -> Vec<&'a HostName> {
        let with_entry = self.hosts.iter().filter(|on_host| on_host.has_own_entry());
        with_entry.map(|on_host| on_host.host).collect()
    }

    pub(crate) fn is_taken_over(&self) -> bool {
        self.placement.is_taken_over()
    }

    /// The last `stop` or `start` that a host knows of.
    pub fn stop_mark(&self) -> Option<&StopMark> {
        self.placement.mark.as_ref()
    }

    /// Whether `xen-migrate stop` has stopped the domU, and no `start` has followed.
    pub(crate) fn is_kept_off(&self) -> bool {
        self.placement.is_kept_off()
    }

    /// The hosts that could start the domU, and have not heard of its last `stop` or `start`.
    pub(crate) fn hosts_with_stale_stop_mark(&self) -> impl Iterator<Item = &DomuOnHost<'a>> {
        let is_kept_off = self.is_kept_off();
        self.hosts.iter().filter(move |on_host| {
            let mut configured = on_host.disks.iter().filter_map(|disk| disk.configured);
            let is_tiebreaker = configured.any(|resource| resource.has_diskless_volume());
            let could_start = on_host.has_config && !is_tiebreaker;
            // An unreadable mark may well be the latest.
            let shows_its_mark = on_host.view.is_none_or(|it| it.lost_record.is_none());
            could_start && shows_its_mark && on_host.is_kept_off() != is_kept_off
        })
    }
}

// Its migrations.
impl<'a> Domu<'a> {
    /// The state entry that says since when the domU is where it is. That of the host which has
    /// sent the domU is preferred. Without one, it is the entry of the first host that has any.
    pub fn state_entry(&self) -> Option<&'a StateEntry> {
        self.state_entries()
            .find(|entry| matches!(entry.state, MigrationState::Away | MigrationState::Leaving))
            .or_else(|| self.state_entries().next())
    }

    /// The domU's entry in each state file that has one.
    pub(in crate::core::fleet) fn state_entries(&self) -> impl Iterator<Item = &'a StateEntry> {
        self.hosts.iter().filter_map(|on_host| on_host.state_entry)
    }

    /// Whether a migration has not ended, or has left a domain.
    pub(crate) fn is_in_migration(&self) -> bool {
        self.hosts.iter().any(DomuOnHost::is_in_migration)
    }

    /// Whether a process migrates, recovers or starts the domU.
    pub fn is_busy(&self) -> bool {
        self.hosts.iter().any(|on_host| match on_host.activity {
            Activity::Idle => false,
            Activity::Working => true,
            Activity::Receiving => !self.has_sender_ended(on_host),
        })
    }

    /// Whether the sender of this receiver is known to have ended. The receiving process keeps
    /// waiting for a while after that.
    fn has_sender_ended(&self, receiver: &DomuOnHost<'_>) -> bool {
        let Some(sender) = receiver.state_entry.and_then(|entry| self.on(&entry.host)) else {
            return false;
        };
        // The sender's entry shows what it has left behind: an interrupted migration, or, with
        // `Cleanup`, a domU that has stayed there and a cleanup that is pending.
        let has_left_entry =
            sender.has_unfinished_migration() || sender.has_state(MigrationState::Cleanup);
        sender.activity == Activity::Idle && has_left_entry
    }

    /// The domU on each other host that has answered.
    pub(crate) fn on_other_answering_hosts(&self) -> &[DomuOnHost<'_>] {
        // The first of `hosts` is this host.
        &self.hosts[1..]
    }
}
