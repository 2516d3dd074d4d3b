//! Decides whether one DRBD resource allows a domU to start here. The gate asks [`proof`] about
//! each resource that it would have to claim.
//!
//! Two things must hold: no other host uses the resource, and the data here is current. A [`Proof`]
//! names the evidence for the first, such as "all peers are connected and Secondary". If either is
//! in doubt, the result is an *objection*: a [`Note`] that says why, often with advice.
//!
//! Throughout, `replica` is what the kernel shows of the resource, and `configured` is what
//! drbd.conf says about it.

use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect;
use crate::core::drbd::mismatch::{HostReplica, ReplicaMismatch};
use crate::core::drbd::{
    Connection, Disk, Peer, PeerVolume, Replica, Replication, ResourceConfig, Role,
};
use crate::core::fleet::{DrbdLink, links};
use crate::core::message::Message;
use crate::core::names::{ResourceName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::claim::{self, Proof};
use crate::core::start::{StartCause, StartFacts, absent, outlived, shared};
use crate::msg;

/// What proves that no other host uses this resource, or the objection to a start on it.
pub(super) fn proof(facts: &StartFacts<'_>, name: &ResourceName) -> Result<Proof, Note> {
    let Some(replica) = facts.replica(name) else {
        let up = Advice::Fix(format!("drbdadm up {name}"));
        let up = connect::guard_adjust_advice(up, facts.resource_config(name), None);
        return Err(Note::new(msg!("DRBD {} is down", name), Some(up)));
    };
    check_own_role(facts, name, replica)?;
    // Without a peer, DRBD cannot show that no other host runs the domU. A failover has the
    // operator's or the cluster's word for that.
    if replica.peers.is_empty() && !facts.cause.is_failover() {
        return Err(Note::new(msg!("DRBD {} has no peer", name), None));
    }
    let Some(configured) = facts.resource_config(name) else {
        return Err(Note::new(msg!("DRBD {} is not in drbd.conf", name), None));
    };
    // A failover may accept old data, so it skips the checks below. How old the data may be is
    // decided in `core/failover/disks.rs`.
    if facts.cause.is_failover() {
        return proof_for_failover(facts, replica, configured);
    }
    // The proofs rest on what the kernel shows, so it must show all peers and volumes.
    if let Some((what, advice)) = configured.describe_missing_in_kernel(replica) {
        return Err(Note::new(what, advice));
    }
    // `absent` knows when a start may go without a peer, such as one that counts as dead.
    let proof = match absent::proof(facts, replica, configured) {
        Some(proof) => proof,
        None => proof_by_peers(facts, replica, configured)?,
    };
    // Two kinds of disk are judged as if they were UpToDate: a failed one in the rollback of a cold
    // move, if a peer has its data, and a Consistent one whose absent peers count as dead.
    let mut as_judged = claim::replica_for_start(replica, facts.cause);
    if proof == Proof::DeclaredDeadEarlier {
        as_judged = absent::with_consistent_as_up_to_date(as_judged);
    }
    if let Some(objection) = objection_to_data(&as_judged, configured, facts) {
        return Err(objection);
    }
    check_no_writes_missed(facts, replica, configured)?;
    Ok(proof)
}

/// Refuses unless the resource is Secondary here, or Primary for a known and harmless reason.
fn check_own_role(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    replica: &Replica,
) -> Result<(), Note> {
    match replica.role {
        Role::Secondary => Ok(()),
        Role::Primary if facts.is_primary_role_explained(name) => Ok(()),
        Role::Primary if facts.cause.is_failover() => {
            let what = msg!("DRBD resource {} is Primary here, and in use", name);
            let show_users = Advice::See("fuser -v /dev/drbd*".to_string());
            Err(Note::new(what, Some(show_users)))
        }
        Role::Primary => {
            let what = msg!("DRBD {} is Primary here without the domU", name);
            Err(Note::new(what, Some(advice_to_demote(name))))
        }
        Role::Unknown | Role::Other(_) => {
            let what = msg!("DRBD {} is {} here", name, replica.role);
            Err(Note::new(what, None))
        }
    }
}

/// Refuses if a connected host has writes in its bitmap that did not reach the disk here.
fn check_no_writes_missed(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Result<(), Note> {
    // After a failed cold move there is no need: the guest has just run on this disk.
    if facts.cause == StartCause::ColdRollback {
        return Ok(());
    }
    let links_here = links(replica, Some(configured));
    for there in &facts.answers.snapshots {
        let Some(resource) = there.replica(&replica.resource) else {
            continue;
        };
        // The comparison needs the name that the other host's drbd.conf has for this one.
        let link_to_here = resource
            .links()
            .into_iter()
            .find(|link| shared::leads_to_this_host(link, &links_here));
        let Some(host) = link_to_here.as_ref().and_then(DrbdLink::host) else {
            continue;
        };
        let here = HostReplica {
            host,
            replica,
            file: configured,
        };
        if let Some(mismatch) =
            ReplicaMismatch::between(here, HostReplica::of(&there.host, resource))
            && mismatch.has_missed_writes_on(host)
        {
            return Err(Note::new(
                mismatch.message(),
                Some(Advice::recover(facts.domu)),
            ));
        }
    }
    Ok(())
}

/// The proof in words, to explain why a start was allowed.
pub(super) fn describe_proof(replica: &Replica, proof: Proof) -> Message {
    let name = &replica.resource;
    match proof {
        Proof::AllPeersSecondary => msg!("DRBD {} is Secondary on all hosts and UpToDate", name),
        Proof::OutdatedPeers => msg!("DRBD {} is UpToDate here alone", name),
        Proof::Quorum => msg!(
            "DRBD {} has quorum without {}",
            name,
            missing_peers(replica)
        ),
        Proof::DeadPeers => msg!("the missing peers of DRBD {} were called dead", name),
        Proof::DeclaredDeadEarlier => msg!(
            "the missing peers of DRBD {} were called dead, and have not been connected since",
            name
        ),
        Proof::DisconnectedForMove => msg!(
            "DRBD {} has been disconnected from {} since the guest ran",
            name,
            missing_peers(replica)
        ),
        Proof::PeersWithoutData => msg!(
            "DRBD {} is Outdated or has no disk on {}",
            name,
            missing_peers(replica)
        ),
    }
}

/// The advice to demote a resource. It is safe: DRBD refuses while the disk is in use.
pub(super) fn advice_to_demote(name: &ResourceName) -> Advice {
    Advice::Fix(format!("drbdadm secondary {name}"))
}

pub(super) fn is_secondary(peer: &Peer) -> bool {
    peer.role == Role::Secondary
}

fn missing_peers(replica: &Replica) -> String {
    let peers = replica.peers.iter();
    let missing = peers.filter(|p| p.connection != Connection::Connected);
    join(missing.map(Peer::display_name), ", ")
}

/// The proof for a failover. Peers may be missing, because the operator has declared them dead. The
/// disk here must still be usable, and DRBD's status must be understood and show all volumes.
fn proof_for_failover(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Result<Proof, Note> {
    check_usable(replica)?;
    // `describe_missing_in_kernel` also objects to a peer that the kernel lacks. That alone does
    // not refuse a failover, so it is only asked for its words when something else is wrong.
    let is_status_incomplete = replica.unrecognized_line.is_some()
        || !configured.volumes_missing_in_kernel(replica).is_empty();
    if is_status_incomplete
        && let Some((what, advice)) = configured.describe_missing_in_kernel(replica)
    {
        return Err(Note::new(what, advice));
    }
    let links = links(replica, Some(configured));
    let is_connected = !links.is_empty() && links.iter().all(DrbdLink::is_connected);
    // The declaration only stands in for what DRBD cannot see. If it sees all peers, or one that is
    // Primary, its view decides as for any start.
    if is_connected || replica.peer_is_primary() {
        proof_by_peers(facts, replica, configured)
    } else {
        Ok(Proof::DeadPeers)
    }
}

/// Refuses if a volume here has no usable disk.
pub(super) fn check_usable(replica: &Replica) -> Result<(), Note> {
    let Some(volume) = replica
        .volumes
        .iter()
        .find(|volume| volume.disk.is_unusable())
    else {
        return Ok(());
    };
    let what = msg!(
        "DRBD resource {} has no usable disk here ({})",
        replica.resource,
        volume.disk
    );
    Err(Note::new(what, None))
}

/// The proof that DRBD's view of the peers gives, or why it gives none.
fn proof_by_peers(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Result<Proof, Note> {
    let (name, missing) = (&replica.resource, missing_peers(replica));
    // Outdated peers are a proof only if they have confirmed it over ssh, as they do for Pacemaker.
    let is_outdated_confirmed = facts.cause == StartCause::ClusterWithOutdatedPeers;
    let proof = claim::proof(replica, configured);
    match proof.filter(|proof| *proof != Proof::OutdatedPeers || is_outdated_confirmed) {
        None => {
            // Name a peer that is in the way, and if possible one that does not count as dead.
            let peers = replica.peers.iter();
            let peer = peers
                .filter(|p| p.connection != Connection::Connected || !is_secondary(p))
                .min_by_key(|p| {
                    absent::is_declared_dead(facts, name, &DrbdLink::of(p, Some(configured)))
                });
            Err(match peer {
                Some(peer) => objection_to_peer(facts, configured, peer),
                None => Note::new(msg!("DRBD {} does not show who is Primary", name), None),
            })
        }
        Some(Proof::Quorum) if !facts.trust_quorum => {
            // The advice is not `--trust-quorum`, because that holds for every host, and outlasts
            // the return of this one.
            let advice = Advice::failover_if_dead(&missing, facts.domu);
            let what = msg!(
                "DRBD {} has quorum without {}, which may be running it",
                name,
                missing
            );
            Err(Note::new(what, Some(advice)))
        }
        // A DRBD quorum can need more than a majority of the nodes (quorum-minimum-redundancy), so
        // DRBD's `may_promote` counts as well.
        Some(Proof::Quorum) if replica.may_promote != Some(true) => {
            let what = msg!(
                "DRBD {} has quorum without {}, and may not promote",
                name,
                missing
            );
            Err(Note::new(
                what,
                Some(Advice::failover_if_dead(missing, facts.domu)),
            ))
        }
        Some(proof) => Ok(proof),
    }
}

/// The objection to a peer that is not connected or not Secondary, and so may be running the domU.
pub(super) fn objection_to_peer(
    facts: &StartFacts<'_>,
    configured: &ResourceConfig,
    peer: &Peer,
) -> Note {
    let link = DrbdLink::of(peer, Some(configured));
    let (domu, name, host) = (facts.domu, &configured.resource, link.display_name());
    match &peer.connection {
        Connection::StandAlone => {
            // If drbd.conf allows two Primaries, one end may have that switched off at run time, as
            // a claim does. Ends that differ in this refuse to connect. `drbdadm adjust` sets the
            // option of drbd.conf and connects. If it is a split brain, DRBD reports that then.
            let may_adjust = connect::may_adjust(configured, facts.replica(name)).is_ok();
            let command = if configured.options.two_primaries && may_adjust {
                format!("drbdadm adjust {name}")
            } else {
                OwnCommand::Recover(domu).to_string()
            };
            let what = msg!("DRBD {} is StandAlone, perhaps a split brain", name);
            Note::new(what, Some(Advice::Fix(command)))
        }
        Connection::Connected => {
            Note::new(msg!("DRBD {} is {} on {}", name, peer.role, host), None)
        }
        _ if absent::is_declared_dead(facts, name, &link) => {
            let what = msg!(
                "{} was called dead, but the other hosts of DRBD {} have not confirmed that it stayed away",
                host,
                name
            );
            // `block-drbd` cannot ask the other hosts for that confirmation, but `start` does.
            let advice = if facts.cause == StartCause::Hotplug {
                OwnCommand::Start(domu).as_fix()
            } else {
                Advice::failover_if_dead(host, domu)
            };
            Note::new(what, Some(advice))
        }
        state => {
            if let Some(there) = absent::answer_of(facts, &link) {
                return objection_to_answer(there, name);
            }
            let what = absent::why_declaration_has_lapsed(facts, name, &link)
                .unwrap_or_else(|| msg!("{} unreachable (DRBD {} {})", host, name, state));
            Note::new(what, Some(Advice::failover_if_dead(host, domu)))
        }
    }
}

/// The objection when a disconnected peer answers over ssh. `failover` would refuse to declare it
/// dead.
fn objection_to_answer(there: &DomuSnapshot, name: &ResourceName) -> Note {
    let host = &there.host;
    let what = msg!("{} is up, but DRBD {} is not connected to it", host, name);
    let advice = match there.any_replica(name) {
        Some(resource) if resource.replica.is_standalone() => Advice::recover(&there.domu),
        Some(resource) if resource.replica.is_up() => {
            Advice::Do(msg!("Restore the network link between the hosts."))
        }
        _ => Advice::Do(msg!(
            "Get DRBD running on {}, or switch that host off and use failover.",
            host
        )),
    };
    Note::new(what, Some(advice))
}

/// Why the data on this host may be old or incomplete.
pub(super) fn objection_to_data(
    replica: &Replica,
    configured: &ResourceConfig,
    facts: &StartFacts<'_>,
) -> Option<Note> {
    let (name, domu) = (&replica.resource, facts.domu);
    // A peer's disk that DRBD could not compare with this one may have newer data. That is ruled
    // out in a cold move, whose guest has just run on the data here, and if the peer's disk is
    // known to be older.
    if !facts.cause.is_cold_move()
        && let Some((peer, volume)) = replica.uncompared_peer_volume()
        && !outlived::is_peer_disk_older(facts, replica, configured)
    {
        let what = msg!(
            "disk {} on {} is {}, its data may be newer",
            name,
            DrbdLink::of(peer, Some(configured)).display_name(),
            volume.disk
        );
        let command = OwnCommand::failover(domu).to_string();
        let advice = Advice::If(msg!("its data is not newer"), command);
        return Some(Note::new(what, Some(advice)));
    }
    let volume = replica.volumes.iter().find(|v| v.disk != Disk::UpToDate)?;
    let disk = &volume.disk;
    if configured.has_diskless_volume() {
        return Some(Note::new(
            msg!("DRBD {} has no disk here (disk none)", name),
            None,
        ));
    }
    if matches!(disk, Disk::Diskless | Disk::Failed) {
        let what = msg!("local disk {} is {}", name, disk);
        let advice = if replica.is_connected() {
            Advice::replace_disk(name)
        } else {
            Advice::Do(msg!(
                "It may have the last writes. Rescue its data before you replace it."
            ))
        };
        return Some(Note::new(what, Some(advice)));
    }
    let is_resync =
        |v: &PeerVolume| !matches!(v.replication, Replication::Established | Replication::Off);
    let mut peer_volumes = replica.peers.iter().flat_map(|p| &p.volumes);
    let what = if peer_volumes.any(|v| v.number == volume.number && is_resync(v)) {
        msg!("local disk {} is {}, resync running", name, disk)
    } else {
        msg!("local disk {} is {}", name, disk)
    };
    Some(Note::new(what, None))
}
