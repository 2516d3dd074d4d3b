//! Quotes the words of a command line, and shortens what a program has printed.

use crate::core::report::names::is_made_of;

/// A word for a shell, in single quotes if it needs them.
pub fn quoted(word: &str) -> String {
    if !word.is_empty() && is_made_of(word, "_-./:=,@%+") {
        word.to_string()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// A text of a program, cut to a length that fits a message.
pub(crate) fn shortened(text: &str, length: usize) -> String {
    match text.char_indices().nth(length) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}
