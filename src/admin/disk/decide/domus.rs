//! Turns what a move changes for each of its domUs into steps. [`ReplicaMove`] decides on that.

use super::permit::has_given_up;
use super::relocate::Move;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask, NextStep};
use crate::admin::engine::decide::survey::{HostDisks, Survey, busy_domu, prefer};
use crate::core::config::migrate_tab;
use crate::core::lifecycle::events::replica_move::{DomuHost, MoveWrite, MoveWrites, ReplicaMove};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;

/// The move as one of its domUs sees it. Without the hosts that have another guest of that name,
/// and `None` if a staying host has a release that cannot take part.
fn move_of<'a>(domu: &'a DomuName, work: Move<'a>) -> Option<ReplicaMove<'a>> {
    let (job, relocation, survey) = (work.job, work.relocation, work.survey);
    let mut staying = Vec::new();
    let sites = survey.living_sites(job).into_iter();
    for site in sites.filter(|site| site.has_disks() && !job.is_new(site)) {
        staying.push(survey.find(&site.host)?.domu(domu)?);
    }
    let on = |host: &HostName| survey.find(host)?.domu(domu);
    let former = on(work.from);
    let mut configs = Vec::new();
    for host in staying.iter().chain(&former) {
        // A visitor may have been given other disks since the move began.
        let is_visitor = host.has_visitor_from(work.from);
        let config = host.records.config.as_ref();
        configs.extend(config.filter(|it| is_visitor || it.resources.contains(&job.resource)));
    }
    let has_same_guest = |host: &DomuHost<'_>| {
        let own = host.records.config.as_ref();
        own.is_none_or(|own| configs.iter().any(|it| own.shares_a_disk_with(it)))
    };
    staying.retain(has_same_guest);
    let mut event = ReplicaMove {
        domu,
        from: work.from,
        former: former.filter(has_same_guest),
        staying,
        new: relocation.new_host().and_then(on).filter(has_same_guest),
        is_cleanup: relocation.is_cleanup,
        is_given_up: has_given_up(job, work.from, survey),
    };
    // The first becomes the home, unless something speaks for another.
    let disks = event.disks_on_former();
    event
        .staying
        .sort_by_key(|it| first_lacking(it.name, &disks, survey).is_some());
    Some(event)
}

/// The first of these disks that other hosts have, and this one has not.
fn first_lacking<'a>(
    host: &HostName,
    disks: &[&'a ResourceName],
    survey: &Survey,
) -> Option<&'a ResourceName> {
    let host = survey.find(host)?;
    disks.iter().copied().find(|name| {
        host.own_layout(name).is_none()
            && survey.hosts.iter().any(|it| it.own_layout(name).is_some())
    })
}

