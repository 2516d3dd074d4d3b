//! [`Domu`] joins what all hosts show of one domU, and [`Location`] says where it is. If no host
//! that has answered has its domain, the location is inferred from DRBD's roles and the state
//! files.
//!
//! An *unanswered* host was asked, and has given no answer. An *unseen* host is unanswered, or was
//! not asked. A *link* is DRBD's connection from a replica to one peer. The *possible* links are
//! those to unseen hosts that may be using the domU's disks. A *shared* resource is always Primary
//! on two hosts, so its roles do not tell where a domU is. An *exclusive* disk is for one domU.
//!
//! [`Domu::locate`] decides the location, and takes the first of these that applies:
//!
//! 1. a host that has answered has a domain under the domU's own name;
//! 2. DRBD shows an unseen host as Primary, and no migration has left a domain;
//! 3. a state file has the domU on an unseen host, and DRBD does not contradict that;
//! 4. a migration has left a domain under another name;
//! 5. an unseen host may have the domU, so its location is unknown;
//! 6. it is stopped, or was not found at all.
//!
//! The other methods are small questions about the domU, for the diagnosis and the commands.

use super::hosts::{AnswerStatus, Fleet, NoAnswer};
use super::links::DrbdLink;
use super::on_host::{Activity, DiskOnHost, DomuOnHost};
use crate::core::contact::Ability;
use crate::core::drbd::Role;
use crate::core::lifecycle::notes::StopMark;
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::placement::{Home, Placement};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::xen::Domain;

/// One domU on all hosts that have answered.
#[derive(Debug, Clone)]
pub struct Domu<'a> {
    pub name: DomuName,
    /// What each host has of the domU, this host first.
    pub hosts: Vec<DomuOnHost<'a>>,
    pub location: Location<'a>,
    /// Where it belongs, by the files of these hosts. The lists that they have received are not
    /// considered.
    pub placement: Placement,
    /// The fleet that the domU is part of. `None`: there are only the snapshots in `hosts`.
    pub(super) fleet: Option<&'a Fleet>,
}

