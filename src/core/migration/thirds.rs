//! A migration between two hosts while a third replica or a tiebreaker is absent (DRBD 9).
//!
//! The domU runs on the source, so moving it starts no second instance, whatever the absent host
//! does. Two things are in the way all the same:
//!
//! * Fencing towards the absent host would refuse the target's promotion. So the target lifts it.
//! * If that host came back while two are Primary, it would go StandAlone and stay so. So both ends
//!   disconnect from it for the time of the migration, and reconnect afterwards.
//!
//! In a cold move there is a moment in which no host is Primary. A third host that connected then
//! could start the domU, be cut off again, and look as before. So both hosts disconnect from it
//! while the guest still runs. As long as they are StandAlone it has not met them since, and cannot
//! have started the domU.
//!
//! The **partner** of a host is the other end of the migration. A third host is **lost** to a host
//! whose DRBD tries in vain to reach it. It is **absent** if both ends have lost it.

use crate::core::contact::Ability;
use crate::core::drbd::{Connection, Disk, Fencing, Peer, Replica};
use crate::core::fleet::DrbdLink;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot, resources_of};

impl ResourceSnapshot {
    /// The links to the peers other than `partner`. Empty if it is unknown which connection leads
    /// to `partner`, because then any of them may. Also empty with DRBD 8, whose only connection
    /// has no name and leads to the partner.
    pub(crate) fn links_to_thirds(&self, partner: &HostName) -> Vec<DrbdLink<'_>> {
        let towards = self.links_towards(partner);
        let mut links = self.links();
        links.retain(|link| link.has_connection_name() && !towards.contains(link));
        links
    }

    /// The third hosts towards which this replica is StandAlone.
    pub(crate) fn standalone_thirds(&self, partner: &HostName) -> Vec<&Peer> {
        let thirds = self.links_to_thirds(partner).into_iter();
        let standalone = thirds.filter(DrbdLink::is_standalone);
        standalone.filter_map(|link| link.peer).collect()
    }

    /// The third hosts that DRBD tries in vain to reach.
    pub(crate) fn lost_thirds(&self, partner: &HostName) -> Vec<&Peer> {
        let lost = self
            .links_to_thirds(partner)
            .into_iter()
            .filter(DrbdLink::is_trying_to_connect);
        lost.filter_map(|link| link.peer).collect()
    }

    /// The third hosts that have a disk.
    fn thirds_with_disks(&self, partner: &HostName) -> Vec<DrbdLink<'_>> {
        let mut thirds = self.links_to_thirds(partner);
        thirds.retain(|link| !link.is_diskless);
        thirds
    }

    /// Changes this snapshot to what it will be once the third hosts that it has lost are
    /// disconnected.
    pub(crate) fn disconnect_lost_thirds(&mut self, partner: &HostName) {
        let lost = self.lost_thirds(partner).into_iter();
        let lost: Vec<String> = lost.map(|peer| peer.name.clone()).collect();
        for peer in &mut self.replica.peers {
            if lost.contains(&peer.name) {
                peer.connection = Connection::StandAlone;
            }
        }
    }

    /// Whether a migration may go on without this peer. The connection needs options of its own, so
    /// that its fencing can be lifted. With `resource-and-stonith`, or a policy that is not known,
    /// the peer must be Outdated already.
    fn can_go_without(&self, peer: &Peer) -> bool {
        let is_outdated = peer
            .volumes
            .iter()
            .all(|volume| volume.disk == Disk::Outdated);
        let options = self.connections.get(&peer.name);
        options.is_some_and(|options| match options.fencing {
            Fencing::DontCare | Fencing::ResourceOnly => true,
            Fencing::Stonith | Fencing::Other(_) => is_outdated,
        })
    }

    /// Makes the resource look as if it did not have this peer.
    fn remove_peer(&mut self, peer: &Peer) {
        self.replica.peers.retain(|other| other.name != peer.name);
        self.configured
            .peers
            .retain(|other| !other.matches_kernel_peer(peer));
        self.connections.remove(&peer.name);
    }
}

