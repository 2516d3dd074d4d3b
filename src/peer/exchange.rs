//! Sends a request to the peer, and turns the output of ssh into an [`Answer`] or a [`PeerError`].
//!
//! The answer is one line of standard output. Text for a person comes on standard error. Any other
//! text on standard output (from a `.bashrc`, say) is an error, because it would get into the
//! memory stream of a migration.
//!
//! The [`PeerFault`] of an error tells the caller whether the peer may have done the request. So a
//! failed attempt counts as `Unreachable` only if it has certainly not arrived, and as `Lost` if
//! that is in doubt.

use super::answer::{is_protocol_line, parse_answer};
use super::ssh::{self, SshFailure};
use super::text::{connection_error, last_lines};
use super::version::Unsupported;
use super::{Answer, PeerError, PeerFault, RemoteHost, printable, reason, retry};
use crate::core::protocol::{self, RequestKind};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{Call, CallError, CallResult, ExitStatus, Output, shortened};
use std::time::Duration;

/// For how long after its first attempt a request is repeated if the connection is lost.
const REPEAT_LIMIT: Duration = Duration::from_secs(20);

// Sending a request, and reading its answer.
impl RemoteHost<'_> {
    /// Sends a request and returns its answer. Each attempt has a time limit of `seconds`.
    pub(super) fn ask(&self, kind: RequestKind, seconds: u64) -> Result<Answer, PeerError> {
        self.ask_with_call(&self.build_call(kind, seconds), &mut || ())
    }

    /// Runs the call and returns its answer. `work` is called during the first attempt.
    ///
    /// If the connection is lost, this repeats the request for up to [`REPEAT_LIMIT`]. The peer may
    /// thus get it twice, which is safe for views and actions. Within each attempt, [`retry`]
    /// deals with another case: an sshd that turns the connection away before the login.
    pub(super) fn ask_with_call(
        &self,
        call: &Call,
        work: &mut dyn FnMut(),
    ) -> Result<Answer, PeerError> {
        let poll = Poll::new(self.system, REPEAT_LIMIT, Duration::from_secs(1)).interruptible(None);
        let mut output = retry::run_beside(self.system, call, work);
        let mut earlier_loss: Option<PeerError> = None;
        loop {
            let mut error = match self.read_answer(output) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            error.follows_lost_attempt = earlier_loss.is_some();
            // A refusal promises that nothing was changed. But an attempt whose connection was lost
            // may have been done, so the caller gets the error of that attempt.
            if error.is_refusal() {
                return Err(earlier_loss.unwrap_or(error));
            }
            if error.fault != PeerFault::Lost || !poll.pause() {
                return Err(error);
            }
            earlier_loss = Some(error);
            output = retry::run(self.system, call);
        }
    }

    /// Like [`Self::ask`], with only one attempt.
    pub(super) fn ask_once(&self, kind: RequestKind, seconds: u64) -> Result<Answer, PeerError> {
        self.read_answer(self.system.run(&self.build_call(kind, seconds)))
    }

    /// Checks the answer to a request that has nothing to return.
    pub(super) fn expect_success(&self, answer: Answer) -> Result<(), PeerError> {
        match answer {
            Answer::Ended(0) => Ok(()),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Reads the answer from the output of ssh. A refusal is returned as an error.
    pub(super) fn read_answer(&self, output: CallResult) -> Result<Answer, PeerError> {
        let output = output.map_err(|error| self.call_error(error))?;
        let lines = output.stdout.lines().filter(|line| !line.trim().is_empty());
        let (answer_lines, other_lines): (Vec<&str>, Vec<&str>) =
            lines.partition(|line| is_protocol_line(line));
        let answer = match answer_lines[..] {
            [line] => parse_answer(line).map_err(|it| self.unsupported(&it))?,
            _ => None,
        };
        let Some(answer) = answer else {
            return Err(match output.status {
                // 255 is ssh's own exit code, or the program on the peer was killed.
                ExitStatus::Exit(255) | ExitStatus::Signal(_) => self.ssh_error(&output),
                ExitStatus::Exit(_) => self.not_an_answer(&output),
            });
        };
        if let Answer::Refused(text) = &answer {
            return Err(self.refusal(text, &output.stderr));
        }
        if let Some(other) = other_lines.first() {
            return Err(self.invalid(&format!(
                "its login shell prints {:?} on standard output, which would break the memory \
                 stream of a migration; fix /root/.bashrc there (nothing may be printed without a \
                 terminal)",
                shortened(other.trim(), 160)
            )));
        }
        Ok(answer)
    }
}

// The errors.
impl RemoteHost<'_> {
    /// The error for a refusal. The answer has its reason only as English `text`. The peer also
    /// prints it on standard error, in a form that can be translated here.
    fn refusal(&self, text: &str, stderr: &str) -> PeerError {
        if protocol::is_not_understood(text) {
            return self.unsupported(&Unsupported::Request);
        }
        let translatable = stderr.lines().rev().find_map(reason::of_line);
        let mut why = translatable.unwrap_or_else(|| Message::plain(text).into());
        PeerError {
            advice: why.advice.pop().map(|it| it.on(&self.host)),
            ..self.error_with_message(PeerFault::Refused, why.what)
        }
    }

    fn unsupported(&self, sign: &Unsupported) -> PeerError {
        let message = sign.describe(&self.us, &self.host);
        self.error_with_message(PeerFault::UnsupportedVersion, message)
    }

    /// The error for an ssh that has failed.
    fn ssh_error(&self, output: &Output) -> PeerError {
        // It counts as a failure to connect only if ssh says so and the peer has printed nothing.
        // Otherwise the request may have arrived.
        let mut failure = match SshFailure::of(&output.stderr) {
            Some(failure) if output.stdout.is_empty() => failure,
            _ => return self.error(PeerFault::Lost, connection_error(output)),
        };
        // A key that has a passphrase gives the same message as one that the peer does not accept.
        if failure == SshFailure::NotAuthorised && ssh::has_passphrase(self.system, &self.us) {
            failure = SshFailure::Passphrase;
        }
        let text = last_lines(&output.stderr);
        let text = match failure {
            SshFailure::DroppedBySshd => {
                format!("its sshd refuses connections for the moment ({text})")
            }
            _ => ssh::without_host_and_port(&text).to_string(),
        };
        self.unreachable(failure, text, &output.stderr)
    }

    /// The error for output that is no answer of this protocol.
    fn not_an_answer(&self, output: &Output) -> PeerError {
        // xen-drbd is not installed there, or authorized_keys runs another program for the key.
        let text = format!("{} {}", output.stdout.trim(), output.stderr.trim());
        let text = format!("{} ({})", shortened(text.trim(), 160), output.status);
        let install = msg!(
            "Install xen-drbd on {}, then run: {}",
            self.host,
            OwnCommand::Setup(self.host.as_str())
        );
        PeerError {
            advice: Some(Advice::Do(install)),
            ..self.invalid(text.trim())
        }
    }

    /// The error for an ssh that could not be started, or has not run to its end.
    fn call_error(&self, error: CallError) -> PeerError {
        let text = match error {
            CallError::NotFound(_) | CallError::NotStarted { .. } => {
                return self.unreachable(SshFailure::NoClient, error.to_string(), "");
            }
            CallError::TimedOut { limit, .. } => format!("no answer within {} s", limit.as_secs()),
            _ => error.to_string(),
        };
        // ssh ran, so the request may have been done.
        self.error(PeerFault::Lost, text)
    }

    /// The error for a failure to connect or log in, with the advice for it.
    fn unreachable(&self, failure: SshFailure, text: String, stderr: &str) -> PeerError {
        PeerError {
            advice: Some(failure.advice(self.system, &self.us, &self.host, stderr)),
            ..self.error(PeerFault::Unreachable(failure), text)
        }
    }

    /// The error for an answer that does not fit the request.
    pub(super) fn unexpected(&self, answer: &Answer) -> PeerError {
        self.invalid(&answer.line())
    }

    /// The error for anything from the peer that is not understood. `text` is shown to the person.
    pub(super) fn invalid(&self, text: &str) -> PeerError {
        self.error(PeerFault::Invalid, printable(text))
    }

    fn error(&self, fault: PeerFault, text: String) -> PeerError {
        self.error_with_message(fault, Message::plain(text))
    }

    pub(super) fn error_with_message(&self, fault: PeerFault, text: Message) -> PeerError {
        PeerError {
            host: self.host.clone(),
            fault,
            detail: text,
            advice: None,
            follows_lost_attempt: false,
        }
    }
}
