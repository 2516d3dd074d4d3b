//! The gate's rules for a domU on a shared resource, which is Primary on several hosts at once.
//!
//! There the roles of DRBD cannot show whether another host runs the domU. DRBD only has to show
//! that the data here is current ([`proof`]). Each other host has to say itself that it does not
//! have the domU ([`check_answers`]), unless it is [idle](super::idle_peer).
//!
//! This host asks while it holds the domU's lock, and keeps the lock until the domain exists. So of
//! two hosts that start the domU together, at least one finds the other's lock or its domain.
//! [`should_wait_for_rivals`] says which of them goes on.
//!
//! A host that is asked lists its domains first, and reads the lock afterwards. If a start there
//! ends in between, the answer shows neither. So each host is asked twice: the second answer has
//! that domain. The first answers are `first_snapshots`, and the second ones `snapshots`.
//!
//! The other functions look for disks that another domU uses, or that differ between the hosts.
//! A [`Note`] that one of them returns is the reason to refuse the start, with advice. Many checks
//! are skipped for a `ColdRollback`, the start on the source after a failed cold move: the guest
//! has just run on these disks, and should not stay down.

use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::drbd::connect;
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::fleet::{DomuOnHost, DrbdLink, links};
use crate::core::lifecycle::configs;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot};
use crate::core::start::claim::Proof;
use crate::core::start::replicas::{self};
use crate::core::start::{Decision, NoStartReason, StartCause, StartFacts, absent, idle_peer};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::core::storage::shared::{
    SharedSplitBrain, how_to_prepare, how_to_promote, unnamed_hosts_problem,
};
use crate::core::storage::{
    DiskKind, DiskUse, DiskUser, ExclusiveReason, shared_resources_of, writable_disks_only_in,
};
use crate::msg;

/// The objection if the device or file of a disk does not exist here. The advice prepares each
/// resource on which the disk may lie, and then activates the disk.
pub(super) fn missing_disk(facts: &StartFacts<'_>) -> Option<Note> {
    let disk = facts.disks.iter().find(|disk| disk.is_missing())?;
    let mut advice = Vec::new();
    for name in &disk.may_be_on {
        advice.extend(how_to_prepare(
            name,
            facts.replica(name),
            facts.resource_config(name),
        ));
    }
    advice.push(disk.how_to_activate(None));
    let what = msg!("disk {} ({}) is not there", disk.vdev, disk.target);
    Some(Note::new(what, advice))
}

/// What shows that this host has the current data of a shared resource.
pub(super) fn proof(facts: &StartFacts<'_>, name: &ResourceName) -> Result<Proof, Note> {
    let (Some(replica), Some(file)) = (facts.replica(name), facts.resource_config(name)) else {
        let up = Advice::Fix(format!("drbdadm up {name}"));
        let up = connect::guard_adjust_advice(up, facts.resource_config(name), None);
        return Err(Note::new(msg!("DRBD {} is down", name), Some(up)));
    };
    if let Some((what, advice)) = file.describe_missing_in_kernel(replica) {
        return Err(Note::new(what, advice));
    }
    if replica.role != Role::Primary {
        let what = msg!("DRBD {} is {} here", name, replica.role);
        return Err(Note::new(what, Some(how_to_promote(replica, Some(file)))));
    }
    if !replica.suspended.is_empty() || file.lacks_quorum(replica) {
        let what = msg!("DRBD {} does not take writes here", name);
        return Err(Note::new(
            what,
            Some(Advice::See(format!("drbdadm status {name}"))),
        ));
    }
    let proof = proof_by_peers(facts, replica, file)?;
    // Other starts wait if the data here may be old. A failover is the way to start all the same,
    // so it only needs a usable disk.
    if facts.cause.is_failover() {
        replicas::check_usable(replica)?;
    } else if let Some(objection) = replicas::objection_to_data(replica, file, facts) {
        return Err(objection);
    }
    Ok(proof)
}

