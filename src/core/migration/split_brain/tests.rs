//! The advice for replicas that are disconnected.

use super::*;
use crate::core::drbd::{ConfiguredPeer, Disk, Role};
use crate::core::migration::Migration;
use crate::core::migration::testing::*;
use crate::core::snapshot::DomainNameKind;
use crate::core::words::message::ToMessage;
use crate::core::words::xen::Toolstack;

fn two() -> (DomuSnapshot, DomuSnapshot) {
    let (mut here, mut there) = pair();
    here.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    there.replicas[0].replica.peers[0].connection = Connection::Connecting;
    (here, there)
}

fn discards_on(host: &str, split: &ResourceProblem) -> bool {
    let discard = format!("(on {host}): drbdadm disconnect r0");
    let mut commands = split.advice.iter().map(|c| c.to_message().english());
    commands.any(|command| command.ends_with(&discard))
}

#[test]
fn the_host_without_the_domu_discards_its_changes() {
    let (mut here, mut there) = two();
    let printed = |here: &DomuSnapshot, there: &DomuSnapshot| {
        standalone_problems(here, Some(there)).pop().unwrap()
    };
    assert!(discards_on("dom0-b", &printed(&here, &there)));
    std::mem::swap(&mut here.domains, &mut there.domains);
    std::mem::swap(
        &mut here.replicas[0].replica.role,
        &mut there.replicas[0].replica.role,
    );
    assert!(discards_on("dom0-a", &printed(&here, &there)));
    assert!(
        discards_on("dom0-a", &printed(&there, &here)),
        "seen from the other host"
    );
}

#[test]
fn each_discard_that_may_be_the_first_destroys_the_copy() {
    let (mut here, mut there) = two();
    there.domains = here.domains.clone();
    for end in [&mut here, &mut there] {
        let mut second = end.replicas[0].clone();
        second.replica.resource = "r1".parse().unwrap();
        end.replicas.push(second);
    }
    let text = standalone_problems(&here, Some(&there));
    let on_there = |split: &ResourceProblem| -> Vec<String> {
        let told = split
            .advice
            .iter()
            .map(|advice| advice.to_message().english());
        told.filter(|line| line.contains("(on dom0-b)")).collect()
    };
    let [first, second] = [&text[0], &text[1]].map(on_there);
    let destroy = "If the changes of dom0-b can be discarded (on dom0-b): xl destroy web";
    assert!(first.iter().any(|line| line == destroy), "{first:#?}");
    assert!(second.iter().any(|line| line == destroy), "{second:#?}");
    let disconnect = "Then (on dom0-b): drbdadm disconnect r1";
    assert!(second.iter().any(|line| line == disconnect), "{second:#?}");
}

/// How to keep the data of that host.
fn keeps(host: &str, split: &ResourceProblem) -> bool {
    let other = if host == "dom0-a" { "dom0-b" } else { "dom0-a" };
    let mut told = split.advice.iter().map(|c| c.to_message().english());
    discards_on(other, split)
        || told.any(|line| line.starts_with(&format!("To keep {host}'s data instead, ")))
}

#[test]
fn the_data_of_either_host_can_be_kept() {
    type Spoil = fn(&mut DomuSnapshot, &mut DomuSnapshot);
    let cases: [Spoil; 7] = [
        |_, _| (),
        |h, _| h.domains[0] = copy(DomainNameKind::Plain, "--p---"),
        |h, _| h.domains.clear(),
        |_, t| t.domains = vec![copy(DomainNameKind::Plain, "-b----")],
        |h, t| (h.toolstack, t.toolstack) = (Toolstack::Xm, Toolstack::Xm),
        // Another domU uses the disk on the other host.
        |_, t| t.replicas[0].replica.role = Role::Primary,
        |h, t| (h.disks, t.disks) = Default::default(),
    ];
    for spoil in cases {
        let (mut here, mut there) = two();
        spoil(&mut here, &mut there);
        for text in [
            standalone_problems(&here, Some(&there)),
            standalone_problems(&there, Some(&here)),
        ] {
            for host in ["dom0-a", "dom0-b"] {
                assert!(keeps(host, &text[0]), "{host}: {:#?}", text[0]);
            }
        }
    }
    let (here, there) = pair();
    assert_eq!(standalone_problems(&here, Some(&there)), []);
}

