//! The two ways in which `block-drbd add` promotes a resource and attaches a disk of it: as the
//! second Primary for a guest that arrives, or by a claim for one that starts. A failure undoes the
//! promotion.

use crate::core::report::message::Message;
use crate::core::start::claim::Proof;
use crate::core::start::hotplug::{has_primary_peer, no_primary_peer_message};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::host::act::actions;
use crate::host::context::Context;
use crate::hotplug::reservation::{self, Reservation, ReservedFor};
use crate::hotplug::resource::LockedResource;
use crate::msg;
use crate::start::promotion::{check_promoted, promote, set_fencing};
use crate::xen::store::{self, Backend};
use std::time::Duration;

/// How long to retry the promotion. `allow-two-primaries` may just have been set, and DRBD passes
/// that on asynchronously.
const PROMOTION_RETRY_TIME: Duration = Duration::from_secs(2);

/// Promotes the resource while a peer is Primary too, as for a guest that arrives, and attaches the
/// disk.
pub(super) fn as_second_primary(
    resource: &mut LockedResource<'_>,
    backend: &Backend,
    minor: u32,
) -> Result<(), Message> {
    let was_primary = resource.is_primary();
    let attached = resource.promote(PROMOTION_RETRY_TIME).and_then(|()| {
        // The promotion makes DRBD notice a link that has just been cut, so the peer is checked
        // again.
        if !has_primary_peer(&resource.replica) {
            return Err(no_primary_peer_message(&resource.replica));
        }
        store::connect(resource.system, &backend.path, minor)
    });
    if let Err(why) = &attached
        && !was_primary
        && let Err(rollback) = resource.demote()
    {
        return Err(msg!("{}; rollback incomplete: {}", why, rollback));
    }
    attached
}

/// Promotes the resource for a guest that starts, and attaches the disk. These are the steps of
/// [`crate::core::start::claim`]: set fencing, promote, check the peers again, attach, and restore
/// the options. `proof` is what has shown that no other host runs the domU.
///
/// A reservation is saved first: a note in `/run` that the resource is Primary for this disk. If
/// this process is killed, the reservation lapses, and a background process then demotes the
/// resource and restores its options.
pub(super) fn claim(
    context: Context<'_>,
    resource: &mut LockedResource<'_>,
    backend: &Backend,
    minor: u32,
    proof: Proof,
    dead_peers: &[DiskDeclaration],
) -> Result<(), Message> {
    let system = context.system;
    let reserved = Reservation::new(system, ReservedFor::Claim, minor, backend.mode);
    reservation::make(context, resource, reserved)?;
    let attached = promote_under_fencing(resource, proof, dead_peers)
        .and_then(|()| store::connect(system, &backend.path, minor));
    // Wherever this returns early, the reservation stays, so that the background process cleans up.
    if context.should_stop() {
        return attached;
    }
    if attached.is_err() {
        let rollback = resource.demote();
        if rollback.is_err() {
            return attached;
        }
    }
    match actions::restore_configured_options(system, resource.name()) {
        Ok(()) => reservation::end(resource, minor),
        Err(why) => system.log(&why.english()),
    }
    attached
}

fn promote_under_fencing(
    resource: &mut LockedResource<'_>,
    proof: Proof,
    dead_peers: &[DiskDeclaration],
) -> Result<(), Message> {
    let system = resource.system;
    set_fencing(system, &resource.drbd, resource.name(), proof)?;
    // Unlike `LockedResource::promote`, this promotion is not retried. If another host has won the
    // race, it may allow two Primaries again, and a second attempt would then succeed.
    promote(
        system,
        &resource.drbd,
        resource.name(),
        proof.allows_force(),
    )?;
    resource.refresh()?;
    check_promoted(system, &resource.drbd, &resource.replica, proof, dead_peers)
}
