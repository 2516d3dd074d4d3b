//! Replays one run on three real hosts with DRBD 9.2.16, in which hosts died and came back. Each stage
//! goes on from the one before, and the times are those of the recording.

use crate::bare::*;
use crate::*;
use sim::Kind;
use sim::model::sync::Comparison;
use std::collections::BTreeMap;

const RECORDING: &str = include_str!("../recorded/lab/drbd9-dead-host.txt");

/// The hosts, and the resource of the recording that `r0` stands for.
struct Replay {
    hosts: Bare,
    resource: &'static str,
    /// The simulator's UUID for each recorded one.
    uuids: BTreeMap<u64, u64>,
}

/// The four UUIDs of a line, without the bit that tells the role.
fn uuids(line: &str) -> Vec<u64> {
    let fields = line.split(':').take(4);
    fields
        .map(|it| u64::from_str_radix(it, 16).unwrap() & !1)
        .collect()
}

impl Replay {
    /// The state after `drbdadm new-current-uuid --clear-bitmap` on A.
    fn new(resource: &'static str, quorum: bool) -> Replay {
        let hosts = Bare::new(DrbdVersion::V9, &[A, B, C], conf(true, quorum));
        Replay {
            hosts,
            resource,
            uuids: BTreeMap::from([(0, 0)]),
        }
    }

    /// Compares `get-gi` with all that was recorded at these times.
    fn expect(&mut self, times: &[&str]) {
        self.expect_fields(4, times);
    }

    /// The same without the history, whose order depends on races once two resyncs have overlapped.
    fn expect_current_and_bitmap(&mut self, times: &[&str]) {
        self.expect_fields(2, times);
    }

    fn expect_fields(&mut self, count: usize, times: &[&str]) {
        for time in times {
            let start = format!("{time} {} ", self.resource);
            assert!(RECORDING.contains(&start), "{start} is not recorded");
            for line in RECORDING.lines().filter(|it| it.starts_with(&start)) {
                let words: Vec<&str> = line.split(' ').collect();
                let (host, peer, recorded) = (words[2], words[3], words[4]);
                let shown = out(&self.hosts.0, host, &format!("drbdadm get-gi r0:{peer}/0"));
                for (real, ours) in uuids(recorded).into_iter().zip(uuids(&shown)).take(count) {
                    if !self.uuids.values().any(|it| *it == ours) {
                        self.uuids.entry(real).or_insert(ours);
                    }
                    assert_eq!(
                        self.uuids.get(&real),
                        Some(&ours),
                        "{line}\n{shown}{:X?}",
                        self.uuids
                    );
                }
            }
        }
    }
}

fn force(it: &Bare, host: &str) {
    it.adm(host, "primary --force");
    assert!(it.writes(host));
}

fn reconnect(it: &Bare, host: &str, peer: &str) {
    for verb in ["disconnect", "connect"] {
        out(&it.0, host, &format!("drbdadm {verb} r0:{peer}"));
    }
    it.settle();
}

fn set_fencing(it: &Bare, host: &str, peer: &str, value: &str) {
    out(
        &it.0,
        host,
        &format!("drbdadm net-options --fencing={value} r0:{peer}"),
    );
}

/// In KiB.
fn marks(it: &Bare, host: &str, peer: &str) -> u64 {
    it.0.with(|f| f.replica(host, "r0").unwrap().peers[peer].out_of_sync())
}

fn data(it: &Bare, a: &str, b: &str) -> Comparison {
    it.0.with(|f| f.compare_data("r0", a, b))
}

fn generations(it: &Bare, a: &str, b: &str) -> Comparison {
    it.0.with(|f| f.compare("r0", a, b))
}

fn after_c_was_off(resource: &'static str, quorum: bool) -> Replay {
    let run = Replay::new(resource, quorum);
    run.hosts.lead(A);
    run.hosts.power_off(C);
    assert!(run.hosts.writes(A));
    run.hosts.boot(C);
    run
}

