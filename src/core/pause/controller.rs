//! Decides during a copy when the guest is slowed, when it is let go, and when the copy is given
//! up.
//!
//! A guest is slowed only when the rounds prove that it would miss the limit. Its cap changes
//! between two rounds, while the stream is held back. Before the suspend there is a gate, and after
//! it a deadline.

use super::outlook::Outlook;
use super::rounds::{FULL_BATCH, LIVE_ROUNDS, MeasuredRound, Rounds};
use super::{CopyEvent, CopyNote, Steering, millis};
use std::time::Duration;

/// The part of the limit that a cap aims at. The rest is for what cannot be foreseen.
const AIM: f64 = 0.8;

/// Like [`AIM`], for a cap that is raised by more than [`STEEP`] times. Few rounds are left by then
/// in which to correct it.
const AIM_WHEN_RAISED: f64 = 0.65;
const STEEP: u32 = 3;

/// In the middle of a round, a cap stays as long as it keeps this part of the limit.
const TOLERATED: f64 = 0.9;

/// A cap is not raised, nor lowered within a round, by less than this factor.
const LEAST_CHANGE: f64 = 1.3;

/// A round that ends with a full batch cannot be held back. After so long a silence, the guest has
/// probably been asked to suspend.
const LONGEST_SILENCE: Duration = Duration::from_secs(1);

/// Like [`LONGEST_SILENCE`], in the round that Xen makes its last in any case.
const LONGEST_LAST_SILENCE: Duration = Duration::from_millis(200);

/// The speed below which a link counts as very slow, in bytes a second.
const VERY_SLOW_LINK: f64 = 512.0 * 1024.0;

/// How many bytes at the end the target confirms only after it has promoted its disks.
const CONFIRMED_LATE: u64 = 8192;

/// The shortest last round that is worth a warning, in seconds.
const NOTICEABLE: f64 = 1.0;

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
    /// The end of a round waits, with so much sent before it.
    Held(u64),
    /// The last live round has ended.
    Suspending,
    /// The last copy began then, and ends at this position.
    LastCopy(Duration, Option<u64>),
    /// The copy has ended, or the stream does not follow Xen's rule.
    Over,
    Cancelled,
}

/// Follows the rounds of one live migration, and decides on the guest's cap.
#[derive(Debug)]
pub(crate) struct Controller {
    limit: Option<PauseLimit>,
    rounds: Rounds,
    phase: CopyPhase,
    /// The percent of its speed that the guest should have now.
    percent: Option<u32>,
    /// The least that it may be given.
    least_percent: u32,
    /// The guest is known to miss the limit by itself.
    needs_cap: bool,
    has_caps: bool,
    /// The shortest time that a change of the cap has taken; zero before the first.
    cap_takes: Duration,
    has_warned: bool,
    /// The last round that is known to be a live one.
    live_round: usize,
    /// When [`Controller::take_doubt`] was last true.
    doubted: Duration,
    /// The round that it was about, as long as that goes on.
    doubted_round: Option<usize>,
    now: Duration,
    /// When the stream last moved.
    moved: Duration,
    notes: Vec<CopyNote>,
}

impl Controller {
    pub(crate) fn new(limit: Option<PauseLimit>, has_bwlimit: bool) -> Controller {
        Controller {
            limit,
            rounds: Rounds::new(has_bwlimit),
            phase: CopyPhase::Live,
            percent: None,
            least_percent: 1,
            needs_cap: false,
            has_caps: true,
            cap_takes: Duration::ZERO,
            has_warned: false,
            live_round: 1,
            doubted: Duration::ZERO,
            doubted_round: None,
            now: Duration::ZERO,
            moved: Duration::ZERO,
            notes: Vec::new(),
        }
    }

