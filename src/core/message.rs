//! A message for people as a value: a sentence with places, and the values of these places.
//!
//! It has no text that could be searched, so no decision can depend on its words. It becomes text
//! only when it is printed: in the user's language by [`crate::messages`], or in English
//! ([`Message::english`]) for logs, files, JSON and other hosts.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;
use std::fmt::{self, Display};
use std::ops::AddAssign;

/// One sentence, or several parts one after the other.
#[derive(Clone, Eq, Default)]
pub struct Message(Vec<Part>);

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.english())
    }
}

impl<E: std::error::Error> From<E> for Message {
    fn from(error: E) -> Message {
        Message::plain(error.to_string())
    }
}

/// Compares the text, so that a message that was read from JSON equals the original.
impl PartialEq for Message {
    fn eq(&self, other: &Message) -> bool {
        self.english() == other.english()
    }
}

/// As English text.
impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.english())
    }
}

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Message, D::Error> {
        String::deserialize(deserializer).map(Message::plain)
    }
}

/// Marks for the layout ([`crate::messages`]), which removes them before it prints.
pub mod mark {
    /// Before a command, whose line is never broken.
    pub const COMMAND: char = '\u{e000}';
    /// Instead of a space in a name or in another program's output, which is kept on one line.
    pub(crate) const BLANK: char = '\u{e001}';
}

/// One part of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// A name, a number or another program's output: the same in every language.
    Plain(String),
    /// A command to paste. Its line is never broken.
    Command(String),
    /// An English sentence, as it stands in the catalog, with `{}` for each place, and the values
    /// of these places.
    Sentence(&'static str, Vec<Message>),
}

/// Makes a [`Message`] of a sentence with `{}` for each place, and the values: names, numbers or
/// other messages.
///
/// ```
/// use xen_drbd::msg;
/// let reason = msg!("{} is not connected", "web");
/// assert_eq!(msg!("refused: {}", reason).english(), "refused: web is not connected");
/// ```
#[macro_export]
macro_rules! msg {
    ($sentence:literal $(, $value:expr)* $(,)?) => {{
        const { assert!($crate::core::message::places($sentence) == <[&str]>::len(&[$(stringify!($value)),*]), "a value for each place") };
        #[allow(unused_imports)]
        use $crate::core::message::ToMessage as _;
        $crate::core::message::Message::sentence($sentence, vec![$($value.to_message()),*])
    }};
}

/// The number of `{}` in a sentence.
pub const fn places(sentence: &str) -> usize {
    let text = sentence.as_bytes();
    let (mut at, mut count) = (0, 0);
    while at + 1 < text.len() {
        if text[at] == b'{' && text[at + 1] == b'}' {
            count += 1;
        }
        at += 1;
    }
    count
}

/// A value for a place of a sentence. [`Message`] has no `Display`, so it stays a message there and
/// is translated, too.
pub trait ToMessage {
    fn to_message(&self) -> Message;
}

impl<T: Display + ?Sized> ToMessage for T {
    fn to_message(&self) -> Message {
        Message::plain(self.to_string())
    }
}

impl ToMessage for Message {
    fn to_message(&self) -> Message {
        self.clone()
    }
}

impl ToMessage for &Message {
    fn to_message(&self) -> Message {
        (*self).clone()
    }
}

impl Message {
    /// See [`msg!`](crate::msg).
    pub fn sentence(sentence: &'static str, values: Vec<Message>) -> Message {
        Message(vec![Part::Sentence(sentence, values)])
    }

    /// Text that is the same in every language.
    pub fn plain(text: impl Into<String>) -> Message {
        Message(vec![Part::Plain(text.into())])
    }

    pub fn command(text: impl Into<String>) -> Message {
        Message(vec![Part::Command(text.into())])
    }

    /// Joins several messages with a separator.
    pub fn join(messages: impl IntoIterator<Item = Message>, between: &str) -> Message {
        let mut all = Message::default();
        for message in messages {
            if !all.0.is_empty() {
                all.push(between);
            }
            all.0.extend(message.0);
        }
        all
    }

    pub fn push(&mut self, more: impl ToMessage) {
        self.0.extend(more.to_message().0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The English text, for logs, files, JSON and other hosts. No decision may depend on it.
    pub fn english(&self) -> String {
        self.text(&|sentence| Cow::Borrowed(sentence), false)
    }

    /// The text, with each sentence translated. `marked`: with each [`mark`], for the layout.
    pub fn text<'s>(
        &self,
        translate: &impl Fn(&'static str) -> Cow<'s, str>,
        marked: bool,
    ) -> String {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Plain(plain) if marked => {
                    text += &plain.replace(' ', mark::BLANK.encode_utf8(&mut [0; 4]));
                }
                Part::Command(command) if marked => {
                    text.push(mark::COMMAND);
                    text += command;
                }
                Part::Plain(plain) | Part::Command(plain) => text += plain,
                Part::Sentence(sentence, values) => {
                    let values: Vec<String> =
                        values.iter().map(|v| v.text(translate, marked)).collect();
                    text += &filled(&translate(sentence), &values);
                }
            }
        }
        text
    }
}

impl<T: ToMessage> AddAssign<T> for Message {
    fn add_assign(&mut self, more: T) {
        self.push(more);
    }
}

/// The sentence with a value for each `{}`, or for each `{1}`, `{2}`… if the order of a translation
/// differs.
pub(crate) fn filled(sentence: &str, values: &[String]) -> String {
    let mut text = String::new();
    let mut rest = sentence;
    let mut next = 0;
    while let Some((before, from)) = rest.split_once('{') {
        text += before;
        let place = from.split_once('}').and_then(|(number, after)| {
            let at = if number.is_empty() {
                next
            } else {
                number.parse::<usize>().ok()?.checked_sub(1)?
            };
            Some((values.get(at)?, after))
        });
        match place {
            Some((value, after)) => {
                text += value;
                next += 1;
                rest = after;
            }
            None => {
                text.push('{');
                rest = from;
            }
        }
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_within_a_message_is_translated_too() {
        let reason = msg!("{} is not connected", "web");
        let refusal = msg!("{} stays on {}: {}", "web", "dom0-alpha", reason);
        assert_eq!(
            refusal.english(),
            "web stays on dom0-alpha: web is not connected"
        );
        let french = |sentence: &'static str| {
            Cow::Borrowed(match sentence {
                "{} is not connected" => "{} n'est pas connecté",
                "{} stays on {}: {}" => "sur {2}, {1} reste : {3}",
                other => other,
            })
        };
        assert_eq!(
            refusal.text(&french, false),
            "sur dom0-alpha, web reste : web n'est pas connecté"
        );
    }

    #[test]
    fn values_are_never_read_as_places() {
        assert_eq!(msg!("{}, {}", "{}", "{1}").english(), "{}, {1}");
        assert_eq!(msg!("{ a } {}", 1).english(), "{ a } 1");
    }

    #[test]
    fn a_message_in_a_file_is_its_english() {
        let message = msg!("{} is not connected", "r0");
        let text = serde_json::to_string(&message).unwrap();
        assert_eq!(text, "\"r0 is not connected\"");
        assert_eq!(serde_json::from_str::<Message>(&text).unwrap(), message);
    }

    #[test]
    fn messages_are_joined() {
        let list = Message::join([msg!("a"), Message::plain("b")], ", ");
        assert_eq!(list.english(), "a, b");
        assert!(Message::join([], ", ").is_empty());
    }
}
