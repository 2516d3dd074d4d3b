//! Connects the replicas that took no part in an interrupted migration (DRBD 9).
//!
//! DRBD passes `allow-two-primaries` on to them. A host of the migration that boots has the options
//! of drbd.conf again, and DRBD refuses that connection on both sides.

use crate::core::action::{Action, Step};
use crate::core::drbd::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::exit::CommandResult;
use crate::core::fleet::DrbdLink;
use crate::core::migration::Migration;
use crate::core::names::ResourceName;
use crate::core::snapshot::DomuSnapshot;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long DRBD gets for its handshake.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);

/// Connects the third replicas. Call this when both hosts of the migration have their options back.
/// Returns whether a host has connected. One that refuses or does not answer is reported with the
/// outcome.
pub(super) fn connect(session: &mut Session<'_>, migration: &Migration) -> CommandResult<bool> {
    let here = session.inspect_here()?;
    if here
        .replicas
        .iter()
        .all(|snapshot| snapshot.replica.peers.len() < 2)
    {
        return Ok(false);
    }
    let Some(Ok(there)) = session.inspect_peer() else {
        return Ok(false);
    };
    let mut disconnected_thirds = BTreeSet::new();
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
                disconnected_thirds.insert((host.clone(), resource));
            }
        }
    }
    let context = session.context;
    let mut has_connected = false;
    for (host, resource) in disconnected_thirds {
        let actions = [
            Action::RestoreOptions(resource.clone()),
            Action::Connect(resource.clone()),
        ];
        let third = RemoteHost::new(context.system, &session.us, &host);
        // Whether the third host may connect is checked here. It may have an older release, which
        // connects whatever comes of it.
        let snapshot = third.inspect(&session.domu, std::slice::from_ref(resource));
        let ends = [&here, &there];
        let is_wanted = |snapshot: &DomuSnapshot| {
            !may_be_backup(snapshot, resource, ends) && may_join(snapshot, resource, ends)
        };
        if snapshot.as_ref().is_ok_and(is_wanted) && third.act(&session.domu, &actions).is_ok() {
            context.step(msg!("  {}: {}", host, actions[1].message()));
            has_connected = true;
            // The hosts of the migration may be StandAlone towards it. A failure shows in the
            // outcome.
            for step in [Step::there, Step::here] {
                let _ = session.execute(&migration.to, &[step(actions[1].clone())]);
            }
        }
    }
    if has_connected {
        context.system.sleep_uninterrupted(HANDSHAKE_TIME);
    }
    Ok(has_connected)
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

/// Whether `may_connect` lets the third replica connect to both hosts of the migration. `ends[0]`
/// is this host.
fn may_join(third: &DomuSnapshot, name: &ResourceName, ends: [&DomuSnapshot; 2]) -> bool {
    ends.iter().all(|end| {
        let mut link_end = LinkEnd::of(end, name, &third.host);
        if let Some(here) = ends[0].replica(name) {
            link_end = link_end.with_policies_of(here);
        }
        may_connect(
            &link_end,
            &LinkEnd::of(third, name, &end.host),
            ConnectIntent::KeepBothSides,
        )
        .is_ok()
    })
}
