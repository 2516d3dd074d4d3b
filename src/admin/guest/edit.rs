//! `xen-migrate edit`: changes the config of a guest.
//!
//! 1. The config is read from the guest's *keeper*: the host whose config counts, usually the home.
//! 2. `--memory`, `--vcpus` and `--harden` change it. Without them, the operator does, in an
//!    editor.
//! 3. [`review`] checks the result on each host of the guest. After a refusal, an operator at a
//!    terminal can go back to the editor.
//! 4. The differences are printed, and the operator is asked. The keeper's file is replaced, and so
//!    is each file with the same text that the operator has put on another host.
//!
//! A running guest is left as it is, so the change takes effect with its next start.

use super::config::{harden, print_what_is_left, try_config, with_resources};
use crate::admin::engine::command::{HostSearch, is_agreed};
use crate::admin::engine::decide::guest::{SurveyedGuest, text_of};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::failure::{refused, unchanged};
use crate::admin::engine::guest_orders::save_config;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::guest::decide::edited::check_edit;
use crate::admin::guest::decide::placing::Rooms;
use crate::cli::guests::EditArgs;
use crate::core::config::plain_text::FileText;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, join};
use crate::core::stored::history::Operation;
use crate::host::act::services::{delete, read, write};
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::system::{Call, Input};
use crate::{fleet, msg};

/// The shell command that opens the file `$1` in the operator's editor. It needs a shell because
/// `VISUAL` and `EDITOR` may have options after the program's name.
const EDITOR: &str = "exec ${VISUAL:-${EDITOR:-$(command -v editor || echo vi)}} \"$1\"";

/// What an edit would do.
struct Review {
    differences: Vec<Message>,
    warnings: Vec<Message>,
}

pub(crate) fn run(context: Context<'_>, args: &EditArgs) -> CommandResult {
    let domu = &args.domu;
    let command = format!("xen-migrate edit {}", args.domu);
    let search = HostSearch::for_domus(args.how.program.as_ref());
    let present_text = |hosts: &mut AdminHosts<'_>| {
        let guest = SurveyedGuest::to_change(domu, &hosts.survey).map_err(unchanged)?;
        let text = text_of(guest.editable_config().map_err(unchanged)?.1);
        // Only the refusal matters here. If a comment in the config says that a tool writes it,
        // that tool would undo the edit. The operator should learn that before spending time on it.
        guest.config_changes(&text).map_err(unchanged)?;
        Ok(text)
    };
    if args.resources.memory.is_some() || args.resources.vcpus.is_some() || args.harden {
        return search.run(context, &command, |hosts| {
            let before = present_text(hosts)?;
            let mut after = with_resources(before.clone(), args.resources);
            if args.harden {
                let (keeper, _) = SurveyedGuest::of(domu, &hosts.survey).editable_config()?;
                after = harden(hosts, keeper, domu, &after).map_err(unchanged)?;
            }
            let review = review(hosts, domu, &before, &after).map_err(unchanged)?;
            ask_and_save(hosts, args, &after, review)
        });
    }

    // The editor may be open for hours. So no lock is held meanwhile, and the hosts are surveyed
    // again afterwards.
    let before = search.run(context, &command, present_text)?;
    let mut after = before.clone();
    loop {
        after = let_person_edit(context, domu, &after).map_err(|why| unchanged(failed(why)))?;
        // Only a failure before the review has passed leads back to the editor. Up to then nothing
        // has been written.
        let mut is_reviewed = false;
        let result = search.run(context, &command, |hosts| {
            let review = review(hosts, domu, &before, &after)?;
            is_reviewed = true;
            ask_and_save(hosts, args, &after, review)
        });
        match result {
            Err(failure)
                if !is_reviewed && !args.how.consent.yes && context.console.is_interactive() =>
            {
                context.err(failure.text());
                context.confirm(&msg!(
                    "Edit it again? Otherwise your changes are lost. [y/N]"
                ))?;
            }
            Err(failure) if !is_reviewed => return Err(unchanged(failure)),
            result => return result,
        }
    }
}

