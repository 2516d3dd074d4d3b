//! What DRBD 9.2.16 allows two of three hosts, as measured. Results in threes are for fencing only,
//! a quorum only, and both.

use crate::bare::*;
use crate::*;

fn three() -> [Bare; 3] {
    [(true, false), (false, true), (true, true)]
        .map(|(fencing, quorum)| Bare::new(DrbdVersion::V9, &[A, B, C], conf(fencing, quorum)))
}

/// With a quorum only, and with fencing too. C has no disk.
fn with_tiebreaker() -> [Bare; 2] {
    let [_, quorum, both] = three();
    [quorum, both].map(|it| {
        it.0.make_diskless(C, "r0");
        it
    })
}

fn without_c(it: Bare) -> Bare {
    it.lead(A);
    it.power_off(C);
    it
}

fn allow_two(it: &Bare) {
    out(
        &it.0,
        A,
        "drbdsetup net-options r0 1 --allow-two-primaries=yes",
    );
}

fn two_primaries_without_c(it: Bare) -> Bare {
    let it = without_c(it);
    allow_two(&it);
    out(&it.0, B, "drbdsetup net-options r0 2 --fencing=dont-care");
    it.lead(B);
    it
}

fn restart(it: &Bare, hosts: &[&str]) {
    for verb in ["down", "up"] {
        for host in hosts {
            it.adm(host, verb);
        }
    }
    it.settle();
}

fn after_c_has_left(it: Bare) -> Bare {
    it.lead(A);
    it.adm(C, "down");
    assert!(it.writes(A));
    it
}

#[test]
fn a_host_without_power_is_unknown_and_the_primary_writes_on() {
    for it in three().map(without_c) {
        assert!(it.writes(A));
        assert_eq!(it.disks(A), "UpToDate/UpToDate/DUnknown");
        assert_eq!(it.disks(B), "UpToDate/UpToDate/DUnknown");
    }
}

#[test]
fn only_without_fencing_a_survivor_promotes() {
    let results = three().map(without_c).map(|it| {
        it.adm(A, "secondary");
        assert!(it.shows(B, "may_promote:yes"));
        it.promote(B)
    });
    assert_eq!(results, [-7, 0, -7]);
}

#[test]
fn only_without_fencing_there_is_a_second_primary() {
    let results = three().map(without_c).map(|it| {
        allow_two(&it);
        it.promote(B)
    });
    assert_eq!(results, [-7, 0, -7]);
}

#[test]
fn a_plain_migration_fails_with_fencing_and_the_guest_resumes() {
    let [fencing, quorum, _] = three();
    for (it, host) in [(fencing, A), (quorum, B)] {
        it.0.domu("pvh1", 128, &["drbd:r0,xvda,w"], &[A, B]);
        it.0.use_old_script(B);
        it.0.with(|f| f.host_mut(B).root_ssh = true);
        it.0.use_old_script(A);
        it.0.start(A, "pvh1");
        it.power_off(C);
        allow_two(&it);
        sh(&it.0, A, "xl migrate pvh1 dom0-b");
        assert_eq!(it.0.runs_on("pvh1"), [host]);
    }
}

#[test]
fn without_fencing_towards_the_absent_host_there_is_a_second_primary() {
    for it in three().map(two_primaries_without_c) {
        assert!(it.writes(A) && it.writes(B));
    }
}

#[test]
fn two_that_restart_without_the_third_are_only_consistent_with_fencing() {
    let results = three().map(without_c).map(|it| {
        it.adm(A, "secondary");
        restart(&it, &[A, B]);
        (
            it.disks(A).starts_with("Consistent/Consistent"),
            it.promote(A),
        )
    });
    assert_eq!(results, [(true, -2), (false, 0), (true, -2)]);
}

#[test]
fn an_isolated_secondary_does_not_promote() {
    let results = three().map(|it| {
        it.cut(C, &[A, B]);
        it.promote(C)
    });
    assert_eq!(results, [-7, -25, -25]);
}

