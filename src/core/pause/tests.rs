//! The controller against a model of Xen's rule for rounds, a guest that obeys its cap, and a link.

use super::controller::{PauseController, PauseLimit};
use super::*;
use crate::core::memory_stream::receipts::BYTES_PER_RECEIPT;
use crate::core::property::check;

const MIB: f64 = 1024.0 * 1024.0;
const PAGE: u64 = 4096;

/// What the transport holds back of a round.
const TAIL: u64 = 68 * 1024;

/// In MiB/s.
const FASTEST_GUEST: f64 = 2048.0;

/// Sizes are in MiB, speeds in MiB/s, and times in seconds.
#[derive(Debug, Clone, Copy)]
struct Case {
    memory: f64,
    working_set: f64,
    rate: f64,
    /// A second, slow writer, which never meets a page twice.
    trickle: f64,
    /// What it changes grows with this power of its work: below 1 if it favours some pages.
    power: f64,
    link: f64,
    /// How long `xl sched-credit2` takes.
    command: f64,
    /// How long it works on at full speed after the last live round.
    time_to_suspend: f64,
    has_caps: bool,
    /// The floor of its cap, which the controller learns with the first one.
    least_percent: u32,
    limit: Option<f64>,
    may_cancel: bool,
}

/// Half-compressible pages on 1 Gbit/s.
const DATABASE: Case = Case {
    memory: 2560.0,
    working_set: 2048.0,
    rate: 1024.0,
    trickle: 0.0,
    power: 1.0,
    link: 220.0,
    command: 0.02,
    time_to_suspend: 0.03,
    has_caps: true,
    least_percent: 1,
    limit: Some(1.0),
    may_cancel: true,
};

/// Random bytes on 2 Mbit/s, between slow hosts. It has no operating system that must suspend.
const SMALL_GUEST: Case = Case {
    memory: 10.0,
    working_set: 6.0,
    link: 0.238,
    command: 0.3,
    time_to_suspend: 0.0,
    ..DATABASE
};

#[derive(Debug, Default)]
struct Outcome {
    time: f64,
    last_copy: f64,
    lost_work: f64,
    caps: Vec<u32>,
    was_suspended: bool,
    was_capped_at_suspend: bool,
    is_cancelled: bool,
    reports: Vec<TransportReport>,
}

struct Model {
    case: Case,
    controller: PauseController,
    cap: Option<u32>,
    /// The guest's work in this round, in seconds at full speed.
    work: f64,
    sent: u64,
    outcome: Outcome,
}

impl Model {
    /// `None`: cancelled.
    fn migrate(&mut self) -> Option<()> {
        let mut pages = (self.case.memory * MIB) as u64 / PAGE;
        let mut number = 0;
        for round in 1..=5 {
            number += u32::from(pages > 0);
            self.copy(number, pages)?;
            if round == 5 || pages < 50 {
                break;
            }
            pages = self.take_dirty_pages();
        }
        self.outcome.was_capped_at_suspend = self.cap.is_some();
        self.pass(self.case.time_to_suspend);
        self.outcome.was_suspended = true;
        let (pages, began) = (self.take_dirty_pages(), self.outcome.time);
        let copied = self.copy(number + 1, pages);
        self.outcome.last_copy = self.outcome.time - began;
        copied?;
        self.emit(MemoryCopyEvent::Complete { sent: self.sent })?;
        self.pass(5.0);
        self.emit(MemoryCopyEvent::Tick).map(drop)
    }

    fn take_dirty_pages(&mut self) -> u64 {
        let (case, work) = (self.case, std::mem::take(&mut self.work));
        let passes = (case.rate * work / case.working_set).min(1.0);
        let rewritten = (case.working_set * passes.powf(case.power)).min(FASTEST_GUEST * work);
        let dirty = rewritten + case.trickle * work;
        (dirty.min(case.memory) * MIB) as u64 / PAGE
    }

