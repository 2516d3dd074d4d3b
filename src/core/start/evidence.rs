//! Why a domU is not started, and what an admin can do about it.

use crate::core::advice::{self, Advice};
use crate::core::message::{Message, ToMessage};
use crate::msg;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Debug, Clone, Default, Eq)]
pub struct Evidence {
    pub reason: Message,
    pub advice: Vec<Advice>,
}

impl Evidence {
    pub fn new(reason: Message, advice: impl IntoIterator<Item = Advice>) -> Evidence {
        Evidence {
            reason,
            advice: advice.into_iter().collect(),
        }
    }

    /// The diary and `--json` have one text, with each advice on an indented line.
    fn of_stored(text: &str) -> Evidence {
        let mut parts = text.split("\n  ").map(Message::plain);
        Evidence::new(parts.next().unwrap_or_default(), parts.map(Advice::Do))
    }
}

impl From<Message> for Evidence {
    fn from(reason: Message) -> Evidence {
        Evidence::new(reason, [])
    }
}

impl ToMessage for Evidence {
    fn to_message(&self) -> Message {
        msg!("{}{}", self.reason, advice::lines(&self.advice))
    }
}

/// What was read from the diary equals the original.
impl PartialEq for Evidence {
    fn eq(&self, other: &Evidence) -> bool {
        self.to_message() == other.to_message()
    }
}

impl Serialize for Evidence {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_message().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Evidence {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Evidence, D::Error> {
        String::deserialize(deserializer).map(|text| Evidence::of_stored(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::property;

    #[test]
    fn it_is_stored_as_one_text_and_keeps_its_advice_apart() {
        let up = Advice::Fix("drbdadm up web".to_string());
        let evidence = Evidence::new(msg!("DRBD {} is down", "web"), [up]);
        let json = serde_json::to_string(&evidence).unwrap();
        assert_eq!(json, r#""DRBD web is down\n  Fix: drbdadm up web""#);
        let read: Evidence = serde_json::from_str(&json).unwrap();
        assert_eq!(read.reason, evidence.reason);
        assert_eq!(read, evidence);
    }

    #[test]
    fn any_stored_text_is_written_back_unchanged() {
        use proptest::prelude::*;
        let letters = prop::collection::vec(prop::sample::select(&['a', ' ', '\n'][..]), 0..12);
        property::check(200, letters, |letters| {
            let text = String::from_iter(letters);
            assert_eq!(Evidence::of_stored(&text).to_message().english(), text);
        });
    }
}
