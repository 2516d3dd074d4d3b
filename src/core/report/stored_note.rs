//! The forms in which a [`Message`] and a [`Note`] are stored, and sent to another host.
//!
//! A message consists of parts: sentences that can be translated, commands, and plain text. A note
//! is a message with advice. Each is stored twice:
//!
//! * As English text, for people and for programs. `as_lines` is a helper for serde.
//! * As its parts, so that the reader can translate it and tell the advice apart. See
//!   [`StoredMessage`] and [`StoredNote`].

use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::{Message, MessagePart};
use crate::core::report::names::HostName;
use serde::{Deserialize, Serialize};

/// For `#[serde(with)]`: a note in the boot state. That is one text,
/// with each advice on an indented line.
pub(crate) mod as_lines {
    use crate::core::report::advice::{Advice, Note};
    use crate::core::report::message::{Message, ToMessage};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(note: &Note, serializer: S) -> Result<S::Ok, S::Error> {
        note.to_message().serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Note, D::Error> {
        String::deserialize(deserializer).map(|text| parse(&text))
    }

    pub(super) fn parse(text: &str) -> Note {
        let mut lines = text.split("\n  ").map(Message::plain);
        Note::new(lines.next().unwrap_or_default(), lines.map(Advice::Do))
    }
}

/// The parts of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMessage(Vec<StoredPart>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
enum StoredPart {
    Plain(String),
    Command {
        command: String,
    },
    /// The sentence is stored in English, so a release without a translation can still show it.
    Sentence {
        sentence: String,
        values: Vec<StoredMessage>,
        /// The words for a reader on another host, if they differ.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        elsewhere: Option<StoredMessage>,
    },
    ThisHost {
        this_host: bool,
    },
    /// Another form of `Plain`, which is only read.
    English {
        english: String,
    },
    /// A kind that a later release has added. It must not make the whole answer unreadable.
    Unknown(serde_json::Value),
}

impl StoredMessage {
    pub(crate) fn of(message: &Message) -> StoredMessage {
        StoredMessage(message.parts().iter().map(StoredPart::of).collect())
    }

