//! `disk cancel`: gives up an unfinished job, if the disk is in order without the rest of it.

use super::checks::how_to_finish;
use super::domus::rest_of_home_tasks;
use super::job::{DiskJob, DiskWork, Relocation};
use super::new_replica::has_final_conf;
use super::permit::has_given_up;
use super::relocate::permit;
use super::removal::{Removal, check_is_unused};
use super::survey::Survey;
use super::volume::VolumeName;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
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
        if !is_meant(job) || removals.iter().any(is_planned) {
            continue;
        }
        let headline = msg!("Give up for {}: {}", job.resource, job.command);
        let mut removal = Removal::new(headline, &job.resource, job.id);
        if current.contains(&job) {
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

/// The advice to give up the job, unless that would be refused.
pub(crate) fn advice(job: &DiskJob, survey: &Survey) -> Option<Advice> {
    plan(|it| it.resource == job.resource, survey).ok()?;
    Some(OwnCommand::CancelDiskJob(&job.resource).as_fix_if(msg!("it is no longer wanted")))
}

fn with_way_on(why: Note, job: &DiskJob, survey: &Survey) -> Note {
    let what = msg!(
        "The work on the disk {} cannot be given up: {}",
        job.resource,
        why.what
    );
    let finish = how_to_finish(job, survey).when(msg!("it can go on"));
    Note::new(what, [finish].into_iter().chain(why.advice))
}

fn take_back(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    match &job.work {
        DiskWork::Add(_) => take_back_add(job, removal, survey)?,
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
        // While a host was away, the others may have cancelled the job, and used the name again.
        let mut sites = job.sites.clone();
        sites.retain(|site| {
            let layout = survey
                .find(&site.host)
                .and_then(|it| it.own_layout(&job.resource));
            layout.is_none_or(|it| job.sites.iter().all(|site| it.has_host(&site.host)))
        });
        check_is_unused(&job.resource, &sites, survey)?;
    }
    leave_new_volumes(job, removal, survey)
}

fn leave_new_volumes(job: &DiskJob, removal: &mut Removal, survey: &Survey) -> Result<(), Note> {
    for site in job.new_sites() {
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
        return Err(Note::new(
            msg!("{} has taken the place of {} already", to, from),
            [onward.as_fix_if(msg!("the replica is to go back"))],
        ));
    }
    removal.loose_ends = rest_of_home_tasks(job, relocation, survey);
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
    if let Some(old) = old.filter(|it| it.own_layout(resource).is_none()) {
        // Only the job tells that the old volumes may be the last whole copy.
        let permit = permit(job, from, survey)
            .map_err(|why| Note::new(why.what, [OwnCommand::Disks.as_see()]))?;
        if old.in_kernel.names.contains(resource.as_str()) {
            removal.loose_ends.push((from.clone(), permit.leave(None)));
        }
        let rebuild = OwnCommand::RebuildDisk(resource.as_str(), from).to_string();
        removal.advice.push(Advice::Then(rebuild));
        removal.headline = msg!(
            "{}\n  {} has left already, so {} stays without that copy until it is rebuilt.",
            removal.headline,
            from,
            resource
        );
    }
    leave_new_volumes(job, removal, survey)
}