fn after_a_failover() -> Replay {
    let mut run = after_c_was_off("web", false);
    run.hosts.power_off(A);
    force(&run.hosts, B);
    run.expect(&["10:38:28", "10:38:30"]);
    run
}

fn after_two_boots_of_b() -> Replay {
    let mut run = after_a_failover();
    run.hosts.power_off(B);
    run.hosts.boot(B);
    run.hosts.lead(B);
    run.expect(&["10:43:48", "10:43:51"]);
    run.hosts.adm(B, "secondary");
    set_fencing(&run.hosts, C, A, "dont-care");
    run.hosts.lead(C);
    set_fencing(&run.hosts, C, A, "resource-only");
    run.expect(&["10:45:24"]);
    run.hosts.power_off(B);
    assert!(run.hosts.writes(C));
    run.hosts.boot(B);
    run.expect(&["10:50:26", "10:50:27"]);
    run
}

fn after_a_has_returned() -> Replay {
    let run = after_two_boots_of_b();
    run.hosts.boot(A);
    run
}

fn after_invalidate_remote() -> Replay {
    let mut run = after_a_has_returned();
    let it = &run.hosts;
    it.cut(A, &[B, C]);
    assert!(it.writes(C));
    it.mend(A, &[B, C]);
    it.adm(C, "secondary");
    it.lead(A);
    assert!(marks(it, A, B) > 0);
    run.expect_current_and_bitmap(&["10:56:44"]);
    out(
        &run.hosts.0,
        A,
        "drbdadm invalidate-remote --reset-bitmap=no r0:dom0-b",
    );
    run.hosts.settle();
    run.expect_current_and_bitmap(&["10:56:49"]);
    run
}

fn after_a_cut_between_two_primaries() -> Replay {
    let mut run = after_invalidate_remote();
    let it = &run.hosts;
    it.cut(A, &[B]);
    assert!(it.writes(A));
    it.mend(A, &[B]);
    out(
        &it.0,
        A,
        "drbdsetup net-options r0 1 --allow-two-primaries=yes",
    );
    it.adm(B, "primary");
    it.cut(A, &[B]);
    assert!(it.writes(B));
    it.mend(A, &[B]);
    assert_eq!(it.connections(A), "StandAlone Connected");
    run.expect_current_and_bitmap(&["11:02:10"]);
    run.hosts.adm(A, "secondary");
    run.hosts.adm(A, "adjust");
    run.hosts.adm(B, "adjust");
    run.hosts.settle();
    run.expect_current_and_bitmap(&["11:03:19", "11:03:20"]);
    run
}

/// A has died and B has taken over. Then B and C lose their power, and A and C boot.
fn after_both_were_off(resource: &'static str, was_primary: bool) -> Replay {
    let mut run = Replay::new(resource, false);
    if was_primary {
        run.hosts.lead(A);
    }
    run.hosts.power_off(A);
    force(&run.hosts, B);
    run.expect_current_and_bitmap(&["11:08:18", "11:08:19"]);
    let it = &run.hosts;
    it.power_off(B);
    it.power_off(C);
    assert_eq!(data(it, C, A), Comparison::FirstNewer);
    it.boot(A);
    it.boot(C);
    assert_eq!(it.disks(C), "Consistent/Consistent/DUnknown");
    run
}

#[test]
fn the_other_survivor_gets_the_writes_but_not_the_forced_generation() {
    let it = after_a_failover().hosts;
    assert_eq!(it.disks(C), "UpToDate/DUnknown/UpToDate");
    assert_eq!(data(&it, B, C), Comparison::Same);
}

#[test]
fn a_second_forced_promotion_begins_no_generation() {
    let mut run = after_two_boots_of_b();
    run.hosts.adm(C, "secondary");
    force(&run.hosts, C);
    run.expect(&["10:51:47", "10:51:48"]);
}

