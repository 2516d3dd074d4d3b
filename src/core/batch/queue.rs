//! The order of the migrations of a command that moves several domUs. Each target has a queue; the
//! next migration is taken from the queue with the most memory left to copy.
//!
//! The speed of a link is not known beforehand, but a slow one shows in a queue that stays long.
//! The largest domU of a queue goes first, so that the last ones are small and all targets finish
//! at about the same time (longest processing time first).
//!
//! Under a deadline the smallest goes first instead, which completes the most migrations in any
//! given time.
//!
//! By default there is one migration at a time to each target: if autoballoon is on, a receiving
//! `xl` holds a lock of its host during the whole transfer. `--jobs` allows more.
//!
//! The next migration to a target begins as soon as the memory is copied. The steps after that need
//! no link.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// One migration in a queue. These are ordered by their size first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuedMove {
    /// The memory to copy.
    size: u64,
    /// The index of the migration in the plan.
    number: usize,
    target: usize,
}

/// The migrations that wait and run. Targets and migrations are both known by their numbers.
#[derive(Debug, Clone)]
pub struct Queues {
    waiting: Vec<QueuedMove>,
    running: Vec<QueuedMove>,
    /// How many migrations may run at the same time to one target.
    jobs_per_target: usize,
    /// How many may run in all.
    jobs: usize,
}

impl Queues {
    /// Queues the migrations. `moves`: the target and the size of each migration. `jobs`: how many
    /// may run at the same time; by default one for each target.
    pub fn new(moves: &[(usize, u64)], jobs: Option<usize>) -> Queues {
        let mut waiting = Vec::new();
        for (number, &(target, size)) in moves.iter().enumerate() {
            waiting.push(QueuedMove {
                size,
                number,
                target,
            });
        }
        let targets = BTreeSet::from_iter(waiting.iter().map(|queued| queued.target));
        let target_count = targets.len().max(1);
        let jobs = jobs.unwrap_or(target_count).max(1);
        Queues {
            waiting,
            running: Vec::new(),
            jobs_per_target: jobs.div_ceil(target_count),
            jobs,
        }
    }

    /// Begins the largest migration to the free target with the most memory left to copy, and
    /// returns its number. `None`: no migration can begin now.
    pub fn begin_largest(&mut self) -> Option<usize> {
        let startable = self.startable();
        // Between equal targets, and between equal migrations, the lower number goes first.
        let target = startable
            .iter()
            .map(|queued| queued.target)
            .max_by_key(|target| (self.still_to_copy(*target), Reverse(*target)))?;
        let next = moves_to(&startable, target)
            .max_by_key(|queued| (queued.size, Reverse(queued.number)))?;
        Some(self.begin(next))
    }

    /// How much memory is left to copy to this target. A running migration counts as half done.
    fn still_to_copy(&self, target: usize) -> u64 {
        let total_size = |moves| -> u64 { moves_to(moves, target).map(|queued| queued.size).sum() };
        total_size(&self.waiting) + total_size(&self.running) / 2
    }

    /// Begins the smallest migration that can begin now. One that cannot end in time would only
    /// take bandwidth, so it is held back while any waiting migration can still end in time.
    pub(crate) fn begin_smallest(
        &mut self,
        can_end_in_time: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let mut candidates = self.startable();
        if candidates.is_empty() {
            return None;
        }
        let is_timely = |queued: &QueuedMove| can_end_in_time(queued.number);
        if self.waiting.iter().any(is_timely) {
            candidates.retain(is_timely);
        }
        let next = candidates.into_iter().min()?;
        Some(self.begin(next))
    }

    /// The waiting migrations that may begin now.
    fn startable(&self) -> Vec<QueuedMove> {
        let mut startable = self.waiting.clone();
        startable.retain(|queued| self.has_room_for(queued.target));
        startable
    }

    /// Whether a further migration to this target may run.
    fn has_room_for(&self, target: usize) -> bool {
        self.running.len() < self.jobs
            && moves_to(&self.running, target).count() < self.jobs_per_target
    }

    fn begin(&mut self, next: QueuedMove) -> usize {
        self.waiting.retain(|other| *other != next);
        self.running.push(next);
        next.number
    }

