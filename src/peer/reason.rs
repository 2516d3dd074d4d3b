//! The reason for a refusal or a failure, as one line of JSON. A host prints it before the English
//! text, so that the host that asked gets the message in its parts and can translate it.
//!
//! It is a line of the protocol on standard error, so it is neither taken for the answer nor shown.

use super::text::make_printable;
use crate::core::report::advice::Note;
use crate::core::report::stored_note::{StoredMessage, StoredNote};
use crate::core::view::PROTOCOL;
use serde::Deserialize;
use serde_json::{Value, json};

/// The line that carries this reason: `xen-migrate/1 {"reason":...}`.
pub(crate) fn line(reason: &Note) -> String {
    let mut json = json!({ "reason": StoredMessage::of(&reason.what) });
    if !reason.advice.is_empty() {
        json["note"] = json!(StoredNote::of(reason));
    }
    format!("xen-migrate/{PROTOCOL} {json}")
}

/// Reads the reason back from what [`line()`] has made. `None` for any other line.
pub(super) fn of_line(line: &str) -> Option<Note> {
    let json = line.strip_prefix(&format!("xen-migrate/{PROTOCOL} "))?;
    let mut value: Value = serde_json::from_str(json).ok()?;
    make_printable(&mut value);
    if let Some(note) = value.get("note") {
        return Some(StoredNote::deserialize(note).ok()?.to_note());
    }
    let stored = StoredMessage::deserialize(value.get("reason")?).ok()?;
    Some(stored.to_message().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msg;
    use crate::peer::{Answer, is_protocol_line};

    #[test]
    fn a_reason_arrives_with_its_parts_and_without_control_characters() {
        let sent = line(&msg!("DRBD {} is down", "web\u{1b}").into());
        let expected = msg!("DRBD {} is down", "web?");
        assert_eq!(of_line(&sent).unwrap().what.parts(), expected.parts());
        assert!(is_protocol_line(&sent), "it is not shown");
        assert_eq!(of_line(&Answer::Ended(3).line()), None);
    }
}
