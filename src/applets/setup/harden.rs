//! The part of `setup ALL` that changes the hosts' settings: those of [`defaults`] on each host by
//! itself, and the secret of a disk on all of its hosts together.

use super::all_hosts::FleetSetup;
use super::steps::{SetupStep, StepReport};
use super::{defaults, drbd_files};
use crate::applets::setup::drbd_files::OwnDisk;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::system::System;
use crate::{drbd, msg};

/// Prints what `--install` would change.
pub(super) fn print_plan(setup: &FleetSetup<'_>) {
    let without_secret = disks_without_secret(setup);
    for (host, report) in setup.descriptions() {
        let secrets = without_secret.iter().filter(|it| has_disk(report, it));
        let secrets = secrets.map(|it| describe_secret(&it.resource));
        for change in report.pending_changes.iter().cloned().chain(secrets) {
            setup
                .context
                .out(msg!("{}: {}", host, msg!("to do: {}", change)));
        }
    }
}

/// Only a host that has reported something to change is asked.
pub(super) fn install(setup: &mut FleetSetup<'_>) {
    let without_secret = disks_without_secret(setup);
    let system = setup.context.system;
    let secrets = Vec::from_iter(without_secret.iter().map(|_| drbd::new_secret(system)));
    let reports = Vec::from_iter(setup.descriptions().map(|(_, it)| it.clone()));
    let mut is_any_in_doubt = false;
    for (position, report) in reports.iter().enumerate() {
        let mut own = Vec::new();
        for (disk, secret) in without_secret.iter().zip(&secrets) {
            if has_disk(report, disk) {
                own.push((disk.resource.clone(), secret.clone()));
            }
        }
        if !report.pending_changes.is_empty() || !own.is_empty() {
            let done = setup.on_host(position, || SetupStep::Harden {
                secrets: own.clone(),
            });
            is_any_in_doubt |=
                !own.is_empty() && (done.host.is_none() || !done.problems.is_empty());
        }
    }
    if is_any_in_doubt {
        setup.context.err(msg!("WARNING: until setup has succeeded on all their hosts, these disks may not connect again after a lost link: {}", join(without_secret.iter().map(|it| &it.resource), ", ")));
    }
}

/// The disks that lack a secret on some host. One with a host that is left out has to wait, because
/// that host could no longer connect.
fn disks_without_secret(setup: &FleetSetup<'_>) -> Vec<OwnDisk> {
    let (mut found, mut waiting) = (Vec::new(), Vec::new());
    for disk in setup.descriptions().flat_map(|(_, it)| &it.own_disks) {
        let takes_part = |name: &String| {
            setup.descriptions().any(|(host, report)| {
                name.parse().is_ok_and(|it: HostName| it == *host) && has_disk(report, disk)
            })
        };
        if disk.has_secret {
            continue;
        }
        if disk.hosts.iter().all(takes_part) {
            found.push(disk.clone());
        } else {
            waiting.push(&disk.resource);
        }
    }
    if !waiting.is_empty() {
        setup.context.err(msg!(
            "Warning: these disks get a shared-secret when all their hosts take part: {}",
            join(unique(waiting), ", ")
        ));
    }
    unique(found)
}

/// Two pairs of hosts may each have a disk of the same name.
fn has_disk(report: &StepReport, disk: &OwnDisk) -> bool {
    let mut own = report.own_disks.iter();
    own.any(|it| it.resource == disk.resource && it.hosts == disk.hosts)
}

fn describe_secret(resource: &ResourceName) -> Message {
    msg!("give DRBD {} a shared-secret", resource)
}

/// The step on one host. A change that fails does not keep the others from being made.
pub(super) fn here(
    system: &dyn System,
    us: &HostName,
    secrets: &[(ResourceName, String)],
    report: &mut StepReport,
) {
    let mut note = |change: Message, kept: Result<Option<String>, Message>| match kept {
        Ok(None) => report.notes.push(msg!("done: {}", change)),
        Ok(Some(path)) => report
            .notes
            .push(msg!("done: {} (the old file is {})", change, path)),
        Err(why) => report.problems.push(msg!("could not {}: {}", change, why)),
    };
    for (resource, secret) in secrets {
        note(
            describe_secret(resource),
            drbd_files::set_secret(system, us, resource, secret).map(Some),
        );
    }
    for change in defaults::pending(system, us) {
        note(change.describe(), change.make(system, us));
    }
}
