//! Reads the memory stream from `xl migrate`, and follows its rounds.
//!
//! Positions count what xl has written, and only the target's receipts confirm them. So bytes that
//! wait in the queue count as under way, like those on the wire, also for `--max-pause`.

use crate::core::migration::stream::{CopyRound, StreamMark, StreamParser};
use crate::core::wire::pace;
use crate::system::Flow;
use crate::system::wire::events::Reporter;
use crate::system::wire::queue::QueueInlet;
use crate::system::wire::read_some;
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Where in the stream a piece ends.
#[derive(Clone, Copy)]
pub(super) struct StreamPosition {
    pub round: CopyRound,
    /// The piece has the last byte of the memory stream.
    pub is_end: bool,
}

/// The thread that reads from xl, and puts the pieces into the queue for ssh.
pub(super) struct StreamReader {
    pub from: File,
    pub queue: QueueInlet<StreamPosition>,
    /// The latest [`pace::read_ahead`], from the thread that gets the receipts.
    pub read_ahead: Arc<AtomicUsize>,
    pub reporter: Reporter,
}

impl StreamReader {
    /// Passes on each piece as soon as it is read: after some of them xl waits for an answer.
    pub(super) fn run(mut self) {
        let mut stream = StreamParser::default();
        let mut position = 0;
        loop {
            let mut piece = self.queue.spare_piece();
            let room = self.reporter.fillable_part(&stream, piece.buffer_mut());
            let Some(length) = read_some(&mut self.from, room).map(<[u8]>::len) else {
                return;
            };
            piece.set_length(length);
            position += length as u64;
            let (_, mark) = stream.feed(piece.content());
            let place = StreamPosition {
                round: stream.round(),
                is_end: mark == Some(StreamMark::Complete),
            };
            let most_queued = self.most_queued(&stream);
            if self.reporter.on_read(&stream, position, mark) == Flow::Stop
                || self.queue.push(piece, place, most_queued).is_none()
                || self.reporter.on_sent(&stream, position) == Flow::Stop
            {
                return;
            }
        }
    }

    fn most_queued(&self, stream: &StreamParser) -> usize {
        if pace::may_read_ahead(stream) {
            self.read_ahead.load(Ordering::Relaxed)
        } else {
            0
        }
    }
}
