//! Promotes one resource of a claim: its fencing, the promotion, and the check afterwards.

use crate::core::dead_host::DeadPeer;
use crate::core::drbd::{DrbdVersion, Replica};
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::core::start::claim::{Proof, has_runtime_options, holds, lost_no_peer, option_changes};
use crate::drbd::{self, Why};
use crate::host::observe::inspect::DrbdState;
use crate::msg;
use crate::start::dead_hosts;
use crate::system::System;

pub(crate) fn promote(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<(), Message> {
    match (drbd::promote(system, name), drbd.generation) {
        // Only the missing peer may be overruled: a connected one may see a Primary that this host
        // does not see.
        (Err(refusal), Some(generation)) if proof.allows_force() && refusal.why == Why::NotSafe => {
            Ok(drbd::promote_by_force(system, generation, name)?)
        }
        (promoted, _) => Ok(promoted?),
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
    let file = before.file(name);
    let file = file.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    if let Some(before) = before.shown(name).filter(|_| proof.names_peers()) {
        lost_no_peer(before, replica)?;
    }
    holds(replica, file, proof)?;
    if proof == Proof::CalledDead {
        dead_hosts::check_again(system, before, name, dead_peers)?;
    }
    Ok(())
}

/// Sets the options of [`option_changes`] on this host only. DRBD negotiates `allow-two-primaries` with
/// a connected peer, and the promotion needs `fencing` on this host alone.
pub(crate) fn set_fencing(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<(), Message> {
    let generation = drbd.generation;
    let generation = generation.ok_or_else(|| msg!("cannot read the version of DRBD"))?;
    // A failover forces the promotion, unless that would overwrite the bitmap UUID of DRBD 8.4.
    let proof = match proof {
        Proof::DeadPeers if generation == DrbdVersion::V84 && drbd.is_ahead(system, name) => {
            Proof::CalledDead
        }
        proof => proof,
    };
    if proof == Proof::DeadPeers || !has_runtime_options(generation) {
        return Ok(());
    }
    let seen = drbd.replica(system, name);
    let seen = seen.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    let changes = option_changes(&seen, proof);
    let changes = changes.ok_or_else(|| msg!("cannot read the options of DRBD {}", name))?;
    if changes.is_empty() {
        return Ok(());
    }
    drbd::change_options(system, generation, &seen.configured, &changes)?;
    let after = drbd.replica(system, name);
    match after
        .and_then(|seen| option_changes(&seen, proof))
        .as_deref()
    {
        Some([]) => Ok(()),
        _ => Err(msg!("setting the fencing of DRBD {} had no effect", name)),
    }
}
