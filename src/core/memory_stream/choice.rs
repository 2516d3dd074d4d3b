//! Chooses for each piece of a migration's memory stream how it is compressed: its *packing*.
//!
//! The source cuts the stream into *pieces*, and sends each as one *frame*. The target sends
//! *receipts* for what has arrived. The bytes without a receipt show how much work the link has.
//!
//! The idea is to compress only in time that would otherwise be spent waiting for the link:
//!
//! * While the link keeps up, pieces are sent plain, unless they are mostly empty.
//! * When it is *busy* ([`BUSY_LINK`]), they get LZ4.
//! * When it stays *full* even so ([`FULL_LINK`]), they get zstd, which is slower but packs better.
//!
//! When the processor falls behind, the link runs empty and the choice goes back down. So no speed
//! has to be known or measured.

use crate::core::memory_stream::frames::Packing;
use crate::core::memory_stream::options::Compression;
use std::collections::VecDeque;

const KIB: u64 = 1024;

/// With so many bytes of the stream on their way, the link has work for longer than it takes to
/// compress a piece. A slow link fills ssh's window of 2 MiB and the pipe before it. A fast one,
/// where ssh itself is the limit and needs the processors, stays below.
const BUSY_LINK: u64 = 2048 * KIB;

/// With so many bytes on their way after compression, the link has work for longer than zstd takes
/// for a piece. It cannot be compared with [`BUSY_LINK`], which counts bytes before compression.
const FULL_LINK: u64 = 1536 * KIB;

/// zstd is used only when so many pieces in a row have found the link busy. By then, LZ4 has had
/// the time to empty it.
const BUSY_PIECES: u32 = 16;

/// After a piece has had to wait ([`Backlog::has_waited`]), the link counts as busy for so many
/// pieces. A single wait thus does not make it busy for long enough to get zstd.
const BUSY_PIECES_AFTER_WAIT: u32 = BUSY_PIECES;

/// After a piece has had to wait, the link counts as full for so many pieces.
const FULL_PIECES_AFTER_WAIT: u32 = 4;

/// After pieces that compression did not make shorter, at most so many are sent without trying it.
const MOST_SKIPPED: u32 = 16;

/// How far the source is ahead of the link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backlog {
    /// Bytes of the stream without a receipt.
    pub in_flight: u64,
    /// This piece had to wait for a receipt, or for the bandwidth limit.
    pub has_waited: bool,
}

/// Chooses the packing of each piece of one stream.
#[derive(Debug)]
pub(crate) struct PackingChooser {
    mode: Compression,
    unconfirmed: UnconfirmedPieces,
    /// How many pieces have come since the last one that had to wait. `u32::MAX` if none has.
    pieces_since_wait: u32,
    /// How many pieces in a row have found the link busy.
    busy_pieces: u32,
    backoff: Backoff,
}

impl PackingChooser {
    pub(crate) fn new(mode: Compression) -> PackingChooser {
        PackingChooser {
            mode,
            unconfirmed: UnconfirmedPieces::default(),
            pieces_since_wait: u32::MAX,
            busy_pieces: 0,
            backoff: Backoff::default(),
        }
    }

    /// The packing of the next piece. Call it once for each piece, and then `record_sent`.
    pub(crate) fn choose(&mut self, backlog: Backlog, piece: &[u8]) -> Packing {
        let by_link = self.packing_for_backlog(backlog);
        // The packing if the piece is compressed at all.
        let compressed = by_link.max(Packing::Lz4);
        match self.mode {
            Compression::Never => Packing::Plain,
            Compression::Always => compressed,
            Compression::Auto if is_mostly_empty(piece) => compressed,
            Compression::Auto if by_link > Packing::Plain && self.backoff.take_turn() => compressed,
            Compression::Auto => Packing::Plain,
        }
    }

    /// Records a piece that was sent: its packing, its length, and the length of its frame.
    pub(crate) fn record_sent(
        &mut self,
        packing: Packing,
        piece_length: usize,
        frame_length: usize,
    ) {
        if packing != Packing::Plain {
            self.backoff.record_attempt(frame_length < piece_length);
        }
        // Without compression the backlog does not matter, and there may be no receipts at all.
        if self.mode != Compression::Never {
            self.unconfirmed
                .add(piece_length as u64, frame_length as u64);
        }
    }

