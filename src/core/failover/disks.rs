//! What DRBD on this host says about a failover: whether it is possible, and what may be lost.
//!
//! [`permit`] can refuse the failover of a domU. The other functions word the warnings that
//! the operator reads before confirming it.
//!
//! The data of a disk here is the newest ([`is_newest`]), may be the newest (it is UpToDate or
//! Consistent), or is older.

use crate::core::drbd::Protocol;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{DiskOnHost, DomuOnHost, Fleet};
use crate::core::report::advice::{Advice, Note, retry_if_just_died};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::start::{Decision, DiskDoubt, Permit};
use crate::msg;

/// What this host knows about a domU that is to be failed over, without asking others.
#[derive(Debug, Clone)]
pub struct LocalFacts {
    /// The resources in the domU's config, without the shared ones.
    pub disks: Vec<ResourceName>,
    /// What [`crate::core::start::may_start`] says of a failover.
    pub permit: Result<Permit, Decision>,
    /// The disks that are only Consistent, although no absent host has newer data.
    pub consistent_but_newest_disks: Vec<ResourceName>,
    /// The operator has accepted that what only a failed disk has is lost.
    pub gives_up_failed_disks: bool,
}

/// Returns the gate's permit, or refuses if the domU must not start here even if its host is dead.
pub(super) fn permit<'a>(
    domu: &DomuName,
    here: &DomuOnHost<'_>,
    local: &'a LocalFacts,
) -> Result<&'a Permit, Note> {
    let permit = local.permit.as_ref();
    permit.map_err(|decision| refusal_for(decision, domu, here))
}

/// Whether the disk here has the newest data, as far as this host can tell.
pub(super) fn is_newest(disk: &DiskOnHost<'_>, local: &LocalFacts) -> bool {
    let is_up_to_date =
        disk.replica.is_up_to_date() || local.consistent_but_newest_disks.contains(disk.name());
    // That is not enough. Without fencing a disk stays UpToDate, however long another host goes on
    // without it.
    is_up_to_date && !disk.is_suspect() && !has_old_data(disk, local)
}

fn has_old_data(disk: &DiskOnHost<'_>, local: &LocalFacts) -> bool {
    let mut doubts = local.permit.iter().flat_map(Permit::doubts);
    doubts.any(|it| matches!(it, DiskDoubt::OldData(old) if old.resource == *disk.name()))
}

/// Turns the gate's decision against a start into the refusal of the failover.
fn refusal_for(decision: &Decision, domu: &DomuName, here: &DomuOnHost<'_>) -> Note {
    match decision {
        // The domU has a domain here that does not run, or has another name from a migration.
        Decision::Exists(found) if !found.is_healthy => Note::new(
            found.evidence.to_message(),
            [OwnCommand::Recover(domu).as_fix()],
        ),
        // The gate leaves the domU to another host. `is_healthy`: a disk is Primary there, and not
        // here as well. A domU that is only on shared resources is left out, because for it
        // `LeftAlone` comes from another host's answer, and not from a role.
        Decision::LeftAlone(found) if found.is_healthy && !here.is_only_on_shared_resources() => {
            let primary = here.links().find(|link| link.is_primary());
            let peer = primary.map_or("the peer".to_string(), DrbdLink::display_name);
            let otherwise = Advice::Do(msg!("Otherwise it is up, and running {}.", domu));
            Note::new(
                found.evidence.to_message(),
                [retry_if_just_died(&peer), otherwise],
            )
        }
        // In all other cases, the refusal only repeats the gate's reason.
        decision => decision.evidence(),
    }
}

pub(super) fn is_connected_to_all(disk: &DiskOnHost<'_>) -> bool {
    !disk.links.is_empty() && disk.links.iter().all(DrbdLink::is_connected)
}

