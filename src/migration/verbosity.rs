//! Filters the messages of a command according to `-v` and `-q`.

use crate::cli::common::Verbosity;
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::messages::Language;
use crate::system::{Console, To};
use indicatif::ProgressDrawTarget;

/// Runs a command that prints its steps only with `-v`, and only errors with `-q`. If it fails,
/// the failure is printed here, and its exit code is returned as `Ok`.
pub(crate) fn run_with(
    context: Context<'_>,
    verbosity: Verbosity,
    command: &dyn Fn(Context<'_>) -> CommandResult,
) -> CommandResult {
    let result = command(Context {
        console: &VerbosityFilter {
            console: context.console,
            verbosity,
        },
        ..context
    });
    Ok(context.exit_of(result))
}

/// A console that prints what `-v` and `-q` let through.
pub(crate) struct VerbosityFilter<'a> {
    pub console: &'a dyn Console,
    pub verbosity: Verbosity,
}

impl Console for VerbosityFilter<'_> {
    fn say(&self, to: To, text: &str) {
        let is_printed = match to {
            To::Err | To::Machine | To::Cancelled => true,
            To::Out | To::Warning | To::Notice => !self.verbosity.quiet,
            To::Step | To::Progress { .. } | To::CopyTotals { .. } | To::PauseTime { .. } => {
                self.verbosity.verbose
            }
        };
        if is_printed {
            self.console.say(to, text);
        }
    }

    fn language(&self) -> &Language {
        self.console.language()
    }

    fn report_progress(&self, domu: &DomuName, sent_bytes: u64, memory_bytes: u64) {
        if !self.verbosity.quiet {
            self.console.report_progress(domu, sent_bytes, memory_bytes);
        }
    }

    fn is_interactive(&self) -> bool {
        self.console.is_interactive()
    }

    fn confirm(&self, question: &Message) -> Option<bool> {
        self.console.confirm(question)
    }

    fn ask(&self, question: &Message) -> Option<String> {
        self.console.ask(question)
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        if self.verbosity.quiet {
            ProgressDrawTarget::hidden()
        } else {
            self.console.draw_target()
        }
    }
}
