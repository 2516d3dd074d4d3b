//! The rounds in which Xen copies a guest that keeps rewriting its memory (`xg_sr_save.c`).

use crate::Lab;
use crate::model::{Millis, Quirk};
use crate::programs::Watching;
use xen_drbd::core::pause::{MemoryCopyEvent, StreamControl};

const MIB: u64 = 1024 * 1024;
const PAGE: u64 = 4096;

/// In bytes a millisecond: 100 MiB/s.
const LINK: u64 = 100 * MIB / 1000;

/// Several batches at once, which saves time.
const STEP: u64 = 20 * MIB;

const FULL_BATCH: u64 = 1024 * PAGE;
const LIVE_ROUNDS: u32 = 5;
const FEW_PAGES: u64 = 50 * PAGE;

/// The copy of one guest. Sizes are in bytes.
pub(crate) struct Rounds<'a> {
    lab: &'a Lab,
    /// The migration.
    id: usize,
    watch: Option<&'a dyn Watching>,
    working_set: u64,
    /// In a second at full speed.
    rate: u64,
    dirty: u64,
    /// Until when the guest's writes are counted, and its cap since then.
    counted: (Millis, u32),
    number: u32,
    /// Of this round.
    size: u64,
    copied: u64,
    sent: u64,
    /// How long the link has gone on in this round while the transport ran a program.
    ahead: Millis,
}

impl<'a> Rounds<'a> {
    /// Before the first round. `None`: the guest is idle.
    pub(crate) fn of(
        lab: &'a Lab,
        id: usize,
        watch: Option<&'a dyn Watching>,
        memory_mib: u64,
    ) -> Option<Rounds<'a>> {
        let (working_set, rate) = lab.with(|f| {
            f.quirks.iter().find_map(|quirk| match quirk {
                Quirk::Rewrites(guest, mib, rate) if *guest == f.migrations[id].guest => {
                    Some(((*mib).min(memory_mib) * MIB, rate * MIB))
                }
                _ => None,
            })
        })?;
        let memory = memory_mib * MIB;
        let mut rounds = Rounds {
            lab,
            id,
            watch,
            working_set,
            rate,
            dirty: 0,
            counted: (lab.clock(), 0),
            number: 1,
            size: memory,
            copied: memory,
            sent: memory,
            ahead: 0,
        };
        rounds.tell(MemoryCopyEvent::Batch {
            round: 1,
            bytes: memory,
            end: memory,
            is_last: false,
        });
        Some(rounds)
    }

    /// Whether the guest is suspended after the round that has just ended.
    pub(crate) fn is_last_live(&self) -> bool {
        self.number == LIVE_ROUNDS || self.size < FEW_PAGES
    }

    pub(crate) fn begin_round(&mut self) {
        self.count_writes();
        self.number += 1;
        self.size = (std::mem::take(&mut self.dirty) / PAGE).max(1) * PAGE;
        (self.copied, self.ahead) = (0, 0);
    }

    pub(crate) fn is_round_over(&self) -> bool {
        self.copied == self.size
    }

    /// Copies a part of the round.
    pub(crate) fn step(&mut self) {
        let bytes = STEP.min(self.size - self.copied);
        self.copied += bytes;
        self.sent += bytes;
        let is_last = self.is_round_over() && !self.size.is_multiple_of(FULL_BATCH);
        self.tell(MemoryCopyEvent::Batch {
            round: self.number,
            bytes: self.copied,
            end: self.sent,
            is_last,
        });
        let done = self.ahead.min(bytes / LINK);
        self.ahead -= done;
        self.lab.pass(bytes / LINK - done);
        if let Some(real) = self.lab.real_programs() {
            real.send_round(self.lab, self.id, self.copied - bytes, bytes);
        }
        self.tell(MemoryCopyEvent::Confirmed(self.sent));
        if is_last {
            self.tell(MemoryCopyEvent::RoundEnds { sent: self.sent });
        }
        let before = self.lab.clock();
        while self.tell(MemoryCopyEvent::Tick) == StreamControl::Hold {
            self.lab.pass(10);
        }
        self.ahead += self.lab.clock() - before;
        if let Some(watch) = self.watch {
            watch.sent(self.sent);
        }
    }

    pub(crate) fn complete(&mut self) {
        self.tell(MemoryCopyEvent::Complete { sent: self.sent });
    }

    /// The transport may change the cap meanwhile.
    fn tell(&mut self, event: MemoryCopyEvent) -> StreamControl {
        self.count_writes();
        let steering = self
            .watch
            .map_or(StreamControl::Continue, |watch| watch.copy(event));
        self.count_writes();
        steering
    }

    fn count_writes(&mut self) {
        let (since, cap) = self.counted;
        let percent = if cap == 0 { 100 } else { cap.min(100) };
        let (runs, cap) = self.lab.with(|f| {
            let m = &f.migrations[self.id];
            let mut domains = f.host(&m.from).domains.iter();
            let domain = domains.find(|domain| domain.id == m.domid);
            domain.map_or((false, 0), |domain| (domain.executes(), domain.config.cap))
        });
        if runs {
            let written = self.rate * (self.lab.clock() - since) * u64::from(percent) / 100_000;
            self.dirty = (self.dirty + written).min(self.working_set);
        }
        self.counted = (self.lab.clock(), cap);
    }
}
