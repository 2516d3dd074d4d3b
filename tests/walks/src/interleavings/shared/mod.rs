//! Hosts start a domU on a shared resource, where DRBD cannot choose between them. The model checker
//! tries every order of their steps, and of lost answers, kills, power failures, and the guest's
//! shutdown and reboot.
//!
//! `core::start` decides. The answer of a host is not from one moment: it lists its domains, and
//! reads the lock later.
//!
//! Not modelled: a cut link of DRBD (`dead_host` has the operator's word), an `xl create` that
//! outlives its caller, and a monitor that is killed just after a reboot.

mod decisions;
mod world;

use super::violations::violations_of;
use world::{NEVER_TWICE, STARTED_BESIDE_A_RIVAL, Safeguard, SharedWalk};
use xen_drbd::core::start::StartCause::{self, Boot, ColdArrival, ColdRollback, Failover};

fn runs_twice(causes: &[StartCause], without: Option<Safeguard>) -> bool {
    let label = format!("{causes:?}, without {without:?}");
    let walk = SharedWalk::new(causes, without);
    violations_of(&label, walk, &[STARTED_BESIDE_A_RIVAL]).contains(&NEVER_TWICE)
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
