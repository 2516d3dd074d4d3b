use super::*;
use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::testing::{configured, healthy};
use crate::core::report::names::HostName;

/// One end of the link between a and c. Both are connected to b, too.
struct End {
    host: HostName,
    replica: Replica,
}

fn end(host: &str, peer: &str, disks: [&Disk; 2], marks: u64) -> End {
    let mut replica = healthy("web", peer);
    replica.peers.extend(healthy("web", "b").peers);
    replica.volumes[0].disk = disks[0].clone();
    replica.peers[0].volumes[0].disk = disks[1].clone();
    replica.peers[0].volumes[0].out_of_sync_kib = Some(marks);
    End {
        host: host.parse().unwrap(),
        replica,
    }
}

/// a has this disk, and c is UpToDate. Each has so many marks for the other.
fn link(disk: Disk, on_a: u64, on_c: u64) -> (End, End) {
    (
        end("a", "c", [&disk, &Disk::UpToDate], on_a),
        end("c", "a", [&Disk::UpToDate, &disk], on_c),
    )
}

fn set_generation(end: &mut End, current: u64) {
    end.replica.data_generation = Some(DataGeneration {
        current: [current].into(),
        bitmap_uuids: [].into(),
    });
}

fn behind(near: &End, far: Option<&End>) -> Option<Behind> {
    let file = configured("web", &["a", "b", "c"]);
    let [near, far] = [Some(near), far].map(|end| {
        end.map(|end| HostReplica {
            host: &end.host,
            replica: &end.replica,
            configured: &file,
        })
    });
    let near = near.unwrap();
    behind_after_reconnect(near, &near.replica.peers[0], far)
}

fn from_both_ends((a, c): &(End, End)) -> [Option<Behind>; 2] {
    [behind(a, Some(c)), behind(c, Some(a))]
}

const A_IS_BEHIND: [Option<Behind>; 2] = [Some(Behind::Here), Some(Behind::There)];

#[test]
fn both_ends_name_the_disk_for_which_writes_are_marked() {
    for disk in [Disk::Outdated, Disk::Consistent] {
        assert_eq!(from_both_ends(&link(disk, 8, 40)), A_IS_BEHIND);
    }
}

#[test]
fn marks_on_the_outdated_disk_alone_cost_no_resync() {
    assert_eq!(from_both_ends(&link(Disk::Outdated, 8, 0)), [None, None]);
}

#[test]
fn beside_a_primary_an_outdated_disk_is_behind_without_marks() {
    let mut ends = link(Disk::Outdated, 0, 0);
    ends.1.replica.peers[1].role = Role::Primary;
    assert_eq!(from_both_ends(&ends), A_IS_BEHIND);
}

#[test]
fn drbd_keeps_the_marks_for_an_inconsistent_disk() {
    let ends = link(Disk::Inconsistent, 0, 40);
    assert_eq!(from_both_ends(&ends), [None, None]);
}

#[test]
fn only_another_generation_spares_the_resync() {
    let mut ends = link(Disk::Outdated, 0, 40);
    set_generation(&mut ends.0, 10);
    assert_eq!(from_both_ends(&ends), A_IS_BEHIND);
    set_generation(&mut ends.1, 10);
    assert_eq!(from_both_ends(&ends), A_IS_BEHIND);
    set_generation(&mut ends.1, 20);
    assert_eq!(from_both_ends(&ends), [None, None]);
}

#[test]
fn an_up_to_date_disk_is_overwritten_only_if_it_is_seen_to_have_no_marks() {
    let ends = link(Disk::UpToDate, 0, 40);
    assert_eq!(from_both_ends(&ends), A_IS_BEHIND);
    assert_eq!(behind(&ends.1, None), None);
    assert_eq!(from_both_ends(&link(Disk::UpToDate, 8, 40)), [None, None]);
}

#[test]
fn an_outdated_disk_is_behind_if_the_other_host_does_not_answer() {
    let (a, _) = link(Disk::Outdated, 0, 0);
    assert_eq!(behind(&a, None), Some(Behind::Here));
}

#[test]
fn a_primary_is_never_overwritten() {
    let mut ends = link(Disk::UpToDate, 0, 40);
    ends.0.replica.role = Role::Primary;
    ends.1.replica.peers[0].role = Role::Primary;
    assert_eq!(from_both_ends(&ends), [None, None]);
}

#[test]
fn a_primary_passes_over_every_trusted_disk_that_is_not_up_to_date() {
    let cases = [
        (Disk::Consistent, true),
        (Disk::Outdated, true),
        (Disk::UpToDate, false),
        (Disk::Inconsistent, false),
        (Disk::Diskless, false),
    ];
    for (disk, is_passed_over) in cases {
        let (mut standby, mut primary) = link(disk.clone(), 0, 0);
        standby.replica.peers[0].role = Role::Primary;
        primary.replica.role = Role::Primary;
        // Both ends see the same, with a third host and without.
        for peer_count in [2, 1] {
            standby.replica.peers.truncate(peer_count);
            primary.replica.peers.truncate(peer_count);
            let found = peers_passed_over(&primary.replica);
            assert_eq!(!found.is_empty(), is_passed_over, "{disk}");
            assert_eq!(misses_writes(&standby.replica), is_passed_over, "{disk}");
        }
    }
}
