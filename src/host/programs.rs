//! Runs a tool, such as one of DRBD, LVM or Pacemaker, and turns its failure into a message.

use crate::core::report::message::Message;
use crate::peer::printable;
use crate::system::{Call, Look, Output, Query, System, shortened};
use crate::{drbd, msg};

pub(crate) fn query(system: &dyn System, program: &str, words: &[&str]) -> Result<String, Message> {
    run(system, &Call::new(program, words.iter().copied()))
}

pub(crate) fn run(system: &dyn System, call: &Call) -> Result<String, Message> {
    output_of(call, system.run(call)?)
}

/// Like [`run`], for a program that only reports.
pub(crate) fn report(system: &dyn Look, query: &Query) -> Result<String, Message> {
    output_of(query, system.query(query)?)
}

pub(crate) fn output_of(call: &Call, output: Output) -> Result<String, Message> {
    if output.is_success() {
        return Ok(output.stdout);
    }
    let mut lines = drbd::messages::lines(&output.stderr);
    // LVM warns of the locks that it inherits.
    lines.retain(|line| !line.starts_with("File descriptor "));
    Err(msg!(
        "{}: {}: {}",
        call.program,
        output.status,
        shortened(&printable(&lines.join(" ")), 400)
    ))
}
