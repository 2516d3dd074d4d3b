//! Every recording of `events2`, and made-up lines of newer versions.

use super::*;
use crate::core::drbd::{Connection, Disk, Replication};
use crate::drbd::testing::{all_recorded, recorded, replica, roles};

fn view(name: &str) -> Events2State {
    let state = Events2State::parse(&recorded(name));
    assert!(state.is_complete(), "{name}: {:?}", state.not_understood());
    state
}

/// The resource of a recording, which must be complete.
fn replica_in(recording: &str, name: &str) -> Replica {
    replica(&view(recording), name)
}

#[test]
fn no_resource_up_is_a_complete_picture() {
    let state = view("drbdsetup-8.4-events2-none-up.txt");
    assert!(state.replicas().is_empty());
}

#[test]
fn an_84_connection_that_stands_alone_has_no_name() {
    let state = view("drbdsetup-8.4-events2-standalone-without-conn-name.txt");
    let (r0, r1) = (replica(&state, "r0"), replica(&state, "r1"));
    assert_eq!(r0.peers[0].connection, Connection::Connecting);
    assert_eq!(r1.peers.len(), 1);
    assert_eq!(
        (r1.peers[0].name.as_str(), &r1.peers[0].connection),
        ("peer", &Connection::StandAlone)
    );
    assert_eq!(
        r1.volumes[0],
        Volume {
            number: 0,
            minor: Some(1),
            disk: Disk::Inconsistent,
            quorum: None
        }
    );
    assert_eq!(r1.may_promote, None);
}

#[test]
fn an_84_sync_source_is_connected_and_says_the_copying_elsewhere() {
    let r0 = replica_in("drbdsetup-8.4-events2-syncsource.txt", "r0");
    assert!(r0.is_connected() && r0.is_up_to_date() && !r0.peers_are_up_to_date());
    assert_eq!(r0.peers[0].volumes[0].replication, Replication::SyncSource);
    assert_eq!(r0.peers[0].volumes[0].disk, Disk::Inconsistent);
}

#[test]
fn a_peer_that_went_in_mid_sync_still_has_its_last_disk_state() {
    let r0 = replica_in("drbdsetup-8.4-events2-peer-down-in-mid-sync.txt", "r0");
    assert!(!r0.is_connected());
    assert_eq!(r0.peers[0].volumes[0].disk, Disk::Inconsistent);
    assert_eq!(r0.peers[0].role, Role::Unknown);
}

#[test]
fn the_role_of_a_connection_line_is_the_peers() {
    let r0 = replica_in("drbdsetup-8.4-events2-peer-primary.txt", "r0");
    assert_eq!(roles(&r0), (Role::Secondary, Role::Primary));
    assert!(r0.peer_is_primary());
}

#[test]
fn a_peer_without_power_looks_like_any_lost_peer() {
    let r0 = replica_in("drbdsetup-8.4-events2-peer-powered-off.txt", "r0");
    assert!(
        r0.is_up_to_date(),
        "the disk does not show that the peer wrote on"
    );
    assert_eq!(
        (&r0.peers[0].connection, &r0.peers[0].role),
        (&Connection::Connecting, &Role::Unknown)
    );
}

#[test]
fn connected_and_never_synchronised() {
    let r0 = replica_in("drbdsetup-9.2-events2-never-synchronised.txt", "r0");
    assert!(r0.is_connected() && !r0.is_up_to_date());
    assert_eq!(r0.may_promote, Some(false));
    assert_eq!(r0.peers[0].name, "dom0-b");
}

#[test]
fn both_primary() {
    let r0 = replica_in("drbdsetup-9.2-events2-both-primary.txt", "r0");
    assert_eq!(roles(&r0), (Role::Primary, Role::Primary));
}

#[test]
fn a_9_sync_target_is_connected_and_inconsistent() {
    let r0 = replica_in("drbdsetup-9.2-events2-synctarget.txt", "r0");
    assert!(r0.is_connected() && !r0.is_up_to_date());
    assert_eq!(r0.peers[0].volumes[0].replication, Replication::SyncTarget);
}

