//! `create`, `disk add --for`, `edit`, `migrate --make-home` and `remove`: the commands for a whole
//! guest that need root's own login. [`crate::admin::guest::decide`] decides.
//!
//! They are made of disk jobs, of the writes of a move, and of `start` and `stop` on the domU's
//! host. So each start passes the gate.

pub(super) mod add_disk;
mod choose_hosts;
pub(crate) mod create;
pub(crate) mod decide;
pub(crate) mod edit;
pub(crate) mod make_home;
mod new_disks;
pub(crate) mod remove;
mod template;

use super::disk::output;
use super::engine::failure::refused;
use super::engine::hosts::AdminHosts;
use super::engine::order::{AdminAnswer, AdminOrder};
use super::engine::order::{GuestOrder, TriedConfig};
use crate::admin::disk::decide::domus::line_about_config;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask};
use crate::cli::guests::GuestResources;
use crate::core::config::plain_text::FileText;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::MIB;
use crate::msg;
use decide::hardening::hardened;

fn try_config(
    hosts: &AdminHosts<'_>,
    host: &HostName,
    domu: &DomuName,
    text: &FileText,
) -> CommandResult<TriedConfig> {
    check_takes_part(hosts, host)?;
    let order = AdminOrder::Guest(GuestOrder::TryConfig(domu.clone(), text.clone()));
    match hosts.order(host, &order).map_err(refused)? {
        AdminAnswer::Config(tried) => Ok(*tried),
        _ => Err(refused(AdminAnswer::unexpected())),
    }
}

/// The config without an open VNC console, and without a pygrub that has root's rights.
fn harden(
    hosts: &AdminHosts<'_>,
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
pub(super) fn check_takes_part(hosts: &AdminHosts<'_>, host: &HostName) -> CommandResult<()> {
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
        config = config.with_setting("memory", mib.to_string());
        config = with_room_for(config, "maxmem", mib);
    }
    if let Some(vcpus) = resources.vcpus {
        config = config.with_setting("vcpus", vcpus.to_string());
        config = with_room_for(config, "maxvcpus", vcpus.into());
    }
    config
}

/// Raises a ceiling that the config has, since Xen starts no guest above it.
fn with_room_for(config: FileText, ceiling: &str, value: u64) -> FileText {
    match config
        .setting(ceiling)
        .and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok())
    {
        Some(present) if present < value => config.with_setting(ceiling, value.to_string()),
        _ => config,
    }
}

/// The lines of a plan for the steps that change the operator's files.
fn print_tasks(hosts: &AdminHosts<'_>, tasks: &[DiskTask]) {
    for task @ (host, step) in tasks {
        if let DiskStep::WriteTable(change) = step {
            output::print_files(hosts.context, &[(host.clone(), change.clone())]);
        } else if let Some(line) = line_about_config(task) {
            hosts.context.out(msg!("  {}", line));
        }
    }
}

/// Does steps that belong to no saved job. Those of one host share a login.
fn do_tasks(hosts: &AdminHosts<'_>, domu: &DomuName, tasks: &[DiskTask]) -> CommandResult<()> {
    // The job only names the steps in the log.
    let name: ResourceName = domu.as_str().replace(':', "-").parse().map_err(failed)?;
    let id = hosts.random_id();
    let job = DiskJob::unsaved(&name, id, format!("xen-migrate, for {domu}"));
    for own in tasks.chunk_by(|first, next| first.0 == next.0) {
        let steps = own.iter().map(|(_, step)| step.clone()).collect();
        let order = AdminOrder::TakeOut(Box::new(job.clone()), steps);
        hosts.tell(&own[0].0, &order)?;
    }
    Ok(())
}
