//! Predicts how long the last copy of a live migration will take, for which the guest is paused,
//! and finds the highest cap that keeps it short. The controller of `--max-pause` asks it.
//!
//! Xen copies the memory in up to five *live rounds* while the guest runs. Then it suspends the
//! guest and makes the *last copy*. Each of these carries what the guest has changed during the
//! round before. A cap leaves the guest only a *share* of its speed, so it changes less. The plan
//! gives the guest the same share in all rounds that are left, because that slows it the least.
//!
//! # Units
//!
//! * A **size** is the seconds that the link needs for so many bytes. The **limit** of
//!   `--max-pause` is therefore the largest size that the last copy may have.
//! * **Work** is the guest's running time, as seconds at full speed.
//! * A **rate** is how fast the guest changes memory, as a multiple of the link's speed.
//! * The **working set** is the size of all pages that the guest keeps rewriting. No round after
//!   the first is expected to be larger.
//!
//! For example, a guest with the rate 4 and a share of 10% does 0.2 s of work in a round of 2 s. So
//! the next round has the size 0.8 s, and the one after it 0.32 s.
//!
//! # The steps of a forecast
//!
//! 1. [`RoundsSoFar`] says what the measurements show. That is often only a lower bound.
//! 2. [`GuestGuesses`] fills the gaps with guesses. Each is a [`GuestModel`], which says how much
//!    the guest changes in a given work.
//! 3. This file plays the remaining rounds through with those models, for each possible cap.

mod guesses;
mod guest_model;
mod rounds_so_far;

use super::rounds::MeasuredRound;
use guesses::GuestGuesses;
use guest_model::GuestModel;
use rounds_so_far::{LEAST_WORK, RoundsSoFar};

const MIB: f64 = 1024.0 * 1024.0;

/// How many seconds a guest works on at full speed after the last live round.
const TIME_TO_SUSPEND: f64 = 0.03;

/// How many bytes a guest changes while it suspends itself.
const BYTES_TO_SUSPEND: f64 = MIB;

/// If the guest turns out to be the worst one, its last copy may take this part of the limit.
const WORST_CASE_PART: f64 = 0.95;

/// A forecast from the rounds so far.
#[derive(Debug, Clone, Copy)]
pub(super) struct PauseForecast<'a> {
    rounds: RoundsSoFar<'a>,
    /// The percent of its speed that the guest keeps at the lowest cap.
    least_percent: u32,
}