#[test]
fn a_link_cut_just_now_is_still_shown_as_connected() {
    let r0 = replica_in("drbdsetup-9.2-events2-link-cut-just-now.txt", "r0");
    assert!(r0.is_connected() && r0.peer_is_primary());
}

#[test]
fn may_promote_says_yes_while_the_link_is_cut() {
    let r0 = replica_in("drbdsetup-9.2-events2-link-cut-15-s-ago.txt", "r0");
    assert!(!r0.is_connected());
    assert_eq!(r0.may_promote, Some(true));
    assert_eq!(
        r0.volumes[0].quorum,
        Some(true),
        "with quorum off it is always yes"
    );
}

#[test]
fn may_promote_says_yes_while_standing_alone() {
    let r0 = replica_in("drbdsetup-9.2-events2-standalone.txt", "r0");
    assert_eq!(
        (r0.may_promote, &r0.peers[0].connection),
        (Some(true), &Connection::StandAlone)
    );
}

#[test]
fn a_change_line_may_come_before_the_end_of_the_dump() {
    let state = view("drbdsetup-9.34-events2-change-before-the-end.txt");
    let web = replica(&state, "web");
    assert_eq!((&web.role, web.may_promote), (&Role::Primary, Some(false)));
    assert!(web.peers.is_empty());
}

#[test]
fn skipped_lines_are_harmless() {
    let state = view("drbdsetup-9.2-events2-timestamps-skipped.txt");
    assert!(state.is_complete());
    let r0 = replica(&state, "r0");
    assert_eq!(
        (&r0.peers[0].connection, &r0.peers[0].role),
        (&Connection::Connected, &Role::Secondary)
    );
    assert!(r0.peers_are_up_to_date());
}

#[test]
fn a_change_line_without_any_state_changes_nothing() {
    let mut state = Events2State::default();
    for line in recorded("drbdsetup-9.2-events2-timestamps-split-brain.txt").lines() {
        let before = state.clone();
        state.apply(line);
        if line.ends_with("change peer-device name:r0 peer-node-id:1 conn-name:dom0-b volume:0") {
            assert_eq!(state, before);
        }
    }
    assert!(replica(&state, "r0").peers_are_up_to_date());
}

#[test]
fn a_split_brain_ends_standing_alone_and_the_role_is_known_all_along() {
    let mut state = Events2State::default();
    for line in recorded("drbdsetup-9.2-events2-timestamps-split-brain.txt").lines() {
        state.apply(line);
        if line.contains("connection:StandAlone") {
            break;
        }
    }
    let r0 = replica(&state, "r0");
    assert_eq!(
        (&r0.role, &r0.peers[0].connection),
        (&Role::Secondary, &Connection::StandAlone)
    );
    assert_eq!(r0.peers[0].role, Role::Unknown);
}

#[test]
fn destroy_takes_a_resource_out_of_the_picture() {
    let text = recorded("drbdsetup-9.34-events2-down.txt");
    let state = view("drbdsetup-9.34-events2-down.txt");
    assert!(state.replicas().is_empty());
    let lines: Vec<&str> = text.lines().collect();
    let state = Events2State::parse(&lines[..lines.len() - 3].join("\n"));
    let web = replica(&state, "web");
    assert_eq!((web.volumes.len(), web.peers.len()), (1, 0));
}

#[test]
fn quorum_is_lost_while_primary() {
    let web = replica_in("drbdsetup-9.34-events2-quorum-lost.txt", "web");
    assert_eq!(
        (&web.role, web.volumes[0].quorum),
        (&Role::Primary, Some(false))
    );
}

#[test]
fn in_a_migration_a_line_without_a_role_leaves_the_role() {
    let mut state = Events2State::default();
    let mut seen = vec![];
    for line in recorded("drbdsetup-9.34-events2-migration-window.txt").lines() {
        state.apply(line);
        if let Some(web) = state.replicas().first() {
            let of_peer = web.peers.first().map(|peer| peer.role.to_string());
            seen.push(format!("{}/{}", web.role, of_peer.unwrap_or_default()));
        }
    }
    seen.dedup();
    assert_eq!(
        seen,
        [
            "Secondary/",
            "Secondary/Unknown",
            "Secondary/Secondary",
            "Secondary/Primary",
            "Primary/Primary",
            "Primary/Secondary"
        ]
    );
}

