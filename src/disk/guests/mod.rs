//! `create`, `disk add --for`, `edit`, `migrate --make-home` and `remove`: the commands for a whole
//! guest that need root's own login. [`crate::core::disk::guests`] decides.
//!
//! They are made of disk jobs, of the writes of a move, and of `start` and `stop` on the domU's
//! host. So each start passes the gate.

pub(super) mod add_disk;
mod choose_hosts;
pub(crate) mod create;
pub(crate) mod edit;
pub(crate) mod make_home;
mod new_disks;
pub(crate) mod remove;
pub(crate) mod serve;
mod template;

use super::hosts::{DiskHosts, Shown};
use super::serve::{DiskAnswer, DiskOrder};
use super::{as_failure, output, refused};
use crate::cli::guests::GuestResources;
use crate::core::config::plain_text::FileText;
use crate::core::disk::domus::line_about_config;
use crate::core::disk::edit::FileChange;
use crate::core::disk::guests::hardening::hardened;
use crate::core::disk::guests::{SurveyedGuest, is_marked_off};
use crate::core::disk::job::{DiskJob, DiskStep, DiskTask};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::MIB;
use crate::msg;
use serve::{GuestOrder, TriedConfig};

fn try_config(
    hosts: &DiskHosts<'_>,
    host: &HostName,
    domu: &DomuName,
    text: &FileText,
) -> CommandResult<TriedConfig> {
    check_takes_part(hosts, host)?;
    let order = DiskOrder::Guest(GuestOrder::TryConfig(domu.clone(), text.clone()));
    match hosts.order(host, &order).map_err(refused)? {
        DiskAnswer::Config(tried) => Ok(*tried),
        _ => Err(refused(DiskAnswer::unexpected())),
    }
}

/// The config without an open VNC console, and without a pygrub that has root's rights.
fn harden(
    hosts: &DiskHosts<'_>,
    keeper: &HostName,
    domu: &DomuName,
    config: &FileText,
) -> CommandResult<FileText> {
    // The keeper may have a version that tells of no exposures, and this host may have no Xen.
    let has_xl = hosts.survey.hosts[0].takes_lists;
    let reader = if has_xl { hosts.us() } else { keeper };
    let exposures = try_config(hosts, reader, domu, config)?
        .config
        .needs
        .exposures;
    Ok(hardened(config, &exposures))
}

/// A host with 0.9.0 knows none of the orders, and would drop a guest's part of a job.
pub(super) fn check_takes_part(hosts: &DiskHosts<'_>, host: &HostName) -> CommandResult<()> {
    if hosts
        .survey
        .find(host)
        .is_some_and(|it| !it.takes_guest_orders)
    {
        return Err(refused(msg!("{} needs a newer xen-drbd for this.", host)));
    }
    Ok(())
}

fn with_resources(mut config: FileText, resources: GuestResources) -> FileText {
    if let Some(memory) = resources.memory {
        let mib = memory.0 / MIB;
        config = config.with_setting("memory", &mib.to_string());
        config = with_room_for(config, "maxmem", mib);
    }
    if let Some(vcpus) = resources.vcpus {
        config = config.with_setting("vcpus", &vcpus.to_string());
        config = with_room_for(config, "maxvcpus", vcpus.into());
    }
    config
}

/// Raises a ceiling that the config has, since Xen starts no guest above it.
fn with_room_for(config: FileText, ceiling: &str, value: u64) -> FileText {
    match config
        .setting(ceiling)
        .and_then(|it| it.parse::<u64>().ok())
    {
        Some(present) if present < value => config.with_setting(ceiling, &value.to_string()),
        _ => config,
    }
}

/// The lines of a plan for the steps that change the operator's files.
fn print_tasks(hosts: &DiskHosts<'_>, tasks: &[DiskTask]) {
    for task @ (host, step) in tasks {
        if let DiskStep::WriteTable(change) = step {
            output::print_files(hosts.context, &[(host.clone(), change.clone())]);
        } else if let Some(line) = line_about_config(task) {
            hosts.context.out(msg!("  {}", line));
        }
    }
}

/// Does steps that belong to no saved job. Those of one host share a login.
fn do_tasks(hosts: &DiskHosts<'_>, domu: &DomuName, tasks: &[DiskTask]) -> CommandResult<()> {
    // The job only names the steps in the log.
    let name: ResourceName = domu.as_str().replace(':', "-").parse().map_err(failed)?;
    let id = hosts.random_id();
    let job = DiskJob::unsaved(&name, id, format!("xen-migrate, for {domu}"));
    for own in tasks.chunk_by(|first, next| first.0 == next.0) {
        let steps = own.iter().map(|(_, step)| step.clone()).collect();
        let order = DiskOrder::TakeOut(Box::new(job.clone()), steps);
        hosts.tell(&own[0].0, &order)?;
    }
    Ok(())
}

pub(super) fn save_config(
    hosts: &DiskHosts<'_>,
    domu: &DomuName,
    changes: &[(HostName, FileChange)],
) -> CommandResult<()> {
    for (host, change) in changes {
        let order = DiskOrder::Guest(GuestOrder::ReplaceConfig(domu.clone(), change.clone()));
        hosts.tell(host, &order)?;
    }
    Ok(())
}

/// Has a host shut the guest down if it runs. The mark of that `stop` also keeps it from starting at a
/// boot, while its disks are changed.
pub(super) fn keep_off(hosts: &DiskHosts<'_>, domu: &DomuName) -> CommandResult<()> {
    let guest = SurveyedGuest::of(domu, &hosts.survey);
    let host = match (guest.runner(), guest.keeper()) {
        (Some(runner), _) => {
            hosts
                .context
                .warn(msg!("Shutting down {} on {} ...", domu, runner));
            runner
        }
        (None, Some((keeper, _)))
            if !is_marked_off(keeper.records) && !guest.disks().is_empty() =>
        {
            keeper.name
        }
        (None, _) => return Ok(()),
    };
    match hosts.run_verb(host, "stop", domu, Shown::Nothing)? {
        Exit::Done => Ok(()),
        _ => Err(failed(msg!("{} has not stopped.", domu))),
    }
}

/// The failure of a command that has changed something, and that `command` finishes.
fn unfinished(failure: &Failure, domu: &DomuName, command: &str) -> Failure {
    let what = msg!("{}\nThe work on {} is not finished.", failure.text(), domu);
    let again = Advice::If(msg!("it can go on"), command.to_string());
    as_failure(Note::new(what, [again]))
}
