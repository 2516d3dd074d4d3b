//! Keeps the guest's pause within `--max-pause`, called the *limit*. It decides when the guest is
//! slowed, when it gets its speed back, and when the migration is cancelled.
//!
//! Xen sends the memory in *live rounds*, while the guest runs, and each round in batches of 1024
//! pages. The *last live round* is the fifth, or an earlier one that had only a few pages. Then Xen
//! suspends the guest, and sends what is left in one more round, the *last copy*. The guest stands
//! still for all of it. The stream does not announce any of this: a short batch ends a round, and a
//! long silence may be the suspend. The target confirms what has arrived with *receipts*.
//!
//! The caller is the transport. It passes each event of the stream to
//! [`PauseController::on_event`], which tells it to go on, to hold the stream back, or to stop. It
//! also gives the guest the *cap* that [`PauseController::percent`] asks for. A slower guest
//! changes fewer pages, so its last copy is shorter. The cap is a percentage of the guest's speed:
//! to lower it slows the guest, and to lift it restores the full speed.
//!
//! This file follows the copy through its [`CopyPhase`]s. It cancels the copy just before the
//! suspend if that cannot keep the limit, and after the suspend as soon as the last copy takes too
//! long. Three questions have a module each:
//!
//! * [`cap_choice`]: how much of its speed can the guest keep?
//! * [`suspend_check`]: is a round that seems live the last copy after all?
//! * [`long_pause`]: without a limit, will the pause be long enough for a warning?
//!
//! All points in time are `Duration`s on the caller's clock.

mod cap_choice;
mod long_pause;
mod suspend_check;

use super::rounds::{LIVE_ROUNDS, Rounds};
use super::{MemoryCopyEvent, StreamControl, TransportReport, millis};
use cap_choice::CapChooser;
use std::time::Duration;
use suspend_check::SuspendChecks;

/// If the stream is silent for so long in the middle of a round, the guest has probably been asked
/// to suspend, and its cap is lifted. That happens when the last live round ends with a full batch,
/// because only a short batch shows the end of a round.
const LONGEST_SILENCE: Duration = Duration::from_secs(1);

/// Like [`LONGEST_SILENCE`], in the fifth round. The suspend is sure to follow that one.
const LONGEST_SILENCE_IN_FIFTH_ROUND: Duration = Duration::from_millis(200);

/// How many bytes at the end the target confirms only after it has promoted its disks.
const BYTES_CONFIRMED_LATE: u64 = 8192;

/// The limit of the pause, and what the controller may do to keep it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PauseLimit {
    pub time: Duration,
    pub may_cancel: bool,
}

/// How far the copy of the memory is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyPhase {
    /// A live round is under way.
    Live,
    /// The end of a live round is held back, after `sent` bytes of the stream. Once the target has
    /// them, the cap for the next round is chosen, and the stream goes on.
    Held { sent: u64 },
    /// The last live round has ended, and the last copy has not begun.
    Suspending,
    /// The last copy is under way. `end` is its end in the stream, once `xl` has written it all.
    LastCopy { began: Duration, end: Option<u64> },
    /// The copy has ended, or the stream does not have the rounds that Xen is known to make.
    Over,
    /// The limit cannot be kept, and the transport is to end the stream.
    Cancelled,
}

/// Follows the rounds of one live migration, and decides on the guest's cap.
#[derive(Debug)]
pub(crate) struct PauseController {
    limit: Option<PauseLimit>,
    rounds: Rounds,
    phase: CopyPhase,
    cap: CapChooser,
    suspend_checks: SuspendChecks,
    /// The time of the newest event.
    newest_event_at: Duration,
    /// Since when the stream counts as silent. Each event but a tick resets it, and so does the end
    /// of a wait that the controller has caused: a hold, or a change of the cap.
    silent_since: Duration,
    /// The warning of a long pause has been given.
    has_warned: bool,
    /// What the caller has yet to write to the log.
    reports: Vec<TransportReport>,
}

