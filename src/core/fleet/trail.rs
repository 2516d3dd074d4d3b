//! The hosts to ask, one after the other, for a domU that has left this host.
//!
//! A migration needs a snapshot that was taken under the domU's lock, so it cannot use the
//! inventories of a [`Fleet`](super::Fleet).

use super::links::DrbdLink;
use crate::core::names::{HostName, add_host};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};

/// The most hosts that answers can add to a trail. They could name any number.
const MOST_FOLLOWED: usize = 16;

/// What leads from one host to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leads {
    /// Only this program's own migrations are followed.
    StateFiles,
    /// Also a domU that was moved by hand, or started on a third host.
    StateFilesAndDrbd,
}

/// The hosts that are asked for a domU, and how far the search has come.
#[derive(Debug, Clone)]
pub(crate) struct Trail {
    leads: Leads,
    us: HostName,
    /// The hosts on the trail. Those that were asked come first.
    hosts: Vec<HostName>,
    /// How many of `hosts` were asked.
    asked: usize,
    /// The most hosts that the trail may have.
    limit: usize,
}

impl Trail {
    /// A trail that begins with the hosts in `first`.
    pub(crate) fn new(here: &DomuSnapshot, first: &[HostName], leads: Leads) -> Trail {
        let mut hosts = Vec::new();
        for host in first.iter().chain(&primary_hosts(here, leads)) {
            if !host.same_host(&here.host) {
                add_host(&mut hosts, host);
            }
        }
        Trail {
            leads,
            us: here.host.clone(),
            limit: hosts.len() + MOST_FOLLOWED,
            hosts,
            asked: 0,
        }
    }

    /// The next host to ask. No host is returned twice.
    pub(crate) fn next_host(&mut self) -> Option<HostName> {
        let host = self.hosts.get(self.asked)?.clone();
        self.asked += 1;
        Some(host)
    }

    /// Adds the new hosts to which the answer of a host without the domU leads, and returns them.
    /// They are asked next.
    pub(crate) fn follow(&mut self, there: &DomuSnapshot) -> Vec<HostName> {
        let mut new = Vec::new();
        for host in there
            .went_on_to()
            .into_iter()
            .chain(&primary_hosts(there, self.leads))
        {
            let is_known = self.hosts.iter().any(|known| known.same_host(host));
            if !is_known && !host.same_host(&self.us) && self.hosts.len() < self.limit {
                self.hosts.insert(self.asked + new.len(), host.clone());
                new.push(host.clone());
            }
        }
        new
    }
}

/// The hosts that DRBD shows as Primary. A resource with only two hosts is left out: the table has
/// its peer already, perhaps under a name that drbd.conf does not have.
fn primary_hosts(snapshot: &DomuSnapshot, leads: Leads) -> Vec<HostName> {
    if leads == Leads::StateFiles {
        return Vec::new();
    }
    let shared = snapshot.shared_replicas.iter();
    snapshot
        .replicas
        .iter()
        .chain(shared.filter(|_| snapshot.is_shared_only()))
        .filter(|resource| resource.replica.peers.len() > 1)
        .flat_map(ResourceSnapshot::links)
        .filter(DrbdLink::is_primary)
        .filter_map(|link| link.host().cloned())
        .collect()
}

/// The link to a Primary that is neither of these two hosts. Only DRBD 9 has more than two
/// replicas, and it names its connections.
pub(crate) fn third_primary<'a>(
    here: &'a DomuSnapshot,
    there: &'a DomuSnapshot,
) -> Option<DrbdLink<'a>> {
    here.replicas
        .iter()
        .chain(&there.replicas)
        .flat_map(ResourceSnapshot::links)
        .filter(|link| link.is_primary() && link.is_named())
        .find(|link| !link.leads_to(&here.host) && !link.leads_to(&there.host))
}
