//! A cold move between two of three replicas, while the third is away. The model checker tries every
//! order of its steps, of reboots, of lost and new connections, and of starts on all three hosts.
//!
//! Whether a host may start the domU is decided by `core::start`. The model takes the worst case: no
//! host answers over ssh, every disk calls itself UpToDate, DRBD refuses a promotion only beside a
//! connected Primary, and `recover` calls the third host again whenever no start is under way.
//!
//! Not modelled: a resync that takes time, a failover, and a guest that ends by itself between the
//! checks and the shutdown.

mod decisions;
mod world;

use super::violations::violations_of;
use world::{ARRIVES, ColdWalk, NEVER_OLD, NEVER_TWICE, ROLLS_BACK, Safeguard, THIRD_STARTS};

fn violations(has_quorum: bool, without: Option<Safeguard>) -> Vec<&'static str> {
    let walk = ColdWalk::new(has_quorum, without);
    let label = format!("quorum: {has_quorum}, without {without:?}");
    violations_of(&label, walk, &[ARRIVES, ROLLS_BACK, THIRD_STARTS])
}

#[test]
fn a_third_host_that_is_held_off_cannot_have_started_the_domu() {
    for has_quorum in [false, true] {
        assert!(violations(has_quorum, None).is_empty());
    }
}

/// The third host comes back after the shutdown, takes the domU and is cut off.
#[test]
fn without_holding_it_off_a_domu_runs_twice_and_on_old_data() {
    let found = violations(false, Some(Safeguard::DisconnectThirds));
    assert_eq!(found, [NEVER_TWICE, NEVER_OLD]);
}

/// A quorum keeps that copy from writing, but not from running.
#[test]
fn a_quorum_is_no_substitute() {
    assert!(violations(true, Some(Safeguard::DisconnectThirds)).contains(&NEVER_TWICE));
}

#[test]
fn after_the_shutdown_it_is_too_late_to_hold_it_off() {
    assert!(violations(false, Some(Safeguard::WhileItRuns)).contains(&NEVER_TWICE));
}

/// Two hosts have decided to start it, and lose each other.
#[test]
fn without_a_look_after_the_promotion_two_hosts_start_it() {
    assert!(violations(false, Some(Safeguard::SecondLook)).contains(&NEVER_TWICE));
}
