//! `xen-drbd-auto explain`: shows every decision about one domU since the boot, with its reason.
//!
//! The boot state has the decisions by `file`. That is the name of a config in [`FOLDER`], or the
//! absolute path of the config of a domU that was taken over.

use super::changes::{CurrentStatus, find_changes};
use super::input::{StatusInput, has_run_since_boot};
use super::warn_of_other_starters_of;
use crate::core::autostart::boot_state::{BootState, DecisionEntry, DomuDecisions};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::ToMessage;
use crate::core::report::names::DomuName;
use crate::core::report::similar::did_you_mean;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::conflicts::ConflictingServices;
use crate::host::store::autostart_files::{self, FOLDER};
use crate::messages::layout;
use crate::msg;
use crate::system::To;
use std::path::Path;

/// Shows every decision about one domU.
pub(crate) fn explain(context: Context<'_>, domu: &DomuName) -> CommandResult<i32> {
    let system = context.system;
    let boot_state = autostart_files::boot_state(system, context.console);
    let Some((file, decisions)) = find_decisions(&boot_state, domu) else {
        return Err(no_decisions_failure(context, &boot_state, domu));
    };
    // `join` leaves an absolute path as it is.
    let path = Path::new(FOLDER).join(file).display().to_string();
    context.out(msg!("{} ({})", domu, path));
    for entry in &decisions.entries {
        context.console.say(To::Out, &decision_line(context, entry));
    }
    print_present_advice(context, file, decisions);
    if let Some(at) = boot_state.next_check
        && decisions.is_waiting()
        && system.lock_holder(autostart_files::DAEMON).is_some()
    {
        let at = context.console.format_time(at);
        context.out(msg!("Next check: {}, or when DRBD changes", at));
    }
    let other_starters = ConflictingServices::inspect(system);
    warn_of_other_starters_of(context, file, decisions, &other_starters);
    Ok(0)
}

/// Prints the advice for the domU's present state, and not that of earlier decisions.
fn print_present_advice(context: Context<'_>, file: &str, decisions: &DomuDecisions) {
    // This reads the boot state again, together with the locks that `find_changes` needs.
    let input = StatusInput::inspect(context.system);
    let changes = find_changes(context, &input, |other| other == file).unwrap_or_default();
    let status = CurrentStatus::of(file, decisions, &changes);
    for advice in status.into_iter().flat_map(|it| it.note.advice) {
        let advice = context.console.language().text(&advice.to_message());
        context.console.say(To::Out, &format!("  {advice}"));
    }
}

/// The config file of a domU and the decisions about it. If no domU has this name, it is taken for
/// the name of a config file, with or without its extension.
fn find_decisions<'a>(
    boot_state: &'a BootState,
    domu: &DomuName,
) -> Option<(&'a String, &'a DomuDecisions)> {
    let domus = &boot_state.domus;
    let is_named = |decisions: &DomuDecisions| decisions.domu.as_deref() == Some(domu.as_str());
    let by_name = domus.iter().find(|(_, decisions)| is_named(decisions));
    let is_its_file = |file: &str| {
        let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
        [file, stem].contains(&domu.as_str())
    };
    by_name.or_else(|| domus.iter().find(|(file, _)| is_its_file(file)))
}

/// The error of `explain` for a domU that the boot state does not have.
fn no_decisions_failure(context: Context<'_>, boot_state: &BootState, domu: &DomuName) -> Failure {
    let start = OwnCommand::Autostart("start").as_fix();
    // Its config is in the folder, but no round has checked it.
    let files = context.system.list(Path::new(FOLDER)).unwrap_or_default();
    if has_run_since_boot(boot_state) && files.iter().any(|file| *file == format!("{domu}.cfg")) {
        let text = msg!("{} has not been looked at since boot", domu);
        return Failure::new(Exit::Usage, text).with_advice(start);
    }
    // The other hosts may know where the domU is, and so where to type this command.
    if let Some(failure) = fleet::redirect_to_right_host(context, domu) {
        return failure;
    }
    let note: Note = if has_run_since_boot(boot_state) {
        msg!("no config for {} in {}", domu, FOLDER).into()
    } else {
        Note::new(msg!("not run since boot"), [start])
    };
    let names: Vec<&str> = boot_state
        .domus
        .iter()
        .map(|(file, decisions)| decisions.name(file))
        .collect();
    let find = OwnCommand::Where(domu).as_see();
    let advice = did_you_mean(domu.as_str(), &names).unwrap_or(find);
    Failure::of_note(Exit::Usage, note).with_advice(advice)
}

/// Formats one decision: its time, the state, and the reason. Only the first line of the reason is
/// wrapped, because the further lines of a config error show the place in the file.
fn decision_line(context: Context<'_>, entry: &DecisionEntry) -> String {
    let language = context.console.language();
    let evidence = language.text(&entry.outcome.evidence().what);
    let (first, rest) = evidence.split_at(evidence.find('\n').unwrap_or(evidence.len()));
    let times = match entry.times {
        1 => String::new(),
        n => format!("  (×{n})"),
    };
    let state = language.text(&entry.outcome.state_cell().text);
    let since = context.console.format_time(entry.since);
    let head = format!("  {since}  {state:15}  ");
    let first = layout::wrap_last_cell(&format!("{first}{times}"), head.chars().count());
    format!("{head}{first}{rest}")
}
