//! Reads the operator's text files with whatever line ends an editor has saved them, splits their
//! lines into words, and finds what `xl` cannot read in a config.

use crate::core::config::file_error::Fault;
use crate::msg;
use encoding_rs::{Encoding, UTF_8};
use serde::{Deserialize, Serialize};

/// A file that is edited and written back. Each character stands for one byte, so comments keep
/// their encoding.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileText(pub String);

impl FileText {
    pub(crate) fn of_bytes(bytes: &[u8]) -> FileText {
        FileText(bytes.iter().copied().map(char::from).collect())
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.0.chars().map(|c| c as u8).collect()
    }

    /// The file in a form to which lines in UTF-8 can be added. Only UTF-16 has to be converted.
    pub(crate) fn for_editing(bytes: &[u8]) -> FileText {
        let marked = Encoding::for_bom(bytes);
        if marked.is_some_and(|(encoding, _)| encoding != UTF_8) {
            return FileText::of_bytes(normalized_text(bytes).as_bytes());
        }
        FileText::of_bytes(bytes)
    }
}

/// Decodes UTF-8, or what a byte-order mark names, removes invisible characters, and makes all line
/// ends `\n`. An invalid byte, as of a comment in Latin-1, becomes U+FFFD.
pub fn normalized_text(bytes: &[u8]) -> String {
    let (text, _, _) = UTF_8.decode(bytes);
    let mut text = text.into_owned();
    text.retain(|c| !is_invisible(c));
    if text.contains('\r') {
        text.replace("\r\n", "\n").replace('\r', "\n")
    } else {
        text
    }
}

/// Characters that come with text copied from a web page: zero-width spaces, direction marks.
fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}'
    )
}

/// Refuses a line with a NUL, which no message could show.
pub(crate) fn check_has_no_nul(line: &str, number: u32) -> Result<(), Fault> {
    let Some(index) = line.chars().position(|c| c == '\0') else {
        return Ok(());
    };
    Err(Fault::new(
        number,
        index as u32 + 1,
        msg!("a NUL byte, as in UTF-16"),
        "UTF-8",
    ))
}

/// The words of a line, each with its column from 1 (in characters).
pub fn words_with_columns(line: &str) -> Vec<(u32, &str)> {
    let mut found = Vec::new();
    let mut column = 1;
    for word in line.split(char::is_whitespace) {
        if !word.is_empty() {
            found.push((column, word));
        }
        column += word.chars().count() as u32 + 1;
    }
    found
}

/// Finds the first thing in a config that makes `xl` fail with a message that does not name the
/// cause. This only explains a config that was refused, so it may be rough: every `#` is taken for
/// the start of a comment, even in a string.
pub fn first_fault_for_xl(bytes: &[u8]) -> Option<Fault> {
    let text = String::from_utf8_lossy(bytes);
    first_unreadable_character(&text).or_else(|| comment_without_line_end(&text))
}

/// Finds a carriage return, a NUL as in UTF-16, or, outside of comments, a character that is
/// invisible or only looks like a space.
fn first_unreadable_character(text: &str) -> Option<Fault> {
    for (line, number) in text.split('\n').zip(1..) {
        let comment_start = line.chars().position(|c| c == '#').unwrap_or(usize::MAX);
        for (index, c) in line.chars().enumerate() {
            let is_unicode_space = c.is_whitespace() && !c.is_ascii();
            let is_hidden_in_code = index < comment_start && (is_invisible(c) || is_unicode_space);
            if c == '\r' || c == '\0' || is_hidden_in_code {
                let what = format!("U+{:04X}, which an editor has left", u32::from(c));
                let expected = "plain text, as dos2unix makes it";
                return Some(Fault::new(number, index as u32 + 1, what, expected));
            }
        }
    }
    None
}

/// Finds a comment in a last line that has no line end.
fn comment_without_line_end(text: &str) -> Option<Fault> {
    if text.ends_with('\n') {
        return None;
    }
    let last_line = text.lines().last()?;
    let column = last_line.chars().position(|c| c == '#')? as u32 + 1;
    let number = text.lines().count() as u32;
    let what = "a comment without a line end";
    Some(Fault::new(number, column, what, "a last line end"))
}
