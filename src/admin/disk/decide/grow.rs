//! `disk grow`: extends the volumes on all hosts, and then the DRBD device, without a resync.
//!
//! The new extents are zeroed before they join their volume, see [`super::zeroing`]. But the added
//! space begins with the old metadata, which differs between the replicas. So a first resize only
//! moves the metadata, and holds the device at its size. Each host then zeroes what was not zeroed
//! before, and a second resize declares the added space equal.
//!
//! Until the first resize, the metadata is not at the end of its volume. After a crash, drbd-utils
//! find it only by their record of the volume's earlier size. So that record is refreshed before a
//! volume is extended and in the end, and never in between.

use super::new_replica::{await_resync, check_adjust, demotions};
use super::space::check_pool;
use super::zeroing::{check_zeroes_blocks, placeholder, placeholder_steps, unused_space_tasks};
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask, NextStep};
use crate::admin::engine::decide::snapshots::with_resource;
use crate::admin::engine::decide::survey::{HostDisks, Survey, not_on_lvm};
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::drbd::{DrbdVersion, Peer, Replica, Replication};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::size::{MIB, Size};
use crate::core::storage::lvm::LvmVolume;
use crate::core::view::verify_is_owed;
use crate::msg;

/// Whether the disk is smaller than `size`. One that is plainly larger is refused.
pub(super) fn is_needed(
    layout: &ResourceLayout,
    size: Size,
    survey: &Survey,
) -> Result<bool, Note> {
    let name = &layout.name;
    if layout.has_fixed_size || layout.sites.iter().any(|site| site.volumes.len() != 1) {
        return Err(msg!(
            "{} has several volumes or a fixed size in drbd.conf, so it must be grown by hand.",
            name
        )
        .into());
    }
    let Some(present) = survey.device_size(&layout.sites, layout.sites[0].volumes[0].number) else {
        return Ok(true);
    };
    let mut with_rounding = size;
    for site in layout.sites_with_disks() {
        with_rounding = with_rounding.max(GrowingVolume::find(site, survey)?.size_for(size)?);
    }
    // The operator types the size that we show, which is rounded too.
    if present > with_rounding && present.to_string() != size.to_string() {
        return Err(msg!(
            "{} has {} already, and a disk cannot shrink.",
            name,
            present
        )
        .into());
    }
    Ok(present < size)
}

/// The size for `--size +MORE`.
pub(super) fn size_with(
    layout: &ResourceLayout,
    more: Size,
    survey: &Survey,
) -> Result<Size, Note> {
    let first = layout.sites[0].volumes.first();
    match first.and_then(|it| survey.device_size(&layout.sites, it.number)) {
        Some(present) => Ok(Size(present.0 / MIB * MIB + more.0)),
        None => Err(msg!("{} is down, so its size is not known.", layout.name).into()),
    }
}

pub(super) fn check_new_job(job: &DiskJob, size: Size, survey: &Survey) -> Result<(), Note> {
    // After a crash in an earlier growing, only this command finds the metadata again.
    if !survey.owes_verify(job) {
        check_can_begin(job, survey)?;
    }
    check_gets_no_more(job, size, survey)?;
    check_volumes(job, size, survey)
}

/// DRBD takes all of its smallest volume, and never gives it back.
fn check_gets_no_more(job: &DiskJob, size: Size, survey: &Survey) -> Result<(), Note> {
    let mut smallest = Size(u64::MAX);
    for site in job.sites_with_disks() {
        let growing = GrowingVolume::find(site, survey)?;
        // Volumes that were extended by hand are rounded generously.
        if growing.volume.size <= growing.size_for(Size(size.0 + size.0 / 10))? {
            return Ok(());
        }
        smallest = smallest.min(growing.volume.size);
    }
    let what = msg!(
        "The volumes of {} have {} already, and DRBD would take all of that.",
        job.resource,
        smallest
    );
    let earlier = survey.jobs().into_iter().find(|it| it.name() == job.name());
    let whole = Size(smallest.0 / 100 * 98 / MIB * MIB);
    let command = match earlier {
        Some(earlier) => earlier.command.clone(),
        None => OwnCommand::GrowDisk(&job.resource, whole).to_string(),
    };
    Err(Note::new(
        what,
        [Advice::If(msg!("that is right"), command)],
    ))
}

fn check_can_begin(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    for site in job.sites_with_disks() {
        let host = survey.host(&site.host)?;
        let replica = host.running_replica(&job.resource)?;
        if !(replica.is_connected()
            && replica.is_up_to_date()
            && are_peers_at_rest(replica)
            && replica.suspended.is_empty())
        {
            return Err(host.state_as_obstacle(&job.resource));
        }
    }
    survey.check_domus_are_at_rest(job)
}

/// Whether all peers with a disk are in sync, without a resync or a verify.
pub(crate) fn are_peers_at_rest(replica: &Replica) -> bool {
    let mut peers = replica.peers.iter();
    let is_verifying = |peer: &Peer| {
        peer.volumes
            .iter()
            .any(|it| it.replication != Replication::Established)
    };
    peers.all(|peer| peer.is_client() || (peer.is_in_sync() && !is_verifying(peer)))
}