    /// Records that a migration has ended or has copied its memory, so that the next one may begin.
    /// A second call for the same migration does nothing.
    pub fn mark_ended(&mut self, number: usize) {
        self.running.retain(|queued| queued.number != number);
    }

    /// Begins no more migrations to this target.
    pub fn drop_waiting_for(&mut self, target: usize) {
        self.waiting.retain(|queued| queued.target != target);
    }

    /// Begins no more migrations.
    pub(crate) fn drop_all_waiting(&mut self) {
        self.waiting.clear();
    }

    pub fn jobs(&self) -> usize {
        self.jobs
    }

    /// The order of the migrations if each ends before the next begins, as with `--jobs 1`. A plan
    /// is printed in this order.
    pub(crate) fn sequential_order(mut self) -> Vec<usize> {
        let mut order = Vec::new();
        while let Some(next) = self.begin_largest() {
            order.push(next);
            self.mark_ended(next);
        }
        order
    }
}

fn moves_to(moves: &[QueuedMove], target: usize) -> impl Iterator<Item = QueuedMove> {
    let all = moves.iter().copied();
    all.filter(move |queued| queued.target == target)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin_all(queues: &mut Queues) -> Vec<usize> {
        std::iter::from_fn(|| queues.begin_largest()).collect()
    }

    #[test]
    fn one_stream_a_target_the_largest_first() {
        let mut queues = Queues::new(&[(0, 1), (0, 5), (1, 3), (0, 2)], None);
        assert_eq!(queues.jobs(), 2);
        assert_eq!(begin_all(&mut queues), [1, 2]);
        queues.mark_ended(2);
        assert_eq!(
            begin_all(&mut queues),
            [] as [usize; 0],
            "no more for the second target, and one is running to the first"
        );
        queues.mark_ended(1);
        assert_eq!(begin_all(&mut queues), [3]);
        queues.mark_ended(3);
        assert_eq!(begin_all(&mut queues), [0]);
    }

    #[test]
    fn with_fewer_streams_than_targets_the_longest_queue_comes_first() {
        let queues = Queues::new(&[(0, 1), (1, 4), (2, 3), (2, 3)], Some(1));
        assert_eq!(queues.sequential_order(), [2, 1, 3, 0]);
    }

    #[test]
    fn more_streams_than_targets_only_when_asked_for() {
        let moves = [(0, 1), (0, 1), (0, 1), (0, 1)];
        assert_eq!(begin_all(&mut Queues::new(&moves, None)).len(), 1);
        assert_eq!(begin_all(&mut Queues::new(&moves, Some(3))).len(), 3);
        assert_eq!(begin_all(&mut Queues::new(&moves, Some(0))).len(), 1);
        assert_eq!(
            Queues::new(&moves, Some(2)).jobs_per_target,
            2,
            "targets that nothing goes to do not count"
        );
    }

    #[test]
    fn under_a_deadline_the_smallest_goes_first() {
        let mut queues = Queues::new(&[(0, 9), (1, 2), (0, 1)], Some(1));
        for expected in [2, 1, 0] {
            assert_eq!(queues.begin_smallest(|_| true), Some(expected));
            assert_eq!(queues.begin_smallest(|_| true), None);
            queues.mark_ended(expected);
        }
    }

    #[test]
    fn one_that_cannot_end_waits_for_those_that_can_and_is_then_tried() {
        let mut queues = Queues::new(&[(0, 99), (1, 1), (1, 2)], None);
        let can_end = |number| number != 0;
        assert_eq!(queues.begin_smallest(can_end), Some(1));
        assert_eq!(queues.begin_smallest(can_end), None);
        queues.mark_ended(1);
        assert_eq!(queues.begin_smallest(can_end), Some(2));
        assert_eq!(queues.begin_smallest(can_end), Some(0));
    }

    #[test]
    fn what_is_given_up_does_not_begin() {
        let mut queues = Queues::new(&[(0, 1), (0, 2), (1, 3), (1, 3)], None);
        assert_eq!(begin_all(&mut queues), [2, 1]);
        queues.drop_waiting_for(1);
        queues.mark_ended(1);
        assert_eq!(queues.begin_largest(), Some(0));
        queues.drop_all_waiting();
        queues.mark_ended(0);
        queues.mark_ended(2);
        assert_eq!(queues.begin_largest(), None);
    }
}
