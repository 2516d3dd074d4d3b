//! Reads the memory stream from `xl migrate` on the source, in pieces, and puts them into the queue
//! from which another thread sends them to ssh.
//!
//! On the way it parses the stream, and tells the [`Reporter`] how far each round is. The reporter
//! passes that on to the code that watches the migration, and can block this thread or stop it.
//! While this thread does not read, xl has to wait.
//!
//! The reporter is told how many bytes xl has written. Those bytes count as under way until the
//! target confirms them with a *receipt*, whether they are on the wire or still in the queue. So
//! `--max-pause` takes the queue into account too.
//!
//! The watching code can have the stream held at two places:
//!
//! * Shortly before the end of a round. xl may suspend the guest as soon as it has written a round,
//!   and what is still under way then adds to the pause. Holding back the end lets the watching
//!   code choose that moment.
//! * At the end of the whole stream, for a last check before the handover.

use crate::core::memory_stream::pace;
use crate::core::memory_stream::stream::{CopyRound, StreamMark, StreamParser};
use crate::system::Flow;
use crate::system::memory_stream::events::Reporter;
use crate::system::memory_stream::queue::QueueInlet;
use crate::system::memory_stream::read_some;
use std::fs::File;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What the sending thread is told about each piece.
#[derive(Clone, Copy)]
pub(super) struct PieceLabel {
    /// The round in which the piece ends.
    pub round: CopyRound,
    /// The piece has the last byte of the memory stream.
    pub is_end: bool,
}

/// Reads until the stream ends or is stopped. Each piece is passed on as soon as it is read,
/// because after some of them xl waits for an answer.
///
/// `read_ahead` is how many bytes may wait in the queue. The sending thread updates it from the
/// receipts, see [`pace::read_ahead`].
pub(super) fn read_stream(
    mut from_xl: File,
    mut queue: QueueInlet<PieceLabel>,
    read_ahead: &AtomicUsize,
    mut reporter: Reporter,
) {
    let mut parser = StreamParser::default();
    let mut total_bytes = 0;
    loop {
        let mut piece = queue.spare_piece();
        // If the reporter is to hold back the end of a round, that end must stay with xl. So
        // near it, only a part of the buffer may be filled.
        let room = reporter.fillable_part(&parser, piece.buffer_mut());
        let Some(length) = read_some(&mut from_xl, room).map(<[u8]>::len) else {
            return;
        };
        piece.set_length(length);
        total_bytes += length as u64;

        // The parser stops early only at a mark: the end of the stream, or an unknown format.
        // Nothing is left to parse after either, and the piece is passed on whole.
        let (_bytes_before_mark, mark) = parser.feed(piece.content());
        let label = PieceLabel {
            round: parser.round(),
            is_end: mark == Some(StreamMark::Complete),
        };
        // With 0, this thread reads on only when the queue is empty. That holds in the last batch
        // of a round, because the domU may be suspended after that, and what still waits would add
        // to its pause. It also holds before the first page of memory, and after the last.
        let most_queued = if pace::may_read_ahead(&parser) {
            read_ahead.load(Ordering::Relaxed)
        } else {
            0
        };
        // At the end of the stream, this can block until the watching code has made its check
        // before the handover. The last piece is not queued until then, so the target cannot
        // finish. `Stop` means that the watching side has ended instead.
        if reporter.on_read(&parser, total_bytes, mark) == Flow::Stop {
            return;
        }

        // This waits until at most `most_queued` bytes are left in the queue.
        let has_sender_ended = queue.push(piece, label, most_queued).is_none();
        if has_sender_ended {
            return;
        }
        // If only the end of a round is left, this can block until the watching code lets xl go
        // on. Nothing is read meanwhile, so xl cannot finish the round.
        if reporter.on_queued(&parser, total_bytes) == Flow::Stop {
            return;
        }
    }
}
