//! A message for people as a value: a sentence with `{}` placeholders, and their values.
//!
//! No decision may depend on the words of a message, so it has no methods to search them. It
//! becomes text only when it is printed: in the user's language by [`crate::messages`], or in
//! English ([`Message::english`]) for logs, files, JSON and other hosts.
//! [`crate::core::report::stored_note`] stores and sends its parts beside that text.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;
use std::fmt::{self, Display};
use std::hash::{Hash, Hasher};
use std::ops::AddAssign;

/// One sentence, or several parts one after the other.
#[derive(Clone, Eq, Default)]
pub struct Message(Vec<MessagePart>);

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.english())
    }
}

/// Lets `?` turn any error into a message. Its text is not translated.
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

impl Hash for Message {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.english().hash(state);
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

/// One part of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MessagePart {
    /// A name, a number or another program's output: the same in every language.
    Plain(String),
    /// A command to paste. Its line is never broken.
    Command(String),
    /// An English sentence, as it stands in the catalog, with `{}` for each placeholder, and the
    /// values that fill them.
    Sentence(Cow<'static, str>, Vec<Message>),
    /// Has other words for a person who reads it on another host, as advice does.
    ByReader { here: Message, elsewhere: Message },
    /// Within `elsewhere`: the name of the host that prints it.
    ThisHost,
}

/// Makes a [`Message`] of a sentence with `{}` placeholders, and their values: names, numbers or
/// other messages. Any other brace must come as a value.
///
/// ```
/// use xen_drbd::msg;
/// let reason = msg!("{} is not connected", "web");
/// assert_eq!(msg!("refused: {}", reason).english(), "refused: web is not connected");
/// ```
#[macro_export]
macro_rules! msg {
    ($sentence:literal $(, $value:expr)* $(,)?) => {{
        // Fails to compile unless there are as many values as placeholders. It gets their source
        // text, because a message has no `Display`.
        if false {
            let _ = format_args!($sentence $(, stringify!($value))*);
        }
        #[allow(unused_imports)]
        use $crate::core::report::message::ToMessage as _;
        $crate::core::report::message::Message::sentence($sentence, [$($value.to_message()),*])
    }};
}

/// A value for a placeholder of a sentence. [`Message`] has no `Display`, so it stays a message
/// there and is translated, too.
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
    pub fn sentence<const N: usize>(sentence: &'static str, values: [Message; N]) -> Message {
        Message(vec![MessagePart::Sentence(sentence.into(), values.into())])
    }

    /// Text that is the same in every language.
    pub fn plain(text: impl Into<String>) -> Message {
        Message(vec![MessagePart::Plain(text.into())])
    }

    pub fn command(text: impl Into<String>) -> Message {
        Message(vec![MessagePart::Command(text.into())])
    }

    pub(crate) fn of_parts(parts: Vec<MessagePart>) -> Message {
        Message(parts)
    }

    pub(crate) fn parts(&self) -> &[MessagePart] {
        &self.0
    }

    /// Joins several messages with a separator.
    pub fn join(messages: impl IntoIterator<Item = Message>, between: &str) -> Message {
        let mut joined = Message::default();
        for message in messages {
            if !joined.0.is_empty() {
                joined.push(between);
            }
            joined.0.extend(message.0);
        }
        joined
    }

    pub fn push(&mut self, more: impl ToMessage) {
        self.0.extend(more.to_message().0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The English text, for logs, files, JSON and other hosts. No decision may depend on it.
    pub fn english(&self) -> String {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                MessagePart::Plain(plain) | MessagePart::Command(plain) => {
                    text += plain;
                }
                MessagePart::Sentence(sentence, values) => {
                    text +=
                        &fill_placeholders(sentence, values.iter().map(Message::english).collect());
                }
                MessagePart::ByReader { here, .. } => text += &here.english(),
                MessagePart::ThisHost => {}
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
/// differs. Each value is used only once. Otherwise another host could send a sentence such as
/// `{1}{1}{1}`, and make a huge text out of a small message.
pub(crate) fn fill_placeholders(sentence: &str, mut values: Vec<String>) -> String {
    let mut text = String::new();
    let mut rest = sentence;
    let mut filled = 0;
    while let Some((before, after_brace)) = rest.split_once('{') {
        text += before;
        if let Some((number, after_placeholder)) = after_brace.split_once('}')
            && let Some(index) = value_index(number, filled)
            && let Some(value) = values.get_mut(index)
        {
            text += &std::mem::take(value);
            filled += 1;
            rest = after_placeholder;
        } else {
            // This brace begins no placeholder that has a value, so it is ordinary text.
            text.push('{');
            rest = after_brace;
        }
    }
    text + rest
}

/// The index of the value for a placeholder with `number` between its braces. Numbers begin at 1.
/// Without a number, it is the count of the placeholders that were `filled` before.
fn value_index(number: &str, filled: usize) -> Option<usize> {
    if number.is_empty() {
        return Some(filled);
    }
    number.parse::<usize>().ok()?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_translation_may_change_the_order_of_the_values() {
        let values = || vec!["web".to_string(), "dom0-alpha".to_string()];
        assert_eq!(
            fill_placeholders("sur {2}, {1}", values()),
            "sur dom0-alpha, web"
        );
        assert_eq!(fill_placeholders("{1}{1}{1}", values()), "web");
    }

    #[test]
    fn values_are_never_read_as_places() {
        assert_eq!(msg!("{}, {}", "{}", "{1}").english(), "{}, {1}");
        let with_braces = Message::sentence("{ a } {}", [Message::plain("1")]);
        assert_eq!(with_braces.english(), "{ a } 1");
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