/// Where a domU is, as far as the answers show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location<'a> {
    /// A host that has answered has this domain. It need not run.
    On(&'a HostName, &'a Domain),
    /// The domU runs on each of these hosts.
    RunningTwice(Vec<&'a HostName>),
    /// DRBD shows its disks Primary on an unseen host. `None`: nothing names that host.
    PrimaryOn(Option<HostName>),
    /// A state file has it on an unseen host, and DRBD cannot tell.
    ByStateFile(&'a HostName),
    /// There are only domains under other names, left by a migration. The variant has a host with
    /// such a domain: the source, if that has one.
    OnlyLeftoverDomain(&'a HostName),
    /// On none of the hosts that have answered. It may be on one of these, or, if there are none,
    /// on a host that nothing names.
    Unknown(Vec<HostName>),
    /// On no host.
    Stopped,
    /// No host has more of it than an entry in its table.
    NotFound,
}

impl Location<'_> {
    /// The one host that has the domU, as far as that is known.
    pub fn host(&self) -> Option<&HostName> {
        match self {
            Location::On(host, _) | Location::ByStateFile(host) => Some(host),
            Location::PrimaryOn(host) => host.as_ref(),
            _ => None,
        }
    }

    /// The host that has the domU, or the only host on which it can be.
    pub(crate) fn likely_host(&self) -> Option<&HostName> {
        match self {
            Location::Unknown(hosts) if hosts.len() == 1 => hosts.first(),
            location => location.host(),
        }
    }
}

impl<'a> Domu<'a> {
    pub(super) fn new(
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
            fleet,
        };
        domu.location = domu.locate();
        domu
    }

    /// The domU as one host sees it.
    pub fn of(here: &'a DomuSnapshot) -> Domu<'a> {
        Domu::from_snapshots(here, [])
    }

    /// The domU as this host and others see it in their snapshots.
    pub(crate) fn from_snapshots(
        here: &'a DomuSnapshot,
        others: impl IntoIterator<Item = &'a DomuSnapshot>,
    ) -> Domu<'a> {
        let hosts = [here].into_iter().chain(others).map(DomuOnHost::of);
        Domu::new(here.domu.clone(), hosts.collect(), None)
    }

    /// This domU with a new snapshot of this host.
    pub(crate) fn with_local_snapshot(&self, here: &'a DomuSnapshot) -> Domu<'a> {
        let mut hosts = self.hosts.clone();
        hosts[0] = DomuOnHost::of(here);
        Domu::new(self.name.clone(), hosts, self.fleet)
    }

    /// The name under which a host that has answered was reached.
    pub(crate) fn address_of(&self, host: &'a HostName) -> &'a HostName {
        self.fleet.map_or(host, |fleet| fleet.address_of(host))
    }

    /// The domU on this host.
    pub fn here(&self) -> &DomuOnHost<'a> {
        &self.hosts[0]
    }

    /// The domU on the given host, if that has answered.
    pub fn on(&self, host: &HostName) -> Option<&DomuOnHost<'a>> {
        self.hosts
            .iter()
            .find(|on_host| on_host.host.same_host(host))
    }

    /// The last `stop` or `start` that a host knows of.
    pub fn stop_mark(&self) -> Option<&StopMark> {
        self.placement.mark.as_ref()
    }

    /// Whether `xen-migrate stop` has stopped the domU, and no `start` has followed.
    pub(crate) fn is_kept_off(&self) -> bool {
        self.placement.is_kept_off()
    }

    pub(crate) fn is_taken_over(&self) -> bool {
        self.placement.is_taken_over()
    }

    /// The hosts that could start the domU, and have not heard of its last `stop` or `start`.
    pub(crate) fn hosts_with_stale_stop_mark(&self) -> impl Iterator<Item = &DomuOnHost<'a>> {
        let is_kept_off = self.is_kept_off();
        self.hosts.iter().filter(move |on_host| {
            let mut configured = on_host.disks.iter().filter_map(|disk| disk.configured);
            let is_tiebreaker = configured.any(|resource| resource.has_diskless_volume());
            let could_start = on_host.has_config && !is_tiebreaker;
            // An older release has no marks, and an unreadable mark may well be the latest.
            let shows_its_mark =
                on_host.release.supports(Ability::Lifecycle) && on_host.stop_mark_error.is_none();
            could_start && shows_its_mark && on_host.is_kept_off() != is_kept_off
        })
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

    /// The unanswered hosts that may run the domU or keep something of it, and what happened
    /// when they were asked. If it has no disks here, that can be any host.
    pub(crate) fn relevant_unanswered_hosts(&self) -> Vec<(&'a HostName, &'a NoAnswer)> {
        let here = self.here();
        // A host may run the domU if DRBD does not rule that out. It may keep something of it if
        // the table or a state file names it, or if it has a replica.
        let mut named = self.possible_unseen_hosts();
        named.extend(here.table_hosts.into_iter().flatten().cloned());
        for entry in self.state_entries() {
            named.push(entry.host.clone());
            named.extend(entry.home.clone());
        }
        for link in here.links().filter(|link| !link.is_diskless) {
            named.extend(link.hosts.iter().cloned());
        }
        let unanswered = self.fleet.into_iter().flat_map(Fleet::unanswered_hosts);
        unanswered
            .filter(|(host, _)| here.disks.is_empty() || has_host(&named, host))
            .collect()
    }

    /// Whether the host that the domU was visiting has answered without it, and DRBD here shows
    /// that host as Secondary for each exclusive disk, if there is any. Another host with the
    /// domU's disks may be absent, so this does not permit a start.
    pub(crate) fn has_ended_on_last_host(&self) -> bool {
        let here = self.here();
        let was_last = |on_host: &DomuOnHost<'_>| {
            on_host.has_state(MigrationState::Visiting)
                && here.exclusive_disks().all(|disk| {
                    disk.link_to(on_host.host)
                        .is_some_and(DrbdLink::is_secondary)
                })
        };
        matches!(self.location, Location::Stopped | Location::Unknown(_))
            && !here.disks.is_empty()
            && self.hosts.iter().any(was_last)
    }

    /// Whether DRBD here shows that another host uses the domU's disks.
    pub(crate) fn is_used_elsewhere(&self) -> bool {
        self.here().exclusive_disk_links().any(DrbdLink::is_primary)
    }

    /// Whether DRBD shows the domU's disks Primary on an unseen host.
    pub(crate) fn has_primary_on_unseen_host(&self) -> bool {
        self.link_to_unseen_primary().is_some()
    }

    /// The link to an unseen host that is Primary for a disk of the domU. On a shared resource
    /// that role means nothing.
    fn link_to_unseen_primary(&self) -> Option<&DrbdLink<'a>> {
        if self.is_only_on_shared_resources() {
            return None;
        }
        let mut possible_links = self.links_to_possible_hosts().into_iter();
        possible_links.find(|link| link.is_primary())
    }

    /// Whether the domU is on a shared resource, and has no disk that is for it alone. Then no role
    /// tells where it is.
    pub(crate) fn is_only_on_shared_resources(&self) -> bool {
        self.disks().any(|disk| disk.is_shared()) && self.disks().all(|disk| !disk.is_exclusive())
    }

    /// Whether the given host was asked, and has answered.
    pub fn answer_status(&self, host: &HostName) -> AnswerStatus<'a> {
        match self.fleet {
            Some(fleet) => fleet.answer_status(host),
            None if self.on(host).is_some() => AnswerStatus::Answered,
            None => AnswerStatus::NotAsked,
        }
    }

    /// Whether a host with the domU's disks is unanswered, even if another host reaches it.
    pub(crate) fn has_unanswered_disk_host(&self) -> bool {
        let links = self.hosts.iter().flat_map(DomuOnHost::links);
        let mut hosts = links
            .filter(|link| !link.is_diskless)
            .filter_map(DrbdLink::host);
        hosts.any(|host| {
            matches!(
                self.answer_status(host),
                AnswerStatus::Unanswered | AnswerStatus::ReachedBy(_)
            )
        })
    }

    /// The home, if something names it.
    pub fn home(&self) -> Option<&HostName> {
        match &self.placement.home {
            Home::Here => Some(self.here().host),
            Home::On(host) => Some(host),
            Home::Unnamed | Home::Unknown => None,
        }
    }

    /// Whether a host or DRBD shows the domU on its home. A state file alone does not count.
    pub(super) fn is_at_home(&self) -> bool {
        let is_seen = matches!(self.location, Location::On(..) | Location::PrimaryOn(_));
        match (self.location.host(), self.home()) {
            (Some(host), Some(home)) => is_seen && host.same_host(home),
            _ => false,
        }
    }

    /// The hosts whose tables have the domU as their own.
    pub(super) fn hosts_with_own_entry(&self) -> Vec<&'a HostName> {
        self.hosts
            .iter()
            .filter(|on_host| on_host.has_own_entry())
            .map(|on_host| on_host.host)
            .collect()
    }

    /// The state entry that says since when the domU is where it is: that of the host that has sent
    /// it.
    pub fn state_entry(&self) -> Option<&'a StateEntry> {
        self.state_entries()
            .find(|entry| matches!(entry.state, MigrationState::Away | MigrationState::Leaving))
            .or_else(|| self.state_entries().next())
    }

    pub(super) fn state_entries(&self) -> impl Iterator<Item = &'a StateEntry> {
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

    /// Whether the sender of this receiver has ended. A receiver keeps waiting for a while after
    /// that.
    fn has_sender_ended(&self, receiver: &DomuOnHost<'_>) -> bool {
        let Some(sender) = receiver.state_entry.and_then(|entry| self.on(&entry.host)) else {
            return false;
        };
        // No process works on the sender, and its entry shows a migration that was interrupted, or
        // one after which the domU has stayed there.
        sender.activity == Activity::Idle
            && (sender.state_entry.is_some_and(StateEntry::is_unfinished)
                || sender.has_state(MigrationState::Here))
    }

    /// Whether the link leads to an unseen host: one that has not answered, or was not asked.
    pub(crate) fn leads_to_unseen_host(&self, disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> bool {
        if link.hosts.is_empty() {
            // drbd.conf does not name this peer, so count instead. A disk with N links has N + 1
            // replicas. If no more than N hosts have answered with it, one is unseen.
            let answered = self
                .hosts
                .iter()
                .filter_map(|on_host| on_host.disk(disk.name()));
            return answered.count() <= disk.links.len();
        }
        link.hosts
            .iter()
            .all(|host| self.answer_status(host) != AnswerStatus::Answered)
    }

    /// The links to unseen hosts that may be using a disk of the domU. A host is ruled out if
    /// another one sees it as Secondary, or has declared it dead.
    pub(super) fn links_to_possible_hosts(&self) -> Vec<&DrbdLink<'a>> {
        let mut possible_links = Vec::new();
        let is_shared_only = self.is_only_on_shared_resources();
        // Only the domU's own disks tell where it is. If it has none, the shared ones must do.
        let tells_location =
            |disk: &&DiskOnHost<'_>| disk.is_exclusive() || (is_shared_only && disk.is_shared());
        for disk in self.disks().filter(tells_location) {
            for link in &disk.links {
                if self.leads_to_unseen_host(disk, link)
                    && !self.is_seen_secondary(disk, link)
                    && !self.leads_to_dead_host(disk, link)
                {
                    possible_links.push(link);
                }
            }
        }
        possible_links
    }

    /// Whether that host has no domain of the domU, and sees that only hosts which count as dead
    /// could be using its disks.
    pub(super) fn is_stopped_as_seen_by(&self, on_host: &DomuOnHost<'_>) -> bool {
        let is_unused = |disk: &DiskOnHost<'_>| {
            disk.replica.role == Role::Secondary
                && disk.is_state_fully_known()
                && !disk.links.is_empty()
                && disk
                    .links
                    .iter()
                    .all(|link| link.is_secondary() || self.leads_to_dead_host(disk, link))
        };
        on_host.domains.is_empty()
            && !on_host.disks.is_empty()
            && on_host.exclusive_disks().all(is_unused)
    }

    /// Whether the link is lost, and some host counts its other end as dead for this disk.
    fn leads_to_dead_host(&self, disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> bool {
        let replicas = self.disks().filter(|other| other.name() == disk.name());
        let mut dead = replicas.flat_map(|other| &other.dead_hosts);
        link.is_trying_to_connect() && dead.any(|host| link.leads_only_to(host))
    }

    /// Whether some host that has answered sees the other end of the link as Secondary.
    fn is_seen_secondary(&self, disk: &DiskOnHost<'_>, link: &DrbdLink<'_>) -> bool {
        if link.is_secondary() {
            return disk.is_state_fully_known();
        }
        if link.is_primary() {
            return false;
        }
        // This link does not show the role, but the link from another replica may.
        let Some(host) = link.host() else {
            return false;
        };
        self.disks()
            .filter(|other| other.name() == disk.name() && other.is_state_fully_known())
            .any(|other| other.link_to(host).is_some_and(DrbdLink::is_secondary))
    }

    /// The hosts that may run the domU without being seen.
    pub(crate) fn possible_unseen_hosts(&self) -> Vec<HostName> {
        let mut hosts: Vec<HostName> = Vec::new();
        for host in self
            .links_to_possible_hosts()
            .iter()
            .flat_map(|link| &link.hosts)
        {
            if !hosts.iter().any(|known| known.same_host(host)) {
                hosts.push(host.clone());
            }
        }
        hosts
    }

    /// The domU's disks on all hosts.
    pub fn disks(&self) -> impl Iterator<Item = &DiskOnHost<'a>> {
        self.hosts.iter().flat_map(|on_host| &on_host.disks)
    }

    fn locate(&self) -> Location<'a> {
        let running: Vec<_> = self
            .hosts
            .iter()
            .filter_map(|on_host| Some((on_host.host, on_host.running_domain()?)))
            .collect();
        match running[..] {
            [] => {}
            [(host, domain)] => return Location::On(host, domain),
            _ => return Location::RunningTwice(running.iter().map(|(host, _)| *host).collect()),
        }
        // It runs on none of them, but one may have a domain that does not run.
        for on_host in &self.hosts {
            if let Some(domain) = on_host.domain() {
                return Location::On(on_host.host, domain);
            }
        }
        self.locate_without_domain()
    }

    /// Where a domU is that has no domain under its own name on any host that has answered: the
    /// cases from 2 on of the list at the top, in their order.
    fn locate_without_domain(&self) -> Location<'a> {
        let possible_links = self.links_to_possible_hosts();
        let recorded = self.recorded_host(&possible_links);
        // Of the hosts with a domain that a migration has left, the source is preferred.
        let host_with_leftover = self
            .hosts
            .iter()
            .filter(|on_host| !on_host.domains.is_empty())
            .min_by_key(|on_host| (!on_host.has_state(MigrationState::Leaving), on_host.host));
        let primary = self.link_to_unseen_primary();
        // An unseen host that is Primary has the domU, unless a migration has left a domain on
        // a host that has answered. Then the Primary may only be the other half of that migration.
        if let (Some(link), None) = (primary, host_with_leftover) {
            let host = link
                .host()
                .or(recorded)
                .or_else(|| self.only_unanswered_host());
            return Location::PrimaryOn(host.cloned());
        }
        if let Some(host) = recorded {
            return Location::ByStateFile(host);
        }
        if let Some(on_host) = host_with_leftover {
            return Location::OnlyLeftoverDomain(on_host.host);
        }
        if !possible_links.is_empty() {
            return Location::Unknown(self.possible_unseen_hosts());
        }
        // The links lead to all hosts that could have the domU, and each of those has answered or
        // is ruled out.
        if self.disks().any(|disk| !disk.links.is_empty()) {
            return Location::Stopped;
        }
        self.locate_without_links()
    }

    /// Where a domU is if no disk with a link tells which hosts could have it.
    fn locate_without_links(&self) -> Location<'a> {
        // Any host could have it, so none of those that were asked may be left out.
        let unanswered = self.all_unanswered_hosts();
        if !unanswered.is_empty() {
            return Location::Unknown(unanswered.into_iter().cloned().collect());
        }
        // The domU may be on DRBD after all, with a disk that this host fails to show. If no other
        // host shows the domU either, nothing names the hosts that could have it.
        let may_overlook_disk = self.here().has_read_errors() || self.here().missing_disk.is_some();
        if may_overlook_disk && self.hosts.len() == 1 {
            return Location::Unknown(Vec::new());
        }
        if self.hosts.iter().any(DomuOnHost::has_more_than_table_entry) {
            Location::Stopped
        } else {
            Location::NotFound
        }
    }

    /// The unseen host on which a state file has the domU, unless DRBD contradicts that.
    fn recorded_host(&self, possible_links: &[&DrbdLink<'_>]) -> Option<&'a HostName> {
        // `Visiting` and `Here` put the domU on the entry's own host, not on the one that it names.
        let host = self
            .state_entries()
            .filter(|entry| !matches!(entry.state, MigrationState::Visiting | MigrationState::Here))
            .map(|entry| &entry.host)
            .find(|host| self.answer_status(host) != AnswerStatus::Answered)?;
        (!self.does_drbd_rule_out(host, possible_links)).then_some(host)
    }

    /// Whether DRBD shows that the domU is not on this unseen host.
    fn does_drbd_rule_out(&self, host: &HostName, possible_links: &[&DrbdLink<'_>]) -> bool {
        if possible_links.is_empty() {
            // No unseen host may be using its disks. That says nothing of a domU without any.
            return self.disks().next().is_some();
        }
        // A possible link may lead to that host. If it stands for a replica to which DRBD has no
        // connection at all, it counts for every host.
        let may_use_disks = possible_links
            .iter()
            .any(|link| link.may_lead_to(host) || !link.has_connection);
        if may_use_disks {
            return false;
        }
        // That no link leads to the host proves nothing: the domU may have been forwarded to a host
        // that DRBD here does not know. The host must be seen as Secondary.
        self.disks()
            .any(|disk| disk.link_to(host).is_some_and(DrbdLink::is_secondary))
    }

    /// All unanswered hosts of the fleet, whatever disks they have.
    fn all_unanswered_hosts(&self) -> Vec<&'a HostName> {
        let unanswered = self.fleet.into_iter().flat_map(Fleet::unanswered_hosts);
        unanswered.map(|(host, _)| host).collect()
    }

    fn only_unanswered_host(&self) -> Option<&'a HostName> {
        match self.all_unanswered_hosts()[..] {
            [only] => Some(only),
            _ => None,
        }
    }

    /// Whether the domU's host is unseen, but DRBD is connected to it and shows it Primary.
    pub(crate) fn is_shown_by_drbd(&self) -> bool {
        matches!(self.location, Location::PrimaryOn(_))
            && self
                .links_to_possible_hosts()
                .iter()
                .any(|link| link.is_primary() && link.is_connected())
    }

    /// The host that runs the domU, if this one only has its disks and is not its home.
    pub(crate) fn primary_host_if_standby(&self) -> Option<String> {
        let here = self.here();
        if !here.domains.is_empty() || here.home().is_some() {
            return None;
        }
        let link = here.exclusive_disk_links().find(|link| link.is_primary())?;
        Some(link.display_name())
    }
}