/// The warnings about the data that the failover of a domU may lose, for all of its disks.
pub(super) fn data_loss_warnings(here: &DomuOnHost<'_>, local: &LocalFacts) -> Vec<Message> {
    let mut warnings = Vec::new();
    // `local.disks` lacks the shared resources, which need the same warnings.
    let own = local.disks.iter().filter_map(|name| here.disk(name));
    let shared = here.disks.iter().filter(|disk| disk.is_shared());
    let disks = own.chain(shared);
    for disk in disks.clone() {
        warnings.extend(data_loss_warning(disk, local));
        warnings.extend(async_protocol_warning(disk));
    }
    let mut disconnected = disks.filter(|disk| !is_connected_to_all(disk));
    // If the data here is not known to be the newest, the dead host may have gone on alone.
    if disconnected.any(|disk| !is_newest(disk, local)) {
        warnings.push(dead_host_went_on_warning());
    }
    warnings
}

/// The warning for the case that this host was down or cut off first, and the one that is now dead
/// has gone on without it. That host may have declared this one dead, and then does not wait for it
/// when it boots.
pub(crate) fn dead_host_went_on_warning() -> Message {
    msg!(
        "WARNING: the dead host may have gone on without this one. If it comes back\nand cannot reach this host, it may start its domUs again.\nKeep it off until the link works."
    )
}

/// Warns of the tiebreakers of shared resources that have not answered. Such a host may still see
/// the dead one. It could object to a promotion, but a failover promotes no shared resource.
pub(crate) fn unasked_tiebreaker_warnings(fleet: &Fleet, here: &DomuOnHost<'_>) -> Vec<Message> {
    let mut warnings = Vec::new();
    for disk in &here.disks {
        if !disk.is_shared() || is_connected_to_all(disk) {
            continue;
        }
        for link in &disk.links {
            let has_answered = link.hosts.iter().any(|host| fleet.has_answered(host));
            if link.is_diskless && link.is_connected() && !has_answered {
                warnings.push(msg!(
                    "WARNING: {} may still see the dead host. Look there first: {}",
                    link.display_name(),
                    format!("drbdadm status {}", disk.name())
                ));
            }
        }
    }
    warnings
}

/// The warning for protocol A or B, with which a write is complete before the peer has it on its
/// disk.
pub(crate) fn async_protocol_warning(disk: &DiskOnHost<'_>) -> Option<Message> {
    let configured = disk.configured?;
    let protocol = disk
        .links
        .iter()
        .filter(|link| !link.is_connected() && !link.is_diskless)
        .filter_map(|link| configured.peer_on(link.host()?)?.protocol.as_ref())
        .find(|protocol| matches!(protocol, Protocol::A | Protocol::B))?;
    Some(msg!(
        "WARNING: {} uses protocol {}: writes that the guest saw completed may be missing here.",
        disk.name(),
        protocol
    ))
}

/// The warning about what a failover loses of one disk, if it may lose anything.
fn data_loss_warning(disk: &DiskOnHost<'_>, local: &LocalFacts) -> Option<Message> {
    let (replica, name) = (disk.replica, disk.name());
    if is_connected_to_all(disk) {
        // DRBD compares the disks when it connects, so usually nothing is lost. The exception is a
        // peer whose disk is not attached. What that peer has written while connected is on the
        // disk here. But DRBD cannot tell whether its disk has writes from a time when they were
        // apart.
        let (peer, volume) = replica.uncompared_peer_volume()?;
        return Some(msg!(
            "{} is {} on {}. Only what was written there while DRBD was\ndisconnected will be lost.",
            name,
            volume.disk,
            DrbdLink::of(peer, disk.configured).display_name()
        ));
    }
    // A replica that nobody could outdate stays UpToDate, however long it has missed writes.
    let warning = if is_newest(disk, local) {
        msg!(
            "WARNING: if it is still running elsewhere, {} will split-brain,\nand one side's data will be lost.",
            name
        )
    } else if replica.may_be_newest() && !has_old_data(disk, local) {
        msg!(
            "WARNING: the data of {} here may be older than on the dead host.",
            name
        )
    } else {
        msg!(
            "WARNING: the data of {} here is older than on the dead host: its last writes are lost.",
            name
        )
    };
    let Some(since) = disk.last_replicated else {
        return Some(warning);
    };
    let age = msg!("DRBD {} was last replicated at {}.", name, since);
    Some(Message::join([warning, age], "\n"))
}
