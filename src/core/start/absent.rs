//! Finds the proof that lets a domU start although a peer is not connected: the peer was declared
//! dead, has no current data, or was disconnected for a cold move.
//!
//! The gate asks [`proof`] about one resource at a time. A *link* is the connection of that
//! resource to one peer, and the peer is *absent* if the link is not connected. With three or more
//! disks, an absent peer may have caught up through another host. So every connected host with a
//! disk must confirm, in its snapshot, what this host sees. In this file, such a host is called a
//! *witness*.

use crate::core::drbd::{Connection, Disk, Replica, ResourceConfig};
use crate::core::fleet::{DrbdLink, links};
use crate::core::message::Message;
use crate::core::migration::thirds;
use crate::core::names::ResourceName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartFacts;
use crate::core::start::claim::Proof;

/// The proof that lets a domU start although peers are absent. `None` if no peer is absent, or one
/// of them may be using the resource. `file` is the resource as drbd.conf defines it.
pub(super) fn proof(
    facts: &StartFacts<'_>,
    replica: &Replica,
    file: &ResourceConfig,
) -> Option<Proof> {
    if is_disconnected_for_move(facts, replica, file) {
        return Some(Proof::DisconnectedForMove);
    }
    let name = &replica.resource;
    let all_links = links(replica, Some(file));
    let (connected, mut absent): (Vec<_>, Vec<_>) =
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
    // Absent hosts without a disk need no proof. They cannot write while they are cut off from all
    // disks.
    absent.retain(|link| !link.is_diskless);
    if are_declared_dead(facts, name, &all_links) {
        return Some(Proof::DeclaredDeadEarlier);
    }
    // Otherwise every absent disk must be Outdated, as seen from here and from each witness.
    let witnesses: Vec<_> = connected.iter().filter(|link| !link.is_diskless).collect();
    // What this host alone has noted is not enough (see `Proof::OutdatedPeers`).
    if witnesses.is_empty() {
        return None;
    }
    // Without the quorum that drbd.conf asks for, the guest could not write.
    if file.lacks_quorum(replica) {
        return None;
    }
    let is_outdated_everywhere = |link: &DrbdLink<'_>| {
        link.is_outdated()
            && witnesses
                .iter()
                .all(|witness| is_outdated_there(facts, name, witness, link))
    };
    if absent.iter().all(is_outdated_everywhere) {
        Some(Proof::PeersWithoutData)
    } else {
        None
    }
}

/// Whether hosts with a disk are absent, and each of them is validly declared dead.
pub(super) fn are_declared_dead(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    links: &[DrbdLink<'_>],
) -> bool {
    let with_disks = links.iter().filter(|link| !link.is_diskless);
    let (connected, absent): (Vec<_>, Vec<_>) = with_disks.partition(|link| link.is_connected());
    // Each connected host with a disk must confirm that it is ahead of the absent one. The absent
    // host may have caught up through another host without this one knowing.
    let is_dead_everywhere = |link: &&DrbdLink<'_>| {
        is_waiting_for_peer(link)
            && is_declared_dead(facts, name, link)
            && connected
                .iter()
                .all(|witness| is_ahead_there(facts, name, witness, link))
    };
    !facts.cause.is_for_cluster() && !absent.is_empty() && absent.iter().all(is_dead_everywhere)
}

/// Whether both ends of a cold move have disconnected the absent hosts. They did so while the guest
/// still ran, so those hosts cannot have started the domU (see [`thirds`]). DRBD itself keeps the
/// two ends from both becoming Primary.
fn is_disconnected_for_move(
    facts: &StartFacts<'_>,
    replica: &Replica,
    file: &ResourceConfig,
) -> bool {
    if !facts.cause.is_cold_move() {
        return false;
    }
    // The entry of the move names its other end.
    let Some(entry) = facts.state_entry else {
        return false;
    };
    let other_end = &entry.host;
    let links = links(replica, Some(file));
    let have_both_ends_disconnected = facts
        .answers
        .disconnected_for_move
        .contains(&replica.resource);
    have_both_ends_disconnected
        && thirds::are_thirds_disconnected(&links, other_end)
        && links
            .iter()
            .all(|link| link.is_secondary() || !link.is_connected())
        && !file.lacks_quorum(replica)
}

/// Why the declaration that a peer is dead no longer counts, if there is one.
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
/// were declared dead: DRBD cannot tell whether they have newer data, but it is ahead of them.
pub(super) fn with_consistent_as_up_to_date(mut replica: Replica) -> Replica {
    for volume in &mut replica.volumes {
        if volume.disk == Disk::Consistent {
            volume.disk = Disk::UpToDate;
        }
    }
    replica
}

/// Whether DRBD tries in vain to reach the peer. In the other states the two have met, or somebody
/// has disconnected them.
fn is_waiting_for_peer(link: &DrbdLink<'_>) -> bool {
    let state = link.connection();
    matches!(
        state,
        Some(Connection::Connecting | Connection::Unconnected)
    ) && !link.is_primary()
}

/// Whether the host behind this link was declared dead, and that still counts for this resource.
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

/// Whether the connected host `witness` has answered that it shows the absent host as Outdated,
/// too.
fn is_outdated_there(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    witness: &DrbdLink<'_>,
    absent: &DrbdLink<'_>,
) -> bool {
    let there = answer_of(facts, witness);
    let (Some(resource), Some(host)) = (
        there.and_then(|snapshot| snapshot.replica(name)),
        absent.host(),
    ) else {
        return false;
    };
    let links_of_witness = links(&resource.replica, Some(&resource.configured));
    links_of_witness
        .iter()
        .any(|link| link.leads_only_to(host) && is_waiting_for_peer(link) && link.is_outdated())
}

/// Whether the connected host `witness` has answered that its disk has gone on without the absent
/// host, too.
fn is_ahead_there(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    witness: &DrbdLink<'_>,
    absent: &DrbdLink<'_>,
) -> bool {
    let mut ahead_of = answer_of(facts, witness)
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