    /// The strongest packing that the link leaves time for. Call it once for each piece, because it
    /// also counts the pieces.
    fn packing_for_backlog(&mut self, backlog: Backlog) -> Packing {
        self.unconfirmed.keep_last(backlog.in_flight);
        self.pieces_since_wait = if backlog.has_waited {
            0
        } else {
            self.pieces_since_wait.saturating_add(1)
        };
        if backlog.in_flight < BUSY_LINK && self.pieces_since_wait >= BUSY_PIECES_AFTER_WAIT {
            self.busy_pieces = 0;
            return Packing::Plain;
        }
        self.busy_pieces = self.busy_pieces.saturating_add(1);
        let is_full =
            self.unconfirmed.wire >= FULL_LINK || self.pieces_since_wait < FULL_PIECES_AFTER_WAIT;
        if is_full && self.busy_pieces > BUSY_PIECES {
            Packing::Zstd
        } else {
            Packing::Lz4
        }
    }
}

/// The pieces without a receipt. Receipts count bytes of the stream, and the link carries frames.
#[derive(Debug, Default)]
struct UnconfirmedPieces {
    /// The length of each in the stream and on the wire, the oldest first.
    pieces: VecDeque<(u64, u64)>,
    /// The sums of these two lengths.
    stream: u64,
    wire: u64,
}

impl UnconfirmedPieces {
    fn add(&mut self, stream: u64, wire: u64) {
        self.pieces.push_back((stream, wire));
        self.stream += stream;
        self.wire += wire;
    }

    /// Drops the oldest pieces, which have their receipts, until at most so many bytes are left.
    fn keep_last(&mut self, bytes_of_stream: u64) {
        while self.stream > bytes_of_stream
            && let Some((stream, wire)) = self.pieces.pop_front()
        {
            self.stream -= stream;
            self.wire -= wire;
        }
    }
}

/// Spares the processor the attempts to compress memory that is encrypted or compressed already.
#[derive(Debug, Default)]
struct Backoff {
    /// How many attempts in a row have not made their piece shorter.
    failures: u32,
    /// How many pieces are sent plain before the next attempt.
    to_skip: u32,
}

impl Backoff {
    /// Whether to try compressing this piece. If not, the piece is counted as skipped.
    fn take_turn(&mut self) -> bool {
        let is_due = self.to_skip == 0;
        self.to_skip = self.to_skip.saturating_sub(1);
        is_due
    }

    fn record_attempt(&mut self, has_shrunk: bool) {
        self.failures = if has_shrunk {
            0
        } else {
            self.failures.saturating_add(1)
        };
        // A single failure skips nothing. Every second one in a row skips one piece more.
        self.to_skip = (self.failures / 2).min(MOST_SKIPPED);
    }
}

/// Whether at least 15 in 16 bytes of a sample of the piece are zero. Empty pages take less time to
/// compress than to encrypt.
fn is_mostly_empty(piece: &[u8]) -> bool {
    // The step is a prime, so that the sample does not always meet the same field of a table.
    let sample = piece.iter().step_by(509);
    let size = sample.len();
    sample.filter(|byte| **byte != 0).count() <= size / 16
}

#[cfg(test)]
mod tests {
    use super::*;
    use Packing::{Lz4, Plain, Zstd};

    const PIECE: usize = 128 * 1024;
    const PIECES: usize = 6400;

    const IDLE: Backlog = Backlog {
        in_flight: 0,
        has_waited: false,
    };
    const WAITED: Backlog = Backlog {
        has_waited: true,
        ..IDLE
    };

    /// A model. Speeds are in MiB/s. LZ4 leaves a half, and zstd three eighths at half its speed.
    #[derive(Debug, Clone, Copy)]
    struct Model {
        link: f64,
        lz4: f64,
        /// In pieces.
        window: usize,
    }

    impl Model {
        /// The seconds that a piece takes in the processor, and the length of its frame.
        fn cost(self, packing: Packing) -> (f64, usize) {
            match packing {
                Plain => (0.0, PIECE),
                Lz4 => (mib(PIECE) / self.lz4, PIECE / 2),
                Zstd => (2.0 * mib(PIECE) / self.lz4, PIECE / 8 * 3),
            }
        }

