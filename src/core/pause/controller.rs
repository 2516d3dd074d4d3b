//! Decides during a copy when the guest is slowed, when it is let go, and when the copy is given up.
//!
//! A guest is slowed only when the rounds prove that it would miss the limit. Its cap changes between
//! two rounds, while the stream is held back. Before the suspend there is a gate, and after it a
//! deadline.

use super::outlook::Outlook;
use super::rounds::{LIVE_ROUNDS, Rounds, SeenRound};
use super::{CopyEvent, CopyNote, Steering, millis};
use std::time::Duration;

/// The part of the limit that a cap aims at. The rest is for what cannot be foreseen.
const AIM: f64 = 0.5;

/// A cap is not changed by less than this factor.
const LEAST_CHANGE: f64 = 1.3;

/// `MAX_BATCH_SIZE` pages.
const FULL_BATCH: u64 = 1024 * 4096;

/// How long a guest runs on after the end of the last live round, on a host that is not slow.
const TIME_TO_SUSPEND: Duration = Duration::from_millis(50);

/// So long after the last live round, the guest has been asked to suspend.
const SUSPEND_IS_ASKED: Duration = Duration::from_millis(200);

/// The same after any other batch: not every last round can be recognised.
const LONGEST_SILENCE: Duration = Duration::from_secs(1);

/// The target promotes its disks before it confirms the last few bytes.
const CONFIRMED_LATE: u64 = 8192;