/// The proof that no absent peer of a shared resource has newer data, or why there is none.
fn proof_by_peers(
    facts: &StartFacts<'_>,
    replica: &Replica,
    file: &ResourceConfig,
) -> Result<Proof, Note> {
    let links = links(replica, Some(file));
    let Some(first_absent) = links.iter().find(|link| !link.is_connected()) else {
        // On a shared resource this proof only means that all peers are connected.
        return Ok(Proof::AllPeersSecondary);
    };
    // After a failed cold move the domU may start again without a link to the target, because it
    // has just written to this side. The target still has to answer: see `must_answer`.
    if links
        .iter()
        .all(|link| link.is_connected() || is_rollback_from(facts, link))
    {
        return Ok(Proof::DisconnectedForMove);
    }
    // This holds for a failover too: after a split brain, an admin must decide whose data is right.
    check_not_split(replica, &links)?;
    if facts.cause.is_failover() {
        return Ok(Proof::DeadPeers);
    }
    // A host without a disk writes only to other hosts: see `check_no_writes_missed`.
    let is_absent_with_disk = |link: &DrbdLink<'_>| !link.is_connected() && !link.is_diskless;
    if !links.iter().any(is_absent_with_disk) {
        return Ok(Proof::PeersWithoutData);
    }
    if absent::are_declared_dead(facts, &replica.resource, &links) {
        return Ok(Proof::DeclaredDeadEarlier);
    }
    // There is no proof. What remains is to find the best explanation.
    let absent_link = links
        .iter()
        .find(|link| is_absent_with_disk(link))
        .unwrap_or(first_absent);
    let answer = absent::answer_of(facts, absent_link);
    if let Some(split) = answer.and_then(|there| SharedSplitBrain::of(&replica.resource, &[there]))
    {
        return Err(split.note());
    }
    Err(match absent_link.peer {
        Some(peer) => replicas::objection_to_peer(facts, file, peer),
        None => Note::new(msg!("DRBD {} has no peer", replica.resource), None),
    })
}

