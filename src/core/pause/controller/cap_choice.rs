//! Chooses the guest's cap: the percent of its speed that it can keep without missing the limit.
//! A lower cap means a slower guest, and `None` means no cap.
//!
//! A guest is slowed only when the rounds prove that it would miss the limit. The cap is chosen at
//! three moments, each time from a new [`PauseForecast`]:
//!
//! 1. Between two rounds, while the stream is held back.
//! 2. At the first batch of a round, which shows something of its size.
//! 3. At each further batch. Then the cap can only be lowered, because the length of the round is
//!    not known well enough to raise it.

use crate::core::pause::outlook::PauseForecast;
use crate::core::pause::rounds::{FULL_BATCH, MeasuredRound, Rounds};
use std::time::Duration;

/// A cap is chosen so that the last copy takes this part of the limit. The rest is for what cannot
/// be foreseen.
const AIM: f64 = 0.8;

/// Like [`AIM`], for a cap that is raised by more than [`STEEP_RAISE_FACTOR`] times. Few rounds are
/// left by then in which to correct it.
const AIM_WHEN_RAISED: f64 = 0.65;
/// The factor above which a raise of the cap counts as steep.
const STEEP_RAISE_FACTOR: u32 = 3;

/// In the middle of a round, a cap is not lowered as long as the last copy is foreseen to take no
/// more than this part of the limit.
const TOLERATED_PART: f64 = 0.9;

/// A cap is not raised, nor lowered within a round, by less than this factor.
const LEAST_CHANGE: f64 = 1.3;

/// The speed below which a link counts as very slow, in bytes a second.
const VERY_SLOW_LINK: f64 = 512.0 * 1024.0;

/// The cap that the guest should have, and what the choice of the next one depends on.
#[derive(Debug)]
pub(super) struct CapChooser {
    /// The limit of the pause. Without one, no cap is ever chosen.
    limit: Option<Duration>,
    /// The cap that was chosen last.
    percent: Option<u32>,
    /// The lowest cap that the guest may be given.
    pub least_percent: u32,
    /// False once it has turned out that the guest cannot be given a cap.
    pub can_be_capped: bool,
    /// The rounds have proved that the guest misses the limit by itself. That is not doubted again,
    /// whatever later rounds show.
    needs_cap: bool,
    /// The shortest time that a change of the cap has taken; zero before the first. It serves as
    /// the estimate of how long lifting the cap will take, during which the guest works on.
    change_time: Duration,
}

impl CapChooser {
    pub(super) fn new(limit: Option<Duration>) -> CapChooser {
        CapChooser {
            limit,
            percent: None,
            least_percent: 1,
            can_be_capped: true,
            needs_cap: false,
            change_time: Duration::ZERO,
        }
    }

    /// The chosen cap, as far as the guest can be given it.
    pub(super) fn percent(&self) -> Option<u32> {
        if !self.can_be_capped {
            return None;
        }
        self.percent.map(|percent| percent.max(self.least_percent))
    }

    /// Gives the guest its full speed, until the next choice.
    pub(super) fn lift(&mut self) {
        self.percent = None;
    }

    /// Records how long it has taken to set or lift a cap.
    pub(super) fn record_change_time(&mut self, took: Duration) {
        if self.change_time.is_zero() || took < self.change_time {
            self.change_time = took;
        }
    }

    /// Chooses the cap for the round that is about to begin.
    pub(super) fn choose_between_rounds(&mut self, rounds: &Rounds) {
        // If the guest changes little memory, the next round is probably a single batch. That comes
        // at once and shows the size of the round. So a guest that has a cap keeps it until then,
        // when a better choice is possible.
        let forecast = self.forecast(rounds);
        if self.percent.is_some()
            && forecast.is_some_and(|forecast| forecast.first_batch_shows_size())
        {
            return;
        }
        // Nothing of the next round has been seen yet.
        let bytes_seen = 0;
        let wanted = self.wanted_for_next_round(rounds, bytes_seen);
        self.commit_to(wanted);
        let is_link_very_slow = rounds
            .link_speed()
            .is_some_and(|speed| speed < VERY_SLOW_LINK);
        if wanted.is_none() && is_link_very_slow {
            self.cap_as_precaution(rounds);
        }
    }

