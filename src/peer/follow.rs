//! Runs a long command on a peer, such as a migration, and prints its messages while it runs.
//!
//! The lines that come from ssh are of four kinds:
//!
//! * Messages for the operator. The peer *tags* each with what it is, such as a warning or a step.
//! * Lines of the protocol: the *answer* with the exit code, and the reason of a failure in a form
//!   that can be translated here.
//! * The peer's *refusal* of the request.
//! * ssh's own messages.
//!
//! Only the first kind is printed as it comes.

use super::{Answer, PeerError, RemoteHost, is_protocol_line, lines, reason, retry};
use crate::core::protocol::{REFUSAL_PREFIX, RequestKind, without_source_location};
use crate::core::report::message::Message;
use crate::peer::printable;
use crate::system::{Console, Flow, ProgramEvent, To};

impl RemoteHost<'_> {
    /// Runs the command on the peer without a time limit, prints its lines as they come, and returns
    /// its exit code. `meanwhile` is called at least once a second while the command runs.
    pub(super) fn run_long_command(
        &self,
        console: &dyn Console,
        kind: RequestKind,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<i32, PeerError> {
        let mut request = self.request(kind);
        request.wants_tags = true;
        let call = self.ssh_call(&request).without_time_limit();
        let mut filter = PeerLineFilter::default();
        let mut on_event = |event: ProgramEvent<'_>| {
            if let ProgramEvent::Line(line) = event
                && filter.passes(line)
            {
                let line = printable(line);
                let (to, text) = lines::split_tag(&line);
                console.say(to, text);
            }
            meanwhile();
            // A signal does not end ssh: the migration would go on there, unseen.
            Flow::Continue
        };
        let answer = self.read_answer(retry::watch(self.system, &call, &mut on_event));
        let is_refused = matches!(&answer, Err(error) if error.is_refusal());
        // The failure is printed now, in this host's language. The reason of a refusal is not: it
        // is returned as the error.
        if !is_refused && let Some(failure) = filter.failure {
            for line in console.language().wrapped_text(&failure, 2).lines() {
                console.say(To::Err, line);
            }
        }
        match answer? {
            Answer::Ended(code) => Ok(code),
            other => Err(self.unexpected(&other)),
        }
    }
}

/// Picks the messages for the operator out of the lines that come from ssh.
#[derive(Default)]
struct PeerLineFilter {
    /// A refusal has begun. It may have several lines, and lasts until a line of the protocol.
    is_inside_refusal: bool,
    /// Why the command has failed, once the peer has sent that in the form that can be translated.
    failure: Option<Message>,
}

impl PeerLineFilter {
    /// Takes the next line, and returns whether it is to be printed.
    fn passes(&mut self, line: &str) -> bool {
        // After the reason of a failure, the peer says the same in English. So nothing more is
        // printed.
        if self.failure.is_some() {
            return false;
        }
        if is_protocol_line(line) {
            self.failure = reason::of_line(line).map(|it| it.what);
            self.is_inside_refusal = false;
            return false;
        }
        // The answer repeats a refusal.
        self.is_inside_refusal |= line.starts_with(REFUSAL_PREFIX);
        if self.is_inside_refusal {
            return false;
        }
        // A line that begins with `packet.c:` and a place in that file is ssh's own. The error of
        // the call has those.
        let is_from_ssh = without_source_location(line) != line;
        !is_from_ssh
    }
}
