//! `disk rebuild`: new volumes for a host that has lost its replica. They are attached while the
//! host stays connected, so no guest waits for a fence.

use super::domus;
use super::new_replica::{
    await_resync, change_to_copy, check_source, conf_has_changed, connect_tasks, has_final_conf,
    volume_tasks,
};
use super::zeroing::source_tasks;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskWork, NextStep};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::drbd::Replica;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::stored::former_replica::last_move_number;
use crate::msg;

/// Refuses to replace what may be good data.
fn check_is_lost(job: &DiskJob, host: &HostDisks) -> Result<(), Note> {
    let resource = &job.resource;
    if host.has_all_disks_attached(resource) {
        let state = host.running_replica(resource)?.describe();
        return Err(msg!(
            "The disk on {} works, and is not replaced: {}",
            host.host,
            state
        )
        .into());
    }
    let mut kept = Vec::from_iter(job.site(&host.host).into_iter().flat_map(|it| &it.volumes));
    kept.retain(|it| host.volume_at(&it.disk).is_some());
    // A peer turns UpToDate beside a disk that was never attached, whatever that one has.
    let is_late = host.replica(resource).is_some_and(|it| it.has_late_disk)
        || kept
            .iter()
            .any(|it| !host.sector_sizes.contains_key(&it.disk));
    let has_good_peer = host.links(resource).iter().any(|link| link.is_up_to_date());
    // A host that a move has left is known to be behind.
    let has_left = job.follows.is_some()
        || host.former_replica(resource, &host.host).is_some()
        || host.jobs_on(resource).any(|it| it.id != job.id);
    let adjust = format!("drbdadm adjust {resource}");
    let advice = if host.with_unused_metadata.contains(resource) && (is_late || !has_good_peer) {
        // After a boot or a `drbdadm down`, its data may be the newest.
        Advice::If(msg!("the disk is good"), adjust).on(&host.host)
    } else if host.config_of(resource).is_none() && !kept.is_empty() && !has_left {
        Advice::Do(msg!(
            "Copy the resource from a peer's drbd.conf to {}, and run there: {}",
            host.host,
            adjust
        ))
    } else {
        return Ok(());
    };
    let what = msg!(
        "The volume of {} on {} may still have its data, which DRBD has not compared with a peer's.",
        resource,
        host.host
    );
    Err(Note::new(what, [advice]))
}

pub(super) fn check_can_begin(job: &DiskJob, host: &HostName, survey: &Survey) -> Result<(), Note> {
    let target = survey.host(host)?;
    check_is_lost(job, target)?;
    // A Consistent source may lack what the lost replica had, unless a move has let that one go.
    if has_left_in_cancelled_move(job, target) {
        check_source(job, survey, Replica::may_be_newest)?;
    } else if let Err(mut why) = check_source(job, survey, Replica::is_up_to_date) {
        // If the disk has moved on from the target, the others may have only old copies.
        if target.former_replica(&job.resource, host).is_none() {
            advise_to_accept_a_source(&mut why, job, survey);
        }
        return Err(why);
    }
    survey.check_domus_are_at_rest(job)
}

fn advise_to_accept_a_source(why: &mut Note, job: &DiskJob, survey: &Survey) {
    for source in best_sources(job, survey) {
        why.advice
            .push(Advice::accept_data_of(&job.resource, &source.host));
    }
}

/// The staying hosts whose data may be the newest, or else those whose data is whole but outdated.
fn best_sources<'a>(job: &DiskJob, survey: &'a Survey) -> Vec<&'a HostDisks> {
    let hosts_where = |is_good: fn(&Replica) -> bool| {
        let hosts = survey.answering(job.staying_sites());
        Vec::from_iter(hosts.filter(|it| it.replica(&job.resource).is_some_and(is_good)))
    };
    let newest = hosts_where(Replica::may_be_newest);
    if !newest.is_empty() {
        return newest;
    }
    hosts_where(|it| it.is_up() && !it.volumes.iter().any(|volume| volume.disk.is_unusable()))
}

/// Whether the host has left the disk to the staying ones, in the one move of which they have no
/// record. After further moves, theirs may be old copies.
fn has_left_in_cancelled_move(job: &DiskJob, host: &HostDisks) -> bool {
    let Some(record) = host.former_replica(&job.resource, &host.host) else {
        return false;
    };
    host.own_layout(&job.resource).is_none()
        && !record.has_old_copy
        && record.move_number == last_move_number(&job.former_replicas, &job.resource) + 1
        && job
            .staying_sites()
            .all(|it| record.now_on.contains(&it.host))
}

/// The job that takes the place of a move which is cancelled after its old host has left. Until it
/// is done, only a job tells that host of the disk, its port and its guests.
pub(super) fn rebuild_after_cancel(
    job: &DiskJob,
    host: &HostName,
    survey: &Survey,
) -> Result<DiskJob, Note> {
    let resource = &job.resource;
    let mut staying = job.staying_sites();
    let Some(layout) = staying.find_map(|it| survey.layout_on(&it.host, resource)) else {
        return Err(conf_has_changed(job, survey.host(host)?));
    };
    Ok(DiskJob {
        // Its volumes must not pass for those of the move.
        id: !job.id.wrapping_add(job.run),
        follows: Some(job.id),
        command: OwnCommand::RebuildDisk(resource.as_str(), host).to_string(),
        sites: Vec::from_iter(layout.sites.iter().filter(|it| !job.is_new(it)).cloned()),
        work: DiskWork::Rebuild(host.clone()),
        ..job.clone()
    })
}

pub(super) fn next_step(job: &DiskJob, host: &HostName, survey: &Survey) -> Result<NextStep, Note> {
    let changes = conf_changes(job, host, survey)?.into_iter();
    // A source that has booted meanwhile is only Consistent.
    check_source(job, survey, Replica::may_be_newest)?;
    let zeros = source_tasks(job, survey);
    if !zeros.is_empty() {
        return Ok(NextStep::Do(zeros));
    }
    let mut tasks = volume_tasks(job, survey)?;
    if tasks
        .iter()
        .any(|(_, step)| matches!(step, DiskStep::LeaveBehind(_)))
        && !survey.has_begun(job)
    {
        check_is_lost(job, survey.host(host)?)?;
    }
    if let Some(briefing) = domus::briefing(job, survey) {
        return Ok(briefing);
    }
    tasks.extend(changes.map(|(host, change)| (host, DiskStep::WriteConf(change))));
    if tasks.is_empty() {
        tasks = connect_tasks(job, survey)?;
    }
    if !tasks.is_empty() {
        return Ok(NextStep::Do(tasks));
    }
    let mut next = await_resync(job, job.new_sites(), survey);
    let mut replicas = survey.replicas(job.new_sites(), &job.resource);
    if let Err(why) = &mut next
        && replicas.any(Replica::is_left_consistent)
    {
        advise_to_accept_a_source(why, job, survey);
    }
    next
}

/// A new machine gets the resource as a peer has it.
pub(super) fn conf_changes(
    job: &DiskJob,
    host: &HostName,
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let (resource, target) = (&job.resource, survey.host(host)?);
    let mut changes = Vec::new();
    for site in survey.needed_sites(job) {
        let peer = survey.host(&site.host)?;
        match peer.any_layout(resource) {
            None if job.is_new(site) => {}
            Some(layout) if has_final_conf(job, peer) => {
                if changes.is_empty() && target.any_layout(resource).is_none() {
                    let change = change_to_copy(job, &peer.file(&layout.file), target)?;
                    changes.push((host.clone(), change));
                }
            }
            _ => return Err(conf_has_changed(job, peer)),
        }
    }
    Ok(changes)
}
