//! The last lines of `status --fleet`: how many hosts and domUs are in which state.

use super::report::{DomuSummary, ProblemReport};
use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::cli::status::{StatusArgs, StatusFormat};
use crate::core::fleet::model::Fleet;
use crate::core::report::message::Message;
use crate::core::report::table_cell::Color;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// Prints the summary, unless a program reads the output.
pub(super) fn print(
    context: Context<'_>,
    args: &StatusArgs,
    fleet: &Fleet,
    report: &ProblemReport,
) {
    // Scripts may read the columns of `-o`, and cron mails all that is on standard error.
    let to = match args.output {
        _ if args.no_header => return,
        None => To::Out,
        Some(StatusFormat::Wide) if context.console.is_interactive() => To::Err,
        Some(_) => return,
    };
    let text = msg!("Hosts: {}\nDomUs: {}", hosts(fleet), domus_by_state(report));
    context.console.say(to, "");
    context.console.print_message(to, &text);
    if fleet.has_cluster() {
        context.console.print_message(to, &cluster(fleet, report));
    }
}

fn cluster(fleet: &Fleet, report: &ProblemReport) -> Message {
    if !fleet.is_cluster_ready() {
        msg!("Cluster: NOT ready for a host's death")
    } else if !report.problems.is_empty() {
        msg!("Cluster: running, but see the problems above")
    } else if let Some(limit) = fleet.layout_limit() {
        msg!(
            "Cluster: ready to fail over by itself, except {}",
            limit.event
        )
    } else {
        msg!("Cluster: ready to fail over by itself")
    }
}

fn hosts(fleet: &Fleet) -> Message {
    let answered = fleet.inventories();
    let in_maintenance = answered
        .iter()
        .filter(|it| it.maintenance.is_some())
        .count();
    let mut parts = vec![msg!("{} up", answered.len() - in_maintenance)];
    if in_maintenance > 0 {
        parts.push(msg!("{} in maintenance", in_maintenance));
    }
    let missing = fleet.missing_hosts().count();
    if missing > 0 {
        parts.push(msg!("{} without an answer", missing));
    }
    Message::join(parts, ", ")
}

fn domus_by_state(report: &ProblemReport) -> Message {
    // Two states may have the same word.
    let mut counts: BTreeMap<&str, (usize, Message)> = BTreeMap::new();
    for DomuSummary { state, .. } in report.listed_domus() {
        counts
            .entry(state.label())
            .or_insert((0, state.cell().text))
            .0 += 1;
    }
    let mut counts = Vec::from_iter(counts.into_values());
    counts.sort_by_key(|(count, _)| Reverse(*count));
    let mut parts = Vec::from_iter(counts.iter().map(|(n, word)| msg!("{} {}", n, word)));

    let unseen = report.domus.len() - report.listed_domus().count();
    if unseen > 0 {
        parts.push(msg!("{} not seen", unseen));
    }
    if parts.is_empty() {
        return msg!("none");
    }
    let mut text = Message::join(parts, ", ");
    let not_ok = report
        .listed_domus()
        .filter(|domu| domu.drbd.cell().color != Color::Green)
        .count();
    if not_ok > 0 {
        text = msg!("{}; DRBD is not ok for {}", text, not_ok);
    }
    text
}
