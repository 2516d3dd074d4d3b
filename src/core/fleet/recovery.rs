//! Two decisions for `xen-migrate recover`, which cleans up a domU together with one other host:
//!
//! * [`Domu::recovery_peer`] chooses that host.
//! * [`Domu::state_entry_correction`] corrects a state entry that names the wrong host. For
//!   example, the entry says "away on beta", but the domU has since been started on gamma.

use super::links::DrbdLink;
use super::location::{Domu, Location};
use super::on_host::DomuOnHost;
use crate::core::names::HostName;
use crate::core::status_file::{MigrationState, StateEntry};

/// What has to change when a domU was started on another host than the one to which it was
/// migrated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EntryCorrection {
    /// The entry of this host, as it should be.
    pub state_entry: StateEntry,
    /// The hosts whose state files still have it as their visitor.
    pub former_hosts: Vec<HostName>,
}

/// Whether `from` is StandAlone towards `to` on a disk that only this domU uses.
fn is_standalone_towards(from: &DomuOnHost<'_>, to: &DomuOnHost<'_>) -> bool {
    let mut links = from.exclusive_disk_links();
    links.any(|link| link.is_standalone() && link.leads_to(to.host))
}

impl Domu<'_> {
    /// The domU on each other host that has answered. `hosts` begins with this one.
    pub(crate) fn on_other_answering_hosts(&self) -> &[DomuOnHost<'_>] {
        &self.hosts[1..]
    }

    /// The host with which `recover` works. It is the first of these that exists:
    ///
    /// 1. the other host of an unfinished migration in the state file here;
    /// 2. a host with a second domain of the domU;
    /// 3. the host that the state entry here names;
    /// 4. a host that has an unfinished migration with this one;
    /// 5. a host with a domain of the domU, if the table here has the domU;
    /// 6. the other side of a split brain, or a host that has disconnected from this one;
    /// 7. the first host of the table entry, or else the only other host with all the disks.
    pub(crate) fn recovery_peer(&self) -> Option<HostName> {
        let (here, others) = (self.here(), self.on_other_answering_hosts());
        let recorded = here.state_entry.map(|entry| &entry.host);
        if here.state_entry.is_some_and(StateEntry::is_unfinished) {
            return recorded.cloned();
        }
        let with_domain = others.iter().find(|on_host| !on_host.domains.is_empty());
        // A second domain comes before everything but an unfinished migration, because one of the
        // two must not be unpaused.
        if let Some(second) = with_domain
            && here.domain().is_some()
        {
            return Some(second.host.clone());
        }
        if let Some(host) = recorded {
            return Some(host.clone());
        }

        let waiting = others.iter().find(|on_host| {
            on_host
                .state_entry
                .is_some_and(|entry| entry.is_unfinished() && entry.host.same_host(here.host))
        });
        if let Some(waiting) = waiting {
            return Some(waiting.host.clone());
        }
        // The host with its domain counts only if the table here has the domU. A mere standby has
        // no part in its migrations.
        if let Some(visited) = with_domain
            && here.table_hosts.is_some()
        {
            return Some(visited.host.clone());
        }

        if let Some(host) = self.other_side_of_split() {
            return Some(host.clone());
        }
        if let Some(host) = self.disconnected_table_host() {
            return Some(host.clone());
        }
        if let Some(host) = here.table_hosts.and_then(<[HostName]>::first) {
            return Some(host.clone());
        }
        let candidates = here.snapshot?.hosts_with_all_disks();
        match &candidates[..] {
            [only] => Some(only.clone()),
            _ => None,
        }
    }

    /// A host of the domU's table entry that is StandAlone towards this one, while this one is not
    /// StandAlone towards it. To DRBD here, such a host looks as if it were off.
    fn disconnected_table_host(&self) -> Option<&HostName> {
        let here = self.here();
        here.table_hosts?.iter().find(|host| {
            self.on(host).is_some_and(|on_host| {
                is_standalone_towards(on_host, here) && !is_standalone_towards(here, on_host)
            })
        })
    }

    /// The host on the other side of a split brain, if both sides are still connected to a third
    /// host. That happens to two standbys, while the home is connected to both. A replica that is
    /// disconnected from all others counts as a stray one, not as a side.
    fn other_side_of_split(&self) -> Option<&HostName> {
        let here = self.here();
        let has_connected_peer =
            |on_host: &DomuOnHost<'_>| on_host.exclusive_disk_links().any(DrbdLink::is_connected);
        let other = self.on_other_answering_hosts().iter().find(|on_host| {
            let are_disconnected =
                is_standalone_towards(here, on_host) || is_standalone_towards(on_host, here);
            are_disconnected && has_connected_peer(here) && has_connected_peer(on_host)
        })?;
        Some(other.host)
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
        if !was_sent_away || self.is_in_migration() || self.is_at_home() {
            return None;
        }
        let host = self.location.host()?;
        // The entry is not outdated if the host that it names has the domU, or has forwarded it.
        if !self.is_location_certain() || !self.is_entry_outdated(here, entry) {
            return None;
        }
        let former_hosts = self
            .hosts
            .iter()
            .filter(|on_host| {
                on_host.has_state(MigrationState::Visiting) && on_host.domains.is_empty()
            })
            .map(|on_host| on_host.host.clone());
        Some(EntryCorrection {
            state_entry: StateEntry {
                host: host.clone(),
                ..entry.clone()
            },
            former_hosts: former_hosts.collect(),
        })
    }

    /// Whether the domU executes in its only domain, or DRBD shows the host that uses its disks.
    fn is_location_certain(&self) -> bool {
        let domain_count: usize = self.hosts.iter().map(|on_host| on_host.domains.len()).sum();
        match self.location {
            Location::On(_, domain) => domain.state.is_executing() && domain_count == 1,
            _ => self.is_shown_by_drbd(),
        }
    }
}
