//! `disk cancel`: gives up an unfinished job, if the disk is in order without the rest of it.

use super::cancel_move::{give_up_owed_rebuild, leave_volumes, settle_old_host, take_back_move};
use super::checks::how_to_finish;
use super::domus::unbriefing;
use super::new_replica::has_final_conf;
use super::overlap::Overlap;
use super::permit::has_given_up;
use super::relocate::Move;
use super::removal::{Removal, check_is_unused};
use crate::admin::engine::decide::job::{DiskJob, DiskWork, Relocation};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_names};
use crate::core::drbd::Role;
use crate::core::drbd::layout::Site;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::report::size::Size;
use crate::msg;

/// One plan for each saved job on a disk that `is_meant`.
pub(crate) fn plan(
    is_meant: impl Fn(&DiskJob) -> bool,
    survey: &Survey,
) -> Result<Vec<Removal>, Note> {
    let current = survey.jobs();
    let mut removals: Vec<Removal> = Vec::new();
    for job in current.iter().copied().chain(survey.saved_jobs()) {
        let is_planned = |it: &Removal| it.job.id == job.id && it.job.resource == job.resource;
        if !is_meant(job) || removals.iter().any(is_planned) || is_spared(job, survey) {
            continue;
        }
        let headline = msg!("Give up for {}: {}", job.resource, job.command);
        let mut removal = Removal::new(headline, &job.resource, job.id);
        if current.contains(&job) || job.follows.is_some() {
            take_back(job, &mut removal, survey).map_err(|why| with_way_on(why, job, survey))?;
            removal.cancelled = Some(job.clone());
        }
        for host in survey.hosts.iter().rev() {
            for own in host.jobs_on(&job.resource).filter(|it| it.id == job.id) {
                removal.forgotten.push((host.host.clone(), own.clone()));
            }
        }
        removals.push(removal);
    }
    Ok(removals)
}

/// A `cancel` that is repeated, for a host that was away or after an interruption, does not mean the
/// work that has come since.
fn is_spared(job: &DiskJob, survey: &Survey) -> bool {
    let saved = survey.saved_jobs();
    let mut others = saved.filter(|it| it.resource == job.resource && it.id != job.id);
    !survey.is_cancelled(job)
        && others.any(|it| survey.is_cancelled(it) || job.follows == Some(it.id))
}

/// The advice to give up the job, unless that would be refused or leave a single copy.
pub(crate) fn advice(job: &DiskJob, survey: &Survey) -> Option<Advice> {
    if job.follows.is_some() {
        return None;
    }
    if let Some(guest) = job.guest_disk().filter(|it| it.config.is_some()) {
        return Some(OwnCommand::Remove(&guest.domu).as_fix_if(msg!("it is no longer wanted")));
    }
    plan(|it| it.resource == job.resource, survey).ok()?;
    Some(OwnCommand::CancelDiskJob(&job.resource).as_fix_if(msg!("it is no longer wanted")))
}

fn with_way_on(why: Note, job: &DiskJob, survey: &Survey) -> Note {
    let what = msg!(
        "The work on the disk {} cannot be given up: {}",
        job.resource,
        why.what
    );
    if survey.is_cancelled(job) {
        return Note::new(what, why.advice);
    }
    let finish = how_to_finish(job, survey).when(msg!("it can go on"));
    Note::new(what, [finish].into_iter().chain(why.advice))
}

fn take_back(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    let mut joined = Vec::from_iter(survey.hosts.iter().filter(|it| has_joined(job, it)));
    joined.retain(|it| !has_cancelled(job, &it.host, survey));
    let overlap = Overlap::of(job).filter(|_| !joined.is_empty());
    if let Some(overlap) = &overlap {
        overlap.check_way_back(survey)?;
    }
    match &job.work {
        DiskWork::Add(_) => take_back_add(job, removal, survey)?,
        DiskWork::Rebuild(host) if job.follows.is_some() => {
            give_up_owed_rebuild(job, host, removal, survey)?
        }
        // The other hosts have given it up, and the disk may have changed since.
        DiskWork::Grow(_) if survey.is_cancelled(job) => {}
        DiskWork::Move(relocation) if survey.is_cancelled(job) => {
            let from = &relocation.from.host;
            if !relocation.is_cleanup
                && !has_cancelled(job, from, survey)
                && !has_given_up(job, from, survey)
            {
                settle_old_host(Move::new(job, relocation, survey), removal)?;
            }
            for site in job.staying_sites() {
                if was_restored_without(job, &site.host, survey) {
                    take_out_source(job, site, removal, survey)?;
                }
            }
            leave_new_volumes(job, removal, survey)?
        }
        DiskWork::Grow(size) => check_has_not_grown(job, *size, survey)?,
        // This frees the name of the disk, to be added anew from the old volumes.
        DiskWork::Move(relocation) if has_only_old_volumes(job, relocation, survey) => {
            leave_volumes(job, &relocation.from, removal, survey)?;
            for site in job.staying_sites() {
                take_out_source(job, site, removal, survey)?;
            }
            leave_new_volumes(job, removal, survey)?
        }
        DiskWork::Move(relocation) if !relocation.is_cleanup => {
            take_back_move(Move::new(job, relocation, survey), removal)?;
            leave_new_volumes(job, removal, survey)?
        }
        // These only work on a copy that does not count.
        DiskWork::Move(_) | DiskWork::Rebuild(_) => {}
        // A replica that is gone by now is rebuilt like any other.
        DiskWork::Remove(_) => {}
    }
    if let Some(overlap) = &overlap {
        overlap.part(&joined, removal)?;
    }
    for host in survey.absent_hosts(job) {
        removal.repeat_when_up(&host, OwnCommand::CancelDiskJob(&job.resource));
    }
    Ok(())
}

