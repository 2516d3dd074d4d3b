//! `disk move`: another host takes the place of one that does not run the disk's domUs.
//!
//! The lists of phases have the order. Each phase looks at the survey for the steps that it needs, and
//! the first that has any is next. Unless the two replicas can [`Overlap`], the old one leaves
//! first, and with DRBD 9 the new one takes its node id.

use super::domus;
use super::new_replica::{
    await_resync, change_to_copy, check_source, conf_has_changed, connect_tasks, has_final_conf,
    volume_tasks,
};
use super::overlap::Overlap;
use super::permit::{DiskCopy, Doubt, GiveUpPermit, has_given_up, may_give_up};
use super::zeroing::source_tasks;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{
    DiskJob, DiskStep, DiskTask, DiskWork, NextStep, Relocation,
};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_below};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::drbd::{Replica, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName};
use crate::msg;

/// A job that moves a replica, and the hosts that show how far it is.
#[derive(Clone, Copy)]
pub(crate) struct Move<'a> {
    pub job: &'a DiskJob,
    pub relocation: &'a Relocation,
    pub from: &'a HostName,
    pub survey: &'a Survey,
}

impl<'a> Move<'a> {
    pub(crate) fn new(job: &'a DiskJob, relocation: &'a Relocation, survey: &'a Survey) -> Self {
        let from = &relocation.from.host;
        Move {
            job,
            relocation,
            from,
            survey,
        }
    }
}

