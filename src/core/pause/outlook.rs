//! Foresees the last copy, and finds the highest cap that keeps it short.
//!
//! Each round carries what the guest has changed during the one before, and at most its working
//! set. Sizes are given here as the seconds that the link needs for them.

use super::rounds::{LIVE_ROUNDS, SeenRound};

/// How many bytes a second one processor is taken to change, while the rounds hide the true rate.
/// The first write to each page costs a fault, so real guests stay below it.
const FASTEST_GUEST: f64 = 2.0 * 1024.0 * 1024.0 * 1024.0;

/// A round with this part of the one before has not shrunk.
const NOT_SHRUNK: f64 = 0.8;

/// Two rates that differ by no more than this factor are the same.
const SAME_RATE: f64 = 1.25;

/// The lowest cap is 1 %.
const LEAST_SHARE: f64 = 0.01;

/// The copy as it is in its third round or later.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outlook<'a> {
    rounds: &'a [SeenRound],
    before: &'a SeenRound,
    last: &'a SeenRound,
    current: &'a SeenRound,
    /// Of the link, in bytes a second.
    speed: f64,
}

/// A guess about the guest.
#[derive(Debug, Clone, Copy)]
struct Guest {
    /// How many times as fast as the link it changes its memory.
    rate: f64,
    working_set: f64,
}

impl<'a> Outlook<'a> {
    pub(super) fn of(rounds: &'a [SeenRound], speed: f64) -> Option<Outlook<'a>> {
        let [.., before, last, current] = rounds else {
            return None;
        };
        Some(Outlook {
            rounds,
            before,
            last,
            current,
            speed,
        })
    }

    /// Without a cap, the last copy takes at least this long.
    pub(super) fn unslowed(&self) -> f64 {
        let guest = Guest {
            rate: self.least_rate(),
            working_set: self.time(self.last.bytes.max(self.current.bytes)),
        };
        self.last_copy(guest, 1.0, 1.0)
    }

    /// How many percent of its speed the guest can keep, if the last copy is to take `aim`.
    pub(super) fn percent_for(&self, aim: f64) -> u32 {
        let guest = self.guest(aim);
        let will_do = |percent: &u32| {
            let share = f64::from(*percent) / 100.0;
            self.last_copy(guest, share, share) <= aim
        };
        (1..=100).rev().find(will_do).unwrap_or(1)
    }

    /// The guest has changed its whole working set in this round already, so a lower cap is of no
    /// use before the next.
    pub(super) fn is_round_lost(&self) -> bool {
        let fastest = self.fastest_guest();
        self.rounds.len() < LIVE_ROUNDS
            && self.is_saturated()
            && fastest.rate * self.current.work() >= fastest.working_set
    }

    /// At the end of the last live round: the last copy takes at least this long.
    pub(super) fn least_last_copy(&self) -> f64 {
        let ratio = |busy| self.current.work_with(busy) / self.last.work_with(busy).max(0.001);
        self.time(self.current.bytes) * ratio(1.0).min(ratio(64.0)).min(1.0)
    }

    /// The same, as it is expected if the guest first has its full speed for so many seconds.
    pub(super) fn last_copy_after(&self, seconds: f64) -> f64 {
        self.least_rate() * (self.current.work() + seconds)
    }

    /// The guest to plan for. It may be as slow as the rounds allow if they agree on its rate, or
    /// if the later rounds could still make up for the mistake.
    fn guest(&self, aim: f64) -> Guest {
        let fastest = self.fastest_guest();
        let can_wait = self.last_copy(fastest, 1.0, LEAST_SHARE) <= aim;
        if self.is_saturated() || !(self.is_rate_known() || can_wait) {
            return fastest;
        }
        Guest {
            rate: self.least_rate(),
            ..fastest
        }
    }

    fn fastest_guest(&self) -> Guest {
        let largest = self.rounds[1..].iter().map(|round| round.bytes).max();
        Guest {
            rate: self.least_rate().max(FASTEST_GUEST / self.speed),
            working_set: self.time(largest.unwrap_or_default()),
        }
    }

    fn least_rate(&self) -> f64 {
        let of_last = self.last.rate_during(self.before);
        of_last.max(self.current.rate_during(self.last)) / self.speed
    }

    fn is_saturated(&self) -> bool {
        let has_not_shrunk = |round: &SeenRound, before: &SeenRound| {
            round.bytes as f64 >= NOT_SHRUNK * before.bytes as f64
        };
        has_not_shrunk(self.last, self.before) || has_not_shrunk(self.current, self.last)
    }

    /// A guest that writes the same pages again and again seems the faster, the shorter a round is.
    fn is_rate_known(&self) -> bool {
        let [.., earlier, _, _, _] = self.rounds else {
            return false;
        };
        self.least_rate() <= SAME_RATE * self.before.rate_during(earlier) / self.speed
    }

    /// With these shares of its speed, for the rest of this round and in the later ones.
    fn last_copy(&self, guest: Guest, share_now: f64, share_later: f64) -> f64 {
        let changed_in = |work: f64| (guest.rate * work).min(guest.working_set);
        let length = changed_in(self.last.work()).max(self.time(self.current.bytes));
        let rest = (length - self.current.elapsed).max(0.0);
        let mut next = changed_in(self.current.work() + share_now * rest);
        for _ in self.rounds.len()..LIVE_ROUNDS {
            next = changed_in(share_later * next);
        }
        next
    }

    fn time(&self, bytes: u64) -> f64 {
        bytes as f64 / self.speed
    }
}
