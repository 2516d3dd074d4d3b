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

/// The status of 200 domUs takes ten programs a host, and fits 40 lines with one host dead.
pub fn status_of_twenty_hosts() -> Result<(), libtest_mimic::Failed> {
    let played = sim::script::play(
        "scattered 8.4 20 200",
        "h07$ xen-migrate status --fleet
        h07$ xen-migrate status --fleet
        expect programs 200
        power off h03
        pass 60s
        h07$ xen-migrate status --fleet --problems
        expect lines 40",
    )?;
    match played.broken.first() {
        Some(expectation) => Err(expectation.into()),
        None => Ok(()),
    }
}
