//! Plans a rollback, in this order:
//!
//! 1. For each DRBD resource, the *writer* is chosen: the host that copies its own snapshot to the
//!    DRBD device. Each other host of the resource has to be connected to it, or count as dead.
//! 2. The config is to be written back if it has changed. That is not possible if a tool writes it,
//!    or if a host that is needed for an edit does not answer. The present config then stays, and
//!    must have all disks of the snapshot.
//! 3. The disks that the domU has got since the snapshot keep their data. The plan only lists them.

use super::{check_have_no_job, present_config, runs, written_resources};
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::guest::{SurveyedGuest, text_of};
use crate::admin::engine::decide::snapshots::DiskToWrite;
use crate::admin::engine::decide::snapshots::{FoundSnapshot, SnapshotCopy, has_origin, of_domu};
use crate::admin::engine::decide::survey::{HostDisks, Survey, prefer};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::storage::lvm::SnapshotSpace;
use crate::core::stored::guest_snapshot::{GuestSnapshot, half_written};
use crate::msg;
use std::collections::BTreeMap;

/// A rollback is refused if the snapshot's space is at least this full. The rollback makes DRBD
/// write its metadata, and LVM needs room in the snapshot for those changes. If the snapshot
/// overflowed halfway, it would be lost, and neither the old nor the new data would be complete.
const TOO_FULL_PERCENT: u8 = 98;

pub(crate) struct RollbackPlan {
    pub snapshot: GuestSnapshot,
    pub runs_on: Option<HostName>,
    /// The host whose config counts.
    pub keeper: HostName,
    /// The replicas that are Primary on another host than the writer. They are demoted first, so
    /// that the writer can become Primary.
    pub other_primaries: Vec<(HostName, ResourceName)>,
    pub writers: BTreeMap<HostName, Vec<DiskToWrite>>,
    /// The config files that get the text which the snapshot has saved.
    pub config_files: Vec<(HostName, FileChange)>,
    /// The disks that the domU has got since the snapshot, except for half-written ones, which are
    /// in `warnings`.
    pub later_disks: Vec<ResourceName>,
    pub warnings: Vec<Message>,
}

pub(crate) fn plan(found: &FoundSnapshot<'_>, survey: &Survey) -> Result<RollbackPlan, Note> {
    let snapshot = &found.renamed();
    let domu = found.domu;
    let runner = survey.hosts.iter().find(|host| runs(host, domu));
    let (keeper, config) = present_config(survey, domu)?;
    let mut plan = RollbackPlan {
        keeper: keeper.host.clone(),
        snapshot: snapshot.clone(),
        runs_on: runner.map(|it| it.host.clone()),
        other_primaries: Vec::new(),
        writers: BTreeMap::new(),
        config_files: Vec::new(),
        later_disks: Vec::new(),
        warnings: Vec::new(),
    };
    let resources = unique(snapshot.disks.iter().map(|it| it.resource.clone()));
    check_have_no_job(&resources, survey)?;
    for name in resources {
        let writer = choose_writer(found, &name)?;
        check_has_no_other_user(survey, writer, &name, domu)?;
        let dead_hosts = dead_hosts(survey, writer, &name)?;
        for link in writer.links(&name).iter().filter(|it| it.is_primary()) {
            if let Some(host) = link.host() {
                let primary = survey.host(host)?.host.clone();
                plan.other_primaries.push((primary, name.clone()));
            }
        }
        let copies = found.copies_on(&writer.host);
        for copy in copies.filter(|it| it.disk.resource == name) {
            let disk = disk_to_write(copy, dead_hosts.clone())?;
            let disks = plan.writers.entry(writer.host.clone()).or_default();
            disks.push(disk);
        }
    }
    if text_of(config) != snapshot.config {
        match SurveyedGuest::of(domu, survey).config_changes(&snapshot.config) {
            Ok(changes) => plan.config_files = changes,
            Err(why) => {
                check_config_has_the_disks(snapshot, keeper, why.to_note())?;
                plan.warnings.push(msg!(
                    "the config has changed since, and cannot be written back now. The earlier one is {}.",
                    snapshot.config_path()
                ));
            }
        }
    }
    let spoilt = half_written_later_disks(snapshot, survey)?;
    plan.warnings.extend(spoilt.iter().map(half_written));
    plan.later_disks = written_resources(keeper, domu);
    plan.later_disks
        .retain(|it| !snapshot.has_resource(it) && !spoilt.contains(it));
    Ok(plan)
}

fn check_has_no_other_user(
    survey: &Survey,
    writer: &HostDisks,
    name: &ResourceName,
    domu: &DomuName,
) -> Result<(), Note> {
    let layout = writer.own_layout(name);
    let users = layout.map_or(Vec::new(), |it| survey.domus_on(it));
    match users.iter().find(|it| *it != domu) {
        Some(other) => Err(msg!("{} uses the disk {} too.", other, name).into()),
        None => Ok(()),
    }
}

