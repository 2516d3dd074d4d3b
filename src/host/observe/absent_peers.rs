//! Reads what DRBD's metadata shows about *absent* hosts: those that have a disk of a resource and
//! are not connected. This tells whether the declaration that such a host is dead still counts.
//!
//! A disk that goes on without a peer is *ahead* of it, and DRBD notes their last common data
//! generation as the *bitmap UUID* for that peer. The resync at the next connection replaces that
//! UUID. So a declaration is saved with the bitmap UUIDs, and counts for a disk only while they are
//! the same. [`crate::core::dead_host`] has the details.

use crate::core::absence::AbsentPeer;
use crate::core::dead_host::{BitmapUuids, DeadHost, DeadPeer};
use crate::core::drbd::generation::VolumeUuids;
use crate::core::drbd::{Disk, DrbdVersion, Peer, ResourceConfig, Role};
use crate::core::fleet::{DrbdLink, links, resource_connected_to};
use crate::core::names::{HostName, ResourceName};
use crate::core::status_file::StateEntry;
use crate::drbd::{DrbdError, get_gi};
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::dead_hosts;
use crate::host::store::rewritten_uuids;
use crate::host::store::status_file;
use crate::system::System;
use std::collections::BTreeMap;

impl DrbdState {
    /// The hosts that were declared dead here, and that DRBD does not show to be up.
    pub(crate) fn declared_dead_hosts(&self, system: &dyn System) -> Vec<DeadHost> {
        let mut declared = dead_hosts::read(system);
        declared.retain(|dead| self.sign_of_life(system, dead).is_none());
        declared
    }

    /// Describes the evidence in DRBD that a host which was declared dead has been up, if any.
    pub(crate) fn sign_of_life(&self, system: &dyn System, dead: &DeadHost) -> Option<String> {
        if let Some(name) = resource_connected_to(&self.replicas, &self.conf.resources, &dead.host)
        {
            return Some(format!("DRBD {name} is connected to it"));
        }
        let name = self.failed_handshake(system, dead)?;
        Some(format!("DRBD {name} has become StandAlone"))
    }

