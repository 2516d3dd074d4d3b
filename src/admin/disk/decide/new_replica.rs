//! The steps that `add`, `move` and `rebuild` share: making the volumes of a replica, connecting
//! it, and waiting until it has the data.

use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{
    AddedDisk, DiskJob, DiskStep, DiskTask, DiskWork, Fill, NextStep,
};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_below};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::Site;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{ConfiguredVolume, Replica, Replication};
use crate::core::replication::connect::may_adjust;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::ResourceName;
use crate::core::report::size::{MIB, Size};
use crate::core::storage::lvm::VolumeName;
use crate::msg;
use std::ops::Range;

/// How much one step writes. Even a slow disk does that within the time limit of a login.
pub(super) const FILL_BYTES: u64 = 1024 * MIB;

/// The steps that the volumes of the new replicas still need.
pub(super) fn volume_tasks(job: &DiskJob, survey: &Survey) -> Result<Vec<DiskTask>, Note> {
    let mut tasks = Vec::new();
    for site in job.new_sites().filter(|site| site.has_disks()) {
        let steps = volume_steps(job, site, survey)?.into_iter();
        tasks.extend(steps.map(|step| (site.host.clone(), step)));
    }
    Ok(tasks)
}

fn volume_steps(job: &DiskJob, site: &Site, survey: &Survey) -> Result<Vec<DiskStep>, Note> {
    let host = survey.host(&site.host)?;
    let mut steps = Vec::new();
    for configured in &site.volumes {
        let mut in_kernel = host.kernel_volumes(&job.resource).iter();
        if in_kernel.any(|it| it.number == configured.number && !it.disk.is_lost()) {
            continue;
        }
        let volume = volume_below(configured, &site.host)?;
        let size = volume_size(job, host, configured, survey)?;
        let is_rebuild = matches!(job.work, DiskWork::Rebuild(_));
        // A move that was given up has not renamed the old volume.
        let was_left = job
            .former_replicas
            .iter()
            .any(|it| it.host == site.host && it.has_old_copy)
            && !host.is_below_drbd(&volume);
        match host.volume(&volume) {
            Some(made) if made.was_made_by(job.id) && made.size >= size => continue,
            Some(old) if (is_rebuild || was_left) && !old.is_open => {
                steps.push(DiskStep::LeaveBehind(volume.clone()))
            }
            Some(made)
                if !host.is_below_drbd(&volume)
                    && host.jobs.iter().any(|it| made.was_made_by(it.id)) =>
            {
                let what = msg!(
                    "An unfinished command has made the volume {} on {}.",
                    volume,
                    site.host
                );
                let remove =
                    Advice::If(msg!("you no longer need it"), format!("lvremove {volume}"));
                return Err(Note::new(what, [remove.on(&site.host)]));
            }
            None if is_rebuild || !host.is_below_drbd(&volume) => {}
            _ => {
                return Err(
                    msg!("The volume {} on {} is already in use.", volume, site.host).into(),
                );
            }
        }
        if !volume.is_valid() {
            return Err(msg!(
                "{} is too long for LVM, or has a word that LVM reserves.",
                volume
            )
            .into());
        }
        let is_created = host.volume(&volume.temporary(job.id)).is_some();
        if !is_created {
            steps.push(DiskStep::CreateVolume(volume.clone(), size));
        }
        let fills = match job.added_disk() {
            Some(disk) => fill_steps(disk, &volume, size, *site == job.sites[0]),
            None => {
                let resynced = survey.device_size(job.staying_sites(), configured.number);
                zeros_behind(resynced.unwrap_or(Size(0)), &volume, size)
            }
        };
        // Nothing tells whether a volume was written since an earlier run has copied from it.
        let image = job.added_disk().and_then(|disk| disk.image.as_ref());
        let is_unchanged =
            image.is_none_or(|it| it.version.is_some() && host.volume_at(&it.path).is_none());
        let last = host.last_fills.get(&job.id);
        steps.extend(fills_after(
            last.filter(|_| is_created && is_unchanged),
            fills,
        ));
        steps.push(DiskStep::CompleteVolume {
            volume,
            minor: configured.minor,
        });
    }
    Ok(steps)
}