/// Checks a present config that cannot be replaced. It must have all disks of the snapshot, or the
/// restored system would boot without one of them.
fn check_config_has_the_disks(
    snapshot: &GuestSnapshot,
    keeper: &HostDisks,
    why_it_stays: Note,
) -> Result<(), Note> {
    let present = written_resources(keeper, &snapshot.domu);
    let mut disks = snapshot.disks.iter();
    let Some(lacking) = disks.find(|it| !present.contains(&it.resource)) else {
        return Ok(());
    };
    let what = msg!(
        "The config of {} lacks the disk {}, and cannot be written back:\n  {}",
        snapshot.domu,
        lacking.resource,
        why_it_stays.what
    );
    let by_hand = msg!(
        "Add the disk to the config on {} first. The earlier config is {}.",
        keeper.host,
        snapshot.config_path()
    );
    Err(Note::new(what, [Advice::Do(by_hand)]))
}

/// The disks that this snapshot lacks, and that an interrupted rollback to another snapshot has
/// left half-written. This rollback would not repair them. So it is refused if the other one can
/// still be finished.
fn half_written_later_disks(
    snapshot: &GuestSnapshot,
    survey: &Survey,
) -> Result<Vec<ResourceName>, Note> {
    let mut spoilt = Vec::new();
    for other in of_domu(survey, &snapshot.domu) {
        for (name, id) in survey.hosts.iter().flat_map(|host| &host.half_written) {
            if *id != other.saved.id || snapshot.has_resource(name) {
                continue;
            }
            if other.is_usable() && choose_writer(&other, name).is_ok() {
                return Err(other.unfinished_rollback());
            }
            spoilt.push(name.clone());
        }
    }
    Ok(unique(spoilt))
}

/// Chooses a host that has the snapshot of each volume of the resource. Its replica must be the one
/// that the snapshot was made of, and not a later disk of the same name, and must be UpToDate.
/// Among such hosts it prefers one whose snapshot has room left, and then the Primary.
fn choose_writer<'a>(
    found: &FoundSnapshot<'a>,
    name: &ResourceName,
) -> Result<&'a HostDisks, Note> {
    let mut hosts = Vec::from_iter(found.copies.iter().map(|copy| copy.host));
    for disk in found.saved.disks.iter().filter(|it| it.resource == *name) {
        hosts.retain(|host| found.copies_of(disk).any(|it| it.host.host == host.host));
    }
    hosts.retain(|host| has_origin(host, found.saved, name));
    // If no host is UpToDate, all remain, so that the refusal can tell the state of one.
    prefer(&mut hosts, |host| host.is_up_to_date(name));
    prefer(&mut hosts, |host| {
        let mut copies = found.copies_on(&host.host);
        copies.all(|copy| nearly_full_space(copy).is_none())
    });
    prefer(&mut hosts, |host| host.is_primary(name));
    match hosts.first() {
        Some(host) if host.is_up_to_date(name) => Ok(host),
        Some(host) => Err(host.state_as_obstacle(name)),
        None => Err(msg!(
            "No host has both a replica of {} and the snapshot {}.",
            name,
            found.saved.label
        )
        .into()),
    }
}

fn nearly_full_space(copy: &SnapshotCopy<'_>) -> Option<SnapshotSpace> {
    let space = copy.volume.snapshot_space(&copy.host.volumes);
    space.filter(|it| it.percent >= TOO_FULL_PERCENT)
}

/// The hosts of the resource that the writer is not connected to. Each has to count as dead,
/// because it could otherwise be running the domU.
pub(crate) fn dead_hosts(
    survey: &Survey,
    writer: &HostDisks,
    name: &ResourceName,
) -> Result<Vec<HostName>, Note> {
    let mut dead = Vec::new();
    for link in writer.links(name) {
        match link.host() {
            _ if link.is_connected() => {}
            Some(host) if survey.counts_as_dead(host) => dead.push(host.clone()),
            Some(host) if survey.find(host).is_none() => {
                let advice = survey.advice_if_dead(host);
                return Err(Note::new(writer.state_as_obstacle(name).what, [advice]));
            }
            _ => return Err(writer.state_as_obstacle(name)),
        }
    }
    Ok(dead)
}

fn disk_to_write(copy: &SnapshotCopy<'_>, dead_hosts: Vec<HostName>) -> Result<DiskToWrite, Note> {
    let host = copy.host;
    let disk = copy.disk;
    if let Some(space) = nearly_full_space(copy) {
        let what = msg!(
            "{} on {} is {}% full, and could overflow during the rollback.",
            space.volume,
            host.host,
            space.percent
        );
        return Err(Note::new(what, [space.advice().on(&host.host)]));
    }
    let configured = host.config_of(&disk.resource);
    let mut volumes = configured.iter().flat_map(|it| &it.volumes);
    let volume = volumes.find(|it| it.number == disk.volume);
    let volume = volume.filter(|it| host.device_sizes.get(&it.minor) >= Some(&disk.size));
    let volume =
        volume.ok_or_else(|| msg!("The disk {} is smaller than its snapshot.", disk.resource))?;
    Ok(DiskToWrite {
        disk: disk.clone(),
        source: copy.volume.name.clone(),
        minor: volume.minor,
        dead_hosts,
    })
}
