//! `disk cancel`: gives up an unfinished job, if the disk is in order without the rest of it.

use super::checks::how_to_finish;
use super::domus::rest_of_home_tasks;
use super::job::{DiskJob, DiskWork, Relocation};
use super::new_replica::{has_final_conf, volume_tasks};
use super::permit::has_given_up;
use super::rebuild::rebuild_after_cancel;
use super::relocate::{have_all_switched, permit};
use super::removal::{Removal, check_is_unused};
use super::survey::Survey;
use super::volume::VolumeName;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::names::{DomuName, HostName};
use crate::core::notes;
use crate::core::size::Size;
use crate::msg;

/// One plan for each saved job on a disk that `is_meant`.
pub(crate) fn plan(
    is_meant: impl Fn(&DiskJob) -> bool,
    survey: &Survey,
) -> Result<Vec<Removal>, Note> {
    let current = survey.jobs();
    let saved = survey.hosts.iter().flat_map(|host| &host.jobs);
    let mut removals: Vec<Removal> = Vec::new();
    for job in current.iter().copied().chain(saved) {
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
            let own = host.jobs.iter();
            let own = own.filter(|it| it.id == job.id && it.resource == job.resource);
            removal
                .forgotten
                .extend(own.map(|it| (host.host.clone(), it.clone())));
        }
        removals.push(removal);
    }
    Ok(removals)
}

/// A `cancel` that is repeated, for a host that was away or after an interruption, does not mean the
/// work that has come since.
fn is_spared(job: &DiskJob, survey: &Survey) -> bool {
    let saved = survey.hosts.iter().flat_map(|host| &host.jobs);
    let mut others = saved.filter(|it| it.resource == job.resource && it.id != job.id);
    !survey.is_cancelled(job)
        && others.any(|it| survey.is_cancelled(it) || job.follows == Some(it.id))
}

/// The advice to give up the job, unless that would be refused or leave a single copy.
pub(crate) fn advice(job: &DiskJob, survey: &Survey) -> Option<Advice> {
    if job.follows.is_some() {
        return None;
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
                settle_old_host(job, relocation, removal, survey)?;
            }
            leave_new_volumes(job, removal, survey)?
        }
        DiskWork::Grow(size) => check_has_not_grown(job, *size, survey)?,
        DiskWork::Move(relocation) if !relocation.is_cleanup => {
            take_back_move(job, relocation, removal, survey)?
        }
        // These only work on a copy that does not count.
        DiskWork::Move(_) | DiskWork::Rebuild(_) => {}
    }
    for host in job.hosts().iter().filter(|it| survey.find(it).is_none()) {
        removal.repeat_when_up(host, OwnCommand::CancelDiskJob(&job.resource));
    }
    Ok(())
}

fn take_back_add(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    let mut hosts = job.sites.iter().filter_map(|site| survey.find(&site.host));
    // From then on a domU may use it, also on a host that is not seen.
    if hosts.any(|host| has_final_conf(job, host)) {
        for site in &job.sites {
            if !survey.counts_as_dead(&site.host) {
                survey.host(&site.host)?;
            }
        }
        let mut sites = job.sites.clone();
        sites.retain(|site| !has_cancelled(job, &site.host, survey));
        check_is_unused(&job.resource, &sites, survey)?;
    }
    leave_new_volumes(job, removal, survey)
}

/// What such a host has under the disk's name belongs to later work.
fn has_cancelled(job: &DiskJob, host: &HostName, survey: &Survey) -> bool {
    let has_no_job = survey
        .find(host)
        .is_some_and(|it| it.jobs.iter().all(|it| it.id != job.id));
    survey.is_cancelled(job) && has_no_job
}

fn leave_new_volumes(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    for site in job
        .new_sites()
        .filter(|it| !has_cancelled(job, &it.host, survey))
    {
        let Some(host) = survey.find(&site.host) else {
            continue;
        };
        let volumes = site.volumes.iter();
        let mut volumes = Vec::from_iter(volumes.filter_map(|it| VolumeName::of_path(&it.disk)));
        volumes.retain(|name| host.volume(name).is_some_and(|it| it.was_made_by(job.id)));
        removal.take_from(host, volumes, has_final_conf(job, host))?;
    }
    Ok(())
}

/// The metadata of an extended volume is not at its end until DRBD has grown too.
fn check_has_not_grown(job: &DiskJob, size: Size, survey: &Survey) -> Result<(), Note> {
    for site in job.sites.iter().filter(|site| site.has_disks()) {
        let host = survey.host(&site.host)?;
        let name = VolumeName::of_path(&site.volumes[0].disk);
        let volume = name.and_then(|name| host.volume(&name));
        if volume.is_some_and(|it| it.size > size) || survey.owes_verify(job) {
            return Err(msg!("its volume on {} has been extended", site.host).into());
        }
    }
    Ok(())
}

