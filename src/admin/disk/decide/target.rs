//! Chooses where a replica moves: the host, and its volumes, minors, address and port there.

use super::choose::{Choices, free_minor, free_port};
use crate::admin::engine::decide::job::DiskJob;
use crate::admin::engine::decide::survey::{HostDisks, Survey, prefer, volume_below};
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::VolumeName;
use crate::msg;

/// The host for a move without `--to`. It gets all disks of a domU, and otherwise it is the one
/// with the most room that `planned` leave. `None`: all three hosts have the disk, and two keep it.
pub(super) fn choose_host<'a>(
    layout: &ResourceLayout,
    from: &HostName,
    planned: &[&DiskJob],
    survey: &'a Survey,
) -> Result<Option<&'a HostDisks>, Note> {
    if can_go_on_with_two(layout, from, survey) {
        return Ok(None);
    }
    let present = Vec::from_iter(survey.answering(&layout.sites));
    let mut hosts = Vec::from_iter(&survey.hosts);
    hosts.retain(|host| {
        !layout.has_host(&host.host)
            && host.own_layout(&layout.name).is_none()
            && !host.groups.is_empty()
            && host.domus.is_some()
            && present.iter().all(|it| it.version == host.version)
    });
    let domus = survey.domus_on(layout);
    let has_other_disk = |host: &&HostDisks| {
        let jobs = planned.iter();
        let mut of_domu = jobs.filter(|job| job.domus.iter().any(|it| domus.contains(it)));
        let configs = survey.configs_on(layout).into_iter();
        let mut others = configs.flat_map(|it| &it.resources);
        of_domu.any(|job| job.site(&host.host).is_some())
            || others.any(|name| host.own_layout(name).is_some_and(|it| !it.has_host(from)))
    };
    prefer(&mut hosts, has_other_disk);
    // A host without disks may have been emptied to be retired.
    prefer(&mut hosts, |host| !host.configured.is_empty());
    let room = |host: &&HostDisks| {
        let mut free: u64 = host.groups.iter().map(|group| group.free.0).sum();
        for job in planned {
            let new = job.new_sites().filter(|site| site.host == host.host);
            for volume in new.flat_map(|site| &site.volumes) {
                let size = survey.device_size(job.staying_sites(), volume.number);
                free = free.saturating_sub(size.map_or(0, |it| it.0));
            }
        }
        free
    };
    hosts.into_iter().max_by_key(room).map(Some).ok_or_else(|| {
        let option = Message::command("--to HOST");
        Note::new(
            msg!("No known host can take {}.", layout.name),
            [Advice::Do(msg!("Add: {}", option))],
        )
    })
}

fn can_go_on_with_two(layout: &ResourceLayout, from: &HostName, survey: &Survey) -> bool {
    let mut known = survey
        .hosts
        .iter()
        .map(|it| &it.host)
        .chain(survey.missing.keys());
    let staying = layout.sites_with_disks().filter(|it| it.host != *from);
    layout.sites.len() == 3
        && staying.filter(|it| survey.find(&it.host).is_some()).count() == 2
        && known.all(|host| layout.has_host(host) || survey.counts_as_dead(host))
}

/// The sites after the move. `other_jobs` are those that may take ports too.
pub(super) fn choose_sites(
    layout: &ResourceLayout,
    from: &Site,
    to: Option<&HostDisks>,
    choices: &Choices,
    other_jobs: &[&DiskJob],
    survey: &Survey,
) -> Result<Vec<Site>, Note> {
    let name = &layout.name;
    if let Some(to) = to.filter(|it| layout.has_host(&it.host)) {
        return Err(msg!("{} has a replica of {} already.", to.host, name).into());
    }
    let mut sites = layout.sites.clone();
    sites.retain(|site| site.host != from.host);
    let voters = sites.iter().filter(|it| !survey.counts_as_dead(&it.host));
    let is_vote_needed = sites.len() < 2
        || (2 * voters.count() <= layout.sites.len() && !survey.counts_as_dead(&from.host));
    let quorum = layout.quorum.as_ref();
    if quorum.is_some_and(|it| it != "majority" || is_vote_needed) {
        return Err(msg!("{} could lose its quorum without {}.", name, from.host).into());
    }
    let Some(to) = to else {
        return Ok(sites);
    };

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
    if !is_named_by_minor(layout, from, survey) {
        let mut on_other_disks = other_jobs.to_vec();
        on_other_disks.retain(|job| job.resource != *name);
        avoid_taken_minors(&mut new, to, &on_other_disks, survey);
    }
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

/// With another minor on the new host, such a config would give the domU somebody else's disk.
fn is_named_by_minor(layout: &ResourceLayout, from: &Site, survey: &Survey) -> bool {
    let volumes = layout.sites.iter().flat_map(|site| &site.volumes);
    let devices = Vec::from_iter(volumes.map(|it| format!("/dev/drbd{}", it.minor)));
    let domus = survey.domus_on(layout);
    for host in survey.answering(&layout.sites) {
        let mut targets = Vec::from_iter(&host.paths_in_use);
        for domu in &domus {
            match host.domu(domu) {
                Some(it) => targets.extend(it.records.config.iter().flat_map(|it| &it.targets)),
                None if host.host == from.host || host.configs.is_empty() => {}
                None => return true,
            }
        }
        if targets.iter().any(|target| devices.contains(target)) {
            return true;
        }
    }
    false
}

fn avoid_taken_minors(new: &mut Site, to: &HostDisks, other_jobs: &[&DiskJob], survey: &Survey) {
    let mut taken = to.used().minors;
    for site in other_jobs.iter().filter_map(|job| job.site(&to.host)) {
        taken.extend(site.volumes.iter().map(|volume| volume.minor));
    }
    let mut used = survey.used_anywhere(other_jobs);
    for volume in &mut new.volumes {
        if taken.contains(&volume.minor) {
            let minor = free_minor(&used);
            if volume.device == format!("/dev/drbd{}", volume.minor) {
                volume.device = format!("/dev/drbd{minor}");
            }
            volume.minor = minor;
            used.minors.insert(minor);
        }
    }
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
    let present = survey.layout_on(&staying.host, &job.resource);
    let keeps_port = present.is_some_and(|it| {
        it.sites.len() == 2 && it.has_host(&from.host) && it.ports.contains(&staying.address.port())
    });
    if keeps_port && !job.fills_first() && survey.find(&from.host).is_none() {
        let port = free_port(&survey.used_anywhere(other_jobs))?;
        for site in &mut job.sites {
            site.address.set_port(port);
        }
    }
    Ok(())
}
