//! Decides when to ask Xen whether the guest is suspended already.
//!
//! Xen sends nothing for a round without pages, and suspends the guest after it. The stream does
//! not show such a round, so the last copy then looks like one more live round, and the controller
//! would not cancel it when it takes too long.
//!
//! So if a round that seems live outlasts the limit, the caller runs `xl list` in the background.
//! If that shows a suspended guest while the same round goes on, the copy is cancelled. If it shows
//! a running guest, the round is live, and is not checked again.

use crate::core::pause::rounds::Rounds;
use std::time::Duration;

/// What has been checked so far. Rounds are counted from 1.
#[derive(Debug)]
pub(super) struct SuspendChecks {
    /// The rounds up to this one need no check: they have ended, or the guest was seen to run in
    /// them.
    cleared_round: usize,
    /// When the latest check began.
    last_check_at: Duration,
    /// The round that the latest check is about. `None` once that round has ended.
    checked_round: Option<usize>,
}

impl SuspendChecks {
    pub(super) fn new() -> SuspendChecks {
        SuspendChecks {
            // The first round is never the last copy.
            cleared_round: 1,
            last_check_at: Duration::ZERO,
            checked_round: None,
        }
    }

    /// Whether the newest round needs a check now. A check that has brought no answer is repeated
    /// when the `limit` has passed once more.
    pub(super) fn is_due(&self, now: Duration, rounds: &Rounds, limit: Duration) -> bool {
        let may_be_last_copy = rounds.all.len() > self.cleared_round;
        let round_seconds = rounds.all.last().map_or(0.0, |round| round.elapsed);
        may_be_last_copy
            && Duration::from_secs_f64(round_seconds) > limit
            && now.saturating_sub(self.last_check_at) > limit
    }

    /// Records that a check of this round begins, so that the answer can be matched to it.
    pub(super) fn begin(&mut self, now: Duration, round: usize) {
        self.last_check_at = now;
        self.checked_round = Some(round);
    }

    /// Whether the latest check is about this round, and the round has not ended since.
    pub(super) fn is_about(&self, round: usize) -> bool {
        self.checked_round == Some(round)
    }

    /// Records the answer that the guest still runs, so the checked round is a live one.
    pub(super) fn record_guest_running(&mut self) {
        if let Some(round) = self.checked_round {
            self.cleared_round = round;
        }
    }

    /// Records that a round has ended. It needs no check any more: even if it was the last copy,
    /// nothing is gained by cancelling it now.
    pub(super) fn record_round_end(&mut self, round: usize) {
        self.cleared_round = round;
        self.checked_round = None;
    }
}