fn after_a_crash_with_quorum() -> Replay {
    let mut run = after_c_was_off("qf", true);
    run.hosts.adm(A, "secondary");
    run.hosts.lead(B);
    run.hosts.power_off(A);
    assert!(run.hosts.writes(B));
    run.expect(&["10:38:28", "10:38:30"]);
    run.hosts.power_off(B);
    run.hosts.boot(B);
    run
}

#[test]
fn the_resync_of_a_crashed_primary_makes_its_bitmap_uuid_the_current_one() {
    let mut run = after_a_crash_with_quorum();
    run.expect(&["10:43:48", "10:43:51"]);
    assert_eq!(run.hosts.disks(B), "UpToDate/DUnknown/UpToDate");
}

#[test]
fn a_survivor_that_boots_without_a_resync_stays_consistent() {
    let mut run = after_a_crash_with_quorum();
    run.hosts.power_off(B);
    run.hosts.boot(B);
    run.expect(&["10:50:26", "10:50:27"]);
    assert_eq!(run.hosts.disks(B), "Consistent/DUnknown/UpToDate");
}

#[test]
fn a_return_leaves_marks_towards_the_survivor_whose_bitmap_uuid_was_rewritten() {
    let it = after_a_has_returned().hosts;
    assert_eq!(it.disks(A), "UpToDate/UpToDate/UpToDate");
    assert_eq!(
        [marks(&it, A, B), marks(&it, B, A), marks(&it, A, C)],
        [61400, 61400, 0]
    );
    assert_eq!(data(&it, A, B), Comparison::Same);
}

#[test]
fn a_reconnect_within_one_generation_drops_the_marks_without_a_resync() {
    let it = after_a_crash_with_quorum().hosts;
    it.boot(A);
    assert!(marks(&it, A, B) > 0);
    it.0.with(|f| f.journal.clear());
    reconnect(&it, A, B);
    assert_eq!([marks(&it, A, B), marks(&it, B, A)], [0, 0]);
    assert!(!it.0.journal().contains("resync"));
}

#[test]
fn invalidate_remote_ends_the_marks() {
    let it = after_invalidate_remote().hosts;
    assert_eq!([marks(&it, A, B), marks(&it, B, A)], [0, 0]);
}

#[test]
fn a_cut_between_two_primaries_leaves_the_third_host_on_the_old_generation() {
    let it = after_a_cut_between_two_primaries().hosts;
    assert_eq!(it.disks(C), "UpToDate/UpToDate/UpToDate");
    assert_eq!(data(&it, B, C), Comparison::Same);
    assert_eq!(marks(&it, C, A), 0);
}

#[test]
fn then_a_detach_loses_a_write_and_an_attach_leaves_marks() {
    let mut run = after_a_cut_between_two_primaries();
    let it = &run.hosts;
    it.adm(B, "detach --force");
    assert!(it.writes(B) && it.writes(B));
    assert_eq!(marks(it, C, A), 4);
    assert_eq!(data(it, C, A), Comparison::FirstNewer);
    it.adm(B, "secondary");
    it.lead(A);
    run.expect_current_and_bitmap(&["11:06:29", "11:06:30"]);
    run.hosts.adm(B, "attach");
    run.hosts.settle();
    assert!(marks(&run.hosts, B, C) > 0);
    assert_eq!(marks(&run.hosts, B, A), 0);
}

#[test]
fn the_old_data_of_a_crashed_primary_overwrites_the_other_survivor() {
    let it = after_both_were_off("web", true).hosts;
    assert_eq!(data(&it, C, A), Comparison::Same);
    assert_eq!(data(&it, B, C), Comparison::FirstNewer);
    assert!(it.0.findings().iter().any(|f| f.kind == Kind::Overwritten));
}

#[test]
fn without_a_crashed_primary_different_data_connects_without_marks() {
    let it = after_both_were_off("idle", false).hosts;
    assert_eq!(data(&it, C, A), Comparison::FirstNewer);
    assert_eq!([marks(&it, A, C), marks(&it, C, A)], [0, 0]);
}

