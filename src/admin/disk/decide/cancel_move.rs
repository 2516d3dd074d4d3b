//! What `disk cancel` does about the steps of a move that cannot be taken back: a change of home,
//! and a replica that has left DRBD.

use super::domus::rest_of_home_tasks;
use super::new_replica::{has_final_conf, volume_tasks};
use super::permit::has_given_up;
use super::rebuild::rebuild_after_cancel;
use super::relocate::{Move, permit};
use super::removal::Removal;
use crate::admin::engine::decide::job::DiskJob;
use crate::admin::engine::decide::survey::{Survey, volume_names};
use crate::core::drbd::layout::Site;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::domu_record;
use crate::msg;

pub(super) fn take_back_move(work: Move<'_>, removal: &mut Removal) -> Result<(), Note> {
    let (job, relocation, survey) = (work.job, work.relocation, work.survey);
    let (resource, from, to) = (&job.resource, work.from, &relocation.to);
    // A staying host changes nothing before the old one has left.
    let is_untouched = survey.layout_on(from, resource).is_some()
        && survey.find(to).is_some_and(|it| !has_final_conf(job, it));
    let mut sources = job.source_sites();
    if !sources.all(|it| survey.counts_as_dead(&it.host)) {
        check_living_hosts_answer(job, survey)?;
    } else if !is_untouched {
        // Nothing is left to go back to, and the old volumes stay in reserve.
        return leave_volumes(job, &relocation.from, removal, survey);
    }
    if has_given_up(job, from, survey) {
        if relocation.is_reduction() {
            return Err(msg!("{} has given up its replica already", from).into());
        }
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
    settle_homes(work, removal)?;
    settle_old_host(work, removal)
}

/// The hosts of the disk stay as they were, so a dead third one has nothing to learn.
fn check_living_hosts_answer(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    let sites = survey.living_sites(job).into_iter();
    for site in sites.filter(|site| !job.is_new(site)) {
        survey.host(&site.host)?;
    }
    Ok(())
}

/// Completes a change of home that has begun, and says where the homes are.
fn settle_homes(work: Move<'_>, removal: &mut Removal) -> Result<(), Note> {
    let (job, survey) = (work.job, work.survey);
    // The homes change only after the new volumes are made.
    if volume_tasks(job, survey).is_ok_and(|tasks| !tasks.is_empty()) {
        return Ok(());
    }
    match rest_of_home_tasks(work) {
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
    for host in survey.answering(job.staying_sites()) {
        // The move may have made it so.
        for domu in &job.domus {
            let there = host.domu(domu);
            if there.is_some_and(|it| it.is_home() || it.own_entry().is_some()) {
                removal.headline = msg!(
                    "{}\n  {} remains the home of {}.",
                    removal.headline,
                    host.host,
                    domu
                );
            }
        }
    }
    Ok(())
}

/// If the old host has begun to leave, completes that, and saves the rebuild of its replica.
pub(super) fn settle_old_host(work: Move<'_>, removal: &mut Removal) -> Result<(), Note> {
    let (job, resource, from, survey) = (work.job, &work.job.resource, work.from, work.survey);
    if !survey.has_left(from, resource) {
        return Ok(());
    }
    check_living_hosts_answer(job, survey)?;
    match permit(job, from, survey) {
        // That step may have ended before the kernel, or before its record.
        Ok(permit) => removal.loose_ends.push((from.clone(), permit.leave(None))),
        // The move cannot go on, and the rebuild keeps the old volumes in reserve.
        Err(_) if survey.is_cancelled(job) => {}
        Err(why) => return Err(Note::new(why.what, [OwnCommand::Disks.as_see()])),
    }
    let rebuild = rebuild_after_cancel(job, from, survey)?;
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
pub(super) fn give_up_owed_rebuild(
    job: &DiskJob,
    host: &HostName,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    if survey.layout_on(host, &job.resource).is_some() {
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
    match job.site(host) {
        Some(site) => leave_volumes(job, site, removal, survey),
        None => Ok(()),
    }
}

/// Renames the volumes of a replica that has left DRBD.
pub(super) fn leave_volumes(
    job: &DiskJob,
    site: &Site,
    removal: &mut Removal,
    survey: &Survey,
) -> Result<(), Note> {
    let Some(there) = survey.find(&site.host) else {
        return Ok(());
    };
    let mut names = volume_names(site);
    names.retain(|name| there.can_leave_behind(name, job.id));
    let is_defined = false;
    removal.take_from(there, names, is_defined)
}

/// It has been neither stopped nor forgotten.
fn is_wanted(domu: &DomuName, survey: &Survey) -> bool {
    let mut records = survey.views_of(domu).map(|it| it.records);
    let mark = domu_record::newest(records.clone().filter_map(|it| it.mark.as_ref()));
    !mark.is_some_and(|it| it.off) && records.any(|it| it.config.is_some())
}
