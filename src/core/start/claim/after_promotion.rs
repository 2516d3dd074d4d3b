//! Checks DRBD again after the promotion, before the domU is created.
//!
//! A successful promotion does not always show that this host is the only Primary. Suppose that
//! drbd.conf has `allow-two-primaries`, and that alpha and beta claim the same domU at once:
//!
//! 1. Both turn the flag off. It is one flag for both ends of their connection.
//! 2. alpha promotes, creates the domU, and restores its options. That turns the flag on again.
//! 3. beta promotes only now, and DRBD allows it.
//!
//! beta's check then shows that alpha is Primary too, so beta rolls back. In whatever order the
//! steps come, the host that promotes later sees the other one's promotion.
//!
//! Keeping the flag off for longer would be worse: a host that reboots meanwhile comes back with
//! the flag of its drbd.conf, and two ends with different flags refuse to connect.
//!
//! `replica` is the resource as the kernel shows it now, and `configured` as drbd.conf has it.

use super::{Proof, proof_from_drbd};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Connection, Peer, Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::msg;

/// Checks after the promotion whether the domU may be created. The error is the reason for a
/// rollback.
pub fn check_after_promotion(
    replica: &Replica,
    configured: &ResourceConfig,
    original_proof: Proof,
) -> Result<(), Message> {
    let name = &replica.resource;
    if replica.role != Role::Primary {
        return Err(msg!("{} was promoted and is {}", name, replica.role));
    }
    if let Some(peer) = replica.peers.iter().find(|p| p.role == Role::Primary) {
        return Err(msg!("{} is Primary on {} as well", name, peer.name));
    }
    // `DeadPeers` rests on the word of a person or the cluster, and not on what DRBD showed. Such a
    // claim may even have begun with a disk that was not UpToDate. So nothing more is checked.
    if original_proof == Proof::DeadPeers {
        return Ok(());
    }
    if let Some((what_is_missing, _)) = configured.describe_missing_in_kernel(replica) {
        return Err(what_is_missing);
    }
    if !is_still_proved(replica, configured, original_proof) {
        let peers = replica.peers.iter();
        let peers = peers.map(|p| format!("{} {} {}", p.name, p.connection, p.role));
        let peers = join(peers, ", ");
        return Err(msg!(
            "{} lost a peer while it was promoted ({})",
            name,
            peers
        ));
    }
    if !replica.is_up_to_date() {
        return Err(msg!("{} is not UpToDate any more", name));
    }
    Ok(())
}

/// Whether the proof on which the claim began still holds after the promotion.
fn is_still_proved(replica: &Replica, configured: &ResourceConfig, original_proof: Proof) -> bool {
    let links = links(replica, Some(configured));
    // A connected Secondary is harmless. Each other peer must still be as the proof has found it.
    let mut others = links.iter().filter(|link| !link.is_secondary());
    let is_absent = |link: &DrbdLink<'_>| {
        link.is_trying_to_connect() || (link.is_standalone() && link.has_fencing)
    };
    match original_proof {
        // `check_no_peer_turned_away` objects to a link that has become StandAlone meanwhile.
        Proof::DeclaredDeadEarlier | Proof::OutdatedOverSsh => others.all(is_absent),
        Proof::PeersWithoutData => {
            others.all(|link| is_absent(link) && (link.is_diskless || link.is_outdated()))
        }
        // Here StandAlone is expected: the move itself has disconnected the peers.
        Proof::DisconnectedForMove => others
            .all(|link| link.is_standalone() || (link.is_trying_to_connect() && link.is_diskless)),
        // DRBD must give the same proof again, or show that all peers are connected and Secondary
        // by now. The caller never passes `DeadPeers`.
        Proof::AllPeersSecondary | Proof::Quorum | Proof::OutdatedPeers | Proof::DeadPeers => {
            proof_from_drbd(replica, configured).is_some_and(|current_proof| {
                current_proof == Proof::AllPeersSecondary || current_proof == original_proof
            })
        }
    }
}

/// Checks that each peer that was connected before the promotion still is. A proof about the absent
/// peers says nothing of one that was lost since. It may only be cut off, and be starting the domU
/// as well.
pub fn check_no_peer_lost(before: &Replica, after: &Replica) -> Result<(), Message> {
    for peer in before.connected_peers() {
        if !after.connected_peers().any(|other| other.name == peer.name) {
            let (name, host) = (&after.resource, peer.display_name());
            return Err(msg!("{} lost {} while it was promoted", name, host));
        }
    }
    Ok(())
}

/// Checks that no link has become StandAlone during the promotion. Its peer may have come back, and
/// been refused as a split brain.
pub(crate) fn check_no_peer_turned_away(before: &Replica, after: &Replica) -> Result<(), Message> {
    let is_standalone = |peer: &&Peer| peer.connection == Connection::StandAlone;
    for peer in after.peers.iter().filter(is_standalone) {
        let mut known = before.peers.iter().filter(is_standalone);
        if !known.any(|it| it.name == peer.name) {
            return Err(msg!("DRBD {} is StandAlone", after.resource));
        }
    }
    Ok(())
}
