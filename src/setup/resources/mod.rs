//! The part of `setup ALL` that gives the guests' own resources their options. Each host reports
//! its [`facts`], [`completion`] decides, and each host makes its [`change`].

pub(super) mod change;
pub(super) mod facts;
pub(crate) mod misplaced_fencing;

use super::all_hosts::FleetSetup;
use super::steps::{SetupStep, StepReport};
use crate::core::drbd::completion::{self, Completion, Goal, HostChange, ResourceChange};
use crate::core::report::names::{HostName, join, unique};
use crate::{drbd, msg};

/// Decides by the hosts' descriptions, and warns of what has to stay as it is.
pub(super) fn plan(setup: &FleetSetup<'_>, goal: Goal) -> Completion {
    let context = setup.context;
    let mut all = Vec::new();
    for (host, report) in setup.descriptions() {
        match &report.resources {
            Some(resources) => all.extend(resources.iter().map(|facts| (host, facts))),
            None => context.err(msg!(
                "Warning: the resources of {} keep their options until it is upgraded",
                host
            )),
        }
    }
    let completion = completion::plan(&all, goal, &|| drbd::new_secret(context.system));
    if !completion.incomplete.is_empty() {
        context.err(msg!(
            "Warning: these disks get a shared-secret and a verify-alg when all their hosts take part: {}",
            join(unique(&completion.incomplete), ", ")
        ));
    }
    for obstacle in &completion.obstacles {
        context.err(msg!("Warning: {}", obstacle));
    }
    completion
}

pub(super) fn print_plan(setup: &FleetSetup<'_>, completion: &Completion) {
    for HostChange { host, change, .. } in completion.resources.iter().flatten() {
        let to_do = msg!("to do: {}", change.describe());
        setup.context.out(msg!("{}: {}", host, to_do));
    }
}

/// One resource after the other, so that the hosts of each disagree only for a moment.
pub(super) fn install(setup: &mut FleetSetup<'_>, completion: &Completion) {
    for changes in &completion.resources {
        if setup.context.should_stop() {
            setup.has_problems = true;
            return;
        }
        change_on_all_hosts(setup, changes);
    }
}

fn change_on_all_hosts(setup: &mut FleetSetup<'_>, changes: &[HostChange]) {
    // This host comes last, because it cannot be lost on the way.
    for next in changes.iter().rev() {
        let report = carry_out(setup, &next.host, &next.change);
        if !report.problems.is_empty() && next.undo.is_some() {
            return take_terms_back(setup, changes);
        }
    }
}

/// This is done on all hosts, also on those that were not asked yet. DRBD passes a new `verify-alg`
/// on to a connected peer, but not its removal, and the two would not connect again.
fn take_terms_back(setup: &mut FleetSetup<'_>, changes: &[HostChange]) {
    for HostChange { host, undo, .. } in changes {
        if let Some(undo) = undo
            && !carry_out(setup, host, undo).problems.is_empty()
        {
            setup.context.err(msg!("WARNING: until setup has succeeded on all their hosts, these disks may not connect again after a lost link: {}", undo.resource));
        }
    }
}

fn carry_out(setup: &mut FleetSetup<'_>, host: &HostName, change: &ResourceChange) -> StepReport {
    setup.on_host_even_if_cancelled(host, || SetupStep::ChangeResource(change.clone()))
}