/// The size of a new volume.
pub(super) fn volume_size(
    job: &DiskJob,
    host: &HostDisks,
    configured: &ConfiguredVolume,
    survey: &Survey,
) -> Result<Size, Note> {
    let group = host.group(&volume_below(configured, &host.host)?.group)?;
    let data = data_size(job, configured.number, survey)?;
    Ok(group.size_for(data, job.bitmap_slots()))
}

fn data_size(job: &DiskJob, volume: u32, survey: &Survey) -> Result<Size, Note> {
    if let DiskWork::Add(disk) = &job.work {
        return Ok(disk.size);
    }
    let mut size = survey.device_size(job.staying_sites(), volume);
    // An unfinished growing may hold the device at its size. `drbdadm adjust` ends that.
    for site in job.source_sites() {
        if let Some(host) = survey.find(&site.host)
            && host.in_kernel.size_limit(&job.resource).is_some()
        {
            let name = volume_below(&site.volumes[0], &site.host)?;
            size = size.max(host.volume(&name).map(|it| it.size));
        }
    }
    size.ok_or_else(|| no_source(&job.resource))
}

/// Overwrites what an earlier guest has left. With an image, DRBD's resync does most of that on
/// the further hosts.
fn fill_steps(disk: &AddedDisk, volume: &VolumeName, size: Size, is_first_host: bool) -> Vec<Fill> {
    match &disk.image {
        None => zeros_behind(Size(0), volume, size),
        Some(image) if is_first_host => {
            let copy = fills_of(volume, Some(&image.path), 0..image.size.0, FILL_BYTES);
            [zeros_behind(image.size, volume, size), copy].concat()
        }
        Some(_) => zeros_behind(disk.size, volume, size),
    }
}

/// Direct writes must begin at a whole block, so the data later overwrites the first zeros.
fn zeros_behind(data: Size, volume: &VolumeName, size: Size) -> Vec<Fill> {
    fills_of(volume, None, data.0 / MIB * MIB..size.0, FILL_BYTES)
}

pub(super) fn fills_of(
    volume: &VolumeName,
    image: Option<&String>,
    bytes: Range<u64>,
    longest: u64,
) -> Vec<Fill> {
    let fill = |offset| Fill {
        volume: volume.clone(),
        image: image.cloned(),
        offset,
        length: longest.min(bytes.end - offset),
    };
    bytes.clone().step_by(longest as usize).map(fill).collect()
}

/// The steps for those that follow the last one that has ended.
pub(super) fn fills_after(last: Option<&DiskStep>, mut fills: Vec<Fill>) -> Vec<DiskStep> {
    if let Some(DiskStep::Fill(last)) = last {
        drop_up_to(last, &mut fills);
    }
    fills.into_iter().map(DiskStep::Fill).collect()
}

pub(super) fn drop_up_to(last: &Fill, fills: &mut Vec<Fill>) {
    let ends_with_last = |fill: &Fill| fill.is_like(last) && fill.end() == last.end();
    if let Some(done) = fills.iter().position(ends_with_last) {
        fills.drain(..=done);
    }
}

/// Checks that a staying host has the data, and that no other one is cut off from it.
pub(super) fn check_source(
    job: &DiskJob,
    survey: &Survey,
    is_good: fn(&Replica) -> bool,
) -> Result<(), Note> {
    let mut has_source = false;
    let staying = survey.needed_staying_sites(job);
    for site in &staying {
        let host = survey.host(&site.host)?;
        has_source |= is_good(host.running_replica(&job.resource)?);
        if is_cut_off(host, job, &staying) {
            return Err(host.state_as_obstacle(&job.resource));
        }
    }
    if has_source {
        Ok(())
    } else {
        Err(no_source(&job.resource))
    }
}

fn is_cut_off(host: &HostDisks, job: &DiskJob, peers: &[&Site]) -> bool {
    let is_to_peer = |link: &DrbdLink<'_>| peers.iter().any(|it| link.leads_to(&it.host));
    let links = host.links(&job.resource);
    links.iter().any(|it| is_to_peer(it) && !it.is_connected())
}

pub(super) fn no_source(resource: &ResourceName) -> Note {
    msg!("No other host has an UpToDate copy of {}.", resource).into()
}

