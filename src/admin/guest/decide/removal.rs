//! Plans `remove`. [`plan`] decides, in this order:
//!
//! 1. which jobs of an unfinished `create` or `disk add --for` are cancelled;
//! 2. which disks go, and which stay because something else needs them;
//! 3. which hosts of the guest are dead, so that the command has to be repeated for them;
//! 4. which configs and entries go.
//!
//! The config tells which disks are the guest's. So it is removed last, and after an interruption a
//! second run still finds the remaining disks by it.

use super::new_guest::{jobs_for, label_for};
use crate::admin::disk::decide::cancel;
use crate::admin::disk::decide::domus::task_for;
use crate::admin::disk::decide::removal::{self, Removal};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask, DiskWork};
use crate::admin::engine::decide::refusal::{refusal, unreachable};
use crate::admin::engine::decide::snapshots;
use crate::admin::engine::decide::snapshots::FoundSnapshot;
use crate::admin::engine::decide::survey::Survey;
use crate::core::domu_config::is_drbd_device;
use crate::core::drbd::layout::ResourceLayout;
use crate::core::lifecycle::events::replica_move::{MoveWrite, writes_to_stop_keeping};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing, unique};
use crate::msg;

#[derive(Default)]
pub(crate) struct GuestRemoval {
    /// The steps that take each disk out of DRBD.
    pub disks: Vec<Removal>,
    /// The jobs that the hosts save while the disks go. They tell a second run which hosts have had
    /// each disk.
    pub jobs: Vec<DiskJob>,
    /// For each disk that stays, the reason.
    pub kept: Vec<Message>,
    /// The steps that remove the guest's configs and entries.
    pub tasks: Vec<DiskTask>,
    /// The guest's hosts that count as dead, and so keep their part of it for now.
    pub dead_hosts: Vec<HostName>,
}

impl GuestRemoval {
    pub(crate) fn resources(&self) -> Vec<&ResourceName> {
        self.disks.iter().map(|it| &it.job.resource).collect()
    }
}

/// The job that records the removal of a disk. Its command, which is advised for finishing the
/// work, never has `--delete-volumes`: whoever follows that advice may not have seen the plan.
fn job_to_save(domu: &DomuName, disk: &ResourceLayout, removal: &Removal) -> DiskJob {
    DiskJob {
        id: id_unlike(removal.job.id),
        command: OwnCommand::Remove(domu).to_string(),
        sites: disk.sites.clone(),
        domus: vec![domu.clone()],
        work: DiskWork::Remove(domu.clone()),
        ..removal.job.clone()
    }
}

/// The id for the saved job, which must differ from the id of the steps that take the disk away.
/// Those steps do not delete the disk's LVM volumes, but rename them to names with the steps' id.
/// The operator is told of such volumes, except of those with the id of a saved job, which count as
/// that job's work in progress.
///
/// Any other number would do. With all bits inverted, it is sure to differ.
fn id_unlike(id_of_steps: u32) -> u32 {
    !id_of_steps
}

/// Refuses if an unfinished job belongs to an earlier domU of the same name.
///
/// A host that was down may still have such a job. An operator who types `remove` to finish it
/// would remove the present domU instead. The job is recognised by the fact that the present domU's
/// *keeper*, the host whose config counts, does not have it.
fn check_no_job_is_of_earlier_domu(guest: &SurveyedGuest<'_>) -> Result<(), Note> {
    let domu = guest.name;
    let survey = guest.survey;
    let Some((keeper, _)) = guest.keeper().filter(|_| !guest.disks().is_empty()) else {
        return Ok(());
    };
    let own = &survey.host(keeper.name)?.jobs;
    // Two kinds of jobs can be of an earlier domU: the removal of a disk that the present domU does
    // not have, and a job for a new disk that has been cancelled on other hosts.
    let mut jobs = removal_jobs(domu, survey);
    jobs.retain(|job| !guest.disks().iter().any(|it| is_disk_of(job, it)));
    let begun = jobs_for(domu, survey).into_iter();
    jobs.extend(begun.filter(|it| survey.is_cancelled(it)).cloned());
    match jobs
        .iter()
        .find(|job| own.iter().all(|it| it.name() != job.name()))
    {
        None => Ok(()),
        Some(job) => Err(Note::new(
            msg!(
                "The unfinished work on the disk {} is that of an earlier domU {}.",
                job.resource,
                domu
            ),
            [OwnCommand::CancelDiskJob(&job.resource).as_fix()],
        )),
    }
}

