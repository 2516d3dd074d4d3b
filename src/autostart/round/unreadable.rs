//! What a round does if it cannot inspect this host or read the configs, or if a config is gone.
//! The domUs concerned wait, so that the daemon checks them again.

use super::{Round, RoundTrigger};
use crate::core::autostart::boot_state::{BootState, StartOutcome};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::start::Decision;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::store::autostart_files::{self, NamedConfig};
use crate::msg;
use crate::system::System;
use std::collections::BTreeSet;

/// Ends a round in which no decision is possible: all its domUs wait. Prints `why`.
pub(super) fn let_all_wait(context: Context<'_>, mut round: Round, why: Message) -> Round {
    let system = context.system;
    let files = match autostart_files::config_file_names(system) {
        // Each of these gets a decision below. The daemon checks waiting domUs again, so a round
        // over all of them counts as finished.
        Ok(files) => {
            if round.checks_all {
                round.boot_state.has_unfinished_round = false;
            }
            files
        }
        // Only the domUs of earlier rounds are known, so an unfinished round stays unfinished.
        Err(_) => round.boot_state.domus.keys().cloned().collect(),
    };
    for file in files {
        if round.includes(&file) {
            record_wait(system, &mut round.boot_state, &file, why.clone());
        }
    }
    context.err(msg!("no domU can be started: {}", why));
    round.save(system);
    round
}

/// Removes the domUs from the boot state whose config is no longer among `configs`.
///
/// The daemon keeps a domU that is still waiting, and reports it: the folder may not be mounted, or
/// an editor may be replacing the file. Only a `start` removes that one too.
pub(super) fn forget_missing_configs(
    context: Context<'_>,
    boot_state: &mut BootState,
    configs: &[NamedConfig],
    trigger: RoundTrigger,
) {
    let files: BTreeSet<&String> = configs.iter().map(|(file, _)| file).collect();
    // A domU that was taken over drops out of `configs` when it is left to its home again. That is
    // no lost file, so it is removed first, even if it waits.
    boot_state.forget_ended_takeovers(&files);
    let keeps_waiting_domus = !matches!(trigger, RoundTrigger::Start(_));
    let kept_although_missing = boot_state.retain_configs(&files, keeps_waiting_domus);
    for file in kept_although_missing {
        let what = msg!("{}/{} is gone", autostart_files::FOLDER, file);
        let start = OwnCommand::Autostart("start").as_fix_if(msg!("it was removed on purpose"));
        let why = Note::new(what, [start]);
        context.out(msg!("{}: waiting: {}", file, why));
        record_wait(context.system, boot_state, &file, why);
    }
}

/// Records that the domU of a config waits. The config has not been read in this round, so the
/// domU's name is the one from earlier rounds, if there is one.
fn record_wait(system: &dyn System, boot_state: &mut BootState, file: &str, why: impl Into<Note>) {
    let known = boot_state.domus.get(file);
    let domu = known.and_then(|it| it.domu.clone());
    let result = StartOutcome::Decided(Decision::Wait(why.into()));
    boot_state.record_outcome(file, domu.as_deref(), Moment::from(system.now()), result);
}
