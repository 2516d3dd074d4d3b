//! The advice for replicas that are disconnected.

use super::*;
use crate::core::drbd::testing::configured;
use crate::core::drbd::{Disk, Role};
use crate::core::migration::testing::*;
use crate::core::report::message::ToMessage;
use crate::core::report::xen::Toolstack;
use crate::core::view::DomainNameKind;

fn two() -> (DomuView, DomuView) {
    let (mut here, mut there) = pair();
    here.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    there.replicas[0].replica.peers[0].connection = Connection::Connecting;
    (here, there)
}

fn lines(split: &ResourceProblem) -> Vec<String> {
    let advice = split.note.advice.iter();
    advice.map(|it| it.to_message().english()).collect()
}

fn discards_on(host: &str, split: &ResourceProblem) -> bool {
    let keeper = if host == "dom0-a" { "dom0-b" } else { "dom0-a" };
    let keep = Advice::keep_data_of(&keeper.parse().unwrap(), "web");
    split.note.advice.contains(&keep)
}

#[test]
fn the_host_without_the_domu_discards_its_changes() {
    let (mut here, mut there) = two();
    let printed =
        |here: &DomuView, there: &DomuView| standalone_problems(here, Some(there)).pop().unwrap();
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
fn only_an_idle_side_that_was_seen_in_full_is_discarded() {
    let losers = |ends: &[DomuView; 2], keeper: usize| {
        let plan = keep::plan(&ends[keeper], ends, &Default::default()).ok()?;
        Some(Vec::from_iter(
            plan.discards.iter().map(|it| it.loser.to_string()),
        ))
    };
    let ends = <[DomuView; 2]>::from(two());
    assert_eq!(losers(&ends, 0), Some(vec!["dom0-b".to_string()]));
    assert_eq!(losers(&ends, 1), None, "the domU runs on dom0-a");
    assert!(
        keep::plan(&ends[0], &ends[..1], &Default::default()).is_err(),
        "not seen"
    );

    let cases: [Spoil; 5] = [
        |_, loser| loser.read_errors = vec!["xl list failed".into()],
        |keeper, loser| loser.domains = keeper.domains.clone(),
        |keeper, _| keeper.replicas[0].options = Some(dual_primary()),
        |keeper, _| keeper.replicas[0].replica.volumes[0].disk = Disk::Inconsistent,
        |_, loser| loser.guests_while_disconnected = [("r0".parse().unwrap(), vec![])].into(),
    ];
    for (n, spoil) in cases.into_iter().enumerate() {
        let (mut keeper, mut loser) = two();
        spoil(&mut keeper, &mut loser);
        assert_eq!(losers(&[keeper, loser], 0), None, "case {n}");
    }
}

/// How to keep the data of that host.
fn keeps(host: &str, split: &ResourceProblem) -> bool {
    let other = if host == "dom0-a" { "dom0-b" } else { "dom0-a" };
    let mut told = lines(split).into_iter();
    discards_on(other, split)
        || told.any(|line| line.starts_with(&format!("To keep {host}'s data instead, ")))
}

#[test]
fn the_data_of_either_host_can_be_kept() {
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
    here.replicas[0].configured = configured("r0", &["dom0-b"]);
    let split = standalone_problems(&here, None).pop().unwrap();
    let mut commands = split.note.advice.iter().filter_map(Advice::command);
    assert!(commands.any(|it| it.starts_with("xl destroy web; drbdadm disconnect r0")));
    let there = "If dom0-a has the data to keep (on dom0-b): xen-migrate recover web";
    assert_eq!(lines(&split).last().unwrap(), there);
}

#[test]
fn a_host_that_has_written_nothing_can_take_the_data_of_the_other() {
    let printed = |written: u64, disk: Disk| {
        let (mut here, mut there) = two();
        here.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = Some(200);
        there.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = Some(written);
        there.replicas[0].replica.volumes[0].disk = disk;
        lines(&standalone_problems(&here, Some(&there)).pop().unwrap()).join("\n")
    };
    let safe = "No data will be lost: dom0-b has written nothing";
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
        let adjust = advice_on("dom0-c", Advice::Fix("drbdadm adjust r0".to_string()));
        assert!(text[0].note.advice.contains(&adjust), "{text:?}");
        assert!(!lines(&text[0]).join("\n").contains("discard"), "{text:?}");
    }
    let problems = standalone_problems(&there, Some(&here));
    let what = problems[0].note.what.english();
    assert!(what.contains("dom0-c"), "seen from the other host");
    assert!(
        here.replicas[0].is_connected_to(&there.host)
            && !here.replicas[0].is_standalone_towards(&there.host)
    );
    there.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    let text = standalone_problems(&here, Some(&there));
    assert!(discards_on("dom0-b", &text[0]), "{text:?}");
    assert_eq!(text.len(), 1);
}

#[test]
fn if_no_peer_has_the_name_of_the_other_host_any_may_be_meant() {
    let (mut here, there) = three_replicas();
    here.replicas[0].replica.peers[0].name = "storage-b".into();
    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    assert!(here.replicas[0].is_standalone_towards(&there.host));
    assert!(!here.replicas[0].is_connected_to(&there.host));
}

#[test]
fn the_cleanup_treats_a_resource_below_other_guests_as_shared() {
    let (mut here, mut there) = three_replicas();
    let name = here.replicas[0].name().clone();
    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    there.guests_while_disconnected = [(name.clone(), vec![])].into();
    let shared = as_shared_split(&name, &[&here, &there]);
    assert_eq!(disconnected_third_problem(&name, &here, &there), shared);
    let between = split_between_two(&here.replicas[0], &here, Some(&there), false);
    assert_eq!(Some(between), shared);
}
