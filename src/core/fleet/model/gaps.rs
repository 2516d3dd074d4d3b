//! The peers and disks that DRBD on this host misses. A command that has looked at none of their
//! guests must not call all well beside them.

use super::Fleet;
use crate::core::drbd::Replica;
use crate::core::drbd::links::links;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::msg;
use std::collections::BTreeMap;

impl Fleet {
    /// What is down, not connected or without a peer's disk, of the resources that `counts` selects.
    /// The links to the `reported` hosts are left out.
    pub(crate) fn gaps_here(
        &self,
        reported: &[HostName],
        counts: impl Fn(&ResourceName) -> bool,
    ) -> Vec<Note> {
        let mut down = Vec::new();
        let mut unconnected: BTreeMap<String, Vec<&ResourceName>> = BTreeMap::new();
        let mut diskless: BTreeMap<String, Vec<&ResourceName>> = BTreeMap::new();
        for replica in self.replicas_in_service().filter(|it| counts(&it.resource)) {
            let name = &replica.resource;
            // After a read error, the resource may only seem to be down.
            if !replica.is_up() && self.here.read_errors.is_empty() {
                down.push(name);
            }
            for link in links(replica, self.here.resource_config(name)) {
                if reported.iter().any(|host| link.leads_to(host)) {
                    continue;
                }
                let mut volumes = link.peer.into_iter().flat_map(|peer| &peer.volumes);
                let has_lost_disk = !link.is_diskless && volumes.any(|it| it.disk.is_lost());
                let peer = link.display_name();
                if link.is_trying_to_connect() {
                    unconnected.entry(peer).or_default().push(name);
                } else if link.is_connected() && has_lost_disk {
                    diskless.entry(peer).or_default().push(name);
                }
            }
        }
        let mut gaps = Vec::new();
        if !down.is_empty() {
            gaps.push(msg!("down on this host: {}", join(down, ", ")));
        }
        for (host, names) in unconnected {
            gaps.push(msg!("not connected to {}: {}", host, join(names, ", ")));
        }
        for (host, names) in diskless {
            gaps.push(msg!("no disk on {}: {}", host, join(names, ", ")));
        }
        let see = OwnCommand::StatusOfFleet.as_see();
        Vec::from_iter(gaps.into_iter().map(|what| Note::new(what, [see.clone()])))
    }

    /// The hosts that may be using one of those resources without DRBD here showing it.
    pub(crate) fn lost_peers(&self, counts: impl Fn(&ResourceName) -> bool) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for replica in self.replicas_in_service() {
            if counts(&replica.resource) && !replica.peer_is_primary() {
                let mut lost = links(replica, self.here.resource_config(&replica.resource));
                lost.retain(|link| !link.is_connected() && !link.is_diskless);
                hosts.extend(lost.into_iter().flat_map(|link| link.hosts));
            }
        }
        unique(hosts)
    }

    /// The replicas here that are up, and those that a config needs.
    fn replicas_in_service(&self) -> impl Iterator<Item = &Replica> {
        self.here.replicas.iter().filter(|replica| {
            let mut needed = self.here.configs.iter().flat_map(|it| it.all_resources());
            replica.is_up() || needed.any(|name| *name == replica.resource)
        })
    }
}
