//! Reads the operator's text files in whatever encoding and with whatever line ends an editor has
//! saved them, and finds the characters in a config that `xl` cannot read.

use crate::core::file_error::Fault;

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
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // UTF-16 without a byte-order mark: no other text has a NUL.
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
    let mut start = None;
    for (column, (at, c)) in line.char_indices().enumerate() {
        match (c.is_whitespace(), start) {
            (false, None) => start = Some((column as u32 + 1, at)),
            (true, Some((column, from))) => {
                found.push((column, &line[from..at]));
                start = None;
            }
            _ => {}
        }
    }
    if let Some((column, from)) = start {
        found.push((column, &line[from..]));
    }
    found
}

/// The first thing in a file that makes `xl` fail with a message that does not name it.
pub fn first_fault_for_xl(bytes: &[u8]) -> Option<Fault> {
    let text = String::from_utf8_lossy(bytes);
    for (line, number) in text.split('\n').zip(1..) {
        let comment_start = line.chars().position(|c| c == '#').unwrap_or(usize::MAX);
        let is_odd = |(at, c): &(usize, char)| {
            let is_blank = c.is_whitespace() && !c.is_ascii();
            let is_utf16 = *c == '\0' && number == 1 && *at < 4;
            *c == '\r' || is_utf16 || *at < comment_start && (is_invisible(*c) || is_blank)
        };
        if let Some((at, c)) = line.chars().enumerate().find(is_odd) {
            let what = format!("U+{:04X}, which an editor has left", u32::from(c));
            let expected = "plain text, as dos2unix makes it";
            return Some(Fault::new(number, at as u32 + 1, what, expected));
        }
    }
    // `xl` also fails on a comment in a last line that has no line end.
    let last = text.lines().last()?;
    let column = last.chars().position(|c| c == '#')? as u32 + 1;
    let what = "a comment without a line end";
    (!text.ends_with('\n'))
        .then(|| Fault::new(text.lines().count() as u32, column, what, "a last line end"))
}