impl PauseController {
    pub(crate) fn new(limit: Option<PauseLimit>, has_bwlimit: bool) -> PauseController {
        PauseController {
            limit,
            rounds: Rounds::new(has_bwlimit),
            phase: CopyPhase::Live,
            cap: CapChooser::new(limit.map(|limit| limit.time)),
            suspend_checks: SuspendChecks::new(),
            newest_event_at: Duration::ZERO,
            silent_since: Duration::ZERO,
            has_warned: false,
            reports: Vec::new(),
        }
    }

    /// Takes one event of the stream, and returns what the transport does next. The caller gives
    /// the guest [`PauseController::percent`] of its speed before it obeys.
    pub(crate) fn on_event(&mut self, now: Duration, event: MemoryCopyEvent) -> StreamControl {
        self.newest_event_at = now;
        self.rounds.count_time_until(now);
        if event != MemoryCopyEvent::Tick {
            self.silent_since = now;
        }
        match event {
            _ if matches!(self.phase, CopyPhase::Over | CopyPhase::Cancelled) => {}
            MemoryCopyEvent::Batch {
                round,
                bytes,
                end,
                is_last,
            } => self.on_batch(round as usize, bytes, end, is_last),
            MemoryCopyEvent::UnknownFormat => self.stop_following(),
            MemoryCopyEvent::RoundEnds { sent } if self.phase == CopyPhase::Live => {
                self.phase = CopyPhase::Held { sent };
            }
            // Only a live round is held back: holding the last copy would lengthen the pause.
            MemoryCopyEvent::RoundEnds { .. } => {}
            MemoryCopyEvent::Confirmed(position) => self.rounds.confirm(now, position),
            MemoryCopyEvent::Complete { sent } => self.on_complete(sent),
            MemoryCopyEvent::Tick => self.on_tick(),
        }
        match self.phase {
            CopyPhase::Held { .. } => StreamControl::Hold,
            CopyPhase::Cancelled => StreamControl::Stop,
            _ => StreamControl::Continue,
        }
    }

    /// The percent of its speed that the guest should have. `None`: full speed. The caller lifts a
    /// cap that is left when the stream has ended.
    pub(crate) fn percent(&self) -> Option<u32> {
        self.cap.percent()
    }

    /// Records that the caller has finished changing the cap. `speed_share` is the speed that the
    /// scheduler really leaves the guest, from 0 to 1. `None`: the cap was lifted.
    pub(crate) fn record_cap_change(&mut self, finished_at: Duration, speed_share: Option<f64>) {
        // The caller has begun the change right after the newest event.
        let took = finished_at.saturating_sub(self.newest_event_at);
        self.cap.record_change_time(took);
        self.silent_since = finished_at;
        self.rounds.count_time_until(finished_at);
        self.rounds.speed_share = speed_share;
    }

    /// Sets how far the guest can be slowed. That is known once its scheduler is.
    pub(crate) fn set_least_percent(&mut self, percent: u32) {
        self.cap.least_percent = percent;
    }

    /// Records that setting a cap has failed. No cap is asked for again, but the copy is still
    /// cancelled if it misses the limit.
    pub(crate) fn do_without_caps(&mut self) {
        self.cap.can_be_capped = false;
    }

    /// Whether the caller should now ask Xen if the guest is suspended already; see
    /// [`suspend_check`]. After a `true`, the check counts as begun.
    pub(crate) fn take_suspend_check(&mut self) -> bool {
        // The answer is only of use for cancelling.
        let Some(limit) = self.limit.filter(|limit| limit.may_cancel) else {
            return false;
        };
        let is_due = self.seems_live()
            && self
                .suspend_checks
                .is_due(self.newest_event_at, &self.rounds, limit.time);
        if is_due {
            self.suspend_checks
                .begin(self.newest_event_at, self.current_round());
        }
        is_due
    }

