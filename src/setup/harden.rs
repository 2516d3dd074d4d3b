//! The part of `setup ALL` in which each host by itself replaces its [`defaults`].

use super::all_hosts::FleetSetup;
use super::defaults;
use super::steps::{SetupStep, StepReport};
use crate::core::report::names::HostName;
use crate::host::observe::inspect::read_drbd_conf;
use crate::msg;
use crate::system::System;

/// Prints what `--install` would change.
pub(super) fn print_plan(setup: &FleetSetup<'_>) {
    for (host, report) in setup.descriptions() {
        for change in &report.pending_changes {
            setup
                .context
                .out(msg!("{}: {}", host, msg!("to do: {}", change)));
        }
    }
}

/// Only a host that has reported something to change is asked.
pub(super) fn install(setup: &mut FleetSetup<'_>) {
    for position in 0..setup.hosts.len() {
        if setup.hosts[position].description.pending_changes.is_empty() {
            continue;
        }
        let report = setup.on_host(position, || SetupStep::Harden { secrets: [] });
        // drbd.conf may be readable only now.
        if report.resources.is_some() {
            setup.hosts[position].description.resources = report.resources;
        }
    }
}

/// The step on one host. A change that fails does not keep the others from being made.
pub(super) fn here(system: &dyn System, us: &HostName, report: &mut StepReport) {
    for change in defaults::pending(system, &read_drbd_conf(system, us)) {
        report.add_outcome(change.describe(), change.make(system));
    }
}
