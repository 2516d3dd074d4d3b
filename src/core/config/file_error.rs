//! A [`Fault`]: an error at one place of a file, and how it is shown.
//!
//! The table, the state file and others use this type, so that an error looks the same everywhere:
//! `file:line:column: what is wrong, expected what`, the line itself, and `^~~~` under the place.

use crate::core::report::message::{Message, ToMessage};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How many characters [`quoted`] keeps.
const MAX_QUOTED_CHARS: usize = 60;

/// How many characters of a long line are shown.
const MAX_SHOWN_CHARS: usize = 110;

/// An error at one place of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Counted from 1.
    pub line: u32,
    /// Counted from 1, in characters; a tab is one.
    pub column: u32,
    pub what: Message,
    /// What is expected instead. May be empty.
    pub expected: Message,
}

impl Fault {
    pub fn new(line: u32, column: u32, what: impl ToMessage, expected: impl ToMessage) -> Fault {
        Fault {
            line,
            column,
            what: what.to_message(),
            expected: expected.to_message(),
        }
    }

    /// The error in one line: `line:column: what is wrong, expected what`.
    pub(crate) fn message(&self) -> Message {
        let mut text = Message::plain(format!("{}:{}: ", self.line, self.column));
        if self.expected.english().is_empty() {
            text += &self.what;
        } else {
            text += msg!("{}, expected {}", self.what, self.expected);
        }
        text
    }

    /// The fault with its path, its line and a mark under the place, without a final newline.
    ///
    /// `text` is the whole file. A long line is shortened around the place. Characters that would
    /// move a terminal's cursor are shown as `?`, because the file may be hostile.
    pub(crate) fn render(&self, path: &str, text: &str) -> Message {
        self.render_in(path, &Vec::from_iter(text.lines()))
    }

    fn render_in(&self, path: &str, lines: &[&str]) -> Message {
        // `Message::command` keeps a line from being wrapped. Editors jump to a place only if it is
        // on one line with its message, and the mark has to stay under the text that it points to.
        let mut out = Message::command(format!("{}:", printable(path)));
        out += self.message();
        let line = self.line.checked_sub(1).and_then(|n| lines.get(n as usize));
        let Some(line) = line.filter(|line| !line.trim_ascii().is_empty()) else {
            return out;
        };
        // `at` is the place and `from` the first character shown, both counted from 0 in the line.
        let at = (self.column as usize)
            .saturating_sub(1)
            .min(line.chars().count());
        let from = at.saturating_sub(MAX_SHOWN_CHARS / 2);
        let shown: Vec<char> = line
            .chars()
            .skip(from)
            .take(MAX_SHOWN_CHARS)
            .map(printable_char)
            .collect();
        let marked = word_length(&shown[at - from..]);
        let part: String = shown.iter().collect();
        let tildes = "~".repeat(marked.saturating_sub(1));
        let mark = format!("{}^{tildes}", " ".repeat(at - from));
        let lines = [
            out,
            Message::command(part.trim_end()),
            Message::command(mark),
        ];
        Message::join(lines, "\n")
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message().english())
    }
}

/// [`Fault::render`] for each fault, with one pass over the file.
pub(crate) fn render_all(faults: &[Fault], path: &str, text: &str) -> Vec<Message> {
    let lines = Vec::from_iter(text.lines());
    faults.iter().map(|it| it.render_in(path, &lines)).collect()
}

/// Sorts the faults by their place in the file.
pub(crate) fn sort_by_position(faults: &mut [Fault]) {
    faults.sort_by_key(|fault| (fault.line, fault.column));
}

/// Quotes text from a file for a message: on one line, shortened, and without control characters.
pub(crate) fn quoted(text: impl AsRef<[u8]>) -> String {
    let text = String::from_utf8_lossy(text.as_ref());
    let mut short: String = text
        .chars()
        .take(MAX_QUOTED_CHARS)
        .map(printable_char)
        .collect();
    if text.chars().nth(MAX_QUOTED_CHARS).is_some() {
        short.push('…');
    }
    format!("`{short}`")
}

fn printable_char(c: char) -> char {
    match c {
        '\t' => ' ',
        // Not control characters, but they are invisible, break the line, or change the direction
        // of writing.
        '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}'
        | '\u{feff}' => '?',
        c if c.is_control() => '?',
        c => c,
    }
}

/// The text without characters that control a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars().map(printable_char).collect()
}

/// The length of the word that `from` begins with: a quoted string as a whole, else up to the next
/// space.
fn word_length(from: &[char]) -> usize {
    match from.first() {
        Some(quote @ ('"' | '\'')) => match from[1..].iter().position(|c| c == quote) {
            // The text between the quotes, and both quotes.
            Some(inner_length) => inner_length + 2,
            None => from.len(),
        },
        _ => from
            .iter()
            .position(|c| c.is_whitespace())
            .unwrap_or(from.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(line: u32, column: u32, text: &str) -> String {
        let fault = Fault::new(line, column, "w", "");
        fault.render("f", text).english()
    }

    #[test]
    fn a_fault_shows_its_line_and_a_mark_under_the_word() {
        let fault = Fault::new(2, 8, "upper-case letter in `NAME`", "a lower-case key");
        assert_eq!(
            fault
                .render("/etc/xen/web.cfg", "a = 1\nb = 1; NAME = 2\n")
                .english(),
            "/etc/xen/web.cfg:2:8: upper-case letter in `NAME`, expected a lower-case key\nb = 1; NAME = 2\n       ^~~~"
        );
    }

    #[test]
    fn a_string_is_marked_as_a_whole() {
        let text = "x = 'a b' 'c'\n";
        assert!(rendered(1, 5, text).ends_with("f:1:5: w\nx = 'a b' 'c'\n    ^~~~~"));
    }

    #[test]
    fn tabs_and_windows_line_ends_leave_the_mark_in_its_place() {
        assert!(rendered(1, 2, "\tx y\r\n").ends_with("\n x y\n ^"));
    }

    #[test]
    fn a_place_outside_of_the_text_does_no_harm() {
        let render = |line, column, text: &str| {
            Fault::new(line, column, "w", "e")
                .render("f", text)
                .english()
        };
        assert_eq!(render(9, 9, "a\n"), "f:9:9: w, expected e");
        assert_eq!(render(0, 0, "a\n"), "f:0:0: w, expected e");
        assert_eq!(render(1, 99, "ab"), "f:1:99: w, expected e\nab\n  ^");
        assert_eq!(render(1, 1, ""), "f:1:1: w, expected e");
    }

    #[test]
    fn nothing_in_a_file_reaches_the_terminal_as_a_control_character() {
        let shown = Fault::new(1, 1, "w", "")
            .render("p\x1b[2J", "\x1b[31mred\u{202e}\n")
            .english();
        assert!(
            shown.chars().all(|c| c == '\n' || !c.is_control()),
            "{shown:?}"
        );
        assert!(!shown.contains('\u{202e}'));
        assert_eq!(quoted("a\x07b"), "`a?b`");
        assert_eq!(quoted([0xff, b'a']), "`\u{fffd}a`");
    }

    #[test]
    fn a_very_long_line_is_cut_around_the_place() {
        let text = format!("{}HERE {}", "x ".repeat(50_000), "y".repeat(100_000));
        let shown = rendered(1, 100_001, &text);
        assert!(
            shown.len() < 400 && shown.contains("HERE") && shown.contains("^~~~"),
            "{shown}"
        );
        assert!(quoted("x".repeat(1000)).chars().count() < 70);
    }
}