    /// Caps the guest before the rounds have proved that it needs a cap. The next batch may prove
    /// it, but on a very slow link that is too late for its round. So this assumes a first batch as
    /// large as the round that has just ended, or a full one if that round was larger.
    ///
    /// It does not use `commit_to`, so that the cap is lifted again if the batch is small.
    fn cap_as_precaution(&mut self, rounds: &Rounds) {
        let bytes_of_ended_round = rounds.all.last().map_or(0, |round| round.bytes);
        let bytes_of_first_batch = bytes_of_ended_round.min(FULL_BATCH);
        self.percent = self.wanted_for_next_round(rounds, bytes_of_first_batch);
    }

    /// Chooses the cap again, now that the first batch of a round has begun.
    pub(super) fn choose_at_first_batch(&mut self, rounds: &Rounds) {
        if let Some(forecast) = self.forecast(rounds) {
            self.commit_to(self.wanted_percent(forecast, AIM));
        }
    }

    /// Lowers the cap in the middle of a round, if the round turns out too large for it.
    pub(super) fn lower_within_round(&mut self, rounds: &Rounds) {
        let Some(forecast) = self.forecast(rounds) else {
            return;
        };
        let Some(highest_tolerated) = self.wanted_percent(forecast, TOLERATED_PART) else {
            // The guest needs no cap.
            return;
        };
        let is_slow_enough = self
            .percent
            .is_some_and(|current| current <= highest_tolerated);
        // It is too late once the guest has probably changed all the pages that it works on.
        if is_slow_enough || forecast.is_too_late_to_lower() {
            return;
        }
        // The new cap is the one that meets `AIM`, but lower than now by `LEAST_CHANGE` at least.
        let highest_new = match self.percent {
            Some(current) => (f64::from(current) / LEAST_CHANGE).round() as u32,
            None => 100,
        };
        let wanted = self.wanted_percent(forecast, AIM);
        self.commit_to(wanted.map(|wanted| wanted.min(highest_new)));
    }

    /// The forecast from the rounds so far. `None` before the third round, and as long as the speed
    /// of the link is unknown.
    pub(super) fn forecast<'a>(&self, rounds: &'a Rounds) -> Option<PauseForecast<'a>> {
        PauseForecast::of(&rounds.all, rounds.link_speed()?, self.least_percent)
    }

    /// The cap that meets [`AIM`], as if the next round had just begun with so many bytes.
    fn wanted_for_next_round(&self, rounds: &Rounds, bytes: u64) -> Option<u32> {
        let with_next = [&rounds.all[..], &[MeasuredRound::starting_with(bytes)]].concat();
        let forecast = PauseForecast::of(&with_next, rounds.link_speed()?, self.least_percent)?;
        self.wanted_percent(forecast, AIM)
    }

    /// The percent of its speed that the guest can keep, if the last copy is to take this part of
    /// the limit. `None`: it needs no cap.
    fn wanted_percent(&self, forecast: PauseForecast<'_>, part_of_limit: f64) -> Option<u32> {
        let limit = self.limit?.as_secs_f64();
        if !self.needs_cap && forecast.last_copy_without_cap() <= limit {
            return None;
        }
        let percent_for = |part| forecast.percent_for(limit, part, self.change_time.as_secs_f64());
        let wanted = percent_for(part_of_limit);
        Some(match self.percent {
            // A steep raise gets a more careful aim, which must not turn it into a fall.
            Some(current) if wanted > STEEP_RAISE_FACTOR * current => {
                percent_for(AIM_WHEN_RAISED).max(current)
            }
            _ => wanted,
        })
    }

    /// Makes `wanted` the guest's cap, unless that is a raise by less than [`LEAST_CHANGE`]. If a
    /// cap is wanted, the guest counts as needing one for the rest of the migration.
    fn commit_to(&mut self, wanted: Option<u32>) {
        self.needs_cap |= wanted.is_some();
        if let (Some(current), Some(wanted)) = (self.percent, wanted)
            && (1.0..LEAST_CHANGE).contains(&(f64::from(wanted) / f64::from(current)))
        {
            return;
        }
        self.percent = wanted;
    }
}