    /// Takes one event of the stream, and returns what the transport does next. The caller gives
    /// the guest [`Controller::percent`] of its speed before it obeys.
    pub(crate) fn on_event(&mut self, now: Duration, event: CopyEvent) -> Steering {
        self.now = now;
        self.rounds.pass_until(now);
        if event != CopyEvent::Tick {
            self.moved = now;
        }
        match event {
            _ if matches!(self.phase, CopyPhase::Over | CopyPhase::Cancelled) => {}
            CopyEvent::Batch {
                round,
                bytes,
                end,
                is_last,
            } => self.on_batch(round as usize, bytes, end, is_last),
            CopyEvent::UnknownFormat => self.stop_following(),
            CopyEvent::RoundEnds { sent } if self.phase == CopyPhase::Live => {
                self.phase = CopyPhase::Held(sent);
            }
            CopyEvent::RoundEnds { .. } => {}
            CopyEvent::Confirmed(position) => self.rounds.confirm(now, position),
            CopyEvent::Complete { sent } => self.on_complete(sent),
            CopyEvent::Tick => self.on_tick(),
        }
        match self.phase {
            CopyPhase::Held(_) => Steering::Hold,
            CopyPhase::Cancelled => Steering::Stop,
            _ => Steering::On,
        }
    }

    /// The percent of its speed that the guest should have. `None`: full speed. The caller lifts a
    /// cap that is left when the stream has ended.
    pub(crate) fn percent(&self) -> Option<u32> {
        let percent = self.percent.filter(|_| self.has_caps)?;
        Some(percent.max(self.least_percent))
    }

    /// Notes that the guest has this share of its speed from now on.
    pub(crate) fn cap_is_set(&mut self, now: Duration, share: Option<f64>) {
        let took = now.saturating_sub(self.now);
        if self.cap_takes.is_zero() || took < self.cap_takes {
            self.cap_takes = took;
        }
        self.moved = now;
        self.rounds.pass_until(now);
        self.rounds.share = share;
    }

    /// Sets how far the guest can be slowed. That is known once its scheduler is.
    pub(crate) fn set_least_percent(&mut self, percent: u32) {
        self.least_percent = percent;
    }

    pub(crate) fn do_without_caps(&mut self) {
        self.has_caps = false;
    }

    /// Whether the caller should check if the guest is suspended already. Xen sends nothing for a
    /// round without pages, and suspends the guest after it. So a round that outlasts the limit may
    /// be the last copy. If the doubt gets no answer, it comes again later.
    pub(crate) fn take_doubt(&mut self) -> bool {
        let elapsed = self.rounds.all.last().map_or(0.0, |round| round.elapsed);
        let has_doubt = self.seems_live()
            && self.rounds.all.len() > self.live_round
            && self.is_too_long(Duration::from_secs_f64(elapsed))
            && self.is_too_long(self.now.saturating_sub(self.doubted));
        if has_doubt {
            self.doubted = self.now;
            self.doubted_round = Some(self.rounds.all.len());
        }
        has_doubt
    }

    /// Answers [`Controller::take_doubt`]: the guest is suspended. If the round has ended
    /// meanwhile, that may have happened only after it.
    pub(crate) fn guest_is_suspended(&mut self) {
        if self.seems_live() && self.doubted_round == Some(self.rounds.all.len()) {
            self.cancel(CopyNote::TooLong);
        }
    }

    /// Answers [`Controller::take_doubt`]: the guest still runs.
    pub(crate) fn guest_runs(&mut self) {
        self.live_round = self.doubted_round.unwrap_or(self.live_round);
    }

    fn seems_live(&self) -> bool {
        matches!(self.phase, CopyPhase::Live | CopyPhase::Held(_))
    }

    pub(crate) fn take_notes(&mut self) -> Vec<CopyNote> {
        std::mem::take(&mut self.notes)
    }

