//! Checks the state of a replica on one *end* of a migration, which is its source or its target.
//!
//! Only the first problem is reported. The checks come in this order: the resource is up, it has
//! the right role, its status is complete, its links work, and its own disks are good.

use super::DiskProblem;
use crate::core::drbd::{
    Connection, Disk, DrbdVersion, Peer, PeerVolume, Replica, Role, Suspension,
};
use crate::core::fleet::model::is_resyncing;
use crate::core::replication::connect;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// The first problem of the replica on one end. Without a `required_role`, any role will do.
///
/// `link_advice` is the advice for a connection that is down. Without it, the links are not
/// checked.
pub(crate) fn replica_problem(
    end: &DomuView,
    resource: &ResourceView,
    required_role: Option<Role>,
    link_advice: Option<&Advice>,
) -> Option<DiskProblem> {
    let host = &end.host;
    down_problem(resource, host)
        .or_else(|| role_problem(resource, host, required_role?))
        .or_else(|| incomplete_status_problem(end, resource))
        .or_else(|| link_problem(&resource.replica, host, link_advice?))
        .or_else(|| own_disk_problem(resource, host))
}

fn down_problem(resource: &ResourceView, host: &HostName) -> Option<DiskProblem> {
    if resource.replica.is_up() {
        return None;
    }
    let name = resource.name();
    let what = msg!("{} is down on {}", name, host);
    Some((what, drbdadm_fix("up", resource, host)))
}

/// The problem of a replica that does not have this `role`.
fn role_problem(resource: &ResourceView, host: &HostName, role: Role) -> Option<DiskProblem> {
    let replica = &resource.replica;
    if replica.role == role {
        return None;
    }
    let name = &replica.resource;
    let what = msg!("{} is {} on {}, not {}", name, replica.role, host, role);
    let show_users = format!("fuser -v {}", resource.configured.devices());
    let advice = match replica.role {
        // The target is Primary already. Something there may be using the device.
        Role::Primary => Advice::See(show_users).on(host),
        // The source is not Primary although it has a domain, or the role is unknown.
        _ => drbdadm_fix("adjust", resource, host),
    };
    Some((what, advice))
}

/// The problem of a DRBD status that is not understood, or lacks a peer or a volume of drbd.conf.
fn incomplete_status_problem(end: &DomuView, resource: &ResourceView) -> Option<DiskProblem> {
    let replica = &resource.replica;
    let (name, host) = (&replica.resource, &end.host);
    if let Some(line) = &replica.unrecognized_line {
        return Some((
            msg!("DRBD reports something unknown about {}: {}", name, line),
            Advice::Do(msg!("Install a newer version of xen-drbd.")),
        ));
    }
    // DRBD 9 should show every peer to which drbd.conf defines a connection. DRBD 8 shows only one,
    // even if drbd.conf names several.
    let missing_peers = resource.configured.peers_missing_in_kernel(replica);
    if end.drbd_version == Some(DrbdVersion::V9)
        && let Some(peer) = missing_peers.iter().find(|peer| peer.has_connection)
    {
        let peer = peer.display_name();
        let what = msg!(
            "{} on {} does not use its peer {} of drbd.conf",
            name,
            host,
            peer
        );
        return Some((what, drbdadm_fix("adjust", resource, host)));
    }
    let shows_no_volumes = |p: &Peer| p.connection == Connection::Connected && p.volumes.is_empty();
    if replica.peers.is_empty()
        || replica.volumes.is_empty()
        || !resource
            .configured
            .volumes_missing_in_kernel(replica)
            .is_empty()
        || replica.peers.iter().any(shows_no_volumes)
    {
        let what = msg!("{} on {} lacks a peer or a volume of drbd.conf", name, host);
        return Some((what, drbdadm_fix("adjust", resource, host)));
    }
    None
}

/// The first problem with a connection, or with the quorum and I/O, which depend on the
/// connections.
fn link_problem(replica: &Replica, host: &HostName, link_advice: &Advice) -> Option<DiskProblem> {
    replica
        .peers
        .iter()
        .find_map(|peer| connection_problem(&replica.resource, peer, link_advice))
        .or_else(|| blocked_io_problem(replica, host))
}

