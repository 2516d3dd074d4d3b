//! Counts the histories in which something occurs. What never occurs is not proved by them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

static COUNTS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// Those of one history.
#[derive(Default)]
pub struct Situations(BTreeSet<String>);

impl Situations {
    pub fn add(&mut self, what: impl Into<String>) {
        self.0.insert(what.into());
    }

    pub fn add_all(&mut self, other: Situations) {
        self.0.extend(other.0);
    }

    pub fn count(self) {
        let mut counts = COUNTS.lock().expect("counting does not panic");
        for what in self.0 {
            *counts.entry(what).or_default() += 1;
        }
    }
}

pub fn print() {
    for (what, count) in COUNTS.lock().expect("counting does not panic").iter() {
        println!("{count:6}  {what}");
    }
}