fn take_back_move(
    job: &DiskJob,
    relocation: &Relocation,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    let (resource, from, to) = (&job.resource, &relocation.from.host, &relocation.to);
    let old = survey.find(from);
    // A staying host changes nothing before the old one has left.
    let is_untouched = old.is_some_and(|it| it.own_layout(resource).is_some())
        && survey.find(to).is_some_and(|it| !has_final_conf(job, it));
    for site in job.staying_sites() {
        if !(is_untouched && survey.counts_as_dead(&site.host)) {
            survey.host(&site.host)?;
        }
    }
    if has_given_up(job, from, survey) {
        let onward = OwnCommand::MoveDisk {
            name: resource.as_str(),
            from: to,
            to: Some(from),
        };
        // Until drbd.conf names the new host, there is nothing to move from it.
        let can_go_back = have_all_switched(job, survey);
        return Err(Note::new(
            msg!("{} has taken the place of {} already", to, from),
            can_go_back.then(|| onward.as_fix_if(msg!("the replica is to go back"))),
        ));
    }
    settle_homes(job, relocation, removal, survey)?;
    settle_old_host(job, relocation, removal, survey)?;
    leave_new_volumes(job, removal, survey)
}

/// Completes a change of home that has begun, and says where the homes are.
fn settle_homes(
    job: &DiskJob,
    relocation: &Relocation,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    // The homes change only after the new volumes are made.
    if volume_tasks(job, survey).is_ok_and(|tasks| !tasks.is_empty()) {
        return Ok(());
    }
    match rest_of_home_tasks(job, relocation, survey) {
        Ok(tasks) => removal.loose_ends = tasks,
        Err(why) => {
            removal.headline += msg!("\n  {}", msg!("Warning: {}", why.to_message()));
            removal.advice.push(OwnCommand::StatusOfFleet.as_see());
            return Ok(());
        }
    }
    if !removal.loose_ends.is_empty() {
        survey.check_domus_are_at_rest(job)?;
    }
    for host in job.staying_sites().filter_map(|it| survey.find(&it.host)) {
        // The move may have made it so.
        for domu in job.domus.iter().filter(|it| {
            host.domu(it)
                .is_some_and(|it| it.is_home() || it.own_entry().is_some())
        }) {
            removal.headline = msg!(
                "{}\n  {} remains the home of {}.",
                removal.headline,
                host.host,
                domu
            );
        }
    }
    Ok(())
}

/// If the old host has begun to leave, completes that, and saves the rebuild of its replica.
fn settle_old_host(
    job: &DiskJob,
    relocation: &Relocation,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    let (resource, from) = (&job.resource, &relocation.from.host);
    let Some(old) = survey
        .find(from)
        .filter(|it| it.own_layout(resource).is_none())
    else {
        return Ok(());
    };
    for site in job.staying_sites() {
        survey.host(&site.host)?;
    }
    match permit(job, from, survey) {
        // That step may have ended before the kernel, or before its record.
        Ok(permit) if old.can_rehearse => {
            removal.loose_ends.push((from.clone(), permit.leave(None)))
        }
        Ok(_) if old.in_kernel.names.contains(resource.as_str()) => {
            return Err(msg!("{} needs a newer xen-drbd for this.", from).into());
        }
        Ok(_) => {}
        // The move cannot go on, and the rebuild keeps the old volumes in reserve.
        Err(_) if survey.is_cancelled(job) => {}
        Err(why) => return Err(Note::new(why.what, [OwnCommand::Disks.as_see()])),
    }
    let rebuild = rebuild_after_cancel(job, relocation, survey)?;
    removal.advice.push(Advice::Then(rebuild.command.clone()));
    removal.successor = Some(rebuild);
    removal.headline = msg!(
        "{}\n  {} has left already, so {} stays without that copy until it is rebuilt.",
        removal.headline,
        from,
        resource
    );
    Ok(())
}

/// Without that job, `host` would raise no alarm for the guests. So they have to be stopped first.
fn give_up_owed_rebuild(
    job: &DiskJob,
    host: &HostName,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    let there = survey.find(host);
    if there.is_some_and(|it| it.own_layout(&job.resource).is_some()) {
        return Ok(());
    }
    let wanted = job.domus.iter().find(|domu| is_wanted(domu, survey));
    if let Some(domu) = wanted
        && !survey.is_cancelled(job)
        && !has_given_up(job, host, survey)
    {
        return Err(msg!(
            "{} would no longer notice if {} is down. Stop that domU first.",
            host,
            domu
        )
        .into());
    }
    let Some(there) = there else {
        return Ok(());
    };
    let volumes = job.new_sites().flat_map(|site| &site.volumes);
    let mut names = Vec::from_iter(volumes.filter_map(|it| VolumeName::of_path(&it.disk)));
    names.retain(|name| there.can_leave_behind(name, job.id) && !there.is_below_drbd(name));
    let is_defined = false;
    removal.take_from(there, names, is_defined)
}

/// It has been neither stopped nor forgotten.
fn is_wanted(domu: &DomuName, survey: &Survey) -> bool {
    let mut records = survey
        .hosts
        .iter()
        .filter_map(|it| Some(it.domu(domu)?.records));
    let mark = notes::newest(records.clone().filter_map(|it| it.mark.as_ref()));
    !mark.is_some_and(|it| it.off) && records.any(|it| it.config.is_some())
}