#[test]
fn with_full_every_line_says_everything_and_ends_the_same() {
    let web = replica_in("drbdsetup-9.34-events2-full-peer-lost.txt", "web");
    assert_eq!(roles(&web), (Role::Primary, Role::Unknown));
    assert_eq!(web.peers[0].connection, Connection::Connecting);
    assert_eq!(web.peers[0].volumes[0].replication, Replication::Off);
}

#[test]
fn unknown_objects_keys_and_words_are_no_permission() {
    let mut state = Events2State::default();
    state.apply("exists resource name:web role:Tertiary colour:blue may_promote:perhaps");
    state.apply("exists device name:web volume:0 minor:1 disk:Sparkling quorum:perhaps");
    state.apply("exists connection name:web peer-node-id:1 conn-name:beta connection:Friendly role:Sleeping");
    state.apply("exists -");
    assert!(state.is_complete());
    let web = replica(&state, "web");
    assert_eq!(web.role, Role::Other("Tertiary".to_string()));
    assert_eq!((web.may_promote, web.volumes[0].quorum), (None, None));
    assert_eq!(web.unrecognized_line, None);
    assert!(!web.is_up_to_date() && !web.is_connected() && !web.peers_are_up_to_date());
}

#[test]
fn a_kind_of_line_that_is_not_known_is_remembered_with_its_resource() {
    let healthy = recorded("drbdsetup-9.2-events2-link-cut-just-now.txt");
    for line in [
        "exists shadow name:r0 colour:blue",
        "dance connection name:r0 peer-node-id:7 role:Primary",
        "change a-b name:r0",
    ] {
        let mut state = Events2State::parse(&healthy.replace("exists -\n", ""));
        state.apply(line);
        state.apply("exists -");
        assert!(state.is_complete());
        let strange = |name: &str| replica(&state, name).unrecognized_line;
        assert_eq!(strange("r0").as_deref(), Some(line));
        for other in state.replicas().iter().filter(|r| r.resource != *"r0") {
            assert_eq!(other.unrecognized_line, None);
        }
        state.apply("create resource name:r0 role:Secondary");
        assert_eq!(replica(&state, "r0").unrecognized_line, None);
    }
    for known in [
        "exists path name:r0 peer-node-id:1 conn-name:b local:ipv4:10.0.0.1:7789 peer:ipv4:10.0.0.2:7789 established:yes",
        "call helper name:r0 helper:before-resync-target",
        "response helper name:r0 helper:before-resync-target status:0",
        "exists helper name:r0 helper:fence-peer",
        "destroy shadow name:r0",
        "error desciption: packets droped, socket receive buffer overrun",
        "exists shadow colour:blue",
        "",
    ] {
        let with_it = format!("{healthy}{known}\n");
        assert_eq!(
            Events2State::parse(&with_it),
            Events2State::parse(&healthy),
            "{known}"
        );
    }
}

#[test]
fn every_kind_of_line_that_was_ever_recorded_is_known() {
    for (name, text) in all_recorded().iter().filter(|it| it.0.contains("events2")) {
        for replica in Events2State::parse(text).replicas() {
            assert_eq!(replica.unrecognized_line, None, "{name}");
        }
    }
}

#[test]
fn a_line_that_hides_which_disk_it_means_keeps_the_picture_open() {
    for line in [
        "exists device name:web disk:Inconsistent",
        "exists device name:web volume:99999999999 disk:Inconsistent",
        "exists connection name:web connection:StandAlone",
        "exists resource role:Primary",
        "exists peer-device name:web peer-node-id:1 replication:Off",
    ] {
        let mut state = Events2State::parse("exists resource name:web role:Secondary\n");
        state.apply(line);
        state.apply("exists -");
        assert!(!state.is_complete(), "{line}");
        assert_eq!(state.not_understood(), Some(line));
    }
}