/// [`NextStep::Done`] means that the phase is over.
type Phase = fn(Move<'_>) -> Result<NextStep, Note>;

const PHASES_WITH_OLD_HOST: [Phase; 6] = [
    zero_sources,
    make_volumes,
    follow_with_home,
    brief_old_host,
    brief_new_host,
    fill_beside_old_host,
];

const LATER_PHASES: [Phase; 7] = [
    leave_old_host,
    switch_files,
    connect,
    rename_old_volumes,
    send_lists,
    resync,
    release_old_host,
];

pub(super) fn next_step(work: Move<'_>) -> Result<NextStep, Note> {
    next_step_of(&[&PHASES_WITH_OLD_HOST[..], &LATER_PHASES].concat(), work)
}

pub(super) fn next_step_to_fill(work: Move<'_>) -> Result<NextStep, Note> {
    next_step_of(&PHASES_WITH_OLD_HOST, work)
}

fn next_step_of(phases: &[Phase], work: Move<'_>) -> Result<NextStep, Note> {
    // No phase begins while a later one could not change drbd.conf.
    conf_changes(work)?;
    for phase in phases {
        match phase(work)? {
            NextStep::Done => {}
            next => return Ok(next),
        }
    }
    Ok(NextStep::Done)
}

fn do_all(tasks: Vec<DiskTask>) -> Result<NextStep, Note> {
    Ok(if tasks.is_empty() {
        NextStep::Done
    } else {
        NextStep::Do(tasks)
    })
}

fn zero_sources(work: Move<'_>) -> Result<NextStep, Note> {
    do_all(source_tasks(work.job, work.survey))
}

fn make_volumes(work: Move<'_>) -> Result<NextStep, Note> {
    do_all(volume_tasks(work.job, work.survey)?)
}

/// If the old host is the home of a domU, a staying one becomes that. So all that follows is the
/// move of a standby, and a job that is given up here leaves a domU in order.
fn follow_with_home(work: Move<'_>) -> Result<NextStep, Note> {
    let tasks = domus::home_tasks(work);
    if !tasks.is_empty() {
        check_can_leave(work)?;
    }
    // No `recover` can end an interrupted migration on an old copy.
    if tasks.iter().any(|(host, _)| host != work.from) {
        work.survey.check_domus_are_at_rest(work.job)?;
    }
    do_all(tasks)
}

/// A former home has given up its configs, and is the only standby until it leaves.
fn brief_old_host(work: Move<'_>) -> Result<NextStep, Note> {
    let is_standby = !work.relocation.is_cleanup && change_on_old_host(work)?.is_some();
    if is_standby
        && !has_sent_lists(work, work.from)
        && !domus::without_config_on(work.from, work.job, work.survey).is_empty()
    {
        return Ok(NextStep::SendLists(work.from.clone()));
    }
    Ok(NextStep::Done)
}

fn brief_new_host(work: Move<'_>) -> Result<NextStep, Note> {
    Ok(domus::briefing(work.job, work.survey).unwrap_or(NextStep::Done))
}

fn fill_beside_old_host(work: Move<'_>) -> Result<NextStep, Note> {
    Overlap::of(work.job).map_or(Ok(NextStep::Done), |it| it.next_step(work.survey))
}

fn has_sent_lists(work: Move<'_>, to: &HostName) -> bool {
    let sent = &work.survey.run_notes.sent_lists;
    sent.contains(&(work.job.id, to.clone()))
}

/// It leaves in good order, so DRBD marks it as Outdated and no write waits for a fence.
fn leave_old_host(work: Move<'_>) -> Result<NextStep, Note> {
    let removal = change_on_old_host(work)?;
    let old = work.survey.find(work.from);
    let is_in_kernel = old.is_some_and(|it| it.has_in_kernel(&work.job.resource));
    if removal.is_none() && !is_in_kernel {
        return Ok(NextStep::Done);
    }
    let permit = check_can_leave(work)?;
    do_all(vec![(work.from.clone(), permit.leave(removal))])
}

/// Only now does drbd.conf of the others change, because their handler takes its peer from there.
fn switch_files(work: Move<'_>) -> Result<NextStep, Note> {
    let (job, relocation, survey) = (work.job, work.relocation, work.survey);
    // A source that has booted meanwhile is only Consistent.
    check_source(job, survey, Replica::may_be_newest)?;
    let permit = permit(job, work.from, survey)?;
    let mut tasks = Vec::new();
    for (name, change) in conf_changes(work)? {
        let host = survey.host(&name)?;
        if name != relocation.to || host.replica(&job.resource).is_some() {
            tasks.extend(drop_old_peer(&job.resource, work.from, host)?);
        }
        tasks.push((name, permit.switch(change)));
    }
    // Each change of a table starts from its present text.
    let table = domus::table_changes(work, &[])?.pop();
    tasks.extend(table.map(|(host, change)| (host, DiskStep::WriteTable(change))));
    // If the new host dies, the table must still agree with drbd.conf.
    tasks.sort_by_key(|(host, _)| *host == relocation.to);
    do_all(tasks)
}

pub(super) fn drop_old_peer(
    resource: &ResourceName,
    from: &HostName,
    host: &HostDisks,
) -> Result<Option<DiskTask>, Note> {
    let replica = host.running_replica(resource)?;
    let awaits_handler = replica.role == Role::Primary && !replica.suspended.is_empty();
    let links = host.links(resource);
    let old_link = links.iter().find(|link| link.leads_to(from));
    if awaits_handler || old_link.is_some_and(|link| link.is_connected()) {
        return Err(host.state_as_obstacle(resource));
    }
    // DRBD 8 has nothing to drop unless its kernel is trying to connect.
    let waiting = old_link.filter(|it| {
        it.has_connection_name() || (it.is_trying_to_connect() && !replica.has_given_up)
    });
    Ok(waiting.map(|_| (host.host.clone(), DiskStep::DropPeer(from.clone()))))
}

fn connect(work: Move<'_>) -> Result<NextStep, Note> {
    if work.relocation.is_cleanup {
        return Ok(NextStep::Done);
    }
    do_all(connect_tasks(work.job, work.survey)?)
}

fn rename_old_volumes(work: Move<'_>) -> Result<NextStep, Note> {
    let mut tasks = Vec::new();
    if let Some(host) = work.survey.find(work.from) {
        for configured in &work.relocation.from.volumes {
            let name = volume_below(configured, &host.host)?;
            if host.can_leave_behind(&name, work.job.id) {
                tasks.push((host.host.clone(), DiskStep::LeaveBehind(name)));
            }
        }
    }
    do_all(tasks)
}

/// The command may be interrupted before the resync ends, so this does not wait for that.
fn send_lists(work: Move<'_>) -> Result<NextStep, Note> {
    if has_sent_lists(work, &work.relocation.to) {
        return Ok(NextStep::Done);
    }
    // Lists go only to a host that is connected.
    resync(work)?;
    Ok(NextStep::SendLists(work.relocation.to.clone()))
}

fn resync(work: Move<'_>) -> Result<NextStep, Note> {
    await_resync(work.job, work.job.new_sites(), work.survey)
}

/// Up to here its volumes may be the last whole copy, which is of use only with a config.
fn release_old_host(work: Move<'_>) -> Result<NextStep, Note> {
    do_all(domus::release_tasks(work))
}

pub(super) fn permit(
    job: &DiskJob,
    from: &HostName,
    survey: &Survey,
) -> Result<GiveUpPermit, Note> {
    let copy = DiskCopy::leaving(job, from, survey);
    may_give_up(&copy, survey).map_err(|doubt| copy.refusal(doubt, &job.command))
}

/// A saved job as it would go on. A host that has not left may have newer data than when the
/// operator agreed.
pub(super) fn with_valid_consent(job: &DiskJob, survey: &Survey) -> DiskJob {
    let mut job = job.clone();
    if let DiskWork::Move(relocation) = &mut job.work {
        let old = survey.layout_on(&relocation.from.host, &job.resource);
        relocation.accepts_old_data &= old.is_none();
    }
    job
}

/// Whether the move can go on only with `--accept-old-data`.
pub(super) fn needs_consent(job: &DiskJob, from: &HostName, survey: &Survey) -> bool {
    may_give_up(&DiskCopy::leaving(job, from, survey), survey)
        .is_err_and(|it| it != Doubt::NoOtherCopy)
}

/// Checks that the old host does not use the disk, and that the others have all of its data.
pub(super) fn check_can_leave(work: Move<'_>) -> Result<GiveUpPermit, Note> {
    let (job, resource, from, survey) = (work.job, &work.job.resource, work.from, work.survey);
    let in_use = || {
        let what = msg!(
            "{} is in use on {}. Only the replica of a standby can move.",
            resource,
            from
        );
        Note::new(what, advice_to_free(work))
    };
    if survey.find(from).is_some_and(|it| it.is_primary(resource)) {
        return Err(in_use());
    }
    // A source that has booted without its peer is only Consistent, and stays so if that peer is
    // dead or given up.
    let is_given_up = has_given_up(job, from, survey);
    match survey.find(from) {
        Some(_) if !is_given_up => check_source(job, survey, Replica::is_up_to_date)?,
        _ => check_source(job, survey, Replica::may_be_newest)?,
    }
    if !is_given_up {
        survey.check_domus_are_at_rest(job)?;
        domus::check_can_part(work)?;
    }
    let staying = survey.needed_staying_sites(job).into_iter();
    for site in staying.filter(|_| !work.relocation.is_cleanup) {
        let host = survey.host(&site.host)?;
        let replica = host.running_replica(resource)?;
        if replica.role == Role::Primary && !replica.suspended.is_empty() {
            return Err(msg!("The writes to {} on {} are stalled.", resource, site.host).into());
        }
        let links = host.links(resource);
        if links.iter().any(|it| it.leads_to(from) && it.is_primary()) {
            return Err(in_use());
        }
    }
    permit(job, from, survey)
}

/// How the domU that runs on the old host gets off the replica there.
fn advice_to_free(work: Move<'_>) -> Option<Advice> {
    let (job, from, survey) = (work.job, work.from, work.survey);
    let host = survey.find(from)?;
    let to = &job.source_sites().next()?.host;
    for domu in &job.domus {
        if !host.domu(domu)?.records.has_domain {
            continue;
        }
        // That copy never connects again, so nothing can migrate from it.
        if has_given_up(job, from, survey) {
            let consent = msg!("what only {} has may be lost", from);
            return Some(OwnCommand::Stop(domu).as_fix_if(consent).on(from));
        }
        let advice =
            OwnCommand::Migrate { domu, to }.as_fix_if(msg!("{} should run on {}", domu, to));
        return Some(advice.on(from));
    }
    None
}

/// For a drbd.conf that names the new host already, as after an edit by hand.
pub(super) fn check_has_moved(
    resource: &ResourceName,
    from: &HostName,
    to: &HostDisks,
    survey: &Survey,
) -> Result<(), Note> {
    if to.has_all_disks_attached(resource) {
        return Ok(());
    }
    let what = msg!(
        "drbd.conf has {} on {} already, but there is no replica yet.",
        resource,
        to.host
    );
    let mut advice = Vec::new();
    if survey
        .find(from)
        .is_some_and(|it| it.has_in_kernel(resource))
    {
        let down = format!("drbdsetup down {resource}");
        advice.push(Advice::If(msg!("{} is only a standby", from), down).on(from));
    }
    advice.push(Advice::Do(msg!(
        "Correct the table, and run drbdadm adjust on the hosts that keep their replicas."
    )));
    let rebuild = OwnCommand::RebuildDisk(resource.as_str(), &to.host);
    advice.push(Advice::Then(rebuild.to_string()));
    Err(Note::new(what, advice))
}

/// Checks that the old host answers, or that the job can do without it.
pub(super) fn check_old_host(job: &DiskJob, from: &HostName, survey: &Survey) -> Result<(), Note> {
    let Err(why) = survey.host(from) else {
        return Ok(());
    };
    let mut staying = survey.answering(job.staying_sites());
    if survey.counts_as_dead(from) || staying.any(|host| has_final_conf(job, host)) {
        return Ok(());
    }
    Err(Note::new(why.what, [survey.advice_if_dead(from)]))
}

/// Adds to `why` how a move that has not begun gets past a third host that counts as dead.
pub(super) fn with_ways_past(why: Note, third: &Site, job: &DiskJob, survey: &Survey) -> Note {
    let (Some(old), Some(new)) = (job.leaving_site(), job.new_sites().next()) else {
        return why;
    };
    if survey.living_sites(job).contains(&third) || survey.has_begun(job) {
        return why;
    }
    let (name, dead) = (job.resource.as_str(), &third.host);
    let mut advice = vec![Advice::Fix(job.command.clone()).once_host_is_up(dead)];
    if third.has_disks() && survey.find(&old.host).is_some() {
        let instead = OwnCommand::MoveDisk {
            name,
            from: dead,
            to: Some(&new.host),
        };
        advice.push(instead.as_fix_if(msg!("it is to go")));
    }
    advice.push(OwnCommand::RebuildDisk(name, dead).as_fix_if(msg!("{} was installed anew", dead)));
    let what = msg!(
        "{}\nIt would not learn of {}, and could later start a domU that runs there.",
        why.what,
        new.host
    );
    Note::new(what, advice)
}

pub(super) fn conf_changes(work: Move<'_>) -> Result<Vec<(HostName, FileChange)>, Note> {
    let (job, relocation, survey) = (work.job, work.relocation, work.survey);
    check_old_host(job, work.from, survey)?;
    let mut changes = Vec::new();
    let mut new_text = FileText::default();
    for site in survey.needed_staying_sites(job) {
        let host = survey.host(&site.host)?;
        let layout = host.own_layout(&job.resource);
        let layout = layout.ok_or_else(|| conf_has_changed(job, host))?;
        new_text = host.file(&layout.file);
        if !has_final_conf(job, host) {
            let change = change_on_staying_host(work, layout, host)?;
            new_text = change.after.clone();
            changes.push((site.host.clone(), change));
        }
    }

    let to = relocation.new_host().map(|it| survey.host(it));
    if let Some(to) = to.transpose()?.filter(|it| !has_final_conf(job, it)) {
        let change = match Overlap::of(job).filter(|it| it.is_joined_on(to)) {
            Some(overlap) => overlap.change_without(work.from, to)?,
            None => change_to_copy(job, &new_text, to)?,
        };
        changes.push((relocation.to.clone(), change));
    }

    changes.extend(change_on_old_host(work)?.map(|change| (work.from.clone(), change)));
    Ok(changes)
}

/// `None` if it is dead, or has left.
fn change_on_old_host(work: Move<'_>) -> Result<Option<FileChange>, Note> {
    let (resource, to) = (&work.job.resource, &work.relocation.to);
    let Some(layout) = work.survey.layout_on(work.from, resource) else {
        return Ok(None);
    };
    let host = work.survey.host(work.from)?;
    if layout.site(&host.host) != Some(&work.relocation.from) {
        return Err(conf_has_changed(work.job, host));
    }
    let remark = if work.relocation.is_reduction() {
        format!("# The replica of {resource} has been given up.\n")
    } else {
        format!("# The replica of {resource} has moved to {to}.\n")
    };
    host.change_to_undefine(layout, &remark).map(Some)
}

fn change_on_staying_host(
    work: Move<'_>,
    layout: &ResourceLayout,
    host: &HostDisks,
) -> Result<FileChange, Note> {
    let (job, relocation) = (work.job, work.relocation);
    if let Some(overlap) = Overlap::of(job) {
        return overlap.change_without(work.from, host);
    }
    let unexpected = || conf_has_changed(job, host);
    let mut sites = Vec::new();
    for new in &job.sites {
        let old = if job.is_new(new) {
            layout.site(work.from)
        } else {
            layout
                .site(&new.host)
                .filter(|old| old.volumes == new.volumes)
        };
        sites.push((old.ok_or_else(unexpected)?, new));
    }
    let text = host.file(&layout.file);
    let after = if relocation.is_reduction() {
        text.without_host(&job.resource, work.from)
    } else {
        text.with_sites(&job.resource, &sites)
    };
    let change = host.change(&layout.file, after.ok_or_else(unexpected)?)?;
    let site_count = sites.len() + usize::from(relocation.is_reduction());
    match text.uneditable_word(&job.resource) {
        Some(word) => Err(change.refusal(&host.host, msg!("its {} may name the host too", word))),
        None if layout.sites.len() != site_count => Err(unexpected()),
        None => Ok(change),
    }
}
