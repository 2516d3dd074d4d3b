//! Adds lines to a file that the administrator edits as well.

use crate::core::config::plain_text::FileText;
use crate::core::report::names::join;
use crate::system::System;
use std::io;
use std::path::Path;

/// Appends those of the lines that the file does not have yet. If the file does not exist, it is
/// created with `head` before them.
pub(crate) fn add_lines(
    system: &dyn System,
    path: &str,
    head: &str,
    lines: &[String],
) -> io::Result<()> {
    let path = Path::new(path);
    let mut text = match system.read(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => head.as_bytes().to_vec(),
        text => FileText::for_editing(&text?).to_bytes(),
    };
    if !text.is_empty() && !text.ends_with(b"\n") {
        text.push(b'\n');
    }
    let existing = String::from_utf8_lossy(&text).into_owned();
    let mut new = Vec::from_iter(lines);
    new.retain(|line| !existing.lines().any(|old| old == *line));
    if new.is_empty() {
        return Ok(());
    }
    text.extend(format!("{}\n", join(new, "\n")).into_bytes());
    system.replace(path, &text)
}