/// Opens a temporary copy of the config in the operator's editor, and returns what was saved.
fn let_person_edit(
    context: Context<'_>,
    domu: &DomuName,
    text: &FileText,
) -> Result<FileText, Message> {
    let system = context.system;
    let draft = format!(
        "/run/xen-migrate/edit-{:08x}-{domu}.cfg",
        system.random_below(1 << 32)
    );
    write(system, &draft, &text.to_bytes())?;
    let mut call = Call::new("sh", ["-c", EDITOR, "sh", &system.real_path(&draft)]);
    (call.stdin, call.limit) = (Input::Inherited, None);
    let ended = system.run(&call);
    let edited = read(system, &draft);
    delete(system, &draft)?;
    let ended = ended?;
    if !ended.is_success() {
        return Err(msg!("The editor has failed: {}", ended.status));
    }
    Ok(FileText::of_bytes(&edited?.unwrap_or_default()))
}

/// Checks the edited config. It is refused if the guest could not start with it on the host where
/// it runs, or on the keeper if it does not run. What only another host lacks is a warning.
fn review(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    before: &FileText,
    after: &FileText,
) -> CommandResult<Review> {
    let guest = SurveyedGuest::to_change(domu, &hosts.survey)?;
    let (keeper, present) = guest.editable_config()?;
    if text_of(present) != *before {
        return Err(refused(msg!(
            "{} has just been changed by somebody else",
            present.path
        )));
    }
    let config = try_config(hosts, keeper, domu, after)?.config;
    let mut warnings = check_edit(&guest, &config).map_err(refusal)?;

    let place = guest.runner().unwrap_or(keeper);
    let mut on = guest.replica_hosts();
    on.retain(|host| hosts.survey.find(host).is_some());
    // `place` comes first, because `fit` takes the first host for the one that runs the guest.
    on.sort_by_key(|host| host != place);
    for host in &on {
        for obstacle in try_config(hosts, host, domu, after)?.obstacles {
            let what = msg!(
                "{} could not take {}: {}",
                host,
                domu,
                obstacle.to_message()
            );
            if host == place {
                return Err(refused(what));
            }
            warnings.push(what);
        }
    }
    let earlier = present.settings.clone().unwrap_or_default();
    let memory = config.settings.memory();
    if let Some(memory) = memory.filter(|_| memory > earlier.memory()) {
        let fit =
            Rooms::new(fleet::ask_all(hosts.context, &[])?.memory_use()).fit(domu, memory, &on);
        if let Some(lack) = fit.lack {
            return Err(refused(msg!(
                "{} could not start with {} MiB: {}",
                domu,
                memory,
                lack
            )));
        }
        warnings.extend(fit.risks);
    }
    Ok(Review {
        differences: earlier.describe_changes(&config.settings),
        warnings,
    })
}

fn ask_and_save(
    hosts: &AdminHosts<'_>,
    args: &EditArgs,
    after: &FileText,
    review: Review,
) -> CommandResult {
    let context = hosts.context;
    let domu = &args.domu;
    let mut changes = SurveyedGuest::of(domu, &hosts.survey).config_changes(after)?;
    changes.retain(|(_, change)| change.before != change.after);
    // The keeper's file is the last of the changes, so that after an interruption a second run
    // still finds the other files by its text. The message names the keeper first.
    if let Some((_, kept)) = changes.last() {
        let changed = join(changes.iter().rev().map(|(host, _)| host), ", ");
        context.out(msg!("Change {} on {}:", kept.path, changed));
    }
    let differences = review.differences;
    for difference in &differences {
        context.out(msg!("  {}", difference));
    }
    if differences.is_empty() && !changes.is_empty() {
        context.out(msg!("  No setting changes, so it needs no restart."));
    }
    for warning in review.warnings {
        context.warn(msg!("Warning: {}", warning));
    }
    if !is_agreed(context, args.how.consent, !changes.is_empty())? {
        return Ok(Exit::Done);
    }
    let history = HistoryRecorder::begin(context, Operation::Edit, domu);
    history.end_with(save_config(hosts, domu, &changes).map(|()| Exit::Done))?;
    context.out(msg!("Saved."));
    if !differences.is_empty() {
        print_what_is_left(hosts, domu);
    }
    Ok(Exit::Done)
}
