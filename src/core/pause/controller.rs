//! Keeps the guest's pause within `--max-pause`, called the *limit*. It decides when the guest is
//! slowed, when it gets its speed back, and when the migration is cancelled.
//!
//! Xen sends the memory in up to five live rounds, each in batches of 1024 pages. Then it suspends
//! the guest, and sends what is left in one more round, the *last copy*. The guest stands still for
//! all of it. The stream does not announce any of this: a short batch ends a round, and a long
//! silence may be the suspend. The target confirms what has arrived with *receipts*.
//!
//! The caller is the transport. It passes each event of the stream to
//! [`PauseController::on_event`], which tells it to go on, to hold the stream back, or to stop. It
//! also gives the guest the *cap* that [`PauseController::percent`] asks for. A slower guest
//! changes fewer pages, so its last copy is shorter. The cap is a percentage of the guest's speed:
//! to lower it slows the guest, and to lift it restores the full speed.
//!
//! A guest is slowed only when the rounds prove that it would miss the limit. Its cap is chosen
//! between two rounds, while the stream is held back, and can be lowered within a round. The copy
//! is cancelled just before the suspend if it cannot keep the limit, and after the suspend as soon
//! as the last copy takes too long. Without a limit the controller only warns of a long pause.
//!
//! All points in time are `Duration`s on the caller's clock.

use super::outlook::PauseForecast;
use super::rounds::{FULL_BATCH, LIVE_ROUNDS, MeasuredRound, Rounds};
use super::{MemoryCopyEvent, StreamControl, TransportNote, millis};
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

/// After so long a silence of the stream, the guest has probably been asked to suspend, and its cap
/// is lifted. This is for a round that ends with a full batch: its end is not recognised, so it
/// cannot be held back.
const LONGEST_SILENCE: Duration = Duration::from_secs(1);

/// Like [`LONGEST_SILENCE`], in the round that Xen makes its last in any case.
const LONGEST_LAST_SILENCE: Duration = Duration::from_millis(200);

/// The speed below which a link counts as very slow, in bytes a second.
const VERY_SLOW_LINK: f64 = 512.0 * 1024.0;

/// How many bytes at the end the target confirms only after it has promoted its disks.
const BYTES_CONFIRMED_LATE: u64 = 8192;

/// The shortest last round that is worth a warning, in seconds.
const NOTICEABLE_PAUSE: f64 = 1.0;

/// The limit of the pause, and what the controller may do to keep it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PauseLimit {
    pub time: Duration,
    pub may_cancel: bool,
}

/// How far the copy of the memory is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyPhase {
    Live,
    /// The end of a round is held back, after `sent` bytes of the stream.
    Held {
        sent: u64,
    },
    /// The last live round has ended.
    Suspending,
    /// The last copy is under way. `end` is its end in the stream, once `xl` has written it all.
    LastCopy {
        began: Duration,
        end: Option<u64>,
    },
    /// The copy has ended, or the stream does not have the rounds that Xen is known to make.
    Over,
    Cancelled,
}

/// Follows the rounds of one live migration, and decides on the guest's cap.
#[derive(Debug)]
pub(crate) struct PauseController {
    limit: Option<PauseLimit>,
    rounds: Rounds,
    phase: CopyPhase,
    /// The percent of its speed that the guest should have now.
    percent: Option<u32>,
    /// The least percent of its speed that the guest may be given.
    least_percent: u32,
    /// The rounds have proved that the guest misses the limit by itself. That is not doubted again,
    /// whatever later rounds show.
    needs_cap: bool,
    /// False once it has turned out that the guest cannot be given a cap.
    can_be_capped: bool,
    /// The shortest time that a change of the cap has taken; zero before the first. It serves as
    /// the estimate of how long lifting the cap will take, during which the guest works on.
    cap_change_time: Duration,
    /// The warning of a long pause has been given.
    has_warned: bool,
    /// The rounds up to this one need no suspend check: they have ended, or the guest was seen to
    /// run in them. It begins at 1, because the first round is never the last copy.
    last_running_round: usize,
    /// When the caller was last told to check whether the guest is suspended already.
    last_check_at: Duration,
    /// The round that this check was about, as long as that round goes on.
    checked_round: Option<usize>,
    /// The time of the newest event.
    now: Duration,
    /// When the stream last moved.
    last_moved_at: Duration,
    /// What the caller has yet to write to the log.
    notes: Vec<TransportNote>,
}