#[test]
fn what_an_unreachable_peer_has_is_discarded_there() {
    let (mut here, _) = two();
    here.replicas[0].configured.peers = vec![ConfiguredPeer {
        name: Some("dom0-b".into()),
        hosts: vec![],
        has_connection: true,
        ..ConfiguredPeer::default()
    }];
    let split = standalone_problems(&here, None).pop().unwrap();
    assert!(discards_on("dom0-a", &split), "{split:#?}");
    let there = "If dom0-a has the data to keep (on dom0-b): xen-migrate recover web";
    let last = split.advice.last().unwrap().to_message().english();
    assert_eq!(last, there);
}

#[test]
fn what_was_suspended_all_the_time_has_no_changes() {
    let (mut here, mut there) = two();
    std::mem::swap(&mut here.domains, &mut there.domains);
    let recovered = Migration {
        resources_tried_to_connect: vec!["r0".parse().unwrap()],
        was_suspended: true,
        ..migration()
    };
    let printed = |here: &DomuSnapshot, migration: &Migration| {
        let observed = &here.replicas[0];
        let split = split_between_two(observed, here, Some(&there), Some(migration), &mut vec![]);
        let lines = split.advice.iter().map(|c| c.to_message().english());
        lines.collect::<Vec<_>>()
    };
    let fix = "Fix (on dom0-a): drbdadm disconnect r0".to_string();
    assert!(printed(&here, &recovered).contains(&fix));
    let unknown = Migration {
        was_suspended: false,
        ..recovered.clone()
    };
    assert!(!printed(&here, &unknown).contains(&fix));
    here.toolstack = Toolstack::Xm;
    assert!(!printed(&here, &recovered).contains(&fix), "promoted early");
}

#[test]
fn a_host_that_has_written_nothing_can_take_the_data_of_the_other() {
    let printed = |written: u64, disk: Disk| {
        let (mut here, mut there) = two();
        here.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = Some(200);
        there.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = Some(written);
        there.replicas[0].replica.volumes[0].disk = disk;
        let split = standalone_problems(&here, Some(&there)).pop().unwrap();
        let lines = split.advice.iter().map(|c| c.to_message().english());
        lines.collect::<Vec<_>>().join("\n")
    };
    let safe = "If it is StandAlone again (on dom0-b): drbdadm disconnect r0";
    assert!(printed(0, Disk::UpToDate).contains(safe));
    let both = "Written since the two were last equal, at most: dom0-a 200 KiB, dom0-b 2 MiB";
    let unsafe_lines = printed(2048, Disk::UpToDate);
    assert!(unsafe_lines.contains(both) && !unsafe_lines.contains(safe));
    // Without its disk DRBD has no bitmap.
    assert!(!printed(0, Disk::Diskless).contains(safe));
}

#[test]
fn a_standalone_third_replica_is_no_split_brain_of_the_two() {
    let (mut here, mut there) = three_replicas();
    assert_eq!(standalone_problems(&here, Some(&there)), []);
    assert_eq!(standalone_problems(&here, None), []);
    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    for far in [Some(&there), None] {
        let text = standalone_problems(&here, far);
        assert_eq!(text.len(), 1, "{text:?}");
        assert!(
            text[0].advice.contains(&advice_on(
                "dom0-c",
                Advice::Fix("drbdadm adjust r0".to_string())
            )),
            "{text:?}"
        );
        assert!(
            text[0]
                .advice
                .iter()
                .all(|c| !c.to_message().english().contains("discard")),
            "{text:?}"
        );
    }
    assert!(
        standalone_problems(&there, Some(&here))[0]
            .what
            .english()
            .contains("dom0-c"),
        "seen from the other host"
    );
    assert!(
        is_connected(&here.replicas[0], &there.host)
            && !is_standalone(&here.replicas[0], &there.host)
    );
    there.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    let text = standalone_problems(&here, Some(&there));
    assert!(discards_on("dom0-b", &text[0]), "{text:?}");
    assert_eq!(text.len(), 2);
}

#[test]
fn if_no_peer_has_the_name_of_the_other_host_any_may_be_meant() {
    let (mut here, there) = three_replicas();
    here.replicas[0].replica.peers[0].name = "storage-b".into();
    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    assert!(is_standalone(&here.replicas[0], &there.host));
    assert!(!is_connected(&here.replicas[0], &there.host));
}
