//! Checks that the target of a migration has a working disk, with the same data as the source.
//!
//! DRBD can show two disks as connected and UpToDate although one has missed writes. That shows in
//! their data generations, and in the blocks that a host has marked as out of sync
//! ([`ReplicaMismatch`]). If the source's disk is *lost*, which means failed or detached, its marks
//! are lost too. The caller then asks the hosts of [`thirds_to_ask`], and passes their answers to
//! [`objections_of_thirds`].

use super::DiskProblem;
use crate::core::migration::precheck::Objection;
use crate::core::replication::mismatch::{HostReplica, ReplicaMismatch};
use crate::core::replication::verify;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::{DomuView, OwedVerify, ResourceView, snapshot_was_merged, verify_is_owed};
use crate::msg;

/// The problem of a target whose disk has failed. DRBD would let it work on the disk of the source,
/// and so depend on that host.
pub(crate) fn failed_disk_problem(on_source: &ResourceView, to: &HostName) -> Option<DiskProblem> {
    let name = on_source.name();
    let mut volumes = on_source.peer_towards(to)?.volumes.iter();
    // A `client` is a peer that has no disk on purpose.
    let lost = volumes.find(|volume| !volume.client && volume.disk.is_lost())?;
    let what = msg!(
        "the disk of {} on {} has failed or is detached ({})",
        name,
        to,
        lost.disk
    );
    Some((what, Advice::attach_disk(name).on(to)))
}

/// The problem of a target whose disk may not have the same data as that of the source.
pub(super) fn mismatch_problem(
    source: &DomuView,
    target: Option<&DomuView>,
    on_source: &ResourceView,
    to: &HostName,
) -> Option<DiskProblem> {
    let name = on_source.name();
    // Comparing the generations and marks of both hosts also tells the cause, so that comes first.
    match target.and_then(|target| mismatch_of(name, source, target)) {
        Some(mismatch) if mismatch.is_left_to_migration() => None,
        Some(mismatch) => Some((mismatch.message(), mismatch.advice(&source.domu))),
        // The comparison has found nothing or was not possible. The source's marks are a problem
        // all the same.
        None => differing_blocks_problem(source, on_source, to),
    }
}

/// Whichever host has lost track of its blocks, the target may lack some.
pub(super) fn owed_verify_problem(
    source: &DomuView,
    on_source: &ResourceView,
    on_target: Option<&ResourceView>,
) -> Option<DiskProblem> {
    let mut ends = [Some(on_source), on_target].into_iter().flatten();
    let name = on_source.name();
    Some(match ends.find_map(|end| end.owed_verify.as_ref())? {
        OwedVerify::AfterMerge => (
            snapshot_was_merged(name),
            OwnCommand::StatusOfFleet.as_see(),
        ),
        OwedVerify::AfterGrowing(command) => {
            // `on_source` shows no lost disk.
            let lacks_a_disk = source.replica(name)?.replica.lacks_a_disk_somewhere();
            (
                verify_is_owed(name),
                Advice::resume_disk_job(command, lacks_a_disk),
            )
        }
    })
}

/// A running guest goes on writing in the sectors that it has found at its boot.
pub(super) fn sector_problem(
    source: &DomuView,
    on_source: &ResourceView,
    on_target: Option<&ResourceView>,
    to: &HostName,
) -> Option<DiskProblem> {
    let (own, theirs) = (on_source.sector_size?, on_target?.sector_size?);
    let what = msg!(
        "{} lies on sectors of {} bytes, but of {} on {}, so a guest's writes can fail",
        on_source.name(),
        own,
        theirs,
        to
    );
    let advice = msg!("Use disks with the same logical sector size on all its hosts.");
    let has_run_there = source.is_visiting() && source.state_entry.as_ref()?.host == *to;
    (own < theirs && !has_run_there).then_some((what, Advice::Do(advice)))
}

