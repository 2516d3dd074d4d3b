//! `disk add`: a new resource, on volumes that hold zeros or an image.

use super::choose::{Choices, free_minor, free_port};
use super::new_replica::{
    FILL_BYTES, await_resync, conf_has_changed, connect_tasks, demotions, fills_after, fills_of,
    has_final_conf, volume_tasks,
};
use super::removal::check_is_unused;
use crate::admin::engine::decide::file_change::{FileChange, address_words, path_word};
use crate::admin::engine::decide::job::{AddedDisk, DiskImage, DiskJob, DiskStep, NextStep};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_below};
use crate::core::drbd::conf_text::{head_of_our_resource, quoted_value};
use crate::core::drbd::layout::Site;
use crate::core::drbd::{ConfiguredVolume, DrbdVersion, own_options};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::core::storage::lvm::VolumeName;
use crate::msg;
use std::net::SocketAddr;

pub(super) fn choose_sites(
    resource: &ResourceName,
    hosts: &[HostName],
    choices: &Choices,
    other_jobs: &[&DiskJob],
    survey: &Survey,
) -> Result<Vec<Site>, Note> {
    let used = survey.used_anywhere(other_jobs);
    if used.names.contains(resource.as_str()) {
        return Err(msg!("There is a DRBD resource {} already.", resource).into());
    }
    let (minor, port) = (free_minor(&used), free_port(&used)?);
    let mut sites = Vec::new();
    for name in hosts {
        let host = survey.host(name)?;
        if hosts.len() > 2 && host.version != Some(DrbdVersion::V9) {
            return Err(msg!(
                "More than two replicas need DRBD 9, which {} does not have.",
                name
            )
            .into());
        }
        let volume = VolumeName {
            group: choices.group(host, None)?,
            name: resource.to_string(),
        };
        sites.push(Site {
            host: host.host.clone(),
            address: SocketAddr::new(choices.address(survey, name, hosts, None)?, port),
            volumes: vec![ConfiguredVolume {
                number: 0,
                minor,
                device: format!("/dev/drbd{minor}"),
                disk: volume.path(),
                implicit: true,
            }],
        });
    }
    Ok(sites)
}

/// The image of an unfinished job, if that needs it no longer.
pub(crate) fn copied_image<'a>(job: &'a DiskJob, survey: &Survey) -> Option<&'a DiskImage> {
    let disk = job.added_disk()?;
    let tasks = volume_tasks(job, survey).ok()?;
    let is_copied = tasks.iter().all(|(host, _)| *host != job.sites[0].host);
    disk.image.as_ref().filter(|_| is_copied)
}

pub(super) fn next_step(
    job: &DiskJob,
    disk: &AddedDisk,
    survey: &Survey,
) -> Result<NextStep, Note> {
    let mut tasks = volume_tasks(job, survey)?;
    if tasks.is_empty() {
        let changes = conf_changes(job, survey)?.into_iter();
        tasks.extend(changes.map(|(host, change)| (host, DiskStep::WriteConf(change))));
    }
    if tasks.is_empty() {
        tasks = [demotions(job, survey), connect_tasks(job, survey)?].concat();
    }
    if !tasks.is_empty() {
        return Ok(NextStep::Do(tasks));
    }

    for site in &job.sites {
        let host = survey.host(&site.host)?;
        // Without a connection, DRBD would declare the disks equal on one host only.
        if !host.running_replica(&job.resource)?.is_connected() {
            let mut obstacle = host.state_as_obstacle(&job.resource);
            let ends = join(job.sites.iter().map(|it| it.address), ", ");
            let check = msg!("Check the link and the firewall between: {}", ends);
            obstacle.advice.push(Advice::Do(check));
            return Err(obstacle);
        }
        if !host.never_written.contains(&job.resource) {
            return match await_resync(job, &job.sites, survey)? {
                NextStep::Done => copy_through_drbd(job, survey),
                resync => Ok(resync),
            };
        }
    }
    let step = match disk.image {
        Some(_) => DiskStep::DeclareSource,
        None => DiskStep::DeclareEqual,
    };
    Ok(NextStep::Do(vec![(job.sites[0].host.clone(), step)]))
}