#[test]
fn a_peer_without_a_disk_may_have_none_on_purpose() {
    let client = |line: &str| {
        let mut state = Events2State::parse("exists resource name:web role:Secondary\n");
        state.apply(
            "exists peer-device name:web peer-node-id:1 volume:0 replication:Established peer-disk:Diskless peer-client:yes",
        );
        state.apply(line);
        state.replicas()[0].peers[0].volumes[0].client
    };
    assert!(client("exists -"));
    assert!(client(
        "change peer-device name:web peer-node-id:1 volume:0 done:12.00"
    ));
    assert!(!client(
        "change peer-device name:web peer-node-id:1 volume:0 peer-disk:Diskless peer-client:no"
    ));
}

#[test]
fn what_was_never_said_is_no_permission() {
    let state = Events2State::parse(
        "exists peer-device name:web peer-node-id:1 conn-name:beta volume:0 replication:Established peer-disk:UpToDate\n\
         exists device name:web volume:0\nexists -\n",
    );
    let web = replica(&state, "web");
    assert_eq!(web.role, Role::Unknown);
    assert!(!web.is_connected() && !web.is_up_to_date());
}

#[test]
fn create_begins_anew_and_change_keeps_what_it_does_not_name() {
    let mut state = Events2State::parse(
        "exists resource name:web role:Primary\n\
         exists device name:web volume:0 minor:1 disk:UpToDate quorum:yes\n\
         exists connection name:web peer-node-id:1 conn-name:beta connection:Connected role:Primary\nexists -\n",
    );
    state.apply("change device name:web volume:0 disk:Failed");
    let web = replica(&state, "web");
    assert_eq!(
        (web.volumes[0].minor, &web.volumes[0].disk),
        (Some(1), &Disk::Failed)
    );
    assert_eq!(web.volumes[0].quorum, Some(true));
    state.apply("create device name:web volume:0 minor:1");
    state.apply("create connection name:web peer-node-id:1 conn-name:beta");
    let web = replica(&state, "web");
    assert!(!web.is_up_to_date() && !web.is_connected() && !web.peer_is_primary());
    assert_eq!(web.volumes[0].quorum, None);
    state.apply("create resource name:web role:Secondary");
    assert!(replica(&state, "web").peers.is_empty());
}

#[test]
fn a_late_destroy_brings_nothing_back_and_a_rename_takes_all_along() {
    let mut state = Events2State::parse("exists resource name:old role:Secondary\nexists -\n");
    state.apply("destroy device name:gone volume:0");
    state.apply("rename resource name:old new_name:new");
    let names = Vec::from_iter(state.replicas().iter().map(|r| r.resource.to_string()));
    assert_eq!(names, ["new"]);
}

#[test]
fn the_reasons_of_a_suspension_are_kept() {
    let mut state = Events2State::default();
    for (word, expected) in [
        ("user,quorum", vec![Suspension::User, Suspension::Quorum]),
        ("lunch", vec![Suspension::Other("lunch".into())]),
        ("no", vec![]),
    ] {
        state.apply(&format!("change resource name:web suspended:{word}"));
        assert_eq!(state.replicas()[0].suspended, expected);
    }
}

#[test]
fn statistics_without_out_of_sync_mean_zero() {
    for (words, unsent, done) in [
        ("", None, None),
        ("received:0 sent:8", Some(0), None),
        ("received:0 sent:8 out-of-sync:much", None, None),
        ("done:14.07 sent:8 out-of-sync:24", Some(24), Some(1407)),
    ] {
        let line = format!("exists peer-device name:web peer-node-id:1 volume:0 {words}");
        let replicas = Events2State::parse(&line).replicas();
        let volume = &replicas[0].peers[0].volumes[0];
        assert_eq!(
            (volume.out_of_sync_kib, volume.sync_progress),
            (unsent, done),
            "{words}"
        );
    }
}
