//! Decides whether this host has the current data of a shared resource.
//!
//! [`proof`] goes mainly by what DRBD shows here. That can be out of date or incomplete, so
//! [`check_links`] and [`check_no_writes_missed`] compare it with the answer of each other host.
//! Whether another host runs the domU is not decided here, but in [`super::answers`].

use super::{is_rollback_from, leads_to_this_host};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Peer, Replica, Role};
use crate::core::replication::absent_host::RunsGuest;
use crate::core::replication::shared::{SharedSplitBrain, how_to_promote};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::start::claim::Proof;
use crate::core::start::replicas::ResourceFacts;
use crate::core::start::{StartCause, StartFacts, absent, replicas};
use crate::core::storage::{DiskKind, shared_resources_of};
use crate::core::view::DomuView;
use crate::msg;

/// What shows that this host has the current data of a shared resource. The resource must already
/// be Primary and take writes here, because a start never promotes it.
pub(crate) fn proof(facts: &StartFacts<'_>, name: &ResourceName) -> Result<Proof, Note> {
    let (Some(replica), Some(file)) = (facts.replica(name), facts.resource_config(name)) else {
        return Err(replicas::objection_to_resource_down(facts, name));
    };
    let resource = ResourceFacts {
        facts,
        replica,
        configured: file,
    };
    resource.check_all_in_kernel()?;
    if replica.role != Role::Primary {
        let what = msg!("DRBD {} is {} here", name, replica.role);
        return Err(Note::new(what, Some(how_to_promote(replica, Some(file)))));
    }
    if !replica.suspended.is_empty() || resource.lacks_quorum() {
        let what = msg!("DRBD {} does not take writes here", name);
        let see = Advice::See(format!("drbdadm status {name}"));
        return Err(Note::new(what, [see]));
    }
    let proof = proof_by_peers(resource)?;
    // Other starts wait if the data here may be old. A failover is the way to start all the same,
    // so it only needs a usable disk.
    if facts.cause.is_failover() {
        replicas::check_usable(replica)?;
    } else if let Some(objection) = resource.objection_to_data() {
        return Err(objection);
    }
    Ok(proof)
}

/// The proof that no absent peer of a shared resource has newer data, or why there is none.
fn proof_by_peers(resource: ResourceFacts<'_>) -> Result<Proof, Note> {
    let (facts, name, links) = (resource.facts, resource.name(), resource.links());
    if links.iter().all(DrbdLink::is_connected) {
        // This proof is named after its use for a domU's own resource. On a shared resource it only
        // means that all peers are connected, whatever their roles.
        return Ok(Proof::AllPeersSecondary);
    }
    // A rollback needs no link to the target of the failed move, because the guest has just written
    // to the disk here. The target still has to answer over ssh that it does not have the domU.
    if links
        .iter()
        .all(|link| link.is_connected() || is_rollback_from(facts, link))
    {
        return Ok(Proof::DisconnectedForMove);
    }
    // This holds for a failover too: after a split brain, an admin must decide whose data is right.
    check_not_split(name, &links)?;
    // In a failover, the operator or the cluster vouches that the absent hosts are off.
    if facts.cause.is_failover() {
        return Ok(Proof::DeadPeers);
    }
    // An absent host without a disk has no data of its own. It can only write to the disk of a
    // third host, and `check_no_writes_missed` looks for that in the third host's answer.
    let mut absent = links
        .iter()
        .filter(|it| !it.is_diskless && !it.is_connected());
    let Some(absent_link) = absent.clone().next() else {
        return Ok(Proof::PeersWithoutData);
    };
    // No promotion follows that an Outdated mark would protect, so only death counts. Pacemaker has
    // its own rules for that.
    let is_dead = |link| absent::verdict(facts, name, link).runs_guest == RunsGuest::Dead;
    if !facts.cause.is_for_cluster() && absent.all(is_dead) {
        return Ok(Proof::DeclaredDeadEarlier);
    }
    Err(objection_to_absent_host(resource, absent_link))
}

/// Explains why a host that has a disk and is not connected prevents the start. If that host has
/// answered, and its answer shows a split brain, that is the explanation.
fn objection_to_absent_host(resource: ResourceFacts<'_>, link: &DrbdLink<'_>) -> Note {
    if let Some(there) = absent::answer_of(resource.facts, link)
        && let Some(split) = SharedSplitBrain::of(resource.name(), &[there])
    {
        return split.note();
    }
    match link.peer {
        Some(peer) => resource.objection_to_peer(peer),
        None => msg!("DRBD {} has no peer", resource.name()).into(),
    }
}

