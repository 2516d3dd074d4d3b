//! Turns what a move changes for each of its domUs into steps. [`ReplicaMove`] decides on that.

use super::edit::FileChange;
use super::job::{DiskJob, DiskStep, DiskTask, NextStep, Relocation};
use super::permit::has_given_up;
use super::survey::{HostDisks, Survey, busy_domu};
use crate::core::config::migrate_tab;
use crate::core::lifecycle::events::replica_move::{DomuHost, MoveWrite, MoveWrites, ReplicaMove};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::msg;

/// The move as one of its domUs sees it. Without the hosts that have another guest of that name,
/// and `None` if a staying host has a release that cannot take part.
fn move_of<'a>(
    domu: &'a DomuName,
    job: &'a DiskJob,
    relocation: &'a Relocation,
    survey: &'a Survey,
) -> Option<ReplicaMove<'a>> {
    let mut staying = Vec::new();
    let sites = survey.living_sites(job).into_iter();
    for site in sites.filter(|site| site.has_disks() && !job.is_new(site)) {
        staying.push(survey.find(&site.host)?.domu(domu)?);
    }
    let on = |host: &HostName| survey.find(host)?.domu(domu);
    let former = on(&relocation.from.host);
    let mut configs = Vec::new();
    for host in staying.iter().chain(&former) {
        // A visitor may have been given other disks since the move began.
        let is_visitor = host.has_visitor_from(&relocation.from.host);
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
        from: &relocation.from.host,
        former: former.filter(has_same_guest),
        staying,
        new: relocation.new_host().and_then(on).filter(has_same_guest),
        is_cleanup: relocation.is_cleanup,
        is_given_up: has_given_up(job, &relocation.from.host, survey),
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

fn moves_of<'a>(
    job: &'a DiskJob,
    relocation: &'a Relocation,
    survey: &'a Survey,
) -> impl Iterator<Item = ReplicaMove<'a>> {
    let domus = job.domus.iter();
    domus.filter_map(|domu| move_of(domu, job, relocation, survey))
}

/// Checks that the old host, if it is alive, keeps no domU that the move cannot give a new home.
pub(super) fn check_can_part(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<(), Note> {
    let from = &relocation.from.host;
    let Some(leaving) = survey.find(from) else {
        return Ok(());
    };
    for domu in job
        .domus
        .iter()
        .filter(|it| leaving.kept_domus.contains(it))
    {
        let event = move_of(domu, job, relocation, survey);
        let former = event.as_ref().and_then(|it| it.former);
        let state_entry = former.and_then(|it| it.records.state_entry.as_ref());
        if state_entry.is_some_and(|it| it.is_unfinished()) {
            return Err(busy_domu(domu, from).into());
        }
        // The way back to its home may lead through that host.
        if former.is_none() || state_entry.is_some_and(|it| it.home_for(from) != from) {
            return Err(msg!("{} belongs on {}. Give it another home first.", domu, from).into());
        }
    }
    for event in moves_of(job, relocation, survey) {
        tasks_before(&event, survey)?;
    }
    Ok(())
}

/// The steps for one domU that make the old host a mere standby.
pub(super) fn tasks_before(
    event: &ReplicaMove<'_>,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let writes = check_home_has_disks(event, survey)
        .and_then(|()| event.writes_before())
        .map_err(|why| {
            Note::new(
                msg!("{} cannot get another home: {}", event.domu, why.what),
                why.advice,
            )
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
    let layout = survey.find(event.from).and_then(|it| it.own_layout(name));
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

pub(super) fn task_for(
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
pub(super) fn home_tasks(job: &DiskJob, relocation: &Relocation, survey: &Survey) -> Vec<DiskTask> {
    let moves = moves_of(job, relocation, survey);
    let mut all = moves.filter_map(|event| tasks_before(&event, survey).ok());
    all.find(|tasks| !tasks.is_empty()).unwrap_or_default()
}

/// The rest of a change of home that was interrupted. Only one domU has that at a time.
pub(super) fn rest_of_home_tasks(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    match moves_of(job, relocation, survey).find(ReplicaMove::is_home_changing) {
        Some(event) => tasks_before(&event, survey),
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
        let config = target.domu(domu).and_then(|it| it.records.config.as_ref());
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
pub(super) fn release_tasks(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Vec<DiskTask> {
    for event in moves_of(job, relocation, survey) {
        if disks_left_on(event.domu, event.from, job, survey).is_empty() {
            let tasks = release_of(&event, survey);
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

/// What the plan says of one domU.
pub(crate) struct DomuPreview<'a> {
    pub domu: &'a DomuName,
    pub new_home: Option<&'a HostName>,
    /// The steps that change the operator's files, or why the home cannot follow.
    pub tasks: Result<Vec<DiskTask>, Note>,
    /// The staying hosts have a guest of its name on other disks, perhaps a restored one.
    pub is_superseded: bool,
    /// Its other disks that stay on the old host.
    pub disks_left: Vec<&'a ResourceName>,
}

/// `moved` are the disks of the whole plan.
pub(crate) fn preview<'a>(
    job: &'a DiskJob,
    relocation: &'a Relocation,
    moved: &[&ResourceName],
    survey: &'a Survey,
) -> Vec<DomuPreview<'a>> {
    let mut previews = Vec::new();
    for domu in &job.domus {
        let mut preview = DomuPreview {
            domu,
            new_home: None,
            is_superseded: false,
            tasks: Ok(Vec::new()),
            disks_left: disks_left_on(domu, &relocation.from.host, job, survey),
        };
        preview.disks_left.retain(|name| !moved.contains(name));
        if let Some(event) = move_of(domu, job, relocation, survey) {
            let new_home = event.new_home().filter(|it| !it.is_home());
            preview.new_home = new_home.map(|it| it.name);
            preview.is_superseded = event.staying.is_empty() && event.former.is_some();
            preview.tasks = tasks_before(&event, survey);
            if let Ok(tasks) = &mut preview.tasks
                && preview.disks_left.is_empty()
            {
                tasks.extend(release_of(&event, survey));
            }
        }
        previews.push(preview);
    }
    previews
}

/// The disks of a domU that `host` has by its own drbd.conf, or by that of a staying host.
fn disks_left_on<'a>(
    domu: &DomuName,
    host: &HostName,
    job: &DiskJob,
    survey: &'a Survey,
) -> Vec<&'a ResourceName> {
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
    job: &DiskJob,
    relocation: &Relocation,
    moved_too: &[&ResourceName],
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let mut changes = Vec::new();
    for site in survey.needed_staying_sites(job) {
        let host = survey.host(&site.host)?;
        // After a move without the old host, the new one may be the home by now.
        let others = job.sites.iter().map(|it| &it.host);
        let mut others = others.filter(|it| **it != site.host);
        let Some(to) = others
            .clone()
            .find(|it| **it == relocation.to)
            .or(others.next())
        else {
            continue;
        };
        for domu in &job.domus {
            let mut left = disks_left_to_move(domu, to, host);
            left.retain(|name| **name != job.resource && !moved_too.contains(name));
            let table = host.file(migrate_tab::PATH);
            // While its disks were on different hosts, the entry has kept an earlier standby.
            let earlier = job.former_replicas.iter().map(|it| &it.host);
            let mut gone = [&relocation.from.host]
                .into_iter()
                .chain(earlier.filter(|it| job.site(it).is_none()));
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
