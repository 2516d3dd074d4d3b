//! `-v` and `-q`: which messages of a command are printed.

use crate::cli::common::Verbosity;
use crate::core::exit::CommandResult;
use crate::core::message::Message;
use crate::host::context::Context;
use crate::messages::Language;
use crate::system::{Console, To};
use indicatif::ProgressDrawTarget;

/// Runs a command that prints its steps only with `-v`, and only errors with `-q`.
pub(crate) fn with(
    context: Context<'_>,
    verbosity: Verbosity,
    command: &dyn Fn(Context<'_>) -> CommandResult,
) -> CommandResult {
    let ended = command(Context {
        console: &Chosen {
            console: context.console,
            verbosity,
        },
        ..context
    });
    ended.or_else(|failure| {
        context.console.print_message(To::Err, &failure.text());
        Ok(failure.exit)
    })
}

/// A console that prints what `-v` and `-q` let through.
pub(crate) struct Chosen<'a> {
    pub console: &'a dyn Console,
    pub verbosity: Verbosity,
}

impl Console for Chosen<'_> {
    fn say(&self, to: To, text: &str) {
        let chosen = match to {
            To::Err | To::Machine | To::Cancelled => true,
            To::Out | To::Warning | To::Notice => !self.verbosity.quiet,
            To::Step | To::Progress { .. } | To::Copied { .. } | To::Paused { .. } => {
                self.verbosity.verbose
            }
        };
        if chosen {
            self.console.say(to, text);
        }
    }

    fn language(&self) -> &Language {
        self.console.language()
    }

    fn is_attended(&self) -> bool {
        self.console.is_attended()
    }

    fn confirm(&self, question: &Message) -> Option<bool> {
        self.console.confirm(question)
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        if self.verbosity.quiet {
            ProgressDrawTarget::hidden()
        } else {
            self.console.draw_target()
        }
    }
}
