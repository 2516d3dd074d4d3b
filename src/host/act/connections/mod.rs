//! Connects, disconnects and resyncs single peers of a DRBD resource, as steps of a migration, a
//! recovery or a start.
//!
//! A migration is between this host and its *partner*. Any other host of the resource is a *third*.
//! A third that DRBD cannot reach is disconnected for the time of the migration, and reconnected
//! afterwards. A [`Peer`] is DRBD's view of either kind of host.
//!
//! A connect can make DRBD overwrite one side, so each one needs a permit from [`may_connect`].
//! [`permit`] gathers the facts for that.

pub(crate) mod joined_sides;
mod permit;
pub(crate) mod resume;
pub(crate) mod stuck;

use crate::core::drbd::{Connection, DrbdVersion, Peer, Replica, Role};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::replication::mismatch::HostReplica;
use crate::core::replication::thirds;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::ResourceView;
use crate::drbd::PeerConnection;
use crate::host::act::actions::{self, ActionContext};
use crate::host::observe::hostname;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::state_file;
use crate::msg;
use crate::system::System;
use crate::system::poll::{Poll, with_retries};

use std::time::Duration;

/// The attempts at a step that must not be left undone. DRBD may refuse it during another change.
const ATTEMPTS: u32 = 5;

/// How long a handshake may take. DRBD tries every ten seconds (`connect-int`), and the first
/// attempt may fail.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

impl ActionContext<'_> {
    /// Disconnects from the third hosts that are absent, for the time of a migration.
    pub(super) fn disconnect_absent_thirds(&self, resource: &ResourceName) -> Result<(), Message> {
        if self.has_one_peer(resource) {
            return Ok(());
        }
        let (_, view) = inspect(self.system, resource)?;
        for peer in view.lost_thirds(self.partner) {
            connection(&view, peer).disconnect(self.system)?;
        }
        Ok(())
    }

    /// Like `disconnect_absent_thirds`, but fails unless all third hosts are disconnected
    /// afterwards. This is for a cold move, whose plan relies on none of them having come back.
    pub(super) fn disconnect_thirds_and_verify(
        &self,
        resource: &ResourceName,
    ) -> Result<(), Message> {
        self.disconnect_absent_thirds(resource)?;
        let (_, view) = inspect(self.system, resource)?;
        if thirds::are_thirds_disconnected(&view.links(), self.partner) {
            return Ok(());
        }
        Err(msg!(
            "the connections of {} have changed; try again",
            resource
        ))
    }

    /// Reconnects to the third hosts that a migration has disconnected. Every third that is
    /// StandAlone counts as such, because no migration begins while a person has disconnected one.
    pub(super) fn reconnect_thirds(&self, resource: &ResourceName) -> Result<(), Message> {
        if self.has_one_peer(resource) {
            return Ok(());
        }
        // The partner is taken from the state entry, which records the migration that has changed
        // the resource. If there is no such migration, no third was disconnected.
        let Some(partner) = self.partner_in_migration(resource)? else {
            return Ok(());
        };
        let (_, view) = inspect(self.system, resource)?;
        for peer in view.standalone_thirds(&partner) {
            self.connect(&view, peer)?;
        }
        Ok(())
    }

    /// The other host of the unfinished migration that has changed the resource.
    fn partner_in_migration(&self, resource: &ResourceName) -> Result<Option<HostName>, Message> {
        let file = state_file::read(self.system, &hostname::host(self.system)?)?;
        let entry = file.state_entry(self.domu);
        let entry = entry.filter(|entry| entry.resources_to_restore.contains(resource));
        Ok(entry.map(|entry| entry.host.clone()))
    }

    /// Connects each peer that is StandAlone. One that fails does not keep the others from
    /// connecting.
    pub(super) fn connect_all(&self, resource: &ResourceName) -> Result<(), Message> {
        let (_, view) = inspect(self.system, resource)?;
        let mut result = Ok(());
        for peer in &view.replica.peers {
            let connected = self.connect(&view, peer);
            // The first error is the one that is returned.
            result = result.and(connected);
        }
        result
    }

    /// Connects to `host` if the resource is StandAlone towards it.
    pub(super) fn connect_to(
        &self,
        resource: &ResourceName,
        host: &HostName,
    ) -> Result<(), Message> {
        let (_, view) = inspect(self.system, resource)?;
        self.connect(&view, peer_on(&view, host)?)
    }

    /// Connects a peer if it is StandAlone, without discarding the data of either side.
    fn connect(&self, resource: &ResourceView, peer: &Peer) -> Result<(), Message> {
        // A link that DRBD has given up is shown as Connecting, and can connect once it has its
        // address.
        let can_resume =
            resource.replica.has_given_up && resource.configured.missing_address.is_none();
        if peer.connection != Connection::StandAlone && !can_resume {
            return Ok(());
        }
        // A third that the migration has disconnected only goes back to how it was before. While it
        // is still absent, `may_connect` permits that without further checks.
        let intent = match self.partner_in_migration(&resource.replica.resource)? {
            Some(partner) if resource.standalone_thirds(&partner).contains(&peer) => {
                ConnectIntent::ResumeConnecting
            }
            _ => ConnectIntent::KeepBothSides,
        };
        let permit = self.connect_permit(resource, peer, intent)?;
        Ok(connection(resource, peer).connect(self.system, permit)?)
    }

    /// Connects to `host` and discards the data here. The permit is given only if nothing was
    /// written here. Should the resource be promoted after that check, no new write is lost either:
    /// DRBD then drops `--discard-my-data`.
    pub(super) fn take_data_of(
        &self,
        resource: &ResourceName,
        host: &HostName,
    ) -> Result<(), Message> {
        let system = self.system;
        let (version, view) = inspect(system, resource)?;
        let peer = peer_on(&view, host)?;
        if peer.connection == Connection::Connected {
            return Ok(());
        }
        let intent = ConnectIntent::DiscardUnchanged;
        let permit = self.connect_permit(&view, peer, intent)?;
        let connection = connection(&view, peer);
        // `--discard-my-data` is an option of a new connect, so the present attempt is ended first.
        if peer.connection != Connection::StandAlone && !view.replica.has_given_up {
            connection.disconnect(system)?;
        }
        Ok(connection.connect_and_discard(system, version, permit)?)
    }

    /// Begins a resync from this host to `host`. DRBD must still show that host as a connected
    /// Secondary without a resync, and the disks of both as UpToDate or Consistent.
    pub(super) fn resync(&self, resource: &ResourceName, host: &HostName) -> Result<(), Message> {
        let (_, view) = inspect(self.system, resource)?;
        let peer = peer_on(&view, host)?;
        if !view.replica.may_be_newest() || !peer.is_in_sync() || peer.role != Role::Secondary {
            return Err(msg!("DRBD has changed meanwhile"));
        }
        Ok(connection(&view, peer).resync(self.system)?)
    }

    /// Whether drbd.conf is known to have only one peer for the resource. Then there is no third
    /// host, and DRBD need not be asked.
    fn has_one_peer(&self, resource: &ResourceName) -> bool {
        let drbd = self.drbd.as_ref();
        let configured = drbd.and_then(|drbd| drbd.configured_resource(resource));
        configured.is_some_and(|configured| configured.peers.len() < 2)
    }
}

