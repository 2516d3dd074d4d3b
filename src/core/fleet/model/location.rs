//! Decides where a domU is: its [`Location`]. If no host that has answered has its domain, that is
//! inferred from DRBD's roles and the state files.
//!
//! An *unseen* host has not answered, or was not asked. The *possible links* are DRBD's links to
//! those unseen hosts that may be using the domU's disks; `unseen_hosts.rs` finds them.
//!
//! [`Domu::locate`] decides the location, and takes the first of these that applies:
//!
//! 1. a host that has answered has a domain under the domU's own name;
//! 2. DRBD shows an unseen host as Primary, and no migration has left a domain;
//! 3. a state file has the domU on an unseen host, and DRBD does not contradict that;
//! 4. a migration has left a domain under another name;
//! 5. an unseen host may have the domU, so its location is unknown;
//! 6. it is stopped, or was not found at all.

use super::{DiskOnHost, Domu, DomuOnHost};
use crate::core::drbd::Role;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::{HostName, sole};
use crate::core::report::xen::Domain;
use crate::core::stored::state_file::{MigrationState, StateEntry};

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
    /// On none of the hosts that have answered. It may be on one of the listed hosts. If the list
    /// is empty, it may be on a host that nothing names.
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

// Deciding the location.
impl<'a> Domu<'a> {
    /// Where the domU is, by the list at the top.
    pub(in crate::core::fleet) fn locate(&self) -> Location<'a> {
        let running = Vec::from_iter(self.runners().map(|(on, domain)| (on.host, domain)));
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
            .hosts_with_domain()
            .min_by_key(|on_host| (!on_host.has_state(MigrationState::Leaving), on_host.host));
        let primary = self.link_to_unseen_primary();
        // An unseen host that is Primary has the domU, unless a migration has left a domain on
        // a host that has answered. Then the Primary may only be the other half of that migration.
        if let (Some(link), None) = (primary, host_with_leftover) {
            // The link has no certain host if drbd.conf names none for it, or several. Then a state
            // file may name the host, or only one host is left that has not answered.
            let unanswered = Vec::from_iter(self.unanswered_hosts().map(|(host, _)| host));
            let host = link.host().or(recorded).or(sole(&unanswered).copied());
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
        // Any host could have it, so it is unknown as long as one has not answered.
        let unanswered = Vec::from_iter(self.unanswered_hosts().map(|(host, _)| host.clone()));
        if !unanswered.is_empty() {
            return Location::Unknown(unanswered);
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
        // `Visiting` and `Cleanup` put the domU on the entry's own host, not on the one that it names.
        let is_away = |it: &&StateEntry| {
            !matches!(it.state, MigrationState::Visiting | MigrationState::Cleanup)
        };
        let mut recorded = self
            .state_entries()
            .filter(is_away)
            .map(|entry| &entry.host);
        let host = recorded.find(|host| !self.has_answered(host))?;
        self.does_drbd_allow(host, possible_links).then_some(host)
    }

    /// Whether, for all that DRBD shows, the domU may be on this unseen host.
    fn does_drbd_allow(&self, host: &HostName, possible_links: &[&DrbdLink<'_>]) -> bool {
        // DRBD shows nothing of a domU that has no disk on it.
        if self.disks().next().is_none() {
            return true;
        }
        // No unseen host at all may be using its disks.
        if possible_links.is_empty() {
            return false;
        }
        if possible_links.iter().any(|link| link.may_lead_to(host)) {
            return true;
        }
        // With DRBD 9, drbd.conf may define two replicas and no connection between them. While such
        // a replica may be in use, no host is ruled out.
        if possible_links.iter().any(|link| !link.has_connection) {
            return true;
        }
        // The possible links lead to other hosts. That alone proves nothing: the domU may have been
        // forwarded to a host that DRBD here does not know.
        let mut links = self.disks().filter_map(|disk| disk.link_to(host));
        !links.any(DrbdLink::is_secondary)
    }
}

// What DRBD adds to a location.
impl Domu<'_> {
    /// Whether DRBD shows that the domU runs: its host is unseen, but is Primary, and DRBD is
    /// connected to it right now. A witness may know better.
    pub(crate) fn is_shown_running_by_drbd(&self) -> bool {
        matches!(self.location, Location::PrimaryOn(_))
            && !self.is_shown_down_by_witness()
            && self
                .links_to_possible_hosts()
                .iter()
                .any(|link| link.is_primary() && link.is_connected())
    }

    /// Whether the domU is down, by what the one host `on_host` shows: it has no domain there, and
    /// no host uses an exclusive disk of it, except perhaps hosts that count as dead.
    ///
    /// This is false if the domU has no DRBD disk there. The roles of shared and read-only disks
    /// tell nothing, and are not looked at.
    pub(in crate::core::fleet) fn is_stopped_as_seen_by(&self, on_host: &DomuOnHost<'_>) -> bool {
        on_host.domains.is_empty()
            && !on_host.disks.is_empty()
            && on_host
                .exclusive_disks()
                .all(|disk| self.is_unused_by_live_hosts(disk))
    }

    /// Whether the disk is Secondary on its own host, and each peer is Secondary or counts as dead.
    fn is_unused_by_live_hosts(&self, disk: &DiskOnHost<'_>) -> bool {
        // Nothing can be said of the peers if DRBD's output was not fully understood, or if the
        // disk has no links.
        let shows_peers = disk.is_state_fully_known() && !disk.links.is_empty();
        shows_peers
            && disk.replica.role == Role::Secondary
            && disk
                .links
                .iter()
                .all(|link| link.is_secondary() || self.leads_to_dead_host(disk, link))
    }

    /// Whether the domU was visiting a host, and has ended there, so that the visit is over.
    ///
    /// That can be known while a third host with its disks is absent, and may be running it. So
    /// this does not permit a start.
    pub(crate) fn has_ended_on_visited_host(&self) -> bool {
        let here = self.here();
        // With these locations, no host that has answered has a domain of the domU.
        if !matches!(self.location, Location::Stopped | Location::Unknown(_)) {
            return false;
        }
        // DRBD here has to confirm it: the visited host is Secondary for each exclusive disk.
        if here.disks.is_empty() {
            return false;
        }
        let is_secondary = |host: &HostName| {
            here.exclusive_disks()
                .all(|disk| disk.link_to(host).is_some_and(DrbdLink::is_secondary))
        };
        self.hosts.iter().any(|on_host| {
            on_host.has_state(MigrationState::Visiting) && is_secondary(on_host.host)
        })
    }

    /// Whether a witness has seen it down on the host that DRBD shows as Primary.
    pub(in crate::core::fleet) fn is_shown_down_by_witness(&self) -> bool {
        let mut seen = self.fleet.into_iter().flat_map(|it| &it.behind_witnesses);
        seen.any(|(host, guests)| {
            guests.down.contains(&self.name) && self.location.host() == Some(host)
        })
    }
}
