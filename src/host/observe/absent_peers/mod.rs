//! Reads what DRBD's metadata shows about *absent* hosts: those that have a disk of a resource and
//! are not connected.
//!
//! A disk that goes on without a peer is *ahead* of it, and DRBD records their last common data
//! generation as the *bitmap UUID* for that peer. `drbdadm get-gi` prints it. `declarations` uses
//! these UUIDs to tell whether the declaration that a host is dead still counts.

mod declarations;

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Disk, Peer, Replica, ResourceConfig};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::absence::AbsentPeer;
use crate::core::stored::dead_host::BitmapUuids;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::rewritten_uuids;
use crate::system::Look;
use std::collections::BTreeMap;

impl DrbdState {
    /// The links to hosts that have a disk of the resource and are not connected.
    pub(crate) fn absent_links(&self, name: &ResourceName) -> Vec<DrbdLink<'_>> {
        let mut absent = self.links_of(name);
        absent.retain(|link| !link.is_connected() && !link.is_diskless);
        absent
    }

    /// The bitmap UUIDs for a host. `None` unless it is absent, and the metadata shows that the
    /// disk here is ahead of it.
    pub(crate) fn bitmap_uuids(
        &self,
        system: &dyn Look,
        name: &ResourceName,
        host: &HostName,
    ) -> Option<BitmapUuids> {
        self.bitmap_uuids_of_each(system, &[name], host)
            .remove(name)
    }

    /// Like `bitmap_uuids`, for several resources, whose metadata is read in parallel. A resource
    /// that is not ahead of the host is left out.
    pub(crate) fn bitmap_uuids_of_each(
        &self,
        system: &dyn Look,
        names: &[&ResourceName],
        host: &HostName,
    ) -> BTreeMap<ResourceName, BitmapUuids> {
        let peers = self.read_absent_peer(system, names, host).into_iter();
        peers
            .filter_map(|it| Some((it.resource.clone(), it.proof_of_absence()?)))
            .collect()
    }

    /// What the metadata has about each host with a disk that DRBD is trying to connect to.
    pub(crate) fn absent_peers(&self, system: &dyn Look, name: &ResourceName) -> Vec<AbsentPeer> {
        let absent = self.absent_links(name);
        let hosts = absent.iter().filter_map(DrbdLink::host);
        Vec::from_iter(hosts.flat_map(|host| self.read_absent_peer(system, &[name], host)))
    }

    /// What the metadata of each resource has about one host. A resource is left out if that cannot
    /// be read, or the host is not absent.
    fn read_absent_peer(
        &self,
        system: &dyn Look,
        names: &[&ResourceName],
        host: &HostName,
    ) -> Vec<AbsentPeer> {
        let wanted = Vec::from_iter(
            names
                .iter()
                .filter_map(|it| self.get_gi_arguments(it, host)),
        );
        let answers = self.metadata.uuids_of_each(system, &wanted);
        let mut peers = Vec::new();
        for ((config, _), answer) in wanted.iter().zip(answers) {
            match answer {
                Ok(volumes) => peers.push(AbsentPeer {
                    resource: config.resource.clone(),
                    host: host.clone(),
                    volumes,
                    // A resync between the survivors can replace the bitmap UUIDs although the host
                    // has stayed away. This host then keeps an alias of the original ones.
                    rewritten_uuids: rewritten_uuids::find(system, &config.resource, host),
                }),
                Err(why) => system.log(&why.to_string()),
            }
        }
        peers
    }

    /// What `get-gi` needs to read the metadata about a host: the resource as drbd.conf has it, and
    /// DRBD's connection to that host. `None` unless DRBD is trying to connect to the host, and the
    /// metadata can be trusted.
    fn get_gi_arguments(
        &self,
        name: &ResourceName,
        host: &HostName,
    ) -> Option<(&ResourceConfig, &Peer)> {
        if !self.has_trusted_uuids(name) {
            return None;
        }
        let absent = self.absent_links(name);
        let link = absent
            .iter()
            // If drbd.conf names several hosts for a link, its metadata may be about another one.
            .filter(|link| link.leads_only_to(host))
            // A StandAlone link would not connect even if the host were up, so it proves nothing.
            .find(|link| link.is_trying_to_connect())?;
        Some((self.configured_resource(name)?, link.peer?))
    }

    /// Whether `get-gi` can be believed. For a detached disk, drbdadm prints the UUIDs that it last
    /// had, which may be out of date.
    pub(super) fn has_trusted_uuids(&self, name: &ResourceName) -> bool {
        let is_attached = |it: &Replica| it.volumes.iter().all(|volume| !volume.disk.is_lost());
        self.is_84_or_9() && self.kernel_replica(name).is_some_and(is_attached)
    }

    /// The absent hosts that the disk has gone on without.
    pub(crate) fn absent_hosts_left_behind(
        &self,
        system: &dyn Look,
        name: &ResourceName,
    ) -> Vec<HostName> {
        let mut peers = self.absent_peers(system, name);
        peers.retain(|peer| peer.proof_of_absence().is_some());
        peers.into_iter().map(|peer| peer.host).collect()
    }

    /// Whether the disk is Consistent, and has gone on without each absent host.
    ///
    /// After a boot without a peer, DRBD calls a disk Consistent and not UpToDate, because it
    /// cannot tell who has the newest data. This function is for that case only, and is false for
    /// an UpToDate disk. Being ahead does not prove that the disk is the newest: in a split brain,
    /// both sides are ahead.
    pub(crate) fn is_ahead_of_absent_peers(&self, system: &dyn Look, name: &ResourceName) -> bool {
        let Some(replica) = self.kernel_replica(name) else {
            return false;
        };
        let volumes = &replica.volumes;
        // At least one volume is Consistent, and the others are UpToDate.
        let is_only_consistent = volumes.iter().any(|volume| volume.disk == Disk::Consistent)
            && volumes.iter().all(|volume| volume.disk.may_be_newest());
        if !is_only_consistent {
            return false;
        }
        let absent = self.absent_links(name).len();
        absent > 0 && self.absent_hosts_left_behind(system, name).len() == absent
    }
}
