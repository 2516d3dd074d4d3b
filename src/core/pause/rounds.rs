//! Measures the rounds of a live migration and the speed of the link, for the controller of
//! `--max-pause`, which slows the guest with a CPU cap so that its last round is short.
//!
//! Xen writes the pages of a round in *batches*. A *position* is a count of bytes in the memory
//! stream, and the target sends a *receipt* for the position that it has reached. Rounds are
//! numbered from 1.
//!
//! A guest changes less memory while it has a cap, so a round is also measured in *work*: the
//! seconds that the guest would have needed at full speed. Two seconds at a quarter of its speed
//! are half a second of work. The names `MAX_BATCH_SIZE` and `SPP_…` are from Xen's source.

use crate::core::memory_stream::receipts::BYTES_PER_RECEIPT;
use std::time::Duration;

/// The most rounds that Xen copies while the guest runs (`SPP_MAX_ITERATIONS`).
pub(super) const LIVE_ROUNDS: usize = 5;

/// The bytes of a full batch (`MAX_BATCH_SIZE` pages).
pub(super) const FULL_BATCH: u64 = 1024 * 4096;

/// The bytes of `SPP_TARGET_DIRTY_COUNT` pages. After a smaller round, Xen suspends the guest.
const FEW_PAGES: u64 = 50 * 4096;

/// The shortest time over which the speed is measured. Receipts come in bursts.
const SHORTEST_MEASUREMENT: Duration = Duration::from_millis(100);

/// The size and duration of one round.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MeasuredRound {
    pub bytes: u64,
    /// The round's last batch has begun, so it gets no larger.
    pub is_size_final: bool,
    /// The seconds that it has lasted.
    pub elapsed: f64,
    /// The seconds in which the guest had no cap.
    uncapped_seconds: f64,
    /// What the seconds with a cap amount to at full speed.
    capped_work: f64,
}

impl MeasuredRound {
    /// A round that has just begun.
    pub(super) fn starting_with(bytes: u64) -> MeasuredRound {
        MeasuredRound {
            bytes,
            ..MeasuredRound::default()
        }
    }

    pub(super) fn was_capped(&self) -> bool {
        self.capped_work > 0.0
    }

    /// The time in which the guest would have changed as much at full speed.
    pub(super) fn work(&self) -> f64 {
        self.work_with(1.0)
    }

    /// Like `work`, for a guest that keeps this many processors busy. Only the time without a cap
    /// is multiplied, because a cap is a share of a single processor.
    pub(super) fn work_with(&self, processors: f64) -> f64 {
        self.capped_work + self.uncapped_seconds * processors
    }
}

/// A position that the target has confirmed, and when.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Receipt {
    pub time: Duration,
    pub position: u64,
}

/// All rounds of one migration so far.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The rounds in order. The last one is under way.
    pub all: Vec<MeasuredRound>,
    /// The position in the stream at which the newest batch ends.
    pub newest_batch_end: u64,
    /// The newest receipt.
    pub receipt: Receipt,
    /// The part of its speed that the guest has; `None`: no cap.
    pub speed_share: Option<f64>,
    /// The time up to which [`Rounds::count_time_until`] has counted.
    counted_until: Duration,
    /// The number of the round from which the link's speed is measured. The speed is needed to
    /// predict the last copy, so the rounds that pass at another speed are left out.
    first_measured_round: usize,
    /// The position in the stream at which that round begins.
    measured_from: Option<u64>,
    /// The first receipt at or after `measured_from`. The measurement begins with it.
    first_receipt: Option<Receipt>,
}

impl Rounds {
    /// Begins a migration. The speed is measured from the second round, because the first is full
    /// of empty pages. A bandwidth limit holds only for the first two rounds, so with one the speed
    /// is measured from the third.
    pub(super) fn new(has_bwlimit: bool) -> Rounds {
        Rounds {
            first_measured_round: if has_bwlimit { 3 } else { 2 },
            ..Rounds::default()
        }
    }

    /// Adds the time since the last call to the round that is under way.
    pub(super) fn count_time_until(&mut self, now: Duration) {
        let seconds = now.saturating_sub(self.counted_until).as_secs_f64();
        self.counted_until = now;
        if let Some(round) = self.all.last_mut() {
            round.elapsed += seconds;
            match self.speed_share {
                Some(share) => round.capped_work += seconds * share,
                None => round.uncapped_seconds += seconds,
            }
        }
    }

    /// Records a batch of round `number`. With it the round has `bytes` in all, and the stream
    /// reaches the position `end`. `is_last`: it is the last batch of its round.
    pub(super) fn add_batch(&mut self, number: usize, bytes: u64, end: u64, is_last: bool) {
        if number >= self.first_measured_round {
            self.measured_from.get_or_insert(self.newest_batch_end);
        }
        // Rounds of a few pages can pass unseen.
        self.all.resize(number, MeasuredRound::default());
        if let Some(round) = self.all.last_mut() {
            (round.bytes, round.is_size_final) = (bytes, is_last);
        }
        self.newest_batch_end = end;
    }

    /// Records a receipt of the target.
    pub(super) fn confirm(&mut self, time: Duration, position: u64) {
        self.receipt = Receipt { time, position };
        if self.measured_from.is_some_and(|from| position >= from) {
            self.first_receipt.get_or_insert(self.receipt);
        }
    }

    /// The speed of the link, in bytes of memory a second. `None`: too little was measured.
    pub(super) fn link_speed(&self) -> Option<f64> {
        let first = self.first_receipt?;
        let bytes = self.receipt.position.saturating_sub(first.position);
        let time = self.receipt.time.saturating_sub(first.time);
        (bytes >= 2 * BYTES_PER_RECEIPT && time >= SHORTEST_MEASUREMENT)
            .then(|| bytes as f64 / time.as_secs_f64())
    }

    /// Whether no more receipts are due for the stream up to `position`. The target sends one for
    /// every `BYTES_PER_RECEIPT` bytes, so a smaller rest gets none.
    pub(super) fn has_all_receipts_for(&self, position: u64) -> bool {
        position < self.receipt.position + BYTES_PER_RECEIPT
    }

    /// Whether the guest is suspended after round `number`, which must have ended.
    pub(super) fn is_last_live(&self, number: usize) -> bool {
        let is_small = |round: &MeasuredRound| round.bytes < FEW_PAGES;
        // The first round has all of the memory, so only later ones show what the guest changes.
        number >= LIVE_ROUNDS || (number >= 2 && self.all.get(number - 1).is_some_and(is_small))
    }
}
