//! `disk cancel` and `disk remove`.

use super::{dry_run, output};
use crate::admin::disk::decide::domus::line_about_config;
use crate::admin::disk::decide::left_volumes::LeftVolumes;
use crate::admin::disk::decide::removal::{self, Removal};
use crate::admin::disk::decide::{cancel, plan};
use crate::admin::engine::decide::job::{DiskJob, DiskTask};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::decide::snapshots::with_resource;
use crate::admin::engine::failure::unchanged;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::cli::disk::DiskConsent;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::msg;

/// `None`: `ALL`, which spares the rebuilds that an earlier `cancel` has saved.
pub(super) fn cancel(
    hosts: &mut AdminHosts<'_>,
    name: Option<&ResourceName>,
    consent: DiskConsent,
) -> CommandResult {
    let survey = &hosts.survey;
    let disks = name.map(|name| survey.disks_called(name));
    let is_meant = |job: &DiskJob| match &disks {
        Some(disks) => disks.contains(&job.resource),
        None => job.follows.is_none(),
    };
    let removals = cancel::plan(is_meant, survey).map_err(|why| unchanged(refusal(why)))?;
    if let Some(name) = name
        && survey.disks_called(name).is_empty()
    {
        return Err(unchanged(plan::unknown_disk(name, survey)));
    }
    if removals.is_empty() {
        for job in survey.jobs() {
            let cancel = OwnCommand::CancelDiskJob(&job.resource);
            let cancel = cancel.as_fix_if(msg!("you mean the work on {}", job.resource));
            hosts.context.out(cancel.to_message());
        }
    }
    carry_out(hosts, &removals, consent)
}

pub(super) fn remove(
    hosts: &mut AdminHosts<'_>,
    name: &ResourceName,
    consent: DiskConsent,
) -> CommandResult {
    let run = hosts.random_id();
    let removal = plan::only_disk_called(name, &hosts.survey)
        .and_then(|disk| removal::plan(disk, &hosts.survey, run))
        .map_err(unchanged)?;
    carry_out(hosts, &[removal], consent)
}

fn carry_out(
    hosts: &mut AdminHosts<'_>,
    removals: &[Removal],
    consent: DiskConsent,
) -> CommandResult {
    let context = hosts.context;
    for removal in removals {
        dry_run::rehearse_removal(hosts, removal).map_err(unchanged)?;
    }
    for removal in removals {
        context.out(removal.headline.clone());
        print_steps(hosts, removal);
        for found in with_resource(&hosts.survey, &removal.job.resource) {
            if removal.cancelled.is_none() {
                let delete = Message::command(found.command_to_delete().to_string());
                let line = msg!(
                    "The snapshot {} stays until this: {}",
                    found.saved.label,
                    delete
                );
                context.out(msg!("  {}", line));
            }
        }
        output::print_files(context, &removal.file_changes());
    }
    if !crate::admin::engine::command::is_agreed(context, consent, !removals.is_empty())? {
        return Ok(Exit::Done);
    }
    take_out(hosts, removals)?;
    context.out(msg!("Done."));
    print_left_volumes(hosts, removals);
    for advice in removals.iter().flat_map(|it| &it.advice) {
        context.out(advice.to_message());
    }
    Ok(Exit::Done)
}

/// Any stage may be the last, so the hosts forget a cancelled job only at the end. Until then a
/// second `cancel` finds it, and does the rest.
///
/// 1. The loose ends are steps of that job, which leave its domUs and its old host in order.
/// 2. The hosts give up the resource and its volumes.
/// 3. The successor is saved before the job ends, so that a host which has left is never without a
///    job that tells it of the disk.
/// 4. The job is forgotten.
pub(crate) fn take_out(hosts: &mut AdminHosts<'_>, removals: &[Removal]) -> CommandResult<()> {
    let mut changed: Vec<HostName> = Vec::new();
    for removal in removals {
        if let Some(job) = &removal.cancelled {
            tie_loose_ends(hosts, job, &removal.loose_ends)?;
        }
        for (host, steps) in &removal.steps {
            let order = AdminOrder::TakeOut(Box::new(removal.job.clone()), steps.clone());
            hosts.tell(host, &order)?;
            changed.push(host.clone());
        }
        if let Some(job) = &removal.successor {
            for site in hosts.survey.needed_sites(job) {
                hosts.tell(&site.host, &AdminOrder::Save(vec![job.clone()]))?;
            }
        }
        for (host, job) in &removal.forgotten {
            let order = if removal.cancelled.is_some() {
                AdminOrder::Cancel(Box::new(job.clone()))
            } else {
                AdminOrder::Forget(vec![job.clone()])
            };
            hosts.tell(host, &order)?;
            changed.push(host.clone());
        }
    }
    hosts.refresh(&unique(changed), false)
}

pub(crate) fn print_left_volumes(hosts: &AdminHosts<'_>, removals: &[Removal]) {
    let mut left = LeftVolumes::of(&hosts.survey).left_behind;
    left.retain(|volume| removals.iter().any(|it| volume.job_id == Some(it.job.id)));
    output::print_left_volumes(hosts.context, &left);
}

fn tie_loose_ends(hosts: &AdminHosts<'_>, job: &DiskJob, tasks: &[DiskTask]) -> CommandResult<()> {
    for (host, step) in tasks {
        let order = AdminOrder::TakeOut(Box::new(job.clone()), vec![step.clone()]);
        hosts.tell(host, &order)?;
    }
    // A former home has given up its configs, and stays the standby.
    let staying = hosts.survey.answering(job.staying_sites());
    for host in staying.filter(|_| job.leaving_site().is_some()) {
        hosts.tell(&host.host, &AdminOrder::SendLists)?;
    }
    Ok(())
}

pub(crate) fn print_steps(hosts: &AdminHosts<'_>, removal: &Removal) {
    let context = hosts.context;
    for line in removal.loose_ends.iter().filter_map(line_about_config) {
        context.out(msg!("  {}", line));
    }
    for (host, steps) in &removal.steps {
        for step in steps {
            output::print_volume_step(context, host, step, &hosts.survey);
        }
    }
}
