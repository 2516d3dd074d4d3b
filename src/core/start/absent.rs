//! Collects what the gate knows of each host that is absent or has lost its disk, and finds the proof
//! that their [`HostVerdict`]s give together.
//!
//! A *link* is the connection of one resource to one peer, and the peer is *absent* if the link is
//! not connected. With three or more disks, this host's view is not enough: an absent peer may have
//! caught up through another host. So each *survivor*, which is a connected peer with a disk, must
//! confirm in its view what this host sees.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::outdating::{self, Age};
use crate::core::drbd::{Disk, Replica, Role};
use crate::core::replication::absent_host::{
    AbsentHost, DrbdContact, HostVerdict, RunsGuest, SshAnswer, age_of,
};
use crate::core::replication::mismatch::HostReplica;
use crate::core::replication::thirds;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::start::StartFacts;
use crate::core::start::claim::Proof;
use crate::core::start::replicas::ResourceFacts;
use crate::core::storage::own_resources_of;
use crate::core::stored::dead_host::DiskDeclaration;
use crate::core::view::DomuView;
use crate::msg;

/// The verdict on the host behind one link of this resource.
pub(super) fn verdict(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    link: &DrbdLink<'_>,
) -> HostVerdict {
    let mut survivors = facts.links(name);
    survivors.retain(|it| it.is_connected() && !it.is_diskless && !it.has_lost_its_disk());
    let there = answer_of(facts, link);
    let are_all_ahead = survivors.iter().all(|survivor| {
        let mut ahead_of = answer_of(facts, survivor)
            .into_iter()
            .flat_map(|it| &it.ahead_of_absent_hosts);
        ahead_of.any(|(resource, host)| resource == name && link.leads_only_to(host))
    });
    let replica_on = |survivor: &DrbdLink<'_>| answer_of(facts, survivor)?.replica(name);
    let is_shown_outdated_by = |survivor: &DrbdLink<'_>| {
        let mut links_there = replica_on(survivor).into_iter().flat_map(|it| it.links());
        links_there.any(|it| {
            let is_to_it = link.host().is_some_and(|host| it.leads_only_to(host));
            is_to_it && DrbdContact::of(&it) == DrbdContact::Waiting && it.is_outdated()
        })
    };
    let mut outlived = facts.outlived_peer_disks.iter();
    let is_outlived = outlived.any(|it| it.resource == *name && link.leads_only_to(&it.host));
    // Only the host's own record rules out that it has gone on. The preview, which has no answers,
    // assumes the best, so that the start goes on to ask.
    let has_told_its_record = there.is_some();
    // A resync between the survivors rewrites their bitmap UUIDs, but keeps what the host lacks.
    let have_all_written_past_it = survivors.iter().all(|survivor| {
        let both = replica_on(survivor).zip(link.host());
        let written = both.and_then(|(it, host)| it.kib_written_without(host));
        written.is_some_and(|kib| kib > 0)
    });
    let is_outlived = is_outlived
        && ((has_told_its_record && have_all_written_past_it)
            || (link.is_connected() && !facts.answers.were_asked));
    let is_dead = is_declared_dead(facts, name, link) && are_all_ahead && !link.is_connected();
    let answer = there.map_or(SshAnswer::None, |it| answer_about(facts, it, name));
    AbsentHost {
        answer,
        // A disk that is back can speak for itself.
        is_behind: is_dead
            || (is_outlived && (link.is_connected() || answer == SshAnswer::NoReplica)),
        is_dead,
        // DRBD here recorded that at the loss, and cannot know of a forced promotion since.
        is_outdated_for_all: link.is_outdated()
            && !survivors.is_empty()
            && survivors.iter().all(is_shown_outdated_by),
        ..AbsentHost::of(link)
    }
    .verdict()
}