pub(super) fn next_step(job: &DiskJob, size: Size, survey: &Survey) -> Result<NextStep, Note> {
    if !survey.owes_verify(job) {
        return next_step_to_grow(job, size, survey);
    }
    if survey.is_verifying(job) {
        return Ok(NextStep::Verify);
    }
    let is_growth = |(_, step): &DiskTask| {
        use DiskStep::{Adjust, Demote, FindMetadata};
        !matches!(step, Adjust | Demote | FindMetadata)
    };
    Ok(match next_step_to_grow(job, size, survey)? {
        // The smaller disk is compared sooner.
        NextStep::Do(tasks) if tasks.iter().any(is_growth) => NextStep::Verify,
        NextStep::Done => NextStep::Verify,
        other => other,
    })
}

fn next_step_to_grow(job: &DiskJob, size: Size, survey: &Survey) -> Result<NextStep, Note> {
    let repairs = [demotions(job, survey), attach_tasks(job, size, survey)?].concat();
    if !repairs.is_empty() {
        return Ok(NextStep::Do(repairs));
    }
    let resync = await_resync(job, &job.sites, survey)?;
    let has_grown = |site: &Site| survey.device_size([site], site.volumes[0].number) >= Some(size);
    let mut with_disks = job.sites_with_disks();
    if resync != NextStep::Done || with_disks.all(has_grown) {
        return Ok(resync);
    }

    check_can_begin(job, survey)?;
    let stage = next_stage(job, size, survey)?;
    let mut tasks = match stage {
        Some(stage) => extend_tasks(job, stage, survey)?,
        None => Vec::new(),
    };
    let (zeros, resize) = if let Some(stage) = stage.filter(|_| !tasks.is_empty()) {
        check_volumes(job, size, survey)?;
        (
            tasks_before_extending(job, stage, survey)?,
            DiskStep::HoldSize,
        )
    } else if is_held(job, survey) {
        let unused = unused_space_tasks(job, job.sites_with_disks(), Size(u64::MAX), survey);
        (unused, DiskStep::ResizeZeroed)
    } else {
        check_volumes(job, size, survey)?;
        (Vec::new(), DiskStep::HoldSize)
    };
    if !zeros.is_empty() {
        return Ok(NextStep::Do(zeros));
    }
    let leader = survey.leading_site(job);
    tasks.extend(leader.map(|site| (site.host.clone(), resize)));
    Ok(NextStep::Do(tasks))
}

/// What is left to do until DRBD could take all of the extended volumes without harm.
fn tasks_before_extending(
    job: &DiskJob,
    size: Size,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let (mut unused, mut placeholders) = (Vec::new(), Vec::new());
    for site in job.sites_with_disks() {
        let growing = GrowingVolume::find(site, survey)?;
        let GrowingVolume { host, volume } = growing;
        let wanted = growing.size_for(size)?;
        // A host remembers only its last write, so its placeholder shows that this is done.
        if placeholder(job, host, volume, wanted).is_none() {
            unused.extend(unused_space_tasks(job, [site], Size(u64::MAX), survey));
        }
        let steps = placeholder_steps(job, host, volume, wanted);
        placeholders.extend(steps.into_iter().map(|step| (site.host.clone(), step)));
    }
    Ok(if unused.is_empty() {
        placeholders
    } else {
        unused
    })
}

/// The size for which the volumes are extended before the next resize. `None`: they stay.
///
/// A volume that was extended by hand or by 0.10.0 may have its metadata somewhere in between, and
/// until that has moved, nothing tells which bytes can be zeroed. So long, the smaller volumes have
/// to keep DRBD off that space. But DRBD 9 moves its metadata only if the device can grow a little.
fn next_stage(job: &DiskJob, size: Size, survey: &Survey) -> Result<Option<Size>, Note> {
    let (mut has_hidden_space, mut needs_room) = (false, false);
    for site in job.sites_with_disks() {
        let GrowingVolume { host, volume } = GrowingVolume::find(site, survey)?;
        match host.unused_space(job) {
            Some(unused) => {
                needs_room |= unused.is_empty() && host.version == Some(DrbdVersion::V9)
            }
            None => has_hidden_space |= !volume.is_thin && volume.start_of_zeros().is_none(),
        }
    }
    if !has_hidden_space {
        return Ok(Some(size));
    }
    let present = survey.device_size(&job.sites, job.sites[0].volumes[0].number);
    // The size for a volume always has some room to spare.
    Ok(present.filter(|_| needs_room))
}

/// Whether each host shows that its metadata has moved, and that DRBD keeps off the added space.
fn is_held(job: &DiskJob, survey: &Survey) -> bool {
    job.sites_with_disks().all(|site| {
        let device = survey.device_size([site], site.volumes[0].number);
        survey.find(&site.host).is_some_and(|host| {
            host.unused_space(job).is_some() && host.in_kernel.size_limit(&job.resource) == device
        })
    })
}

