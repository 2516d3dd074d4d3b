//! Histories of two hosts whose admin adds, edits, renames, removes and re-homes domUs, and never
//! types `check --sync`. Only the timer runs. Each failover must start exactly the domUs that the dead
//! host would have started, in its order, from their last configs.

mod admin;
mod episodes;

use crate::FailedHistory;
use admin::Admin;

const EPISODES: usize = 9;

pub fn play(seed: u64) -> Option<FailedHistory> {
    let mut admin = Admin::new(seed);
    let played = episodes::add(&mut admin)
        .and_then(|()| (0..EPISODES).try_for_each(|_| episodes::any(&mut admin)))
        .and_then(|()| episodes::death(&mut admin));
    Some(FailedHistory {
        failure: played.err()?,
        fleet: admin.fleet,
        script: admin.script,
    })
}