fn moves_of(work: Move<'_>) -> impl Iterator<Item = ReplicaMove<'_>> {
    let domus = work.job.domus.iter();
    domus.filter_map(move |domu| move_of(domu, work))
}

/// Checks that the old host, if it is alive, keeps no domU that the move cannot give a new home.
pub(super) fn check_can_part(work: Move<'_>) -> Result<(), Note> {
    let (from, survey) = (work.from, work.survey);
    let Some(leaving) = survey.find(from) else {
        return Ok(());
    };
    let domus = work.job.domus.iter();
    for domu in domus.filter(|it| leaving.kept_domus.contains(it)) {
        let former = move_of(domu, work).and_then(|it| it.former);
        let state_entry = former.and_then(|it| it.records.state_entry.as_ref());
        if state_entry.is_some_and(|it| it.is_unfinished()) {
            return Err(busy_domu(domu, from).into());
        }
        // The way back to its home may lead through that host.
        if former.is_none() || state_entry.is_some_and(|it| it.home_for(from) != from) {
            return Err(msg!("{} belongs on {}. Give it another home first.", domu, from).into());
        }
    }
    for event in moves_of(work) {
        tasks_before(&event, survey)?;
    }
    Ok(())
}

/// The steps for one domU that make the old host a mere standby.
pub(crate) fn tasks_before(
    event: &ReplicaMove<'_>,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let writes = check_home_has_disks(event, survey)
        .and_then(|()| event.writes_before())
        .map_err(|why| {
            let what = msg!("{} cannot get another home: {}", event.domu, why.what);
            Note::new(what, why.advice)
        })?;
    let tasks = writes.into_iter();
    tasks.map(|it| task_for(event.domu, it, survey)).collect()
}

fn check_home_has_disks(event: &ReplicaMove<'_>, survey: &Survey) -> Result<(), Note> {
    let Some(home) = event.new_home() else {
        return Ok(());
    };
    // What a dead host has said may be out of date, and a domU that runs has its disks.
    if event.is_cleanup || (event.former.is_none() && home.records.has_domain) {
        return Ok(());
    }
    let Some(name) = first_lacking(home.name, &event.disks_on_former(), survey) else {
        return Ok(());
    };
    let layout = survey.layout_on(event.from, name);
    let standby = layout.and_then(|it| it.sites_with_disks().find(|it| it.host != *event.from));
    // In the middle of a move, the old home may still name the new one.
    let together = standby.filter(|site| site.host != *home.name).map(|site| {
        let command = OwnCommand::MoveDisk {
            name: name.as_str(),
            from: &site.host,
            to: Some(home.name),
        };
        command.as_fix_if(msg!("{} is to be its standby", home.name))
    });
    Err(Note::new(
        msg!("DRBD {} has no disk on {}", name, home.name),
        together,
    ))
}

pub(crate) fn task_for(
    domu: &DomuName,
    (name, write): (HostName, MoveWrite),
    survey: &Survey,
) -> Result<DiskTask, Note> {
    let MoveWrite::Entry(entry) = write else {
        return Ok((name, DiskStep::WriteRecord(domu.clone(), write)));
    };
    let host = survey.host(&name)?;
    let table = host.file(migrate_tab::PATH);
    let change = host.change(migrate_tab::PATH, table.with_entry(domu, entry.as_ref()))?;
    if table.has_faulty_entry(domu) {
        return Err(change.refusal(&name, msg!("the entry of {} has an error", domu)));
    }
    Ok((name, DiskStep::WriteTable(change)))
}

/// Each change of a table starts from its present text, so these are the steps for one domU.
/// What cannot be done does not keep a dead host from being replaced; [`preview`] tells of it.
pub(super) fn home_tasks(work: Move<'_>) -> Vec<DiskTask> {
    let mut all = moves_of(work).filter_map(|event| tasks_before(&event, work.survey).ok());
    all.find(|tasks| !tasks.is_empty()).unwrap_or_default()
}

/// The rest of a change of home that was interrupted. Only one domU has that at a time.
pub(super) fn rest_of_home_tasks(work: Move<'_>) -> Result<Vec<DiskTask>, Note> {
    match moves_of(work).find(ReplicaMove::is_home_changing) {
        Some(event) => tasks_before(&event, work.survey),
        None => Ok(Vec::new()),
    }
}

/// Gives the host of a new replica the domUs whose last disk that is. It may have no keys yet.
pub(super) fn briefing(job: &DiskJob, survey: &Survey) -> Option<NextStep> {
    let target = survey.find(&job.new_sites().find(|site| site.has_disks())?.host)?;
    let staying = Vec::from_iter(survey.answering(job.staying_sites()));
    let mut tasks = Vec::new();
    for domu in &job.domus {
        let hosts = staying.iter();
        let mut lacking = hosts.flat_map(|host| disks_left_to_move(domu, &target.host, host));
        if lacking.any(|name| *name != job.resource) {
            continue;
        }
        let others = Vec::from_iter(staying.iter().filter_map(|it| it.domu(domu)));
        let mut writes = target
            .domu(domu)?
            .writes_for_new_replica(&job.resource, others);
        writes.retain(|(_, it)| target.takes_lists || matches!(it, MoveWrite::Placement(_)));
        tasks.extend(possible_tasks(domu, writes, survey));
    }
    let is_due = !tasks.is_empty() && !survey.run_notes.briefed.contains(&job.id);
    is_due.then_some(NextStep::Brief(tasks))
}

/// Takes that back for a cancelled move, unless the host has another disk of the domU.
pub(super) fn unbriefing(job: &DiskJob, target: &HostDisks) -> Vec<DiskTask> {
    let mut tasks = Vec::new();
    for domu in job.domus.iter().filter(|_| target.takes_lists) {
        let config = target.recorded_config(domu);
        if config
            .is_some_and(|it| it.is_copy() && it.resources.iter().all(|it| *it == job.resource))
        {
            let forget = DiskStep::WriteRecord(domu.clone(), MoveWrite::Forget);
            tasks.push((target.host.clone(), forget));
        }
    }
    tasks
}

/// The steps for one domU of which the old host has no disk left.
pub(super) fn release_tasks(work: Move<'_>) -> Vec<DiskTask> {
    for event in moves_of(work) {
        if disks_left_on(event.domu, work).is_empty() {
            let tasks = release_of(&event, work.survey);
            if !tasks.is_empty() {
                return tasks;
            }
        }
    }
    Vec::new()
}

fn release_of(event: &ReplicaMove<'_>, survey: &Survey) -> Vec<DiskTask> {
    // Its records are still needed if the home could not follow, or if it runs on an old copy.
    let is_running = event.former.is_some_and(|it| it.records.has_domain);
    if is_running || tasks_before(event, survey).is_err() {
        return Vec::new();
    }
    possible_tasks(event.domu, event.writes_after_last_disk(), survey)
}

/// A table that a tool writes is left to the operator.
fn possible_tasks(domu: &DomuName, writes: MoveWrites, survey: &Survey) -> Vec<DiskTask> {
    let tasks = writes.into_iter().map(|it| task_for(domu, it, survey));
    tasks.flatten().collect()
}

/// What the plan says of one domU. `moved` are the disks of the whole plan.
pub(crate) fn preview(domu: &DomuName, work: Move<'_>, moved: &[&ResourceName]) -> Vec<Message> {
    let (from, mut lines) = (work.from, Vec::new());
    let mut disks_left = disks_left_on(domu, work);
    disks_left.retain(|name| !moved.contains(name));
    if let Some(event) = move_of(domu, work) {
        let mut tasks = tasks_before(&event, work.survey);
        match (&tasks, event.new_home().filter(|it| !it.is_home())) {
            (Err(why), _) => lines.push(msg!("Warning: {}", why)),
            (Ok(_), Some(home)) => lines.push(msg!("{} becomes the home of {}.", home.name, domu)),
            (Ok(_), None) => {}
        }
        // The guest of that name on the staying hosts may be a restored one.
        if event.staying.is_empty() && event.former.is_some() {
            lines.push(msg!("Warning: the other hosts have {} on other disks, so no host takes over the config on {}.", domu, from));
        }
        if let Ok(tasks) = &mut tasks
            && disks_left.is_empty()
        {
            tasks.extend(release_of(&event, work.survey));
        }
        for task @ (host, step) in tasks.iter().flatten() {
            match step {
                DiskStep::WriteTable(_) if host == from => {
                    lines.push(msg!("{}: remove the entry of {}", host, domu))
                }
                DiskStep::WriteTable(_) => lines.push(msg!("{}: add the entry of {}", host, domu)),
                _ => lines.extend(line_about_config(task)),
            }
        }
    }
    if !disks_left.is_empty() {
        let left = join(disks_left, ", ");
        lines.push(msg!("These disks of {} stay on {}: {}", domu, from, left));
    }
    lines
}

pub(crate) fn line_about_config((host, step): &DiskTask) -> Option<Message> {
    let DiskStep::WriteRecord(_, write) = step else {
        return None;
    };
    match write {
        MoveWrite::SetAside(path) => Some(msg!("{}: remove {}", host, path)),
        MoveWrite::Config { path, replaces, .. } => Some(match replaces {
            Some(old) => msg!("{}: move {} to {}", host, old, path),
            None => msg!("{}: create {}", host, path),
        }),
        _ => None,
    }
}

/// The disks of a domU that the old host has by its own drbd.conf, or by that of a staying host.
fn disks_left_on<'a>(domu: &DomuName, work: Move<'a>) -> Vec<&'a ResourceName> {
    let (job, host, survey) = (work.job, work.from, work.survey);
    let mut names = Vec::new();
    for staying in survey.answering(job.staying_sites()) {
        for name in staying.resources_of(domu) {
            let mut views = survey.find(host).into_iter().chain([staying]);
            let has_it = |it: &HostDisks| it.own_layout(name).is_some_and(|it| it.has_host(host));
            if views.any(has_it) && !names.contains(&name) {
                names.push(name);
            }
        }
    }
    names
}

