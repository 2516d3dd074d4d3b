//! Carries out three steps of a claim for one resource: [`set_fencing`], [`promote`] and
//! [`check_promoted`], in that order. [`crate::core::start::claim`] has the rules.
//!
//! `proof` is the gate's reason to believe that no other host uses the resource, for example that
//! all peers are Secondary, or that the missing ones are dead. It decides which fencing is set, and
//! whether the promotion may be forced. A *data generation* is DRBD's current UUID. An *other
//! survivor* is a connected peer whose disk is as new as the one here, while a third disk is
//! absent.

use crate::core::dead_host::DeadPeer;
use crate::core::drbd::{DrbdVersion, Replica, Role};
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::core::start::claim::{
    Proof, check_after_promotion, check_no_peer_lost, has_runtime_options, option_changes,
};
use crate::drbd::{self, DrbdFailureKind, get_gi};
use crate::host::observe::inspect::DrbdState;
use crate::msg;
use crate::start::dead_hosts;
use crate::start::other_survivors::{self, OtherSurvivors};
use crate::system::System;

/// What it took to make a resource Primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PromotionMethod {
    Normal,
    Forced,
}

/// Promotes the resource. That can leave an other survivor behind, so that it gets no more writes.
/// [`OtherSurvivors`] tries to prevent it before the promotion, and resyncs such a peer afterwards.
pub(crate) fn promote(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<(), Message> {
    let survivors = match drbd.configured_resource(name) {
        Some(file) if other_survivors::has_other_survivors(drbd, name) => {
            Some(OtherSurvivors::prepare(system, drbd, file))
        }
        _ => None,
    };
    let promoted = make_primary(system, drbd, name, proof)?;
    if let Some(survivors) = survivors {
        survivors.finish(promoted);
    }
    Ok(())
}

/// Makes a Primary of DRBD 9 begin a new data generation without its absent peers, by reading a
/// block. DRBD would wait for the guest's first request, but the callers need the new UUIDs now, to
/// tell later whether an absent peer has been connected since. Returns whether the block was read.
pub(crate) fn begin_generation_if_primary(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
) -> bool {
    let (Some(replica), Some(file)) = (drbd.kernel_replica(name), drbd.configured_resource(name))
    else {
        return false;
    };
    // Without a quorum the read would wait or fail.
    if drbd.major_version != Some(DrbdVersion::V9)
        || replica.role != Role::Primary
        || file.lacks_quorum(replica)
    {
        return false;
    }
    let read = get_gi::begin_generation(system, file);
    read.inspect_err(|why| system.log(&why.to_string())).is_ok()
}

/// Promotes the resource. If DRBD refuses because the data may be old, and the proof allows it,
/// promotes by force.
fn make_primary(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<PromotionMethod, Message> {
    match (drbd::promote(system, name), drbd.major_version) {
        // Force may overrule only a missing peer. A refusal by a connected peer stands, because
        // that peer may see a Primary that this host does not see.
        (Err(refusal), Some(version))
            if proof.allows_force() && refusal.kind == DrbdFailureKind::DataMayBeOld =>
        {
            drbd::promote_by_force(system, version, name)?;
            Ok(PromotionMethod::Forced)
        }
        (Err(refusal), _) => Err(refusal.into()),
        (Ok(()), _) => Ok(PromotionMethod::Normal),
    }
}

/// Checks whether the proof still holds after the promotion. `before` is the state at the decision.
pub(crate) fn check_promoted(
    system: &dyn System,
    before: &DrbdState,
    replica: &Replica,
    proof: Proof,
    dead_peers: &[DeadPeer],
) -> Result<(), Message> {
    let name = &replica.resource;
    let file = before.configured_resource(name);
    let file = file.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    // Such a proof says nothing about a peer that was connected at the decision. If that peer is
    // missing now, it may only be cut off, and be starting the domU as well.
    if proof.covers_only_known_peers()
        && let Some(replica_before) = before.kernel_replica(name)
    {
        check_no_peer_lost(replica_before, replica)?;
    }
    check_after_promotion(replica, file, proof)?;
    // This proof rests on the metadata at the decision. Since then, a dead host may have come back,
    // taken the domU, and been cut off again.
    if proof == Proof::DeclaredDeadEarlier {
        dead_hosts::check_still_absent(system, before, name, dead_peers)?;
    }
    Ok(())
}

/// Sets the options of [`option_changes`]: fencing is turned on, unless the proof is a quorum. It
/// is lifted towards the missing peers if the proof lets the promotion go ahead without them.
///
/// This host alone is changed. DRBD negotiates `allow-two-primaries` with a connected peer, and the
/// promotion needs `fencing` only here.
pub(crate) fn set_fencing(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<(), Message> {
    let version = drbd.major_version;
    let version = version.ok_or_else(|| msg!("cannot read the version of DRBD"))?;
    let proof = match proof {
        // A failover normally changes no option. If DRBD then refuses, `make_primary` uses force.
        Proof::DeadPeers if !force_does_harm(system, drbd, name) => return Ok(()),
        // Otherwise it borrows the options of this proof, which lift the fencing towards the dead
        // peers. The fencing then causes no refusal that `make_primary` would answer with force.
        Proof::DeadPeers => Proof::DeclaredDeadEarlier,
        proof => proof,
    };
    if !has_runtime_options(version) {
        return Ok(());
    }
    let resource = drbd.replica_with_options(system, name);
    let resource = resource.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    let changes = option_changes(&resource, proof);
    let changes = changes.ok_or_else(|| msg!("cannot read the options of DRBD {}", name))?;
    if changes.is_empty() {
        return Ok(());
    }
    drbd::change_options(system, version, &resource.configured, &changes)?;
    // Read the options again: if they have been set, nothing is left to change.
    let after = drbd.replica_with_options(system, name);
    match after
        .and_then(|resource| option_changes(&resource, proof))
        .as_deref()
    {
        Some([]) => Ok(()),
        _ => Err(msg!("setting the fencing of DRBD {} had no effect", name)),
    }
}

/// Whether a failover has to lift the fencing instead of forcing the promotion.
fn force_does_harm(system: &dyn System, drbd: &DrbdState, name: &ResourceName) -> bool {
    match drbd.major_version {
        // Force would overwrite the bitmap UUID, and the peer could not resync when it is back.
        Some(DrbdVersion::V84) => drbd.is_ahead_of_absent_peers(system, name),
        // Force would begin a data generation that the other survivor does not get, so that its
        // disk would fall behind.
        Some(DrbdVersion::V9) => other_survivors::has_other_survivors(drbd, name),
        Some(DrbdVersion::V83) | None => false,
    }
}
