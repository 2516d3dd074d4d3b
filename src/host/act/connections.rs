//! Connects and disconnects single peers of a DRBD resource.

use crate::core::drbd::connect::{ConnectPermit, Intent, LinkEnd, may_connect};
use crate::core::drbd::{Connection, DrbdVersion, Peer, Role};
use crate::core::fleet::DrbdLink;
use crate::core::message::Message;
use crate::core::migration::thirds;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DomuSnapshot, ReplicaSeen};
use crate::drbd::PeerConnection;
use crate::host::act::actions::{self, Cause};
use crate::host::observe::hostname;
use crate::host::peers::Peers;
use crate::host::store::status_file;
use crate::msg;
use crate::system::System;
use std::time::Duration;

const CONNECT_ATTEMPTS: u32 = 5;

/// Stops calling the third hosts that are away, for the time of a migration.
pub(super) fn hold_off_thirds(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
) -> Result<(), Message> {
    if has_one_peer(cause, resource) {
        return Ok(());
    }
    let (_, seen) = look(system, resource)?;
    for peer in seen.lost_thirds(&cause.peer) {
        connection(&seen, peer).disconnect(system)?;
    }
    Ok(())
}

/// Like `hold_off_thirds`, for a cold move, which has planned without them. It fails if one has
/// come back.
pub(super) fn hold_off_all_thirds(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
) -> Result<(), Message> {
    hold_off_thirds(system, cause, resource)?;
    let (_, seen) = look(system, resource)?;
    if thirds::are_held_off(&seen.links(), &cause.peer) {
        return Ok(());
    }
    Err(msg!(
        "the connections of {} have changed; try again",
        resource
    ))
}

/// Calls them again. No migration begins beside a third host that a person has disconnected.
pub(super) fn call_thirds(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
) -> Result<(), Message> {
    if has_one_peer(cause, resource) {
        return Ok(());
    }
    let Some(partner) = partner_in_migration(system, cause, resource)? else {
        return Ok(());
    };
    let (_, seen) = look(system, resource)?;
    for peer in seen.standalone_thirds(&partner) {
        connect(system, cause, &seen, peer)?;
    }
    Ok(())
}

/// The other host of the unfinished migration that has changed the resource.
fn partner_in_migration(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
) -> Result<Option<HostName>, Message> {
    let file = status_file::read(system, &hostname::host(system)?)?;
    let row = file
        .row(&cause.domu)
        .filter(|row| row.open.contains(resource));
    Ok(row.map(|row| row.host.clone()))
}

/// Connects each peer that is StandAlone. One that fails does not keep the others apart.
pub(super) fn connect_all(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
) -> Result<(), Message> {
    let (_, seen) = look(system, resource)?;
    let mut ended = Ok(());
    for peer in &seen.replica.peers {
        ended = ended.and(connect(system, cause, &seen, peer));
    }
    ended
}

pub(super) fn connect_to(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let (_, seen) = look(system, resource)?;
    connect(system, cause, &seen, peer_on(&seen, host)?)
}

fn connect(
    system: &dyn System,
    cause: &Cause,
    seen: &ReplicaSeen,
    peer: &Peer,
) -> Result<(), Message> {
    if peer.connection != Connection::StandAlone {
        return Ok(());
    }
    let intent = match partner_in_migration(system, cause, &seen.replica.resource)? {
        Some(partner) if seen.standalone_thirds(&partner).contains(&peer) => Intent::CallAgain,
        _ => Intent::Join,
    };
    let permit = permit(system, cause, seen, peer, intent)?;
    Ok(connection(seen, peer).connect(system, permit)?)
}

/// Looks once more that nothing was written here. A promotion after that takes the option back.
pub(super) fn take_data_of(
    system: &dyn System,
    cause: &Cause,
    resource: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let (generation, seen) = look(system, resource)?;
    let peer = peer_on(&seen, host)?;
    if peer.connection == Connection::Connected {
        return Ok(());
    }
    let permit = permit(system, cause, &seen, peer, Intent::TakeData)?;
    let connection = connection(&seen, peer);
    if peer.connection != Connection::StandAlone {
        connection.disconnect(system)?;
    }
    Ok(connection.connect_and_discard(system, generation, permit)?)
}

