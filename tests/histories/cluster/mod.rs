//! Histories of two to five hosts with the cluster and power switches, in which hosts die and
//! return.

mod deaths;
mod episodes;
mod fleet;
mod pacemaker;
mod rules;
mod site;

use crate::FailedHistory;
use fleet::Cluster;

pub fn play(seed: u64) -> Option<FailedHistory> {
    let mut cluster = Cluster::new(seed);
    let verdict = episodes::all(&mut cluster);
    cluster.situations.count();
    Some(FailedHistory {
        failure: verdict.err()?,
        fleet: cluster.fleet,
        script: cluster.script,
    })
}
