//! Hosts that DRBD cannot connect start the same domU, and outdate each other over ssh. The model
//! checker tries every order of their steps, with a kill, a power failure, a lost answer, or a repair
//! and a new cut of the link after each. A request may arrive long after its sender has died.
//!
//! `core::drbd::outdating` answers each request, and `core::start::claim` judges each promotion. The
//! model takes the worst case: the gate permits every attempt, as if its answers were stale.
//!
//! Not modelled: several disks, a disk that fails, a resync that takes time, and three hosts of
//! which some are connected.
//! A bid is assumed to end only when no request of its host is under way. In the program,
//! that request would have to outlast a new connection, a run of the timer, and another cut.

mod decisions;
mod world;

use super::violations::violations_of;
use world::{CutLinkWalk, NEVER_ALL_OUTDATED, NEVER_OLD, NEVER_TWICE, STARTED_ALONE, Safeguard};
use xen_drbd::core::drbd::DrbdVersion::{self, V9, V84};

fn violations(drbd: DrbdVersion, hosts: usize, without: Option<Safeguard>) -> Vec<&'static str> {
    let label = format!("{drbd:?}, {hosts} hosts, without {without:?}");
    let walk = CutLinkWalk::new(drbd, hosts, without);
    violations_of(&label, walk, &[STARTED_ALONE])
}

#[test]
fn one_host_starts_it_and_one_stays_current() {
    for (drbd, hosts) in [(V84, 2), (V9, 2), (V9, 3)] {
        assert!(violations(drbd, hosts, None).is_empty());
    }
}

#[test]
fn without_a_bid_two_hosts_outdate_each_other() {
    assert!(violations(V84, 2, Some(Safeguard::Bid)).contains(&NEVER_ALL_OUTDATED));
}

/// The request of a host that has lost its power is still under way.
#[test]
fn a_bid_has_to_survive_a_reboot() {
    let found = violations(V84, 2, Some(Safeguard::BidOnDisk));
    assert!(found.contains(&NEVER_ALL_OUTDATED));
}

/// Before the promotion DRBD connects, which ends the mark, and the other host starts the domU.
#[test]
fn without_asking_again_after_the_promotion_a_domu_runs_twice() {
    let found = violations(V84, 2, Some(Safeguard::SecondRequest));
    assert!(found.contains(&NEVER_TWICE));
}

#[test]
fn without_the_generations_a_domu_starts_on_old_data() {
    assert!(violations(V9, 2, Some(Safeguard::Generations)).contains(&NEVER_OLD));
}
