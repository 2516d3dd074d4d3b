//! A cell of a printed table.

use crate::core::report::message::{Message, ToMessage};

/// The color of a cell. It only repeats what the text says, because not every terminal has colors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Color {
    Plain,
    Green,
    Yellow,
    Red,
}

/// The text of a cell, and how it is shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableCell {
    pub text: Message,
    /// A progress in percent, which is printed after the text.
    pub percent: Option<u64>,
    pub color: Color,
}

impl TableCell {
    pub fn plain(text: impl ToMessage) -> TableCell {
        Color::Plain.cell(text)
    }

    pub(crate) fn or_dash(text: Option<impl ToMessage>) -> TableCell {
        text.map_or_else(|| TableCell::plain("-"), TableCell::plain)
    }
}

impl Color {
    pub fn cell(self, text: impl ToMessage) -> TableCell {
        TableCell {
            text: text.to_message(),
            percent: None,
            color: self,
        }
    }
}