#[test]
fn a_host_that_boots_isolated_does_not_promote() {
    let results = three().map(without_c).map(|it| {
        it.cut(C, &[A, B]);
        it.boot(C);
        it.promote(C)
    });
    assert_eq!(results, [-2, -25, -2]);
}

#[test]
fn an_isolated_primary_writes_only_without_a_quorum_rule() {
    let results = three().map(|it| {
        it.lead(C);
        it.cut(C, &[A, B]);
        (it.writes(C), it.shows(C, "suspended:quorum"), it.promote(A))
    });
    assert_eq!(
        results,
        [(true, false, -7), (false, true, 0), (false, true, -7)]
    );
}

#[test]
fn with_io_error_its_writes_fail_and_nothing_is_suspended() {
    let [_, it, _] = three();
    it.0.configure("r0", |conf| conf.fails_without_quorum = true);
    it.lead(C);
    it.cut(C, &[A, B]);
    assert!(!it.writes(C) && it.shows(C, "suspended:no") && it.shows(C, "quorum:no"));
}

#[test]
fn a_frozen_primary_stays_out_and_rejoins_without_a_split_brain() {
    let [_, it, _] = three();
    it.lead(C);
    it.cut(C, &[A, B]);
    it.lead(A);
    it.mend(C, &[A, B]);
    assert_eq!(it.connections(C), "StandAlone StandAlone");
    assert!(it.disks(C).starts_with("Outdated") && !it.writes(C));
    it.adm(C, "secondary");
    for host in [A, B, C] {
        it.adm(host, "adjust");
    }
    it.settle();
    assert_eq!(it.disks(C), "UpToDate/UpToDate/UpToDate");
}

#[test]
fn a_host_that_is_cut_from_the_primary_only_is_outdated() {
    let results = three().map(|it| {
        it.lead(C);
        it.cut(C, &[A]);
        assert!(it.writes(C));
        assert_eq!(it.disks(A), "Outdated/UpToDate/DUnknown");
        assert_eq!(it.disks(C), "UpToDate/Outdated/UpToDate");
        it.promote(A)
    });
    assert_eq!(results, [-7, -10, -7]);
}

#[test]
fn a_quorum_keeps_two_primaries_from_a_split_brain() {
    let results = three().map(two_primaries_without_c).map(|it| {
        it.cut(A, &[B]);
        let written = [it.writes(A), it.writes(B)];
        it.mend(A, &[B]);
        (written, it.connections(A))
    });
    let blocked = ([false; 2], "Connected Connecting".to_string());
    let split = ([true; 2], "StandAlone Connecting".to_string());
    assert_eq!(results, [split, blocked.clone(), blocked]);
}

#[test]
fn a_host_that_returns_to_two_primaries_stays_standalone() {
    for it in three().map(two_primaries_without_c) {
        it.boot(C);
        it.adm(A, "secondary");
        it.settle();
        assert_eq!(it.connections(C), "StandAlone StandAlone");
        assert_eq!(it.connections(B), "Connected StandAlone");
    }
}

#[test]
fn a_host_that_leaves_a_primary_is_outdated_on_all() {
    for it in three().map(after_c_has_left) {
        assert_eq!(it.disks(A), "UpToDate/UpToDate/Outdated");
        assert_eq!(it.disks(B), "UpToDate/UpToDate/Outdated");
        assert_eq!(it.disks(C), "Outdated");
    }
}

#[test]
fn then_the_other_two_may_do_everything() {
    for it in three().map(after_c_has_left) {
        allow_two(&it);
        it.lead(B);
        it.adm(A, "secondary");
        it.adm(B, "secondary");
        restart(&it, &[A, B]);
        it.lead(B);
    }
}

#[test]
fn then_it_does_not_promote_alone() {
    for it in three().map(after_c_has_left) {
        it.cut(C, &[A, B]);
        it.adm(C, "up");
        assert_eq!(it.promote(C), -2);
    }
}