        fn seconds_with(self, packing: Packing) -> f64 {
            let (work, frame) = self.cost(packing);
            PIECES as f64 * work.max(mib(frame) / self.link)
        }

        /// The seconds that the copy takes, and what was chosen.
        fn copy(self) -> (f64, Vec<Packing>) {
            let mut chooser = PackingChooser::new(Compression::Auto);
            let (mut now, mut link_is_free) = (0.0_f64, 0.0_f64);
            let (mut arrivals, mut chosen) = (VecDeque::new(), Vec::new());
            for _ in 0..PIECES {
                arrivals.retain(|arrival| *arrival > now);
                let has_waited = arrivals.len() >= self.window;
                if has_waited {
                    now = arrivals.pop_front().unwrap();
                }
                let backlog = Backlog {
                    in_flight: (arrivals.len() * PIECE) as u64,
                    has_waited,
                };
                let packing = chooser.choose(backlog, b"data");
                let (work, frame) = self.cost(packing);
                chooser.record_sent(packing, PIECE, frame);
                now += work;
                link_is_free = link_is_free.max(now) + mib(frame) / self.link;
                arrivals.push_back(link_is_free);
                chosen.push(packing);
            }
            (link_is_free, chosen)
        }

        fn share_of(self, packing: Packing) -> f64 {
            let (_, chosen) = self.copy();
            chosen.iter().filter(|choice| **choice == packing).count() as f64 / PIECES as f64
        }
    }

    fn mib(bytes: usize) -> f64 {
        bytes as f64 / 1_048_576.0
    }

    fn link_of(link: f64) -> Model {
        Model {
            link,
            lz4: 550.0,
            window: 48,
        }
    }

    #[test]
    fn it_is_as_fast_as_the_best_fixed_choice_on_any_link() {
        // The link includes ssh, and no processor encrypts ten times as fast as it compresses.
        for lz4 in [50.0, 200.0, 550.0] {
            for link in [1.0, 10.0, 112.0, 300.0, 10.0 * lz4] {
                for window in [48, 192] {
                    let model = Model { link, lz4, window };
                    let [plain, fast, strong] = [Plain, Lz4, Zstd].map(|it| model.seconds_with(it));
                    let (seconds, _) = model.copy();
                    assert!(seconds < plain.min(fast).min(strong) * 1.02, "{model:?}");
                }
            }
        }
    }

    #[test]
    fn the_slower_the_link_the_stronger_the_compression() {
        assert!(link_of(50.0).share_of(Zstd) > 0.99);
        assert!(link_of(270.0).share_of(Lz4) > 0.9);
        assert!(link_of(5500.0).share_of(Plain) > 0.9);
    }

    #[test]
    fn a_small_window_on_a_slow_link_is_no_idle_link() {
        let model = Model {
            window: 3,
            ..link_of(1.0)
        };
        assert!(model.share_of(Zstd) > 0.99);
    }

    #[test]
    fn with_an_idle_link_only_empty_pages_and_a_wait_are_reasons() {
        let first = |mode, backlog, piece: &[u8]| PackingChooser::new(mode).choose(backlog, piece);
        let (empty, full) = ([0; 65536], [1; 65536]);
        assert_eq!(first(Compression::Auto, IDLE, &empty), Lz4);
        assert_eq!(first(Compression::Auto, WAITED, &full), Lz4);
        assert_eq!(first(Compression::Auto, IDLE, &full), Plain);
        assert_eq!(first(Compression::Always, IDLE, &full), Lz4);
        assert_eq!(first(Compression::Never, WAITED, &empty), Plain);
    }

    #[test]
    fn noise_is_seldom_tried_and_what_follows_it_soon() {
        let (mut chooser, mut attempts) = (PackingChooser::new(Compression::Auto), 0);
        for _ in 0..1000 {
            let packing = chooser.choose(WAITED, b"data");
            chooser.record_sent(packing, 100, 116);
            attempts += u32::from(packing != Plain);
        }
        assert!((50..100).contains(&attempts), "{attempts}");
        assert_eq!(chooser.choose(WAITED, &[0; 4096]), Zstd);
        assert!((0..=MOST_SKIPPED).any(|_| chooser.choose(WAITED, b"data") == Zstd));
        chooser.record_sent(Zstd, 100, 50);
        assert_eq!(chooser.choose(WAITED, b"data"), Zstd);
    }
}
