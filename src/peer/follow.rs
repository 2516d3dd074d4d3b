//! Runs a long command on a peer, and prints its messages while it runs.

use super::{Answer, PeerError, PeerFault, RemoteHost, lines, protocol_of, reason, retry};
use crate::core::contact::Ability;
use crate::core::names::DomuName;
use crate::core::protocol::{REFUSAL_PREFIX, Request, RequestKind, without_source_location};
use crate::peer::printable;
use crate::system::{Console, Flow, ProgramEvent, To};
use std::time::Duration;

impl RemoteHost<'_> {
    /// Runs the command on the peer, and returns its exit code. It asks for tagged lines, and
    /// repeats the request without that if the peer is too old. `meanwhile` is called while the
    /// command runs.
    pub(super) fn run_long_command(
        &self,
        console: &dyn Console,
        domu: &DomuName,
        kind: RequestKind,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<i32, PeerError> {
        let mut request = self.request(kind);
        request.wants_tags = self.may_have(Ability::TaggedLines);
        match self.run_long_request(console, domu, &request, meanwhile) {
            Err(error) if request.wants_tags && error.is_unknown_request() => {
                request.wants_tags = false;
                self.run_long_request(console, domu, &request, meanwhile)
            }
            ended => ended,
        }
    }

    /// Sends a request without a time limit, prints the peer's lines as they come, and returns its
    /// exit code.
    fn run_long_request(
        &self,
        console: &dyn Console,
        domu: &DomuName,
        request: &Request,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<i32, PeerError> {
        let mut call = self.ssh_call(request);
        call.limit = None;
        let mut is_refusal = false;
        let mut failure = None;
        let mut on_event = |event: ProgramEvent<'_>| {
            // A peer sends the parts of a failure in one line, and then its English text. That text
            // is skipped, and the failure is printed from its parts below.
            if let ProgramEvent::Line(line) = event
                && failure.is_none()
            {
                failure = reason::of_line(line);
                let is_answer = protocol_of(line).is_some();
                // A refusal and ssh's own messages are not printed here. The answer repeats the
                // refusal, and the error of the call has ssh's messages.
                is_refusal = !is_answer && (is_refusal || line.starts_with(REFUSAL_PREFIX));
                if !is_answer && !is_refusal && without_source_location(line) == line {
                    let line = printable(line);
                    let (to, text) = if request.wants_tags {
                        lines::split_tag(&line)
                    } else {
                        (
                            lines::classify_untagged(&line, domu, &[&self.host, &self.us]),
                            line.as_str(),
                        )
                    };
                    console.say(to, text);
                }
            }
            meanwhile();
            // A signal does not end ssh: the migration would go on there, unseen.
            Flow::Continue
        };
        let mut pauses = retry::RETRY_DELAYS.iter();
        let output = loop {
            let output = self.system.watch(&call, &mut on_event);
            match pauses.next().filter(|_| retry::is_turned_away(&output)) {
                Some(pause) => drop(self.system.sleep(Duration::from_secs(*pause))),
                None => break output,
            }
        };
        let answer = self.read_answer(output);
        let is_refused = matches!(&answer, Err(error) if error.fault == PeerFault::Refused);
        if let Some(failure) = failure.filter(|_| !is_refused) {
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