/// A shorter last copy is not worth a warning, in seconds.
const NOTICEABLE: f64 = 1.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PauseLimit {
    pub time: Duration,
    pub may_cancel: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyPhase {
    Live,
    /// The end of a round waits, with so much sent before it.
    Held(u64),
    /// The last live round has ended.
    Suspending,
    /// It began then, and ends at this position.
    LastCopy(Duration, Option<u64>),
    /// Also if the stream does not follow Xen's rule.
    Over,
    Cancelled,
}

#[derive(Debug)]
pub(crate) struct Controller {
    limit: Option<PauseLimit>,
    rounds: Rounds,
    phase: CopyPhase,
    /// The percent of its speed that the guest should have now.
    percent: Option<u32>,
    /// The guest is known to miss the limit by itself.
    needs_cap: bool,
    has_caps: bool,
    has_warned: bool,
    /// The last round for which [`Controller::take_doubt`] was true.
    doubted_round: usize,
    now: Duration,
    /// When the stream last moved.
    moved: Duration,
    /// How long it took to set the last cap.
    command_time: Duration,
    notes: Vec<CopyNote>,
}

impl Controller {
    pub(crate) fn new(limit: Option<PauseLimit>, has_bwlimit: bool) -> Controller {
        Controller {
            limit,
            rounds: Rounds::new(has_bwlimit),
            phase: CopyPhase::Live,
            percent: None,
            needs_cap: false,
            has_caps: true,
            has_warned: false,
            doubted_round: 1,
            now: Duration::ZERO,
            moved: Duration::ZERO,
            command_time: Duration::ZERO,
            notes: Vec::new(),
        }
    }

    /// The caller gives the guest [`Controller::percent`] of its speed before it obeys.
    pub(crate) fn on_event(&mut self, now: Duration, event: CopyEvent) -> Steering {
        self.now = now;
        self.rounds.pass_until(now);
        if event != CopyEvent::Tick {
            self.moved = now;
        }
        match event {
            _ if matches!(self.phase, CopyPhase::Over | CopyPhase::Cancelled) => {}
            CopyEvent::Batch { round, bytes, end } => self.on_batch(round as usize, bytes, end),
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

    /// `None`: full speed.
    pub(crate) fn percent(&self) -> Option<u32> {
        self.percent.filter(|_| self.has_caps)
    }

    /// From now on the guest has this share of its speed.
    pub(crate) fn cap_is_set(&mut self, now: Duration, share: Option<f64>) {
        self.command_time = now.saturating_sub(self.now);
        self.moved = now;
        self.rounds.pass_until(now);
        self.rounds.share = share;
    }

    pub(crate) fn do_without_caps(&mut self) {
        self.has_caps = false;
    }

    /// Xen sends nothing for a round without pages, and suspends the guest after it. So a small round
    /// that outlasts the limit may be the last copy. True once for such a round.
    pub(crate) fn take_doubt(&mut self) -> bool {
        let number = self.rounds.all.len();
        let is_suspect = |round: &SeenRound| {
            round.bytes <= FULL_BATCH && self.is_too_long(Duration::from_secs_f64(round.elapsed))
        };
        let has_doubt = matches!(self.phase, CopyPhase::Live | CopyPhase::Held(_))
            && number > self.doubted_round
            && self.rounds.all.last().is_some_and(is_suspect);
        if has_doubt {
            self.doubted_round = number;
        }
        has_doubt
    }

    /// The answer to [`Controller::take_doubt`], if the guest is suspended.
    pub(crate) fn guest_is_suspended(&mut self) {
        self.cancel(CopyNote::TooLong);
    }

    pub(crate) fn take_notes(&mut self) -> Vec<CopyNote> {
        std::mem::take(&mut self.notes)
    }

    fn on_batch(&mut self, number: usize, bytes: u64, end: u64) {
        if number == 0 || number > LIVE_ROUNDS + 1 {
            return self.end(CopyPhase::Over);
        }
        let is_new_round = number > self.rounds.all.len();
        self.rounds.add_batch(number, bytes, end);
        if is_new_round && self.rounds.is_last_live(number - 1) {
            return self.end(CopyPhase::LastCopy(self.now, None));
        }
        if is_new_round {
            self.phase = CopyPhase::Live;
        }
        if self.phase != CopyPhase::Live {
            return;
        }
        if self.limit.is_none() {
            return self.warn_if_not_shrinking();
        }
        let Some(outlook) = self.outlook(&self.rounds.all) else {
            return;
        };
        let is_lost = outlook.is_round_lost();
        let wanted = self.wanted(outlook);
        // In the middle of a round, its length is not known well enough to raise the cap.
        let is_lower = wanted.is_some_and(|wanted| self.percent.is_none_or(|now| wanted < now));
        if is_new_round || is_lower && !is_lost {
            self.slow_to(wanted);
        }
    }

    fn on_complete(&mut self, sent: u64) {
        if let [_, .., last] = &self.rounds.all[..] {
            let time = Duration::from_secs_f64(last.elapsed);
            self.notes.push(CopyNote::LastCopy(millis(time)));
        }
        self.end(match self.phase {
            CopyPhase::LastCopy(began, _) => CopyPhase::LastCopy(began, Some(sent)),
            _ => CopyPhase::Over,
        });
    }

    fn on_tick(&mut self) {
        let silence = self.now.saturating_sub(self.moved);
        match self.phase {
            CopyPhase::Held(sent) if self.has_arrived(sent) => self.end_round(),
            CopyPhase::Suspending if silence >= SUSPEND_IS_ASKED => self.percent = None,
            CopyPhase::Live
                if silence >= LONGEST_SILENCE
                    && self.rounds.is_confirmed(self.rounds.announced) =>
            {
                self.percent = None;
            }
            CopyPhase::LastCopy(_, Some(end))
                if self.rounds.is_confirmed(end.saturating_sub(CONFIRMED_LATE)) =>
            {
                self.end(CopyPhase::Over);
            }
            CopyPhase::LastCopy(began, _) if self.is_too_long(self.now.saturating_sub(began)) => {
                self.cancel(CopyNote::TooLong);
            }
            _ => {}
        }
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
        if self.rounds.is_last_live(self.rounds.all.len()) {
            return self.gate();
        }
        self.phase = CopyPhase::Live;
        let wanted = self.wanted_for_next_round(0);
        self.slow_to(wanted);
        if wanted.is_none() {
            // On a very slow link the next batch can be the proof, and a cap would then come too
            // late for that round. This one is lifted at once if the batch is small.
            let last = self.rounds.all.last().map_or(0, |round| round.bytes);
            self.percent = self.wanted_for_next_round(last.min(FULL_BATCH));
        }
    }

    /// The guest is about to be suspended.
    fn gate(&mut self) {
        self.phase = CopyPhase::Suspending;
        let (Some(limit), Some(outlook)) = (self.limit, self.outlook(&self.rounds.all)) else {
            return;
        };
        let least = Duration::try_from_secs_f64(outlook.least_last_copy()).unwrap_or_default();
        let moment = (TIME_TO_SUSPEND + self.command_time).as_secs_f64();
        // On a very slow link, even that moment at full speed would undo what the cap has gained.
        let can_be_let_go = outlook.last_copy_after(moment) <= limit.time.as_secs_f64();
        if self.is_too_long(least) {
            self.cancel(CopyNote::WouldTake(millis(least)));
        } else if can_be_let_go || least > limit.time {
            self.percent = None;
        }
    }

    fn wanted_for_next_round(&self, bytes: u64) -> Option<u32> {
        let rounds = [&self.rounds.all[..], &[SeenRound::of(bytes)]].concat();
        self.wanted(self.outlook(&rounds)?)
    }

    fn wanted(&self, outlook: Outlook<'_>) -> Option<u32> {
        let limit = self.limit?.time.as_secs_f64();
        (self.needs_cap || outlook.unslowed() > limit).then(|| outlook.percent_for(AIM * limit))
    }

    fn slow_to(&mut self, wanted: Option<u32>) {
        self.needs_cap |= wanted.is_some();
        if let (Some(now), Some(wanted)) = (self.percent, wanted)
            && f64::from(now.max(wanted)) < LEAST_CHANGE * f64::from(now.min(wanted))
        {
            return;
        }
        self.percent = wanted;
    }

    fn warn_if_not_shrinking(&mut self) {
        if let ([_, .., last, current], Some(speed)) = (&self.rounds.all[..], self.rounds.speed())
            && !self.has_warned
            && current.bytes >= last.bytes / 10 * 9
        {
            let seconds = last.bytes as f64 / speed;
            if seconds >= NOTICEABLE {
                self.has_warned = true;
                let time = (seconds * 1000.0) as u32;
                self.notes.push(CopyNote::NotShrinking(time));
            }
        }
    }

    fn outlook<'a>(&self, rounds: &'a [SeenRound]) -> Option<Outlook<'a>> {
        Outlook::of(rounds, self.rounds.speed()?)
    }

    fn is_too_long(&self, last_copy: Duration) -> bool {
        self.limit
            .is_some_and(|limit| limit.may_cancel && last_copy > limit.time)
    }

    fn cancel(&mut self, note: CopyNote) {
        self.notes.push(note);
        self.end(CopyPhase::Cancelled);
    }

    /// No live round follows.
    fn end(&mut self, phase: CopyPhase) {
        self.phase = phase;
        self.percent = None;
    }
}
