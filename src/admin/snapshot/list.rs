//! Lists the snapshots of one domU or of all, as a table or as JSON. It changes nothing, so it
//! takes no lock.
//!
//! The hosts that do not answer are named after the list, and in the exit code, because they may
//! have further snapshots.

use crate::admin::engine::decide::snapshots::all;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::snapshot::decide::labeled;
use crate::admin::snapshot::decide::listing::{ListedSnapshot, SnapshotListing, SnapshotState};
use crate::cli::snapshot::SnapshotArgs;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{join, unique};
use crate::core::report::table_cell::{Color, TableCell};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

pub(super) fn run(context: Context<'_>, args: &SnapshotArgs) -> CommandResult {
    let hosts = AdminHosts::find(context, &[], args.how.program.as_ref(), false)?;
    let survey = &hosts.survey;
    let found = match &args.domu {
        Some(domu) => labeled(survey, domu, args.label.as_ref()),
        None => all(survey),
    };
    let listing = SnapshotListing::of(&found, survey);
    if args.json {
        let text = serde_json::to_string_pretty(&listing).map_err(failed)?;
        context.console.say(To::Machine, &text);
    } else if found.is_empty() {
        context.out(msg!("No snapshots."));
    } else {
        let titles = [
            msg!("DOMU"),
            msg!("SNAPSHOT"),
            msg!("TAKEN"),
            msg!("HOSTS"),
            msg!("FULL"),
            msg!("STATE"),
        ];
        let mut rows = vec![titles.map(TableCell::plain).to_vec()];
        rows.extend(listing.snapshots.iter().map(row));
        let console = context.console;
        console.print_table(&rows, console.has_colors(), true);
    }
    for (host, missing) in &survey.missing {
        context.err(msg!("{}: {}", host, missing.why));
    }
    Ok(if survey.missing.is_empty() {
        Exit::Done
    } else {
        Exit::Unreachable
    })
}

fn row(snapshot: &ListedSnapshot<'_>) -> Vec<TableCell> {
    let copies = || snapshot.disks.iter().flat_map(|disk| &disk.copies);
    let hosts = unique(copies().map(|copy| copy.host));
    let fullest = copies().filter_map(|copy| copy.used_percent).max();
    vec![
        TableCell::plain(snapshot.domu),
        TableCell::plain(snapshot.label),
        TableCell::plain(&snapshot.time),
        TableCell::or_dash((!hosts.is_empty()).then(|| join(hosts, ","))),
        TableCell::or_dash(fullest.map(|percent| format!("{percent}%"))),
        match snapshot.state {
            SnapshotState::Ok => Color::Green.cell(msg!("ok")),
            SnapshotState::Incomplete => Color::Yellow.cell(msg!("incomplete")),
            SnapshotState::Deleted => Color::Yellow.cell(msg!("deleted")),
            SnapshotState::RollingBack => Color::Yellow.cell(msg!("rolling back")),
            SnapshotState::Lost => Color::Red.cell(msg!("lost")),
        },
    ]
}