    fn copy(&mut self, round: u32, pages: u64) -> Option<()> {
        let mut bytes = 0;
        while bytes < pages * PAGE {
            let batch = (pages * PAGE - bytes).min(1024 * PAGE);
            bytes += batch;
            let end = self.sent + batch;
            let is_last = batch < 1024 * PAGE;
            self.emit(MemoryCopyEvent::Batch {
                round,
                bytes,
                end,
                is_last,
            })?;
            if is_last && self.case.limit.is_some() {
                self.send(batch.saturating_sub(TAIL))?;
                self.emit(MemoryCopyEvent::RoundEnds { sent: self.sent })?;
                while self.emit(MemoryCopyEvent::Tick)? == StreamControl::Hold {
                    self.pass(0.01);
                }
            }
            if end - self.sent <= TAIL && !self.outcome.was_suspended {
                // It fits into the pipe, so xl goes on at once.
                self.sent = end;
            }
            self.send(end - self.sent)?;
        }
        Some(())
    }

    fn send(&mut self, bytes: u64) -> Option<()> {
        let end = self.sent + bytes;
        while self.sent < end {
            let confirmed = self.sent / BYTES_PER_RECEIPT * BYTES_PER_RECEIPT;
            let step = ((self.case.link * MIB / 100.0) as u64).min(end - self.sent);
            self.pass(step as f64 / MIB / self.case.link);
            self.sent += step;
            self.emit(MemoryCopyEvent::Tick)?;
            if self.sent >= confirmed + BYTES_PER_RECEIPT {
                self.emit(MemoryCopyEvent::Confirmed(
                    self.sent / BYTES_PER_RECEIPT * BYTES_PER_RECEIPT,
                ))?;
            }
        }
        Some(())
    }

    fn pass(&mut self, seconds: f64) {
        self.outcome.time += seconds;
        if !self.outcome.was_suspended {
            let share = self.share().unwrap_or(1.0);
            self.work += share * seconds;
            self.outcome.lost_work += (1.0 - share) * seconds;
        }
    }

    fn share(&self) -> Option<f64> {
        self.cap.map(|cap| f64::from(cap) / 100.0)
    }

    fn now(&self) -> Duration {
        Duration::from_secs_f64(self.outcome.time)
    }

    fn emit(&mut self, event: MemoryCopyEvent) -> Option<StreamControl> {
        let position = self.sent / BYTES_PER_RECEIPT * BYTES_PER_RECEIPT;
        if matches!(
            event,
            MemoryCopyEvent::RoundEnds { .. } | MemoryCopyEvent::Complete { .. }
        ) {
            let receipt = MemoryCopyEvent::Confirmed(position);
            self.controller.on_event(self.now(), receipt);
        }
        let steering = self.controller.on_event(self.now(), event);
        self.outcome.reports.extend(self.controller.take_reports());
        if !self.case.has_caps && self.controller.percent().is_some() {
            self.controller.do_without_caps();
        }
        if self.controller.percent() != self.cap {
            // The link goes on while the cap of a suspended guest is lifted.
            if !self.outcome.was_suspended {
                self.pass(self.case.command);
            }
            self.controller.set_least_percent(self.case.least_percent);
            self.cap = self.controller.percent();
            self.outcome.caps.extend(self.cap);
            self.controller.record_cap_change(self.now(), self.share());
        }
        (steering != StreamControl::Stop).then_some(steering)
    }
}

fn migrate(case: Case) -> Outcome {
    let limit = case.limit.map(|seconds| PauseLimit {
        time: Duration::from_secs_f64(seconds),
        may_cancel: case.may_cancel,
    });
    let mut model = Model {
        case,
        controller: PauseController::new(limit, false),
        cap: None,
        work: 0.0,
        sent: 0,
        outcome: Outcome::default(),
    };
    model.outcome.is_cancelled = model.migrate().is_none();
    let is_capped = model.cap.is_some() && !model.outcome.was_suspended;
    assert!(!is_capped, "a guest goes on with a cap: {case:?}");
    model.outcome
}

fn without_limit(case: Case) -> Outcome {
    migrate(Case {
        limit: None,
        ..case
    })
}

#[test]
fn a_database_pauses_a_tenth_as_long_as_with_plain_ssh() {
    // With 2048 MiB, no round has a short batch that could be held back.
    for working_set in [2047.0, 2048.0] {
        for memory in [2048.0, 2560.0, 4096.0, 16_384.0] {
            let case = Case {
                memory,
                working_set,
                ..DATABASE
            };
            let plain = without_limit(Case {
                link: 112.0,
                ..case
            });
            let ours = migrate(case);
            assert!(!ours.is_cancelled && ours.last_copy <= 1.0, "{ours:?}");
            assert!(ours.last_copy <= plain.last_copy / 10.0, "{ours:?}");
            assert!(ours.time <= plain.time, "{ours:?}");
            assert!(ours.lost_work < plain.last_copy * 1.1, "{ours:?}");
            assert!(!ours.was_capped_at_suspend, "{ours:?}");
        }
    }
}

