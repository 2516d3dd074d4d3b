//! Two hosts, and an operator who calls one of them dead. The model checker tries every order of
//! starts, stops, power failures, returns, and of cuts and repairs of the link.
//!
//! Whether a host may start the domU is decided by `core::start` and `core::stored::dead_host`. The model
//! takes the worst case: no program ever notices that the dead host is back, so only DRBD's metadata
//! can end the word.
//!
//! Not modelled: a third replica, a resync that takes time, and the end of a split brain.

mod decisions;
mod world;

use super::violations::violations_of;
use world::{DeadHostWalk, NEVER_OLD, NEVER_TWICE, Operator, STARTED_ALONE, Safeguard};
use xen_drbd::core::drbd::DrbdVersion::{V9, V84};

fn violations(walk: DeadHostWalk) -> Vec<&'static str> {
    let label = format!(
        "{:?}, {:?}, without {:?}",
        walk.drbd, walk.operator, walk.without
    );
    violations_of(&label, walk, &[STARTED_ALONE])
}

#[test]
fn the_word_never_outlives_the_truth() {
    for drbd in [V84, V9] {
        assert!(violations(DeadHostWalk::new(drbd, Operator::Careful, None)).is_empty());
    }
}

/// The dead host comes back, takes the domU and is cut off.
#[test]
fn without_the_metadata_a_domu_runs_twice_and_on_old_data() {
    for drbd in [V84, V9] {
        let walk = DeadHostWalk::new(drbd, Operator::Careful, Some(Safeguard::Metadata));
        assert_eq!(violations(walk), [NEVER_TWICE, NEVER_OLD]);
    }
}

/// The same happens between the decision and the promotion.
#[test]
fn without_a_second_look_at_the_metadata_a_domu_runs_twice() {
    let walk = DeadHostWalk::new(V84, Operator::Careful, Some(Safeguard::SecondLook));
    assert!(violations(walk).contains(&NEVER_TWICE));
}

/// Unchanged UUIDs are not enough: a connection between equal disks leaves no trace.
#[test]
fn without_a_generation_of_its_own_a_disk_proves_nothing() {
    let walk = DeadHostWalk::new(V84, Operator::Careful, Some(Safeguard::OwnGeneration));
    assert!(violations(walk).contains(&NEVER_TWICE));
}

/// This is a limit: neither host can know what was said on the other.
#[test]
fn two_hosts_that_were_called_dead_on_each_other_run_it_twice() {
    let walk = DeadHostWalk::new(V84, Operator::SeesOnlyThePower, None);
    assert!(violations(walk).contains(&NEVER_TWICE));
}
