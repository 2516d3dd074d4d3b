//! Standard output and standard error, for a person or a program.

use crate::core::report::advice::Advice;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::DomuName;
use crate::core::report::table_cell::{Color, TableCell};
use crate::core::stored::state_file::Moment;
use crate::messages::{Language, layout};
use anstyle::{AnsiColor, Style};
use clap::ColorChoice;
use indicatif::ProgressDrawTarget;

static ENGLISH: Language = Language::english();

/// By how many spaces advice is usually indented below its message.
pub(crate) const ADVICE_INDENT: usize = 2;

/// The spaces between two columns of a table.
const COLUMN_GAP: usize = 2;

/// How much further the continuation lines of a wrapped message are indented than its first line.
const HANGING_INDENT: usize = 2;

/// Where a command prints, and where it asks questions.
pub trait Console {
    /// Writes a text as it is. It is no error if its reader has ended.
    fn say(&self, to: To, text: &str);

    /// The language of the person.
    fn language(&self) -> &Language {
        &ENGLISH
    }

    /// Where progress bars are drawn. Hidden without a terminal: progress is then printed in lines.
    fn draw_target(&self) -> ProgressDrawTarget {
        ProgressDrawTarget::hidden()
    }

    /// Tells how much of a domU's memory has been sent. This is for a console whose reader is on
    /// another host, and draws the bars there.
    fn report_progress(&self, _domu: &DomuName, _sent_bytes: u64, _memory_bytes: u64) {}

    /// Writes a message in the person's language.
    fn print_message(&self, to: To, message: &Message) {
        match to {
            To::Machine => self.say(to, &message.english()),
            _ => self.say(to, &self.language().wrapped_text(message, HANGING_INDENT)),
        }
    }

    /// A time for a person: in UTC if the time zone is not known.
    fn format_time(&self, at: Moment) -> String {
        at.to_string()
    }

    /// Whether standard output is a terminal with colours, and the environment does not forbid
    /// them.
    fn has_colors(&self) -> bool {
        false
    }

    /// Whether to print colours, by the terminal and the option `--color`.
    fn wants_colors(&self, when: ColorChoice) -> bool {
        match when {
            ColorChoice::Always => true,
            ColorChoice::Never => false,
            ColorChoice::Auto => self.has_colors(),
        }
    }

    /// Writes a text on one line, and the advice below it, indented by `indent`.
    fn print_with_advice(&self, to: To, what: &Message, advice: &[Advice], indent: usize) {
        self.say(to, &self.language().wrapped_line(what, indent));
        for advice in advice {
            let margin = Message::plain(" ".repeat(indent));
            let advice = Message::join([margin, advice.to_message()], "");
            self.say(to, &self.language().wrapped_line(&advice, HANGING_INDENT));
        }
    }

    /// Writes a table to standard output. `ends_in_text`: the last column has sentences, which are
    /// wrapped.
    fn print_table(&self, rows: &[Vec<TableCell>], colors: bool, ends_in_text: bool) {
        let cell_text = |cell: &TableCell| {
            let mut text = self.language().text(&cell.text);
            if let Some(percent) = &cell.percent {
                text += &format!(" {percent}%");
            }
            text.replace(|c: char| c.is_control(), "?")
        };
        let texts_of = |row: &Vec<TableCell>| Vec::from_iter(row.iter().map(cell_text));
        let texts = Vec::from_iter(rows.iter().map(texts_of));
        let widths = column_widths(&texts);
        for (row, texts) in rows.iter().zip(&texts) {
            let mut line = String::new();
            // The spaces are written before the next cell, so that no line ends in any.
            let (mut spaces, mut cell_start) = (0, 0);
            for (column, text) in texts.iter().enumerate() {
                let style = style(row[column].color, colors);
                let is_text = ends_in_text && column + 1 == row.len();
                let shown = if is_text {
                    layout::wrap_last_cell(text, cell_start)
                } else {
                    text.clone()
                };
                // `{style}` turns the colour on, and `{style:#}` turns it off.
                line += &format!("{:spaces$}{style}{shown}{style:#}", "");
                spaces = widths[column] + COLUMN_GAP - text.chars().count();
                cell_start += widths[column] + COLUMN_GAP;
            }
            self.say(To::Out, &line);
        }
    }

