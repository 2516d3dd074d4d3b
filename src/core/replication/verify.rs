//! What an online verify has found, and how to repair it.
//!
//! `drbdadm verify` marks the blocks that differ between two disks as out of sync, but copies
//! nothing, and both disks stay UpToDate. The repair copies these blocks from the sound disk.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Peer, ResourceConfig, Role};
use crate::core::replication::connect::{self, ConnectIntent, LinkEnd, may_connect};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// Reports the blocks that differ between the disk of the view's host and that of `peer`, with
/// advice for the repair. Only a person can tell which of the two disks is right.
pub(crate) fn report_differing_blocks(
    view: &DomuView,
    resource: &ResourceView,
    peer: &Peer,
) -> Option<(Message, Advice)> {
    let (host, name) = (&view.host, resource.name());
    let kib = peer.differing_kib();
    if kib == 0 || !resource.replica.is_up_to_date() {
        return None;
    }
    let what = msg!(
        "{} KiB of {} are out of sync with {}, although both disks are UpToDate",
        kib,
        name,
        DrbdLink::of(peer, Some(&resource.configured)).display_name()
    );
    // The usual repair is not advised for two Primaries: if they are disconnected even for a
    // moment, they have a split brain.
    let is_dual = resource.is_primary() && peer.role == Role::Primary;
    if is_dual || view.shared_replica(name).is_some() {
        return Some((what, see_shared_storage()));
    }
    // Only DRBD 9 has names for its peers.
    let command = if peer.is_named() {
        resync_command(&resource.configured, &peer.name)
    } else if resource.is_primary() {
        // DRBD 8 copies the marked blocks from the Primary when it connects again. The peer
        // gives up its version of them, so `may_connect` has to permit that. If it does not, the
        // advice is to remove the `after-sb` policies, with which DRBD may discard data by itself.
        let peer_end = LinkEnd::far_end_of(name, &DrbdLink::of(peer, Some(&resource.configured)));
        let primary_end = LinkEnd::from_view(host, resource, Some(peer));
        if let Err(refusal) = may_connect(&peer_end, &primary_end, ConnectIntent::GiveUpChanges) {
            return Some((what, refusal.advice_to_remove_policies()));
        }
        let connect = connect::command_for_peer(&resource.configured, peer);
        format!("drbdadm disconnect {name} && {connect}")
    } else {
        // DRBD 8, and this host is Secondary. The repair above needs the sound disk to be Primary.
        let start = msg!("Start the domU on the host whose disk is sound, then check again.");
        return Some((what, Advice::Do(start)));
    };
    Some((what, advice_if_disk_is_sound(host, command)))
}

/// The command of DRBD 9 that copies the marked blocks to the other end of a connection.
pub(crate) fn resync_command(configured: &ResourceConfig, connection: &str) -> String {
    let operand = configured.resource_and_host_operand(connection);
    format!("drbdadm invalidate-remote --reset-bitmap=no {operand}")
}

/// The advice to run `command` on `host`, if the operator finds that host's disk sound.
pub(super) fn advice_if_disk_is_sound(host: &HostName, command: String) -> Advice {
    Advice::If(msg!("the disk of {} is sound", host), command).on(host)
}

pub(super) fn see_shared_storage() -> Advice {
    Advice::Do(msg!(
        "See \"After an online verify\" in docs/shared-storage.md."
    ))
}