/// Refuses if the replica is StandAlone towards a host with a disk.
fn check_not_split(name: &ResourceName, links: &[DrbdLink<'_>]) -> Result<(), Note> {
    if links.iter().any(|it| it.is_standalone() && !it.is_diskless) {
        let what = msg!("DRBD {} is StandAlone, perhaps a split brain", name);
        return Err(Note::new(what, [OwnCommand::StatusOfFleet.as_see()]));
    }
    Ok(())
}

/// Refuses if the domU writes to a disk that only one host at a time can use, such as a thin
/// volume, and the resource below it allows two Primaries and is StandAlone. [`proof`] is not asked
/// about such a disk, but after a split brain this host may have its old data.
pub(crate) fn check_one_host_disks_not_split(facts: &StartFacts<'_>) -> Result<(), Note> {
    if facts.cause == StartCause::ColdRollback {
        return Ok(());
    }
    for disk in facts.disks.iter().filter(|disk| disk.is_writable_disk()) {
        let DiskKind::OneHostAtATime(stack, _) = disk.kind() else {
            continue;
        };
        for name in &stack.resources {
            let file = facts.resource_config(name);
            if file.is_some_and(|it| it.options.two_primaries) {
                check_not_split(name, &facts.links(name))?;
            }
        }
    }
    Ok(())
}

/// The proof in words, to explain why a start was allowed.
pub(crate) fn describe_proof(replica: &Replica, proof: Proof) -> Message {
    match proof {
        Proof::AllPeersSecondary => msg!(
            "the shared resource {} is connected and UpToDate",
            replica.resource
        ),
        _ => replicas::describe_proof(replica, proof),
    }
}

/// Checks, just before the domU is created, that the resource is still Primary and has the same
/// connections as at the decision. A host that has connected since was not asked about the domU.
pub(crate) fn check_unchanged(before: &Replica, now: &Replica) -> Result<(), Message> {
    let connected = |replica: &Replica| -> Vec<String> {
        let links = links(replica, None).into_iter();
        let connected = links.filter(DrbdLink::is_connected);
        connected.map(|link| link.display_name()).collect()
    };
    if now.role == Role::Primary && connected(now) == connected(before) {
        return Ok(());
    }
    Err(msg!("DRBD has changed meanwhile: {}", now.describe()))
}

/// Refuses if the host `there` has lost its link to this one, while DRBD here still shows the link
/// as connected. That host may have written alone since.
pub(super) fn check_links(facts: &StartFacts<'_>, there: &DomuView) -> Result<(), Note> {
    for resource in &there.shared_replicas {
        let name = &resource.replica.resource;
        let links_here = facts.links(name);
        let has_lost_this_host =
            |link: &DrbdLink<'_>| !link.is_connected() && leads_to_this_host(link, &links_here);
        let seems_connected =
            |link: &DrbdLink<'_>| link.is_connected() && link.may_lead_to(&there.host);
        if links_here.iter().any(seems_connected) && resource.links().iter().any(has_lost_this_host)
        {
            let what = msg!("DRBD {} is not connected on {}", name, there.host);
            let see = OwnCommand::StatusOfFleet.as_see();
            return Err(Note::new(what, [see]));
        }
    }
    Ok(())
}

/// Refuses if the host `there` has writes that did not reach this one.
///
/// That takes three hosts. A third host is Primary, and loses only its link to this host. It goes
/// on writing to `there`, which marks those blocks as out of sync with this host. The disk here
/// stays UpToDate all the while.
pub(super) fn check_no_writes_missed(facts: &StartFacts<'_>, there: &DomuView) -> Result<(), Note> {
    let out_of_sync = |link: &DrbdLink<'_>| link.peer.map_or(0, Peer::differing_kib);
    let shared = shared_resources_of(facts.disks);
    for resource in &there.differing_replicas {
        let name = &resource.replica.resource;
        let links_here = facts.links(name);
        // The third host may be connected again by now, and the writes still be missing here. So
        // it only matters whether there is one.
        let has_third_host = links_here.len() >= 2;
        if !shared.contains(&name) || !has_third_host {
            continue;
        }
        let links_there = resource.links();
        let to_there = links_here
            .iter()
            .find(|link| link.leads_only_to(&there.host));
        let to_here = links_there
            .iter()
            .find(|link| leads_to_this_host(link, &links_here));
        // An online verify marks blocks as out of sync too, but the same ones on both hosts. So
        // writes were missed only if the other host has marked more than this one.
        if let (Some(to_there), Some(to_here)) = (to_there, to_here)
            && out_of_sync(to_here) > out_of_sync(to_there)
        {
            let what = msg!(
                "DRBD {} on {} has writes that this host lacks",
                name,
                there.host
            );
            let advice = Advice::Do(msg!(
                "Start it on {}, with a copy of its config. To repair the disk here, see \"After an online verify\" in docs/shared-storage.md.",
                there.host
            ));
            return Err(Note::new(what, [advice]));
        }
    }
    Ok(())
}