impl<'a> PauseForecast<'a> {
    /// `None` before the third round has begun. `link_speed` is in bytes a second.
    pub(super) fn of(
        rounds: &'a [MeasuredRound],
        link_speed: f64,
        least_percent: u32,
    ) -> Option<PauseForecast<'a>> {
        Some(PauseForecast {
            rounds: RoundsSoFar::of(rounds, link_speed)?,
            least_percent,
        })
    }

    /// The least time that the last copy takes without a cap. This is to prove that a cap is
    /// needed, so it guesses nothing: the guest is only as fast and as large as it has shown.
    pub(super) fn last_copy_without_cap(&self) -> f64 {
        let rounds = &self.rounds;
        let guest = GuestModel {
            rate: rounds.measured_rate(),
            working_set: rounds.seconds_for(rounds.previous.bytes.max(rounds.current.bytes)),
            curve: None,
        };
        let full_share = 1.0;
        guest.changes_in(self.work_in_last_live_round(guest, full_share))
    }

    /// The highest percent of its speed that the guest can keep. If no cap is low enough, this is
    /// the percent of the lowest cap.
    ///
    /// The last copy is to take only `part_of_limit` of the `limit`, which leaves a reserve for
    /// what cannot be foreseen. The cap is lifted before the suspend, for which the guest needs its
    /// full speed. That takes `seconds_to_lift_cap`, in which the guest goes on changing memory.
    pub(super) fn percent_for(
        &self,
        limit: f64,
        part_of_limit: f64,
        seconds_to_lift_cap: f64,
    ) -> u32 {
        let allowed_size = part_of_limit * limit;
        // What the guest changes while it suspends itself comes off, but at most half.
        let size_of_suspend = BYTES_TO_SUSPEND / self.rounds.link_speed;
        let aim = (allowed_size - size_of_suspend).max(allowed_size / 2.0);
        let guesses = GuestGuesses::new(&self.rounds, limit, self.least_percent);
        let is_slow_enough = |percent: &u32| {
            let share = share_of(*percent);
            self.planned_last_copy(&guesses, share, seconds_to_lift_cap) <= aim
                && self.last_copy_if_mistaken(&guesses, share) <= WORST_CASE_PART * limit
        };
        let highest = (self.least_percent..=100).rev().find(is_slow_enough);
        highest.unwrap_or(self.least_percent)
    }

    /// Whether a lower cap should wait for the next round. That is so if the guest has probably
    /// rewritten its whole working set in this one: it can add nothing more to the next round.
    pub(super) fn is_too_late_to_lower(&self) -> bool {
        let rounds = &self.rounds;
        // In the last live round there is no next one to wait for.
        rounds.live_rounds_to_come() > 0
            && rounds.guest_hides_its_rate()
            && guesses::LIKELY_RATE * rounds.current.work() >= rounds.working_set()
    }

    /// See [`RoundsSoFar::first_batch_shows_size`].
    pub(super) fn first_batch_shows_size(&self) -> bool {
        self.rounds.first_batch_shows_size()
    }

    /// The least time that the last copy will take. It is asked at the end of the last live round.
    ///
    /// The current round carries the changes of the previous one. So if the guest has worked half
    /// as much in the current round as in the previous one, the last copy has half its size.
    pub(super) fn shortest_last_copy(&self) -> f64 {
        let (previous, current) = (self.rounds.previous, self.rounds.current);
        // Elsewhere, work is counted as if the guest used one processor. A cap is a share of one,
        // but without a cap the guest may keep many busy. How many is unknown, so both extremes are
        // tried, and the smaller result counts.
        let work_ratio = |processors| {
            current.work_with(processors) / previous.work_with(processors).max(LEAST_WORK)
        };
        let least_ratio = work_ratio(1.0).min(work_ratio(64.0)).min(1.0);
        self.rounds.seconds_for(current.bytes) * least_ratio
    }

    /// The size of the last copy if all goes as planned: the guest is the likely one, and has this
    /// `share` of its speed from now on.
    fn planned_last_copy(
        &self,
        guesses: &GuestGuesses,
        share: f64,
        seconds_to_lift_cap: f64,
    ) -> f64 {
        let work_in_round = self.work_in_last_live_round(guesses.likely, share);
        let work_until_suspended = TIME_TO_SUSPEND.max(share * seconds_to_lift_cap);
        guesses
            .for_last_copy
            .changes_in(work_in_round + work_until_suspended)
    }

    /// The size of the last copy if the guest gets this `share`, and turns out to be the worst one.
    ///
    /// The mistake shows when the current round lasts longer than it would with the likely guest.
    /// From then on the guest has the lowest cap. The little work that it does while that cap is
    /// being lifted is not counted.
    fn last_copy_if_mistaken(&self, guesses: &GuestGuesses, share: f64) -> f64 {
        let (worst, least_share) = (guesses.worst, share_of(self.least_percent));
        let rest = self.rest_of_current_round(worst);
        let until_noticed = self.rest_of_current_round(guesses.likely).min(rest);
        let work_in_current_round = self.rounds.current.work()
            + share * until_noticed
            + least_share * (rest - until_noticed);
        let work = self.play_rounds_to_come(work_in_current_round, worst, least_share);
        worst.changes_in(work + TIME_TO_SUSPEND)
    }

    /// The guest's work in the last live round, if it has this share of its speed from now on.
    fn work_in_last_live_round(&self, guest: GuestModel, share: f64) -> f64 {
        let work_in_current_round =
            self.rounds.current.work() + share * self.rest_of_current_round(guest);
        self.play_rounds_to_come(work_in_current_round, guest, share)
    }

    /// Goes from the guest's work in the current round to its work in the last live round. Each
    /// round lasts as long as it takes to send the changes of the one before, and the guest works
    /// for its `share` of that time.
    fn play_rounds_to_come(
        &self,
        work_in_current_round: f64,
        guest: GuestModel,
        share: f64,
    ) -> f64 {
        let mut work = work_in_current_round;
        for _ in 0..self.rounds.live_rounds_to_come() {
            work = share * guest.changes_in(work);
        }
        work
    }

    /// The seconds that the current round will still last. While its size is not final, it is
    /// expected to grow to what this `guest` would have changed during the previous round.
    fn rest_of_current_round(&self, guest: GuestModel) -> f64 {
        let (previous, current) = (self.rounds.previous, self.rounds.current);
        let mut size = self.rounds.seconds_for(current.bytes);
        if !current.is_size_final {
            size = size.max(guest.changes_in(previous.work()));
        }
        (size - current.elapsed).max(0.0)
    }
}

fn share_of(percent: u32) -> f64 {
    f64::from(percent) / 100.0
}