/// Checks the connection to one peer, and the peer's disks.
fn connection_problem(
    name: &ResourceName,
    peer: &Peer,
    link_advice: &Advice,
) -> Option<DiskProblem> {
    let peer_name = if peer.is_named() {
        Message::plain(&peer.name)
    } else {
        msg!("its peer")
    };
    if peer.connection != Connection::Connected {
        let state = &peer.connection;
        let what = msg!("{} is not connected to {} ({})", name, peer_name, state);
        return Some((what, link_advice.clone()));
    }
    // A `client` is a peer that has no disk on purpose.
    let resyncing = |v: &&PeerVolume| !v.client && !v.replication.is_established();
    if let Some(v) = peer.volumes.iter().find(resyncing) {
        let what = msg!("{}/{} is resyncing ({})", name, v.number, v.replication);
        let wait = msg!("Wait until the resync has finished. Reboot neither host before.");
        return Some((what, Advice::Do(wait)));
    }
    let v = peer
        .volumes
        .iter()
        .find(|v| !v.client && v.disk != Disk::UpToDate)?;
    let what = msg!("{}/{} is {} on {}", name, v.number, v.disk, peer_name);
    // Only the other hosts show why a connected disk stays in that state.
    Some((what, OwnCommand::StatusOfFleet.as_see()))
}

/// The problem of a replica on which DRBD does not serve the guest.
fn blocked_io_problem(replica: &Replica, host: &HostName) -> Option<DiskProblem> {
    let name = &replica.resource;
    if replica.volumes.iter().any(|v| v.quorum == Some(false)) {
        let what = msg!("{} has no quorum on {}", name, host);
        return Some((
            what,
            Advice::Do(msg!("Bring back the hosts that are away.")),
        ));
    }
    let advice = match replica.suspended.first()? {
        Suspension::User => Advice::If(
            msg!("no snapshot is being taken"),
            format!("drbdadm resume-io {name}"),
        ),
        _ => Advice::See(format!("drbdadm status {name}")),
    };
    Some((
        msg!("I/O on {} is suspended on {}", name, host),
        advice.on(host),
    ))
}

/// The problem of a volume whose disk on `host` is not in a good state.
fn own_disk_problem(resource: &ResourceView, host: &HostName) -> Option<DiskProblem> {
    let replica = &resource.replica;
    let name = &replica.resource;
    // A disk may be Consistent while its peer is disconnected, and with `fencing` Outdated. That is
    // no further problem, because the lost connection is already reported.
    let is_well = |disk: &Disk| match disk {
        Disk::UpToDate => true,
        Disk::Consistent | Disk::Outdated => !replica.is_connected(),
        // The resync is reported, and ends by itself.
        Disk::Inconsistent => is_resyncing(replica),
        _ => false,
    };
    let volume = replica
        .volumes
        .iter()
        .find(|volume| !is_well(&volume.disk))?;
    let advice = match volume.disk {
        Disk::Diskless if resource.configured.has_diskless_volume() => Advice::Do(msg!(
            "{} has no disk on purpose. While DRBD is connected to all hosts, stop the domU and start it on the other host.",
            host
        )),
        Disk::Diskless | Disk::Failed => Advice::attach_disk(name).on(host),
        _ => OwnCommand::StatusOfFleet.as_see(),
    };
    let what = msg!("{}/{} is {} on {}", name, volume.number, volume.disk, host);
    Some((what, advice))
}

/// The advice to run `drbdadm up` or `drbdadm adjust` on `host`. Both also connect, so the guard
/// replaces them with safer advice where a connect is not allowed.
fn drbdadm_fix(command: &str, resource: &ResourceView, host: &HostName) -> Advice {
    let replica = &resource.replica;
    let name = &replica.resource;
    let fix = Advice::Fix(format!("drbdadm {command} {name}"));
    connect::guard_adjust_advice(fix, Some(&resource.configured), Some(replica)).on(host)
}
