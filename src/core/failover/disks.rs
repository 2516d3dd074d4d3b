//! What DRBD on this host says about a failover: whether it is possible, and what may be lost.
//!
//! [`permit`] and [`check_missed_writes`] can refuse the failover of a domU. The other functions
//! word the warnings that the operator reads before confirming it.
//!
//! The rules depend on who asks. `failover DOMU` names the domU, and may start it from old data;
//! its permit has the cause [`StartCause::Failover`]. Any other failover, such as `failover ALL`,
//! needs the newest data, or the operator's consent to data that may be the newest.

use super::FailoverRefusal;
use crate::core::command::OwnCommand;
use crate::core::drbd::Protocol;
use crate::core::fleet::{DiskOnHost, Domu, DomuOnHost, DrbdLink, Fleet};
use crate::core::message::{Message, ToMessage};
use crate::core::names::ResourceName;
use crate::core::start::Decision;
use crate::core::start::{Permit, StartCause};
use crate::msg;

/// What this host knows about a domU that is to be failed over, without asking others.
#[derive(Debug, Clone)]
pub struct LocalFacts {
    /// The resources in the domU's config, without the shared ones.
    pub disks: Vec<ResourceName>,
    /// What [`crate::core::start::may_start`] says of a failover.
    pub permit: Result<Permit, Decision>,
    /// The disks that are only Consistent, although no absent host has newer data.
    pub disks_ahead_of_absent_hosts: Vec<ResourceName>,
    /// The operator of `failover ALL` has accepted disks that may be old.
    pub accepts_old_data: bool,
}

/// Returns the gate's permit, or refuses if the domU must not start here even if its host is dead.
pub(super) fn permit<'a>(
    here: &DomuOnHost<'_>,
    local: &'a LocalFacts,
) -> Result<&'a Permit, FailoverRefusal> {
    let permit = match &local.permit {
        Ok(permit) => permit,
        Err(decision) => return Err(refusal_for(decision, here)),
    };
    if !may_use_old_data(permit) {
        let mut disks = local.disks.iter().filter_map(|name| here.disk(name));
        if let Some(disk) = disks.find(|disk| !is_good_enough(disk, local)) {
            return Err(FailoverRefusal::DataMayBeOld(disk.name().clone()));
        }
    }
    Ok(permit)
}

/// Only `failover DOMU` may start a domU from old data. `failover ALL` may not.
fn may_use_old_data(permit: &Permit) -> bool {
    permit.cause() == StartCause::Failover
}

/// Turns the gate's decision against a start into the refusal of the failover.
fn refusal_for(decision: &Decision, here: &DomuOnHost<'_>) -> FailoverRefusal {
    match decision {
        // `Exists`: the domU has a domain here. It is healthy if it runs under its own name.
        Decision::Exists(found) if !found.is_healthy => {
            FailoverRefusal::DomainHere(found.evidence.to_message())
        }
        // A healthy `Ignored`: a disk is Primary on another host, and this host has no unexplained
        // Primary role for it. For a domU that is only on shared resources it means something else:
        // another host has said that it runs the domU.
        Decision::Ignored(found) if found.is_healthy && !here.is_only_on_shared_resources() => {
            let primary = here.links().find(|link| link.is_primary());
            FailoverRefusal::PeerIsPrimary {
                evidence: found.evidence.to_message(),
                peer: primary.map_or("the peer".to_string(), DrbdLink::display_name),
            }
        }
        // In all other cases, the refusal only repeats the gate's reason.
        decision => FailoverRefusal::NotPermitted(decision.evidence()),
    }
}

/// Warns of writes that only another survivor may have. Only `failover DOMU` gives them up; any
/// other failover is refused.
pub(super) fn check_missed_writes(
    domu: &Domu<'_>,
    permit: &Permit,
) -> Result<Vec<Message>, FailoverRefusal> {
    let mut warnings = Vec::new();
    for mismatch in domu.mismatches() {
        if !mismatch.has_missed_writes_on(domu.here().host) {
            continue;
        }
        if !may_use_old_data(permit) {
            return Err(FailoverRefusal::DataMayBeOld(mismatch.resource().clone()));
        }
        warnings.push(msg!(
            "WARNING: {}. They will be lost, unless you first run: {}",
            mismatch.message(),
            OwnCommand::Recover(&domu.name).to_string()
        ));
    }
    Ok(warnings)
}