/// A resource on the source and on the target, without the third hosts that both have lost. If
/// only one end has lost a host, just a link is broken, so it stays.
///
/// `None` if the target lacks the resource, or its version cannot migrate without third hosts.
pub(crate) fn replicas_without_absent(
    on_source: &ResourceSnapshot,
    source: &HostName,
    target: &DomuSnapshot,
) -> Option<(ResourceSnapshot, ResourceSnapshot)> {
    let on_target = target.replica(&on_source.replica.resource)?;
    if !target
        .capabilities()
        .supports(Ability::MigrationWithoutThirds)
    {
        return None;
    }
    let (mut source_without, mut target_without) = (on_source.clone(), on_target.clone());
    for peer_of_source in on_source.lost_thirds(&target.host) {
        let link = DrbdLink::of(peer_of_source, Some(&on_source.configured));
        let is_same_host =
            |other: &&Peer| DrbdLink::of(other, Some(&on_target.configured)).hosts == link.hosts;
        let mut lost_by_target = on_target.lost_thirds(source).into_iter();
        // Only the target is promoted, so only its fencing matters.
        if let Some(peer_of_target) = lost_by_target.find(is_same_host)
            && on_target.can_go_without(peer_of_target)
        {
            source_without.remove_peer(peer_of_source);
            target_without.remove_peer(peer_of_target);
        }
    }
    Some((source_without, target_without))
}

/// The resources for which a cold move disconnects the third hosts: those of which every third host
/// with a disk is absent. One that is connected could pass the data on to an absent one.
pub(crate) fn resources_to_disconnect(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> Vec<ResourceName> {
    if !source
        .capabilities()
        .supports(Ability::MigrationWithoutThirds)
    {
        return Vec::new();
    }
    let in_use = resources_of(&source.disks);
    source.resources_where(|resource| {
        in_use.contains(&&resource.replica.resource)
            && !resource.thirds_with_disks(&target.host).is_empty()
            && replicas_without_absent(resource, &source.host, target)
                .is_some_and(|(on_source, _)| on_source.thirds_with_disks(&target.host).is_empty())
    })
}

/// Whether the links are as a cold move leaves them when it disconnects the third hosts: `partner`
/// is connected, and the link is StandAlone to every other host that has a disk. If no link is
/// StandAlone, no host was disconnected, so the answer is no.
pub(crate) fn are_thirds_disconnected(links: &[DrbdLink<'_>], partner: &HostName) -> bool {
    let (towards, thirds): (Vec<_>, Vec<_>) = links.iter().partition(|link| link.leads_to(partner));
    towards.iter().any(|link| link.is_connected())
        && thirds.iter().any(|link| link.is_standalone())
        && thirds
            .iter()
            .all(|link| link.is_standalone() || link.is_diskless)
}

/// The snapshot as if the third hosts that it has lost did not exist.
pub(crate) fn snapshot_without_lost(end: &DomuSnapshot, partner: &HostName) -> DomuSnapshot {
    let mut end = end.clone();
    for resource in &mut end.replicas {
        let lost: Vec<Peer> = resource.lost_thirds(partner).into_iter().cloned().collect();
        for peer in &lost {
            resource.remove_peer(peer);
        }
    }
    end
}

/// Whether a migration that began in the state `before` has lost a peer that it needs: the target,
/// or one without which the fencing of drbd.conf refuses the target's promotion.
pub(crate) fn has_lost_needed_peer(
    before: &ResourceSnapshot,
    now: &Replica,
    to: &HostName,
) -> bool {
    // Without any connection, the one to the target is gone too.
    if now.peers.is_empty() {
        return true;
    }
    now.peers
        .iter()
        .filter(|peer| peer.connection != Connection::Connected)
        .any(|peer| is_needed(before, peer, to))
}

/// Whether a migration to `to`, which began in the state `before`, needs this peer.
fn is_needed(before: &ResourceSnapshot, peer: &Peer, to: &HostName) -> bool {
    let thirds = before.links_to_thirds(to);
    let is_its_link = |link: &&DrbdLink<'_>| link.peer.is_some_and(|other| other.name == peer.name);
    let Some(third) = thirds.iter().find(is_its_link) else {
        // It is not known to be a third host, so it counts as the target.
        return true;
    };
    // The migration has begun without it.
    if !third.is_connected() {
        return false;
    }
    // It was connected, so the fencing of drbd.conf towards it was not lifted for its absence.
    // If drbd.conf does not have the connection, its fencing is unknown, and may refuse.
    let options = before.configured.options_of(&peer.name);
    options.is_none_or(|options| options.fencing.prevents_lone_promotion())
}
