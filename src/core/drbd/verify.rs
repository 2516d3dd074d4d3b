//! What an online verify has found, and how to repair it.

use crate::core::advice::Advice;
use crate::core::drbd::connect::{self, Intent, LinkEnd, may_connect};
use crate::core::drbd::{Configured, Peer, Role};
use crate::core::fleet::DrbdLink;
use crate::core::message::Message;
use crate::core::names::HostName;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::msg;

/// Reports the blocks that differ between the disk of the host of `end` and that of `peer`, with
/// advice for the repair. Only a person can tell which of the two disks is right.
pub(crate) fn differences(
    end: &DomuSnapshot,
    resource: &ResourceSnapshot,
    peer: &Peer,
) -> Option<(Message, Advice)> {
    let (host, name) = (&end.host, &resource.replica.resource);
    let kib = peer.differing_kib();
    if kib == 0 || !resource.replica.is_up_to_date() {
        return None;
    }
    let what = msg!(
        "{} KiB of {} are out of sync with {}, although both disks are UpToDate",
        kib,
        name,
        DrbdLink::of(peer, Some(&resource.configured)).called()
    );
    // The usual repair is not advised for two Primaries: if they are disconnected even for a
    // moment, they have a split brain.
    let is_dual = resource.replica.role == Role::Primary && peer.role == Role::Primary;
    if is_dual || end.shared_replica(name).is_some() {
        return Some((what, see_shared_storage()));
    }
    let command = if peer.is_named() {
        resync_command(&resource.configured, &peer.name)
    } else if resource.replica.role == Role::Primary {
        // DRBD 8 copies the marked blocks from the Primary when it connects again.
        let theirs = LinkEnd::behind(name, &DrbdLink::of(peer, Some(&resource.configured)));
        let ours = LinkEnd::from_snapshot(host, resource, Some(peer));
        if let Err(refusal) = may_connect(&theirs, &ours, Intent::GiveUpChanges) {
            return Some((what, refusal.remove_policies()));
        }
        let connect = connect::command(&resource.configured, peer);
        format!("drbdadm disconnect {name} && {connect}")
    } else {
        let start = msg!("Start the domU on the host whose disk is sound, then check again.");
        return Some((what, Advice::Do(start)));
    };
    Some((what, if_sound(host, command)))
}

/// The command of DRBD 9 that copies the marked blocks to the other end of a connection.
pub(crate) fn resync_command(file: &Configured, connection: &str) -> String {
    let operand = file.operand_for(connection);
    format!("drbdadm invalidate-remote --reset-bitmap=no {operand}")
}

pub(super) fn if_sound(host: &HostName, command: String) -> Advice {
    Advice::If(msg!("the disk of {} is sound", host), command).on(host)
}

pub(super) fn see_shared_storage() -> Advice {
    Advice::Do(msg!(
        "See \"After an online verify\" in docs/shared-storage.md."
    ))
}
