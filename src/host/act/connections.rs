//! Connects and disconnects single peers of a DRBD resource.

use crate::core::drbd::{Connection, DrbdVersion, Peer};
use crate::core::message::Message;
use crate::core::migration::{reunion, thirds};
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::ReplicaSeen;
use crate::drbd::PeerConnection;
use crate::host::act::actions::{self, Cause};
use crate::host::observe::hostname;
use crate::host::store::status_file;
use crate::msg;
use crate::system::System;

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

/// The same for a cold move, which has planned without them. It fails if one has come back.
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
    let file = status_file::read(system, &hostname::host(system)?)?;
    let Some(row) = file
        .row(&cause.domu)
        .filter(|row| row.open.contains(resource))
    else {
        return Ok(());
    };
    let (_, seen) = look(system, resource)?;
    for peer in seen.standalone_thirds(&row.host) {
        connection(&seen, peer).connect(system)?;
    }
    Ok(())
}

pub(super) fn connect_to(
    system: &dyn System,
    resource: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let (_, seen) = look(system, resource)?;
    let peer = peer_on(&seen, host)?;
    if peer.connection == Connection::StandAlone {
        connection(&seen, peer).connect(system)?;
    }
    Ok(())
}

/// Looks once more that nothing was written here. A promotion after that takes the option back.
pub(super) fn take_data_of(
    system: &dyn System,
    resource: &ResourceName,
    host: &HostName,
) -> Result<(), Message> {
    let (generation, seen) = look(system, resource)?;
    let peer = peer_on(&seen, host)?;
    if peer.connection == Connection::Connected {
        return Ok(());
    }
    if !reunion::is_unchanged(&seen, host) {
        return Err(msg!("{} has changes here that {} lacks", resource, host));
    }
    let connection = connection(&seen, peer);
    if peer.connection != Connection::StandAlone {
        connection.disconnect(system)?;
    }
    Ok(connection.connect_and_discard(system, generation)?)
}

fn connection<'a>(seen: &'a ReplicaSeen, peer: &'a Peer) -> PeerConnection<'a> {
    let file = &seen.configured;
    PeerConnection { file, peer }
}

/// It saves a look at DRBD.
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
