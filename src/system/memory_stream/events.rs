//! Reports the progress of the memory stream to the *follower*, and holds the stream back until the
//! follower lets it go on. The follower is the caller of
//! [`System::send_stream`](crate::system::System::send_stream).
//!
//! The [`Reporter`] is in the thread that reads from xl and queues the bytes for ssh. It sends
//! events to the [`Listener`], which is in the thread that watches ssh, and calls the follower.
//!
//! xl writes each round in *batches* of pages. A *position* counts the bytes that xl has written. A
//! *receipt* is the target's confirmation that it has passed a part of the stream on to its xl.
//!
//! The follower can ask for the stream to be held at two places:
//!
//! * Shortly before the end of each round. xl may suspend the guest as soon as it has written a
//!   round, so this lets the follower choose when xl goes on.
//! * At the end of the whole stream, for a last check before the handover.
//!
//! There the reporter sends an event and blocks, so it reads nothing more from xl. The listener
//! passes the event on, and later sends the follower a *tick*, which says that it now knows all
//! that has happened. Only the answer to a tick counts: to go on, to keep holding, or to stop.

use crate::core::memory_stream::receipts::BYTES_PER_RECEIPT;
use crate::core::memory_stream::stream::{CopyRound, StreamMark, StreamParser};
use crate::core::pause::{MemoryCopyEvent, StreamControl};
use crate::system::signals::can_read_now;
use crate::system::{Flow, StreamFollower};
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The *tail* of a round, which is held back: more than a pipe holds, so that xl cannot finish it.
const ROUND_TAIL_BYTES: u64 = 68 * 1024;

/// How often the follower gets a tick if it holds the ends of rounds, or the stream is held now.
const TICK_INTERVAL: Duration = Duration::from_millis(10);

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

/// Turns what is read from xl into events, and blocks its thread while the stream is held.
///
/// For each piece of the stream, that thread calls `fillable_part`, reads, calls `on_read`, queues
/// the piece, and calls `on_queued`.
pub(super) struct Reporter {
    events: Sender<MemoryCopyEvent>,
    /// Gets a byte for each event. The listener's thread polls descriptors, and cannot wait for the
    /// channel.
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
    /// If the target sends no receipts, the reporter itself confirms what has gone to ssh. This is
    /// the position that it has last confirmed. `None` if the target sends receipts.
    self_confirmed: Option<u64>,
}

