//! Turns clap's common errors about a command line into messages that can be translated. clap has
//! them only in English.

use crate::cli::common::BadValue;
use crate::core::report::message::Message;
use crate::msg;
use clap::error::{ContextKind, ErrorKind};
use std::error::Error as _;

/// The message for an error of clap. `command` is the name of the applet.
///
/// Returns `None` for `--help` and `--version`, which clap also reports as errors, for a rare kind
/// of error, and if the error lacks a part that the message needs.
pub(crate) fn describe(error: &clap::Error, command: &str) -> Option<Message> {
    let part = |kind| error.get(kind).map(ToString::to_string);
    let argument = part(ContextKind::InvalidArg);
    let mut text = match error.kind() {
        ErrorKind::UnknownArgument => msg!("unexpected argument {}", argument?),
        ErrorKind::InvalidSubcommand => {
            msg!(
                "there is no command {}",
                part(ContextKind::InvalidSubcommand)?
            )
        }
        ErrorKind::MissingRequiredArgument => msg!("missing arguments: {}", argument?),
        ErrorKind::ArgumentConflict => {
            msg!(
                "{} cannot be used with {}",
                argument?,
                part(ContextKind::PriorArg)?
            )
        }
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let value = part(ContextKind::InvalidValue)?;
            let why = match (error.source(), part(ContextKind::ValidValue)) {
                // Our own parsers give a message that can be translated. Others give plain text.
                (Some(cause), _) => match cause.downcast_ref::<BadValue>() {
                    Some(BadValue(message)) => message.clone(),
                    None => Message::plain(cause.to_string()),
                },
                (None, Some(valid)) if !valid.is_empty() => msg!("expected {}", valid),
                (None, _) => msg!("it is empty"),
            };
            msg!(
                "invalid value for {}: {}",
                format!("{} '{value}'", argument?),
                why
            )
        }
        _ => return None,
    };
    let meant = part(ContextKind::SuggestedSubcommand).or_else(|| part(ContextKind::SuggestedArg));
    if let Some(meant) = meant {
        text += "\n";
        text += msg!("Similar: {}", meant);
    }
    for kind in [ContextKind::Suggested, ContextKind::Usage] {
        if let Some(line) = part(kind).filter(|line| !line.is_empty()) {
            text += format!("\n{}", line.trim_end());
        }
    }
    text += "\n";
    text += msg!("For help: {}", format!("{command} --help"));
    Some(text)
}
