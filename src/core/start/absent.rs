//! Finds the proof that lets a domU start although a peer is not connected: the peer was declared
//! dead, has no current data, or was disconnected for a cold move.
//!
//! The gate asks [`proof_despite_absent_peers`] about one resource at a time. A *link* is the connection of that
//! resource to one peer, and the peer is *absent* if the link is not connected.
//!
//! With three or more disks, this host's view is not enough: an absent peer may have caught up
//! through another host. So each *survivor*, which is a connected peer with a disk, must confirm in
//! its snapshot what this host sees.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Connection, Disk, Replica, ResourceConfig};
use crate::core::replication::thirds;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartFacts;
use crate::core::start::claim::Proof;
use crate::core::words::message::Message;
use crate::core::words::names::ResourceName;

/// The proof that lets a domU start although peers are absent. `None` if no peer is absent, or none
/// of the three proofs of this file holds. `configured` is the resource as drbd.conf defines it.
pub(super) fn proof_despite_absent_peers(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Option<Proof> {
    if is_disconnected_for_move(facts, replica, configured) {
        return Some(Proof::DisconnectedForMove);
    }
    let name = &replica.resource;
    let all_links = links(replica, Some(configured));
    let (connected, absent): (Vec<_>, Vec<_>) =
        all_links.iter().cloned().partition(DrbdLink::is_connected);
    // Pacemaker has its own rules for absent hosts.
    if facts.cause.is_for_cluster() || absent.is_empty() {
        return None;
    }
    // A link that is down in another way, such as StandAlone, may hide a split brain.
    if !absent.iter().all(is_waiting_for_peer) {
        return None;
    }
    // A connected peer that is not Secondary may be running the domU.
    if !connected.iter().all(DrbdLink::is_secondary) {
        return None;
    }
    if are_absent_hosts_confirmed_dead(facts, name, &all_links) {
        return Some(Proof::DeclaredDeadEarlier);
    }
    // Without the quorum that drbd.conf asks for, the guest could not write.
    if configured.lacks_quorum(replica) {
        return None;
    }
    have_no_current_data(facts, name, &absent, &connected).then_some(Proof::PeersWithoutData)
}

/// Whether each absent host has no disk, or one that this host and every survivor show as Outdated.
fn have_no_current_data(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    absent: &[DrbdLink<'_>],
    connected: &[DrbdLink<'_>],
) -> bool {
    let survivors: Vec<_> = connected.iter().filter(|link| !link.is_diskless).collect();
    // This host's word alone is not enough. Its DRBD noted "Outdated" when it lost the connection,
    // and does not know whether somebody has forced a promotion there since.
    if survivors.is_empty() {
        return false;
    }
    let is_outdated_everywhere = |link: &DrbdLink<'_>| {
        link.is_outdated()
            && survivors
                .iter()
                .all(|survivor| confirms_outdated(facts, name, survivor, link))
    };
    // A host without a disk cannot write while it is cut off from all disks.
    absent
        .iter()
        .all(|link| link.is_diskless || is_outdated_everywhere(link))
}

/// Whether hosts with a disk are absent, and the start may go without them because they are dead.
/// Each must be declared dead, and every survivor must confirm that it is ahead of that host.
/// Otherwise the host may have come back, and caught up through a survivor.
pub(super) fn are_absent_hosts_confirmed_dead(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    links: &[DrbdLink<'_>],
) -> bool {
    let with_disks = links.iter().filter(|link| !link.is_diskless);
    let (survivors, absent): (Vec<_>, Vec<_>) = with_disks.partition(|link| link.is_connected());
    let is_dead_everywhere = |link: &&DrbdLink<'_>| {
        is_waiting_for_peer(link)
            && is_declared_dead(facts, name, link)
            && survivors
                .iter()
                .all(|survivor| confirms_being_ahead(facts, name, survivor, link))
    };
    // Declarations do not count for Pacemaker, which has its own rules for absent hosts.
    !facts.cause.is_for_cluster() && !absent.is_empty() && absent.iter().all(is_dead_everywhere)
}

/// Whether this start is part of a cold move whose two ends have disconnected all other hosts with
/// a disk. They did so while the guest still ran, so those hosts cannot have started the domU (see
/// [`thirds`]). The two ends stay connected, so DRBD keeps them from both becoming Primary.
fn is_disconnected_for_move(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> bool {
    if !facts.cause.is_cold_move() {
        return false;
    }
    // The entry of the move names its other end.
    let Some(entry) = facts.state_entry else {
        return false;
    };
    let other_end = &entry.host;
    let links = links(replica, Some(configured));
    let have_both_ends_disconnected = facts
        .answers
        .disconnected_for_move
        .contains(&replica.resource);
    let are_connected_peers_secondary = links
        .iter()
        .all(|link| link.is_secondary() || !link.is_connected());
    have_both_ends_disconnected
        && thirds::are_thirds_disconnected(&links, other_end)
        && are_connected_peers_secondary
        && !configured.lacks_quorum(replica)
}

/// Why the declaration that a peer is dead no longer counts. `None`: there is no declaration, or it
/// still counts.
pub(super) fn why_declaration_has_lapsed(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    link: &DrbdLink<'_>,
) -> Option<Message> {
    let mut declarations = facts.dead_peers.iter();
    let dead = declarations.find(|declaration| {
        declaration.resource == *name && link.leads_only_to(&declaration.host)
    })?;
    dead.check_still_counts().err()
}

/// Counts the Consistent volumes of a replica as UpToDate. This is for a replica whose absent peers
/// were declared dead. DRBD cannot tell whether those have newer data. But a declaration counts
/// only while this replica is ahead of them.
pub(super) fn with_consistent_as_up_to_date(mut replica: Replica) -> Replica {
    for volume in &mut replica.volumes {
        if volume.disk == Disk::Consistent {
            volume.disk = Disk::UpToDate;
        }
    }
    replica
}

/// Whether DRBD tries in vain to reach the peer, and does not show it as Primary. In the other
/// states of a connection the two hosts have met, or somebody has disconnected them.
pub(super) fn is_waiting_for_peer(link: &DrbdLink<'_>) -> bool {
    let state = link.connection();
    matches!(
        state,
        Some(Connection::Connecting | Connection::Unconnected)
    ) && !link.is_primary()
}

/// Whether the host behind this link was declared dead, and that still counts for this resource:
/// its bitmap UUIDs are unchanged, so DRBD has not been connected to that host since.
pub(super) fn is_declared_dead(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    link: &DrbdLink<'_>,
) -> bool {
    facts.dead_peers.iter().any(|dead| {
        dead.resource == *name
            && link.leads_only_to(&dead.host)
            && dead.check_still_counts().is_ok()
    })
}

/// Whether the survivor has answered that it waits for the absent host too, and shows it as
/// Outdated.
fn confirms_outdated(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    survivor: &DrbdLink<'_>,
    absent: &DrbdLink<'_>,
) -> bool {
    let Some(resource) = answer_of(facts, survivor).and_then(|there| there.replica(name)) else {
        return false;
    };
    let Some(host) = absent.host() else {
        return false;
    };
    let links_of_survivor = links(&resource.replica, Some(&resource.configured));
    links_of_survivor
        .iter()
        .any(|link| link.leads_only_to(host) && is_waiting_for_peer(link) && link.is_outdated())
}

/// Whether the survivor has answered that its disk has gone on without the absent host, too.
fn confirms_being_ahead(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    survivor: &DrbdLink<'_>,
    absent: &DrbdLink<'_>,
) -> bool {
    let mut ahead_of = answer_of(facts, survivor)
        .into_iter()
        .flat_map(|snapshot| &snapshot.ahead_of_absent_hosts);
    ahead_of.any(|(resource, host)| resource == name && absent.leads_only_to(host))
}

/// The snapshot that the host behind this link has sent, if it has answered.
pub(super) fn answer_of<'a>(
    facts: &StartFacts<'a>,
    link: &DrbdLink<'_>,
) -> Option<&'a DomuSnapshot> {
    let mut answers = facts.answers.snapshots.iter();
    answers.find(|there| link.leads_only_to(&there.host))
}
