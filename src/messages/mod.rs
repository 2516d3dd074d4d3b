//! Turns a [`Message`] into text, in English or French.
//!
//! A sentence that `fr.po` does not have is shown in English. Logs, files, JSON and other hosts get
//! English.
//!
//! A message consists of parts: English sentences with placeholders and their values, which are
//! translated, and plain text and commands, which are not.

pub mod help;
pub(crate) mod layout;
pub(crate) mod locale;
pub(crate) mod overview;
mod po;
pub(crate) mod usage;

use crate::core::report::message::{Message, MessagePart, fill_placeholders};
use crate::core::report::names::HostName;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;

const FRENCH: &str = include_str!("fr.po");

/// The translations. They are parsed only when needed: most output of this program is for other
/// programs.
static CATALOG: LazyLock<HashMap<String, String>> =
    LazyLock::new(|| po::parse(FRENCH).unwrap_or_default());

/// The language in which messages are printed.
#[derive(Debug, Default)]
pub struct Language {
    french: bool,
    /// This host, if the reader is on another. Advice then names it.
    remote_host: Option<HostName>,
}

/// Whether a text gets the marks that tell [`layout`] where its lines must not be broken.
#[derive(Clone, Copy, PartialEq)]
enum Marking {
    Without,
    ForLayout,
}

impl Language {
    pub const fn english() -> Language {
        Language::english_or_french(false)
    }

    pub fn french() -> Language {
        Language::english_or_french(true)
    }

    /// This language, for a person who reads on another host what `us` prints.
    pub(crate) fn read_elsewhere(self, us: Option<&HostName>) -> Language {
        Language {
            remote_host: us.cloned(),
            ..self
        }
    }

    pub(crate) const fn english_or_french(french: bool) -> Language {
        Language {
            french,
            remote_host: None,
        }
    }

    pub(crate) fn remote_host(&self) -> Option<&HostName> {
        self.remote_host.as_ref()
    }

    pub(crate) fn is_english(&self) -> bool {
        !self.french
    }

    /// The text, without wrapping.
    pub fn text(&self, message: &Message) -> String {
        self.render(message, Marking::Without)
    }

    /// The text, wrapped for a terminal. Continuation lines are indented by `hanging_indent` more
    /// spaces.
    pub fn wrapped_text(&self, message: &Message, hanging_indent: usize) -> String {
        layout::wrap_text(&self.render(message, Marking::ForLayout), hanging_indent)
    }

    /// Like `wrapped_text`, for a message of one line. It may quote other programs, so line breaks
    /// become `; `, and other control characters `?`.
    pub fn wrapped_line(&self, message: &Message, hanging_indent: usize) -> String {
        let text = self.render(message, Marking::ForLayout);
        let text = text.replace(":\n  ", ": ").replace('\n', "; ");
        layout::wrap_text(&text.replace(|c: char| c.is_control(), "?"), hanging_indent)
    }

    fn render(&self, message: &Message, marking: Marking) -> String {
        let is_marked = marking == Marking::ForLayout;
        let mut text = String::new();
        for part in message.parts() {
            text += &match part {
                MessagePart::Plain(plain) if is_marked => layout::kept_together(plain),
                MessagePart::Command(command) if is_marked => layout::as_command(command),
                MessagePart::Plain(text) | MessagePart::Command(text) => text.to_string(),
                MessagePart::ByReader { here, elsewhere } => match self.remote_host {
                    Some(_) => self.render(elsewhere, marking),
                    None => self.render(here, marking),
                },
                MessagePart::ThisHost => self.remote_host.iter().map(HostName::as_str).collect(),
                MessagePart::Sentence(sentence, values) => {
                    let values = values.iter().map(|value| self.render(value, marking));
                    fill_placeholders(&self.translate_sentence(sentence), values.collect())
                }
            };
        }
        text
    }

    /// The translation of an English text, if there is one.
    pub fn translation(&self, english: &str) -> Option<&str> {
        if !self.french {
            return None;
        }
        CATALOG.get(english).map(String::as_str)
    }

    /// Translates each line alone. Its indentation is no part of the catalog's text, and is kept.
    fn translate_sentence<'s>(&'s self, sentence: &'s str) -> Cow<'s, str> {
        if !self.french {
            return Cow::Borrowed(sentence);
        }
        let translate_line = |line: &'s str| match self.translation(line.trim()) {
            Some(french) => Cow::Owned(line.replace(line.trim(), french)),
            None => Cow::Borrowed(line),
        };
        let lines: Vec<_> = sentence.split('\n').map(translate_line).collect();
        Cow::Owned(lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::msg;

    #[test]
    fn what_has_no_french_is_english() {
        let message = msg!(
            "{} is running on {}.\n  {} has no translation",
            "web",
            "dom0-beta",
            "this"
        );
        assert_eq!(
            Language::english().text(&message),
            "web is running on dom0-beta.\n  this has no translation"
        );
        assert_eq!(
            Language::french().text(&message),
            "web est en marche sur dom0-beta.\n  this has no translation"
        );
    }

    #[test]
    fn the_catalog_is_well_formed() {
        for (english, french) in po::parse(FRENCH).expect("fr.po") {
            if !french.contains("{1}") {
                let placeholders = |text: &str| text.matches("{}").count();
                assert_eq!(placeholders(&english), placeholders(&french), "{english}");
            }
        }
    }
}
