//! Histories of four to eight hosts in a ring, a star or a chain, on which every command is typed
//! on a random host. One failover must start all that can be started, and one rebalance must put
//! everything back.

mod episodes;
mod fleet;

use crate::FailedHistory;
use fleet::Scattered;

pub fn play(seed: u64) -> Option<FailedHistory> {
    let mut fleet = Scattered::new(seed);
    Some(FailedHistory {
        failure: episodes::all(&mut fleet).err()?,
        fleet: fleet.fleet,
        script: fleet.script,
    })
}