    /// Whether nobody reads standard output any more: its pipe is closed, or the terminal has hung
    /// up.
    fn is_closed(&self) -> bool {
        false
    }

    /// Whether a person at a terminal can answer questions.
    fn is_interactive(&self) -> bool {
        false
    }

    /// Asks a person. `None`: there is no terminal.
    fn confirm(&self, question: &Message) -> Option<bool> {
        // Yes in English or French, whatever the language of the question.
        Some(["y", "Y", "yes", "o", "O", "oui"].contains(&self.ask(question)?.as_str()))
    }

    /// Asks a person for a line of text, which is empty after Ctrl-C. `None`: there is no terminal.
    fn ask(&self, _question: &Message) -> Option<String> {
        None
    }
}

/// The width of each column: the characters of its longest text.
fn column_widths(rows: &[Vec<String>]) -> Vec<usize> {
    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in rows {
        for (width, text) in widths.iter_mut().zip(row) {
            *width = text.chars().count().max(*width);
        }
    }
    widths
}

fn style(color: Color, colors: bool) -> Style {
    match color {
        Color::Green if colors => AnsiColor::Green.on_default(),
        Color::Yellow if colors => AnsiColor::Yellow.on_default(),
        Color::Red if colors => AnsiColor::Red.on_default().bold(),
        _ => Style::new(),
    }
}

/// What kind of line is printed. That decides where it goes, and some kinds carry the numbers in
/// the line for a console that passes them on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum To {
    /// Standard output, for a person.
    Out,
    /// Standard output, for a program or a peer: always English.
    Machine,
    /// Standard error: errors, and what the program does.
    Err,
    /// Standard error: a warning after a success.
    Warning,
    /// Standard error: one step of a migration, shown only with `-v`.
    Step,
    /// Standard error: how much of a domU's memory has been copied.
    Progress { sent_bytes: u64, memory_bytes: u64 },
    /// A step that tells how much memory a migration has sent, and how much that was on the wire.
    CopyTotals { sent_mib: u64, wire_mib: u64 },
    /// A step that tells how long the guest has stood still.
    PauseTime { pause_ms: u32 },
    /// A warning during a migration. If a peer has asked for the migration, it shows this at once.
    Notice,
    /// Standard error: a migration was cancelled. If a peer has asked for the migration, it records
    /// that.
    Cancelled,
}

/// A console whose lines go to a function. Progress bars are still drawn on `console`. For the rest
/// it has the defaults of [`Console`]: no colours, no questions, and times in UTC.
pub(crate) struct RedirectedConsole<'a> {
    pub console: &'a dyn Console,
    pub say: &'a dyn Fn(To, &str),
    pub language: &'a Language,
}

impl<'a> RedirectedConsole<'a> {
    pub(crate) fn new(console: &'a dyn Console, say: &'a dyn Fn(To, &str)) -> Self {
        RedirectedConsole {
            console,
            say,
            language: console.language(),
        }
    }
}

impl Console for RedirectedConsole<'_> {
    fn say(&self, to: To, text: &str) {
        (self.say)(to, text);
    }

    fn language(&self) -> &Language {
        self.language
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        self.console.draw_target()
    }

    fn report_progress(&self, domu: &DomuName, sent_bytes: u64, memory_bytes: u64) {
        self.console.report_progress(domu, sent_bytes, memory_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    struct Lines(RefCell<Vec<String>>);

    impl Console for Lines {
        fn say(&self, _: To, text: &str) {
            self.0.borrow_mut().push(text.to_string());
        }
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let lines = Lines(RefCell::default());
        let row = |cells: [&str; 3]| cells.map(TableCell::plain).to_vec();
        let rows = [
            row(["DOMU", "TO", "WHY"]),
            row(["é", "b", "a\x1b\nb"]),
            row(["my-domu", "-", "-"]),
        ];
        lines.print_table(&rows, false, false);
        assert_eq!(
            lines.0.take(),
            ["DOMU     TO  WHY", "é        b   a??b", "my-domu  -   -"]
        );
        lines.print_table(
            &[vec![Color::Green.cell("ok"), Color::Plain.cell("x")]],
            true,
            false,
        );
        assert_eq!(lines.0.take(), ["\x1b[32mok\x1b[0m  x"]);
    }
}
