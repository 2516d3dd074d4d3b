//! `disk move`: another host takes the place of a standby.
//!
//! 1. The new host gets its volumes.
//! 2. The old one leaves in good order, so DRBD marks it as Outdated and no write waits for a fence.
//! 3. Only then does drbd.conf of the others change, because their handler takes its peer from there.
//! 4. The table follows, and the new replica is connected.
//! 5. While it is filled, the old volumes are renamed.
//!
//! DRBD 9 goes the same way, with the same node id: its metadata usually has no room for one more.

use super::choose::{Choices, free_port};
use super::edit::{FileChange, FileText};
use super::job::{DiskJob, DiskStep, DiskTask, NextStep, Relocation};
use super::new_replica::{
    await_resync, check_source, conf_has_changed, connect_tasks, has_final_conf, volume_tasks,
};
use super::survey::{HostDisks, Survey, volume_below};
use super::volume::VolumeName;
use crate::core::advice::{Advice, Note};
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::drbd::{Replica, Role};
use crate::core::migrate_tab;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::msg;

/// The sites after the move. `other_jobs` are those that may take ports too.
pub(super) fn choose_sites(
    layout: &ResourceLayout,
    from: &Site,
    to: &HostDisks,
    choices: &Choices,
    other_jobs: &[&DiskJob],
    survey: &Survey,
) -> Result<Vec<Site>, Note> {
    let name = &layout.name;
    if layout.has_host(&to.host) {
        return Err(msg!("{} has a replica of {} already.", to.host, name).into());
    }
    if layout
        .quorum
        .as_ref()
        .is_some_and(|quorum| quorum != "majority" || layout.sites.len() < 3)
    {
        return Err(msg!("{} could lose its quorum without {}.", name, from.host).into());
    }

    let mut new = Site {
        host: to.host.clone(),
        ..from.clone()
    };
    for volume in &mut new.volumes {
        let old = volume_below(volume, &from.host)?;
        let group = choices.group(to, Some(&old.group))?;
        if group != old.group {
            volume.disk = VolumeName { group, ..old }.path();
        }
    }
    let mut sites = layout.sites.clone();
    sites.retain(|site| site.host != from.host);
    let staying = Vec::from_iter(sites.iter().map(|site| site.host.clone()));
    new.address
        .set_ip(choices.address(survey, &to.host, &staying, None)?);

    // A single host has no other connection that a new address would break.
    if let [only] = &mut sites[..] {
        let peers = [to.host.clone()];
        only.address.set_ip(choices.address(
            survey,
            &only.host,
            &peers,
            Some(only.address.ip()),
        )?);
        if to.used().ports.contains(&new.address.port()) {
            let port = free_port(&survey.used_anywhere(other_jobs))?;
            only.address.set_port(port);
            new.address.set_port(port);
        }
    }
    sites.push(new);
    Ok(sites)
}

/// DRBD 8.4 accepts a connection from any address, and so from a dead host that returns.
pub(super) fn avoid_port_of_dead_host(
    job: &mut DiskJob,
    other_jobs: &[&DiskJob],
    survey: &Survey,
) -> Result<(), Note> {
    let (Some(from), [staying, _]) = (job.leaving_site(), &job.sites[..]) else {
        return Ok(());
    };
    let present = survey
        .find(&staying.host)
        .and_then(|host| host.own_layout(&job.resource));
    let keeps_port = present
        .is_some_and(|it| it.has_host(&from.host) && it.ports.contains(&staying.address.port()));
    if keeps_port && survey.find(&from.host).is_none() {
        let port = free_port(&survey.used_anywhere(other_jobs))?;
        for site in &mut job.sites {
            site.address.set_port(port);
        }
    }
    Ok(())
}

