//! Hosts start a domU on a shared resource, where DRBD cannot choose between them. The model checker
//! tries every order of their steps, and of lost answers, kills, power failures, and the guest's
//! shutdown and reboot.
//!
//! `core::start` decides. The answer of a host is no snapshot of one moment: it lists its domains, and
//! reads the lock later.
//!
//! Not modelled: a cut link of DRBD (`dead_host` has the operator's word), an `xl create` that
//! outlives its caller, and a monitor that is killed just after a reboot.

mod decisions;
mod world;

use stateright::{Checker, Model};
use world::{NEVER_TWICE, STARTED_BESIDE_A_RIVAL, Safeguard, SharedWalk};
use xen_drbd::core::start::StartCause::{self, Boot, ColdArrival, ColdRollback, Failover};

/// Prints the shortest sequence of events if it does.
fn runs_twice(causes: &[StartCause], without: Option<Safeguard>) -> bool {
    let checker = SharedWalk::new(causes, without).checker();
    let checker = checker.spawn_bfs().join();
    let states = checker.unique_state_count();
    println!("{causes:?}, without {without:?}: {states} different states");
    let mut found = checker.discoveries();
    assert!(found.contains_key(STARTED_BESIDE_A_RIVAL));
    let path = found.remove(NEVER_TWICE);
    path.map(|path| println!("  {:?}", path.into_actions()))
        .is_some()
}

#[test]
fn it_is_started_only_once() {
    for causes in [
        &[Boot, Boot][..],
        &[Boot, Failover],
        &[ColdRollback, ColdArrival],
        &[Boot, Boot, Boot],
    ] {
        assert!(!runs_twice(causes, None));
    }
}

#[test]
fn without_any_of_its_safeguards_it_runs_twice() {
    for safeguard in [
        Safeguard::Lock,
        Safeguard::SecondRound,
        Safeguard::EveryAnswer,
        Safeguard::RebootFlag,
        Safeguard::Monitor,
    ] {
        assert!(runs_twice(&[Boot, Boot], Some(safeguard)), "{safeguard:?}");
    }
    assert!(runs_twice(
        &[ColdRollback, ColdArrival],
        Some(Safeguard::Lock)
    ));
}
