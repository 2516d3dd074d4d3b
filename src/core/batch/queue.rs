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

/// One migration in a queue. These are ordered by their size first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueuedMove {
    /// The memory to copy.
    size: u64,
    /// The index of the migration in the plan.
    number: usize,
}

/// The migrations that wait and run, for each target. Targets and migrations are both known by
/// their numbers, which count from 0.
#[derive(Debug, Clone)]
pub struct Queues {
    /// For each target the migrations that have not begun, the largest last.
    waiting: Vec<Vec<QueuedMove>>,
    /// For each target the migrations that have begun.
    running: Vec<Vec<QueuedMove>>,
    /// How many migrations may run at the same time to one target.
    jobs_per_target: usize,
    /// How many may run in all.
    jobs: usize,
}

impl Queues {
    /// Queues the migrations. `moves`: the target and the size of each migration; one whose target
    /// is not below `target_count` is ignored. `jobs`: how many may run at the same time; by
    /// default one for each target.
    pub fn new(target_count: usize, moves: &[(usize, u64)], jobs: Option<usize>) -> Queues {
        let mut waiting = vec![Vec::new(); target_count];
        for (number, (target, size)) in moves.iter().enumerate() {
            if let Some(queue) = waiting.get_mut(*target) {
                queue.push(QueuedMove {
                    size: *size,
                    number,
                });
            }
        }
        // A queue is taken from its end. Migrations of equal size keep the order of the plan.
        for queue in &mut waiting {
            queue.sort_unstable_by_key(|queued| (queued.size, Reverse(queued.number)));
        }
        let targets_in_use = waiting
            .iter()
            .filter(|queue| !queue.is_empty())
            .count()
            .max(1);
        let jobs = jobs.unwrap_or(targets_in_use).max(1);
        Queues {
            running: vec![Vec::new(); target_count],
            waiting,
            jobs_per_target: jobs.div_ceil(targets_in_use),
            jobs,
        }
    }

    /// Begins the largest migration to the free target with the most memory left to copy, and
    /// returns its number. `None`: no migration can begin now.
    pub fn begin_largest(&mut self) -> Option<usize> {
        let total_size = |queue: &[QueuedMove]| queue.iter().map(|queued| queued.size).sum::<u64>();
        // A running migration counts as half done.
        let still_to_copy = |target: usize| {
            total_size(&self.waiting[target]) + total_size(&self.running[target]) / 2
        };
        let target = self
            .free_targets()
            .max_by_key(|target| (still_to_copy(*target), Reverse(*target)))?;
        let next = self.waiting[target].pop()?;
        self.running[target].push(next);
        Some(next.number)
    }

    /// Begins the smallest migration that can begin now. One that cannot end in time would only
    /// take bandwidth, so it is held back while any waiting migration can still end in time.
    pub(crate) fn begin_smallest(
        &mut self,
        can_end_in_time: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let mut candidates = Vec::new();
        for target in self.free_targets() {
            candidates.extend(self.waiting[target].iter().map(|next| (*next, target)));
        }
        if candidates.is_empty() {
            return None;
        }
        let mut waiting = self.waiting.iter().flatten();
        if waiting.any(|queued| can_end_in_time(queued.number)) {
            candidates.retain(|(queued, _)| can_end_in_time(queued.number));
        }
        let (next, target) = candidates.into_iter().min()?;
        self.waiting[target].retain(|other| *other != next);
        self.running[target].push(next);
        Some(next.number)
    }

    /// The targets for which a migration waits and may begin.
    fn free_targets(&self) -> impl Iterator<Item = usize> {
        let has_room = self.running.iter().map(Vec::len).sum::<usize>() < self.jobs;
        (0..self.waiting.len()).filter(move |target| {
            has_room
                && !self.waiting[*target].is_empty()
                && self.running[*target].len() < self.jobs_per_target
        })
    }

    /// Notes that a migration has ended or has copied its memory, so that the next one may begin.
    /// A second call for the same migration does nothing.
    pub fn mark_ended(&mut self, number: usize) {
        for running in &mut self.running {
            running.retain(|queued| queued.number != number);
        }
    }

    /// Begins no more migrations to this target.
    pub fn drop_waiting_for(&mut self, target: usize) {
        self.waiting[target].clear();
    }

    /// Begins no more migrations.
    pub(crate) fn drop_all_waiting(&mut self) {
        self.waiting.iter_mut().for_each(Vec::clear);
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

#[cfg(test)]
mod tests {
    use super::*;

    fn begin_all(queues: &mut Queues) -> Vec<usize> {
        std::iter::from_fn(|| queues.begin_largest()).collect()
    }

    #[test]
    fn one_stream_a_target_the_largest_first() {
        let mut queues = Queues::new(2, &[(0, 1), (0, 5), (1, 3), (0, 2)], None);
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
        let queues = Queues::new(3, &[(0, 1), (1, 4), (2, 3), (2, 3)], Some(1));
        assert_eq!(queues.sequential_order(), [2, 1, 3, 0]);
    }

    #[test]
    fn more_streams_than_targets_only_when_asked_for() {
        let moves = [(0, 1), (0, 1), (0, 1), (0, 1)];
        assert_eq!(begin_all(&mut Queues::new(1, &moves, None)).len(), 1);
        assert_eq!(begin_all(&mut Queues::new(1, &moves, Some(3))).len(), 3);
        assert_eq!(begin_all(&mut Queues::new(1, &moves, Some(0))).len(), 1);
        assert_eq!(
            Queues::new(4, &moves, Some(2)).jobs_per_target,
            2,
            "targets that nothing goes to do not count"
        );
    }

    #[test]
    fn under_a_deadline_the_smallest_goes_first() {
        let mut queues = Queues::new(2, &[(0, 9), (1, 2), (0, 1)], Some(1));
        for expected in [2, 1, 0] {
            assert_eq!(queues.begin_smallest(|_| true), Some(expected));
            assert_eq!(queues.begin_smallest(|_| true), None);
            queues.mark_ended(expected);
        }
    }

    #[test]
    fn one_that_cannot_end_waits_for_those_that_can_and_is_then_tried() {
        let mut queues = Queues::new(2, &[(0, 99), (1, 1), (1, 2)], None);
        let can_end = |number| number != 0;
        assert_eq!(queues.begin_smallest(can_end), Some(1));
        assert_eq!(queues.begin_smallest(can_end), None);
        queues.mark_ended(1);
        assert_eq!(queues.begin_smallest(can_end), Some(2));
        assert_eq!(queues.begin_smallest(can_end), Some(0));
    }

    #[test]
    fn what_is_given_up_does_not_begin() {
        let mut queues = Queues::new(2, &[(0, 1), (0, 2), (1, 3), (1, 3)], None);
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
