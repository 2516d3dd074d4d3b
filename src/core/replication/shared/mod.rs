//! Judges the state of a shared resource: whether a domU on it may be handed over to another host,
//! and how to make it usable. `split_brain` finds and describes its split brains.
//!
//! A shared resource is Primary on two hosts, and has the disks of many domUs. Throughout, `file`
//! is the resource as drbd.conf describes it.

mod split_brain;

pub(crate) use split_brain::{SharedSide, SharedSplitBrain};

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{ConfiguredPeer, Disk, Replica, ResourceConfig, Role};
use crate::core::replication::connect;
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::ResourceView;
use crate::msg;

/// Whether both this host and `other` have every write, and can go on writing.
///
/// Both hosts are Primary already, so there is no promotion that DRBD could refuse if the link is
/// cut. And each host notices a cut link by itself, up to ten seconds apart. So both hosts make
/// this check, after the guest was suspended.
pub(crate) fn check_handover(resource: &ResourceView, other: &HostName) -> Result<(), Message> {
    let replica = &resource.replica;
    let links = resource.links_towards(other);
    let is_ready = |link: &DrbdLink<'_>| link.is_primary() && link.is_up_to_date();
    if replica.role == Role::Primary
        && replica.is_up_to_date()
        && !links.is_empty()
        && links.iter().all(is_ready)
    {
        return Ok(());
    }
    Err(msg!(
        "{} is not Primary, UpToDate and connected on both hosts: {}",
        replica.resource,
        replica.describe()
    ))
}

/// The problem if drbd.conf does not say which hosts share a resource. A start needs the answer of
/// each of them.
pub(crate) fn unnamed_hosts_problem(file: &ResourceConfig) -> Option<(Message, Advice)> {
    if file.peers.iter().all(ConfiguredPeer::is_one_host) {
        return None;
    }
    let what = msg!(
        "drbd.conf does not tell which hosts share {}, so they cannot be asked before a start",
        file.resource
    );
    let advice = msg!("Give each host an \"on HOST\" section of its own, instead of \"floating\".");
    Some((what, Advice::Do(advice)))
}

/// The advice to promote a shared resource. Without its peer that may begin a split brain, so the
/// advice then holds only if the peer is dead.
pub(crate) fn how_to_promote(replica: &Replica, file: Option<&ResourceConfig>) -> Advice {
    let command = format!("drbdadm primary {}", replica.resource);
    let links = links(replica, file);
    let Some(absent) = links.iter().find(|link| !link.is_connected()) else {
        return Advice::Fix(command);
    };
    let needs_force = warning_if_only_force_promotes(replica).is_some();
    if !needs_force {
        return Advice::If(msg!("{} is dead", absent.display_name()), command);
    }
    let condition = msg!(
        "{} is dead, and its last writes may be lost",
        absent.display_name()
    );
    Advice::If(
        condition,
        format!("drbdadm primary --force {}", replica.resource),
    )
}

/// The warning of old data, for a resource that DRBD promotes only with `--force`. `None` for any
/// other. The operator must see it before forcing: that makes the disk UpToDate, so no later start
/// could warn of its data.
fn warning_if_only_force_promotes(replica: &Replica) -> Option<Message> {
    // With a connected peer that is UpToDate, DRBD promotes without force.
    let has_good_peer = links(replica, None)
        .iter()
        .any(|link| link.is_connected() && link.is_up_to_date());
    if has_good_peer {
        return None;
    }
    // No domU can start from a disk that is Inconsistent or gone, so forcing is not advised.
    let volumes = &replica.volumes;
    if volumes.iter().any(|volume| volume.disk.is_unusable()) {
        return None;
    }
    let has = |state: Disk| volumes.iter().any(|volume| volume.disk == state);
    if has(Disk::Outdated) {
        Some(msg!(
            "WARNING: DRBD {} is Outdated here: every domU on it would start on old data.",
            replica.resource
        ))
    } else if has(Disk::Consistent) {
        Some(msg!(
            "WARNING: DRBD {} is only Consistent here: another host may have newer data.",
            replica.resource
        ))
    } else {
        None
    }
}

/// The advice that makes a resource usable here, for a missing disk that may lie on it. Empty if
/// the resource is Primary already.
pub(crate) fn how_to_prepare(
    name: &ResourceName,
    replica: Option<&Replica>,
    file: Option<&ResourceConfig>,
) -> Vec<Advice> {
    // "It" is the missing disk, which the caller's message names.
    let condition = msg!("it is on DRBD {}", name);
    match replica.filter(|replica| replica.is_up()) {
        None => {
            let up = Advice::If(condition, format!("drbdadm up {name}"));
            // `up` also connects. If that is not safe, other advice takes its place.
            vec![connect::guard_adjust_advice(up, file, None)]
        }
        Some(replica) if replica.role == Role::Primary => Vec::new(),
        Some(replica) => {
            let warning = warning_if_only_force_promotes(replica);
            let mut advice = Vec::from_iter(warning.map(Advice::Do));
            advice.push(how_to_promote(replica, file).when(condition));
            advice
        }
    }
}
