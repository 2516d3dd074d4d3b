//! The options of DRBD during a claim. An *absent* peer is one that is not connected.
//!
//! Normally a claim sets `fencing=resource-only`, with which DRBD refuses a promotion while a peer
//! is absent. But some proofs are meant to let the domU start without that peer. Then the fencing
//! is lifted towards the absent peers, and only towards them.
//!
//! A quorum (DRBD 9, if drbd.conf asks for one) is such a proof, and does the work of the fencing:
//! at most one partition of a cluster has a majority, every connected node must agree to a
//! promotion, and without the majority DRBD refuses it with `(-25) No quorum`. `resource-only`
//! would refuse the promotion in spite of the majority (drbd_state.c, `is_valid_transition`).

use super::Proof;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{DrbdVersion, Fencing, Options, Replica};
use crate::core::view::{OptionChange, ResourceView};

/// The normal options during a claim: no second Primary, and no promotion while a peer is absent.
/// The fencing stays as it is if it prevents that already, or if a quorum does its work.
pub fn options_during_claim(current: &Options, proof: Proof) -> Options {
    let fencing = if proof == Proof::Quorum || current.fencing.prevents_lone_promotion() {
        current.fencing.clone()
    } else {
        Fencing::ResourceOnly
    };
    Options {
        two_primaries: false,
        fencing,
    }
}

/// How the options have to change for a claim; `None` if they could not be read.
pub(crate) fn option_changes(resource: &ResourceView, proof: Proof) -> Option<Vec<OptionChange>> {
    let replica = &resource.replica;
    let links = links(replica, Some(&resource.configured));
    let is_only_consistent = replica.may_be_newest() && !replica.is_up_to_date();
    resource.option_changes(|peer_name, current| {
        let link = match peer_name {
            Some(name) => links
                .iter()
                .find(|link| link.peer.is_some_and(|peer| peer.name == name)),
            // One set of options for the whole resource. They are read for each connection only if
            // DRBD 9 has more than two hosts, so here there is just one peer.
            None => links.iter().find(|it| !it.is_connected()),
        };
        match link {
            Some(link) if !link.is_connected() && lifts_fencing(proof) => {
                options_towards_absent_peer(current, replica, link)
            }
            // Fencing towards it would keep the disk here Consistent, even as a Primary beside an
            // UpToDate one (`drbd_state.c`, `may_be_up_to_date`).
            Some(link) if link.has_lost_its_disk() && is_only_consistent => Options {
                fencing: Fencing::DontCare,
                ..options_during_claim(current, proof)
            },
            _ => options_during_claim(current, proof),
        }
    })
}

/// Whether a claim with this proof lifts the fencing towards the absent peers.
fn lifts_fencing(proof: Proof) -> bool {
    match proof {
        // The promotion goes ahead without the absent peers, which fencing would prevent.
        Proof::Quorum
        | Proof::DeclaredDeadEarlier
        | Proof::PeersWithoutData
        | Proof::OutdatedOverSsh
        | Proof::DisconnectedForMove => true,
        // No peer is absent, or only outdated ones, next to which fencing allows a promotion.
        Proof::AllPeersSecondary | Proof::OutdatedPeers => false,
        // A failover normally changes no option, and forces the promotion if DRBD refuses it. Where
        // force would do harm, it asks for the options of `DeclaredDeadEarlier` instead.
        Proof::DeadPeers => false,
    }
}

/// The options towards an absent peer: the fencing is lifted where it would refuse the
/// promotion. That is safer than to overrule the refusal with `--force`: on a Consistent disk
/// DRBD 8.4 would then overwrite the bitmap UUID, and the peer could not resync when it is back.
///
/// `allow-two-primaries` stays as it is. Were it changed here alone, a peer that comes back would
/// refuse to connect.
fn options_towards_absent_peer(
    current: &Options,
    replica: &Replica,
    link: &DrbdLink<'_>,
) -> Options {
    let would_refuse_promotion = match current.fencing {
        Fencing::ResourceOnly => !link.is_outdated() || !replica.is_up_to_date(),
        // The handler is left its say, except where it has none to give: it never vouches for a
        // disk that is only Consistent, and a tiebreaker has no data that could be newer.
        Fencing::Stonith => !replica.is_up_to_date() || (link.is_diskless && !link.is_outdated()),
        _ => false,
    };
    let mut options = current.clone();
    if would_refuse_promotion {
        options.fencing = Fencing::DontCare;
    }
    options
}

/// Whether fencing can be set at run time. DRBD 8.3 cannot do that, so its drbd.conf must have it.
pub fn has_runtime_options(version: DrbdVersion) -> bool {
    version != DrbdVersion::V83
}
