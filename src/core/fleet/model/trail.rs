//! Chooses the hosts to ask, one after the other, in the search for a domU that has left this host.
//!
//! The caller asks [`Trail::next_host`] for its view. If the domU is not there, the caller
//! passes that view to [`Trail::follow`], which adds the hosts that it points to.
//!
//! The inventories of a [`Fleet`](super::Fleet) cannot replace this search, because a migration
//! needs a view that was taken under the domU's lock.
//!
//! If neither of two hosts has the domU, [`third_primary`] tells where DRBD shows it instead.

use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::{HostName, unique};
use crate::core::view::{DomuView, ResourceView};

/// How many hosts the answers may add to a trail. Without a limit they could name any number.
const MAX_FOLLOWED_HOSTS: usize = 16;

/// Which information the search uses to find the next host to ask.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrailSources {
    /// Only this program's own migrations are followed.
    StateFiles,
    /// Also a domU that was moved by hand, or started on a third host.
    StateFilesAndDrbd,
}

/// The hosts that are asked for a domU, and how far the search has come.
#[derive(Debug, Clone)]
pub(crate) struct Trail {
    sources: TrailSources,
    this_host: HostName,
    /// The hosts on the trail. Those that were asked come first.
    hosts: Vec<HostName>,
    /// How many of `hosts` were asked.
    asked_count: usize,
    /// The maximum length of `hosts`.
    limit: usize,
}

impl Trail {
    /// A trail that begins with the hosts in `first`, and then those that DRBD here points to.
    pub(crate) fn new(here: &DomuView, first: &[HostName], sources: TrailSources) -> Trail {
        let mut hosts = unique([first, &primary_hosts(here, sources)].concat());
        hosts.retain(|host| *host != here.host);
        Trail {
            sources,
            this_host: here.host.clone(),
            limit: hosts.len() + MAX_FOLLOWED_HOSTS,
            hosts,
            asked_count: 0,
        }
    }

    /// The next host to ask. No host is returned twice.
    pub(crate) fn next_host(&mut self) -> Option<HostName> {
        let host = self.hosts.get(self.asked_count)?.clone();
        self.asked_count += 1;
        Some(host)
    }

    /// Takes the view of a host that does not have the domU, and adds the hosts that it points
    /// to. Returns those that are new on the trail. They are asked next.
    pub(crate) fn follow(&mut self, there: &DomuView) -> Vec<HostName> {
        let mut new = Vec::new();
        let primaries = primary_hosts(there, self.sources);
        for host in there.migrated_to().into_iter().chain(&primaries) {
            let is_known = self.hosts.contains(host) || *host == self.this_host;
            if !is_known && self.hosts.len() < self.limit {
                self.hosts
                    .insert(self.asked_count + new.len(), host.clone());
                new.push(host.clone());
            }
        }
        new
    }
}

/// The hosts that DRBD shows as Primary.
///
/// A resource with only two hosts is left out. The caller knows its only peer from the table, and
/// begins the trail with it, perhaps under a name that drbd.conf does not have.
fn primary_hosts(view: &DomuView, sources: TrailSources) -> Vec<HostName> {
    if sources == TrailSources::StateFiles {
        return Vec::new();
    }
    // A shared resource is Primary for other domUs too, so it counts only if there is no better
    // hint: if the domU writes to no resource of its own.
    let shared = view.shared_replicas.iter();
    view.replicas
        .iter()
        .chain(shared.filter(|_| view.is_shared_only()))
        .filter(|resource| resource.replica.peers.len() > 1)
        .flat_map(ResourceView::links)
        .filter(DrbdLink::is_primary)
        .filter_map(|link| link.host().cloned())
        .collect()
}

/// The link to a Primary that is neither of these two hosts. A connection without a name does not
/// count: it is one of DRBD 8, which has only two replicas.
pub(crate) fn third_primary<'a>(here: &'a DomuView, there: &'a DomuView) -> Option<DrbdLink<'a>> {
    here.replicas
        .iter()
        .chain(&there.replicas)
        .flat_map(ResourceView::links)
        .filter(|link| link.is_primary() && link.has_connection_name())
        .find(|link| !link.leads_to(&here.host) && !link.leads_to(&there.host))
}