#[test]
fn a_small_guest_on_a_slow_link_reaches_the_limit() {
    for (times_the_link, limit) in [(15.0, 1.0), (25.0, 1.0), (40.0, 3.0), (55.0, 4.8)] {
        for memory in [8.0, 10.0, 13.0] {
            let ours = migrate(Case {
                memory,
                rate: times_the_link * SMALL_GUEST.link,
                limit: Some(limit),
                ..SMALL_GUEST
            });
            let what = format!("{times_the_link} {memory} {ours:?}");
            assert!(!ours.is_cancelled && ours.last_copy <= limit, "{what}");
            assert!(!ours.was_capped_at_suspend, "{what}");
        }
    }
}

#[test]
fn on_a_slow_link_too_the_cap_is_lifted_before_the_suspend() {
    for (times_the_link, limit) in [(15.0, 1.45), (25.0, 1.75), (40.0, 4.2)] {
        let ours = migrate(Case {
            rate: times_the_link * SMALL_GUEST.link,
            limit: Some(limit),
            time_to_suspend: DATABASE.time_to_suspend,
            ..SMALL_GUEST
        });
        assert!(!ours.is_cancelled && ours.last_copy <= limit, "{ours:?}");
        assert!(!ours.was_capped_at_suspend, "{ours:?}");
    }
}

#[test]
fn a_guest_that_is_only_a_little_too_fast_keeps_much_of_its_speed() {
    let ours = migrate(Case {
        memory: 4097.0,
        working_set: 4096.0,
        rate: 0.65 * DATABASE.link,
        ..DATABASE
    });
    assert!(!ours.is_cancelled && ours.last_copy <= 1.0, "{ours:?}");
    let gentle = ours.caps.iter().all(|cap| *cap >= 30);
    assert!(gentle && !ours.caps.is_empty(), "{ours:?}");
}

/// Guests with a working set that takes 3 or 9 s, on links from 10 Mbit/s to 10 Gbit/s.
fn grid(memory_in_sets: f64, rates: &[f64]) -> Vec<Case> {
    let mut cases = Vec::new();
    for link in [1.3, 11.0, 112.0, 220.0, 1000.0] {
        for seconds in [3.01, 9.01] {
            for rate in rates.iter().filter(|rate| **rate * link <= FASTEST_GUEST) {
                // The slowest link needs most of a second for the suspend alone.
                let limit = if link < 2.0 { 2.5 } else { 1.0 };
                cases.push(Case {
                    memory: memory_in_sets * seconds * limit * link,
                    working_set: seconds * limit * link,
                    rate: rate * link,
                    link,
                    limit: Some(limit),
                    ..DATABASE
                });
            }
        }
    }
    cases
}

/// The highest cap that keeps the limit in so many rounds, for somebody who knows the guest.
fn best_cap(case: Case, rounds: i32) -> f64 {
    let rate = case.rate / case.link;
    let left = case.limit.unwrap() - rate * case.time_to_suspend;
    100.0 / rate * (left * case.link / case.working_set).powf(1.0 / f64::from(rounds))
}

fn lowest_cap(outcome: &Outcome) -> f64 {
    f64::from(*outcome.caps.iter().min().unwrap())
}

#[test]
fn a_guest_that_shows_its_rate_gets_nearly_the_best_cap_and_uses_the_limit() {
    for case in grid(1.01, &[0.75]) {
        let ours = migrate(case);
        let (limit, what) = (case.limit.unwrap(), format!("{case:?}\n{ours:?}"));
        assert!(!ours.is_cancelled && ours.last_copy <= limit, "{what}");
        assert!(ours.last_copy >= 0.4 * limit, "{what}");
        assert!(ours.caps.iter().all(|cap| *cap >= 50), "{what}");
    }
}

