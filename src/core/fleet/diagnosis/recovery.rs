//! Decisions for `xen-migrate recover`, which cleans up a domU together with one other host:
//!
//! * [`Domu::recovery_peer`] chooses that host.
//! * [`Domu::state_entry_correction`] corrects a state entry that names the wrong host. For
//!   example, the entry says "away on beta", but the domU has since been started on gamma.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::report::names::{HostName, sole};
use crate::core::stored::state_file::{MigrationState, StateEntry};

/// What has to change when a domU was started on another host than the one to which it was
/// migrated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EntryCorrection {
    /// The entry of this host, as it should be.
    pub state_entry: StateEntry,
    /// The hosts whose state files still have the domU as their visitor.
    pub former_hosts: Vec<HostName>,
}

impl Domu<'_> {
    /// The host with which `recover` works. The first rule that finds one decides: hosts with
    /// which something may have to be cleaned up come first, and the usual partner last.
    pub(crate) fn recovery_peer(&self) -> Option<HostName> {
        let here = self.here();
        let peer = partner_of_unfinished_migration(self)
            .or_else(|| host_of_second_domain(self))
            .or_else(|| here.state_entry.map(|entry| &entry.host))
            .or_else(|| host_waiting_for_this_one(self))
            .or_else(|| visited_host(self))
            .or_else(|| other_side_of_split(self))
            .or_else(|| disconnected_table_host(self))
            .or_else(|| here.table_hosts.and_then(<[HostName]>::first));
        peer.cloned()
            .or_else(|| only_other_host_with_all_disks(self))
    }

    /// For a domU that this host has sent away: the host that can end its interrupted migration
    /// between two others. That is the source, if it has answered.
    pub(crate) fn host_of_onward_migration(&self) -> Option<&HostName> {
        let here = self.here();
        here.sent_to()?;
        let is_onward = |entry: &StateEntry| entry.state.is_in_flight() && entry.host != *here.host;
        let others = self.on_other_answering_hosts().iter();
        let ends = others.filter(|on_host| on_host.state_entry.is_some_and(is_onward));
        let end = ends.min_by_key(|on_host| !on_host.has_state(MigrationState::Leaving))?;
        Some(end.host)
    }

    /// The correction of this host's state entry. `None`: it is right, or more is wrong than the
    /// host that it names.
    pub(crate) fn state_entry_correction(&self) -> Option<EntryCorrection> {
        let here = self.here();
        // An unfinished migration has to be settled with the host that its entry names.
        let entry = here.state_entry.filter(|entry| !entry.is_unfinished())?;
        // Only an entry that says where the domU went is corrected. If the domU is back at home, or
        // in a migration, another host name would not make the entry right.
        let was_sent_away = here.sent_to().is_some();
        if !was_sent_away || self.is_in_migration() || self.is_seen_on_home() {
            return None;
        }
        let host = self.location.host()?;
        // The entry is right if the host that it names has the domU, or has forwarded it.
        if !self.is_location_certain() || !self.is_entry_outdated(here, entry) {
            return None;
        }
        let is_former =
            |it: &&DomuOnHost<'_>| it.has_state(MigrationState::Visiting) && it.domains.is_empty();
        let former_hosts = self.hosts.iter().filter(is_former);
        Some(EntryCorrection {
            state_entry: StateEntry {
                host: host.clone(),
                ..entry.clone()
            },
            former_hosts: former_hosts.map(|it| it.host.clone()).collect(),
        })
    }

    /// Whether the domU executes in its only domain, or DRBD shows the host that uses its disks.
    fn is_location_certain(&self) -> bool {
        let domain_count: usize = self.hosts.iter().map(|on_host| on_host.domains.len()).sum();
        match self.location {
            Location::On(_, domain) => domain.state.is_executing() && domain_count == 1,
            _ => self.is_shown_running_by_drbd(),
        }
    }
}

// The rules of `recovery_peer`, in its order.

/// The other host of an unfinished migration in the state file here.
fn partner_of_unfinished_migration<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    let entry = domu.here().state_entry?;
    entry.is_unfinished().then_some(&entry.host)
}

/// Another host with a domain of the domU, while there is one here too. `recover` has to see both
/// domains, or it could unpause one while the other runs.
fn host_of_second_domain<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    other_host_with_domain(domu).filter(|_| domu.here().domain().is_some())
}

/// A host whose state file has an unfinished migration with this host.
fn host_waiting_for_this_one<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    let us = domu.here().host;
    let is_waiting = |entry: &StateEntry| entry.is_unfinished() && entry.host == *us;
    let mut others = domu.on_other_answering_hosts().iter();
    let waiting = others.find(|on_host| on_host.state_entry.is_some_and(is_waiting))?;
    Some(waiting.host)
}

/// Another host with a domain of the domU, if the table here has the domU. Otherwise this host is a
/// mere standby, and has no part in the domU's migrations.
fn visited_host<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    other_host_with_domain(domu).filter(|_| domu.here().table_hosts.is_some())
}

/// The host on the other side of a split brain among three or more replicas. For example, two
/// standbys are StandAlone towards each other, while the home is connected to both.
///
/// Both sides must still have some connection. A replica that is disconnected from all others is
/// not taken for a side.
fn other_side_of_split<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    let here = domu.here();
    let has_connected_peer =
        |on_host: &DomuOnHost<'_>| on_host.exclusive_disk_links().any(DrbdLink::is_connected);
    let other = domu.on_other_answering_hosts().iter().find(|on_host| {
        let are_disconnected =
            is_standalone_towards(here, on_host) || is_standalone_towards(on_host, here);
        are_disconnected && has_connected_peer(here) && has_connected_peer(on_host)
    })?;
    Some(other.host)
}

/// A host of the domU's table entry that is StandAlone towards this one, while this one is not
/// StandAlone towards it. To DRBD here, such a host looks as if it were off.
fn disconnected_table_host<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    let here = domu.here();
    here.table_hosts?.iter().find(|host| {
        domu.on(host).is_some_and(|on_host| {
            is_standalone_towards(on_host, here) && !is_standalone_towards(here, on_host)
        })
    })
}

/// The other host that has all the domU's disks, if there is exactly one.
fn only_other_host_with_all_disks(domu: &Domu<'_>) -> Option<HostName> {
    sole(&domu.here().view?.hosts_with_all_disks()).cloned()
}

/// The first of the other hosts that has a domain of the domU.
fn other_host_with_domain<'a>(domu: &'a Domu<'_>) -> Option<&'a HostName> {
    let mut others = domu.on_other_answering_hosts().iter();
    let with_domain = others.find(|on_host| !on_host.domains.is_empty())?;
    Some(with_domain.host)
}

/// Whether `from` is StandAlone towards `to` on a disk that only this domU uses.
fn is_standalone_towards(from: &DomuOnHost<'_>, to: &DomuOnHost<'_>) -> bool {
    let mut links = from.exclusive_disk_links();
    links.any(|link| link.is_standalone() && link.leads_to(to.host))
}
