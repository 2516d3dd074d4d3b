//! The forms in which a [`Note`] is stored, and sent to another host.

use crate::core::advice::{Advice, Note};
use crate::core::message::Message;
use crate::core::names::HostName;
use serde::{Deserialize, Serialize};

/// The form in the diary, which released versions read: one text, with each advice on an indented line.
pub(crate) mod as_lines {
    use crate::core::advice::{Advice, Note};
    use crate::core::message::{Message, ToMessage};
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

/// A note for another host, which needs the parts of the advice to say where a command is typed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentNote {
    what: Message,
    #[serde(default)]
    advice: Vec<SentAdvice>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct SentAdvice {
    /// `fix`, `see`, `if`, `then` or `do`. A later release may have more, so this is no enum.
    kind: String,
    command: String,
    /// The condition, or the whole sentence.
    text: Message,
    host: Option<HostName>,
}

impl SentNote {
    pub(crate) fn of(note: &Note) -> SentNote {
        SentNote {
            what: note.what.clone(),
            advice: note.advice.iter().map(SentAdvice::of).collect(),
        }
    }

    pub(crate) fn note(&self) -> Note {
        Note::new(
            self.what.clone(),
            self.advice.iter().filter_map(SentAdvice::advice),
        )
    }
}

impl SentAdvice {
    fn of(advice: &Advice) -> SentAdvice {
        let (kind, text) = match advice {
            Advice::Fix(_) => ("fix", None),
            Advice::See(_) => ("see", None),
            Advice::If(condition, _) => ("if", Some(condition)),
            Advice::Then(_) => ("then", None),
            Advice::Do(sentence) => ("do", Some(sentence)),
            Advice::On(host, advice) => {
                return SentAdvice {
                    host: Some(host.clone()),
                    ..SentAdvice::of(advice)
                };
            }
        };
        SentAdvice {
            kind: kind.to_string(),
            command: advice.command().unwrap_or_default().to_string(),
            text: text.cloned().unwrap_or_default(),
            host: None,
        }
    }

    fn advice(&self) -> Option<Advice> {
        let (command, text) = (self.command.clone(), self.text.clone());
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
    use crate::core::message::ToMessage;
    use crate::core::property;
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
        let json = serde_json::to_string(&SentNote::of(&note)).unwrap();
        let read: SentNote = serde_json::from_str(&json).unwrap();
        assert_eq!(read.note().advice, advice);
    }
}
