//! Guesses how fast a guest changes its memory, where the rounds show only a lower bound. [`super`]
//! defines the units.
//!
//! To assume the worst would slow most guests far more than they need. So the plan is made for a
//! likely guest, and only keeps a reserve for the worst one: if the guess proves wrong, a lower cap
//! in the remaining rounds must still be able to keep the limit.

use super::guest_model::{Curve, GuestModel};
use super::rounds_so_far::RoundsSoFar;
use super::{MIB, TIME_TO_SUSPEND, share_of};

/// How many bytes a second one processor can change. The first write to each page costs a fault.
const FASTEST_GUEST: f64 = 2048.0 * MIB;

/// Every plan allows for a guest that changes so many bytes a second, however slow the link is.
const MODEST_GUEST: f64 = 16.0 * MIB;

/// The rate that is tried first for a guest that hides its own.
pub(super) const LIKELY_RATE: f64 = 4.0;

/// The last copy of a guest that hides its rate is planned for so many times its likely rate.
const HIDDEN_RATE_MARGIN: f64 = 2.0;

/// The three guesses from which a cap is planned.
pub(super) struct GuestGuesses {
    /// Predicts the live rounds that are left.
    pub likely: GuestModel,
    /// Predicts the last copy from the work in the last live round. No cap can correct a mistake
    /// after that, so this guess leans towards the worst guest.
    pub for_last_copy: GuestModel,
    /// The fastest guest for which the plan keeps a reserve.
    pub worst: GuestModel,
}

impl GuestGuesses {
    /// `least_percent` is the percent of its speed that the guest keeps at the lowest cap.
    pub(super) fn new(rounds: &RoundsSoFar<'_>, limit: f64, least_percent: u32) -> GuestGuesses {
        let worst = worst_guest(rounds, limit, least_percent);
        let likely = likely_guest(rounds, worst);
        GuestGuesses {
            likely,
            for_last_copy: guest_for_last_copy(rounds, likely, worst),
            worst,
        }
    }
}

/// The worst guest is about as fast as caps can cope with, but bounded by the curve of the samples.
fn worst_guest(rounds: &RoundsSoFar<'_>, limit: f64, least_percent: u32) -> GuestModel {
    let working_set = rounds.working_set();
    let fastest = fastest_rate_to_plan_for(working_set, limit, least_percent)
        .max(MODEST_GUEST / rounds.link_speed)
        .min(FASTEST_GUEST / rounds.link_speed);
    let mut samples = rounds.finished_samples();
    let mut guest = GuestModel {
        rate: rounds.measured_rate().max(fastest),
        working_set,
        curve: Curve::through(&samples),
    };
    // The current round may still grow, so its sample could make the guest seem too slow. It counts
    // only if its size is final, or already larger than the finished rounds predict.
    let current = rounds.current_sample();
    if rounds.current.is_size_final || current.size > guest.changes_in(current.work) {
        samples.push(current);
        guest.curve = Curve::through(&samples);
    }
    guest
}

/// The highest rate for which the plan keeps a reserve.
fn fastest_rate_to_plan_for(working_set: f64, limit: f64, least_percent: u32) -> f64 {
    /// A cap is mild if it leaves the guest at least this percent of its speed.
    const MILD_PERCENT: u32 = 4;

    let rate = rate_that_only_just_keeps(limit, working_set, share_of(least_percent));
    // A plan that is ready for this rate has no room for any cap but the lowest, so even a slow
    // guest would get that. This is accepted if the lowest cap is mild. Otherwise the plan is ready
    // for only half the rate, which leaves room for higher caps.
    if least_percent >= MILD_PERCENT {
        rate
    } else {
        rate / 2.0
    }
}

/// The rate at which the last copy takes exactly the `limit`, after two rounds with this `share`.
///
/// The first of them carries the working set, and the guest works for `share * working_set`. The
/// size of the second is `rate` times that, and the guest again works for its share. With the time
/// to suspend, the last copy is `rate * (rate * share^2 * working_set + TIME_TO_SUSPEND)`.
fn rate_that_only_just_keeps(limit: f64, working_set: f64, share: f64) -> f64 {
    // This solves `a * rate^2 + b * rate = limit`, in the form that also works if `a` is zero.
    let (a, b) = (working_set * share * share, TIME_TO_SUSPEND);
    2.0 * limit / (b + (b * b + 4.0 * a * limit).sqrt())
}

/// The likely guest has the measured rate, unless it hides its rate.
fn likely_guest(rounds: &RoundsSoFar<'_>, worst: GuestModel) -> GuestModel {
    let with_rate = |rate| GuestModel {
        rate,
        working_set: worst.working_set,
        curve: None,
    };
    if !rounds.guest_hides_its_rate() {
        return with_rate(rounds.measured_rate());
    }
    // A guess that is too low could no longer be corrected.
    if !can_hidden_rate_show_in_time(rounds) {
        return worst;
    }
    // The guess is no faster than the worst guest, and no slower than what was measured.
    let guess = LIKELY_RATE.min(worst.rate);
    with_rate(rounds.measured_rate().max(guess))
}

/// Whether a hidden rate can still show early enough to correct the cap, which is before the last
/// live round has gone far. It shows in the size of a round, if the guest has worked too little
/// during the round before to rewrite its whole working set.
fn can_hidden_rate_show_in_time(rounds: &RoundsSoFar<'_>) -> bool {
    let previous = rounds.previous;
    match rounds.live_rounds_to_come() {
        0 => false,
        1 => {
            // The guest had less than half of its speed during the previous round.
            let can_current_round_show_it = previous.work() < previous.elapsed / 2.0;
            // Otherwise only the last live round can, and its size must be known as it begins.
            can_current_round_show_it || rounds.first_batch_shows_size()
        }
        _ => true,
    }
}

/// See [`GuestGuesses::for_last_copy`].
fn guest_for_last_copy(
    rounds: &RoundsSoFar<'_>,
    likely: GuestModel,
    worst: GuestModel,
) -> GuestModel {
    if rounds.guest_hides_its_rate() {
        return GuestModel {
            rate: worst.rate.min(HIDDEN_RATE_MARGIN * likely.rate),
            ..worst
        };
    }
    // The rounds show the rate, so the curve keeps the worst guest close to the measurements. But
    // in the third round the curve may rest on a single sample. It then denies that less work
    // changes less, and would call for a needlessly low cap.
    if rounds.is_third_round() {
        likely
    } else {
        worst
    }
}
