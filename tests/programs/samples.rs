//! Random inputs that are the same in every run, for tests that cannot be repeated to shrink one.

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use std::iter;

pub fn samples<S: Strategy>(inputs: S) -> impl Iterator<Item = S::Value> {
    let mut runner = TestRunner::deterministic();
    iter::repeat_with(move || inputs.new_tree(&mut runner).unwrap().current())
}
