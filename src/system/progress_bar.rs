//! Progress bars on the terminal, drawn by indicatif.

use indicatif::{
    HumanDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle, TermLike,
};
use std::env;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::{Mutex, PoisonError};

/// The width of a bar's line in columns, also on a wider terminal.
const MAX_WIDTH: u16 = 79;

/// How often a bar is drawn at most.
const FRAMES_PER_SECOND: u8 = 10;

/// Whether the environment has `NO_COLOR`, no `TERM`, or a terminal that shows only text
/// (`TERM=dumb`).
pub(crate) fn wants_plain_text() -> bool {
    let set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    set("NO_COLOR") || !set("TERM") || env::var_os("TERM").is_some_and(|term| term == "dumb")
}

/// Standard error, if it is a terminal on which lines can be redrawn.
pub(crate) fn draw_target() -> ProgressDrawTarget {
    if io::stderr().is_terminal() && !wants_plain_text() {
        ProgressDrawTarget::term_like_with_hz(Box::new(Terminal::default()), FRAMES_PER_SECOND)
    } else {
        ProgressDrawTarget::hidden()
    }
}

/// The bar of one migration, in bytes. It is drawn once it belongs to a `MultiProgress`.
pub(crate) fn migration_bar(name: &str, bytes: u64) -> ProgressBar {
    hidden_bar(
        bytes,
        "{prefix:12!} [{bar:16}] {percent:>3}%  {mib}  {binary_bytes_per_sec}{rest}",
    )
    .with_prefix(name.to_string())
}

/// The length of [`total_bar`]: its position is in thousandths.
pub(crate) const TOTAL_BAR_LENGTH: u64 = 1000;

/// The bar of several migrations together.
pub(crate) fn total_bar() -> ProgressBar {
    let template = "{prefix:12!} [{bar:16}] {percent:>3}%  ETA {eta}";
    hidden_bar(TOTAL_BAR_LENGTH, template)
}

/// The bar of work on a disk, as long as [`total_bar`]. Its message has the rate and the time left.
pub(crate) fn disk_bar() -> ProgressBar {
    hidden_bar(
        TOTAL_BAR_LENGTH,
        "{prefix:12!} [{bar:16}] {percent:>3}%  {msg}",
    )
}

/// A bar that is not drawn yet. Its template may use two keys of our own: `{mib}` for the memory
/// that was copied, and `{rest}` for the time that is left.
fn hidden_bar(length: u64, template: &str) -> ProgressBar {
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let style = style.progress_chars("##.");
    ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::hidden())
        .with_style(style.with_key("mib", mib).with_key("rest", time_left))
}

/// Writes the key `{mib}`.
fn mib(state: &ProgressState, out: &mut dyn fmt::Write) {
    let _ = out.write_str(&copied_text(state.pos(), state.len().unwrap_or_default()));
}

/// The figures beside the bar. The guest goes on while its memory is copied, and what it changes is
/// sent again. How much that will be is unknown.
fn copied_text(sent: u64, memory: u64) -> String {
    let (sent, memory_mib) = (sent >> 20, memory >> 20);
    if sent > memory_mib {
        format!("{} MiB changed meanwhile", sent - memory_mib)
    } else {
        format!("{sent}/{memory_mib} MiB")
    }
}

/// Writes the key `{rest}`. It is empty once the whole memory has been sent, because it is unknown
/// how much will be sent again.
fn time_left(state: &ProgressState, out: &mut dyn fmt::Write) {
    if state.pos() < state.len().unwrap_or_default() {
        let _ = write!(out, "  ETA {:#}", HumanDuration(state.eta()));
    }
}

/// The terminal on standard error.
///
/// indicatif moves the cursor up line by line, which fails when the person types something or
/// changes the width of the terminal. So its cursor movements are ignored, and each frame erases
/// the last one as a whole.
#[derive(Debug, Default)]
struct Terminal {
    frame: Mutex<Frame>,
}

/// The lines that are drawn on the terminal at one time.
#[derive(Debug, Default)]
struct Frame {
    lines: Vec<String>,
    /// The length of each line of the last frame.
    drawn_lengths: Vec<usize>,
}

impl Frame {
    /// The text that erases the last frame and draws the new one, on a terminal that is `columns`
    /// wide. The cursor stays in the line below.
    fn text(&mut self, columns: usize) -> String {
        let rows = self
            .drawn_lengths
            .iter()
            .map(|length| length.div_ceil(columns).max(1));
        let mut text = match rows.sum() {
            0usize => String::new(),
            // Move up by so many rows, and erase from there to the end of the screen.
            rows => format!("\r\x1b[{rows}A\x1b[J"),
        };
        let lines = std::mem::take(&mut self.lines);
        self.drawn_lengths = lines.iter().map(|line| line.chars().count()).collect();
        for line in lines {
            text.push_str(&line);
            text.push('\n');
        }
        text
    }
}

impl TermLike for Terminal {
    fn width(&self) -> u16 {
        let (columns, _) = size();
        columns.saturating_sub(1).clamp(1, MAX_WIDTH)
    }

    /// The lines that bars may use. The cursor needs one, too.
    fn height(&self) -> u16 {
        let (_, rows) = size();
        rows.saturating_sub(1).max(1)
    }

    /// Takes a line from indicatif, and ignores the spaces with which it fills that up.
    fn write_str(&self, text: &str) -> io::Result<()> {
        if !text.trim().is_empty() {
            let line = text.chars().take(self.width().into()).collect();
            let mut frame = self.frame.lock().unwrap_or_else(PoisonError::into_inner);
            frame.lines.push(line);
        }
        Ok(())
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(text)
    }

