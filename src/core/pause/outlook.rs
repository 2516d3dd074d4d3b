//! Predicts how long the last copy of a live migration will take, for which the guest is paused,
//! and finds the highest cap that keeps it short. The controller of `--max-pause` asks it.
//!
//! Each round carries what the guest has changed during the one before. The plan gives the guest
//! the same share of its speed in all rounds that are left, because that slows it the least.
//!
//! Two things are hidden. The stream tells the size of a round only with its last batch. And a
//! guest that rewrites its whole working set in a round does not show how fast it is. So the plan
//! is made for the likely guest, and leaves enough margin for the worst one that the rounds allow.
//!
//! Sizes are given here as the seconds that the link needs for them, rates as multiples of the
//! link's, and work as seconds at full speed.

use super::rounds::{FULL_BATCH, LIVE_ROUNDS, MeasuredRound};

const MIB: f64 = 1024.0 * 1024.0;

/// How many bytes a second one processor can change. The first write to each page costs a fault.
const FASTEST_GUEST: f64 = 2048.0 * MIB;

/// Every plan allows for a guest that changes so many bytes a second, however slow the link is.
const MODEST_GUEST: f64 = 16.0 * MIB;

/// The rate that is tried first for a guest that hides its own.
const LIKELY_RATE: f64 = 4.0;

/// Rounds that shrink at no more than this rate may owe that to a slow writer beside a fast one.
const SLOW_WRITER_RATE: f64 = 0.35;

/// A round with this part of the one before has not shrunk.
const NOT_SHRUNK: f64 = 0.8;

/// Two rates, or two amounts of work, that differ by no more than this factor are the same.
const SAME_WITHIN: f64 = 1.25;

/// The part of the limit that the worst guest may need.
const WORST_CASE_PART: f64 = 0.95;

/// From this percent of its speed on, a cap is mild.
const MILD_PERCENT: u32 = 4;

/// How long a guest works on at full speed after the last live round.
const TIME_TO_SUSPEND: f64 = 0.03;

/// How many bytes a guest changes while it suspends itself.
const BYTES_TO_SUSPEND: f64 = MIB;

/// A forecast from the rounds so far. It is possible from the third round on.
#[derive(Debug, Clone, Copy)]
pub(super) struct PauseForecast<'a> {
    rounds: &'a [MeasuredRound],
    /// The three newest rounds, oldest first. `current` is under way.
    before: &'a MeasuredRound,
    last: &'a MeasuredRound,
    current: &'a MeasuredRound,
    /// The speed of the link, in bytes a second.
    speed: f64,
    /// The percent of its speed that the guest keeps at the lowest cap.
    least_percent: u32,
}

/// A round, and the work in which the guest has changed that much.
#[derive(Debug, Clone, Copy)]
struct Sample {
    work: f64,
    size: f64,
}

/// A guess about how fast the guest changes its memory, and how much of it.
#[derive(Debug, Clone, Copy)]
struct GuestModel {
    rate: f64,
    working_set: f64,
    curve: Option<Curve>,
}

impl GuestModel {
    /// The size of what the guest changes in so much work.
    fn changes_in(self, work: f64) -> f64 {
        let size = (self.rate * work).min(self.working_set);
        self.curve.map_or(size, |curve| size.min(curve.at(work)))
    }
}

/// How much a guest changes in a given work, by its samples. The less it works, the fewer pages it
/// writes twice, so a round does not shrink as fast as the work before it.
#[derive(Debug, Clone, Copy)]
struct Curve {
    /// The sample with the least work.
    least: Sample,
    /// The next one that has clearly more.
    next: Option<Sample>,
}

impl Curve {
    fn through(samples: &[Sample]) -> Option<Curve> {
        let by_work = |a: &&Sample, b: &&Sample| a.work.total_cmp(&b.work);
        let least = *samples.iter().min_by(by_work)?;
        let larger = samples
            .iter()
            .filter(|sample| sample.work > SAME_WITHIN * least.work);
        let next = larger.min_by(by_work).copied();
        (least.size > 0.0).then_some(Curve { least, next })
    }

    /// The size of what the guest changes in so much work. Above the smallest sample it grows in
    /// proportion. Below it, it follows the two samples: on a straight line if that is as flat as
    /// [`SLOW_WRITER_RATE`], else by a power law.
    fn at(self, work: f64) -> f64 {
        let least = self.least;
        let in_proportion = least.size * work / least.work;
        let Some(next) = self.next.filter(|next| next.size > least.size) else {
            return in_proportion.max(least.size);
        };
        let slope = (next.size - least.size) / (next.work - least.work);
        let size = if work >= least.work {
            in_proportion
        } else if slope <= SLOW_WRITER_RATE {
            least.size - slope * (least.work - work)
        } else {
            let power = (next.size / least.size).ln() / (next.work / least.work).ln();
            least.size * (work / least.work).powf(power)
        };
        size.max(in_proportion)
    }
}

