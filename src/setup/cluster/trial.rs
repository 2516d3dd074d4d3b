//! The last step of the set-up: asks the new cluster what `status` will ask it.

use crate::core::fleet::model::Fleet;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::fleet;
use crate::host::context::Context;
use std::time::Duration;

/// A link counts as up only after several pings.
const TIME_TO_CONNECT: Duration = Duration::from_secs(30);

/// Fails if a link, a vote or a watchdog is missing. Returns the answers of the hosts.
pub(super) fn run(context: Context<'_>) -> CommandResult<Fleet> {
    let poll = context.poll(TIME_TO_CONNECT, Duration::from_secs(5));
    loop {
        let fleet = fleet::ask_all(context, &[])?;
        let problems = fleet.daemon_problems();
        if problems.is_empty() {
            return Ok(fleet);
        }
        if poll.pause() {
            continue;
        }
        let mut paragraphs = Vec::new();
        for problem in problems {
            paragraphs.push(Note::new(problem.headline(), problem.note.advice).to_message());
        }
        return Err(failed(Message::join(paragraphs, "\n")));
    }
}