    fn flush(&self) -> io::Result<()> {
        let mut frame = self.frame.lock().unwrap_or_else(PoisonError::into_inner);
        let (columns, _) = size();
        io::stderr().write_all(frame.text(columns.max(1).into()).as_bytes())
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The columns and lines of the terminal.
fn size() -> (u16, u16) {
    rustix::termios::tcgetwinsize(io::stderr())
        .ok()
        .map(|size| (size.ws_col, size.ws_row))
        .filter(|(columns, rows)| *columns > 0 && *rows > 0)
        .unwrap_or((80, 24))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates what bars need of a terminal: it breaks long lines, scrolls, and breaks the lines
    /// anew when its width changes.
    struct Screen {
        columns: usize,
        rows: usize,
        /// As they were written, not broken.
        lines: Vec<String>,
        /// The cursor: the index of its line, and the position in it.
        at: (usize, usize),
    }

    impl Screen {
        fn new(columns: usize, rows: usize) -> Screen {
            Screen {
                columns,
                rows,
                lines: vec![String::new()],
                at: (0, 0),
            }
        }

        /// The lines on the screen: each is a part of a written line, which begins at a position.
        fn broken(&self) -> Vec<(usize, usize)> {
            let pieces = |(n, line): (usize, &String)| {
                (0..line.len().div_ceil(self.columns).max(1)).map(move |p| (n, p * self.columns))
            };
            self.lines.iter().enumerate().flat_map(pieces).collect()
        }

        fn write(&mut self, text: &str) {
            let mut rest = text;
            while let Some(c) = rest.chars().next() {
                rest = &rest[c.len_utf8()..];
                match c {
                    '\n' => {
                        self.at = (self.at.0 + 1, 0);
                        if self.at.0 == self.lines.len() {
                            self.lines.push(String::new());
                        }
                    }
                    '\r' => self.at.1 = self.at.1 / self.columns * self.columns,
                    '\x1b' => {
                        let end = rest.find(|c: char| c.is_ascii_alphabetic()).unwrap();
                        let count = rest[1..end].parse::<usize>().unwrap_or(1);
                        match &rest[end..=end] {
                            "A" => {
                                let broken = self.broken();
                                let row = broken
                                    .iter()
                                    .rposition(|(n, from)| *n == self.at.0 && *from <= self.at.1)
                                    .unwrap();
                                // The cursor cannot leave the screen.
                                let top = broken.len().saturating_sub(self.rows);
                                let (n, from) = broken[row.saturating_sub(count).max(top)];
                                self.at = (n, from + self.at.1 % self.columns);
                            }
                            "J" => {
                                self.lines.truncate(self.at.0 + 1);
                                self.lines[self.at.0].truncate(self.at.1);
                            }
                            other => panic!("{other}"),
                        }
                        rest = &rest[end + 1..];
                    }
                    c => {
                        let line = &mut self.lines[self.at.0];
                        while line.len() < self.at.1 {
                            line.push(' ');
                        }
                        line.truncate(self.at.1);
                        line.push(c);
                        self.at.1 += 1;
                    }
                }
            }
        }

        fn text(&self) -> Vec<&str> {
            self.lines
                .iter()
                .map(|l| l.as_str())
                .filter(|l| !l.is_empty())
                .collect()
        }
    }

    fn draw(frame: &mut Frame, screen: &mut Screen, lines: &[&str]) {
        let most = screen.columns - 1;
        frame.lines = lines
            .iter()
            .map(|l| l.chars().take(most).collect())
            .collect();
        screen.write(&frame.text(screen.columns));
    }

    const BARS: [&str; 2] = [
        "web          [#############.........................]  33%  170.67 MiB/512.00 MiB",
        "0 of 1       [#############.........................]  33%",
    ];

    #[test]
    fn bars_are_drawn_over_and_give_way_to_other_lines() {
        let (mut frame, mut screen) = (Frame::default(), Screen::new(80, 24));
        screen.write("the plan\n");
        for _ in 0..3 {
            draw(&mut frame, &mut screen, &BARS);
        }
        assert_eq!(screen.text().len(), 3, "{:?}", screen.lines);
        draw(&mut frame, &mut screen, &[]);
        screen.write("[1/2] a runs on beta.\n");
        draw(&mut frame, &mut screen, &BARS[1..]);
        draw(&mut frame, &mut screen, &[]);
        draw(&mut frame, &mut screen, &[]);
        assert_eq!(screen.lines, ["the plan", "[1/2] a runs on beta.", ""]);
    }

    #[test]
    fn what_is_sent_again_has_no_end_in_sight() {
        assert_eq!(copied_text(60 << 20, 104 << 20), "60/104 MiB");
        assert_eq!(
            copied_text(142 << 20, 104 << 20),
            "38 MiB changed meanwhile"
        );
    }

    #[test]
    fn typed_text_and_a_narrower_terminal_leave_nothing_behind() {
        let (mut frame, mut screen) = (Frame::default(), Screen::new(79, 24));
        screen.write("the plan\n");
        draw(&mut frame, &mut screen, &BARS);
        // The terminal echoes what is typed.
        screen.write("^C");
        draw(&mut frame, &mut screen, &BARS);
        assert!(
            screen.text().len() == 3 && screen.text()[1].starts_with("web "),
            "{:?}",
            screen.lines
        );
        for columns in [40, 100, 31, 62] {
            screen.columns = columns;
            draw(&mut frame, &mut screen, &BARS);
            assert_eq!(screen.text().len(), 3, "{columns}: {:?}", screen.lines);
        }
        draw(&mut frame, &mut screen, &[]);
        assert_eq!(screen.text(), ["the plan"]);
    }
}