fn is_disk_of(job: &DiskJob, disk: &ResourceLayout) -> bool {
    disk.name == job.resource && job.has_sites_of(disk)
}

/// The saved jobs of an unfinished `remove` of this domU.
pub(crate) fn removal_jobs(domu: &DomuName, survey: &Survey) -> Vec<DiskJob> {
    let jobs = survey.saved_jobs();
    let own = jobs.filter(|it| matches!(&it.work, DiskWork::Remove(of) if of == domu));
    own.cloned().collect()
}

/// The snapshots that are deleted with a domU. `disks` are the jobs that remove its disks.
///
/// * those that belong to it;
/// * those that have only disks which go with it, even if they were taken under another name of the
///   domU;
/// * the temporary snapshot of its original, if it is an unfinished clone.
pub(crate) fn snapshots_of<'a>(
    domu: &DomuName,
    disks: &[DiskJob],
    survey: &'a Survey,
) -> Vec<FoundSnapshot<'a>> {
    let mut own = Vec::new();
    for found in snapshots::all(survey) {
        let snapshot = found.saved;
        // The name is not enough, because other hosts may have another resource of that name. So
        // one of the disk's own hosts must have this snapshot.
        let is_its_disk = |name: &ResourceName| {
            let sites = disks
                .iter()
                .filter(|it| it.resource == *name)
                .flat_map(|it| &it.sites);
            let mut held = survey.answering(sites).flat_map(|host| &host.snapshots);
            held.any(|it| it.id == snapshot.id)
        };
        let is_of_its_disks = snapshot.disks.iter().all(|it| is_its_disk(&it.resource));
        if found.domu == domu || is_of_its_disks || snapshot.label == label_for(domu) {
            own.push(found);
        }
    }
    own
}

/// Plans the removal as if the guest had stopped already, because the plan is shown while it may
/// still run. `run` is a random number, from which the steps of each disk get their id.
pub(crate) fn plan(
    guest: &SurveyedGuest<'_>,
    deletes_volumes: bool,
    run: u32,
) -> CommandResult<GuestRemoval> {
    let name = guest.name;
    let survey = guest.survey;
    check_no_job_is_of_earlier_domu(guest).map_err(refusal)?;
    let without_it = without_guest(guest);
    let begun = jobs_for(name, survey);
    let mut plan = GuestRemoval {
        disks: cancel::plan(|job| begun.iter().any(|it| it.id == job.id), &without_it)
            .map_err(refusal)?,
        ..GuestRemoval::default()
    };
    let mut hosts = Vec::from_iter(begun.iter().flat_map(|job| job.hosts()));
    let mut disks = guest.disks();
    for job in removal_jobs(name, survey) {
        survey
            .check_answer_unless_dead(&job.sites)
            .map_err(unreachable)?;
        hosts.extend(job.hosts());
        // A host that was dead may still have the disk, but no longer a config that names it.
        add_missing(
            &mut disks,
            survey.disks().into_iter().filter(|it| is_disk_of(&job, it)),
        );
    }
    for disk in disks {
        hosts.extend(disk.hosts());
        // An unfinished disk is in the plan already: cancelling its job takes it away.
        if begun.iter().any(|job| job.resource == disk.name) {
            continue;
        }
        match why_it_stays(disk, name, survey) {
            Some(why) => plan.kept.push(why),
            None => {
                let id = run.wrapping_add(plan.disks.len() as u32);
                let removal = removal::plan(disk, &without_it, id)?;
                plan.jobs.push(job_to_save(name, disk, &removal));
                plan.disks.push(removal);
            }
        }
    }
    plan.kept.extend(unused_disks_beside(guest));
    hosts.retain(|it| survey.find(it).is_none());
    plan.dead_hosts = unique(hosts);
    if deletes_volumes {
        for disk in &mut plan.disks {
            delete_volumes(disk, &begun, survey);
        }
    }
    for host in &guest.hosts {
        for write in writes_to_stop_keeping(host.records) {
            // `StopKeeping` would erase the domU from the host's list. It has to stay there, marked
            // as removed, because only that makes a standby drop it, also one that is down now.
            if write == MoveWrite::StopKeeping {
                continue;
            }
            plan.tasks
                .push(task_for(name, (host.name.clone(), write), survey).map_err(refusal)?);
        }
    }
    let local_disk = guest
        .keeper()
        .and_then(|(_, config)| config.local_disk.as_ref());
    // `local_disk` is a writable disk whose data no other host has. After an interrupted `remove`,
    // that may be a DRBD resource which is gone already. So the operator is told only of a path
    // that is no DRBD device.
    let local_disk = local_disk.filter(|it| it.starts_with('/') && !is_drbd_device(it));
    plan.kept
        .extend(local_disk.map(|disk| msg!("{} stays: it is not on DRBD.", disk)));
    Ok(plan)
}

