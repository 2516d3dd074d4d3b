//! Property tests whose inputs are the same in every run.

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Runs `test` on `cases` generated inputs. If it panics, this panics with the simplest such input.
pub(crate) fn check<S: Strategy>(cases: u32, inputs: S, test: impl Fn(S::Value)) {
    let mut runner = TestRunner::new(Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    });
    let result = runner.run(&inputs, |input| {
        test(input);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

/// Generates damage for [`damaged`]: one to four places, each with the byte to write there.
pub(crate) fn damage(byte: impl Strategy<Value = u8>) -> impl Strategy<Value = Vec<(Index, u8)>> {
    prop::collection::vec((any::<Index>(), byte), 1..=4)
}

/// A copy of `original` in which these places are overwritten.
pub(crate) fn damaged(original: &[u8], damage: &[(Index, u8)]) -> Vec<u8> {
    let mut bytes = original.to_vec();
    if !bytes.is_empty() {
        for (place, byte) in damage {
            *place.get_mut(&mut bytes) = *byte;
        }
    }
    bytes
}
