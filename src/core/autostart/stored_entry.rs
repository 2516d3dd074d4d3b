//! The file format of one entry of the boot state, and the conversions to and from it.
//!
//! An entry has an outcome, such as "wait", and its *evidence*: the message that gives the reason,
//! with advice. The file has the evidence twice: as English text, which every release reads, and
//! split into its parts, from which it can be translated.

use super::boot_state::{DecisionEntry, StartOutcome};
use crate::core::report::stored_note::StoredNote;
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};

/// A [`DecisionEntry`] as it is stored. The first four fields are the same as there.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredEntry {
    since: Moment,
    until: Moment,
    times: u32,
    #[serde(default, rename = "stood")]
    unchanged_seconds: u64,
    /// The outcome, with its evidence as English text.
    outcome: StartOutcome,
    /// The parts of that evidence. A file of a release before 0.4.0 lacks them.
    #[serde(default)]
    note: Option<StoredNote>,
}

impl From<DecisionEntry> for StoredEntry {
    fn from(entry: DecisionEntry) -> StoredEntry {
        StoredEntry {
            since: entry.since,
            until: entry.until,
            times: entry.times,
            unchanged_seconds: entry.unchanged_seconds,
            note: Some(StoredNote::of(&entry.outcome.evidence())),
            outcome: entry.outcome,
        }
    }
}

impl From<StoredEntry> for DecisionEntry {
    fn from(stored: StoredEntry) -> DecisionEntry {
        let mut outcome = stored.outcome;
        if let Some(note) = stored.note {
            outcome.set_evidence(note.to_note());
        }
        DecisionEntry {
            since: stored.since,
            until: stored.until,
            times: stored.times,
            unchanged_seconds: stored.unchanged_seconds,
            outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::advice::{Advice, Note};
    use crate::core::report::message::MessagePart;
    use crate::core::start::Decision;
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
