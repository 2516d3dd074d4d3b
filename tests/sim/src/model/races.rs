//! Where real DRBD has gone one way or another. The simulator takes the usual way, unless a test
//! asks for the other one.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Each is named for the way that is not taken unless asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Race {
    /// Of several connections, the last by its hosts' names is made first.
    ConnectsInReverse,
    /// A resync is over before the next of several connections is made.
    ResyncEndsBeforeNextConnect,
    /// The next connection is made before the resync over the last one has begun.
    ConnectsBeforeResyncBegins,
    /// Of several lost connections, the last is noticed first.
    NoticesInReverse,
    /// Of several resyncs to one disk, the last one runs first.
    ResyncsInReverse,
    /// The second resync to a disk has not got as far as to be paused when the first one ends, so it
    /// is not cancelled.
    SecondResyncRuns,
    /// A host learns that its neighbour has lost the Primary only after the resync from there, and
    /// begins another one, alone (`receive_peer_dagtag`).
    ReconciliationComesLate,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Races {
    /// Those that go the other way.
    pub unusual: BTreeSet<Race>,
    /// Those that have come up.
    pub met: BTreeSet<Race>,
}

impl Races {
    pub fn happens(&mut self, race: Race) -> bool {
        self.met.insert(race);
        self.unusual.contains(&race)
    }

    /// Reverses what may come in any order, if the race goes that way.
    pub fn order<T>(&mut self, race: Race, items: &mut [T]) {
        if items.len() > 1 && self.happens(race) {
            items.reverse();
        }
    }
}
