//! What the rounds of a live migration have shown of the guest so far. [`super`] defines the units.
//!
//! A round carries what the guest has changed during the round before. So its size, divided by the
//! work in that earlier round, is the guest's rate. But for two reasons that is only a lower bound:
//!
//! * The stream carries pages in *batches*, and only the last batch of a round makes its size
//!   final. Until then the current round may grow.
//! * A guest that rewrites its whole working set within a round *hides its rate*: a faster one
//!   would cause a round of the same size.

use super::guest_model::{SAME_WITHIN, Sample};
use crate::core::pause::rounds::{FULL_BATCH, LIVE_ROUNDS, MeasuredRound};

/// A round that has at least this fraction of the size of the one before has not shrunk.
const NOT_SHRUNK: f64 = 0.8;

/// The least work that a round counts with, so that nothing is divided by zero.
pub(super) const LEAST_WORK: f64 = 0.001;

/// The rounds of a migration that has at least three.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundsSoFar<'a> {
    /// All rounds, oldest first. The next three fields are the end of this list.
    all: &'a [MeasuredRound],
    before_previous: &'a MeasuredRound,
    pub previous: &'a MeasuredRound,
    /// The round that is under way.
    pub current: &'a MeasuredRound,
    /// In bytes a second.
    pub link_speed: f64,
}

impl<'a> RoundsSoFar<'a> {
    pub(super) fn of(all: &'a [MeasuredRound], link_speed: f64) -> Option<RoundsSoFar<'a>> {
        let [.., before_previous, previous, current] = all else {
            return None;
        };
        Some(RoundsSoFar {
            all,
            before_previous,
            previous,
            current,
            link_speed,
        })
    }

    /// Whether the current round is the third, which is the first that allows a forecast.
    pub(super) fn is_third_round(&self) -> bool {
        self.all.len() == 3
    }

    /// How many live rounds can follow the current one.
    pub(super) fn live_rounds_to_come(&self) -> usize {
        LIVE_ROUNDS.saturating_sub(self.all.len())
    }

    /// Turns bytes into a size: the seconds that the link needs for them.
    pub(super) fn seconds_for(&self, bytes: u64) -> f64 {
        bytes as f64 / self.link_speed
    }

    /// The working set, measured as what the guest changes in a round without a cap.
    pub(super) fn working_set(&self) -> f64 {
        let mut bytes = 0;
        for [earlier, round] in self.all.array_windows() {
            let is_current = std::ptr::eq(round, self.current);
            let is_complete = !is_current || self.current.is_size_final;
            // A complete round that follows one without a cap shows the working set, and replaces
            // what older rounds have shown. Any other round is only a lower bound.
            bytes = if is_complete && !earlier.was_capped() {
                round.bytes
            } else {
                bytes.max(round.bytes)
            };
        }
        self.seconds_for(bytes)
    }

    /// Whether the next round will probably be a single batch, so that its size is final as soon as
    /// it begins. The estimate is that a cap shrinks a round to a third of the working set.
    pub(super) fn first_batch_shows_size(&self) -> bool {
        self.working_set() <= self.seconds_for(3 * FULL_BATCH)
    }

    /// One sample for each round between the first and the current one. The first round has none,
    /// because it carries all of the memory and not the guest's changes.
    pub(super) fn finished_samples(&self) -> Vec<Sample> {
        let finished = &self.all[..self.all.len() - 1];
        let pairs = finished.array_windows();
        pairs
            .map(|[earlier, round]| self.sample(earlier, round))
            .collect()
    }

    /// The sample of the current round, whose size may still grow.
    pub(super) fn current_sample(&self) -> Sample {
        self.sample(self.previous, self.current)
    }

    /// The size of a `round`, with the work that has caused it during the `earlier` one.
    fn sample(&self, earlier: &MeasuredRound, round: &MeasuredRound) -> Sample {
        Sample {
            work: earlier.work().max(LEAST_WORK),
            size: self.seconds_for(round.bytes),
        }
    }

    /// The rates that the previous and the current round show. The true one may be much higher,
    /// because a page counts once however often it was written.
    fn latest_rates(&self) -> [f64; 2] {
        let previous_sample = self.sample(self.before_previous, self.previous);
        [previous_sample, self.current_sample()].map(|sample| sample.size / sample.work)
    }

    /// The higher of the latest rates. The guest is at least so fast.
    pub(super) fn measured_rate(&self) -> f64 {
        let [by_previous, by_current] = self.latest_rates();
        by_previous.max(by_current)
    }

    /// Whether the guest may be rewriting its whole working set in each round, and so may be much
    /// faster than [`Self::measured_rate`].
    pub(super) fn guest_hides_its_rate(&self) -> bool {
        // The rounds of such a guest all have about the same size.
        if !has_shrunk(self.current, self.previous) {
            return true;
        }
        // The current round is smaller so far, but it may still grow. Until its size is final, the
        // previous round must have shrunk, too.
        if !has_shrunk(self.previous, self.before_previous) && !self.current.is_size_final {
            return true;
        }
        // Such a guest also changes nearly as much in a short round as in a long one. So its rate
        // seems to rise as the rounds get shorter. After a round with a cap that proves nothing:
        // any guest seems faster then, because it has written fewer pages twice.
        let [by_previous, by_current] = self.latest_rates();
        by_current > SAME_WITHIN * by_previous && !self.previous.was_capped()
    }
}

fn has_shrunk(round: &MeasuredRound, earlier: &MeasuredRound) -> bool {
    (round.bytes as f64) < NOT_SHRUNK * earlier.bytes as f64
}