#[test]
fn three_rounds_share_the_slowing_of_a_guest_that_hides_its_rate() {
    for case in grid(1.01, &[1.5, 2.0, 3.0, 4.65]) {
        let ours = migrate(case);
        let (limit, what) = (case.limit.unwrap(), format!("{case:?}\n{ours:?}"));
        assert!(!ours.is_cancelled && ours.last_copy <= limit, "{what}");
        assert!(lowest_cap(&ours) > 1.0, "{what}");
        // On the slowest link, a round is over after two or three batches.
        let is_near_the_best = lowest_cap(&ours) >= best_cap(case, 3) / 5.0;
        assert!(is_near_the_best || case.link < 2.0, "{what}");
        let was_let_go = ours.caps.last() == Some(&100);
        assert!(was_let_go || ours.last_copy >= 0.25 * limit, "{what}");
    }
}

/// The last live round then has to be planned before anything is known of the rate.
#[test]
fn with_two_rounds_left_no_guest_gets_less_than_the_fastest_would_need() {
    for case in grid(8.0, &[1.5, 3.0, 4.65]) {
        let ours = migrate(case);
        let (limit, what) = (case.limit.unwrap(), format!("{case:?}\n{ours:?}"));
        assert!(!ours.is_cancelled && ours.last_copy <= limit, "{what}");
        let rate = FASTEST_GUEST.min(12.0 * case.link);
        let needed = best_cap(Case { rate, ..case }, 2);
        assert!(lowest_cap(&ours) >= (0.7 * needed).floor(), "{what}");
    }
}

#[test]
fn a_guest_that_favours_some_pages_is_not_cancelled_for_that() {
    for memory in [1.01, 8.0] {
        let fast_links = grid(memory, &[1.0, 2.0, 4.65]).into_iter();
        for case in fast_links.filter(|case| case.link > 200.0) {
            let ours = migrate(Case { power: 0.5, ..case });
            assert!(!ours.is_cancelled, "{case:?}\n{ours:?}");
        }
    }
}

#[test]
fn without_caps_the_gate_cancels_before_the_suspend() {
    let ours = migrate(Case {
        working_set: 2047.0,
        has_caps: false,
        ..DATABASE
    });
    assert!(ours.is_cancelled && !ours.was_suspended, "{ours:?}");
    assert!(matches!(
        ours.reports[..],
        [TransportReport::WouldTake(9000..9600)]
    ));
}

#[test]
fn what_passes_the_gate_meets_the_deadline() {
    let ours = migrate(Case {
        has_caps: false,
        ..DATABASE
    });
    assert!(ours.is_cancelled && ours.last_copy < 1.05, "{ours:?}");
    assert_eq!(ours.reports, [TransportReport::TooLong]);
}

#[test]
fn rounds_that_do_not_shrink_are_reported_once_with_the_pause() {
    let ours = without_limit(DATABASE);
    let [
        TransportReport::NotShrinking(expected),
        TransportReport::LastCopy(taken),
    ] = ours.reports[..]
    else {
        panic!("{ours:?}");
    };
    assert!(expected.abs_diff(taken) < 200 && taken > 9000, "{ours:?}");
    let calm = without_limit(Case {
        rate: 50.0,
        ..DATABASE
    });
    assert!(
        matches!(calm.reports[..], [TransportReport::LastCopy(_)]),
        "{calm:?}"
    );
}

#[test]
fn any_guest_is_within_the_limit_or_cancelled_and_slowed_only_if_it_must_be() {
    let sizes = (256.0..4096.0, 0.01..1.0);
    let rates = (0.0..11.0, 0.0..0.3, 50.0..1000.0);
    let inputs = (sizes, rates, 0.3..3.0, 0..8);
    check(400, inputs, |((memory, part), rates, limit, kind)| {
        let (power, trickle, link): (f64, f64, f64) = rates;
        let case = Case {
            memory,
            working_set: memory * part,
            rate: power.exp2(),
            trickle: trickle * link,
            link,
            has_caps: kind != 0,
            may_cancel: kind != 1,
            limit: Some(limit),
            ..DATABASE
        };
        let (alone, ours) = (without_limit(case), migrate(case));
        let what = format!("{case:?}\n{alone:?}\n{ours:?}");
        if case.may_cancel {
            assert!(ours.last_copy <= limit + 0.02, "{what}");
        } else {
            assert!(!ours.is_cancelled, "{what}");
        }
        if alone.last_copy <= 0.9 * limit {
            assert!(ours.caps.is_empty() && !ours.is_cancelled, "{what}");
        }
        // Caps can do it if two rounds at the lowest one would, for a guest twice as fast.
        let rate = 2.0 * (case.rate + case.trickle) / link;
        let is_reachable =
            alone.last_copy * (rate / 100.0).powi(2) + rate * case.time_to_suspend < limit;
        if case.has_caps && is_reachable && alone.last_copy > 1.2 * limit {
            assert!(!ours.is_cancelled && ours.last_copy <= limit, "{what}");
        }
    });
}

