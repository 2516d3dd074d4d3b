//! The direction from xl to the source: a banner, a message that xl is ready, and a report whether
//! the domU runs. Receipts may be added, which tell the source how much has reached xl.

use super::Gate;
use crate::core::memory_stream::receipts::{BYTES_PER_RECEIPT, RECEIPT};
use crate::system::real::steady_now;
use crate::system::signals::is_readable;
use crate::system::{Flow, StreamStage};
use std::fs::File;
use std::io::{self, Read, Write};
use std::iter;
use std::os::fd::AsFd;
use std::process::ChildStdout;
use std::time::Duration;

/// What xl writes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReceiverAnswer {
    /// One line.
    Banner,
    /// The receiver says that it is ready.
    Ready,
    /// Whether the domU runs.
    Report,
    /// Anything, after the source has gone or the migration was stopped.
    Discarded,
}

/// xl's answers to the source. All of them are read, even if they are discarded.
pub(super) struct Answers {
    /// The standard output of xl. `None` until the relay has started xl, and again once closed.
    pub from_xl: Option<ChildStdout>,
    to_source: File,
    next: ReceiverAnswer,
    /// How many receipts were sent. `None`: the source expects none.
    receipts_sent: Option<u64>,
}

impl Answers {
    pub(super) fn new(to_source: File, has_receipts: bool) -> Answers {
        Answers {
            from_xl: None,
            to_source,
            next: ReceiverAnswer::Banner,
            receipts_sent: has_receipts.then_some(0),
        }
    }

    /// From now on, nothing more goes to the source.
    pub(super) fn discard_rest(&mut self) {
        self.next = ReceiverAnswer::Discarded;
    }

    /// Whether the source was told that xl is ready, and is still being answered.
    pub(super) fn has_announced_ready(&self) -> bool {
        self.next == ReceiverAnswer::Report
    }

    /// Sends the receipts that are due when `bytes_to_xl` have gone to xl. They are sent only
    /// between the banner and the message that xl is ready.
    pub(super) fn send_due_receipts(&mut self, bytes_to_xl: u64) {
        while let Some(sent) = &mut self.receipts_sent
            && self.next == ReceiverAnswer::Ready
            && *sent < bytes_to_xl / BYTES_PER_RECEIPT
        {
            *sent += 1;
            if self.to_source.write_all(&[RECEIPT]).is_err() {
                self.next = ReceiverAnswer::Discarded;
            }
        }
    }

    /// Reads from xl once, and passes that on to the source. The gate is asked before the source
    /// learns that xl is ready. Returns [`Flow::Stop`] if the gate has refused that.
    pub(super) fn copy(&mut self, gate: &mut Gate<'_>) -> Flow {
        let mut buffer = [0; 4096];
        let count = match self.from_xl.as_mut().map(|from| from.read(&mut buffer)) {
            Some(Ok(count @ 1..)) => count,
            Some(Err(why)) if why.kind() == io::ErrorKind::Interrupted => return Flow::Continue,
            _ => {
                self.from_xl = None;
                return Flow::Continue;
            }
        };
        // One read may hold several answers, so each of these steps can lead on to the next.
        let mut rest = &buffer[..count];
        if self.next == ReceiverAnswer::Banner {
            let end = rest.iter().position(|b| *b == b'\n').map(|at| at + 1);
            let (line, later) = rest.split_at(end.unwrap_or(rest.len()));
            if self.to_source.write_all(line).is_err() {
                self.next = ReceiverAnswer::Discarded;
            } else if end.is_some() {
                self.next = ReceiverAnswer::Ready;
            }
            rest = later;
        }
        if self.next == ReceiverAnswer::Ready && !rest.is_empty() {
            if gate(StreamStage::ReceiverReady) == Flow::Stop {
                self.next = ReceiverAnswer::Discarded;
                return Flow::Stop;
            }
            self.next = ReceiverAnswer::Report;
        }
        if self.next == ReceiverAnswer::Report && self.to_source.write_all(rest).is_err() {
            self.next = ReceiverAnswer::Discarded;
        }
        Flow::Continue
    }

    /// Copies the answers that are still in the pipe when xl has ended, at most for `limit`. The
    /// monitor process that xl leaves behind has other outputs, so it does not keep the pipe open.
    pub(super) fn copy_last(&mut self, limit: Duration) {
        let until = steady_now() + limit;
        while let Some(from) = &self.from_xl
            && steady_now() < until
            && is_readable(iter::once(from.as_fd()), until.duration_since(steady_now())) == Ok(true)
        {
            // An xl that has ended is not ready, whatever it has said, so this gate always stops.
            self.copy(&mut |_| Flow::Stop);
        }
    }
}