/// Checks that the old host is only a standby, and that the others have all of its data.
pub(super) fn check_can_leave(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<(), Note> {
    let (resource, from) = (&job.resource, &relocation.from.host);
    let leaving = survey.find(from);
    let in_use = || {
        msg!(
            "{} is in use on {}. Only the replica of a standby can move.",
            resource,
            from
        )
    };
    if leaving
        .and_then(|host| host.replica(resource))
        .is_some_and(|it| it.role == Role::Primary)
    {
        return Err(in_use().into());
    }
    check_source(job, survey, Replica::is_up_to_date)?;
    if relocation.is_cleanup || have_all_switched(job, survey) {
        return Ok(());
    }
    survey.check_domus_are_at_rest(job)?;
    if let Some(domu) = job
        .domus
        .iter()
        .find(|domu| leaving.is_some_and(|it| it.kept_domus.contains(domu)))
    {
        return Err(msg!("{} belongs on {}. Give it another home first.", domu, from).into());
    }

    let mut is_known_to_have_nothing_newer =
        leaving.is_none_or(|host| host.own_layout(resource).is_none());
    for site in job.staying_sites() {
        let host = survey.host(&site.host)?;
        let replica = host.running_replica(resource)?;
        if replica.role == Role::Primary && !replica.suspended.is_empty() {
            return Err(msg!("The writes to {} on {} are stalled.", resource, site.host).into());
        }
        for link in host
            .links(resource)
            .iter()
            .filter(|link| link.leads_to(from))
        {
            if link.is_primary() {
                return Err(in_use().into());
            }
            is_known_to_have_nothing_newer |= replica.is_up_to_date()
                && (link.is_connected() || link.is_outdated() || replica.role == Role::Primary);
        }
    }
    if !is_known_to_have_nothing_newer {
        return Err(msg!(
            "{} is not connected to {}, which may have newer data.",
            resource,
            from
        )
        .into());
    }
    Ok(())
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
        .is_some_and(|it| it.in_kernel.names.contains(resource.as_str()))
    {
        advice.push(
            Advice::If(
                msg!("{} is only a standby", from),
                format!("drbdsetup down {resource}"),
            )
            .on(from),
        );
    }
    advice.push(Advice::Do(msg!(
        "Correct the table, and run drbdadm adjust on the hosts that keep their replicas."
    )));
    advice.push(Advice::Then(format!(
        "xen-migrate disk rebuild {resource} --on {}",
        to.host
    )));
    Err(Note::new(what, advice))
}

fn have_all_switched(job: &DiskJob, survey: &Survey) -> bool {
    job.staying_sites().all(|site| {
        survey
            .find(&site.host)
            .is_some_and(|host| has_final_conf(job, host))
    })
}

/// Checks that the old host answers, or that the job can do without it.
pub(super) fn check_old_host(job: &DiskJob, from: &HostName, survey: &Survey) -> Result<(), Note> {
    match survey.host(from) {
        Err(_) if survey.counts_as_dead(from) || have_all_switched(job, survey) => Ok(()),
        Err(why) => Err(Note::new(why.what, [Advice::failover_all_if_dead(from)])),
        Ok(_) => Ok(()),
    }
}

pub(super) fn next_step(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<NextStep, Note> {
    let from = &relocation.from.host;
    let changes = conf_changes(job, relocation, survey)?;
    let volumes = volume_tasks(job, survey)?;
    if !volumes.is_empty() {
        return Ok(NextStep::Do(volumes));
    }

    let removal = changes
        .iter()
        .find(|(host, _)| host == from)
        .map(|(_, change)| change.clone());
    let is_in_old_kernel = survey
        .find(from)
        .is_some_and(|it| it.in_kernel.names.contains(job.resource.as_str()));
    if removal.is_some() || is_in_old_kernel {
        check_can_leave(job, relocation, survey)?;
        return Ok(NextStep::Do(vec![(from.clone(), DiskStep::Leave(removal))]));
    }

    // A source that has booted meanwhile is only Consistent.
    check_source(job, survey, Replica::may_be_newest)?;
    let mut tasks = switch_tasks(job, relocation, changes, survey)?;
    // Each change of a table starts from its present text.
    let table = table_changes(job, relocation, &[], survey)?.pop();
    tasks.extend(table.map(|(host, change)| (host, DiskStep::WriteTable(change))));
    // If the new host dies, the table must still agree with drbd.conf.
    tasks.sort_by_key(|(host, _)| *host == relocation.to);
    if tasks.is_empty() && !relocation.is_cleanup {
        tasks = connect_tasks(job, survey)?;
    }
    if tasks.is_empty() {
        tasks = rename_tasks(job, relocation, survey)?;
    }
    if tasks.is_empty() {
        return await_resync(job, job.new_sites(), survey);
    }
    Ok(NextStep::Do(tasks))
}

/// Changes drbd.conf of the staying hosts and of the new one.
fn switch_tasks(
    job: &DiskJob,
    relocation: &Relocation,
    changes: Vec<(HostName, FileChange)>,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let (resource, from) = (&job.resource, &relocation.from.host);
    let mut tasks = Vec::new();
    for (name, change) in changes {
        if name != relocation.to {
            let host = survey.host(&name)?;
            let replica = host.running_replica(resource)?;
            let awaits_handler = replica.role == Role::Primary && !replica.suspended.is_empty();
            let links = host.links(resource);
            let old_link = links.iter().find(|link| link.leads_to(from));
            if awaits_handler || old_link.is_some_and(|link| link.is_connected()) {
                return Err(host.state_as_obstacle(resource));
            }
            if old_link
                .is_some_and(|link| link.has_connection_name() || link.is_trying_to_connect())
            {
                tasks.push((name.clone(), DiskStep::DropPeer(from.clone())));
            }
        }
        tasks.push((name, DiskStep::WriteConf(change)));
    }
    Ok(tasks)
}

fn rename_tasks(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let mut tasks = Vec::new();
    if let Some(host) = survey.find(&relocation.from.host) {
        for configured in &relocation.from.volumes {
            let name = volume_below(configured, &host.host)?;
            let can_be_renamed =
                host.group(&name.group).is_ok() && host.volume(&name.left_behind(job.id)).is_none();
            if can_be_renamed
                && host.volume(&name).is_some_and(|it| !it.is_open)
                && !host.is_below_drbd(&name)
            {
                tasks.push((host.host.clone(), DiskStep::LeaveBehind(name)));
            }
        }
    }
    Ok(tasks)
}

/// The entries of the domUs that have no disk left to move, if `moved_too` move as well.
pub(super) fn table_changes(
    job: &DiskJob,
    relocation: &Relocation,
    moved_too: &[&ResourceName],
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let mut changes = Vec::new();
    for site in job.staying_sites() {
        let host = survey.host(&site.host)?;
        for domu in &job.domus {
            let mut left = disks_left_to_move(domu, &relocation.to, host);
            left.retain(|name| **name != job.resource && !moved_too.contains(name));
            let table = host.file(migrate_tab::PATH).with_standby(
                domu,
                &relocation.from.host,
                &relocation.to,
            );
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
    let configs = host.configs.iter().filter(|config| config.domu == *domu);
    let resources = configs.flat_map(|config| config.all_resources());
    resources
        .filter(|name| host.own_layout(name).is_some_and(|it| !it.has_host(to)))
        .collect()
}

pub(super) fn conf_changes(
    job: &DiskJob,
    relocation: &Relocation,
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let resource = &job.resource;
    check_old_host(job, &relocation.from.host, survey)?;
    let mut changes = Vec::new();
    let mut new_text = FileText::default();
    for site in job.staying_sites() {
        let host = survey.host(&site.host)?;
        let layout = host
            .own_layout(resource)
            .ok_or_else(|| conf_has_changed(job, host))?;
        new_text = host.file(&layout.file);
        if !has_final_conf(job, host) {
            let change = change_on_staying_host(job, relocation, layout, host)?;
            new_text = change.after.clone();
            changes.push((site.host.clone(), change));
        }
    }

    let to = survey.host(&relocation.to)?;
    if !has_final_conf(job, to) {
        let definition = new_text
            .definition_of(resource)
            .filter(|_| to.own_layout(resource).is_none());
        let definition = definition.ok_or_else(|| conf_has_changed(job, to))?;
        changes.push((
            relocation.to.clone(),
            to.change_to_define(resource, definition)?,
        ));
    }

    if let Some(host) = survey.find(&relocation.from.host)
        && let Some(layout) = host.own_layout(resource)
    {
        if layout.site(&host.host) != Some(&relocation.from) {
            return Err(conf_has_changed(job, host));
        }
        // The file stays, because drbd.conf may include it by its name.
        let remark = format!(
            "# The replica of {resource} has moved to {}.\n",
            relocation.to
        );
        let text = host.file(&layout.file).with_definition(resource, &remark);
        changes.push((
            relocation.from.host.clone(),
            host.change(&layout.file, text)?,
        ));
    }
    Ok(changes)
}

fn change_on_staying_host(
    job: &DiskJob,
    relocation: &Relocation,
    layout: &ResourceLayout,
    host: &HostDisks,
) -> Result<FileChange, Note> {
    let unexpected = || conf_has_changed(job, host);
    let mut sites = Vec::new();
    for new in &job.sites {
        let old = layout.site(if job.is_new(new) {
            &relocation.from.host
        } else {
            &new.host
        });
        sites.push((
            old.filter(|old| job.is_new(new) || old.volumes == new.volumes)
                .ok_or_else(unexpected)?,
            new,
        ));
    }
    let text = host.file(&layout.file);
    let change = host.change(
        &layout.file,
        text.with_sites(&job.resource, &sites)
            .ok_or_else(unexpected)?,
    )?;
    match text.uneditable_word(&job.resource) {
        Some(word) => Err(change.refusal(&host.host, msg!("its {} may name the host too", word))),
        None if layout.sites.len() != sites.len() => Err(unexpected()),
        None => Ok(change),
    }
}
