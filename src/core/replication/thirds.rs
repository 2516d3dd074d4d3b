//! A migration between two hosts while a third replica or a tiebreaker cannot be reached (DRBD 9).
//!
//! The **partner** of a host is the other end of the migration. A host has **lost** a third host if
//! its DRBD tries in vain to reach it. A link that is StandAlone does not try, and so is not lost.
//!
//! Say that web migrates from alpha to beta, and both have lost gamma. web runs on alpha, so moving
//! it starts no second instance, whatever gamma does. Two things are in the way all the same:
//!
//! * Fencing towards gamma would refuse beta's promotion. So beta lifts it.
//! * If gamma came back while two are Primary, it would go StandAlone and stay so. So alpha and
//!   beta disconnect from it for the time of the migration, and reconnect afterwards.
//!
//! In a cold move there is a moment in which no host is Primary. gamma could connect just then,
//! start web, and be cut off again. alpha and beta would show it as lost, exactly as before. So
//! both disconnect from it while the guest still runs. As long as they are StandAlone, gamma has
//! not been connected since, and cannot have started web.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Disk, Fencing, Peer, Replica};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::storage::own_resources_of;
use crate::core::view::{DomuView, ResourceView};

impl ResourceView {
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

    /// Marks the lost third hosts as StandAlone in this view, to foresee the state after they
    /// were disconnected.
    pub(crate) fn assume_lost_thirds_disconnected(&mut self, partner: &HostName) {
        let lost = self.lost_thirds(partner).into_iter();
        let lost: Vec<String> = lost.map(|peer| peer.name.clone()).collect();
        for peer in &mut self.replica.peers {
            if lost.contains(&peer.name) {
                peer.connection = Connection::StandAlone;
            }
        }
    }

    /// Whether this replica can be promoted for a migration while `peer` is lost. That takes a
    /// connection with options of its own, so that fencing can be lifted for it alone.
    fn can_go_without(&self, peer: &Peer) -> bool {
        let is_outdated = peer
            .volumes
            .iter()
            .all(|volume| volume.disk == Disk::Outdated);
        let options = self.connections.get(&peer.name);
        options.is_some_and(|options| match options.fencing {
            Fencing::DontCare | Fencing::ResourceOnly => true,
            // A migration does not lift these, so the peer must be Outdated already.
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

/// A resource on the source and on the target, as if it did not have the third hosts that the
/// migration can go without. Both ends must have lost such a host: if only one has, just a link is
/// broken.
///
/// `None` if the target lacks the resource.
pub(crate) fn replicas_without_lost(
    on_source: &ResourceView,
    source: &HostName,
    target: &DomuView,
) -> Option<(ResourceView, ResourceView)> {
    let on_target = target.replica(on_source.name())?;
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

/// The resources of the domU for which a cold move disconnects the third hosts.
pub(crate) fn resources_to_disconnect(source: &DomuView, target: &DomuView) -> Vec<ResourceName> {
    let in_use = own_resources_of(&source.disks);
    source.resources_where(|resource| {
        in_use.contains(&resource.name())
            && has_lost_all_thirds_with_disks(resource, &source.host, target)
    })
}

/// Whether the resource has third hosts with a disk, and the migration can go without all of them.
///
/// A cold move refuses if only some are lost. Disconnecting from those would not help, because a
/// connected one could pass the data on to them.
fn has_lost_all_thirds_with_disks(
    on_source: &ResourceView,
    source: &HostName,
    target: &DomuView,
) -> bool {
    if on_source.thirds_with_disks(&target.host).is_empty() {
        return false;
    }
    let Some((without_lost, _)) = replicas_without_lost(on_source, source, target) else {
        return false;
    };
    without_lost.thirds_with_disks(&target.host).is_empty()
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

/// The view as if the third hosts that it has lost did not exist.
pub(crate) fn view_without_lost(end: &DomuView, partner: &HostName) -> DomuView {
    let mut end = end.clone();
    for resource in &mut end.replicas {
        let lost: Vec<Peer> = resource.lost_thirds(partner).into_iter().cloned().collect();
        for peer in &lost {
            resource.remove_peer(peer);
        }
    }
    end
}

/// Whether a running migration to `to` has lost its connection to a peer that it needs. `before` is
/// the source's resource when the migration began, and `now` is its present state.
pub(crate) fn has_lost_needed_peer(before: &ResourceView, now: &Replica, to: &HostName) -> bool {
    // Without any connection, the one to the target is gone too.
    if now.peers.is_empty() {
        return true;
    }
    now.peers
        .iter()
        .filter(|peer| peer.connection != Connection::Connected)
        .any(|peer| is_needed(before, peer, to))
}

/// Whether a migration to `to`, which began in the state `before`, needs this peer. It needs the
/// target, and each third host without which fencing would refuse the target's promotion.
fn is_needed(before: &ResourceView, peer: &Peer, to: &HostName) -> bool {
    let thirds = before.links_to_thirds(to);
    let is_its_link = |link: &&DrbdLink<'_>| link.peer.is_some_and(|other| other.name == peer.name);
    let Some(third) = thirds.iter().find(is_its_link) else {
        // It is not known to be a third host, so it counts as the target.
        return true;
    };
    // If it was not connected at the beginning either, the migration was prepared for that.
    if !third.is_connected() {
        return false;
    }
    // It was connected, so the fencing of drbd.conf towards it was not lifted for its absence.
    // If drbd.conf does not have the connection, its fencing is unknown, and may refuse.
    let options = before.configured.options_of(&peer.name);
    options.is_none_or(|options| options.fencing.prevents_lone_promotion())
}
