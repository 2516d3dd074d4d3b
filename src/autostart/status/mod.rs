//! `xen-drbd-auto status`: shows the state of each domU that starts at boot, and of the daemon.
//!
//! It reads the boot state, in which each round saves its decisions by config file. The work is
//! divided like this:
//!
//! * `input` reads the boot state and the locks.
//! * `changes` finds the saved decisions that are out of date, and the present state of a domU.
//! * `daemon` makes the line about the daemon, and the exit code.
//! * This file prints all that, as a table or as JSON.
//! * `explain` is the command that shows all decisions about one domU.

mod changes;
mod daemon;
mod explain;
mod input;

pub(crate) use explain::explain;

use crate::core::autostart::boot_state::{BootState, DomuDecisions};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::CommandResult;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::table_cell::TableCell;
use crate::host::context::Context;
use crate::host::observe::conflicts::ConflictingServices;
use crate::host::observe::inspect;
use crate::host::store::{autostart_files, maintenance};
use crate::msg;
use crate::system::{System, To};
use changes::{ChangesByFile, CurrentStatus, find_changes};
use daemon::{DaemonReport, daemon_report};
use input::StatusInput;
use serde_json::json;

/// Shows one line for each domU, and one for the daemon. Returns the exit code of an init script.
pub(crate) fn status(context: Context<'_>, as_json: bool, colors: bool) -> CommandResult<i32> {
    let (system, console) = (context.system, context.console);
    let mut input = StatusInput::inspect(system);
    drop_returned_takeovers(context, &mut input.boot_state);
    let other_starters = ConflictingServices::inspect(system);
    if as_json {
        // The JSON has only the saved decisions.
        let code = daemon_report(context, &input, &ChangesByFile::new()).code;
        let json = status_as_json(system, &input, &other_starters);
        console.say(To::Machine, &json.to_string());
        return Ok(code);
    }
    let changes = find_changes(context, &input, |_| true).unwrap_or_default();
    let DaemonReport { code, text, fix } = daemon_report(context, &input, &changes);
    let mut advice = print_domus(context, &input.boot_state, &changes, colors);
    if let Some(mark) = maintenance::description(system) {
        console.print_message(To::Err, &msg!("This host is {}.", mark));
    }
    for why in &input.read_errors {
        console.print_message(To::Err, &Message::plain(why));
    }
    console.print_message(To::Out, &text);
    advice.extend(fix.map(Advice::Fix));
    advice.dedup();
    for advice in &advice {
        console.say(To::Err, &console.language().text(&advice.to_message()));
    }
    warn_of_other_starters(context, &input.boot_state, &other_starters);
    Ok(code)
}

/// Leaves out the domUs that were taken over and have left this host since. The file of the boot
/// state has them until the next round.
fn drop_returned_takeovers(context: Context<'_>, boot_state: &mut BootState) {
    let system = context.system;
    if boot_state.has_taken_over_domus()
        && let Ok(host_state) = inspect::host_state(system, context.toolstack)
        && let Ok(configs) = autostart_files::configs(system, &host_state)
    {
        let files = configs.iter().map(|(file, _)| file).collect();
        boot_state.forget_ended_takeovers(&files);
    }
}

/// Prints the table of domUs, and returns the advice about them.
fn print_domus(
    context: Context<'_>,
    boot_state: &BootState,
    changes: &ChangesByFile,
    colors: bool,
) -> Vec<Advice> {
    let heads = [msg!("DOMU"), msg!("STATE"), msg!("SINCE"), msg!("REASON")];
    let mut rows = vec![heads.map(TableCell::plain).to_vec()];
    let mut advice = Vec::new();
    for (file, domu) in &boot_state.domus {
        let Some(last) = domu.entries.last() else {
            continue;
        };
        let name = domu.name(file);
        let (status, since) = match changes.get(file) {
            // It is not known since when a changed domU has its present state.
            Some(change) => (change.clone(), "-".to_string()),
            None => (
                CurrentStatus::of_outcome(&last.outcome),
                context.console.format_time(last.since),
            ),
        };
        let note = status.note;
        rows.push(vec![
            TableCell::plain(name),
            status.state,
            TableCell::plain(since),
            first_line(context, &note.what),
        ]);
        advice.extend(note.advice);
    }
    let has_domus = rows.len() > 1;
    if has_domus {
        let ends_in_text = true;
        context.console.print_table(&rows, colors, ends_in_text);
        context.console.say(To::Out, "");
    }
    advice
}

/// The first line of a reason. The further lines of a config error show the place in the file, and
/// are left to `explain`.
fn first_line(context: Context<'_>, reason: &Message) -> TableCell {
    let text = context.console.language().text(reason);
    TableCell::plain(text.lines().next().unwrap_or_default())
}

/// The output of `status --json`. Some keys have older names than the code: a "look" is a check,
/// and "well" is healthy.
fn status_as_json(
    system: &dyn System,
    input: &StatusInput,
    other_starters: &ConflictingServices,
) -> serde_json::Value {
    let (boot_state, daemon) = (&input.boot_state, &input.daemon);
    let domu = |(file, domu): (&String, &DomuDecisions)| {
        let last = domu.entries.last();
        json!({
            "file": file,
            "domu": domu.domu,
            "decision": last.map(|e| e.outcome.json_name()),
            "evidence": last.map(|e| e.outcome.evidence()),
            "since": last.map(|e| e.since.to_string()),
            "looked": last.map(|e| e.until.to_string()),
            "times": last.map(|e| e.times),
            "well": last.is_some_and(|e| e.outcome.is_healthy()),
            "notes": other_starters.notes_for_domu(system, file, domu.domu.as_deref()),
        })
    };
    json!({
        "version": 1,
        "daemon": daemon,
        "late": input.missed_check.is_some(),
        "next_look": boot_state.next_check.filter(|_| daemon.is_some()).map(|m| m.to_string()),
        "stopped": boot_state.daemon_stopped_at.filter(|_| daemon.is_none()).map(|m| m.to_string()),
        "guarded": boot_state.options_to_restore.keys().map(|r| r.as_str()).collect::<Vec<_>>(),
        "domus": boot_state.domus.iter().map(domu).collect::<Vec<_>>(),
        "notes": other_starters.notes_for_all_domus(),
        "unseen": input.read_errors,
    })
}

/// Warns of other services that would start the same domUs.
pub(crate) fn warn_of_other_starters(
    context: Context<'_>,
    boot_state: &BootState,
    other_starters: &ConflictingServices,
) {
    for (file, decisions) in &boot_state.domus {
        warn_of_other_starters_of(context, file, decisions, other_starters);
    }
    for note in other_starters.notes_for_all_domus() {
        print_warning(context, "WARNING", note);
    }
}

/// Warns of other services that would start the domU of this config file.
fn warn_of_other_starters_of(
    context: Context<'_>,
    file: &str,
    decisions: &DomuDecisions,
    other_starters: &ConflictingServices,
) {
    for note in other_starters.notes_for_domu(context.system, file, decisions.domu.as_deref()) {
        print_warning(context, decisions.name(file), &note);
    }
}

fn print_warning(context: Context<'_>, about: &str, note: &Note) {
    let what = msg!("{}: {}", about, note.what);
    let console = context.console;
    console.print_with_advice(To::Err, &what, note.advice.as_slice(), about.len() + 2);
}