    /// Answers [`PauseController::take_suspend_check`]: the guest is suspended, so the copy is
    /// cancelled. But not if the round has ended meanwhile, because the suspend may have come only
    /// after it.
    pub(crate) fn record_guest_suspended(&mut self) {
        if self.seems_live() && self.suspend_checks.is_about(self.current_round()) {
            self.cancel(TransportReport::TooLong);
        }
    }

    /// Answers [`PauseController::take_suspend_check`]: the guest still runs.
    pub(crate) fn record_guest_running(&mut self) {
        self.suspend_checks.record_guest_running();
    }

    /// Hands over what the caller has yet to write to the log.
    pub(crate) fn take_reports(&mut self) -> Vec<TransportReport> {
        std::mem::take(&mut self.reports)
    }

    /// Whether the guest still runs, as far as the stream shows.
    fn seems_live(&self) -> bool {
        matches!(self.phase, CopyPhase::Live | CopyPhase::Held { .. })
    }

    /// The number of the newest round, counted from 1.
    fn current_round(&self) -> usize {
        self.rounds.all.len()
    }

    /// Handles a batch of the round `number`, counted from 1. `bytes` is the size of that round so
    /// far, and `end` the position in the stream at which the batch ends. `is_last`: the batch ends
    /// its round.
    fn on_batch(&mut self, number: usize, bytes: u64, end: u64, is_last: bool) {
        // Xen is known to make only the live rounds and the last copy.
        if number == 0 || number > LIVE_ROUNDS + 1 {
            return self.stop_following();
        }
        let is_new_round = number > self.current_round();
        self.rounds.add_batch(number, bytes, end, is_last);
        if is_new_round {
            self.phase = self.phase_of_new_round(number);
        }
        // Only a live round under way changes the cap. That of a round which is held back is left
        // to `end_round`. In the last copy a cap no longer matters, and lifting it would hold up
        // the stream.
        if self.phase != CopyPhase::Live {
            return;
        }
        if self.limit.is_none() {
            self.warn_of_long_pause(is_new_round);
        } else if is_new_round {
            self.cap.choose_at_first_batch(&self.rounds);
        } else {
            self.cap.lower_within_round(&self.rounds);
        }
    }

    /// Whether the round `number`, which has just begun, is a live round or the last copy.
    fn phase_of_new_round(&self, number: usize) -> CopyPhase {
        if self.rounds.is_last_live(number - 1) {
            CopyPhase::LastCopy {
                began: self.newest_event_at,
                end: None,
            }
        } else {
            CopyPhase::Live
        }
    }

    /// Handles the end of the stream, after `sent` bytes. The newest round was the last copy,
    /// unless there was only one.
    fn on_complete(&mut self, sent: u64) {
        if let [_first, .., last_copy] = &self.rounds.all[..] {
            let time = Duration::from_secs_f64(last_copy.elapsed);
            self.reports.push(TransportReport::LastCopy(millis(time)));
        }
        self.phase = match self.phase {
            // The limit holds until the target has received it too, which `on_tick` watches.
            CopyPhase::LastCopy { began, .. } => CopyPhase::LastCopy {
                began,
                end: Some(sent),
            },
            // The last copy was not recognised when it began, so there is no start to time it from.
            _ => CopyPhase::Over,
        };
    }

    /// Acts on the time that has passed, and on the receipts that have come.
    fn on_tick(&mut self) {
        match self.phase {
            CopyPhase::Held { sent } if self.has_target_received(sent) => self.end_round(),
            // The guest needs its full speed to suspend.
            CopyPhase::Live if self.has_fallen_silent() => self.cap.lift(),
            // This comes before the limit: a last copy that has arrived is not cancelled.
            CopyPhase::LastCopy { end: Some(end), .. } if self.has_last_copy_arrived(end) => {
                self.phase = CopyPhase::Over;
            }
            CopyPhase::LastCopy { began, .. }
                if self.must_cancel_after(self.newest_event_at.saturating_sub(began)) =>
            {
                self.cancel(TransportReport::TooLong);
            }
            // Nothing is due yet.
            CopyPhase::Live | CopyPhase::Held { .. } | CopyPhase::LastCopy { .. } => {}
            // These phases do not depend on the time.
            CopyPhase::Suspending | CopyPhase::Over | CopyPhase::Cancelled => {}
        }
    }