/// What is left to copy of a guest's image, once all replicas hold zeros.
fn copy_through_drbd(job: &DiskJob, survey: &Survey) -> Result<NextStep, Note> {
    let Some(image) = job.guest_disk().and_then(|it| it.image.as_ref()) else {
        return Ok(NextStep::Done);
    };
    let site = &job.sites[0];
    let volume = volume_below(&site.volumes[0], &site.host)?;
    let all = fills_of(&volume, Some(&image.path), 0..image.size.0, FILL_BYTES);
    let left = fills_after(survey.host(&site.host)?.last_fills.get(&job.id), all);
    if left.is_empty() {
        return Ok(NextStep::Done);
    }
    check_is_unused(&job.resource, &job.sites, survey)?;
    let tasks = left.into_iter().map(|step| (site.host.clone(), step));
    Ok(NextStep::Do(tasks.collect()))
}

pub(super) fn conf_changes(
    job: &DiskJob,
    survey: &Survey,
) -> Result<Vec<(HostName, FileChange)>, Note> {
    let mut changes = Vec::new();
    for site in &job.sites {
        let host = survey.host(&site.host)?;
        if host.any_layout(&job.resource).is_none() {
            let text = definition(job, host, authentication(job, survey));
            let change = host.change_to_define(&job.resource, &text)?;
            changes.push((site.host.clone(), change));
        } else if !has_final_conf(job, host) {
            return Err(conf_has_changed(job, host));
        }
    }
    Ok(changes)
}

/// A statement for drbd.conf, after the name of its section. It has bytes, because its value may
/// come from a file.
type SectionLine = (&'static str, Vec<u8>);

/// The options by which the peers authenticate each other, unless `common` sees to that alike on
/// all hosts.
fn authentication(job: &DiskJob, survey: &Survey) -> Vec<SectionLine> {
    let hosts = Vec::from_iter(survey.answering(&job.sites));
    let begun = hosts
        .iter()
        .find(|it| it.any_layout(&job.resource).is_some());
    let new_secret = job.added_disk().and_then(|disk| disk.secret.as_deref());
    let mut options = Vec::new();
    for ours in own_options::authentication(new_secret.unwrap_or_default()) {
        let in_common = unique(hosts.iter().map(|it| it.conf.common.get(ours.name)));
        let value = match begun {
            // An interrupted run has decided it. Its file has the value with its escapes already.
            Some(host) => host
                .option_of(&job.resource, ours.name)
                .map(|written| [b"\"", written, b"\""].concat()),
            None if matches!(in_common[..], [Some(_)]) => None,
            None if ours.value.is_empty() => None,
            None => Some(quoted_value(ours.value.as_bytes())),
        };
        if let Some(value) = value {
            let line = [ours.name.as_bytes(), b" ", &value].concat();
            options.push((ours.section, line));
        }
    }
    options
}

fn definition(job: &DiskJob, host: &HostDisks, authentication: Vec<SectionLine>) -> Vec<u8> {
    let is_drbd9 = host.version == Some(DrbdVersion::V9);
    let mut text =
        head_of_our_resource(&job.resource, &job.sites[0].volumes[0].device).into_bytes();
    let handler_program = host.handler_program.as_deref();
    let mut options = Vec::new();
    for option in own_options::options(host.version, handler_program, &host.conf.common) {
        options.push((option.section, option.statement().into_bytes()));
    }
    options.extend(authentication);
    for section in ["startup", "disk", "net", "handlers"] {
        let own = options.iter().filter(|(of, _)| *of == section);
        text.extend(section_text(
            section,
            &Vec::from_iter(own.map(|(_, line)| line)),
        ));
    }
    for (node_id, site) in job.sites.iter().enumerate() {
        let mut lines = vec![
            format!("disk {}", path_word(&site.volumes[0].disk)),
            format!("address {}", address_words(site.address)),
        ];
        if is_drbd9 {
            lines.push(format!("node-id {node_id}"));
        }
        text.extend(section_text(&format!("on {}", site.host), &lines));
    }
    if is_drbd9 {
        let hosts = format!("hosts {}", join(job.hosts(), " "));
        text.extend(section_text("connection-mesh", &[hosts]));
    }
    text.push(b'}');
    text
}

fn section_text(head: &str, lines: &[impl AsRef<[u8]>]) -> Vec<u8> {
    if lines.is_empty() {
        return Vec::new();
    }
    let mut text = format!("    {head} {{\n").into_bytes();
    for line in lines {
        text.extend([b"        ", line.as_ref(), b";\n"].concat());
    }
    text.extend(b"    }\n");
    text
}