impl PauseController {
    pub(crate) fn new(limit: Option<PauseLimit>, has_bwlimit: bool) -> PauseController {
        PauseController {
            limit,
            rounds: Rounds::new(has_bwlimit),
            phase: CopyPhase::Live,
            percent: None,
            least_percent: 1,
            needs_cap: false,
            can_be_capped: true,
            cap_change_time: Duration::ZERO,
            has_warned: false,
            last_running_round: 1,
            last_check_at: Duration::ZERO,
            checked_round: None,
            now: Duration::ZERO,
            last_moved_at: Duration::ZERO,
            notes: Vec::new(),
        }
    }

    /// Takes one event of the stream, and returns what the transport does next. The caller gives
    /// the guest [`PauseController::percent`] of its speed before it obeys.
    pub(crate) fn on_event(&mut self, now: Duration, event: MemoryCopyEvent) -> StreamControl {
        self.now = now;
        self.rounds.count_time_until(now);
        if event != MemoryCopyEvent::Tick {
            self.last_moved_at = now;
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
        if !self.can_be_capped {
            return None;
        }
        self.percent.map(|percent| percent.max(self.least_percent))
    }

    /// Notes that the guest has this share of its speed from now on. `None`: it has no cap.
    pub(crate) fn note_cap_change(&mut self, now: Duration, share: Option<f64>) {
        // The caller has begun the change right after the newest event.
        let took = now.saturating_sub(self.now);
        if self.cap_change_time.is_zero() || took < self.cap_change_time {
            self.cap_change_time = took;
        }
        self.last_moved_at = now;
        self.rounds.count_time_until(now);
        self.rounds.speed_share = share;
    }

    /// Sets how far the guest can be slowed. That is known once its scheduler is.
    pub(crate) fn set_least_percent(&mut self, percent: u32) {
        self.least_percent = percent;
    }

    pub(crate) fn do_without_caps(&mut self) {
        self.can_be_capped = false;
    }

    /// Whether the caller should check if the guest is suspended already. Xen sends nothing for a
    /// round without pages, and suspends the guest after it. So a round that outlasts the limit may
    /// be the last copy.
    ///
    /// A `true` is remembered, so that the answer can be matched to its round. If no answer comes,
    /// it is returned again when the limit has passed once more.
    pub(crate) fn take_suspend_check(&mut self) -> bool {
        let elapsed = self.rounds.all.last().map_or(0.0, |round| round.elapsed);
        let may_be_last_copy = self.seems_live() && self.rounds.all.len() > self.last_running_round;
        let since_last_check = self.now.saturating_sub(self.last_check_at);
        // A check is of use only if a last copy of this length would be cancelled. The same length
        // must pass between two checks.
        let needs_check = may_be_last_copy
            && self.must_cancel_after(Duration::from_secs_f64(elapsed))
            && self.must_cancel_after(since_last_check);
        if needs_check {
            self.last_check_at = self.now;
            self.checked_round = Some(self.rounds.all.len());
        }
        needs_check
    }

    /// Answers [`PauseController::take_suspend_check`]: the guest is suspended, so the copy is
    /// cancelled. But not if the round has ended meanwhile, because the suspend may have come only
    /// after it.
    pub(crate) fn note_guest_suspended(&mut self) {
        if self.seems_live() && self.checked_round == Some(self.rounds.all.len()) {
            self.cancel(TransportNote::TooLong);
        }
    }

    /// Answers [`PauseController::take_suspend_check`]: the guest still runs.
    pub(crate) fn note_guest_running(&mut self) {
        self.last_running_round = self.checked_round.unwrap_or(self.last_running_round);
    }

    /// Whether the guest still runs, as far as the stream shows.
    fn seems_live(&self) -> bool {
        matches!(self.phase, CopyPhase::Live | CopyPhase::Held { .. })
    }

    pub(crate) fn take_notes(&mut self) -> Vec<TransportNote> {
        std::mem::take(&mut self.notes)
    }

    /// Handles a batch of the round `number`, counted from 1. `bytes` is the size of that round so
    /// far, and `end` the position in the stream at which the batch ends. `is_last`: the batch ends
    /// its round.
    fn on_batch(&mut self, number: usize, bytes: u64, end: u64, is_last: bool) {
        // Xen is known to make only the live rounds and the last copy.
        if number == 0 || number > LIVE_ROUNDS + 1 {
            return self.stop_following();
        }
        let is_new_round = number > self.rounds.all.len();
        self.rounds.add_batch(number, bytes, end, is_last);
        if is_new_round && self.rounds.is_last_live(number - 1) {
            // A cap no longer matters, and lifting it now would hold up the stream.
            self.phase = CopyPhase::LastCopy {
                began: self.now,
                end: None,
            };
            return;
        }
        if is_new_round {
            self.phase = CopyPhase::Live;
        }
        // The cap of a round that is held back is left to `end_round`. After the live rounds there
        // is none to choose.
        if self.phase != CopyPhase::Live {
            return;
        }
        if self.limit.is_none() {
            return self.warn_of_long_pause(is_new_round);
        }
        self.adjust_cap(is_new_round);
    }

    /// Chooses the cap again, now that another batch has shown more of the round.
    fn adjust_cap(&mut self, is_new_round: bool) {
        let Some(forecast) = self.forecast(&self.rounds.all) else {
            return;
        };
        let wanted = self.wanted_percent(forecast, AIM);
        if is_new_round {
            return self.slow_to(wanted);
        }
        // In the middle of a round the cap is only lowered, by `LEAST_CHANGE` at least. The length
        // of the round is not known well enough to raise it.
        let must_fall = self
            .wanted_percent(forecast, TOLERATED_PART)
            .is_some_and(|tolerated| self.percent.is_none_or(|current| tolerated < current));
        // It is too late once the guest has probably changed all the pages that it works on.
        if must_fall && !forecast.is_too_late_to_lower() {
            let lower = |current| (f64::from(current) / LEAST_CHANGE).round() as u32;
            let one_step_lower = self.percent.map_or(100, lower);
            self.slow_to(wanted.map(|wanted| wanted.min(one_step_lower)));
        }
    }

    /// Handles the end of the stream, after `sent` bytes. The newest round was the last copy,
    /// unless there was only one.
    fn on_complete(&mut self, sent: u64) {
        if let [_, .., last] = &self.rounds.all[..] {
            let time = Duration::from_secs_f64(last.elapsed);
            self.notes.push(TransportNote::LastCopy(millis(time)));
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
            CopyPhase::Live if self.has_fallen_silent() => self.percent = None,
            // This comes before the limit: a last copy that has arrived is not cancelled.
            CopyPhase::LastCopy { end: Some(end), .. } if self.has_last_copy_arrived(end) => {
                self.phase = CopyPhase::Over;
            }
            CopyPhase::LastCopy { began, .. }
                if self.must_cancel_after(self.now.saturating_sub(began)) =>
            {
                self.cancel(TransportNote::TooLong);
            }
            // Nothing is due yet.
            CopyPhase::Live | CopyPhase::Held { .. } | CopyPhase::LastCopy { .. } => {}
            // These phases do not depend on the time.
            CopyPhase::Suspending | CopyPhase::Over | CopyPhase::Cancelled => {}
        }
    }

    /// Whether the target has confirmed the stream up to its `end`, as far as it does so at once.
    fn has_last_copy_arrived(&self, end: u64) -> bool {
        self.rounds
            .is_confirmed(end.saturating_sub(BYTES_CONFIRMED_LATE))
    }

    /// Whether the stream has stood still in the middle of a round for so long that the guest has
    /// probably been asked to suspend.
    fn has_fallen_silent(&self) -> bool {
        let longest = if self.rounds.all.len() >= LIVE_ROUNDS {
            LONGEST_LAST_SILENCE
        } else {
            LONGEST_SILENCE
        };
        self.rounds
            .all
            .last()
            .is_some_and(|round| !round.is_size_final)
            && self.now.saturating_sub(self.last_moved_at) >= longest
            && self.has_target_received(self.rounds.newest_batch_end)
    }

    /// Whether the target has probably received all of the `sent` bytes. It confirms only in steps,
    /// so the time for the rest is estimated. The end of a round waits for this, because what is
    /// still on its way would lengthen the next.
    fn has_target_received(&self, sent: u64) -> bool {
        let receipt = self.rounds.receipt;
        let rest = sent.saturating_sub(receipt.position) as f64;
        let since_receipt = self.now.saturating_sub(receipt.time).as_secs_f64();
        let speed = self.rounds.link_speed().unwrap_or(f64::INFINITY);
        self.rounds.is_confirmed(sent) && since_receipt >= rest / speed
    }

    /// Lets a round end that was held back, and chooses the cap for the next.
    fn end_round(&mut self) {
        self.last_moved_at = self.now;
        // This round needs no suspend check any more. Even if it was the last copy, nothing is
        // gained by cancelling it now.
        self.last_running_round = self.rounds.all.len();
        self.checked_round = None;
        if self.rounds.is_last_live(self.rounds.all.len()) {
            return self.before_suspend();
        }
        self.phase = CopyPhase::Live;
        let forecast = self.forecast(&self.rounds.all);
        if self.percent.is_some()
            && forecast.is_some_and(|forecast| forecast.first_batch_shows_size())
        {
            // The guest keeps the cap that it has until the next batch. That comes at once and
            // shows the size of its round, so `adjust_cap` can choose better than a guess here.
            return;
        }
        let wanted = self.wanted_for_next_round(0);
        self.slow_to(wanted);
        let link_speed = self.rounds.link_speed();
        let is_link_very_slow = link_speed.is_some_and(|speed| speed < VERY_SLOW_LINK);
        if wanted.is_none() && is_link_very_slow {
            // The next batch may prove that a cap is needed, but on a very slow link that is too
            // late for its round. So cap in advance, and lift the cap if the batch is small.
            let last = self.rounds.all.last().map_or(0, |round| round.bytes);
            self.percent = self.wanted_for_next_round(last.min(FULL_BATCH));
        }
    }

    /// Lifts the cap before the guest is asked to suspend, for which it needs its full speed, and
    /// cancels a copy that cannot keep the limit.
    fn before_suspend(&mut self) {
        (self.phase, self.percent) = (CopyPhase::Suspending, None);
        let Some(forecast) = self.forecast(&self.rounds.all) else {
            return;
        };
        let least = Duration::try_from_secs_f64(forecast.least_last_copy()).unwrap_or_default();
        if self.must_cancel_after(least) {
            self.cancel(TransportNote::WouldTake(millis(least)));
        }
    }

    /// Like `wanted_percent`, as if the next round had just begun with so many bytes.
    fn wanted_for_next_round(&self, bytes: u64) -> Option<u32> {
        let rounds = [&self.rounds.all[..], &[MeasuredRound::starting_with(bytes)]].concat();
        self.wanted_percent(self.forecast(&rounds)?, AIM)
    }

    /// The percent of its speed that the guest can keep, if the last copy is to take this part of
    /// the limit. `None`: it needs no cap.
    fn wanted_percent(&self, forecast: PauseForecast<'_>, part_of_limit: f64) -> Option<u32> {
        let limit = self.limit?.time.as_secs_f64();
        if !self.needs_cap && forecast.last_copy_without_cap() <= limit {
            return None;
        }
        let percent_for =
            |part| forecast.percent_for(limit, part, self.cap_change_time.as_secs_f64());
        let wanted = percent_for(part_of_limit);
        Some(match self.percent {
            // A steep raise gets a more careful aim, which must not turn it into a fall.
            Some(current) if wanted > STEEP_RAISE_FACTOR * current => {
                percent_for(AIM_WHEN_RAISED).max(current)
            }
            _ => wanted,
        })
    }

    /// Takes the wanted percent, unless that is a raise by less than [`LEAST_CHANGE`].
    fn slow_to(&mut self, wanted: Option<u32>) {
        self.needs_cap |= wanted.is_some();
        if let (Some(current), Some(wanted)) = (self.percent, wanted)
            && (1.0..LEAST_CHANGE).contains(&(f64::from(wanted) / f64::from(current)))
        {
            return;
        }
        self.percent = wanted;
    }

    /// Warns once if the last copy is going to be long. This is for a migration without a limit.
    fn warn_of_long_pause(&mut self, is_new_round: bool) {
        if !self.has_warned
            && let Some(seconds) = self.foreseen_last_copy(is_new_round)
            && seconds >= NOTICEABLE_PAUSE
        {
            self.has_warned = true;
            let time = (seconds * 1000.0) as u32;
            self.notes.push(TransportNote::NotShrinking(time));
        }
    }

    /// The seconds that the last copy will take, as soon as the rounds show it.
    fn foreseen_last_copy(&self, is_new_round: bool) -> Option<f64> {
        let rounds = &self.rounds.all[..];
        // The first round is all of the memory, so only the later ones show what the guest changes.
        let [_, .., last, current] = rounds else {
            return None;
        };
        // A round that has reached nine tenths of the one before shows that they do not shrink.
        if current.bytes >= last.bytes / 10 * 9 {
            return Some(last.bytes as f64 / self.rounds.link_speed()?);
        }
        // How fast they shrink shows only after two whole rounds beside the first.
        let forecast = self.forecast(rounds)?;
        (is_new_round && rounds.len() > 3).then(|| forecast.last_copy_without_cap())
    }

    fn forecast<'a>(&self, rounds: &'a [MeasuredRound]) -> Option<PauseForecast<'a>> {
        PauseForecast::of(rounds, self.rounds.link_speed()?, self.least_percent)
    }

    /// Whether a last copy of this length exceeds the limit, and cancelling is allowed.
    fn must_cancel_after(&self, last_copy: Duration) -> bool {
        self.limit
            .is_some_and(|limit| limit.may_cancel && last_copy > limit.time)
    }

    fn cancel(&mut self, note: TransportNote) {
        self.notes.push(note);
        (self.phase, self.percent) = (CopyPhase::Cancelled, None);
    }

    /// Gives up on a stream whose rounds are not understood. The migration goes on without a cap.
    fn stop_following(&mut self) {
        if self.limit.is_some() {
            self.notes.push(TransportNote::NotFollowed);
        }
        (self.phase, self.percent) = (CopyPhase::Over, None);
    }
}
