//! `xen-migrate disk add --for DOMU`: makes a disk on the hosts of a guest, and adds it to its
//! config.
//!
//! 1. The change to the config and the disk job are planned and checked.
//! 2. Once the operator has agreed, the job is saved on the hosts, and the disk is made and filled.
//! 3. The config gets the disk.
//! 4. The job ends. It ends last, so that the same command can finish an interrupted run.

use super::config::{print_what_is_left, try_config};
use super::new_disks;
use crate::admin::disk::decide::checks;
use crate::admin::disk::decide::plan::DiskPlan;
use crate::admin::disk::request::{choices_of, examine_named_image, image_reader, size_to_hold};
use crate::admin::disk::{output, work};
use crate::admin::engine::command::is_agreed;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::guest::{SurveyedGuest, text_of};
use crate::admin::engine::decide::job::GuestDisk;
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::failure::{refused, unchanged};
use crate::admin::engine::guest_orders::{save_config, unfinished};
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::guest::decide::new_guest::{WantedDisk, jobs_for, with_further_disk};
use crate::cli::disk::DiskAddArgs;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::Size;
use crate::core::stored::history::Operation;
use crate::host::store::history::HistoryRecorder;
use crate::{drbd, msg};

pub(crate) fn run(
    hosts: &mut AdminHosts<'_>,
    args: &DiskAddArgs,
    domu: &DomuName,
    command: &str,
) -> CommandResult {
    let context = hosts.context;
    let changes = config_changes(hosts, domu, &args.name).map_err(unchanged)?;
    let mut plan = checked_plan(hosts, args, domu, command).map_err(unchanged)?;
    context.out(msg!("Give {} the disk {}:", domu, args.name));
    output::print_new_disks(context, &plan, &hosts.survey);
    for (host, change) in &changes {
        context.out(msg!("  {}: add it to {}", host, change.path));
    }
    if !is_agreed(context, args.consent, true)? {
        return Ok(Exit::Done);
    }
    work::begin(hosts, &plan)?;
    let history = HistoryRecorder::begin(context, Operation::DiskAdd, domu);
    let done = finish(hosts, domu, &args.name, &mut plan);
    history.end_with(done.map_err(|failure| unfinished(&failure, domu, command)))
}

/// Plans a new disk job, or goes on with the unfinished one of the same command.
fn checked_plan(
    hosts: &AdminHosts<'_>,
    args: &DiskAddArgs,
    domu: &DomuName,
    command: &str,
) -> CommandResult<DiskPlan> {
    let survey = &hosts.survey;
    if let Some(job) = jobs_for(domu, survey).first() {
        if job.command != command {
            return Err(refusal(checks::unfinished(job, survey)));
        }
        return new_disks::plan_to_resume(hosts, &[job]);
    }
    let on = SurveyedGuest::of(domu, survey).replica_hosts();
    if !matches!(on.len(), 2 | 3) {
        return Err(refused(msg!(
            "The disks of {} are not together on two or three hosts.",
            domu
        )));
    }
    let source = image_reader(&on, hosts).clone();
    let path = args.image.as_deref();
    let image = path.map(|it| examine_named_image(it, args.content, &on, hosts));
    let image = image.transpose()?;
    let data = image.as_ref().map_or(Size(0), |it| it.size);
    let disk = WantedDisk {
        resource: args.name.clone(),
        size: size_to_hold(path.unwrap_or_default(), data, args.size)?,
        secret: drbd::new_secret(hosts.context.system),
    };
    let guest = GuestDisk {
        domu: domu.clone(),
        hosts: on,
        image,
        config: None,
    };
    let request = disk.request(&guest, &[source], &choices_of(&args.place), command);
    crate::admin::disk::checked_plan(hosts, request)
}

/// The changes that add the disk to the guest's config files. There are none if the config has the
/// disk already, as after an interrupted run.
fn config_changes(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    resource: &ResourceName,
) -> CommandResult<Vec<(HostName, FileChange)>> {
    let guest = SurveyedGuest::to_change(domu, &hosts.survey)?;
    let (keeper, config) = guest.editable_config()?;
    if config.targets.iter().any(|it| it == resource.as_str()) {
        return Ok(Vec::new());
    }
    let before = text_of(config);
    let present = try_config(hosts, keeper, domu, &before)?.config.disks;
    let after = with_further_disk(&before, &present, resource).map_err(refusal)?;
    // The edit of the text could have hit the wrong place. So Xen has to see the same disks as
    // before, and then the new one.
    let read = try_config(hosts, keeper, domu, &after)?.config.disks;
    let (earlier, new) = read.split_at(read.len().saturating_sub(1));
    if earlier != present || new.iter().any(|it| it.target != resource.as_str()) {
        return Err(refused(msg!(
            "Xen does not read the new config as it was meant. Write it by hand."
        )));
    }
    guest.config_changes(&after)
}

/// Fills the disk, saves the config, and ends the job. The config is read again before it is
/// changed, because the copy of an image can take hours.
fn finish(
    hosts: &mut AdminHosts<'_>,
    domu: &DomuName,
    resource: &ResourceName,
    plan: &mut DiskPlan,
) -> CommandResult {
    new_disks::fill(hosts, plan)?;
    hosts.refresh(
        &SurveyedGuest::of(domu, &hosts.survey).replica_hosts(),
        true,
    )?;
    save_config(hosts, domu, &config_changes(hosts, domu, resource)?)?;
    new_disks::end(hosts, plan)?;
    hosts
        .context
        .out(msg!("{} has the disk {} in its config.", domu, resource));
    print_what_is_left(hosts, domu);
    Ok(Exit::Done)
}
