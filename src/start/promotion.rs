//! Carries out three steps of a claim for one resource: [`set_fencing`], [`promote`] and
//! [`check_promoted`], in that order. [`crate::core::start::claim`] has the rules. After some
//! promotions, [`begin_generation_if_primary`] follows.
//!
//! `proof` is the gate's reason to believe that no other host uses the resource. It decides which
//! fencing is set, and whether the promotion may be forced. Two proofs always allow force:
//!
//! * `DeadPeers`: this start is a failover, in which the absent peers are confirmed to be dead.
//! * `DeclaredDeadEarlier`: an earlier failover has declared them dead, and DRBD's metadata shows
//!   that they have not been connected since.
//!
//! Say that a resource has disks on A, B and C, A is absent, and B starts the domU. If C is
//! connected and its disk is as new as B's, C is called the *other survivor*.

use crate::core::drbd::{DrbdVersion, Peer, Replica, Role};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::start::claim::check_no_peer_turned_away;
use crate::core::start::claim::{
    Proof, check_after_promotion, check_no_peer_lost, has_runtime_options, option_changes,
};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::drbd::{self, DrbdFailureKind, get_gi};
use crate::host::observe::inspect::DrbdState;
use crate::host::snapshots;
use crate::host::store::{heard_peers, last_probes};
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

/// Sets the options under which the resource is promoted, by [`option_changes`]. As a rule that
/// turns fencing on, so that DRBD refuses the promotion if a peer is lost meanwhile. With a quorum
/// no fencing is added. If the proof lets the promotion go ahead without the absent peers, the
/// fencing is lifted towards those peers, and only towards them.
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
        // Fencing may refuse the promotion without the dead peers, and force must be avoided. So
        // this failover gets the options of a later start, which lift the fencing towards them.
        Proof::DeadPeers if force_does_harm(system, drbd, name) => Proof::DeclaredDeadEarlier,
        // Any other failover changes no option. If DRBD then refuses, `make_primary` uses force.
        Proof::DeadPeers => return Ok(()),
        other => other,
    };
    // DRBD 8.3 cannot change its fencing at run time, so its drbd.conf must have it.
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
    let changes_left = after.and_then(|resource| option_changes(&resource, proof));
    match changes_left.as_deref() {
        Some([]) => Ok(()),
        _ => Err(msg!("setting the fencing of DRBD {} had no effect", name)),
    }
}

/// Whether a forced promotion would keep another disk from getting the writes of this one.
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

/// Promotes the resource. DRBD 9 can leave a connected replica behind at a promotion, so that it
/// gets no more writes. [`OtherSurvivors`] tries to prevent that, and resyncs the peer afterwards
/// if it has happened.
pub(crate) fn promote(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    may_force: bool,
) -> Result<(), Message> {
    let replica = drbd.kernel_replica(name);
    let is_beside_lost_disk = may_force && replica.is_some_and(Replica::is_connected);
    let may_leave_peer_behind = is_beside_lost_disk
        || replica.is_some_and(|it| it.connected_peers().any(Peer::is_passed_over))
        || other_survivors::has_other_survivors(drbd, name);
    let configured = drbd
        .configured_resource(name)
        .filter(|_| may_leave_peer_behind);
    let survivors = configured.map(|it| OtherSurvivors::prepare(system, drbd, it));
    let method = make_primary(system, drbd, name, may_force)?;
    if let Some(survivors) = survivors {
        system.log_error(survivors.finish(method));
    }
    Ok(())
}

/// Promotes the resource. If DRBD refuses because the data may be old, and the proof allows it,
/// promotes by force. Any sign of life of an absent peer forbids that.
fn make_primary(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    may_force: bool,
) -> Result<PromotionMethod, Message> {
    // What the handler has heard at an earlier promotion is older than the proof.
    if may_force {
        let _ = heard_peers::take(system, name);
    }
    match (drbd::promote(system, name), drbd.major_version) {
        // `DataMayBeOld` is the kind of refusal that an absent peer causes: no UpToDate disk, no
        // quorum, or fencing. Any other stands. It may come from a connected peer, which may see a
        // Primary that this host does not see.
        (Err(refusal), Some(version))
            if may_force && refusal.kind == DrbdFailureKind::DataMayBeOld =>
        {
            check_no_sign_of_life(system, drbd, name)?;
            drbd::promote_by_force(system, version, name)?;
            // DRBD has run the handler again, and has ignored its answer.
            check_no_sign_of_life(system, drbd, name).map_err(|why| {
                msg!(
                    "{} DRBD {} was promoted already, and may have a split brain.",
                    why,
                    name
                )
            })?;
            Ok(PromotionMethod::Forced)
        }
        (Err(refusal), _) => Err(refusal.into()),
        (Ok(()), _) => Ok(PromotionMethod::Normal),
    }
}

/// Fails if an absent peer has responded to DRBD's handler, or to a running `failover ALL`.
fn check_no_sign_of_life(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
) -> Result<(), Message> {
    let mut absent = drbd
        .absent_links(name)
        .into_iter()
        .flat_map(|link| link.hosts);
    let heard_by_failover = absent.find(|host| {
        last_probes::of_running_failover(system, host).is_some_and(|probe| probe.has_responded)
    });
    match heard_peers::take(system, name)?.or(heard_by_failover) {
        Some(host) => Err(msg!(
            "{} has responded, so it does not count as dead.",
            host
        )),
        None => Ok(()),
    }
}

/// Checks whether the proof still holds after the promotion. `before` is DRBD's state when the gate
/// decided, and `replica` is the resource as it is now.
pub(crate) fn check_promoted(
    system: &dyn System,
    before: &DrbdState,
    replica: &Replica,
    proof: Proof,
    dead_peers: &[DiskDeclaration],
) -> Result<(), Message> {
    let name = &replica.resource;
    let configured = before.configured_resource(name);
    let configured = configured.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    if let Some(replica_before) = before.kernel_replica(name) {
        check_no_peer_lost(replica_before, replica)?;
        // A failover looks for that itself, and takes it for a sign of life.
        if proof != Proof::DeadPeers {
            check_no_peer_turned_away(replica_before, replica)?;
        }
    }
    check_after_promotion(replica, configured, proof)?;
    snapshots::check_data_of_peers(system, replica, configured)?;
    // `DeclaredDeadEarlier` rests on the metadata at the decision. Since then, a dead host may have
    // come back, taken the domU, and been cut off again.
    if proof == Proof::DeclaredDeadEarlier {
        dead_hosts::check_still_absent(system, before, name, dead_peers)?;
    }
    Ok(())
}

/// Makes a Primary of DRBD 9 begin a new generation (current UUID) without its absent peers, by
/// reading a block. Returns whether the block was read.
///
/// DRBD would wait for the guest's first request. But the callers need the new UUIDs now, to tell
/// later whether an absent peer has been connected since.
pub(crate) fn begin_generation_if_primary(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
) -> bool {
    let (Some(replica), Some(configured)) =
        (drbd.kernel_replica(name), drbd.configured_resource(name))
    else {
        return false;
    };
    // A read that waits in the kernel cannot be ended.
    if drbd.major_version != Some(DrbdVersion::V9)
        || replica.role != Role::Primary
        || configured.lacks_quorum(replica)
        || replica.holds_back_io()
    {
        return false;
    }
    let read = get_gi::begin_generation(system, configured);
    read.inspect_err(|why| system.log(&why.to_string())).is_ok()
}
