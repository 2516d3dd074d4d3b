//! Ends a migration without its other host, which counts as dead or has been retired.
//!
//! Otherwise the domU could neither migrate nor start at boot until that host is back. If it does
//! come back, it has the options of drbd.conf after its boot, and recovers its own side.

use super::{Extent, hosts};
use crate::core::exit::{CommandResult, failed};
use crate::core::fleet::DomuOnHost;
use crate::core::migration::cleanup;
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::Moment;
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::host::peers::signs_of_life;
use crate::migration::session::Session;
use crate::msg;

/// Why the peer is not waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    Dead,
    Retired,
}

/// Ends the migration if its other host is lost, and returns how. `None`: nothing was done.
pub(super) fn end_migration(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    extent: Extent,
) -> CommandResult<Option<Loss>> {
    let (context, system) = (session.context, session.context.system);
    let on = DomuOnHost::of(here);
    let Some(entry) = on.entry_to_end_alone() else {
        return Ok(None);
    };
    let peer = &entry.host;
    let loss = if extent == Extent::Everything && on.is_retired(peer) {
        Loss::Retired
    } else if entry.is_unfinished() && counts_as_dead(context, here, peer) {
        Loss::Dead
    } else {
        return Ok(None);
    };
    session.connect_peer(peer);
    // A host that answers is not lost, whatever was declared.
    if matches!(session.inspect_peer(), Some(Ok(_))) {
        return Ok(None);
    }
    let steps = cleanup::without_peer(here, entry, Moment::from(system.now()));
    session.execute(peer, &steps).map_err(failed)?;
    context.out(match loss {
        Loss::Dead => msg!(
            "{} no longer waits for {}, which counts as dead.",
            here.domu,
            peer
        ),
        Loss::Retired => msg!(
            "{} no longer waits for {}, which does not have its disks any more.",
            here.domu,
            peer
        ),
    });
    Ok(Some(loss))
}

/// Whether the peer was declared dead, here or on a third host. This also ends the declarations
/// here about hosts that DRBD has met since.
fn counts_as_dead(context: Context<'_>, here: &DomuSnapshot, peer: &HostName) -> bool {
    let (system, on) = (context.system, DomuOnHost::of(here));
    if on
        .links()
        .any(|link| link.leads_to(peer) && link.is_connected())
    {
        return false;
    }
    let mut declarations =
        signs_of_life::end_declarations_by_drbd(system, &inspect::drbd_state(system, &here.host));
    if !on.is_called_dead(peer, &declarations) {
        for third in hosts::inspect_third_hosts(context, here, peer) {
            declarations.extend(third.dead_hosts);
        }
    }
    on.is_called_dead(peer, &declarations)
}