    /// Whether all receipts for the stream up to its `end` have come, but for the late ones.
    fn has_last_copy_arrived(&self, end: u64) -> bool {
        self.rounds
            .has_all_receipts_for(end.saturating_sub(BYTES_CONFIRMED_LATE))
    }

    /// Whether the stream has stood still in the middle of a round for so long that the guest has
    /// probably been asked to suspend.
    fn has_fallen_silent(&self) -> bool {
        let longest = if self.current_round() >= LIVE_ROUNDS {
            LONGEST_SILENCE_IN_FIFTH_ROUND
        } else {
            LONGEST_SILENCE
        };
        let is_within_round = self
            .rounds
            .all
            .last()
            .is_some_and(|round| !round.is_size_final);
        is_within_round
            && self.newest_event_at.saturating_sub(self.silent_since) >= longest
            && self.has_target_received(self.rounds.newest_batch_end)
    }

    /// Whether the target has probably received all of the `sent` bytes. The end of a round waits
    /// for this, because what is still on its way would lengthen the next round.
    ///
    /// The target sends a receipt only every so many bytes, so a small `rest` gets none. That rest
    /// counts as received once the link has had the time to carry it.
    fn has_target_received(&self, sent: u64) -> bool {
        let receipt = self.rounds.receipt;
        let rest = sent.saturating_sub(receipt.position) as f64;
        let since_receipt = self
            .newest_event_at
            .saturating_sub(receipt.time)
            .as_secs_f64();
        let speed = self.rounds.link_speed().unwrap_or(f64::INFINITY);
        self.rounds.has_all_receipts_for(sent) && since_receipt >= rest / speed
    }

    /// Lets a round end that was held back, and chooses the cap for the next.
    fn end_round(&mut self) {
        let round = self.current_round();
        self.silent_since = self.newest_event_at;
        self.suspend_checks.record_round_end(round);
        if self.rounds.is_last_live(round) {
            self.before_suspend();
        } else {
            self.phase = CopyPhase::Live;
            self.cap.choose_between_rounds(&self.rounds);
        }
    }

    /// Lifts the cap before the guest is asked to suspend, for which it needs its full speed, and
    /// cancels a copy that cannot keep the limit.
    fn before_suspend(&mut self) {
        self.phase = CopyPhase::Suspending;
        self.cap.lift();
        let Some(forecast) = self.cap.forecast(&self.rounds) else {
            return;
        };
        // The copy is cancelled only if even the most hopeful estimate misses the limit.
        let shortest =
            Duration::try_from_secs_f64(forecast.shortest_last_copy()).unwrap_or_default();
        if self.must_cancel_after(shortest) {
            self.cancel(TransportReport::WouldTake(millis(shortest)));
        }
    }

    /// Warns once if the last copy is going to be long. This is for a migration without a limit.
    fn warn_of_long_pause(&mut self, is_new_round: bool) {
        if self.has_warned {
            return;
        }
        let forecast = self.cap.forecast(&self.rounds);
        if let Some(report) = long_pause::warning(&self.rounds, forecast, is_new_round) {
            self.has_warned = true;
            self.reports.push(report);
        }
    }

    /// Whether a last copy of this length exceeds the limit, and cancelling is allowed.
    fn must_cancel_after(&self, last_copy: Duration) -> bool {
        self.limit
            .is_some_and(|limit| limit.may_cancel && last_copy > limit.time)
    }

    fn cancel(&mut self, report: TransportReport) {
        self.reports.push(report);
        self.phase = CopyPhase::Cancelled;
        self.cap.lift();
    }

    /// Gives up on a stream whose rounds are not understood. The migration goes on without a cap.
    fn stop_following(&mut self) {
        if self.limit.is_some() {
            self.reports.push(TransportReport::NotFollowed);
        }
        self.phase = CopyPhase::Over;
        self.cap.lift();
    }
}
