//! Reports the rounds of the memory stream to the follower, which is the caller of
//! [`System::send_stream`](crate::system::System::send_stream), and holds the stream back until the
//! follower lets it go on. The [`Reporter`] is in the thread that reads from xl, and the
//! [`Listener`] in the follower's thread.
//!
//! Holding the stream back makes xl wait. At the end of a round, the follower uses that to choose
//! when xl goes on; such a follower *steers*. At the end of the whole stream, it can make a last
//! check before the handover. The follower answers only to a *tick*, an event which says that all
//! earlier ones were reported. Its answer is to go on, to keep holding, or to stop.
//!
//! A *receipt* is the target's confirmation that it has passed a part of the stream on to its xl.

use crate::core::migration::stream::{CopyRound, StreamMark, StreamParser};
use crate::core::pause::{MemoryCopyEvent, StreamControl};
use crate::core::wire::receipts::BYTES_PER_RECEIPT;
use crate::system::signals::is_readable;
use crate::system::{Flow, StreamFollower};
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::iter;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// How much of a round is held back: more than a pipe holds, so that xl cannot finish it.
const ROUND_TAIL_BYTES: u64 = 68 * 1024;

/// How often a follower that steers is asked while nothing happens.
const STEERING_INTERVAL: Duration = Duration::from_millis(10);

/// Makes the two ends for one stream. `has_receipts`: whether the target sends receipts.
pub(super) fn connect(
    follower: StreamFollower<'_>,
    has_receipts: bool,
) -> io::Result<(Reporter, Listener<'_>)> {
    let (to_listener, events) = channel();
    let (release, released) = channel();
    let (wakeup_reader, wakeup_writer) = io::pipe()?;
    let reporter = Reporter {
        events: to_listener,
        wakeup: wakeup_writer,
        released,
        holds_round_ends: follower.holds_round_ends,
        holds_stream_end: follower.holds_stream_end,
        round: StreamParser::default().round(),
        is_end_emitted: false,
        self_confirmed: (!has_receipts).then_some(0),
    };
    let listener = Listener {
        follower,
        events,
        wakeup: Some(wakeup_reader),
        release,
        is_held: false,
        confirmed: 0,
    };
    Ok((reporter, listener))
}

/// The side of the thread that reads from xl.
pub(super) struct Reporter {
    events: Sender<MemoryCopyEvent>,
    /// Wakes the listener, which waits for descriptors.
    wakeup: PipeWriter,
    /// Gets a message when the stream may go on.
    released: Receiver<()>,
    /// Whether the end of each round waits for the follower.
    pub holds_round_ends: bool,
    /// Whether the end of the whole stream waits for the follower.
    holds_stream_end: bool,
    /// The round and its size so far, as last reported. The size grows with each batch of pages.
    round: CopyRound,
    /// Whether the end of this round has been reported.
    is_end_emitted: bool,
    /// The position in the stream that was last reported as confirmed, if the target sends no
    /// receipts. What has gone to ssh then counts as confirmed. `None` if the target sends
    /// receipts.
    self_confirmed: Option<u64>,
}

impl Reporter {
    /// The part of the buffer that may be filled, so that the end of a round stays with xl.
    pub(super) fn fillable_part<'b>(
        &self,
        stream: &StreamParser,
        buffer: &'b mut [u8],
    ) -> &'b mut [u8] {
        let most = match stream.rest_of_round() {
            Some(rest) if self.holds_round_ends && rest > ROUND_TAIL_BYTES => {
                rest - ROUND_TAIL_BYTES
            }
            _ => u64::MAX,
        };
        let length = most.min(buffer.len() as u64);
        &mut buffer[..length as usize]
    }

    /// Notes that xl has written `sent` bytes, which `stream` has parsed. `mark` is what the parser
    /// has found in the latest of them. Waits if they are the last ones, and the follower holds the
    /// end of the stream.
    pub(super) fn on_read(
        &mut self,
        stream: &StreamParser,
        sent: u64,
        mark: Option<StreamMark>,
    ) -> Flow {
        // Another round, or another size of the same round, means that a batch of pages has begun.
        if stream.round() != self.round
            && let CopyRound::Pages { number, bytes } = stream.round()
        {
            (self.round, self.is_end_emitted) = (stream.round(), false);
            self.emit(MemoryCopyEvent::Batch {
                round: number,
                bytes,
                end: sent.saturating_add(stream.bytes_until_header()),
                // The rest of a round is known only in its last batch.
                is_last: stream.rest_of_round().is_some(),
            });
        }
        if mark == Some(StreamMark::UnknownFormat) {
            self.emit(MemoryCopyEvent::UnknownFormat);
        }
        if mark == Some(StreamMark::Complete) {
            self.emit(MemoryCopyEvent::Complete { sent });
            if self.holds_stream_end {
                return self.wait_for_release();
            }
        }
        Flow::Continue
    }

    /// Notes that `sent` bytes have gone to ssh, or into the queue for it. At the end of a round,
    /// or without receipts, that queue is empty. If a round is about to end and the follower
    /// steers, this waits for the follower.
    pub(super) fn on_sent(&mut self, stream: &StreamParser, sent: u64) -> Flow {
        if self
            .self_confirmed
            .is_some_and(|at| sent >= at + BYTES_PER_RECEIPT)
        {
            self.self_confirmed = Some(sent);
            self.emit(MemoryCopyEvent::Confirmed(sent));
        }
        let is_ending = stream
            .rest_of_round()
            .is_some_and(|rest| rest <= ROUND_TAIL_BYTES);
        if self.holds_round_ends && is_ending && !self.is_end_emitted {
            self.is_end_emitted = true;
            self.emit(MemoryCopyEvent::RoundEnds { sent });
            return self.wait_for_release();
        }
        Flow::Continue
    }

    /// Waits until the follower lets the stream go on. If the listener is gone, the stream stops.
    fn wait_for_release(&self) -> Flow {
        match self.released.recv() {
            Ok(()) => Flow::Continue,
            Err(_) => Flow::Stop,
        }
    }

    fn emit(&mut self, event: MemoryCopyEvent) {
        if self.events.send(event).is_ok() {
            let _ = self.wakeup.write_all(&[0]);
        }
    }
}