/// Whether a failover that does not name the domU, such as `failover ALL`, may use this disk.
fn is_good_enough(disk: &DiskOnHost<'_>, local: &LocalFacts) -> bool {
    is_newest(disk, local) || (local.accepts_old_data && may_be_newest(disk))
}

/// Whether the disk here has the newest data, as far as this host can tell. UpToDate is not enough:
/// without fencing, a StandAlone Secondary stays so however long another host goes on without it.
fn is_newest(disk: &DiskOnHost<'_>, local: &LocalFacts) -> bool {
    let is_up_to_date =
        disk.replica.is_up_to_date() || local.disks_ahead_of_absent_hosts.contains(disk.name());
    is_up_to_date && !disk.may_have_stale_data()
}

/// Whether no disk state here rules out that the data is the newest.
fn may_be_newest(disk: &DiskOnHost<'_>) -> bool {
    let mut volumes = disk.replica.volumes.iter();
    volumes.all(|volume| volume.disk.may_be_newest())
}

fn is_connected_to_all(disk: &DiskOnHost<'_>) -> bool {
    !disk.links.is_empty() && disk.links.iter().all(DrbdLink::is_connected)
}

/// Warnings about the data that is lost if the domU is still running elsewhere.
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
    warnings.extend(quorum_warning(disconnected.clone()));
    // Data that is not known to be the newest suggests that the dead host has outlived this one.
    if disconnected.any(|disk| !is_newest(disk, local)) {
        warnings.push(mutual_failover_warning());
    }
    warnings
}

/// The warning for disks with a quorum, if there are any. DRBD ends their split brain by itself, in
/// favour of the side that has the quorum.
pub(crate) fn quorum_warning<'a>(
    mut disks: impl Iterator<Item = &'a DiskOnHost<'a>>,
) -> Option<Message> {
    if !disks.any(|disk| disk.configured.is_some_and(|file| file.quorum)) {
        return None;
    }
    Some(msg!(
        "WARNING: with a quorum, DRBD overwrites the dead host's disks unasked\nwhen it is back. To keep its data, copy them there before DRBD connects."
    ))
}

/// The warning for the case that the host that is now dead has outlived this one earlier. It may
/// then have gone on without this host, and may have declared it dead.
pub(crate) fn mutual_failover_warning() -> Message {
    msg!(
        "WARNING: the dead host may have gone on without this one. If it comes back\nand cannot reach this host, it may start its domUs again.\nKeep it off until the link works."
    )
}

/// Warns of tiebreakers that were not asked. A shared resource is not promoted, so a tiebreaker
/// that still sees the dead host cannot object.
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
    let file = disk.configured?;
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

/// The warning about what a failover loses of one disk, if it may lose anything.
fn data_loss_warning(disk: &DiskOnHost<'_>, local: &LocalFacts) -> Option<Message> {
    let (replica, name) = (disk.replica, disk.name());
    if is_connected_to_all(disk) {
        // DRBD compares the disks when it connects, so usually nothing is lost. But it skips a
        // peer's disk that is not attached, and so cannot tell whether the peer wrote to that disk
        // while they were disconnected. While connected, a Primary without a disk writes to the
        // disk here.
        let (peer, volume) = replica.uncompared_peer_volume()?;
        return Some(msg!(
            "{} is {} on {}. Only what was written there while DRBD was\ndisconnected will be lost.",
            name,
            volume.disk,
            DrbdLink::of(peer, disk.configured).display_name()
        ));
    }
    Some(if is_newest(disk, local) {
        msg!(
            "WARNING: if it is still running elsewhere, {} will split-brain,\nand one side's data will be lost.",
            name
        )
    } else if may_be_newest(disk) {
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