/// Brings the new replicas up, and then has the others connect to them.
pub(super) fn connect_tasks(job: &DiskJob, survey: &Survey) -> Result<Vec<DiskTask>, Note> {
    let resource = &job.resource;
    let is_apart = |host: &HostDisks| {
        let mut links = host.links(resource).into_iter();
        let mut configured = host.configured.iter().filter(|it| it.resource == *resource);
        let can_resume = host.replica(resource).is_some_and(|it| it.has_given_up)
            && configured.all(|it| it.missing_address.is_none());
        can_resume || links.any(|link| link.peer.is_none() || link.is_standalone())
    };
    let mut tasks = Vec::new();
    let mut may_have_changes = false;
    for site in job.new_sites() {
        let host = survey.host(&site.host)?;
        if !host.has_brought_up(resource, site) {
            tasks.push((site.host.clone(), DiskStep::Adjust));
        }
        let mut volumes = host.kernel_volumes(resource).iter();
        may_have_changes |= volumes.any(|volume| !volume.disk.is_unusable());
    }
    if !tasks.is_empty() {
        return Ok(tasks);
    }
    for site in survey.needed_sites(job) {
        let host = survey.host(&site.host)?;
        if !is_apart(host) {
            continue;
        }
        // Only a replica that has been complete can be one side of a split brain.
        if may_have_changes {
            check_adjust(job, host)?;
        }
        survey.check_domus_are_at_rest(job)?;
        tasks.push((site.host.clone(), DiskStep::Adjust));
    }
    Ok(tasks)
}

pub(super) fn check_adjust(job: &DiskJob, host: &HostDisks) -> Result<(), Note> {
    let config = host
        .config_of(&job.resource)
        .ok_or_else(|| conf_has_changed(job, host))?;
    may_adjust(config, host.replica(&job.resource)).map_err(|refusal| refusal.message().into())
}

pub(super) fn conf_has_changed(job: &DiskJob, host: &HostDisks) -> Note {
    msg!(
        "drbd.conf on {} does not have {} as this command expects it.",
        host.host,
        job.resource
    )
    .into()
}

/// The change that gives a new host the resource as this file of a peer has it.
pub(super) fn change_to_copy(
    job: &DiskJob,
    text: &FileText,
    new: &HostDisks,
) -> Result<FileChange, Note> {
    match text.definition_of(&job.resource) {
        Some(definition) if new.own_layout(&job.resource).is_none() => {
            new.change_to_define(&job.resource, definition)
        }
        _ => Err(conf_has_changed(job, new)),
    }
}

/// Whether the host's drbd.conf has the resource as it is to be in the end.
pub(super) fn has_final_conf(job: &DiskJob, host: &HostDisks) -> bool {
    host.own_layout(&job.resource)
        .is_some_and(|layout| job.has_sites_of(layout))
}

pub(super) fn demotions(job: &DiskJob, survey: &Survey) -> Vec<DiskTask> {
    let hosts = survey.answering(&job.sites);
    let promoted = hosts.filter(|host| host.left_promoted.contains(&job.resource));
    promoted
        .map(|host| (host.host.clone(), DiskStep::Demote))
        .collect()
}

/// Done when these sites are connected and UpToDate. A tiebreaker counts only if it is new.
pub(super) fn await_resync<'a>(
    job: &DiskJob,
    sites: impl IntoIterator<Item = &'a Site>,
    survey: &Survey,
) -> Result<NextStep, Note> {
    for site in sites
        .into_iter()
        .filter(|it| it.has_disks() || job.is_new(it))
    {
        let host = survey.host(&site.host)?;
        let replica = host.running_replica(&job.resource)?;
        if let Some(resync) = resync_of(replica) {
            return Ok(resync);
        }
        let is_connected = if survey.does_without_a_host(job) {
            !is_cut_off(host, job, &survey.needed_sites(job))
        } else {
            replica.is_connected()
        };
        if !is_connected || (site.has_disks() && !replica.is_up_to_date()) {
            return Err(host.state_as_obstacle(&job.resource));
        }
    }
    Ok(NextStep::Done)
}

pub(super) fn resync_of(replica: &Replica) -> Option<NextStep> {
    let mut volumes = Vec::from_iter(replica.peers.iter().flat_map(|peer| &peer.volumes));
    volumes.retain(|it| it.replication != Replication::Off && !it.replication.is_established());
    let progress = volumes.iter().filter_map(|it| it.sync_progress).min();
    (!volumes.is_empty()).then(|| NextStep::Resync {
        kib_left: volumes.iter().filter_map(|it| it.out_of_sync_kib).sum(),
        percent: (progress.unwrap_or(0) / 100) as u8,
    })
}