#[test]
fn force_gives_an_isolated_host_a_quorum_of_its_own() {
    let [_, quorum, both] = three();
    let results = [quorum, both].map(|it| {
        it.cut(C, &[A, B]);
        it.adm(C, "primary --force");
        assert!(it.writes(C));
        assert_eq!(it.disks(C), "UpToDate/Outdated/Outdated");
        it.promote(A)
    });
    assert_eq!(results, [0, -7]);
}

#[test]
fn force_outdates_the_absent_host_on_the_forcing_host_only() {
    let [it, _, _] = three().map(without_c);
    it.adm(A, "secondary");
    it.adm(A, "primary --force");
    it.adm(A, "secondary");
    assert_eq!(it.disks(A), "UpToDate/UpToDate/Outdated");
    assert_eq!(it.promote(B), -7);
    assert_eq!(it.promote(A), 0);
}

#[test]
fn one_hosts_outdated_mark_can_be_stale() {
    let [_, it, _] = three().map(after_c_has_left);
    it.adm(A, "secondary");
    it.cut(C, &[A]);
    it.adm(C, "up");
    it.settle();
    it.lead(C);
    it.cut(C, &[B]);
    assert_eq!(it.disks(A), "UpToDate/UpToDate/Outdated");
    assert_eq!(it.disks(B), "UpToDate/UpToDate/DUnknown");
    assert_eq!(it.promote(A), 0);
}

#[test]
fn a_tiebreaker_keeps_a_quorum_and_gives_none_after_a_boot() {
    let results = with_tiebreaker().map(|it| {
        it.lead(A);
        it.cut(A, &[B, C]);
        assert!(!it.writes(A) && it.shows(B, "quorum:yes"));
        let result = it.promote(B);
        it.power_off(B);
        it.boot(B);
        assert!(it.shows(B, "quorum:no"));
        result
    });
    assert_eq!(results, [0, -7]);
}

#[test]
fn two_disks_need_no_tiebreaker_but_fencing_misses_it() {
    let results = with_tiebreaker().map(without_c).map(|it| {
        assert!(it.writes(A));
        it.adm(A, "secondary");
        restart(&it, &[A, B]);
        assert_eq!(it.disks(A), "UpToDate/UpToDate/DUnknown");
        it.promote(A)
    });
    assert_eq!(results, [0, -7]);
}

#[test]
fn a_tiebreaker_is_not_outdated_and_fencing_does_not_let_it_leave() {
    let results = with_tiebreaker().map(|it| {
        it.lead(A);
        (it.attempt(C, "down"), it.disks(A))
    });
    assert_eq!(results[0], (0, "UpToDate/UpToDate/DUnknown".to_string()));
    assert_eq!(results[1].0, -10);
}

/// Not measured: `drbd_receiver.c`, `drbd_sync_handshake`.
#[test]
fn a_host_that_returns_without_a_quorum_is_overwritten() {
    let [_, it, _] = three().map(without_c);
    assert!(it.writes(A));
    it.power_off(A);
    it.power_off(B);
    it.boot(C);
    it.adm(C, "primary --force");
    assert!(it.writes(C));
    let newest = it.0.with(|f| f.read_beat(A, "r0", 0, A));
    it.boot(A);
    assert_eq!(it.disks(A), "UpToDate/DUnknown/UpToDate");
    assert!(it.0.with(|f| f.read_beat(A, "r0", 0, A)) < newest);
}

#[test]
fn both_survivors_keep_a_bitmap_for_the_absent_host() {
    let [it, _, _] = three().map(without_c);
    assert!(it.writes(A));
    let old = it.0.with(|f| f.replica(C, "r0").unwrap().current);
    for (host, flags) in [
        (A, "1:1:1:1:0:0:0:0:0:1:0:1"),
        (B, "1:1:1:0:0:0:0:0:0:1:0:1"),
    ] {
        let line = out(&it.0, host, "drbdsetup get-gi r0 2 0");
        assert_eq!(line, out(&it.0, host, "drbdadm get-gi r0:dom0-c/0"));
        assert_eq!(
            (&line[17..33], line[68..].trim()),
            (&*format!("{old:016X}"), flags)
        );
    }
}