/// A line for each unused disk that is on the same hosts as a disk of the guest. An edit or a
/// rollback may have taken such a disk out of the guest's config. But nothing records whose it was,
/// so it stays, and the operator is told.
fn unused_disks_beside(guest: &SurveyedGuest<'_>) -> Vec<Message> {
    let own = guest.disks();
    let survey = guest.survey;
    let mut lines = Vec::new();
    for disk in survey.disks() {
        if own.iter().any(|it| it.hosts() == disk.hosts())
            && survey.configs_on(disk).is_empty()
            && survey.domus_on(disk).iter().all(|it| it == guest.name)
            && survey.jobs_on(&disk.name).next().is_none()
        {
            lines.push(msg!("{} stays: no config names it.", disk.name));
        }
    }
    lines
}

/// The reason to keep a disk of the guest: another domU uses it, a rollback of another domU would
/// need it, or the guest only reads it.
fn why_it_stays(disk: &ResourceLayout, domu: &DomuName, survey: &Survey) -> Option<Message> {
    if let Some(other) = survey.domus_on(disk).into_iter().find(|it| it != domu) {
        return Some(msg!("{} stays: it is also a disk of {}.", disk.name, other));
    }
    for found in snapshots::with_resource(survey, &disk.name) {
        let has_config = SurveyedGuest::of(found.domu, survey).keeper().is_some();
        if found.domu != domu && has_config && found.needs_disk(disk) {
            return Some(msg!(
                "{} stays: a snapshot of {} has it.",
                disk.name,
                found.domu
            ));
        }
    }
    let configs = survey.configs_on(disk);
    let is_only_read = configs.iter().any(|it| it.read_only.contains(&disk.name));
    is_only_read.then(|| msg!("{} stays: {} only reads it.", disk.name, domu))
}

/// The survey as if the guest had stopped and were gone. The plans of `disk remove` and `disk
/// cancel` are made from it, because they refuse a disk that is in use.
fn without_guest(guest: &SurveyedGuest<'_>) -> Survey {
    let mut survey = guest.survey.clone();
    for host in &mut survey.hosts {
        // A Primary disk counts as in use unless it is in `left_promoted`. So that list gets the
        // disks of the running guest, and those that an interrupted rollback has left half-written.
        if guest.runner() == Some(&host.host) {
            host.left_promoted
                .extend(guest.disks().iter().map(|it| it.name.clone()));
        }
        let half_written = host.half_written.iter().map(|(name, _)| name.clone());
        host.left_promoted.extend(half_written);
        host.jobs
            .retain(|job| job.work != DiskWork::Remove(guest.name.clone()));
        host.configs.retain(|config| config.domu != *guest.name);
        if let Some(domus) = &mut host.domus {
            domus.remove(guest.name);
        }
    }
    survey
}

/// Changes the plan of a disk for `--delete-volumes`: the volumes below the disk are deleted
/// instead of renamed, and so are the incomplete volumes that its unfinished job has made. Volumes
/// that earlier work has left behind stay.
fn delete_volumes(disk: &mut Removal, begun: &[&DiskJob], survey: &Survey) {
    for step in disk.steps.iter_mut().flat_map(|(_, steps)| steps) {
        if let DiskStep::LeaveBehind(volume) = step {
            *step = DiskStep::DeleteVolume(volume.clone());
        }
    }
    if begun.iter().all(|job| job.id != disk.job.id) {
        return;
    }
    for host in &survey.hosts {
        for volume in &host.volumes {
            if volume.is_incomplete() && volume.was_made_by(disk.job.id) {
                let step = DiskStep::DeleteVolume(volume.name.clone());
                disk.steps.push((host.host.clone(), vec![step]));
            }
        }
    }
}