/// Checks that LVM can extend each volume, and that a thin pool can take what DRBD will write.
pub(super) fn check_volumes(job: &DiskJob, size: Size, survey: &Survey) -> Result<(), Note> {
    for site in job.sites_with_disks() {
        let growing = GrowingVolume::find(site, survey)?;
        let (volume, wanted) = (growing.volume, growing.size_for(size)?);
        // Without sysfs, the host could not tell which bytes the guest has.
        let disk = &site.volumes[0].disk;
        if !growing.host.sector_sizes.contains_key(disk) {
            return Err(msg!(
                "The sector size of {} on {} cannot be read.",
                disk,
                site.host
            )
            .into());
        }
        if volume.has_snapshot && volume.size < wanted {
            let found = with_resource(survey, &job.resource);
            if let Some(own) = found.first() {
                let what = msg!(
                    "LVM cannot extend {} while {} has the snapshot {}.",
                    volume.name,
                    own.domu,
                    own.saved.label
                );
                return Err(Note::new(what, [own.advice_to_delete()]));
            }
            let what = msg!(
                "{} on {} has a snapshot, so LVM cannot extend it. Try again after the backup.",
                volume.name,
                site.host
            );
            let see = Advice::See(format!("lvs {}", volume.name.group));
            return Err(Note::new(what, [see.on(&site.host)]));
        }
        let present = survey.device_size(&job.sites, site.volumes[0].number);
        if volume.is_thin
            && let Some(present) = present.filter(|it| *it < size)
        {
            check_pool(growing.host, volume, wanted.0 - present.0)?;
            check_zeroes_blocks(growing.host, volume)?;
        }
    }
    Ok(())
}

pub(super) fn extend_tasks(
    job: &DiskJob,
    size: Size,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let mut tasks = Vec::new();
    for site in job.sites_with_disks() {
        let growing = GrowingVolume::find(site, survey)?;
        let (volume, wanted) = (growing.volume, growing.size_for(size)?);
        if volume.size >= wanted {
            continue;
        }
        // A larger volume may have been extended by hand, or by a job that was given up.
        let device = survey.device_size([site], site.volumes[0].number);
        let group = growing.host.group(&volume.name.group)?;
        let slots = growing.host.slots_of(&site.volumes[0]);
        let slots = slots.map_or(job.bitmap_slots(), |it| it.all);
        if volume.size <= group.size_for(device.unwrap_or(Size(0)), slots)
            || growing.host.unused_space(job).is_some()
        {
            tasks.push((site.host.clone(), DiskStep::RecordMetadata));
        }
        tasks.push((
            site.host.clone(),
            DiskStep::ExtendOntoZeros(volume.name.clone(), wanted),
        ));
    }
    Ok(tasks)
}

/// For a host that has booted with an extended volume, and whose drbd-utils have not found the
/// metadata by themselves.
fn attach_tasks(job: &DiskJob, size: Size, survey: &Survey) -> Result<Vec<DiskTask>, Note> {
    let mut tasks = Vec::new();
    for site in job.sites_with_disks() {
        let GrowingVolume { host, volume } = GrowingVolume::find(site, survey)?;
        let is_extended = volume.size > size || host.owed_verifies.contains(&job.resource);
        if is_extended && !host.has_all_disks_attached(&job.resource) {
            check_adjust(job, host)?;
            tasks.push((site.host.clone(), DiskStep::FindMetadata));
            tasks.push((site.host.clone(), DiskStep::Adjust));
        }
    }
    Ok(tasks)
}

#[derive(Clone, Copy)]
struct GrowingVolume<'a> {
    host: &'a HostDisks,
    volume: &'a LvmVolume,
}

impl<'a> GrowingVolume<'a> {
    fn find(site: &Site, survey: &'a Survey) -> Result<GrowingVolume<'a>, Note> {
        let (host, configured) = (survey.host(&site.host)?, &site.volumes[0]);
        let volume = host.volume_at(&configured.disk);
        Ok(GrowingVolume {
            host,
            volume: volume.ok_or_else(|| not_on_lvm(configured, &site.host))?,
        })
    }

    /// The metadata may have a larger activity log, and with DRBD 9 room for up to 31 peers.
    fn size_for(&self, data: Size) -> Result<Size, Note> {
        let peers = match self.host.version {
            Some(DrbdVersion::V9) => 31,
            _ => 1,
        };
        Ok(self
            .host
            .group(&self.volume.name.group)?
            .size_for(Size(data.0 + MIB), peers))
    }
}

/// Only the host that has attached the disk knows of the debt. If its replica goes, two others would
/// remain that have never been compared. An old copy can no longer take part in that.
pub(super) fn check_keeps_owed_verify(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    if job.is_cleanup() || job.source_sites().count() < 2 {
        return Ok(());
    }
    let replaced = job.new_sites().chain(job.leaving_site());
    for host in survey.answering(replaced) {
        if host.owed_verifies.contains(&job.resource) && host.has_all_disks_attached(&job.resource)
        {
            let what = msg!("{}: {}", host.host, verify_is_owed(&job.resource));
            return Err(Note::new(what, [OwnCommand::StatusOfFleet.as_see()]));
        }
    }
    Ok(())
}
