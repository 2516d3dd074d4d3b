//! Connects the replicas that took no part in an interrupted migration (DRBD 9).
//!
//! A migration sets `allow-two-primaries` on its two hosts, and DRBD passes that on to the third
//! replicas. If one of the two hosts then reboots, it has the options of drbd.conf again. They
//! differ from those of a third replica, so DRBD refuses that connection on both sides. `recover`
//! therefore restores the options on the third host, and connects it again.

use crate::core::action::{Action, Step};
use crate::core::drbd::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::exit::CommandResult;
use crate::core::fleet::DrbdLink;
use crate::core::migration::Migration;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::DomuSnapshot;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long DRBD gets for its handshake.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// Connects the third replicas. Call this when both hosts of the migration have their options back.
/// Returns whether a third host has connected. One that refuses or does not answer is no error
/// here: it shows in the outcome of the recovery.
pub(super) fn connect(session: &mut Session<'_>, migration: &Migration) -> CommandResult<bool> {
    let here = session.inspect_here()?;
    let has_third_replica = here
        .replicas
        .iter()
        .any(|snapshot| snapshot.replica.peers.len() >= 2);
    if !has_third_replica {
        return Ok(false);
    }
    let Some(Ok(there)) = session.inspect_peer() else {
        return Ok(false);
    };
    let context = session.context;
    let mut has_connected = false;
    for (host, resource) in disconnected_thirds(&here, &there, migration) {
        let connect = Action::Connect(resource.clone());
        let actions = [Action::RestoreOptions(resource.clone()), connect.clone()];
        let third = RemoteHost::new(context.system, &session.us, &host);
        // This host checks whether the third one may connect. That one may have an older release,
        // which would connect without any check.
        let snapshot = third.inspect(&session.domu, std::slice::from_ref(resource));
        let ends = [&here, &there];
        let is_wanted = |snapshot: &DomuSnapshot| {
            !may_be_backup(snapshot, resource, ends) && may_join(snapshot, resource, ends)
        };
        if snapshot.as_ref().is_ok_and(is_wanted) && third.act(&session.domu, &actions).is_ok() {
            context.step(msg!("  {}: {}", host, connect.message()));
            has_connected = true;
            // The hosts of the migration may be StandAlone towards it. A failure shows in the
            // outcome.
            for step in [Step::there(connect.clone()), Step::here(connect)] {
                let _ = session.execute(&migration.to, &[step]);
            }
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
    here: &'a DomuSnapshot,
    there: &'a DomuSnapshot,
    migration: &Migration,
) -> BTreeSet<(HostName, &'a ResourceName)> {
    let mut thirds = BTreeSet::new();
    for snapshot in here.replicas.iter().chain(&there.replicas) {
        let resource = &snapshot.replica.resource;
        for link in snapshot.links() {
            if migration.affected_resources.contains(resource)
                && link.has_connection_name()
                && !link.is_connected()
                && !link.leads_to(&here.host)
                && !link.leads_to(&there.host)
                && let Some(host) = link.host()
            {
                thirds.insert((host.clone(), resource));
            }
        }
    }
    thirds
}

/// Whether the operator may have disconnected a third replica on purpose, as a backup: it is
/// StandAlone towards both hosts, and the options of the migration are not the reason. Such a
/// replica is connected only by a `recover` of its own.
fn may_be_backup(third: &DomuSnapshot, name: &ResourceName, ends: [&DomuSnapshot; 2]) -> bool {
    let Some(resource) = third.replica(name) else {
        return false;
    };
    let is_standalone_towards = |end: &&DomuSnapshot| {
        let links = resource.links_towards(&end.host);
        links.iter().all(DrbdLink::is_standalone)
    };
    !resource.is_temporarily_dual_primary()
        && !resource.configured.has_no_disk_at_all()
        && ends.iter().all(is_standalone_towards)
}

/// Whether `may_connect` lets the third replica connect to both hosts of the migration. `ends`
/// are their snapshots, with that of this host first.
fn may_join(third: &DomuSnapshot, name: &ResourceName, ends: [&DomuSnapshot; 2]) -> bool {
    let [here, _] = ends;
    ends.iter().all(|end| {
        let mut link_end = LinkEnd::of(end, name, &third.host);
        // Older releases do not tell their `after-sb` policies, so those of this host count, too.
        if let Some(replica_here) = here.replica(name) {
            link_end = link_end.with_policies_of(replica_here);
        }
        may_connect(
            &link_end,
            &LinkEnd::of(third, name, &end.host),
            ConnectIntent::KeepBothSides,
        )
        .is_ok()
    })
}