fn has_joined(job: &DiskJob, host: &HostDisks) -> bool {
    Overlap::of(job).is_some_and(|it| it.is_joined_on(host))
}

/// Whether the old host of a move has left, the sources are dead or have lost their disks and are
/// not in use, and the new replica was not filled.
fn has_only_old_volumes(job: &DiskJob, relocation: &Relocation, survey: &Survey) -> bool {
    let resource = &job.resource;
    let is_lost = |site: &Site| {
        let replica = survey.replica_on(&site.host, resource);
        survey.counts_as_dead(&site.host)
            || replica.is_some_and(|it| it.has_lost_its_data() && it.role != Role::Primary)
    };
    let mut targets = survey.answering(job.new_sites());
    !relocation.is_cleanup
        && survey.has_left(&relocation.from.host, resource)
        && job.staying_sites().all(is_lost)
        && !targets.any(|it| may_be_filled(job, it))
}

/// Whether the disk was added anew while this source was dead. It would call that an old copy.
fn was_restored_without(job: &DiskJob, source: &HostName, survey: &Survey) -> bool {
    let has_new_disk = |host: &HostDisks| {
        let layout = host.own_layout(&job.resource);
        layout.is_some_and(|it| !it.has_host(source))
            && host.former_replica(&job.resource, source).is_none()
    };
    !has_cancelled(job, source, survey) && survey.hosts_of(job).any(has_new_disk)
}

/// Its volumes are kept, because they may have the last writes.
fn take_out_source(
    job: &DiskJob,
    site: &Site,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    let Some(host) = survey.find(&site.host) else {
        return Ok(());
    };
    if host.is_primary(&job.resource) {
        return Err(msg!("{} is in use on {}.", job.resource, host.host).into());
    }
    let mut volumes = volume_names(site);
    volumes.retain(|it| host.group(&it.group).is_ok() && host.volume(it).is_some());
    let is_defined = true;
    removal.take_from(host, volumes, is_defined)
}

fn take_back_add(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    let mut hosts = survey.answering(&job.sites);
    // From then on a domU may use it, also on a host that is not seen.
    if hosts.any(|host| has_final_conf(job, host)) {
        survey.check_answer_unless_dead(&job.sites)?;
        let mut sites = job.sites.clone();
        sites.retain(|site| !has_cancelled(job, &site.host, survey));
        check_is_unused(&job.resource, &sites, survey)?;
    }
    leave_new_volumes(job, removal, survey)
}

/// What such a host has under the disk's name belongs to later work.
fn has_cancelled(job: &DiskJob, host: &HostName, survey: &Survey) -> bool {
    survey.is_cancelled(job) && survey.find(host).is_some_and(|it| !it.has_job(job.id))
}

fn leave_new_volumes(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    for site in job.new_sites() {
        let host = survey.find(&site.host);
        let Some(host) = host.filter(|_| !has_cancelled(job, &site.host, survey)) else {
            continue;
        };
        if job.leaving_site().is_some() {
            if may_be_filled(job, host) {
                continue;
            }
            removal.loose_ends.extend(unbriefing(job, host));
        }
        let mut volumes = volume_names(site);
        volumes.retain(|name| host.volume(name).is_some_and(|it| it.was_made_by(job.id)));
        let is_defined = has_final_conf(job, host) || has_joined(job, host);
        removal.take_from(host, volumes, is_defined)?;
    }
    Ok(())
}

/// A new replica whose source has died after the resync is all that is left of the disk.
fn may_be_filled(job: &DiskJob, host: &HostDisks) -> bool {
    let mut volumes = host.kernel_volumes(&job.resource).iter();
    has_final_conf(job, host)
        && (volumes.any(|it| !it.disk.is_unusable())
            || host.with_unused_metadata.contains(&job.resource))
}

/// The metadata of an extended volume is not at its end until DRBD has grown too.
fn check_has_not_grown(job: &DiskJob, size: Size, survey: &Survey) -> Result<(), Note> {
    for site in job.sites_with_disks() {
        let volume = survey.host(&site.host)?.volume_at(&site.volumes[0].disk);
        if volume.is_some_and(|it| it.size > size) || survey.owes_verify(job) {
            return Err(msg!("its volume on {} has been extended", site.host).into());
        }
    }
    Ok(())
}