impl Reporter {
    /// The part of the buffer that the next read may fill. If the ends of rounds are held, a read
    /// stops where the tail of the round begins, so that the tail stays with xl.
    pub(super) fn fillable_part<'b>(
        &self,
        stream: &StreamParser,
        buffer: &'b mut [u8],
    ) -> &'b mut [u8] {
        // The rest of a round is known only in its last batch. Once the tail is reached,
        // `on_queued` has already waited for the follower.
        match stream.rest_of_round() {
            Some(rest) if self.holds_round_ends && rest > ROUND_TAIL_BYTES => {
                let length = (rest - ROUND_TAIL_BYTES).min(buffer.len() as u64);
                &mut buffer[..length as usize]
            }
            _ => buffer,
        }
    }

    /// Called when a piece has been read and parsed, and before it is queued. It ends at
    /// `position`, and `mark` is what the parser has found in it. If it is the last piece and the
    /// end of the stream is held, this waits for the follower.
    pub(super) fn on_read(
        &mut self,
        stream: &StreamParser,
        position: u64,
        mark: Option<StreamMark>,
    ) -> Flow {
        self.emit_if_batch_begins(stream, position);
        if mark == Some(StreamMark::UnknownFormat) {
            self.emit(MemoryCopyEvent::UnknownFormat);
        }
        if mark == Some(StreamMark::Complete) {
            self.emit(MemoryCopyEvent::Complete { sent: position });
            if self.holds_stream_end {
                return self.wait_for_release();
            }
        }
        Flow::Continue
    }

    /// The parser adds a whole batch to the size of the round as soon as it reads the batch's
    /// header. So a change of the round or of its size means that a batch has begun.
    fn emit_if_batch_begins(&mut self, stream: &StreamParser, position: u64) {
        let round = stream.round();
        if round == self.round {
            return;
        }
        let CopyRound::Pages { number, bytes } = round else {
            return;
        };
        self.round = round;
        self.is_end_emitted = false;
        let rest_of_batch = stream.bytes_until_header();
        self.emit(MemoryCopyEvent::Batch {
            round: number,
            bytes,
            end: position.saturating_add(rest_of_batch),
            is_last: stream.rest_of_round().is_some(),
        });
    }

    /// Called when the piece that ends at `position` has been queued for ssh. If only the tail of a
    /// round is left and the ends of rounds are held, this waits for the follower, once a round.
    ///
    /// The caller lets the queue run empty in the last batch of a round, and always if there are no
    /// receipts. So whenever this emits an event, all up to `position` has gone to ssh.
    pub(super) fn on_queued(&mut self, stream: &StreamParser, position: u64) -> Flow {
        if let Some(last_confirmed) = self.self_confirmed
            && position >= last_confirmed + BYTES_PER_RECEIPT
        {
            self.self_confirmed = Some(position);
            self.emit(MemoryCopyEvent::Confirmed(position));
        }
        let is_tail_reached = stream
            .rest_of_round()
            .is_some_and(|rest| rest <= ROUND_TAIL_BYTES);
        if self.holds_round_ends && is_tail_reached && !self.is_end_emitted {
            self.is_end_emitted = true;
            self.emit(MemoryCopyEvent::RoundEnds { sent: position });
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

/// Passes the reporter's events and the target's receipts to the follower, and releases the stream
/// when the follower allows it.
pub(super) struct Listener<'a> {
    follower: StreamFollower<'a>,
    events: Receiver<MemoryCopyEvent>,
    /// The pipe by which the reporter wakes this thread. `None`: the stream has ended.
    wakeup: Option<PipeReader>,
    /// Lets a waiting reporter go on.
    release: Sender<()>,
    /// The reporter waits to be released.
    is_held: bool,
    /// The last position from a receipt that the follower was told.
    confirmed: u64,
}

impl Listener<'_> {
    /// The descriptor to poll. It becomes readable when there is an event for [`Listener::follow`].
    pub(super) fn wakeup(&self) -> Option<BorrowedFd<'_>> {
        self.wakeup.as_ref().map(AsFd::as_fd)
    }

    /// How soon [`Listener::follow`] must be called again, even if nothing happens.
    /// `Duration::MAX`: no tick is urgent, so the caller's own pace is enough.
    pub(super) fn interval(&self) -> Duration {
        if self.follower.holds_round_ends || self.is_held {
            TICK_INTERVAL
        } else {
            Duration::MAX
        }
    }

    /// Tells the follower what has happened, and releases the stream if the follower allows it.
    /// `confirmed` is the number of bytes that all receipts so far confirm.
    pub(super) fn follow(&mut self, confirmed: u64) -> Flow {
        self.drain_wakeup_pipe();
        if confirmed > self.confirmed {
            self.confirmed = confirmed;
            (self.follower.on_event)(MemoryCopyEvent::Confirmed(confirmed));
        }
        // At a tick the follower checks its deadline, and cancels a last round that is not
        // confirmed in time. So it must know all receipts by then. But it may take long over an
        // event, and meanwhile more receipts arrive than `confirmed` counts. After an event, the
        // tick is therefore left to the next call, which brings a fresh count.
        let mut may_tick = true;
        for event in self.events.try_iter() {
            self.is_held |= match event {
                MemoryCopyEvent::RoundEnds { .. } => true,
                MemoryCopyEvent::Complete { .. } => self.follower.holds_stream_end,
                _ => false,
            };
            // `Confirmed` is the exception. Without receipts the reporter sends it all the time, so
            // there would never be a tick.
            if !matches!(event, MemoryCopyEvent::Confirmed(_)) {
                may_tick = false;
            }
            (self.follower.on_event)(event);
        }
        if may_tick {
            self.tick()
        } else {
            Flow::Continue
        }
    }

    /// Discards the bytes that have woken this thread, and drops the pipe once the reporter has
    /// closed it.
    fn drain_wakeup_pipe(&mut self) {
        if let Some(pipe) = &mut self.wakeup
            && can_read_now(&*pipe)
            && matches!(pipe.read(&mut [0; 4096]), Ok(0))
        {
            self.wakeup = None;
        }
    }

    /// Sends the follower a tick, and does what it answers.
    fn tick(&mut self) -> Flow {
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
        reporter.on_queued(&StreamParser::default(), BYTES_PER_RECEIPT);
        assert_eq!(listener.follow(0), Flow::Stop);
    }
}