/// Refuses if the replica is StandAlone towards a host with a disk.
fn check_not_split(replica: &Replica, links: &[DrbdLink<'_>]) -> Result<(), Note> {
    if !links
        .iter()
        .any(|link| link.is_standalone() && !link.is_diskless)
    {
        return Ok(());
    }
    let what = msg!(
        "DRBD {} is StandAlone, perhaps a split brain",
        replica.resource
    );
    let see = OwnCommand::StatusOfFleet.as_see();
    Err(Note::new(what, Some(see)))
}

/// Refuses if a disk that only one host can use lies on a shared resource that is StandAlone. A
/// thin volume can be such a disk, and after a split brain this host may have its old data.
pub(super) fn check_below_one_host_disks(facts: &StartFacts<'_>) -> Result<(), Note> {
    if facts.cause == StartCause::ColdRollback {
        return Ok(());
    }
    for disk in facts.disks.iter().filter(|disk| disk.is_writable_disk()) {
        let DiskKind::OneHostAtATime(stack, _) = disk.kind() else {
            continue;
        };
        for name in &stack.resources {
            if let (Some(replica), Some(file)) = (facts.replica(name), facts.resource_config(name))
                && file.options.two_primaries
            {
                check_not_split(replica, &links(replica, Some(file)))?;
            }
        }
    }
    Ok(())
}

/// The evidence for a start.
pub(super) fn describe_proof(replica: &Replica, proof: Proof) -> Message {
    match proof {
        Proof::AllPeersSecondary => msg!(
            "the shared resource {} is connected and UpToDate",
            replica.resource
        ),
        Proof::DisconnectedForMove => msg!("it has just run here on {}", replica.resource),
        _ => replicas::describe_proof(replica, proof),
    }
}

/// Checks just before the creation that nothing has changed since the decision. A host that has
/// connected since was not asked.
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

/// The decision if another host has said that it has the domU.
pub(super) fn found_elsewhere(facts: &StartFacts<'_>) -> Option<Decision> {
    for there in facts
        .answers
        .snapshots
        .iter()
        .chain(&facts.answers.first_snapshots)
    {
        if there.running_domain().is_some() || there.is_rebooting {
            return Some(Decision::Ignored(NoStartReason {
                evidence: msg!("running on {}", there.host).into(),
                is_healthy: true,
                is_stopped_on_purpose: false,
            }));
        }
        if let Some(found) = there.domains.first() {
            let state = found.domain.state.to_message();
            return Some(Decision::wait(msg!("it is {} on {}", state, there.host)));
        }
    }
    None
}

/// The reason to leave a domU alone that the state file has on another host. Only the answer of
/// that host can contradict it.
pub(super) fn migrated_reason(facts: &StartFacts<'_>, entry: &StateEntry) -> NoStartReason {
    let (domu, host) = (facts.domu, &entry.host);
    let answers = &facts.answers.snapshots;
    // That host has answered, and has neither the domU nor its lock, and has not sent it on.
    let is_stopped = found_elsewhere(facts).is_none()
        && answers.iter().any(|there| {
            there.host.same_host(host)
                && there.migrated_to().is_none()
                && there.lock_holder().is_none()
        });
    let mut shared_links = links_of_shared_resources(facts).into_iter();
    let is_cut_off = shared_links.any(|link| !link.is_connected() && link.may_lead_to(host));
    let is_away = entry.state == MigrationState::Away;
    let evidence = if is_stopped {
        // Any other state than `Away` is left to `recover`.
        let advice = if is_away {
            facts.how_to_start_after_end_on(host)
        } else {
            Advice::recover(domu)
        };
        Note::new(msg!("stopped on {}", host), [advice])
    } else if is_away && is_cut_off {
        // DRBD has lost that host, so it may have died with the domU.
        Note::new(msg!("on {}", host), [Advice::failover_if_dead(host, domu)])
    } else {
        msg!("on {}", host).into()
    };
    NoStartReason {
        evidence,
        is_healthy: !is_stopped,
        is_stopped_on_purpose: false,
    }
}

/// Refuses unless the answers show that no other host has the domU or is starting it. [`proof`] has
/// dealt with the hosts that have a disk and are not connected.
pub(super) fn check_answers(facts: &StartFacts<'_>) -> Result<(), Note> {
    let answers = facts.answers;
    for there in answers.snapshots.iter().chain(&answers.first_snapshots) {
        if may_be_starting_domu(there, facts.cause, facts.state_entry) {
            return Err(msg!("{} may be starting it", there.host).into());
        }
        // In a cold move, the unfinished migration is that move itself.
        if there.has_migration_in_flight() && !facts.cause.is_cold_move() {
            let what = msg!("{} has an unfinished migration of it", there.host);
            return Err(Note::new(what, [Advice::recover(facts.domu)]));
        }
        // The gate calls `found_elsewhere` only for a domU without a resource of its own, so this
        // looks for the domU again. A dying domain runs no guest any more.
        if let Some(found) = there.domains.iter().find(|found| !found.domain.state.dying) {
            let state = found.domain.state.to_message();
            return Err(msg!("it is {} on {}", state, there.host).into());
        }
        if there.is_rebooting {
            return Err(msg!("running on {}", there.host).into());
        }
        // These two ask whether the data here is current. In a rollback the guest has just written
        // it.
        if facts.cause != StartCause::ColdRollback {
            check_links(facts, there)?;
            check_no_writes_missed(facts, there)?;
        }
        check_users(facts, there)?;
        check_volumes(facts, there)?;
    }
    check_all_have_answered(facts)
}

/// Refuses unless each host that has to answer has done so twice, and knows of shared disks.
fn check_all_have_answered(facts: &StartFacts<'_>) -> Result<(), Note> {
    let answers = facts.answers;
    for link in links_of_shared_resources(facts) {
        if !must_answer(facts, &link) {
            continue;
        }
        let has_answered = |snapshots: &[DomuSnapshot]| {
            let mut snapshots = snapshots.iter();
            snapshots.any(|there| link.leads_only_to(&there.host))
        };
        if !has_answered(&answers.snapshots) || !has_answered(&answers.first_snapshots) {
            return Err(no_answer_note(facts, &link));
        }
        // The answer of an older version is not enough. It does not tell of a guest that is between
        // two domains of a reboot.
        let there = absent::answer_of(facts, &link);
        if there.is_some_and(|there| !there.capabilities().supports(Ability::SharedDisks)) {
            let what = msg!("{} has an older xen-drbd", link.display_name());
            let install = Advice::Do(msg!("Install the same version on both hosts."));
            return Err(Note::new(what, [install]));
        }
    }
    Ok(())
}

/// Whether the link leads to the target of a cold move that has failed.
fn is_rollback_from(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    facts.cause == StartCause::ColdRollback
        && facts
            .state_entry
            .is_some_and(|entry| link.leads_only_to(&entry.host))
}

/// Whether the start needs an answer from the host behind this link.
fn must_answer(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    let cause = facts.cause;
    if link.is_connected() {
        // A Primary may run the domU.
        if !link.is_secondary() {
            return true;
        }
        // A Secondary runs no guest on this resource, and has to ask this host before it starts the
        // domU. Its answer is only needed to learn of other disks or newer data. The start does
        // without that answer if the host has no disk, if the guest has just run (a cold move), or
        // if the host is idle.
        let is_role_enough =
            link.is_diskless || cause.is_cold_move() || idle_peer::is_idle(facts, link);
        return !is_role_enough;
    }
    // `proof` does without the link to the target of a failed cold move. So only that host's answer
    // shows that the domU has not started there.
    if is_rollback_from(facts, link) {
        return true;
    }
    // `proof` has dealt with the other absent hosts that have a disk.
    if !link.is_diskless {
        return false;
    }
    // An absent host without a disk cannot write now. But it may still have the domU, which would
    // write again once the link is back. So it must answer, except in a failover, where somebody
    // vouches that it is dead, and in a cold move, whose guest has just run on the source.
    !cause.is_failover() && !cause.is_cold_move()
}

/// Refuses if another host has lost its link to this one. It may have written alone, before DRBD
/// notices that here.
fn check_links(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Result<(), Note> {
    for resource in &there.shared_replicas {
        let name = &resource.replica.resource;
        let Some(replica) = facts.replica(name) else {
            continue;
        };
        let links_here = links(replica, facts.resource_config(name));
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

/// Refuses if the host `there` has marked writes that did not reach this one. That takes three
/// hosts: a Primary that has lost only its link to this host goes on writing to `there`, and the
/// disk here stays UpToDate.
fn check_no_writes_missed(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Result<(), Note> {
    let out_of_sync = |link: &DrbdLink<'_>| link.peer.map_or(0, Peer::differing_kib);
    let shared = shared_resources_of(facts.disks);
    for resource in &there.differing_replicas {
        let name = &resource.replica.resource;
        let Some(replica) = facts.replica(name).filter(|_| shared.contains(&name)) else {
            continue;
        };
        let links_here = links(replica, facts.resource_config(name));
        // Any third host counts, even a connected one: the writes may still be missing here when
        // its link is back.
        if links_here.len() < 2 {
            continue;
        }
        let links_there = resource.links();
        let to_there = links_here
            .iter()
            .find(|link| link.leads_only_to(&there.host));
        let to_here = links_there
            .iter()
            .find(|link| leads_to_this_host(link, &links_here));
        // Only a surplus on the other host counts, because an online verify marks the same blocks
        // on both.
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

/// Whether `link`, which another host shows, leads to this host. It does if it leads to none of
/// this host's own peers.
pub(super) fn leads_to_this_host(link: &DrbdLink<'_>, links_here: &[DrbdLink<'_>]) -> bool {
    let is_third = |host: &HostName| links_here.iter().any(|link| link.leads_to(host));
    !link.hosts.iter().any(is_third)
}

/// Refuses if another host uses the disks. It may run the domU under another name, or the guest
/// from whose config this one was copied.
fn check_users(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Result<(), Note> {
    // A target that is in trouble must not keep the guest from starting again where it was.
    if there.has_unread_disks && facts.cause != StartCause::ColdRollback {
        let what = msg!("{} does not tell which disks its domUs use", there.host);
        let see = Advice::See("xl list -l".to_string()).on(&there.host);
        return Err(Note::new(what, [see]));
    }
    for user in &there.disk_users {
        if let Some(disk) = disk_taken_by(facts, user) {
            let what = match user.usage {
                DiskUse::Locked => msg!(
                    "{} may be starting on {} with {}",
                    user.domu,
                    there.host,
                    disk.target
                ),
                _ => msg!("{} uses {} on {}", user.domu, disk.target, there.host),
            };
            return Err(Note::new(what, [advice_to_correct_copied_config()]));
        }
    }
    Ok(())
}

/// The objection if another domU on this host uses one of the disks. Xen notices that only for the
/// very same device, and not at all for a disk that qemu serves.
pub(super) fn disk_used_by_local_domu(facts: &StartFacts<'_>) -> Option<Note> {
    for user in facts.local_disk_users {
        if let Some(disk) = disk_taken_by(facts, user) {
            let what = match user.usage {
                DiskUse::Locked => msg!("{} may be starting here with {}", user.domu, disk.target),
                _ => msg!("{} uses {} here", user.domu, disk.target),
            };
            return Some(Note::new(what, [advice_to_correct_copied_config()]));
        }
    }
    None
}

/// The disk of this domU that `user`, another domU, uses or is about to use. Of two domUs that
/// start together on one disk, at least one finds the other's lock. A cold move ignores such a
/// lock: it has held its own since its guest last ran, so the other domU is the one that waits.
fn disk_taken_by<'a>(facts: &StartFacts<'a>, user: &DiskUser) -> Option<&'a DiskSnapshot> {
    let other_domu_waits = user.usage == DiskUse::Locked && facts.cause.is_cold_move();
    if user.domu == *facts.domu || other_domu_waits {
        return None;
    }
    user.first_blocked_disk(facts.disks)
}

fn advice_to_correct_copied_config() -> Advice {
    Advice::Do(msg!(
        "If one config was made from the other, correct its disk."
    ))
}

/// The objection if another host has a different shared disk under the path of a written one. One
/// of the two is a mapping from before a `pvmove`, or a file in the bare mount point.
pub(super) fn other_disk_elsewhere(facts: &StartFacts<'_>) -> Option<Note> {
    if facts.cause == StartCause::ColdRollback {
        return None;
    }
    for disk_here in facts.disks.iter().filter(|disk| disk.is_writable_disk()) {
        for there in &facts.answers.snapshots {
            let disk_there = there
                .disks
                .iter()
                .find(|disk| disk.target == disk_here.target);
            let is_other = match (disk_here.kind(), disk_there.map(DiskSnapshot::kind)) {
                (DiskKind::Shared(one), Some(DiskKind::Shared(other))) => {
                    one.identity != other.identity
                }
                // A snapshot there changes the identity, and has an objection of its own.
                (DiskKind::Shared(one), Some(DiskKind::OneHostAtATime(other, why))) => {
                    one.identity != other.identity && *why != ExclusiveReason::LvmPool
                }
                // The path leads to the shared resource there, and to a local disk here.
                (DiskKind::NotOnDrbd, Some(DiskKind::Shared(_))) => true,
                // That host does not show the path, or there is no shared disk to compare.
                _ => false,
            };
            if is_other {
                let (path, host) = (&disk_here.target, &there.host);
                let what = msg!("{} on {} is not the same disk as here", path, host);
                let advice = Advice::Do(msg!(
                    "If it is a volume, run lvchange --refresh on both hosts. If it is an image, mount its file system."
                ));
                return Some(Note::new(what, [advice]));
            }
        }
    }
    None
}

/// The objection if the config at the domU's home, or on a host that keeps it, has another disk in
/// the place of one here, as after a move to a resource of its own. One of the two has been left
/// behind with old data.
pub(super) fn disk_replaced_elsewhere(facts: &StartFacts<'_>) -> Option<Note> {
    // Before a cold move, `precheck` has compared the configs.
    if facts.cause.is_cold_move() {
        return None;
    }
    // A host that the domU visits, or that has taken it over, may have given it other disks. The
    // home's config counts only if this host is a mere standby.
    let is_standby = !facts.placement.is_own_or_visitor();
    let is_responsible_for_domu = |there: &&DomuSnapshot| {
        there.is_visiting() || there.takeover().is_some() || (is_standby && there.is_at_home())
    };
    let there = facts
        .answers
        .snapshots
        .iter()
        .find(is_responsible_for_domu)?;
    unknown_disks_after_takeover(facts, there).or_else(|| disk_replaced_on(facts, there))
}

/// The objection if a host has taken the domU over, has no domain of it, and has a config that it
/// cannot read. Nothing shows its disks then, so it may have replaced a shared one.
fn unknown_disks_after_takeover(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Option<Note> {
    if there.domains.is_empty()
        && there.takeover().is_some()
        && !shared_resources_of(facts.disks).is_empty()
        && let Some(config) = there
            .config
            .found()
            .filter(|config| config.read_error.is_some())
    {
        let what = msg!(
            "{} has taken it over, and cannot read its config",
            there.host
        );
        let advice = Advice::Do(msg!("Correct {} on {}.", config.path, there.host));
        return Some(Note::new(what, [advice]));
    }
    None
}

/// The objection if that host lacks a shared disk of the config here, and has another instead.
fn disk_replaced_on(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Option<Note> {
    let disks_there = there.disks.iter().as_slice();
    // If the config there has no disk that this one lacks, a disk was only added here, not
    // replaced.
    let _replacement = writable_disks_only_in(disks_there, facts.disks).next()?;
    let is_shared = |disk: &&DiskSnapshot| matches!(disk.kind(), DiskKind::Shared(_));
    let disk_here = writable_disks_only_in(facts.disks, disks_there).find(is_shared)?;
    let what = msg!(
        "its config on {} does not have {}",
        there.host,
        disk_here.target
    );
    Some(Note::new(what, [configs::advice_to_compare_configs()]))
}

/// Refuses if another host knows that a volume has grown, or has a snapshot. Writes here would
/// bypass that.
fn check_volumes(facts: &StartFacts<'_>, there: &DomuSnapshot) -> Result<(), Note> {
    for disk in facts.disks {
        let DiskKind::Shared(stack_here) = disk.kind() else {
            continue;
        };
        for stack_there in there.disks.iter().filter_map(|disk| disk.stack.as_ref()) {
            if stack_there.identity == stack_here.identity
                && stack_there.sectors > stack_here.sectors
            {
                let what = msg!("{} has another size on {}", disk.target, there.host);
                return Err(Note::new(what, [disk.how_to_refresh()]));
            }
            // `LvmPool`: the volume has a snapshot there, perhaps for a backup. That does not stop
            // a rollback, whose guest has just run here.
            if stack_there.top_layer_id() == stack_here.top_layer_id()
                && stack_there.exclusive == Some(ExclusiveReason::LvmPool)
                && disk.is_writable_disk()
                && facts.cause != StartCause::ColdRollback
            {
                let (what, advice) =
                    disk.exclusive_use_problem(&there.host, &ExclusiveReason::LvmPool);
                return Err(Note::new(what, [advice]));
            }
        }
    }
    Ok(())
}

/// The reason to wait for a host of a shared resource that has not answered.
fn no_answer_note(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> Note {
    let host = link.display_name();
    let shared = shared_resources_of(facts.disks).into_iter();
    let mut files = shared.filter_map(|name| facts.resource_config(name));
    // A host that drbd.conf does not name could not be asked.
    if link.host().is_none()
        && let Some((what, advice)) = files.find_map(unnamed_hosts_problem)
    {
        return Note::new(what, [advice]);
    }
    // If the hosts were to be asked, and none has answered or stayed silent, there is no key.
    if facts.answers.were_asked
        && facts.answers.unanswered_hosts.is_empty()
        && facts.answers.snapshots.is_empty()
    {
        let what = msg!(
            "it is on a shared resource, and there is no migration key to ask {}",
            host
        );
        return Note::new(what, [OwnCommand::Setup(host.as_str()).as_fix()]);
    }
    let what = msg!(
        "it is on a shared resource, and {} does not say whether it runs there",
        host
    );
    // A failover is no advice for a host that DRBD shows to be up, nor in the middle of a move.
    if link.is_connected() || facts.cause.is_cold_move() {
        Note::new(what, [OwnCommand::Ping(host.as_str()).as_see()])
    } else {
        Note::new(what, [Advice::failover_if_dead(host, facts.domu)])
    }
}

/// The links to the other hosts of the domU's shared resources.
fn links_of_shared_resources<'a>(facts: &StartFacts<'a>) -> Vec<DrbdLink<'a>> {
    let mut all = Vec::new();
    for name in shared_resources_of(facts.disks) {
        if let Some(replica) = facts.replica(name) {
            all.extend(links(replica, facts.resource_config(name)));
        }
    }
    all
}

/// Whether that host may be starting the domU. Normally the domU's lock shows that. In a cold move
/// it shows nothing, because the command holds it all the time. The starts at the two ends of such
/// a move take a second lock, the receive lock, so that one counts.
fn may_be_starting_domu(
    there: &DomuSnapshot,
    cause: StartCause,
    entry: Option<&StateEntry>,
) -> bool {
    let is_partner = |host: &HostName| entry.is_some_and(|entry| entry.host.same_host(host));
    if cause.is_cold_move() && (is_partner(&there.host) || there.has_migration_in_flight()) {
        there.receive_lock_holder.is_some()
    } else {
        there.lock_holder().is_some()
    }
}

/// Whether these first answers forbid the start, so there is no need for second ones.
pub(crate) fn first_answers_forbid_start(
    here: &DomuSnapshot,
    others: &[DomuSnapshot],
    cause: StartCause,
) -> bool {
    let mut others = others.iter();
    others.any(|there| {
        !there.domains.is_empty() || may_be_starting_domu(there, cause, here.state_entry.as_ref())
    })
}

/// Whether this host keeps its lock and asks again, until its *rivals* have given up: the other
/// hosts that may be starting the domU. Of the hosts that start it together, only one waits. That
/// is the host on which the domU belongs, else the first by name. In a cold move it is the source.
pub(crate) fn should_wait_for_rivals(
    here: &DomuSnapshot,
    others: &[DomuSnapshot],
    cause: StartCause,
) -> bool {
    // The lowest rank wins, and `false` sorts before `true`.
    let rank = |snapshot: &DomuSnapshot| {
        let belongs = snapshot.is_visiting() || DomuOnHost::of(snapshot).has_own_entry();
        (!belongs, snapshot.host.clone())
    };
    let mut rivals = others
        .iter()
        .filter(|there| may_be_starting_domu(there, cause, here.state_entry.as_ref()))
        .peekable();
    // Waiting is of no use without a rival, or once another host has created the domU.
    if rivals.peek().is_none() || others.iter().any(|there| !there.domains.is_empty()) {
        return false;
    }
    match cause {
        StartCause::ColdRollback => true,
        StartCause::ColdArrival => false,
        _ => rivals.all(|there| rank(here) < rank(there)),
    }
}