    pub(crate) fn to_message(&self) -> Message {
        Message::of_parts(self.0.iter().map(StoredPart::to_part).collect())
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl StoredPart {
    fn of(part: &MessagePart) -> StoredPart {
        match part {
            MessagePart::Plain(text) => StoredPart::Plain(text.clone()),
            MessagePart::Command(command) => StoredPart::Command {
                command: command.clone(),
            },
            MessagePart::Sentence(sentence, values) => StoredPart::Sentence {
                sentence: sentence.to_string(),
                values: values.iter().map(StoredMessage::of).collect(),
                elsewhere: None,
            },
            MessagePart::ByReader { here, elsewhere } => StoredPart::Sentence {
                sentence: "{}".to_string(),
                values: vec![StoredMessage::of(here)],
                elsewhere: Some(StoredMessage::of(elsewhere)),
            },
            MessagePart::ThisHost => StoredPart::ThisHost { this_host: true },
        }
    }

    fn to_part(&self) -> MessagePart {
        match self {
            StoredPart::Plain(text) => MessagePart::Plain(text.clone()),
            StoredPart::Command { command } => MessagePart::Command(command.clone()),
            StoredPart::Sentence {
                sentence,
                values,
                elsewhere,
            } => {
                let values = values.iter().map(StoredMessage::to_message).collect();
                let part = MessagePart::Sentence(sentence.clone().into(), values);
                match elsewhere {
                    None => part,
                    Some(elsewhere) => MessagePart::ByReader {
                        here: Message::of_parts(vec![part]),
                        elsewhere: elsewhere.to_message(),
                    },
                }
            }
            StoredPart::ThisHost { .. } => MessagePart::ThisHost,
            StoredPart::English { english } => MessagePart::Plain(english.clone()),
            StoredPart::Unknown(value) => MessagePart::Plain(value.to_string()),
        }
    }
}

/// The parts of a note.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredNote {
    what: StoredMessage,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    advice: Vec<StoredAdvice>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct StoredAdvice {
    /// `fix`, `see`, `if`, `then` or `do`. A later release may have more, so this is no enum.
    kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    command: String,
    /// The condition of `if`, or the sentence of `do`.
    #[serde(skip_serializing_if = "StoredMessage::is_empty")]
    text: StoredMessage,
    /// The host on which the advice is to be followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<HostName>,
}

impl StoredNote {
    pub(crate) fn of(note: &Note) -> StoredNote {
        StoredNote {
            what: StoredMessage::of(&note.what),
            advice: note.advice.iter().map(StoredAdvice::of).collect(),
        }
    }

    pub(crate) fn to_note(&self) -> Note {
        Note::new(
            self.what.to_message(),
            self.advice.iter().filter_map(StoredAdvice::to_advice),
        )
    }
}

impl StoredAdvice {
    fn of(advice: &Advice) -> StoredAdvice {
        let (kind, text) = match advice {
            Advice::Fix(_) => ("fix", None),
            Advice::See(_) => ("see", None),
            Advice::If(condition, _) => ("if", Some(condition)),
            Advice::Then(_) => ("then", None),
            Advice::Do(sentence) => ("do", Some(sentence)),
            Advice::On(host, advice) => {
                return StoredAdvice {
                    host: Some(host.clone()),
                    ..StoredAdvice::of(advice)
                };
            }
        };
        StoredAdvice {
            kind: kind.to_string(),
            command: advice.command().unwrap_or_default().to_string(),
            text: text.map(StoredMessage::of).unwrap_or_default(),
            host: None,
        }
    }

    /// `None` for a kind that this release does not know.
    fn to_advice(&self) -> Option<Advice> {
        let (command, text) = (self.command.clone(), self.text.to_message());
        let advice = match self.kind.as_str() {
            "fix" => Advice::Fix(command),
            "see" => Advice::See(command),
            "if" => Advice::If(text, command),
            "then" => Advice::Then(command),
            "do" => Advice::Do(text),
            _ => return None,
        };
        Some(match &self.host {
            Some(host) => advice.on(host),
            None => advice,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::property;
    use crate::core::report::message::ToMessage;
    use crate::core::start::Decision;
    use crate::msg;

    #[test]
    fn the_diary_has_one_text_and_keeps_its_advice_apart() {
        let up = Advice::Fix("drbdadm up web".to_string());
        let note = Note::new(msg!("DRBD {} is down", "web"), [up]);
        let json = serde_json::to_string(&Decision::Wait(note.clone())).unwrap();
        let expected =
            r#"{"decision":"wait","evidence":"DRBD web is down\n  Fix: drbdadm up web"}"#;
        assert_eq!(json, expected);
        let read = serde_json::from_str::<Decision>(&json).unwrap().evidence();
        assert_eq!(read.what, note.what);
        assert_eq!(read, note);
    }

    #[test]
    fn any_stored_text_is_written_back_unchanged() {
        use proptest::prelude::*;
        let letters = prop::collection::vec(prop::sample::select(&['a', ' ', '\n'][..]), 0..12);
        property::check(200, letters, |letters| {
            let text = String::from_iter(letters);
            assert_eq!(as_lines::parse(&text).to_message().english(), text);
        });
    }

    #[test]
    fn each_kind_of_part_is_read_back_as_it_was() {
        let inner = msg!("DRBD {} is down", "web");
        let message = msg!(
            "{}: {} ({})",
            inner,
            Message::command("xl list"),
            "as it was"
        );
        let json = serde_json::to_string(&StoredMessage::of(&message)).unwrap();
        let read = serde_json::from_str::<StoredMessage>(&json).unwrap();
        assert_eq!(read.to_message(), message);
        assert_eq!(
            serde_json::to_string(&StoredMessage::of(&read.to_message())).unwrap(),
            json
        );
        let expected = r#"[{"sentence":"{}: {} ({})","values":[[{"sentence":"DRBD {} is down","values":[["web"]]}],[{"command":"xl list"}],["as it was"]]}]"#;
        assert_eq!(json, expected);
    }

    #[test]
    fn advice_inside_a_message_is_read_back_as_advice() {
        let message = Advice::Fix("drbdadm up web".to_string()).to_message();
        let json = serde_json::to_string(&StoredMessage::of(&message)).unwrap();
        let read = serde_json::from_str::<StoredMessage>(&json).unwrap();
        assert_eq!(read.to_message().parts(), message.parts());
    }

    #[test]
    fn a_part_of_a_later_release_is_shown_as_it_was_sent() {
        let read: StoredMessage = serde_json::from_str(r#"["no ",{"size":7}]"#).unwrap();
        assert_eq!(read.to_message().english(), r#"no {"size":7}"#);
    }

    #[test]
    fn each_kind_of_advice_reaches_another_host_as_it_was() {
        let command = || "drbdadm up web".to_string();
        let advice = vec![
            Advice::Fix(command()),
            Advice::See(command()).on(&"beta".parse().unwrap()),
            Advice::If(Message::plain("it is so"), command()),
            Advice::Then(command()),
            Advice::Do(Message::plain("Do that.")),
        ];
        let note = Note::new(Message::plain("what"), advice.clone());
        let json = serde_json::to_string(&StoredNote::of(&note)).unwrap();
        let read: StoredNote = serde_json::from_str(&json).unwrap();
        assert_eq!(read.to_note().advice, advice);
    }
}