    /// A resource that is Primary here and StandAlone towards the dead host. Its handshake has
    /// failed, so that host was up.
    ///
    /// Two other causes of StandAlone are ruled out. A Secondary is StandAlone for a moment when it
    /// goes up or down, and a migration disconnects an absent host while it lasts.
    fn failed_handshake<'a>(
        &self,
        system: &dyn System,
        dead: &'a DeadHost,
    ) -> Option<&'a ResourceName> {
        let is_standalone_to_it =
            |link: &DrbdLink<'_>| link.is_standalone() && link.leads_to(&dead.host);
        let name = dead.disks.keys().find(|name| {
            self.kernel_replica(name)
                .is_some_and(|replica| replica.role == Role::Primary)
                && self.absent_links(name).iter().any(is_standalone_to_it)
        })?;
        // The state file names domUs and not resources, so any unfinished migration counts.
        let state_file = hostname::host(system).and_then(|us| status_file::read(system, &us));
        let is_migrating =
            state_file.is_ok_and(|file| file.state_entries.iter().any(StateEntry::is_unfinished));
        if is_migrating {
            return None;
        }
        Some(name)
    }

    /// The hosts that were declared dead, each with those of the wanted disks for which the
    /// declaration still counts. A host is left out if it counts for none of them any more.
    pub(crate) fn valid_dead_declarations(
        &self,
        system: &dyn System,
        is_wanted: impl Fn(&ResourceName) -> bool,
    ) -> Vec<DeadHost> {
        let mut found = Vec::new();
        for mut dead in self.declared_dead_hosts(system) {
            dead.disks.retain(|name, _| is_wanted(name));
            let names_wanted_disks = !dead.disks.is_empty();
            let names: Vec<&ResourceName> = dead.disks.keys().collect();
            let peers = self.dead_peers(system, std::slice::from_ref(&dead), &names);
            for peer in peers
                .iter()
                .filter(|peer| peer.check_still_counts().is_err())
            {
                dead.disks.remove(&peer.resource);
            }
            // A declaration that names none of the wanted disks has not lapsed, and is kept.
            let has_lapsed = names_wanted_disks && dead.disks.is_empty();
            if !has_lapsed {
                found.push(dead);
            }
        }
        found
    }

    /// One [`DeadPeer`] for each declaration and each of these resources that it names, with the
    /// bitmap UUIDs of then and now.
    pub(crate) fn dead_peers(
        &self,
        system: &dyn System,
        declarations: &[DeadHost],
        resources: &[&ResourceName],
    ) -> Vec<DeadPeer> {
        let mut peers = Vec::new();
        for dead in declarations {
            let mut declared = resources.to_vec();
            declared.retain(|name| dead.disks.contains_key(name));
            let uuids_now = self.bitmap_uuids_of_each(system, &declared, &dead.host);
            for name in declared {
                peers.push(DeadPeer {
                    resource: name.clone(),
                    host: dead.host.clone(),
                    uuids_at_declaration: dead.disks[name].clone(),
                    uuids_now: uuids_now.get(name).cloned(),
                });
            }
        }
        peers
    }

    /// The links to hosts that have a disk of the resource and are not connected.
    pub(crate) fn absent_links(&self, name: &ResourceName) -> Vec<DrbdLink<'_>> {
        let Some(replica) = self.kernel_replica(name) else {
            return Vec::new();
        };
        let mut absent = links(replica, self.configured_resource(name));
        absent.retain(|link| !link.is_connected() && !link.is_diskless);
        absent
    }

    /// The bitmap UUIDs for a host. `None` unless it is absent, and the metadata shows that the
    /// disk here is ahead of it.
    pub(crate) fn bitmap_uuids(
        &self,
        system: &dyn System,
        name: &ResourceName,
        host: &HostName,
    ) -> Option<BitmapUuids> {
        self.absent_peer(system, name, host)?
            .bitmap_uuids_if_ahead()
    }

    /// Like `bitmap_uuids`, for several resources side by side. Those without any are left out.
    pub(crate) fn bitmap_uuids_of_each(
        &self,
        system: &dyn System,
        names: &[&ResourceName],
        host: &HostName,
    ) -> BTreeMap<ResourceName, BitmapUuids> {
        let wanted: Vec<_> = names
            .iter()
            .filter_map(|name| self.lost_connection(name, host))
            .collect();
        let answers = get_gi::uuids_of_each(system, &wanted);
        let mut found = BTreeMap::new();
        for ((file, _), answer) in wanted.iter().zip(answers) {
            let peer = absent_peer_from(system, &file.resource, host, answer);
            if let Some(uuids) = peer.and_then(|peer| peer.bitmap_uuids_if_ahead()) {
                found.insert(file.resource.clone(), uuids);
            }
        }
        found
    }

    /// What the metadata has about each host with a disk that DRBD is trying to connect to.
    pub(crate) fn absent_peers(&self, system: &dyn System, name: &ResourceName) -> Vec<AbsentPeer> {
        self.absent_links(name)
            .iter()
            .filter_map(|link| self.absent_peer(system, name, link.host()?))
            .collect()
    }

    /// What the metadata of a resource has about one absent host. `None` if that cannot be read, or
    /// the host is not absent.
    fn absent_peer(
        &self,
        system: &dyn System,
        name: &ResourceName,
        host: &HostName,
    ) -> Option<AbsentPeer> {
        let (file, peer) = self.lost_connection(name, host)?;
        absent_peer_from(system, name, host, get_gi::uuids(system, file, peer))
    }

    /// A resource and its connection to a host, as `get-gi` needs them. `None` unless DRBD is
    /// trying to connect to that host, and the metadata for it can be trusted.
    fn lost_connection(
        &self,
        name: &ResourceName,
        host: &HostName,
    ) -> Option<(&ResourceConfig, &Peer)> {
        // `get_gi` understands only the output of these versions.
        if !matches!(self.major_version, Some(DrbdVersion::V84 | DrbdVersion::V9)) {
            return None;
        }
        // For a disk that is detached, drbdadm prints what it last had.
        if self
            .kernel_replica(name)?
            .volumes
            .iter()
            .any(|volume| volume.disk.is_lost())
        {
            return None;
        }
        let absent = self.absent_links(name);
        // If drbd.conf names several hosts for a link, its metadata may be about another of them.
        // A StandAlone link does not show that the host is absent: it would not connect anyway.
        let link = absent
            .iter()
            .find(|link| link.leads_only_to(host) && link.is_trying_to_connect())?;
        Some((self.configured_resource(name)?, link.peer?))
    }

    /// Whether the disk has gone on without each absent host, although DRBD calls it only
    /// Consistent, as after a boot without a peer. This does not prove that it is the newest: in a
    /// split brain it is true of both sides.
    pub(crate) fn is_ahead_of_absent_peers(
        &self,
        system: &dyn System,
        name: &ResourceName,
    ) -> bool {
        let Some(replica) = self.kernel_replica(name) else {
            return false;
        };
        let volumes = &replica.volumes;
        let is_only_consistent = volumes.iter().any(|volume| volume.disk == Disk::Consistent)
            && volumes.iter().all(|volume| volume.disk.may_be_newest());
        if !is_only_consistent {
            return false;
        }
        let absent = self.absent_links(name).len();
        absent > 0 && self.hosts_behind(system, name).len() == absent
    }

    /// Whether the disk is ahead of the absent hosts, and each of them was declared dead and has
    /// not been connected since. Only then are the data here known to be the ones that count.
    pub(crate) fn has_newest_data(&self, system: &dyn System, name: &ResourceName) -> bool {
        if !self.is_ahead_of_absent_peers(system, name) {
            return false;
        }
        let peers = self.dead_peers(system, &self.declared_dead_hosts(system), &[name]);
        self.absent_links(name).iter().all(|link| {
            peers
                .iter()
                .any(|dead| link.leads_only_to(&dead.host) && dead.check_still_counts().is_ok())
        })
    }

    /// The absent hosts that the disk has gone on without.
    pub(crate) fn hosts_behind(&self, system: &dyn System, name: &ResourceName) -> Vec<HostName> {
        let absent = self.absent_links(name);
        absent
            .iter()
            .filter_map(DrbdLink::host)
            .filter(|host| self.bitmap_uuids(system, name, host).is_some())
            .cloned()
            .collect()
    }
}

/// Makes an [`AbsentPeer`] of the answer of `get-gi`, or logs its error.
fn absent_peer_from(
    system: &dyn System,
    name: &ResourceName,
    host: &HostName,
    answer: Result<Vec<VolumeUuids>, DrbdError>,
) -> Option<AbsentPeer> {
    let volumes = answer
        .inspect_err(|why| system.log(&why.to_string()))
        .ok()?;
    Some(AbsentPeer {
        resource: name.clone(),
        host: host.clone(),
        volumes,
        rewritten_uuids: rewritten_uuids::find(system, name, host),
    })
}