/// The side of the thread that watches ssh.
pub(super) struct Listener<'a> {
    follower: StreamFollower<'a>,
    events: Receiver<MemoryCopyEvent>,
    /// The pipe by which the reporter wakes this thread. `None`: the stream has ended.
    wakeup: Option<PipeReader>,
    release: Sender<()>,
    /// The reporter waits to be released.
    is_held: bool,
    /// The last position from a receipt that the follower was told.
    confirmed: u64,
}

impl Listener<'_> {
    pub(super) fn wakeup(&self) -> Option<BorrowedFd<'_>> {
        self.wakeup.as_ref().map(AsFd::as_fd)
    }

    /// How soon [`Listener::follow`] must be called again, even if nothing happens.
    pub(super) fn interval(&self) -> Duration {
        if self.follower.holds_round_ends || self.is_held {
            STEERING_INTERVAL
        } else {
            Duration::MAX
        }
    }

    /// Tells the follower what has happened, and releases the stream if the follower allows it.
    /// `confirmed` is the number of bytes that all receipts so far confirm.
    pub(super) fn follow(&mut self, confirmed: u64) -> Flow {
        // Empties the wakeup pipe, and drops it once the reporter has closed it.
        self.wakeup.take_if(|pipe| {
            let is_ready = is_readable(iter::once(pipe.as_fd()), Duration::ZERO) == Ok(true);
            is_ready && matches!(pipe.read(&mut [0; 4096]), Ok(0))
        });
        // The follower may take long over an event, and more receipts arrive meanwhile. It gets a
        // tick only when it knows all receipts, so after an event the tick waits for the next call.
        let mut may_tick = true;
        if confirmed > self.confirmed {
            self.confirmed = confirmed;
            (self.follower.on_event)(MemoryCopyEvent::Confirmed(confirmed));
        }
        for event in self.events.try_iter() {
            self.is_held |= match event {
                MemoryCopyEvent::RoundEnds { .. } => true,
                MemoryCopyEvent::Complete { .. } => self.follower.holds_stream_end,
                _ => false,
            };
            // `Confirmed` does not put off the tick. Without receipts it comes all the time, and
            // the follower checks its deadline only at a tick.
            may_tick &= matches!(event, MemoryCopyEvent::Confirmed(_));
            (self.follower.on_event)(event);
        }
        if !may_tick {
            return Flow::Continue;
        }
        match (self.follower.on_event)(MemoryCopyEvent::Tick) {
            StreamControl::Stop => return Flow::Stop,
            StreamControl::Continue if self.is_held => {
                self.is_held = false;
                let _ = self.release.send(());
            }
            StreamControl::Continue | StreamControl::Hold => {}
        }
        Flow::Continue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_stream_without_receipts_does_not_keep_the_ticks_away() {
        let follower = StreamFollower {
            holds_stream_end: false,
            holds_round_ends: true,
            on_event: &mut |event| match event {
                MemoryCopyEvent::Tick => StreamControl::Stop,
                _ => StreamControl::Continue,
            },
        };
        let (mut reporter, mut listener) = connect(follower, false).unwrap();
        reporter.on_sent(&StreamParser::default(), BYTES_PER_RECEIPT);
        assert_eq!(listener.follow(0), Flow::Stop);
    }
}