    fn on_batch(&mut self, number: usize, bytes: u64, end: u64, is_last: bool) {
        if number == 0 || number > LIVE_ROUNDS + 1 {
            return self.stop_following();
        }
        let is_new_round = number > self.rounds.all.len();
        self.rounds.add_batch(number, bytes, end, is_last);
        if is_new_round && self.rounds.is_last_live(number - 1) {
            // A cap no longer matters, and lifting it now would hold up the stream.
            self.phase = CopyPhase::LastCopy(self.now, None);
            return;
        }
        if is_new_round {
            self.phase = CopyPhase::Live;
        }
        if self.phase != CopyPhase::Live {
            return;
        }
        if self.limit.is_none() {
            return self.warn_of_long_pause(is_new_round);
        }
        let Some(outlook) = self.outlook(&self.rounds.all) else {
            return;
        };
        let wanted = self.wanted(outlook, AIM);
        let must_fall = self
            .wanted(outlook, TOLERATED)
            .is_some_and(|most| self.percent.is_none_or(|now| most < now));
        // In the middle of a round, its length is not known well enough to raise the cap.
        if is_new_round {
            self.slow_to(wanted);
        } else if must_fall && !outlook.is_round_lost() {
            let lower = |now| (f64::from(now) / LEAST_CHANGE).round() as u32;
            let most = self.percent.map_or(100, lower);
            self.slow_to(wanted.map(|wanted| wanted.min(most)));
        }
    }

    fn on_complete(&mut self, sent: u64) {
        if let [_, .., last] = &self.rounds.all[..] {
            let time = Duration::from_secs_f64(last.elapsed);
            self.notes.push(CopyNote::LastCopy(millis(time)));
        }
        self.phase = match self.phase {
            CopyPhase::LastCopy(began, _) => CopyPhase::LastCopy(began, Some(sent)),
            _ => CopyPhase::Over,
        };
    }

    fn on_tick(&mut self) {
        match self.phase {
            CopyPhase::Held(sent) if self.has_arrived(sent) => self.end_round(),
            CopyPhase::Live if self.has_fallen_silent() => self.percent = None,
            CopyPhase::LastCopy(_, Some(end))
                if self.rounds.is_confirmed(end.saturating_sub(CONFIRMED_LATE)) =>
            {
                self.phase = CopyPhase::Over;
            }
            CopyPhase::LastCopy(began, _) if self.is_too_long(self.now.saturating_sub(began)) => {
                self.cancel(CopyNote::TooLong);
            }
            _ => {}
        }
    }

    fn has_fallen_silent(&self) -> bool {
        let longest = if self.rounds.all.len() >= LIVE_ROUNDS {
            LONGEST_LAST_SILENCE
        } else {
            LONGEST_SILENCE
        };
        self.rounds.all.last().is_some_and(|round| !round.is_whole)
            && self.now.saturating_sub(self.moved) >= longest
            && self.has_arrived(self.rounds.announced)
    }

    /// What is still on its way at the end of a round would lengthen the next.
    fn has_arrived(&self, sent: u64) -> bool {
        let receipt = self.rounds.receipt;
        let rest = sent.saturating_sub(receipt.position) as f64;
        let since = self.now.saturating_sub(receipt.time).as_secs_f64();
        let speed = self.rounds.speed().unwrap_or(f64::INFINITY);
        self.rounds.is_confirmed(sent) && since >= rest / speed
    }

    fn end_round(&mut self) {
        self.moved = self.now;
        // Even if this was the last copy, nothing is gained by cancelling it now.
        (self.live_round, self.doubted_round) = (self.rounds.all.len(), None);
        if self.rounds.is_last_live(self.rounds.all.len()) {
            return self.gate();
        }
        self.phase = CopyPhase::Live;
        let outlook = self.outlook(&self.rounds.all);
        if self.percent.is_some() && outlook.is_some_and(|outlook| outlook.has_few_batches()) {
            // The next batch comes at once, and tells more.
            return;
        }
        let wanted = self.wanted_for_next_round(0);
        self.slow_to(wanted);
        if wanted.is_none() && self.rounds.speed().is_some_and(|it| it < VERY_SLOW_LINK) {
            // On a very slow link the next batch can be the proof, and a cap would then come too
            // late for that round. This one is lifted at once if the batch is small.
            let last = self.rounds.all.last().map_or(0, |round| round.bytes);
            self.percent = self.wanted_for_next_round(last.min(FULL_BATCH));
        }
    }