/// The entries of the domUs that have no disk left to move, if `moved_too` move as well.
pub(super) fn table_changes(
    work: Move<'_>,
    moved_too: &[&ResourceName],
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let (job, survey) = (work.job, work.survey);
    let mut changes = Vec::new();
    for site in survey.needed_staying_sites(job) {
        let host = survey.host(&site.host)?;
        // After a move without the old host, the new one may be the home by now.
        let mut others = Vec::from_iter(job.sites.iter().map(|it| &it.host));
        others.retain(|it| **it != site.host);
        prefer(&mut others, |it| **it == work.relocation.to);
        let Some(&to) = others.first() else {
            continue;
        };
        for domu in &job.domus {
            let mut left = disks_left_to_move(domu, to, host);
            left.retain(|name| **name != job.resource && !moved_too.contains(name));
            let table = host.file(migrate_tab::PATH);
            // While its disks were on different hosts, the entry has kept an earlier standby.
            let earlier = job.former_replicas.iter().map(|it| &it.host);
            let earlier = earlier.filter(|it| job.site(it).is_none());
            let mut gone = [work.from].into_iter().chain(earlier);
            let table = gone.find_map(|old| table.with_standby(domu, old, to));
            if let Some(table) = table.filter(|_| left.is_empty()) {
                changes.push((site.host.clone(), host.change(migrate_tab::PATH, table)?));
            }
        }
    }
    Ok(changes)
}

/// The resources of a domU that `to` lacks, by the files of `host`.
pub(crate) fn disks_left_to_move<'a>(
    domu: &DomuName,
    to: &HostName,
    host: &'a HostDisks,
) -> Vec<&'a ResourceName> {
    let mut names = host.resources_of(domu);
    names.retain(|name| host.own_layout(name).is_some_and(|it| !it.has_host(to)));
    names
}

/// The domUs of the job of which a host is seen to have no config.
pub(crate) fn without_config_on<'a>(
    host: &HostName,
    job: &'a DiskJob,
    survey: &Survey,
) -> Vec<&'a DomuName> {
    let lacks_config = |domu: &&DomuName| {
        let there = survey.find(host).and_then(|it| it.domu(domu));
        there.is_some_and(|it| it.records.config.is_none())
    };
    job.domus.iter().filter(lacks_config).collect()
}
