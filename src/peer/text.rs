//! Prepares what a peer or ssh has printed for a person.

use super::printable;
use crate::core::protocol::without_source_location;
use crate::system::Output;
use serde_json::Value;

/// Replaces control characters in the texts of an answer, so that none of them can change a
/// person's terminal.
pub(crate) fn make_printable(answer: &mut Value) {
    match answer {
        Value::String(text) => *text = printable(text),
        Value::Array(inner) => inner.iter_mut().for_each(make_printable),
        Value::Object(inner) => inner.values_mut().for_each(make_printable),
        _ => {}
    }
}

/// Why ssh lost the connection. The last line of stderr is used only if it speaks of a lost
/// connection: mostly ssh says nothing, and that line is then a message of the peer.
pub(super) fn connection_error(output: &Output) -> String {
    let signs_of_loss = [
        "closed by",
        "Broken pipe",
        "not responding",
        "reset by peer",
        "Connection reset",
    ];
    let mut lines = output.stderr.lines().map(without_source_location);
    match lines.rfind(|line| !line.trim().is_empty()) {
        Some(last) if signs_of_loss.iter().any(|words| last.contains(words)) => {
            printable(last.trim_end())
        }
        _ => format!(
            "connection lost, or program killed (ssh: {})",
            output.status
        ),
    }
}

/// The last three lines of ssh's messages, joined. The `@@@` boxes around its warnings are left
/// out, and so are indented lines, which are commands to be copied.
pub(super) fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text
        .lines()
        .map(without_source_location)
        .filter(|l| !l.trim().is_empty() && !l.starts_with(['@', ' ']))
        .collect();
    printable(&lines[lines.len().saturating_sub(3)..].join("; "))
}