    /// Lifts the cap before the guest is asked to suspend, for which it needs its full speed, and
    /// cancels a copy that cannot keep the limit.
    fn gate(&mut self) {
        (self.phase, self.percent) = (CopyPhase::Suspending, None);
        let Some(outlook) = self.outlook(&self.rounds.all) else {
            return;
        };
        let least = Duration::try_from_secs_f64(outlook.least_last_copy()).unwrap_or_default();
        if self.is_too_long(least) {
            self.cancel(CopyNote::WouldTake(millis(least)));
        }
    }

    fn wanted_for_next_round(&self, bytes: u64) -> Option<u32> {
        let rounds = [&self.rounds.all[..], &[MeasuredRound::of(bytes)]].concat();
        self.wanted(self.outlook(&rounds)?, AIM)
    }

    fn wanted(&self, outlook: Outlook<'_>, part_of_limit: f64) -> Option<u32> {
        let limit = self.limit?.time.as_secs_f64();
        if !self.needs_cap && outlook.unslowed() <= limit {
            return None;
        }
        let percent_for = |part| outlook.percent_for(limit, part, self.cap_takes.as_secs_f64());
        let wanted = percent_for(part_of_limit);
        Some(match self.percent {
            Some(now) if wanted > STEEP * now => percent_for(AIM_WHEN_RAISED).max(now),
            _ => wanted,
        })
    }

    fn slow_to(&mut self, wanted: Option<u32>) {
        self.needs_cap |= wanted.is_some();
        if let (Some(now), Some(wanted)) = (self.percent, wanted)
            && (1.0..LEAST_CHANGE).contains(&(f64::from(wanted) / f64::from(now)))
        {
            return;
        }
        self.percent = wanted;
    }

    fn warn_of_long_pause(&mut self, is_new_round: bool) {
        if !self.has_warned
            && let Some(seconds) = self.foreseen_last_copy(is_new_round)
            && seconds >= NOTICEABLE
        {
            self.has_warned = true;
            let time = (seconds * 1000.0) as u32;
            self.notes.push(CopyNote::NotShrinking(time));
        }
    }

    /// The seconds that the last copy will take, as soon as the rounds show it.
    fn foreseen_last_copy(&self, is_new_round: bool) -> Option<f64> {
        let rounds = &self.rounds.all[..];
        let [_, .., last, current] = rounds else {
            return None;
        };
        if current.bytes >= last.bytes / 10 * 9 {
            return Some(last.bytes as f64 / self.rounds.speed()?);
        }
        // How fast they shrink shows only after two whole rounds beside the first.
        let outlook = self.outlook(rounds)?;
        (is_new_round && rounds.len() > 3).then(|| outlook.unslowed())
    }

    fn outlook<'a>(&self, rounds: &'a [MeasuredRound]) -> Option<Outlook<'a>> {
        Outlook::of(rounds, self.rounds.speed()?, self.least_percent)
    }

    fn is_too_long(&self, last_copy: Duration) -> bool {
        self.limit
            .is_some_and(|limit| limit.may_cancel && last_copy > limit.time)
    }

    fn cancel(&mut self, note: CopyNote) {
        self.notes.push(note);
        (self.phase, self.percent) = (CopyPhase::Cancelled, None);
    }

    fn stop_following(&mut self) {
        self.notes.extend(self.limit.map(|_| CopyNote::NotFollowed));
        (self.phase, self.percent) = (CopyPhase::Over, None);
    }
}
