//! Reads the operator's text files in whatever encoding and with whatever line ends an editor has
//! saved them, splits their lines into words, and finds what `xl` cannot read in a config.

use crate::core::config::file_error::Fault;

/// Decodes UTF-8, UTF-16 or Latin-1, removes invisible characters, and makes all line ends `\n`.
pub fn normalized_text(bytes: &[u8]) -> String {
    let mut text = decoded(bytes);
    text.retain(|c| !is_invisible(c));
    if text.contains('\r') {
        text.replace("\r\n", "\n").replace('\r', "\n")
    } else {
        text
    }
}

fn decoded(bytes: &[u8]) -> String {
    match bytes {
        // The byte-order marks of UTF-16.
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a byte-order mark, a NUL in the first character shows UTF-16.
        // No other encoding has NULs in a text.
        [1..=255, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => utf16(bytes, u16::from_be_bytes),
        _ => match std::str::from_utf8(bytes) {
            Ok(text) => text.trim_start_matches('\u{feff}').to_string(),
            // Latin-1 has the same numbers as Unicode.
            Err(_) => bytes.iter().map(|byte| char::from(*byte)).collect(),
        },
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    char::decode_utf16(units)
        .map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

/// Characters that come with text copied from a web page: zero-width spaces, direction marks.
fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2060}' | '\u{feff}'
    )
}

/// The words of a line, each with its column from 1 (in characters).
pub fn words_with_columns(line: &str) -> Vec<(u32, &str)> {
    let mut found = Vec::new();
    // The column and the byte offset at which the current word begins.
    let mut word_start = None;
    for (index, (offset, c)) in line.char_indices().enumerate() {
        match (c.is_whitespace(), word_start) {
            (false, None) => word_start = Some((index as u32 + 1, offset)),
            (true, Some((column, from))) => {
                found.push((column, &line[from..offset]));
                word_start = None;
            }
            _ => {}
        }
    }
    if let Some((column, from)) = word_start {
        found.push((column, &line[from..]));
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

/// Finds a carriage return, a sign of UTF-16, or, outside of comments, a character that is
/// invisible or only looks like a space.
fn first_unreadable_character(text: &str) -> Option<Fault> {
    for (line, number) in text.split('\n').zip(1..) {
        let comment_start = line.chars().position(|c| c == '#').unwrap_or(usize::MAX);
        for (index, c) in line.chars().enumerate() {
            // UTF-16 has a NUL in its first four bytes: the byte-order mark and one character.
            let is_utf16 = c == '\0' && number == 1 && index < 4;
            let is_unicode_space = c.is_whitespace() && !c.is_ascii();
            let is_hidden_in_code = index < comment_start && (is_invisible(c) || is_unicode_space);
            if c == '\r' || is_utf16 || is_hidden_in_code {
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
