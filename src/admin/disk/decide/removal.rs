//! `disk remove`, and what `disk cancel` shares with it: taking a resource and its volumes away.
//! Neither is saved as a job. Each host does its part in one go, and a second run finds the rest.

use super::checks::{check_layout, unfinished};
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask};
use crate::admin::engine::decide::refusal::{refusal, unreachable};
use crate::admin::engine::decide::survey::{HostDisks, Survey, volume_names};
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::storage::lvm::VolumeName;
use crate::msg;

#[derive(Debug)]
pub(crate) struct Removal {
    pub headline: Message,
    /// It has no sites. Its id marks the volumes that are left behind.
    pub job: DiskJob,
    pub steps: Vec<(HostName, Vec<DiskStep>)>,
    /// What the cancelled job has half done, and has to complete first.
    pub loose_ends: Vec<DiskTask>,
    /// The job that is given up, unless it has ended on its other hosts.
    pub cancelled: Option<DiskJob>,
    /// The job that is saved in its place.
    pub successor: Option<DiskJob>,
    /// The saved jobs that end, each as its host has it.
    pub forgotten: Vec<(HostName, DiskJob)>,
    /// What is left for the operator.
    pub advice: Vec<Advice>,
}

impl Removal {
    pub(super) fn new(headline: Message, resource: &ResourceName, id: u32) -> Removal {
        let job = DiskJob::unsaved(resource, id, OwnCommand::RemoveDisk(resource).to_string());
        Removal {
            headline,
            job,
            steps: Vec::new(),
            loose_ends: Vec::new(),
            cancelled: None,
            successor: None,
            forgotten: Vec::new(),
            advice: Vec::new(),
        }
    }

    /// Takes the resource from a host. drbd.conf comes last, because it names the `volumes`.
    pub(super) fn take_from(
        &mut self,
        host: &HostDisks,
        volumes: Vec<VolumeName>,
        is_defined: bool,
    ) -> Result<(), Note> {
        let resource = &self.job.resource;
        let layout = host.own_layout(resource).filter(|_| is_defined);
        let mut steps = Vec::new();
        if is_defined && host.has_in_kernel(resource) {
            steps.push(DiskStep::Leave(None));
        } else if let Some(open) = volumes
            .iter()
            .find(|name| host.volume(name).is_some_and(|it| it.is_open))
        {
            return Err(msg!("The volume {} on {} is already in use.", open, host.host).into());
        }
        steps.extend(volumes.into_iter().map(DiskStep::LeaveBehind));
        if let Some(layout) = layout {
            let remark = format!("# {resource} has been removed.");
            let change = host.change_to_undefine(layout, &remark)?;
            steps.push(DiskStep::WriteConf(change));
        }
        if !steps.is_empty() {
            self.steps.push((host.host.clone(), steps));
        }
        Ok(())
    }

    pub(super) fn repeat_when_up(&mut self, host: &HostName, command: OwnCommand<'_>) {
        let again = Advice::If(msg!("{} is up again", host), command.to_string());
        self.advice.push(again.on(host));
    }

    pub(crate) fn file_changes(&self) -> Vec<(HostName, FileChange)> {
        let mut changes = Vec::new();
        for (host, step) in &self.loose_ends {
            if let DiskStep::WriteTable(change) = step {
                changes.push((host.clone(), change.clone()));
            }
        }
        for (host, steps) in &self.steps {
            for step in steps {
                if let DiskStep::WriteConf(change) | DiskStep::DropHost(_, change) = step {
                    changes.push((host.clone(), change.clone()));
                }
            }
        }
        changes
    }
}

/// The plan of `disk remove`. `run` is a random number.
pub(crate) fn plan(disk: &ResourceLayout, survey: &Survey, run: u32) -> CommandResult<Removal> {
    survey
        .check_answer_unless_dead(&disk.sites)
        .map_err(unreachable)?;
    checked_plan(disk, survey, run).map_err(refusal)
}

fn checked_plan(disk: &ResourceLayout, survey: &Survey, run: u32) -> Result<Removal, Note> {
    let name = &disk.name;
    check_layout(disk, survey)?;
    let is_on_disk = |job: &&DiskJob| job.hosts().iter().any(|it| disk.has_host(it));
    if let Some(job) = survey.jobs_on(name).find(is_on_disk) {
        return Err(unfinished(job, survey));
    }
    check_is_unused(name, &disk.sites, survey)?;
    for host in &survey.hosts {
        let own = host.own_layout(name);
        if own.is_some_and(|own| survey.successor_of(&host.host, own) == Some(disk)) {
            let cleanup = OwnCommand::MoveDisk {
                name: name.as_str(),
                from: &host.host,
                to: None,
            };
            let what = msg!("{} still has an old copy of {}.", host.host, name);
            return Err(Note::new(
                what,
                [cleanup.as_fix_if(msg!("you no longer need it"))],
            ));
        }
    }

    let mut removal = Removal::new(msg!("Take {} out of DRBD:", name), name, run);
    // This host comes last, because without the resource it may no longer know the others.
    for host in survey.hosts.iter().rev() {
        let Some(site) = disk.site(&host.host) else {
            continue;
        };
        let is_defined = host.own_layout(name).is_some();
        let mut volumes = volume_names(site);
        volumes.retain(|it| is_defined && host.volume(it).is_some());
        removal.take_from(host, volumes, is_defined)?;
    }
    for site in &disk.sites {
        if survey.find(&site.host).is_none() {
            removal.repeat_when_up(&site.host, OwnCommand::RemoveDisk(name));
        }
    }
    Ok(removal)
}

/// Checks that no domU has the resource in a config or in a list, and that nothing has it open.
pub(super) fn check_is_unused(
    name: &ResourceName,
    sites: &[Site],
    survey: &Survey,
) -> Result<(), Note> {
    let hosts = Vec::from_iter(survey.answering(sites));
    for host in &hosts {
        if host.is_primary(name) && !host.left_promoted.contains(name) {
            let what = msg!("{} is in use on {}.", name, host.host);
            return Err(Note::new(what, [OwnCommand::StatusOfFleet.as_see()]));
        }
        let last = host
            .data_of_disks
            .as_ref()
            .and_then(|it| it.last_primaries.get(name));
        if let Some(last) = last.filter(|it| survey.find(&it.host).is_none()) {
            let what = msg!(
                "{} was in use on {}, which does not answer.",
                name,
                last.host
            );
            return Err(Note::new(what, [OwnCommand::StatusOfFleet.as_see()]));
        }
    }
    let mut copies = Vec::new();
    for host in &hosts {
        for (domu, records) in host.domus.iter().flatten() {
            let config = records.config.as_ref();
            let config = config.filter(|it| it.resources.contains(name));
            if let Some(config) = config.filter(|it| !it.is_copy()) {
                let path = &config.path;
                return Err(msg!("{} on {} names {}.", path, host.host, name).into());
            }
            let mut listed = records.in_lists.values().filter(|it| !it.is_removed);
            if config.is_some() || listed.any(|it| it.has_any_of(&[name])) {
                copies.push((domu, &host.host));
            }
        }
    }
    let Some((domu, host)) = copies.first() else {
        return Ok(());
    };
    Err(Note::new(
        msg!("{} still knows {} as a disk of {}.", host, name, domu),
        [
            OwnCommand::Forget(domu).as_fix_if(msg!("{} is gone", domu)),
            OwnCommand::CheckSync.as_fix_if(msg!("its config has changed")),
        ],
    ))
}