/// The problem of blocks that the source has marked as out of sync with the target. After the
/// migration the guest would read other data than before.
pub(crate) fn differing_blocks_problem(
    source: &DomuView,
    on_source: &ResourceView,
    to: &HostName,
) -> Option<DiskProblem> {
    // `on_source` shows no lost disk, which must not be offered as the one to copy from.
    let on_source = source.any_replica(on_source.name())?;
    // If drbd.conf does not name the target, any peer may be it.
    let target = on_source.configured.peer_on(to);
    on_source
        .replica
        .peers
        .iter()
        .filter(|peer| target.is_none_or(|target| target.matches_kernel_peer(peer)))
        .find_map(|peer| verify::report_differing_blocks(source, on_source, peer))
}

/// The third hosts to ask whether the target has every write, each with the resource in question.
/// They are needed if the source has lost its disk, and with it the bitmap of missed writes, if
/// one of them may owe a verify, or if the target has marks for one. Only a host whose own disk is
/// UpToDate can tell.
pub(crate) fn thirds_to_ask<'a>(
    source: &'a DomuView,
    target: &DomuView,
) -> Vec<(&'a ResourceName, HostName)> {
    let mut found = Vec::new();
    for resource in &source.replicas {
        let on_target = target.replica(resource.name());
        let is_marked_for = |host: &HostName| {
            let peer = on_target.and_then(|it| it.peer_towards(host));
            peer.is_some_and(|it| it.differing_kib() > 0)
        };
        for link in resource.links_to_thirds(&target.host) {
            if let Some(host) = link.host()
                && link.is_up_to_date()
                && (needs_word_of_thirds(resource) || is_marked_for(host))
            {
                found.push((resource.name(), host.clone()));
            }
        }
    }
    found
}

fn needs_word_of_thirds(on_source: &ResourceView) -> bool {
    on_source.is_growing || on_source.replica.volumes.iter().any(|it| it.disk.is_lost())
}

/// Checks the target against the hosts of [`thirds_to_ask`]. `answers`: their views.
pub(crate) fn objections_of_thirds(
    source: &DomuView,
    target: &DomuView,
    answers: &[DomuView],
) -> Vec<Objection> {
    let mut objections = Vec::new();
    for (name, host) in thirds_to_ask(source, target) {
        let Some(third) = answers.iter().find(|third| third.host == host) else {
            let what = msg!(
                "only {} knows whether {} has every write to {}, and it does not answer",
                host,
                target.host,
                name
            );
            let see = OwnCommand::Ping(host.as_str()).as_see();
            objections.push(Objection::new(Check::Drbd, what, see));
            continue;
        };
        if let Some((what, advice)) = third
            .replica(name)
            .and_then(|it| owed_verify_problem(third, it, None))
        {
            objections.push(Objection::new(Check::Drbd, what, advice));
        }
        // Writes that the third host has missed do not matter: only the target needs all of them.
        let must_agree = source.replica(name).is_some_and(needs_word_of_thirds);
        if let Some(mismatch) = mismatch_of(name, third, target)
            && (mismatch.has_missed_writes_on(&target.host)
                || (must_agree && !mismatch.has_missed_writes_on(&third.host)))
        {
            // Without a known direction there are several ways on, which `status` lists.
            let advice = if mismatch.is_tie() {
                OwnCommand::StatusOfFleet.as_see()
            } else {
                mismatch.advice(&source.domu)
            };
            objections.push(Objection::new(Check::Drbd, mismatch.message(), advice));
        }
    }
    objections
}

/// How the replicas of a resource on two hosts disagree, if both have it and they do.
fn mismatch_of<'a>(
    name: &ResourceName,
    one: &'a DomuView,
    other: &'a DomuView,
) -> Option<ReplicaMismatch<'a>> {
    ReplicaMismatch::between(
        HostReplica::of(&one.host, one.replica(name)?),
        HostReplica::of(&other.host, other.replica(name)?),
    )
}
