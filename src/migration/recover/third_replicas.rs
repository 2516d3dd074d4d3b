//! Connects the replicas that took no part in an interrupted migration (DRBD 9).
//!
//! A third replica goes StandAlone if it connects while both hosts of the migration are Primary. So
//! it does if it has kept `allow-two-primaries` from them, which happens if drbd.conf does not tell
//! which connection leads to the partner. `recover` restores its options, and connects it again.

use crate::core::action::{Action, Step};
use crate::core::drbd::links::DrbdLink;
use crate::core::migration::Migration;
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::DomuView;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long DRBD gets for its handshake.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// Connects the third replicas. Call this when both hosts of the migration have their options back.
/// Returns whether a third host has accepted the command to connect. One that refuses or does not
/// answer is no error here: it shows in the outcome of the recovery.
pub(super) fn connect(session: &mut Session<'_>, migration: &Migration) -> CommandResult<bool> {
    let here = session.inspect_here()?;
    let Some(Ok(there)) = session.inspect_peer() else {
        return Ok(false);
    };
    let context = session.context;
    let ends = [&here, &there];
    let mut has_connected = false;
    for (host, resource) in disconnected_thirds(&here, &there, migration) {
        // This host checks whether the third one may connect. That one does not see both ends.
        let third_host = RemoteHost::new(context.system, &session.us, &host);
        let Ok(third) = third_host.inspect(&session.domu, std::slice::from_ref(resource)) else {
            continue;
        };
        if may_be_backup(&third, resource, ends) || !may_join(&third, resource, ends) {
            continue;
        }

        let connect = Action::Connect(resource.clone());
        let actions = [Action::RestoreOptions(resource.clone()), connect.clone()];
        if third_host.act(&session.domu, &actions).is_err() {
            continue;
        }
        context.step(msg!("  {}: {}", host, connect.message()));
        has_connected = true;

        // The two hosts of the migration may be StandAlone towards the third, so they connect too.
        // Each step is run alone, so that a failure does not skip the other. It shows in the
        // outcome.
        let partner = &migration.to;
        for step in [Step::there(connect.clone()), Step::here(connect)] {
            let _ = session.execute(partner, &[step]);
        }
    }
    if has_connected {
        context.system.sleep_uninterrupted(HANDSHAKE_TIME);
    }
    Ok(has_connected)
}

/// Each third host to which `here` or `there` is not connected, with the resource of the migration
/// that lacks the connection.
fn disconnected_thirds<'a>(
    here: &'a DomuView,
    there: &'a DomuView,
    migration: &Migration,
) -> BTreeSet<(HostName, &'a ResourceName)> {
    let mut thirds = BTreeSet::new();
    for view in here.replicas.iter().chain(&there.replicas) {
        let resource = view.name();
        if !migration.affected_resources.contains(resource) {
            continue;
        }
        for link in view.links() {
            // Only DRBD 9 has third replicas, and its kernel module names each connection.
            let is_disconnected = link.has_connection_name() && !link.is_connected();
            let leads_to_third = !link.leads_to(&here.host) && !link.leads_to(&there.host);
            if is_disconnected
                && leads_to_third
                && let Some(host) = link.host()
            {
                thirds.insert((host.clone(), resource));
            }
        }
    }
    thirds
}

/// Whether the operator may have disconnected a third replica on purpose, to keep its older data as
/// a backup. It is then StandAlone towards both `ends` of the migration. Such a replica is left
/// alone here. To connect it, the operator runs `recover` once more, for example on its host.
fn may_be_backup(third: &DomuView, name: &ResourceName, ends: [&DomuView; 2]) -> bool {
    let Some(resource) = third.replica(name) else {
        return false;
    };
    // It still has the migration's `allow-two-primaries`, which explains the lost connection.
    if resource.is_temporarily_dual_primary() {
        return false;
    }
    // A tiebreaker has no data to keep.
    if resource.configured.has_no_disk_at_all() {
        return false;
    }
    ends.iter().all(|end| {
        let links = resource.links_towards(&end.host);
        links.iter().all(DrbdLink::is_standalone)
    })
}

/// Whether `may_connect` lets the third replica connect to both hosts of the migration. `ends`
/// are their views, with that of this host first.
fn may_join(third: &DomuView, name: &ResourceName, ends: [&DomuView; 2]) -> bool {
    ends.iter().all(|end| {
        let towards_third = LinkEnd::of(end, name, &third.host);
        let from_third = LinkEnd::of(third, name, &end.host);
        may_connect(&towards_third, &from_third, ConnectIntent::KeepBothSides).is_ok()
    })
}
