//! `xen-migrate history [DOMU]`: what was done to domUs on this host or on all, oldest first.

use crate::cli::lifecycle::HistoryArgs;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::report::similar::did_you_mean;
use crate::core::report::table_cell::{Color, TableCell};
use crate::core::stored::history::{self, HistoryRecord};
use crate::fleet;
use crate::forward::RunVerb;
use crate::forward::every_host::EveryHost;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::history::{PATH, read};
use crate::migration::progress;
use crate::msg;
use crate::system::To;
use serde::{Deserialize, Serialize};

/// The output of `history --json`.
#[derive(Serialize, Deserialize)]
struct HistoryJson {
    version: u32,
    host: HostName,
    entries: Vec<ShownRecord>,
}

#[derive(Serialize, Deserialize)]
struct ShownRecord {
    /// With `--fleet`, the host that has recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<HostName>,
    #[serde(flatten)]
    record: HistoryRecord,
}

pub(crate) fn run(context: Context<'_>, args: &HistoryArgs, run_verb: RunVerb) -> CommandResult {
    let us = hostname::host(context.system)?;
    let (all, exit) = if args.fleet {
        records_of_fleet(context, args, run_verb)?
    } else {
        (records_here(context)?, Exit::Done)
    };
    let is_wanted = |shown: &ShownRecord| {
        args.domu
            .as_ref()
            .is_none_or(|domu| shown.record.domu == *domu)
    };
    let (mut entries, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_wanted);
    // The file is not in the order of time: an entry is written when its operation ends, and the
    // migrations of `migrate ALL` overlap.
    entries.sort_by_key(|shown| shown.record.time);

    if args.json {
        let report = HistoryJson {
            version: 1,
            host: us,
            entries,
        };
        let text = serde_json::to_string_pretty(&report).map_err(failed)?;
        context.console.say(To::Machine, &text);
    } else if !entries.is_empty() {
        let mut rows = vec![header(args)];
        rows.extend(entries.iter().map(|shown| row(context, shown)));
        let colors = context.console.wants_colors(args.color.when);
        let wraps_last_column = true;
        context
            .console
            .print_table(&rows, colors, wraps_last_column);
    } else if args.fleet {
        context.out(msg!("No history was found."));
    } else if let Some(domu) = &args.domu {
        context.out(msg!("No history of {} on {}.", domu, us));
        let domus_with_history = unique(others.into_iter().map(|shown| shown.record.domu));
        print_hint(context, domu, &domus_with_history);
    } else {
        context.out(msg!("No history on {}.", us));
    }
    Ok(exit)
}

fn records_here(context: Context<'_>) -> CommandResult<Vec<ShownRecord>> {
    let text = read(context.system).map_err(|why| failed(msg!("{}: {}", PATH, why)))?;
    let (records, damaged_lines) = history::parse(&text);
    if damaged_lines > 0 {
        context.warn(msg!(
            "Warning: damaged lines in {}: {}",
            PATH,
            damaged_lines
        ));
    }
    let shown = |record| ShownRecord { host: None, record };
    Ok(records.into_iter().map(shown).collect())
}

/// The records of all hosts, and the exit code that tells whether a host is missing.
fn records_of_fleet(
    context: Context<'_>,
    args: &HistoryArgs,
    run_verb: RunVerb,
) -> CommandResult<(Vec<ShownRecord>, Exit)> {
    let mut words = vec!["history".to_string()];
    words.extend(args.domu.iter().map(DomuName::to_string));
    let mut every_host = EveryHost::find(context, run_verb)?;
    let mut all = Vec::new();
    for report in every_host.reports::<HistoryJson>(&words) {
        for mut shown in report.entries {
            shown.host = Some(report.host.clone());
            all.push(shown);
        }
    }
    Ok((all, every_host.exit()))
}

/// Helps with a domU that has no history here: names the host on which to type the command, or else
/// a domU with a similar name.
fn print_hint(context: Context<'_>, domu: &DomuName, domus_with_history: &[DomuName]) {
    if let Some(note) = fleet::redirect_to_right_host(context, domu).map(|it| it.to_note()) {
        context.print_with_advice(To::Out, &note.what, &note.advice);
    } else if let Some(advice) = did_you_mean(domu.as_str(), domus_with_history) {
        context.out(advice.to_message());
    }
}

fn header(args: &HistoryArgs) -> Vec<TableCell> {
    let mut titles = vec![
        msg!("WHEN"),
        msg!("DOMU"),
        msg!("ACTION"),
        msg!("OUTCOME"),
        msg!("DETAILS"),
    ];
    if args.fleet {
        titles.insert(1, msg!("HOST"));
    }
    titles.into_iter().map(TableCell::plain).collect()
}

fn row(context: Context<'_>, ShownRecord { host, record }: &ShownRecord) -> Vec<TableCell> {
    let color = if record.exit == Exit::Done.code() {
        Color::Green
    } else {
        Color::Red
    };
    let mut cells = vec![
        TableCell::plain(context.console.format_time(record.time)),
        TableCell::plain(&record.domu),
        TableCell::plain(&record.action),
        color.cell(&record.outcome),
        TableCell::plain(details(record)),
    ];
    if let Some(host) = host {
        cells.insert(1, TableCell::plain(host));
    }
    cells
}

/// The last column of a record: `dom0-alpha -> dom0-beta, by admin (sudo), 12 s: new fan`.
/// If the record has the length of the guest's pause, that follows the duration.
fn details(record: &HistoryRecord) -> Message {
    let hosts = join(record.from.iter().chain(&record.to), " -> ");
    let mut parts = Vec::new();
    if !hosts.is_empty() {
        parts.push(Message::plain(hosts));
    }
    parts.push(msg!("by {}, {} s", record.who, record.seconds));
    parts.extend(record.pause_ms.map(progress::format_pause));
    let mut text = Message::join(parts, ", ");
    if let Some(reason) = &record.reason {
        text += msg!(": {}", reason);
    }
    text
}
