//! One of two hosts boots alone, as measured with DRBD 8.4.11 and 9.2.16. B is the survivor.

use crate::bare::*;
use crate::*;

const VERSIONS: [DrbdVersion; 2] = [DrbdVersion::V84, DrbdVersion::V9];

fn failover(it: &Bare) {
    it.lead(A);
    it.power_off(A);
    it.adm(B, "primary --force");
    assert!(it.writes(B));
}

/// DRBD 9 keeps the first generation of a disk out of its history.
fn failover_after_an_outage(it: &Bare) {
    standby_loses_power(it);
    it.boot(A);
    it.adm(B, "secondary");
    failover(it);
}

fn standby_stops(it: &Bare) {
    it.lead(B);
    it.adm(A, "down");
    assert!(it.writes(B));
}

fn standby_loses_power(it: &Bare) {
    it.lead(B);
    it.power_off(A);
    assert!(it.writes(B));
}

fn idle_peer_stops(it: &Bare) {
    it.adm(A, "down");
}

/// Both hosts then boot without a link.
fn booted_apart(version: DrbdVersion, fencing: bool, before: fn(&Bare)) -> Bare {
    let it = Bare::new(version, &[A, B], conf(fencing, false));
    before(&it);
    it.power_off(A);
    it.power_off(B);
    it.cut(A, &[B]);
    it.boot(A);
    it.boot(B);
    it
}

/// A host shows these disks and gets this answer to a promotion, also after one more boot.
fn expect(it: &Bare, host: &str, disks: &str, answer: i32) {
    for _ in 0..2 {
        assert_eq!((it.disks(host).as_str(), it.promote(host)), (disks, answer));
        it.adm(host, "down");
        it.adm(host, "up");
    }
}

#[test]
fn after_a_failover() {
    for version in VERSIONS {
        let it = booted_apart(version, true, failover);
        expect(&it, B, "UpToDate/Outdated", 0);
        expect(&it, A, "Consistent/DUnknown", -2);
    }
}

#[test]
fn after_the_standby_has_stopped() {
    for version in VERSIONS {
        let it = booted_apart(version, true, standby_stops);
        expect(&it, B, "UpToDate/Outdated", 0);
        expect(&it, A, "Outdated/DUnknown", -2);
    }
}

#[test]
fn after_the_standby_has_lost_power_or_an_idle_peer_has_stopped() {
    for version in VERSIONS {
        for before in [standby_loses_power, idle_peer_stops] {
            let it = booted_apart(version, true, before);
            expect(&it, B, "Consistent/DUnknown", -2);
            expect(&it, A, "Consistent/DUnknown", -2);
        }
    }
}

#[test]
fn without_fencing_old_data_is_promoted() {
    for version in VERSIONS {
        for before in [failover, standby_loses_power] {
            let it = booted_apart(version, false, before);
            expect(&it, B, "UpToDate/DUnknown", 0);
            expect(&it, A, "UpToDate/DUnknown", 0);
        }
    }
}

#[test]
fn without_fencing_only_drbd_9_outdates_a_standby_that_stops() {
    let it = booted_apart(DrbdVersion::V84, false, standby_stops);
    expect(&it, A, "UpToDate/DUnknown", 0);
    let it = booted_apart(DrbdVersion::V9, false, standby_stops);
    expect(&it, A, "Outdated/DUnknown", -2);
    expect(&it, B, "UpToDate/DUnknown", 0);
}

#[test]
fn after_force_on_both_each_takes_the_other_for_outdated() {
    for version in VERSIONS {
        let it = booted_apart(version, true, failover);
        it.adm(A, "primary --force");
        expect(&it, A, "UpToDate/Outdated", 0);
        expect(&it, B, "UpToDate/Outdated", 0);
    }
}

#[test]
fn the_flags_are_those_of_the_recordings() {
    type Event = fn(&Bare);
    let recorded: [(Event, [&str; 2]); 4] = [
        (failover, ["1:1:0:0:0:1:1", "1:1:0:1:0:0:0:0:1:1:0:1"]),
        (standby_stops, ["1:1:0:0:0:1:1", "1:1:0:1:0:0:0:0:1:1:0:1"]),
        (
            standby_loses_power,
            ["1:1:0:0:0:0:1", "1:1:0:1:0:0:0:0:0:1:0:1"],
        ),
        (
            idle_peer_stops,
            ["1:1:0:0:0:0:0", "1:1:0:0:0:0:0:0:0:1:0:1"],
        ),
    ];
    for (before, flags) in recorded {
        for (version, flags) in VERSIONS.into_iter().zip(flags) {
            let it = booted_apart(version, true, before);
            assert_eq!(it.adm(B, "get-gi")[68..].trim(), flags);
            let shown = it.adm(B, "show-gi");
            assert!(shown.contains(&it.adm(B, "get-gi")));
            assert!(shown.contains(&format!("\n{:38}-<  Data consistency flag  >--+ |", "")));
        }
    }
}

#[test]
fn the_bitmap_has_the_dead_hosts_generation_until_the_two_connect() {
    for version in VERSIONS {
        let it = booted_apart(version, true, failover_after_an_outage);
        let generations = it.adm(B, "get-gi")[..67].to_string();
        assert_eq!(generations[17..33], it.adm(A, "get-gi")[..16]);
        it.lead(B);
        it.power_off(B);
        it.boot(B);
        assert_eq!(it.adm(B, "get-gi")[..67], generations);
        it.mend(A, &[B]);
        assert_eq!(it.adm(B, "get-gi")[17..33], "0".repeat(16));
        assert_eq!(it.adm(B, "get-gi")[34..50], generations[17..33]);
    }
}
