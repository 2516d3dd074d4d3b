//! Predicts how long the last copy of a live migration will take, for which the guest is paused,
//! and finds the highest cap that keeps it short. The controller of `--max-pause` asks it.
//!
//! Xen copies the memory in up to [`LIVE_ROUNDS`] rounds while the guest runs, and then makes the
//! *last copy*. Each carries what the guest has changed during the round before. A cap leaves the
//! guest only a *share* of its speed, so it changes less. The plan gives the guest the same share
//! in all rounds that are left, because that slows it the least.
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
//! # What is not known
//!
//! The stream carries pages in *batches*, and tells the size of a round only with its last batch.
//! And a guest that rewrites its whole working set in a round *hides its rate*: a faster one would
//! cause a round of the same size. So [`PauseForecast::percent_for`] works with two guesses. It
//! plans for the *likely guest*, and leaves enough margin for the *worst guest* that fits the
//! rounds so far. A wrong guess can be corrected with a lower cap, except at the end: so the last
//! copy itself is predicted with a more cautious guess than the rounds before it.

use super::rounds::{FULL_BATCH, LIVE_ROUNDS, MeasuredRound};

const MIB: f64 = 1024.0 * 1024.0;

/// How many bytes a second one processor can change. The first write to each page costs a fault.
const FASTEST_GUEST: f64 = 2048.0 * MIB;

/// Every plan allows for a guest that changes so many bytes a second, however slow the link is.
const MODEST_GUEST: f64 = 16.0 * MIB;

/// The rate that is tried first for a guest that hides its own.
const LIKELY_RATE: f64 = 4.0;

/// The last copy of a guest that hides its rate is planned for so many times its likely rate.
const HIDDEN_RATE_MARGIN: f64 = 2.0;

/// The steepest slope of a [`Curve`] that is put down to a slow writer in the guest. Beside it, a
/// fast writer may change the same pages in every round, however little the guest works.
const SLOW_WRITER_RATE: f64 = 0.35;

/// A round that has at least this fraction of the size of the one before has not shrunk.
const NOT_SHRUNK: f64 = 0.8;

/// Two rates, or two amounts of work, that differ by no more than this factor are the same.
const SAME_WITHIN: f64 = 1.25;

/// The part of the limit that the worst guest may need.
const WORST_CASE_PART: f64 = 0.95;

/// A cap is mild if it leaves the guest at least this percent of its speed.
const MILD_PERCENT: u32 = 4;

/// How long a guest works on at full speed after the last live round.
const TIME_TO_SUSPEND: f64 = 0.03;

/// How many bytes a guest changes while it suspends itself.
const BYTES_TO_SUSPEND: f64 = MIB;

/// The least work that a round counts with, so that nothing is divided by zero.
const LEAST_WORK: f64 = 0.001;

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

