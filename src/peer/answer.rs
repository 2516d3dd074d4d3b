//! The answer to a request, as the answering host prints it and the asking host reads it.
//!
//! An answer is one line of standard output: the name of the protocol, a space, and JSON.

use super::text::make_printable;
use super::version::{self, Unsupported};
use crate::core::cluster::unattended::FenceReport;
use crate::core::fencing::DataState;
use crate::core::fleet::model::WitnessedGuests;
use crate::core::inventory::{Inventory, Reachability};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredMessage;
use crate::core::stored::absence::SurvivorView;
use crate::core::stored::domu_list::{ListReceipt, ListTransfer};
use crate::core::view::{Details, DomuView, PROTOCOL};
use serde::{Deserialize, Serialize};

/// The answer to a [`RequestKind`](crate::core::protocol::RequestKind), whose variants the comments
/// below name. The keys of its JSON are a part of the protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Answer {
    Pong(Pong),
    #[serde(rename = "look")]
    View(Box<DomuView>),
    /// The answer to `Views`: a view for each domU, in the order of the request.
    #[serde(rename = "looks")]
    Views(Vec<DomuView>),
    /// The answer to `Inventory`.
    Survey(Box<Inventory>),
    Details(Details),
    /// The answer to `Probe`: whether each host can be reached, in the order of the request.
    #[serde(rename = "heard")]
    Probed(Vec<(HostName, Reachability)>),
    /// The answer to `RunningOn`.
    Running(WitnessedGuests),
    /// The answer to `Absences`: the answering host's own view of those resources.
    Absences(Vec<SurvivorView>),
    /// The answer to `Moved`: whether the host still has the resource.
    OldCopy(bool),
    /// The answer to `Outdate` and `OutdateByGeneration`: the state of the data afterwards.
    Data(DataState),
    /// The answer to `TakeList`. `None`: the answering host takes no lists.
    ListReceipt(Option<ListReceipt>),
    /// The answer to `ReturnList`.
    List(Box<ListTransfer>),
    /// The answer to `RunActions` and `Lifecycle`.
    Done {
        /// The actions that were done.
        done: Vec<String>,
        /// Why the next one has failed, in English. `None` if nothing has failed.
        failed: Option<String>,
        /// `failed` as a message that the asking host can translate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<StoredMessage>,
    },
    /// The answer to a request that runs a command, such as `Send` or `Recover`: its exit code. A
    /// request that has nothing to return, such as `NotDead`, is answered with 0.
    Ended(i32),
    /// The request was refused for this reason, and nothing was changed.
    Refused(String),
}

/// The answer to `Ping`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pong {
    pub fqdn: String,
    /// `uname -n` on the answering host.
    pub host: HostName,
    pub version: String,
    /// The name of the host that asked, as the answering host knows it.
    pub you: HostName,
    /// Only from a member of our cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<FenceReport>,
}

impl Answer {
    /// The answer that these actions were done, and why the next one has failed.
    pub(crate) fn done(done: Vec<String>, failure: Option<Message>) -> Answer {
        Answer::Done {
            done,
            failed: failure.as_ref().map(Message::english),
            reason: failure.as_ref().map(StoredMessage::of),
        }
    }

    /// The answer as it is printed for the host that has asked.
    pub fn line(&self) -> String {
        let json = serde_json::to_string(self).unwrap_or_default();
        format!("xen-migrate/{PROTOCOL} {json}")
    }
}

/// Reads a line of the protocol. `None`: it is no answer. It is read as plain values first, so that
/// control characters can be replaced in all of its texts, and its version can be checked.
pub(super) fn parse_answer(line: &str) -> Result<Option<Answer>, Unsupported> {
    let Some((protocol, json)) = split_protocol(line) else {
        return Ok(None);
    };
    let mut answer = serde_json::from_str(json).unwrap_or_default();
    make_printable(&mut answer);
    version::check_answer(protocol, &mut answer)?;
    Ok(serde_json::from_value(answer).ok())
}

/// The number of the protocol with which a line begins, as in `xen-migrate/1`, and the rest of the line.
fn split_protocol(line: &str) -> Option<(u32, &str)> {
    let (number, rest) = line.strip_prefix("xen-migrate/")?.split_once(' ')?;
    Some((number.parse().ok()?, rest))
}

/// Whether the line is one of the protocol, whatever its number.
pub(super) fn is_protocol_line(line: &str) -> bool {
    split_protocol(line).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_cannot_write_over_the_screen() {
        let text = "\u{1b}]0;x\u{7}\u{9b}2J\r\u{8}\\u001b\\ é\n\"";
        let answer = Answer::Refused(text.to_string()).line();
        let shown = "?]0;x??2J??\\u001b\\ é\n\"".to_string();
        assert_eq!(parse_answer(&answer), Ok(Some(Answer::Refused(shown))));
    }
}
