//! For `#[serde(with)]`: how an entry of the boot state stores its outcome.
//!
//! An entry has an outcome, such as "wait", and its *evidence*: the message that gives the reason,
//! with advice. The file has the evidence twice: as English text, which every release reads, and
//! split into its parts, from which it can be translated.

use super::boot_state::StartOutcome;
use crate::core::report::stored_note::StoredNote;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
struct StoredOutcome {
    /// The outcome, with its evidence as English text.
    outcome: StartOutcome,
    /// The parts of that evidence. A file of a release before 0.4.0 lacks them.
    note: Option<StoredNote>,
}

pub(super) fn serialize<S: Serializer>(outcome: &StartOutcome, to: S) -> Result<S::Ok, S::Error> {
    let note = Some(StoredNote::of(&outcome.evidence()));
    let outcome = outcome.clone();
    StoredOutcome { outcome, note }.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<StartOutcome, D::Error> {
    let StoredOutcome { mut outcome, note } = StoredOutcome::deserialize(from)?;
    if let Some(note) = note {
        outcome.set_evidence(note.to_note());
    }
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::autostart::boot_state::DecisionEntry;
    use crate::core::report::advice::{Advice, Note};
    use crate::core::report::message::MessagePart;
    use crate::core::start::Decision;
    use crate::core::stored::state_file::Moment;
    use crate::msg;

    #[test]
    fn an_entry_keeps_its_parts_unless_an_older_release_has_written_it() {
        let up = Advice::Fix("drbdadm up web".to_string());
        let note = Note::new(msg!("DRBD {} is down", "web"), [up]);
        let entry = DecisionEntry {
            since: Moment(1),
            until: Moment(2),
            times: 3,
            unchanged_seconds: 4,
            outcome: StartOutcome::Decided(Decision::Wait(note.clone())),
        };
        let mut json = serde_json::to_value(&entry).unwrap();
        let text = "DRBD web is down\n  Fix: drbdadm up web";
        assert_eq!(json["outcome"]["decided"]["evidence"], text);

        let read: DecisionEntry = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(read, entry);
        assert_eq!(read.outcome.evidence().what.parts(), note.what.parts());
        assert_eq!(read.outcome.evidence().advice, note.advice);

        json.as_object_mut().unwrap().remove("note");
        let read: DecisionEntry = serde_json::from_value(json).unwrap();
        assert_eq!(read, entry);
        let older = MessagePart::Plain("DRBD web is down".to_string());
        assert_eq!(read.outcome.evidence().what.parts(), [older]);
    }
}
