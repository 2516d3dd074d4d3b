//! The thread that packs the pieces of the memory stream, and writes them to ssh.
//!
//! Two things make it wait. One is the bandwidth limit. The other is the *window*, a limit on the
//! bytes that were sent and that no receipt of the target has confirmed yet. Whatever is under way
//! when the domU is suspended makes its pause longer.

use crate::core::memory_stream::choice::{Backlog, PackingChooser};
use crate::core::memory_stream::frames::{FrameEncoder, Piece};
use crate::core::memory_stream::options::{Compression, WireOptions};
use crate::core::memory_stream::receipts::RecentReceipts;
use crate::core::memory_stream::stream::CopyRound;
use crate::core::memory_stream::{WireTotals, pace};
use crate::system::memory_stream::bandwidth::Bandwidth;
use crate::system::memory_stream::intake::PieceLabel;
use crate::system::memory_stream::return_path::ReturnPath;
use crate::system::real::{RealSystem, steady_now};
use std::fs::File;
use std::io::{self, Write};
use std::process::ChildStdin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long the sending thread waits before it fetches receipts itself.
const RECEIPTS_ARE_LATE: Duration = Duration::from_millis(2);

pub(super) struct PieceSender {
    to_ssh: ChildStdin,
    totals: TotalsCounter,

    // Compression.
    compression: Compression,
    chooser: PackingChooser,
    encoder: FrameEncoder,

    // The bandwidth limit.
    bandwidth: Option<Bandwidth>,
    /// The last piece had to wait for that limit.
    was_throttled: bool,

    // The receipts.
    /// Each message is a number of newly confirmed bytes.
    receipts: Receiver<u64>,
    /// Feeds `receipts`, whenever a thread has it forward the target's answers.
    return_path: ReturnPath,
    /// The bytes of the stream that the target has confirmed.
    confirmed: u64,
    recent_receipts: RecentReceipts,
    /// The times in `recent_receipts` count from this moment.
    began: Instant,
    /// Tells the thread that reads from xl how many bytes may wait in the queue.
    pub read_ahead: Arc<AtomicUsize>,
}

impl PieceSender {
    pub(super) fn new(
        real: &RealSystem,
        to_ssh: ChildStdin,
        options: &WireOptions,
        receipts: Receiver<u64>,
        return_path: ReturnPath,
        totals: TotalsCounter,
    ) -> PieceSender {
        let compression = options.compress.unwrap_or_default();
        PieceSender {
            to_ssh,
            totals,
            compression,
            chooser: PackingChooser::new(compression),
            encoder: FrameEncoder::default(),
            bandwidth: options.limit().map(|rate| Bandwidth::new(real, rate)),
            was_throttled: false,
            receipts,
            return_path,
            confirmed: 0,
            recent_receipts: RecentReceipts::default(),
            began: steady_now(),
            read_ahead: Arc::new(AtomicUsize::new(0)),
        }
    }

    /// Waits until the piece may go, packs it, and writes it to ssh.
    pub(super) fn send(&mut self, piece: &mut Piece, place: PieceLabel) -> io::Result<()> {
        let mut backlog = self.wait_for_room(place.round);
        // A wait for a receipt tells the chooser of the compression that the link is full. So does
        // a wait for the bandwidth limit.
        backlog.has_waited |= self.was_throttled;
        let length = piece.content().len();
        let packing = self.chooser.choose(backlog, piece.content());
        let bytes = match self.compression {
            Compression::Never => piece.content(),
            Compression::Auto | Compression::Always => self.encoder.encode_in_place(piece, packing),
        };
        self.chooser.record_sent(packing, length, bytes.len());
        self.totals.add(length, bytes.len());
        // The totals are reported before the last piece is written, because xl does not wait for
        // this process to end.
        if place.is_end {
            self.totals.report_once();
        }
        self.to_ssh.write_all(bytes)?;
        // The limit holds at most for the first two rounds, which have the bulk of the memory. The
        // others go at full speed, to keep the pause short.
        self.was_throttled = match &mut self.bandwidth {
            Some(limit) if pace::is_bandwidth_limited(place.round) => limit.throttle(bytes.len()),
            _ => false,
        };
        Ok(())
    }

    /// Waits while the target is too far behind. Returns how far it is. Without frames it does not
    /// wait: the channel of the receipts is closed from the start.
    fn wait_for_room(&mut self, round: CopyRound) -> Backlog {
        self.confirm(self.receipts.try_iter().sum());
        let sent = self.totals.memory_sent();
        let mut has_waited = false;
        while sent.saturating_sub(self.confirmed) >= self.window(round)
            && let Some(bytes) = self.next_receipt()
        {
            self.confirm(bytes);
            has_waited = true;
        }
        Backlog {
            in_flight: sent.saturating_sub(self.confirmed),
            has_waited,
        }
    }

    /// Waits for the next receipt. `None`: no more will come.
    fn next_receipt(&self) -> Option<u64> {
        loop {
            match self.receipts.recv_timeout(RECEIPTS_ARE_LATE) {
                Ok(bytes) => return Some(bytes),
                Err(RecvTimeoutError::Timeout) => {
                    // The supervising thread may be busy with the follower, so this one reads the
                    // answers itself. That puts their receipts into the channel for the next turn.
                    // It gives `None` if the return path is closed.
                    self.return_path.forward_answers()?;
                }
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    /// Counts the bytes of a receipt, and adapts the read-ahead to the recent receipts.
    fn confirm(&mut self, bytes: u64) {
        if bytes > 0 {
            self.confirmed += bytes;
            self.recent_receipts.add(steady_now() - self.began, bytes);
            let read_ahead = pace::read_ahead(&self.recent_receipts);
            self.read_ahead.store(read_ahead, Ordering::Relaxed);
        }
    }

    /// How many bytes may be under way, which means sent and not yet confirmed.
    fn window(&mut self, round: CopyRound) -> u64 {
        let limit_of_round = pace::window(round, self.confirmed);
        // This is what the link has carried in the last moments, so a slow link gets less.
        let limit_of_link = self.recent_receipts.window(steady_now() - self.began);
        limit_of_round.min(limit_of_link)
    }
}

/// Counts what is sent, and writes it to xl's log once. Its clones share the count.
#[derive(Clone)]
pub(super) struct TotalsCounter(Arc<Mutex<TotalsAndLog>>);

struct TotalsAndLog {
    totals: WireTotals,
    /// `None` once the totals were reported.
    log: Option<File>,
}

impl TotalsCounter {
    pub(super) fn new(log: File) -> TotalsCounter {
        TotalsCounter(Arc::new(Mutex::new(TotalsAndLog {
            totals: WireTotals::default(),
            log: Some(log),
        })))
    }

    /// Counts a piece that has `memory` bytes as xl wrote it, and `wire` bytes as it is sent.
    fn add(&self, memory: usize, wire: usize) {
        let mut counted = self.lock();
        counted.totals.memory += memory as u64;
        counted.totals.wire += wire as u64;
    }

    /// The bytes sent so far, as xl wrote them.
    fn memory_sent(&self) -> u64 {
        self.lock().totals.memory
    }

    pub(super) fn report_once(&self) {
        let mut counted = self.lock();
        if let Some(mut log) = counted.log.take() {
            let _ = log.write_all(format!("{}\n", counted.totals).as_bytes());
        }
    }

    fn lock(&self) -> MutexGuard<'_, TotalsAndLog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
