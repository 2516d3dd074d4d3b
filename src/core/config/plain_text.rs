//! Reads the operator's text files with whatever line ends an editor has saved them, splits their
//! lines into words, and finds what `xl` cannot read in a config.

use crate::core::config::file_error::Fault;
use crate::msg;
use encoding_rs::{Encoding, UTF_8};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Range;

/// A file that is edited and written back. It is never decoded for that, so its comments and values
/// keep whatever encoding they have.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct FileText(Vec<u8>);

impl FileText {
    pub(crate) fn of_bytes(bytes: &[u8]) -> FileText {
        FileText(bytes.to_vec())
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.0.clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, part: &str) -> bool {
        contains(&self.0, part)
    }

    pub(crate) fn with_replacements(&self, replacements: Vec<TextReplacement>) -> FileText {
        FileText(with_replacements(&self.0, replacements))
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

impl From<Vec<u8>> for FileText {
    fn from(bytes: Vec<u8>) -> FileText {
        FileText(bytes)
    }
}

impl From<String> for FileText {
    fn from(text: String) -> FileText {
        FileText(text.into_bytes())
    }
}

impl From<&str> for FileText {
    fn from(text: &str) -> FileText {
        FileText::of_bytes(text.as_bytes())
    }
}

impl fmt::Debug for FileText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileText(\"{}\")", self.0.escape_ascii())
    }
}

/// In JSON, a file is a string with one character for each byte, from U+0000 to U+00FF. Hosts with
/// 0.10.0 exchange that form, and the saved jobs and snapshots have it, so it must not change.
impl Serialize for FileText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let characters = String::from_iter(self.0.iter().copied().map(char::from));
        serializer.serialize_str(&characters)
    }
}

impl<'de> Deserialize<'de> for FileText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FileText, D::Error> {
        let characters = String::deserialize(deserializer)?;
        Ok(FileText(characters.chars().map(|c| c as u8).collect()))
    }
}

/// A place in a text, and the bytes that take its place. An empty place inserts them.
pub(crate) type TextReplacement = (Range<usize>, Vec<u8>);

/// The text with all these replacements, whose places must not overlap.
pub(crate) fn with_replacements(text: &[u8], mut replacements: Vec<TextReplacement>) -> Vec<u8> {
    replacements.sort_by_key(|(place, _)| place.start);
    let mut result = Vec::new();
    let mut copied = 0;
    for (place, new) in replacements {
        result.extend(&text[copied..place.start]);
        result.extend(new);
        copied = place.end;
    }
    result.extend(&text[copied..]);
    result
}

pub(crate) fn contains(text: &[u8], part: &str) -> bool {
    (0..=text.len()).any(|start| text[start..].starts_with(part.as_bytes()))
}

/// The lines without their ends, as [`str::lines`] finds them in a string.
pub(crate) fn byte_lines(text: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let without_end = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n"));
        lines.push(without_end.unwrap_or(line));
    }
    lines
}

/// The text without any of these bytes at its end.
pub(crate) fn trim_end<'a>(text: &'a [u8], unwanted: &[u8]) -> &'a [u8] {
    let last = text.iter().rposition(|byte| !unwanted.contains(byte));
    &text[..last.map_or(0, |last| last + 1)]
}

/// The text without any of these bytes at either end.
pub(crate) fn trim<'a>(text: &'a [u8], unwanted: &[u8]) -> &'a [u8] {
    let first = text.iter().position(|byte| !unwanted.contains(byte));
    trim_end(&text[first.unwrap_or(text.len())..], unwanted)
}

/// The text with a `?` for each byte that is not UTF-8. Nothing moves, so a place that is found in
/// the string is also the place in the bytes.
pub(crate) fn searchable(text: &[u8]) -> String {
    let mut searchable = String::new();
    for chunk in text.utf8_chunks() {
        searchable += chunk.valid();
        searchable += &"?".repeat(chunk.invalid().len());
    }
    searchable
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_one_character_for_each_byte() {
        let text = FileText::of_bytes(b"# caf\xe9 caf\xc3\xa9\n");
        let json = "\"# caf\u{e9} caf\u{c3}\u{a9}\\n\"";
        assert_eq!(serde_json::to_string(&text).unwrap(), json);
        assert_eq!(serde_json::from_str::<FileText>(json).unwrap(), text);
    }

    #[test]
    fn every_byte_survives_json() {
        let text = FileText::from(Vec::from_iter(0..=u8::MAX));
        let json = serde_json::to_string(&text).unwrap();
        assert_eq!(serde_json::from_str::<FileText>(&json).unwrap(), text);
    }

    #[test]
    fn bytes_have_the_lines_of_a_string() {
        for text in ["", "\n", "a", "a\r\n\nb\r", "a\r\r\nb\n"] {
            let expected = Vec::from_iter(text.lines().map(str::as_bytes));
            assert_eq!(byte_lines(text.as_bytes()), expected);
        }
    }
}