/// Decides a connect at the last moment, whoever has asked for it: an older peer checks nothing.
/// The other host is asked only if its state can matter.
pub(super) fn permit(
    system: &dyn System,
    cause: &Cause,
    seen: &ReplicaSeen,
    peer: &Peer,
    intent: Intent,
) -> Result<ConnectPermit, Message> {
    let (us, name) = (hostname::host(system)?, &seen.replica.resource);
    let mut ours = LinkEnd::seen(&us, seen, Some(peer));
    // DRBD 9 keeps its policies while it is StandAlone, whatever drbd.conf says by now.
    if peer.is_named() {
        let (drbd, mut in_force) =
            actions::replica(system, cause.drbd.clone(), name, true).map_err(|(why, _)| why)?;
        if in_force.options.is_none() {
            return Err(msg!("cannot read the DRBD options of {}", name));
        }
        in_force.replica = seen.replica.clone();
        if seen.configured.quorum {
            drbd.add_generations(system, [&mut in_force.replica]);
        }
        ours = LinkEnd::seen(&us, &in_force, Some(peer)).with_policies_of(seen);
    }
    let link = DrbdLink::of(peer, Some(&seen.configured));
    let mut theirs = LinkEnd::behind(name, &link);
    let may_lack_quorum =
        seen.configured.quorum && !link.is_diskless && intent != Intent::CallAgain;
    if may_lack_quorum
        || may_connect(&ours, &theirs, Intent::Join).is_err_and(|refusal| refusal.is_by_policy())
    {
        let only_peer = (seen.replica.peers.len() == 1).then_some(&cause.peer);
        if let Some(host) = link.host().or(only_peer)
            && let Some(there) = ask(system, cause, &us, host, name)
        {
            theirs = LinkEnd::of(&there, name, &us);
        }
    }
    may_connect(&ours, &theirs, intent).map_err(|refusal| refusal.what())
}

/// What another host shows of the resource, if it answers.
fn ask(
    system: &dyn System,
    cause: &Cause,
    us: &HostName,
    host: &HostName,
    resource: &ResourceName,
) -> Option<DomuSnapshot> {
    let wanted = [(cause.domu.clone(), vec![resource.clone()])];
    let hosts = std::slice::from_ref(host);
    Peers::new(system, us).ask_all(system, hosts, &wanted).pop()
}

/// Ends a working connection and begins it again, so that DRBD compares the two disks anew.
pub(crate) fn reconnect(
    system: &dyn System,
    resource: &ResourceName,
    name: &str,
) -> Result<(), Message> {
    let (_, seen) = actions::replica(system, None, resource, true).map_err(|(why, _)| why)?;
    let mut peers = seen.replica.peers.iter();
    let peer = peers
        .find(|peer| peer.name == name && peer.role == Role::Secondary)
        .ok_or_else(|| msg!("DRBD has changed meanwhile"))?;
    let ours = LinkEnd::seen(&hostname::host(system)?, &seen, Some(peer));
    let theirs = LinkEnd::connected_secondary(resource, peer);
    let permit = may_connect(&ours, &theirs, Intent::Join).map_err(|refusal| refusal.what())?;
    let connection = connection(&seen, peer);
    connection.disconnect(system)?;
    // Nothing else would end this disconnect, so a passing error must not leave it.
    for _ in 1..CONNECT_ATTEMPTS {
        if connection.connect(system, permit.clone()).is_ok() {
            return Ok(());
        }
        system.sleep_uninterrupted(Duration::from_secs(1));
    }
    Ok(connection.connect(system, permit)?)
}

/// Begins a resync to a Secondary, unless DRBD no longer shows both disks as being in order.
pub(super) fn resync(
    system: &dyn System,
    resource: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let (_, seen) = look(system, resource)?;
    let peer = peer_on(&seen, host)?;
    if !seen.replica.may_be_newest() || !peer.is_in_step() || peer.role != Role::Secondary {
        return Err(msg!("DRBD has changed meanwhile"));
    }
    Ok(connection(&seen, peer).resync(system)?)
}

fn connection<'a>(seen: &'a ReplicaSeen, peer: &'a Peer) -> PeerConnection<'a> {
    let file = &seen.configured;
    PeerConnection { file, peer }
}

/// Whether drbd.conf has only one peer for the resource, which saves a look at DRBD.
fn has_one_peer(cause: &Cause, resource: &ResourceName) -> bool {
    let file = cause.drbd.as_ref().and_then(|drbd| drbd.file(resource));
    file.is_some_and(|file| file.peers.len() < 2)
}

fn look(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<(DrbdVersion, ReplicaSeen), Message> {
    let (drbd, seen) = actions::replica(system, None, resource, false).map_err(|(why, _)| why)?;
    let generation = drbd.generation;
    let generation = generation.ok_or_else(|| msg!("cannot read the version of DRBD"))?;
    Ok((generation, seen))
}

fn peer_on<'a>(seen: &'a ReplicaSeen, host: &HostName) -> Result<&'a Peer, Message> {
    let name = &seen.replica.resource;
    seen.peer_towards(host)
        .ok_or_else(|| msg!("drbd.conf does not connect {} to {}", name, host))
}