/// Ends a working connection and begins it again, so that DRBD compares the two disks anew. One end
/// must be Secondary: it has then written nothing by itself. If the peer is Primary, `far` must be
/// what its host shows. `while_apart` runs between the two steps.
pub(crate) fn reconnect(
    system: &dyn System,
    resource: &ResourceName,
    peer_name: &str,
    far: Option<HostReplica<'_>>,
    while_apart: impl FnOnce(),
) -> Result<(), Message> {
    let changed = || msg!("DRBD has changed meanwhile");
    let (_, view) = read_with_options(system, None, resource)?;
    let mut peers = view.replica.peers.iter();
    let peer = peers.find(|it| it.name == peer_name).ok_or_else(changed)?;
    // DRBD 8 would come back with the options of drbd.conf, which the peer refuses.
    if !peer.is_named() && view.is_temporarily_dual_primary() {
        return Err(msg!("DRBD {} is in dual-primary mode", resource));
    }
    let us = hostname::host(system)?;
    let near = HostReplica::of(&us, &view);
    let (end, secondary) = match far {
        Some(far) if peer.role == Role::Primary => (far, far.peer(near)),
        _ => (near, Some(peer)),
    };
    let secondary = secondary.filter(|it| it.role == Role::Secondary);
    let secondary_end = LinkEnd::connected_secondary(resource, secondary.ok_or_else(changed)?);
    let host = end.host.to_message();
    let end =
        LinkEnd::from_replica(host, end.configured, end.replica, secondary).with_policies_of(&view);
    let permit = may_connect(&end, &secondary_end, ConnectIntent::KeepBothSides)
        .map_err(|refusal| refusal.message())?;

    let connection = connection(&view, peer);
    // Nothing else would connect it again. So the connect is tried several times, and also after a
    // disconnect that has failed, which may have taken effect all the same.
    let disconnected = connection.disconnect(system);
    while_apart();
    let connected = with_retries(system, ATTEMPTS, || {
        connection.connect(system, permit.clone())
    });
    Ok(disconnected.and(connected)?)
}

/// Waits until the resource is ready, or the time for a handshake is over, and returns it as it is
/// then.
pub(crate) fn wait_until(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    is_ready: impl Fn(&Replica) -> bool,
) -> Result<Replica, Message> {
    let poll = Poll::new(system, HANDSHAKE_TIMEOUT, Duration::from_millis(500));
    loop {
        let mut replicas = drbd.query_replicas(system)?.into_iter();
        let replica = replicas.find(|replica| replica.resource == *name);
        let replica = replica.ok_or_else(|| msg!("{} is gone", name))?;
        if is_ready(&replica) || !poll.pause() {
            return Ok(replica);
        }
    }
}

/// The handle with which DRBD's commands are run for the connection to `peer`.
fn connection<'a>(resource: &'a ResourceView, peer: &'a Peer) -> PeerConnection<'a> {
    let configured = &resource.configured;
    PeerConnection { configured, peer }
}

/// Reads the resource with the DRBD options in force. drbd.conf and the roles are taken from
/// `known_state` if it is given, and are read anew otherwise.
fn read_with_options(
    system: &dyn System,
    known_state: Option<DrbdState>,
    resource: &ResourceName,
) -> Result<(DrbdState, ResourceView), Message> {
    let (drbd, mut view) = actions::read_replica(system, known_state, resource)?;
    drbd.add_options(system, &mut view, None);
    Ok((drbd, view))
}

/// Reads DRBD's version and the present state of the resource, which must be up.
fn inspect(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<(DrbdVersion, ResourceView), Message> {
    let (drbd, view) = actions::read_replica(system, None, resource)?;
    let version = drbd.major_version;
    let version = version.ok_or_else(|| msg!("cannot read the version of DRBD"))?;
    Ok((version, view))
}

/// The peer whose connection leads to `host`.
fn peer_on<'a>(resource: &'a ResourceView, host: &HostName) -> Result<&'a Peer, Message> {
    let name = &resource.replica.resource;
    resource
        .peer_towards(host)
        .ok_or_else(|| msg!("drbd.conf does not connect {} to {}", name, host))
}