fn answer_about(facts: &StartFacts<'_>, there: &DomuView, name: &ResourceName) -> SshAnswer {
    let may_go_on = facts
        .replica(name)
        .zip(facts.resource_config(name))
        .is_some_and(|(replica, file)| outdating::may_go_on_alone(replica, file));
    if !facts.cause.may_outdate_peers() || !may_go_on {
        SshAnswer::None
    } else if has_lost_its_data(facts, there, name) {
        SshAnswer::NoReplica
    } else {
        age_on(facts, there, name).map_or(SshAnswer::None, SshAnswer::Idle)
    }
}

/// A host without its disk may still reach a good one. If this host is connected to that too, DRBD
/// lets only one of the two become Primary.
fn has_lost_its_data(facts: &StartFacts<'_>, there: &DomuView, name: &ResourceName) -> bool {
    let Some(theirs) = there.replica(name) else {
        return false;
    };
    let (replica, ours) = (&theirs.replica, facts.links(name));
    let is_shared = |link: &DrbdLink<'_>| {
        let mut all = ours.iter();
        !link.is_connected() || all.any(|it| it.hosts == link.hosts && it.is_secondary())
    };
    let is_idle_client = replica.role == Role::Secondary
        && !replica.has_late_disk
        && replica.volumes.iter().all(|it| it.disk.is_lost())
        && theirs.links().iter().all(is_shared);
    replica.has_lost_its_data() || is_idle_client
}

fn age_on(facts: &StartFacts<'_>, there: &DomuView, name: &ResourceName) -> Option<Age> {
    let theirs = HostReplica::of(&there.host, there.replica(name)?);
    let own = facts.answers.own_generations.get(name)?;
    age_of(theirs, &facts.links(name), own)
}

/// The proof that lets a domU start although peers are absent. `None` if no peer is absent, or one
/// of them is in the way.
pub(super) fn proof_despite_absent_peers(resource: ResourceFacts<'_>) -> Option<Proof> {
    if is_disconnected_for_move(resource) {
        return Some(Proof::DisconnectedForMove);
    }
    let (facts, name, all_links) = (resource.facts, resource.name(), resource.links());
    let mut in_the_way = all_links.clone();
    in_the_way.retain(|link| !link.is_secondary());
    // Pacemaker has its own rules for absent hosts. With the only disk here, nothing shows that a host
    // without one has lost it too.
    if facts.cause.is_for_cluster()
        || in_the_way.is_empty()
        || all_links.iter().all(|link| link.is_diskless)
    {
        return None;
    }
    let mut of_disks = Vec::new();
    for link in &in_the_way {
        let verdict = verdict(facts, name, link);
        if !verdict.allows_start() || !DrbdContact::of(link).allows_bid() {
            return None;
        }
        if !link.is_diskless {
            of_disks.push((link, verdict.runs_guest));
        }
    }
    let is_dead = |(_, runs): &(_, RunsGuest)| *runs == RunsGuest::Dead;
    // Without the quorum that drbd.conf asks for, the guest could not write. Only force gives it.
    if resource.lacks_quorum() && (of_disks.is_empty() || !of_disks.iter().all(is_dead)) {
        return None;
    }
    let rests_on_answer = |(link, runs): &(&DrbdLink<'_>, RunsGuest)| {
        *runs == RunsGuest::NotAfterBid
            || answer_of(facts, link).is_some_and(|it| has_lost_its_data(facts, it, name))
    };
    Some(if of_disks.iter().any(is_dead) {
        Proof::DeclaredDeadEarlier
    } else if of_disks.iter().any(rests_on_answer) {
        Proof::OutdatedOverSsh
    } else {
        Proof::PeersWithoutData
    })
}

/// The hosts that have to outdate their replicas of this resource before its promotion.
pub(super) fn hosts_to_outdate(facts: &StartFacts<'_>, name: &ResourceName) -> Vec<HostName> {
    let mut links = facts.links(name);
    links.retain(|link| verdict(facts, name, link).runs_guest == RunsGuest::NotAfterBid);
    links.into_iter().flat_map(|link| link.hosts).collect()
}

