//! The argument of the verb `run`: a command that was typed on the peer, and belongs on this host.
//!
//! It travels as the words of its command line, in JSON and then in hexadecimal. The command line
//! is kept compatible anyway, and a host refuses an option that it does not know, where it would
//! ignore an unknown key. No shell sees the words.

use serde::{Deserialize, Serialize};

use super::{decode_hex, hex};

/// A command of `xen-migrate` that one host passes to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassedCommand {
    /// Chosen by the sender, which needs it to cancel the command.
    pub id: u64,
    /// The verb and its arguments.
    pub words: Vec<String>,
    /// Who has typed it.
    pub user: Option<String>,
    pub is_french: bool,
    /// Standard input has the inventories of all hosts, as JSON.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_survey: bool,
}

impl PassedCommand {
    pub(super) fn to_request_word(&self) -> String {
        hex(&serde_json::to_vec(self).unwrap_or_default())
    }

    pub(super) fn from_request_word(word: &str) -> Option<PassedCommand> {
        let command: PassedCommand = serde_json::from_slice(&decode_hex(word)?).ok()?;
        // These texts reach the log and the history.
        let has_control = |text: &String| text.contains(char::is_control);
        let is_plain = !command.words.iter().chain(&command.user).any(has_control);
        is_plain.then_some(command)
    }
}
