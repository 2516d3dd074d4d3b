//! Has each host ask the switches of its own table, since that is the one with which it will fence.

use super::refusal;
use crate::core::cluster::config::ClusterConfig;
use crate::core::cluster::plan::ClusterFacts;
use crate::core::cluster::readiness::{Layout, Readiness, swapped_lines};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::host::context::Context;
use crate::msg;
use crate::setup::all_hosts::FleetSetup;
use crate::setup::steps::SetupStep;
use crate::system::To;

/// One host after the other, and only until one finds an obstacle. A wrong password that all hosts
/// tried at once would lock the account.
pub(super) fn ask_everywhere(
    setup: &mut FleetSetup<'_>,
    facts: &ClusterFacts,
    config: &ClusterConfig,
) -> CommandResult<Vec<Readiness>> {
    let context = setup.context;
    let mut reports = Vec::new();
    for (position, (host, _)) in facts.0.iter().enumerate() {
        let report = setup.on_host(position, || SetupStep::AskSwitches(config.names()));
        let Some(readiness) = report.readiness else {
            let text = msg!("This needs all hosts. No changes made.");
            return Err(Failure::new(Exit::Unreachable, text));
        };
        let mut obstacles = Vec::new();
        for fault in &readiness.switch_faults {
            let what = fault.describe(host.as_str());
            let has_other_way =
                config.has_watchdog || readiness.fenceable_hosts.contains(&fault.host);
            if fault.is_of_other_machine || !has_other_way {
                let see = OwnCommand::Power(&fault.host).as_see().on(host);
                obstacles.push(Note::new(what, [see]));
            } else {
                context.warn(msg!("Warning: {}", what));
            }
        }
        if !obstacles.is_empty() {
            return Err(refusal(obstacles));
        }
        reports.push(readiness);
    }
    if let Some(note) = swapped_lines(&Vec::from_iter(&reports)) {
        return Err(refusal(vec![note]));
    }
    Ok(reports)
}

/// Says what the planned cluster would not survive.
pub(super) fn print_limit(context: Context<'_>, config: &ClusterConfig, reports: &[Readiness]) {
    let layout = Layout {
        host_count: config.members.len(),
        has_watchdog: config.has_watchdog,
        has_one_network: config.has_one_network(),
        reports: reports.iter().collect(),
    };
    if let Some(limit) = layout.limit().filter(|it| !it.is_accepted) {
        let text = msg!("Warning: {}", limit.note.what);
        context.print_with_advice(To::Warning, &text, &limit.note.advice);
    }
}
