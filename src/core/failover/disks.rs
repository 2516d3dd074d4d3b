//! What DRBD on this host says about a failover: whether it is possible, and what may be lost.

use super::FailoverRefusal;
use crate::core::drbd::{Disk, Protocol};
use crate::core::fleet::{DiskOnHost, DomuOnHost, DrbdLink};
use crate::core::message::{Message, ToMessage};
use crate::core::names::ResourceName;
use crate::core::start::Decision;
use crate::core::start::{Permit, StartCause};
use crate::msg;

#[derive(Debug, Clone)]
pub struct LocalFacts {
    /// The resources in the domU's config.
    pub disks: Vec<ResourceName>,
    /// What [`crate::core::start::may_start`] says of a failover.
    pub permit: Result<Permit, Decision>,
}

/// Refuses if the domU must not start here even if its host is dead.
pub(super) fn permit<'a>(
    here: &DomuOnHost<'_>,
    local: &'a LocalFacts,
) -> Result<&'a Permit, FailoverRefusal> {
    let permit = local.permit.as_ref().map_err(|decision| match decision {
        Decision::Exists(seen) if !seen.well => {
            FailoverRefusal::CopyHere(seen.evidence.to_message())
        }
        Decision::Ignored(seen) if seen.well => {
            let primary = here.links().find(|link| link.is_primary());
            FailoverRefusal::PeerIsPrimary {
                evidence: seen.evidence.to_message(),
                peer: primary.map_or("the peer".to_string(), DrbdLink::called),
            }
        }
        decision => FailoverRefusal::NotPermitted(decision.evidence()),
    })?;
    // Only somebody who names the domU can agree to lose its last writes.
    if permit.cause() != StartCause::Failover {
        let mut disks = local.disks.iter().filter_map(|name| here.disk(name));
        if let Some(disk) = disks.find(|disk| !disk.replica.is_up_to_date()) {
            return Err(FailoverRefusal::MayBeOld(disk.name().clone()));
        }
    }
    Ok(permit)
}

fn is_connected_to_all(disk: &DiskOnHost<'_>) -> bool {
    !disk.links.is_empty() && disk.links.iter().all(DrbdLink::is_connected)
}

/// The data that is lost if the domU is still running elsewhere.
pub(super) fn losses(here: &DomuOnHost<'_>, local: &LocalFacts) -> Vec<Message> {
    let mut warnings = Vec::new();
    for disk in local.disks.iter().filter_map(|name| here.disk(name)) {
        warnings.extend(loss(disk));
        warnings.extend(asynchronous_loss(disk));
    }
    warnings
}

/// With protocol A or B a write is complete before the peer has it on its disk.
fn asynchronous_loss(disk: &DiskOnHost<'_>) -> Option<Message> {
    let file = disk.file?;
    let protocol = disk
        .links
        .iter()
        .filter(|link| !link.is_connected() && !link.is_diskless)
        .filter_map(|link| file.peer_on(link.host()?)?.protocol.as_ref())
        .find(|protocol| matches!(protocol, Protocol::A | Protocol::B))?;
    Some(msg!(
        "WARNING: {} uses protocol {}: writes that the guest saw completed may be missing here.",
        disk.name(),
        protocol
    ))
}

fn loss(disk: &DiskOnHost<'_>) -> Option<Message> {
    let (replica, name) = (disk.replica, disk.name());
    if is_connected_to_all(disk) {
        // A Primary without a disk writes to the disk here. DRBD does not tell whether it had a
        // disk of its own while it was disconnected.
        let (peer, volume) = replica.uncompared()?;
        return Some(msg!(
            "{} is {} on {}. Only what was written there while DRBD was\ndisconnected will be lost.",
            name,
            volume.disk,
            DrbdLink::of(peer, disk.file).called()
        ));
    }
    let may_be_newest = replica
        .volumes
        .iter()
        .all(|volume| matches!(volume.disk, Disk::UpToDate | Disk::Consistent));
    Some(if replica.is_up_to_date() {
        msg!(
            "WARNING: if it is still running elsewhere, {} will split-brain,\nand one side's data will be lost.",
            name
        )
    } else if may_be_newest {
        msg!(
            "WARNING: the data of {} here may be older than on the dead host.",
            name
        )
    } else {
        msg!(
            "WARNING: the data of {} here is older than on the dead host: its last writes are lost.",
            name
        )
    })
}