/// One measurement: in so much `work`, the guest has changed memory of this `size`.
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
    /// A further upper bound on what it changes, from the measurements.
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
    /// The curve through the sample with the least work, and the next one with clearly more. `None`
    /// without a sample, or if the one with the least work shows no change.
    fn through(samples: &[Sample]) -> Option<Curve> {
        let by_work = |a: &&Sample, b: &&Sample| a.work.total_cmp(&b.work);
        let least = *samples.iter().min_by(by_work)?;
        let larger = samples
            .iter()
            .filter(|sample| sample.work > SAME_WITHIN * least.work);
        let next = larger.min_by(by_work).copied();
        (least.size > 0.0).then_some(Curve { least, next })
    }

    /// The size of what the guest changes in so much work.
    fn at(self, work: f64) -> f64 {
        let least = self.least;
        let in_proportion = least.size * work / least.work;
        // Without a second, larger sample, nothing shows that less work helps.
        let Some(next) = self.next.filter(|next| next.size > least.size) else {
            return in_proportion.max(least.size);
        };
        if work >= least.work {
            return in_proportion;
        }
        // For less work than in any sample, the size is extrapolated from the two.
        let slope = (next.size - least.size) / (next.work - least.work);
        let size = if slope <= SLOW_WRITER_RATE {
            // A straight line: only the part of the slow writer shrinks.
            least.size - slope * (least.work - work)
        } else {
            // The power law through both samples.
            let power = (next.size / least.size).ln() / (next.work / least.work).ln();
            least.size * (work / least.work).powf(power)
        };
        // The size never shrinks faster than the work, whatever the samples suggest.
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
        let full_share = 1.0;
        guest.changes_in(self.work_in_last_live_round(guest, full_share))
    }

    /// How many percent of its speed the guest can keep, if the last copy is to take the fraction
    /// `part` of the `limit`. `lifting` is the seconds that it takes to lift a cap, in which the
    /// guest works on.
    pub(super) fn percent_for(&self, limit: f64, part: f64, lifting: f64) -> u32 {
        // What the guest changes while it suspends comes off the aim, but at most half of it.
        let aim = (part * limit - BYTES_TO_SUSPEND / self.speed).max(part * limit / 2.0);
        let worst = self.worst_guest(limit);
        let likely = self.likely_guest(worst);
        let cautious = self.guest_for_last_copy(likely, worst);
        // If the rounds go as with the likely guest, the cautious guess of the last copy must meet
        // the aim. If the guest proves to be the worst, the lowest cap must still keep the limit.
        let keeps_limit = |percent: &u32| {
            let share = f64::from(*percent) / 100.0;
            let planned_work = self.work_in_last_live_round(likely, share);
            let work_if_mistaken = self.work_in_last_live_round_if_mistaken(likely, worst, share);
            // The guest's work between the last live round and its pause.
            let afterwards = TIME_TO_SUSPEND.max(share * lifting);
            let planned_last_copy = cautious.changes_in(planned_work + afterwards);
            planned_last_copy <= aim
                && worst.changes_in(work_if_mistaken + TIME_TO_SUSPEND) <= WORST_CASE_PART * limit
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

    /// Whether the working set is so small that a round that has shrunk to a third of it is a
    /// single batch. The size of such a round is known as soon as it begins.
    pub(super) fn first_batch_shows_size(&self) -> bool {
        self.working_set() <= self.seconds_for(3 * FULL_BATCH)
    }

    /// The least time that the last copy will take. It is asked at the end of the last live round.
    pub(super) fn least_last_copy(&self) -> f64 {
        // If the guest has worked half as much in this round as in the one before, the last copy is
        // half the size of this round. The work depends on how many processors are busy. That is
        // unknown, so the smaller result for 1 and for 64 counts.
        let ratio = |busy| self.current.work_with(busy) / self.last.work_with(busy).max(LEAST_WORK);
        self.seconds_for(self.current.bytes) * ratio(1.0).min(ratio(64.0)).min(1.0)
    }

    /// The guest to plan for. It has the measured rate. If it hides its rate, it is given
    /// [`LIKELY_RATE`] as long as there is time to correct that guess; after that it is the worst.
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

    /// The guess by which the work in the last live round gives the size of the last copy. No cap
    /// can correct it afterwards, so it leans towards the worst guest.
    fn guest_for_last_copy(&self, likely: GuestModel, worst: GuestModel) -> GuestModel {
        if !self.hides_its_rate() {
            // The worst guest is a fair guess once its curve bounds it. A curve needs two samples
            // to show that less work helps, and at the first forecast only one is sure to be
            // complete.
            let is_first_forecast = self.rounds.len() == 3;
            return if is_first_forecast { likely } else { worst };
        }
        GuestModel {
            rate: worst.rate.min(HIDDEN_RATE_MARGIN * likely.rate),
            ..worst
        }
    }

    /// Whether a hidden rate can still show early enough to correct the cap, which is before the
    /// last live round has gone far.
    fn can_learn_in_time(&self) -> bool {
        let rounds_to_come = LIVE_ROUNDS.saturating_sub(self.rounds.len());
        let was_slowed_below_half = self.last.work() < self.last.elapsed / 2.0;
        match rounds_to_come {
            0 => false,
            // Either the current round can show the rate, because it follows one with little work,
            // or the last live round shows it as soon as it begins.
            1 => was_slowed_below_half || self.first_batch_shows_size(),
            _ => true,
        }
    }

    /// The fastest guest that the plan allows for, bounded by the curve of the samples. Its rate is
    /// kept between that of a modest guest and what a processor can do, but is never below the
    /// measured one.
    fn worst_guest(&self, limit: f64) -> GuestModel {
        let fastest = self
            .fastest_rate_to_plan_for(limit)
            .max(MODEST_GUEST / self.speed)
            .min(FASTEST_GUEST / self.speed);
        let mut guest = GuestModel {
            rate: self.least_rate().max(fastest),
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

    /// The highest rate that the plan allows for.
    ///
    /// There is a rate at which two rounds at the lowest cap only just keep the limit. To be ready
    /// for that rate, every guest would need the lowest cap. That is only worth it if the lowest
    /// cap is mild; otherwise the plan is for half that rate.
    fn fastest_rate_to_plan_for(&self, limit: f64) -> f64 {
        // In a round that carries the working set, the guest works for `share * working_set`. The
        // next round is `rate` times that, and the guest again works for its share. With the time
        // to suspend, the last copy is `rate * (rate * share^2 * working_set + TIME_TO_SUSPEND)`.
        // `fastest` is the positive rate at which that equals the limit.
        let coefficient = self.working_set() * self.least_share() * self.least_share();
        let root = (TIME_TO_SUSPEND * TIME_TO_SUSPEND + 4.0 * coefficient * limit).sqrt();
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
            let (previous, round) = (&pair[0], &pair[1]);
            // A complete round that follows one without a cap shows the working set. Any other
            // shows only a lower bound.
            let is_complete = !std::ptr::eq(round, self.current) || self.current.is_size_final;
            bytes = if is_complete && !previous.was_capped() {
                round.bytes
            } else {
                bytes.max(round.bytes)
            };
        }
        self.seconds_for(bytes)
    }

    /// One sample for each round after the first: its size, and the work during the round before.
    fn samples(&self) -> Vec<Sample> {
        let sample = |pair: &[MeasuredRound]| Sample {
            work: pair[0].work().max(LEAST_WORK),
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
        if !has_shrunk(self.current, self.last) {
            return true;
        }
        // The current round is smaller so far, but it may still grow. Until its size is final, the
        // round before it must have shrunk, too.
        if !has_shrunk(self.last, self.before) && !self.current.is_size_final {
            return true;
        }
        // A guest with a cap is expected to seem faster, because it writes fewer pages twice.
        let seems_faster =
            self.current.rate_during(self.last) > SAME_WITHIN * self.last.rate_during(self.before);
        seems_faster && !self.last.was_capped()
    }

    /// The guest's work in the last live round, if it has this share of its speed from now on.
    fn work_in_last_live_round(&self, guest: GuestModel, share: f64) -> f64 {
        let work = self.current.work() + share * self.rest_of_round(guest);
        self.work_after(work, guest, share)
    }

    /// Like `work_in_last_live_round`, if the guest was taken for the likely one and is the worst.
    /// The mistake shows when the current round lasts longer than it would with the likely guest.
    /// From then on the guest has the lowest cap.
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

    /// The work in the last live round, given the `work` in the current one. Each round lasts as
    /// long as the changes of the one before need, and the guest works for its `share` of that.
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