#[test]
fn a_limit_is_read_as_people_write_it() {
    for (text, shown) in [
        ("1s", "1s"),
        ("1s 500ms", "1500ms"),
        ("2m", "120s"),
        ("0", "0s"),
    ] {
        let limit: MaxPause = text.parse().unwrap();
        assert_eq!(limit.to_string(), shown);
        assert_eq!(shown.parse(), Ok(limit));
    }
    for text in ["", "1", "-1s", "5ms", "2h", "soon"] {
        assert!(text.parse::<MaxPause>().is_err(), "{text}");
    }
}

const ONE_SECOND: PauseLimit = PauseLimit {
    time: Duration::from_secs(1),
    may_cancel: true,
};

fn tick(controller: &mut PauseController, second: u64) -> StreamControl {
    controller.on_event(Duration::from_secs(second), MemoryCopyEvent::Tick)
}

fn wants_check_at(controller: &mut PauseController, second: u64) -> bool {
    tick(controller, second);
    controller.take_suspend_check()
}

#[test]
fn a_round_that_outlasts_the_limit_may_be_the_last_copy() {
    let mut controller = PauseController::new(Some(ONE_SECOND), false);
    let at = Duration::from_secs;
    let batch = |round, bytes, end| MemoryCopyEvent::Batch {
        round,
        bytes,
        end,
        is_last: false,
    };
    controller.on_event(at(0), batch(1, 900 * PAGE, 900 * PAGE));
    assert!(!wants_check_at(&mut controller, 5));
    controller.on_event(at(5), batch(2, 3000 * PAGE, 3900 * PAGE));
    assert!(!wants_check_at(&mut controller, 6));
    assert!(wants_check_at(&mut controller, 7));
    assert!(!controller.take_suspend_check());
    // Nobody has answered.
    assert!(wants_check_at(&mut controller, 9));
    controller.record_guest_running();
    assert!(!wants_check_at(&mut controller, 12));
    controller.on_event(at(12), batch(3, 3000 * PAGE, 6900 * PAGE));
    assert!(wants_check_at(&mut controller, 14));
    // An answer that comes late tells nothing of the next round.
    controller.on_event(at(14), batch(4, 3000 * PAGE, 9900 * PAGE));
    controller.record_guest_suspended();
    assert_eq!(tick(&mut controller, 16), StreamControl::Continue);
    assert!(controller.take_suspend_check());
    controller.record_guest_suspended();
    assert_eq!(tick(&mut controller, 16), StreamControl::Stop);
}

#[test]
fn a_limit_that_cannot_hold_for_an_unknown_stream_is_reported() {
    for (limit, reports) in [
        (Some(ONE_SECOND), vec![TransportReport::NotFollowed]),
        (None, vec![]),
    ] {
        let mut controller = PauseController::new(limit, false);
        controller.on_event(Duration::ZERO, MemoryCopyEvent::UnknownFormat);
        assert_eq!(controller.take_reports(), reports);
    }
}

#[test]
fn a_floor_for_the_cap_cancels_only_guests_that_need_about_that_much() {
    for least_percent in [4, 7, 14, 28] {
        for case in grid(1.3, &[1.2, 1.5, 2.0, 3.0, 5.0, 8.0]) {
            let case = Case {
                least_percent,
                ..case
            };
            let ours = migrate(case);
            assert!(ours.caps.iter().all(|cap| *cap >= least_percent));
            if best_cap(case, 2) >= 1.3 * f64::from(least_percent) {
                assert!(!ours.is_cancelled, "{case:?} {ours:?}");
            }
        }
    }
}
