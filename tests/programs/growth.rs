//! The number of programs that a command for all domUs starts grows no faster than the domUs.

use sim::{Action, Lab};
use xen_drbd::core::drbd::DrbdVersion;

const ALPHA: &str = "dom0-alpha";
const BETA: &str = "dom0-beta";
const FAILOVER: &str = "xen-migrate failover ALL --host dom0-alpha --reason burnt --yes";

/// The programs that a command starts on all hosts. All guests must run on its host afterwards.
fn programs(lab: &Lab, host: &str, command: &str, guests: u32) -> usize {
    let count = || lab.journal().matches("] run ").count();
    let before = count();
    let words: Vec<&str> = command.split(' ').collect();
    let ran = lab.run(host, &words);
    assert_eq!(ran.code, 0, "{command}: {}{}", ran.out, ran.err);
    for number in 1..=guests {
        assert_eq!(lab.runs_on(&Lab::guest_name(number)), [host]);
    }
    count() - before
}

/// Eight more guests may cost twice as much as the four before them, and one program more for each.
/// A single program for each pair of guests would add 96.
fn assert_linear(programs: fn(Lab, u32) -> usize) {
    for drbd in [DrbdVersion::V84, DrbdVersion::V9] {
        let counts = [4, 8, 16].map(|guests| programs(Lab::pair_with_guests(drbd, guests), guests));
        let (first, second) = (counts[1] - counts[0], counts[2] - counts[1]);
        assert!(second <= 2 * first + 8, "{drbd:?}: {counts:?}");
    }
}

fn power_off(lab: &Lab, host: &str) {
    lab.perform(&Action::PowerOff(host.to_string()), None);
    lab.pass(60_000);
}

fn boot(lab: &Lab, host: &str) {
    lab.perform(&Action::Boot(host.to_string()), None);
    lab.pass(60_000);
}

#[test]
fn failover_of_a_host() {
    assert_linear(|lab, guests| {
        power_off(&lab, ALPHA);
        lab.run_side_by_side();
        programs(&lab, BETA, FAILOVER, guests)
    });
}

#[test]
fn boot_beside_the_standby() {
    assert_linear(|lab, guests| {
        power_off(&lab, ALPHA);
        boot(&lab, ALPHA);
        programs(&lab, ALPHA, "xen-drbd-auto start", guests)
    });
}

#[test]
fn boot_of_the_survivor() {
    assert_linear(|lab, guests| {
        power_off(&lab, ALPHA);
        programs(&lab, BETA, FAILOVER, guests);
        power_off(&lab, BETA);
        boot(&lab, BETA);
        programs(&lab, BETA, "xen-drbd-auto start", guests)
    });
}

#[test]
fn rebalance_after_a_failover() {
    assert_linear(|lab, guests| {
        power_off(&lab, ALPHA);
        programs(&lab, BETA, FAILOVER, guests);
        boot(&lab, ALPHA);
        programs(&lab, ALPHA, "xen-migrate rebalance --yes", guests)
    });
}
