//! Failed disks, suspended I/O, resyncs that stand still, and a link that fails between two
//! Primaries. These rules were read in DRBD's source.

use crate::bare::*;
use crate::*;
use sim::Quirk;

fn pair(version: DrbdVersion) -> Bare {
    Bare::new(version, &[A, B], conf(true, false))
}

/// Both are Primary and apart, and only A has written since.
fn parted_primaries(version: DrbdVersion) -> Bare {
    let it = pair(version);
    it.0.configure("r0", |conf| conf.two_primaries = true);
    it.lead(A);
    it.adm(B, "primary");
    it.cut(A, &[B]);
    assert!(it.writes(A));
    it
}

fn connection_after_demotion(it: &Bare) -> String {
    it.adm(B, "secondary");
    it.mend(A, &[B]);
    it.connections(A)
}

#[test]
fn two_primaries_that_part_are_always_split_on_84() {
    let it = parted_primaries(DrbdVersion::V84);
    assert_eq!(connection_after_demotion(&it), "StandAlone");
    assert!(it.shows(A, "out-of-sync:4") && !it.shows(B, "out-of-sync"));
}

#[test]
fn on_9_they_are_split_only_if_both_see_a_request() {
    let it = parted_primaries(DrbdVersion::V9);
    assert_eq!(connection_after_demotion(&it), "Connected");

    let it = parted_primaries(DrbdVersion::V9);
    assert!(it.0.with(|f| f.request(B, "r0")));
    assert_eq!(connection_after_demotion(&it), "StandAlone");
    assert!(!it.shows(B, "out-of-sync"));
}

#[test]
fn on_9_an_idle_side_that_is_still_primary_only_has_to_step_back() {
    let it = parted_primaries(DrbdVersion::V9);
    it.mend(A, &[B]);
    assert_eq!(it.connections(A), "StandAlone");
    it.adm(B, "secondary");
    it.adm(A, "connect");
    it.adm(B, "connect");
    assert_eq!(it.connections(A), "Connected");
}

#[test]
fn a_crash_marks_blocks_that_were_not_written() {
    let it = parted_primaries(DrbdVersion::V84);
    it.power_off(B);
    it.boot(B);
    assert!(it.shows(B, "out-of-sync:4096"));
}

#[test]
fn discard_zero_changes_with_consensus_drops_only_an_unchanged_side() {
    for (has_written, expected) in [(false, "Connected"), (true, "StandAlone")] {
        let it = parted_primaries(DrbdVersion::V84);
        it.0.configure("r0", |conf| {
            conf.after_sb[0] = Some("discard-zero-changes".into());
            conf.after_sb[1] = Some("consensus".into());
        });
        assert!(!has_written || it.writes(B));
        assert_eq!(connection_after_demotion(&it), expected);
    }
}

#[test]
fn a_primary_with_a_failed_disk_depends_on_its_peer_until_it_has_a_new_one() {
    for version in [DrbdVersion::V84, DrbdVersion::V9] {
        let it = pair(version);
        it.lead(A);
        it.0.with(|f| f.fail_disk(A, "r0"));
        assert_eq!(it.disks(B), "UpToDate/Diskless");
        assert_eq!(it.attempt(A, "attach"), 104);
        assert!(it.writes(A));
        it.cut(A, &[B]);
        assert!(!it.writes(A));
        it.mend(A, &[B]);

        it.0.with(|f| f.replace_disk(A, "r0"));
        it.adm(A, "create-md");
        it.adm(A, "attach");
        assert_eq!(it.disks(A), "Inconsistent/UpToDate");
        it.settle();
        assert_eq!(it.disks(A), "UpToDate/UpToDate");
    }
}

#[test]
fn a_primary_without_a_disk_vouches_for_the_data_that_its_guest_has_seen() {
    for version in [DrbdVersion::V84, DrbdVersion::V9] {
        let it = pair(version);
        it.lead(A);
        it.0.with(|f| f.fail_disk(A, "r0"));
        it.power_off(B);
        it.boot(B);
        assert_eq!(it.disks(B), "UpToDate/Diskless");
        assert!(it.writes(A));
    }
}

#[test]
fn a_primary_without_a_disk_takes_no_older_data() {
    for (version, connection) in [
        (DrbdVersion::V84, "StandAlone"),
        (DrbdVersion::V9, "Connected"),
    ] {
        let it = pair(version);
        it.lead(A);
        it.cut(A, &[B]);
        assert!(it.writes(A));
        it.0.with(|f| f.fail_disk(A, "r0"));
        it.mend(A, &[B]);
        assert_eq!(it.connections(A), connection);
        assert!(!it.writes(A));
    }
}

#[test]
fn suspended_io_is_shown_and_holds_writes_back() {
    for version in [DrbdVersion::V84, DrbdVersion::V9] {
        let it = pair(version);
        it.lead(A);
        it.adm(A, "suspend-io");
        assert!(!it.writes(A) && it.shows(A, "suspended:user"));
        let proc_drbd = it.0.with(|f| sim::programs::drbd_text::proc_drbd(f, A));
        assert_eq!(proc_drbd.contains(" s-----"), version == DrbdVersion::V84);
        it.adm(A, "resume-io");
        assert!(it.writes(A) && it.shows(A, "suspended:no"));
    }
}

#[test]
fn a_stalled_resync_keeps_its_progress() {
    let it = pair(DrbdVersion::V9);
    it.adm(B, "invalidate");
    it.0.pass(1000);
    it.0.with(|f| f.quirks.push(Quirk::StalledResync("r0".into())));
    it.settle();
    let status = it.adm(A, "status");
    assert!(status.contains("SyncSource"), "{status}");
    it.0.wait(36_000_000);
    assert_eq!(it.adm(A, "status"), status);
    it.0.with(|f| f.quirks.clear());
    it.settle();
    assert_eq!(it.disks(A), "UpToDate/UpToDate");
}
