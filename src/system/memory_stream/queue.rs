//! A queue that carries pieces of the memory stream from one thread to another.
//!
//! On the source, xl alternates between mapping 4 MiB of the guest's memory and writing them. On
//! the target, it alternates between reading and mapping. With such a queue at each end, the wire
//! has work while xl maps.
//!
//! One thread fills a [`Piece`], a buffer for one frame, and pushes it into the [`QueueInlet`]. The
//! other takes it from the [`QueueOutlet`], passes it on, and gives the buffer back. So the inlet
//! can use it again, and knows how much is still queued.

use crate::core::memory_stream::frames::{MAX_FRAME_CONTENT, Piece};
use crate::core::memory_stream::pace::MAX_QUEUED_BYTES;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The most pieces in a queue. A limit on the bytes alone would not bound the memory, since a short
/// piece takes as much of it as a full one. This many can hold twice [`MAX_QUEUED_BYTES`].
const MOST_PIECES: usize = 2 * MAX_QUEUED_BYTES / MAX_FRAME_CONTENT;

/// Makes the two ends of a queue. Each piece travels with a label of the type `T`.
pub(super) fn queue<T>() -> (QueueInlet<T>, QueueOutlet<T>) {
    let (to_outlet, waiting) = channel();
    let (to_inlet, done) = channel();
    let inlet = QueueInlet {
        to_outlet,
        done,
        spare: Vec::new(),
        queued_pieces: 0,
        queued_bytes: 0,
    };
    (inlet, QueueOutlet { waiting, to_inlet })
}

/// The end of the thread that fills the pieces.
pub(super) struct QueueInlet<T> {
    to_outlet: Sender<(Piece, T)>,
    /// The pieces that the outlet gives back.
    done: Receiver<Piece>,
    spare: Vec<Piece>,
    /// The number of pieces that the outlet has not given back yet.
    queued_pieces: usize,
    /// The length of their content.
    queued_bytes: usize,
}

impl<T> QueueInlet<T> {
    /// A piece to fill. The one that was used last is most likely still in the processor's cache.
    pub(super) fn spare_piece(&mut self) -> Piece {
        while let Ok(piece) = self.done.try_recv() {
            self.take_back(piece);
        }
        self.spare.pop().unwrap_or_default()
    }

    /// Adds a piece, and waits until at most `max_bytes` are left in the queue. With 0, the outlet
    /// has then finished this piece. Returns `None` if the outlet has ended.
    pub(super) fn push(&mut self, piece: Piece, label: T, max_bytes: usize) -> Option<()> {
        self.queued_pieces += 1;
        self.queued_bytes += piece.content().len();
        self.to_outlet.send((piece, label)).ok()?;
        while self.queued_bytes > max_bytes || self.queued_pieces >= MOST_PIECES {
            let piece = self.done.recv().ok()?;
            self.take_back(piece);
        }
        Some(())
    }

    fn take_back(&mut self, piece: Piece) {
        self.queued_pieces -= 1;
        self.queued_bytes -= piece.content().len();
        self.spare.push(piece);
    }
}

/// The end of the thread that passes the pieces on.
pub(super) struct QueueOutlet<T> {
    waiting: Receiver<(Piece, T)>,
    to_inlet: Sender<Piece>,
}

impl<T> QueueOutlet<T> {
    /// Passes on each piece, until that fails or the inlet has ended and the queue is empty.
    pub(super) fn drain<E>(self, mut pass_on: impl FnMut(&mut Piece, T) -> Result<(), E>) {
        for (mut piece, label) in self.waiting {
            if pass_on(&mut piece, label).is_err() {
                return;
            }
            let _ = self.to_inlet.send(piece);
        }
    }
}
