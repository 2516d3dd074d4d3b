//! Ends a migration without its other host, which counts as dead or has been retired.
//!
//! While a migration is unfinished, its domU can neither migrate nor start at boot. That must not
//! last until a lost host is back. Only this host's side is cleaned up. If the other one does come
//! back, its boot has reset DRBD's options to those of drbd.conf, and it recovers its own side.

use super::RecoveryScope;
use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::cleanup;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::Moment;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::host::peers::signs_of_life;
use crate::migration::replicas;
use crate::migration::session::Session;
use crate::msg;

/// Why the peer is not waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerLoss {
    /// It was declared dead, here or on a third host.
    Dead,
    /// Neither the table nor drbd.conf names it any more.
    Retired,
}

/// Ends the migration if its other host is lost, and returns in which way that host is lost.
/// `None`: nothing was done.
pub(super) fn end_migration(
    session: &mut Session<'_>,
    here: &DomuView,
    scope: RecoveryScope,
) -> CommandResult<Option<PeerLoss>> {
    let (context, system) = (session.context, session.context.system);
    let domu_here = DomuOnHost::of(here);
    // This host can decide alone only if the domU clearly belongs here, and the migration has left
    // no domain such as `web--incoming`.
    let Some(entry) = domu_here.entry_recoverable_without_peer() else {
        return Ok(None);
    };
    let peer = &entry.host;
    // A retired host will never clean up its side, so any entry with it is ended. But that is left
    // to a full recovery, and not done for a command that only needs a migration ended.
    let loss = if scope == RecoveryScope::Everything && domu_here.is_retired(peer) {
        PeerLoss::Retired
    } else if entry.is_unfinished() && counts_as_dead(context, here, peer) {
        PeerLoss::Dead
    } else {
        // A finished entry only recalls that the peer has yet to do its part. A dead host may come
        // back for that.
        return Ok(None);
    };
    session.connect_peer(peer);
    // A host that answers is not lost, whatever was declared, and may have its own side to end.
    if let Some(Ok(there)) = session.inspect_peer()
        && (loss == PeerLoss::Dead || !has_nothing_left(&there))
    {
        return Ok(None);
    }
    let steps = cleanup::steps_without_peer(here, entry, Moment::from(system.now()));
    session.execute(peer, &steps).map_err(failed)?;
    context.out(match loss {
        PeerLoss::Dead => msg!(
            "{} no longer waits for {}, which counts as dead.",
            here.domu,
            peer
        ),
        PeerLoss::Retired => msg!(
            "{} no longer waits for {}, which does not have its disks any more.",
            here.domu,
            peer
        ),
    });
    Ok(Some(loss))
}

fn has_nothing_left(there: &DomuView) -> bool {
    there.state_entry.is_none()
        && there.domains.is_empty()
        && there.replicas.is_empty()
        && there.read_errors.is_empty()
        && there.active_lock_holder().is_none()
}

/// Whether the peer is disconnected and was declared dead, here or on a third host.
fn counts_as_dead(context: Context<'_>, here: &DomuView, peer: &HostName) -> bool {
    let (system, domu_here) = (context.system, DomuOnHost::of(here));
    let mut links = domu_here.links();
    if links.any(|link| link.leads_to(peer) && link.is_connected()) {
        return false;
    }
    // A declaration here no longer holds if DRBD has had contact with its host since. This removes
    // those from the file, and returns the rest.
    let mut declarations =
        signs_of_life::declarations_in_force(system, &inspect::drbd_state(system, &here.host));
    if !domu_here.is_declared_dead(peer, &declarations) {
        let mut thirds = here.hosts_with_all_disks();
        thirds.retain(|host| host != peer);
        for third in replicas::inspect_on_hosts(system, here, &thirds) {
            declarations.extend(third.dead_hosts);
        }
    }
    domu_here.is_declared_dead(peer, &declarations)
}