impl<'a> PauseForecast<'a> {
    pub(super) fn of(
        rounds: &'a [MeasuredRound],
        speed: f64,
        least_percent: u32,
    ) -> Option<PauseForecast<'a>> {
        let [.., before, last, current] = rounds else {
            return None;
        };
        Some(PauseForecast {
            rounds,
            before,
            last,
            current,
            speed,
            least_percent,
        })
    }

    /// The least time that the last copy takes without a cap.
    pub(super) fn last_copy_without_cap(&self) -> f64 {
        let guest = GuestModel {
            rate: self.least_rate(),
            working_set: self.seconds_for(self.last.bytes.max(self.current.bytes)),
            curve: None,
        };
        guest.changes_in(self.work_in_last_live_round(guest, 1.0, 1.0))
    }

    /// How many percent of its speed the guest can keep, if the last copy is to take this part of
    /// the limit. `lifting`: the seconds that it takes to lift a cap, in which the guest works on.
    pub(super) fn percent_for(&self, limit: f64, part: f64, lifting: f64) -> u32 {
        let aim = (part * limit - BYTES_TO_SUSPEND / self.speed).max(part * limit / 2.0);
        let worst = self.worst_guest(limit);
        let likely = self.likely_guest(worst);
        let at_the_end = self.guest_at_the_end(likely, worst);
        // The likely guest must meet the aim, and the lowest cap must still save the worst one.
        let keeps_limit = |percent: &u32| {
            let share = f64::from(*percent) / 100.0;
            let planned = self.work_in_last_live_round(likely, share, share);
            let rescued = self.work_in_last_live_round_if_mistaken(likely, worst, share);
            let afterwards = TIME_TO_SUSPEND.max(share * lifting);
            at_the_end.changes_in(planned + afterwards) <= aim
                && worst.changes_in(rescued + TIME_TO_SUSPEND) <= WORST_CASE_PART * limit
        };
        let highest = (self.least_percent..=100).rev().find(keeps_limit);
        highest.unwrap_or(self.least_percent)
    }

    /// Whether the guest has probably changed its whole working set in this round already, so a
    /// lower cap is of no use before the next.
    pub(super) fn is_too_late_to_lower(&self) -> bool {
        self.rounds.len() < LIVE_ROUNDS
            && self.hides_its_rate()
            && LIKELY_RATE * self.current.work() >= self.working_set()
    }

    /// Whether the working set fits into so few batches that a round that has shrunk shows its size
    /// with the first.
    pub(super) fn first_batch_shows_size(&self) -> bool {
        self.working_set() <= self.seconds_for(3 * FULL_BATCH)
    }

    /// The least time that the last copy takes, at the end of the last live round.
    pub(super) fn least_last_copy(&self) -> f64 {
        // The last copy is to this round as the work in this round is to that in the one before. It
        // is unknown how many processors are busy, so the smaller result for 1 and for 64 counts.
        let ratio = |busy| self.current.work_with(busy) / self.last.work_with(busy).max(0.001);
        self.seconds_for(self.current.bytes) * ratio(1.0).min(ratio(64.0)).min(1.0)
    }

    fn likely_guest(&self, worst: GuestModel) -> GuestModel {
        let at_rate = |rate| GuestModel {
            rate,
            curve: None,
            ..worst
        };
        if !self.hides_its_rate() {
            return at_rate(self.least_rate());
        }
        if !self.can_learn_in_time() {
            return worst;
        }
        at_rate(self.least_rate().max(LIKELY_RATE.min(worst.rate)))
    }

    /// The guest for which the last live round is planned: the worst that is possible by then.
    fn guest_at_the_end(&self, likely: GuestModel, worst: GuestModel) -> GuestModel {
        if !self.hides_its_rate() {
            // The first sample says nothing of the curve.
            return if self.rounds.len() == 3 {
                likely
            } else {
                worst
            };
        }
        GuestModel {
            rate: worst.rate.min(2.0 * likely.rate),
            ..worst
        }
    }

    /// Whether the rate can show before the last live round has gone far.
    fn can_learn_in_time(&self) -> bool {
        match LIVE_ROUNDS.saturating_sub(self.rounds.len()) {
            0 => false,
            1 => self.last.work() < self.last.elapsed / 2.0 || self.first_batch_shows_size(),
            _ => true,
        }
    }

    fn worst_guest(&self, limit: f64) -> GuestModel {
        let fastest = self
            .fastest_rate_to_plan_for(limit)
            .max(MODEST_GUEST / self.speed);
        let mut guest = GuestModel {
            rate: self
                .least_rate()
                .max(fastest.min(FASTEST_GUEST / self.speed)),
            working_set: self.working_set(),
            curve: None,
        };
        let mut samples = self.samples();
        // The sample of the current round counts only if it is complete, or already larger than the
        // others predict.
        let current = samples.pop();
        guest.curve = Curve::through(&samples);
        if let Some(current) = current
            && (self.current.is_size_final || current.size > guest.changes_in(current.work))
        {
            samples.push(current);
            guest.curve = Curve::through(&samples);
        }
        guest
    }

    /// The fastest guest to plan for. Two rounds at the lowest cap just keep the limit at some
    /// rate, but to be ready for that every guest needs the lowest cap. That is only worth it where
    /// the lowest cap is mild; otherwise the plan is for half that rate.
    fn fastest_rate_to_plan_for(&self, limit: f64) -> f64 {
        // The positive solution of square * rate^2 + TIME_TO_SUSPEND * rate = limit.
        let square = self.working_set() * self.least_share() * self.least_share();
        let root = (TIME_TO_SUSPEND * TIME_TO_SUSPEND + 4.0 * square * limit).sqrt();
        let fastest = 2.0 * limit / (TIME_TO_SUSPEND + root);
        if self.least_percent >= MILD_PERCENT {
            fastest
        } else {
            fastest / 2.0
        }
    }

    /// What the guest changes in a round without a cap.
    fn working_set(&self) -> f64 {
        let mut bytes = 0;
        for pair in self.rounds.windows(2) {
            // A complete round that follows one without a cap shows the working set. Any other
            // shows only a lower bound.
            let is_over = !std::ptr::eq(&pair[1], self.current) || self.current.is_size_final;
            bytes = if is_over && !pair[0].was_capped() {
                pair[1].bytes
            } else {
                bytes.max(pair[1].bytes)
            };
        }
        self.seconds_for(bytes)
    }

    /// One sample for each round after the first: its size, and the work during the round before.
    fn samples(&self) -> Vec<Sample> {
        let sample = |pair: &[MeasuredRound]| Sample {
            work: pair[0].work().max(0.001),
            size: self.seconds_for(pair[1].bytes),
        };
        self.rounds.windows(2).map(sample).collect()
    }

    /// The highest rate that the last two rounds have shown. The guest is at least so fast.
    fn least_rate(&self) -> f64 {
        let of_last = self.last.rate_during(self.before);
        of_last.max(self.current.rate_during(self.last)) / self.speed
    }

    /// Whether the rounds do not show how fast the guest is. A guest that writes the same pages
    /// again and again has rounds that do not shrink, or seems the faster, the shorter a round is.
    fn hides_its_rate(&self) -> bool {
        let has_shrunk = |round: &MeasuredRound, before: &MeasuredRound| {
            (round.bytes as f64) < NOT_SHRUNK * before.bytes as f64
        };
        let seems_faster =
            self.current.rate_during(self.last) > SAME_WITHIN * self.last.rate_during(self.before);
        !has_shrunk(self.current, self.last)
            || !has_shrunk(self.last, self.before) && !self.current.is_size_final
            || seems_faster && !self.last.was_capped()
    }

    /// The guest's work in the last live round, with these shares of its speed for the rest of this
    /// round and in the later ones.
    fn work_in_last_live_round(&self, guest: GuestModel, share_now: f64, share_later: f64) -> f64 {
        let work = self.current.work() + share_now * self.rest_of_round(guest);
        self.work_after(work, guest, share_later)
    }

    /// Like `work_in_last_live_round`, for the worst guest, which gets the lowest cap once it has
    /// outlasted the likely one.
    fn work_in_last_live_round_if_mistaken(
        &self,
        likely: GuestModel,
        worst: GuestModel,
        share: f64,
    ) -> f64 {
        let rest = self.rest_of_round(worst);
        let unnoticed = self.rest_of_round(likely).min(rest);
        let work =
            self.current.work() + share * unnoticed + self.least_share() * (rest - unnoticed);
        self.work_after(work, worst, self.least_share())
    }

    /// The work in the last live round, from that in this one.
    fn work_after(&self, mut work: f64, guest: GuestModel, share: f64) -> f64 {
        for _ in self.rounds.len()..LIVE_ROUNDS {
            work = share * guest.changes_in(work);
        }
        work
    }

    /// The seconds that the current round will still last with this guest.
    fn rest_of_round(&self, guest: GuestModel) -> f64 {
        let mut length = self.seconds_for(self.current.bytes);
        if !self.current.is_size_final {
            length = length.max(guest.changes_in(self.last.work()));
        }
        (length - self.current.elapsed).max(0.0)
    }

    fn least_share(&self) -> f64 {
        f64::from(self.least_percent) / 100.0
    }

    fn seconds_for(&self, bytes: u64) -> f64 {
        bytes as f64 / self.speed
    }
}