/// What the answer of an absent host tells of why no proof was found, beyond what DRBD shows.
pub(super) fn objection_by_answers(facts: &StartFacts<'_>, name: &ResourceName) -> Option<Note> {
    let mut absent = facts.links(name);
    absent.retain(|link| !link.is_secondary());
    let are_waiting = absent.iter().all(|it| DrbdContact::of(it).allows_bid());
    if !facts.cause.may_outdate_peers() || !are_waiting {
        return None;
    }
    absent.retain(|link| !link.is_diskless);
    let mut answers = absent.iter().filter_map(|link| answer_of(facts, link));
    if let Some(there) = answers.clone().find(|it| is_better_host(facts, it, name)) {
        let what = msg!("{} has the current data of DRBD {}", there.host, name);
        let start = Advice::start_if_wanted(facts.domu);
        return Some(Note::new(what, [start.on(&there.host)]));
    }
    let there = answers.find(|it| answer_about(facts, it, name) == SshAnswer::NoReplica)?;
    let (domu, host) = (facts.domu, &there.host);
    Some(outdating::objection_to_lost_disk(domu, name, host))
}

/// Whether the start belongs on that host, because of this resource. No other may speak against it.
fn is_better_host(facts: &StartFacts<'_>, there: &DomuView, name: &ResourceName) -> bool {
    let is_current_there = |name: &ResourceName| {
        there
            .replica(name)
            .is_some_and(|it| it.replica.may_be_newest())
            && matches!(age_on(facts, there, name), Some(Age::Equal | Age::Newer))
    };
    let is_old_here = age_on(facts, there, name) == Some(Age::Newer)
        || !facts.replica(name).is_some_and(Replica::may_be_newest);
    is_old_here
        && own_resources_of(facts.disks)
            .into_iter()
            .all(is_current_there)
}

/// Whether this start is part of a cold move whose two ends have disconnected all other hosts with
/// a disk. They did so while the guest still ran, so those hosts cannot have started the domU (see
/// [`thirds`]). The two ends stay connected, so DRBD keeps them from both becoming Primary.
fn is_disconnected_for_move(resource: ResourceFacts<'_>) -> bool {
    let (facts, links) = (resource.facts, resource.links());
    // The entry of the move names its other end.
    let Some(entry) = facts.state_entry.filter(|_| facts.cause.is_cold_move()) else {
        return false;
    };
    let disconnected_by_both_ends = &facts.answers.disconnected_for_move;
    let is_harmless = |link: &DrbdLink<'_>| link.is_secondary() || !link.is_connected();
    disconnected_by_both_ends.contains(resource.name())
        && thirds::are_thirds_disconnected(&links, &entry.host)
        && links.iter().all(is_harmless)
        && !resource.lacks_quorum()
}

/// The declarations that the host behind this link is dead, for this resource.
pub(super) fn declarations<'a>(
    facts: &StartFacts<'a>,
    name: &ResourceName,
    link: &DrbdLink<'_>,
) -> Vec<&'a DiskDeclaration> {
    let all = facts.dead_peers.iter();
    all.filter(|dead| dead.resource == *name && link.leads_only_to(&dead.host))
        .collect()
}

/// Whether such a declaration still counts: the bitmap UUIDs are unchanged, so DRBD has not been
/// connected to that host since.
pub(super) fn is_declared_dead(
    facts: &StartFacts<'_>,
    name: &ResourceName,
    link: &DrbdLink<'_>,
) -> bool {
    let mut all = declarations(facts, name, link).into_iter();
    all.any(|dead| dead.check_still_counts().is_ok())
}

/// Counts the Consistent volumes of a replica as UpToDate. DRBD cannot tell whether the absent hosts
/// have newer data, but their verdicts can.
pub(super) fn with_consistent_as_up_to_date(mut replica: Replica) -> Replica {
    for volume in &mut replica.volumes {
        if volume.disk == Disk::Consistent {
            volume.disk = Disk::UpToDate;
        }
    }
    replica
}

/// The view that the host behind this link has sent, if it has answered.
pub(super) fn answer_of<'a>(facts: &StartFacts<'a>, link: &DrbdLink<'_>) -> Option<&'a DomuView> {
    let mut answers = facts.answers.views.iter();
    answers.find(|there| link.leads_only_to(&there.host))
}
