//! Decides whether one DRBD resource allows a domU to start here. The gate asks
//! [`check_resource`] about each resource that it would have to claim.
//!
//! Two things must hold: no other host uses the resource ([`peers`]), and the data here is current
//! ([`data`]). A [`Proof`] names the evidence for the first, such as "all peers are connected and
//! Secondary". If either is in doubt, the result is an *objection*: a [`Note`] that says why, often
//! with advice.

mod data;
mod next_step;
mod peers;

pub(super) use data::check_usable;
pub(super) use peers::advice_to_fail_over;

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::start::claim::Proof;
use crate::core::start::{StartFacts, absent};
use crate::msg;
use peers::missing_peers;

/// What proves that no other host uses this resource, or the objection to a start on it.
pub(super) fn check_resource(facts: &StartFacts<'_>, name: &ResourceName) -> Result<Proof, Note> {
    let Some(replica) = facts.replica(name) else {
        return Err(objection_to_resource_down(facts, name));
    };
    check_own_role(facts, replica)?;
    // Without a peer, DRBD cannot show that no other host runs the domU. A failover has the
    // operator's or the cluster's word for that.
    if replica.peers.is_empty() && !facts.cause.is_failover() {
        return Err(Note::new(msg!("DRBD {} has no peer", name), None));
    }
    let Some(configured) = facts.resource_config(name) else {
        return Err(Note::new(msg!("DRBD {} is not in drbd.conf", name), None));
    };
    let resource = ResourceFacts {
        facts,
        replica,
        configured,
    };
    // A failover may accept old data, so it skips the checks below. How old the data may be is
    // decided in `core/failover/disks.rs`.
    if facts.cause.is_failover() {
        return resource.proof_for_failover();
    }
    resource.check_all_in_kernel()?;
    // A start may go without absent peers in a few cases, such as when they count as dead. In all
    // others, DRBD's view of the peers decides.
    let proof = match absent::proof_despite_absent_peers(resource) {
        // No replica is outdated for a start that DRBD's own view allows.
        Some(over_ssh @ Proof::OutdatedOverSsh) => resource.proof_by_peers().unwrap_or(over_ssh),
        Some(proof) => proof,
        None => resource
            .proof_by_peers()
            .map_err(|why| absent::objection_by_answers(facts, name).unwrap_or(why))?,
    };
    let is_current = resource.check_current(proof);
    is_current.map_err(|objection| resource.add_next_step(objection))?;
    Ok(proof)
}

pub(super) fn objection_to_resource_down(facts: &StartFacts<'_>, name: &ResourceName) -> Note {
    // `drbdadm up` also connects. If that is not safe, other advice takes its place. The kernel has
    // no replica to judge by, so only drbd.conf decides.
    let configured = facts.resource_config(name);
    let up = Advice::Fix(connect::command_to_bring_up(name, configured));
    let advice = connect::guard_adjust_advice(up, configured, None);
    Note::new(msg!("DRBD {} is down", name), Some(advice))
}

/// Refuses unless the resource is Secondary here, or Primary for a known and harmless reason, such
/// as an interrupted claim for this domU.
fn check_own_role(facts: &StartFacts<'_>, replica: &Replica) -> Result<(), Note> {
    let name = &replica.resource;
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

/// The advice to demote a resource. It is safe: DRBD refuses while the disk is in use.
pub(super) fn advice_to_demote(name: &ResourceName) -> Advice {
    Advice::Fix(format!("drbdadm secondary {name}"))
}

/// One resource of the domU that is up here and in drbd.conf, with the facts about the start.
#[derive(Clone, Copy)]
pub(super) struct ResourceFacts<'a> {
    pub facts: &'a StartFacts<'a>,
    /// What the kernel shows of the resource.
    pub replica: &'a Replica,
    /// What drbd.conf says about it.
    pub configured: &'a ResourceConfig,
}

impl<'a> ResourceFacts<'a> {
    pub(super) fn name(self) -> &'a ResourceName {
        &self.replica.resource
    }

    pub(super) fn links(self) -> Vec<DrbdLink<'a>> {
        links(self.replica, Some(self.configured))
    }

    pub(super) fn lacks_quorum(self) -> bool {
        self.configured.lacks_quorum(self.replica)
    }

    fn link_to(self, peer: &Peer) -> DrbdLink<'_> {
        DrbdLink::of(peer, Some(self.configured))
    }

    /// The proofs rest on what the kernel shows, so it must show all peers and volumes.
    pub(super) fn check_all_in_kernel(self) -> Result<(), Note> {
        match self.configured.describe_missing_in_kernel(self.replica) {
            Some((what, advice)) => Err(Note::new(what, advice)),
            None => Ok(()),
        }
    }

    /// The proof for a failover. Peers may be missing, because the operator or the cluster vouches that
    /// they are dead. The disk here must still be usable.
    fn proof_for_failover(self) -> Result<Proof, Note> {
        check_usable(self.replica)?;
        // DRBD's status must be understood, and have all volumes. Unlike any other start, a failover
        // accepts that the kernel lacks a peer of drbd.conf.
        let lacks_volume = !self
            .configured
            .volumes_missing_in_kernel(self.replica)
            .is_empty();
        if self.replica.unrecognized_line.is_some() || lacks_volume {
            self.check_all_in_kernel()?;
        }
        self.check_no_better_peer()?;
        let links = self.links();
        let is_connected = !links.is_empty() && links.iter().all(DrbdLink::is_connected);
        // The declaration only stands in for what DRBD cannot see. If it sees all peers, or one that is
        // Primary, its view decides as for any start.
        if is_connected || self.replica.peer_is_primary() {
            self.proof_by_peers()
        } else {
            Ok(Proof::DeadPeers)
        }
    }
}

/// The proof in words, to explain why a start was allowed.
pub(super) fn describe_proof(replica: &Replica, proof: Proof) -> Message {
    let (name, missing) = (&replica.resource, missing_peers(replica));
    match proof {
        Proof::AllPeersSecondary => msg!("DRBD {} is Secondary on all hosts and UpToDate", name),
        Proof::Quorum => msg!("DRBD {} has quorum without {}", name, missing),
        Proof::DeadPeers | Proof::DeclaredDeadEarlier | Proof::DisconnectedForMove => {
            msg!("DRBD {} has gone on without {}", name, missing)
        }
        Proof::OutdatedPeers | Proof::OutdatedOverSsh | Proof::PeersWithoutData => {
            msg!("DRBD {} has nothing newer on {}", name, missing)
        }
    }
}