#[test]
fn a_reconnect_passes_the_forced_generation_on() {
    let mut run = after_both_were_off("web", true);
    force(&run.hosts, A);
    run.hosts.settle();
    assert_eq!(run.hosts.disks(C), "UpToDate/UpToDate/DUnknown");
    run.expect_current_and_bitmap(&["11:16:48"]);
    reconnect(&run.hosts, C, A);
    run.expect_current_and_bitmap(&["11:18:12", "11:18:13"]);
}

#[test]
fn a_promotion_without_force_passes_its_generation_on() {
    let mut run = Replay::new("qo", true);
    run.hosts.power_off(B);
    run.expect_current_and_bitmap(&["11:16:48"]);
    assert_eq!(run.hosts.promote(A), -7);
    set_fencing(&run.hosts, A, B, "dont-care");
    run.hosts.lead(A);
    run.expect_current_and_bitmap(&["11:16:51"]);
}

#[test]
fn from_consistent_disks_it_does_not() {
    let mut run = Replay::new("qf", true);
    for host in [B, A, C] {
        run.hosts.power_off(host);
    }
    run.hosts.boot(A);
    run.hosts.boot(C);
    run.expect_current_and_bitmap(&["11:16:48"]);
    set_fencing(&run.hosts, A, B, "dont-care");
    run.hosts.settle();
    assert_eq!(run.hosts.disks(A), "Consistent/DUnknown/Consistent");
    run.hosts.lead(A);
    run.expect_current_and_bitmap(&["11:18:01", "11:18:02"]);
}

#[test]
fn without_a_primary_the_returned_host_passes_the_forced_generation_on() {
    let it = Replay::new("idle", false).hosts;
    it.power_off(C);
    it.adm(A, "primary --force");
    it.adm(A, "secondary");
    it.settle();
    assert_eq!(generations(&it, A, B), Comparison::FirstNewer);
    it.boot(C);
    assert_eq!(generations(&it, A, B), Comparison::Same);
}

#[test]
fn connect_stops_at_the_first_peer_that_has_a_net_config() {
    for (peer, node, after) in [
        (A, 1, "Connected Connected"),
        (B, 0, "Connected StandAlone"),
    ] {
        let it = Replay::new("qo", true).hosts;
        out(&it.0, C, &format!("drbdadm disconnect r0:{peer}"));
        let ran = sh(&it.0, C, "drbdadm connect r0");
        let expected = format!(
            "r0: Failure: (125) Device has a net-config (use disconnect first)\n\
             Command 'drbdsetup connect r0 {node}' terminated with exit code 10\n"
        );
        assert_eq!((ran.code, ran.err), (10, expected));
        assert_eq!(it.connections(C), after);
    }
}

/// Seen with bare DRBD 9.2.16, in this order.
#[test]
fn a_handshake_raises_a_consistent_disk_and_a_primary_writes_to_none() {
    let it = Replay::new("x", true).hosts;
    for host in [A, B, C] {
        it.power_off(host);
    }
    it.boot(B);
    it.boot(C);
    set_fencing(&it, B, A, "dont-care");
    assert_eq!(it.disks(B), "Consistent/DUnknown/Consistent");
    reconnect(&it, B, C);
    assert_eq!(it.disks(B), "UpToDate/DUnknown/UpToDate");
    it.lead(B);
    assert_eq!(generations(&it, B, C), Comparison::Same);

    it.adm(B, "secondary");
    it.power_off(C);
    it.boot(C);
    it.lead(B);
    assert_eq!(it.disks(B), "UpToDate/DUnknown/Consistent");
    assert_eq!(generations(&it, B, C), Comparison::Same);
    assert!(marks(&it, B, C) > 0);
    out(
        &it.0,
        B,
        "drbdadm invalidate-remote --reset-bitmap=no r0:dom0-c",
    );
    it.settle();
    assert_eq!(it.disks(B), "UpToDate/DUnknown/UpToDate");
    assert_eq!(marks(&it, B, C), 0);
}
