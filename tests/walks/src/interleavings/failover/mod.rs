//! Three hosts with a replica each (DRBD 9), and operators who type `xen-migrate failover`. The
//! model checker tries every order of their steps, of power failures, and of cuts of ssh, of the
//! replication, or of both.
//!
//! All decisions are those of `core::failover`, `core::fleet::model` and `core::start`. Each host
//! answers at a moment of its own, and DRBD may show a lost peer as connected for any time.
//!
//! Not modelled: migrations, starts at boot, the age of the data, and changes of the state files,
//! which could only add refusals.

mod decisions;
mod world;

use super::violations::violations_of;
use world::{Budget, FailoverWalk, NEVER_REACHABLE, NEVER_TWICE, Operator, STARTED, Safeguard};

fn violations(walk: FailoverWalk) -> Vec<&'static str> {
    let label = format!(
        "{:?}, {:?}, without {:?}",
        walk.operator, walk.budget, walk.without
    );
    violations_of(&label, walk, &[STARTED])
}

const TWO_OPERATORS: Budget = Budget {
    power_failures: 1,
    cuts: 1,
    failovers: 2,
};

const ONE_OPERATOR: Budget = Budget {
    power_failures: 1,
    cuts: 2,
    failovers: 1,
};

#[test]
fn a_domu_never_runs_twice_if_the_hosts_called_dead_are_off() {
    for budget in [TWO_OPERATORS, ONE_OPERATOR] {
        assert!(violations(FailoverWalk::new(Operator::Truthful, budget, None)).is_empty());
    }
}

/// It does run twice if no host can reach the one that has it: only the operator can know that.
#[test]
fn a_wrong_operator_is_refused_while_any_host_reaches_the_domu() {
    let walk = FailoverWalk::new(Operator::SaysYes, ONE_OPERATOR, None);
    assert_eq!(violations(walk), [NEVER_TWICE]);
}

#[test]
fn without_witnesses_a_domu_that_a_third_host_reaches_runs_twice() {
    let walk = FailoverWalk::new(Operator::SaysYes, ONE_OPERATOR, Some(Safeguard::Witnesses));
    assert!(violations(walk).contains(&NEVER_REACHABLE));
}

/// Both pass all checks, and then the link between them fails.
#[test]
fn without_looking_at_locks_two_failovers_at_once_run_it_twice() {
    let walk = FailoverWalk::new(Operator::Truthful, TWO_OPERATORS, Some(Safeguard::Locks));
    assert_eq!(violations(walk), [NEVER_TWICE]);
}

/// Each takes the other for dead, because DRBD has not noticed yet that the link between them is cut.
#[test]
fn without_a_look_at_lost_peers_two_failovers_after_a_cut_run_it_twice() {
    let without = Some(Safeguard::LostPeers);
    let walk = FailoverWalk::new(Operator::Truthful, TWO_OPERATORS, without);
    assert_eq!(violations(walk), [NEVER_TWICE]);
}
