//! Random choices that follow from a seed.

use sim::Fleet;

/// Only the random numbers of this fleet are used.
pub struct Dice(Fleet);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Fleet::new(seed))
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.random_below(limit as u64) as usize
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Copy>(&mut self, things: &[T]) -> T {
        things[self.below(things.len())]
    }

    pub fn shuffle<T>(&mut self, things: &mut [T]) {
        for index in 1..things.len() {
            things.swap(index, self.below(index + 1));
        }
    }
}
