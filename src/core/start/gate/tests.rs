use super::*;
use crate::core::drbd::{
    ConfiguredPeer, ConfiguredVolume, Connection, Disk, Peer, Replication, ResourceConfig,
    UNNAMED_PEER, Volume, testing,
};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::migration;
use crate::core::placement::{DesiredState, Home, Placement};
use crate::core::report::message::ToMessage;
use crate::core::report::xen::Domain;
use crate::core::storage::DiskSnapshot;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};

fn name(text: &str) -> ResourceName {
    text.parse().unwrap()
}

fn disk(resource: Option<&str>) -> DiskSnapshot {
    DiskSnapshot {
        target: "x".into(),
        ..migration::testing::disk(resource)
    }
}

fn healthy(resource: &str) -> Replica {
    testing::healthy(resource, "beta")
}

fn file(resource: &str) -> ResourceConfig {
    testing::configured(resource, &["beta"])
}

fn domain(called: &str) -> Domain {
    Domain {
        name: called.into(),
        id: 7,
        memory: 512,
        state: migration::testing::state("------"),
        uuid: None,
        vcpus: None,
    }
}

fn state_entry(state: MigrationState) -> StateEntry {
    let (web, beta) = ("web".parse().unwrap(), "beta".parse().unwrap());
    StateEntry::new(&web, state, &beta, Moment(0))
}

/// The input of [`decide`]. Each test changes a part of it.
struct Situation {
    disks: Vec<DiskSnapshot>,
    copies: Vec<Domain>,
    state_entry: Option<StateEntry>,
    replicas: Vec<Replica>,
    ours: Vec<ResourceName>,
    configured: Vec<ResourceConfig>,
    trust_quorum: bool,
    cause: StartCause,
    placement: Placement,
    closed: Option<Note>,
    answers: PeerAnswers,
    busy: Option<LockHolder>,
    read_errors: Vec<String>,
}

fn healthy_domu() -> Situation {
    Situation {
        disks: vec![disk(Some("r0")), disk(None), disk(Some("r1"))],
        copies: vec![],
        state_entry: None,
        replicas: vec![healthy("r0"), healthy("r1"), healthy("other")],
        ours: vec![],
        configured: vec![file("r0"), file("r1"), file("other")],
        trust_quorum: false,
        cause: StartCause::Boot,
        placement: Placement::AT_HOME,
        closed: None,
        answers: PeerAnswers::default(),
        busy: None,
        read_errors: vec![],
    }
}

fn decided(situation: &Situation) -> Decision {
    ask(situation, decide)
}

fn ask<T>(situation: &Situation, question: fn(&StartFacts<'_>) -> T) -> T {
    let domu = "web".parse().unwrap();
    question(&StartFacts {
        domu: &domu,
        disks: &situation.disks,
        domains: situation.copies.iter().collect(),
        state_entry: situation.state_entry.as_ref(),
        replicas: &situation.replicas,
        interrupted_claims: &situation.ours,
        configured: &situation.configured,
        trust_quorum: situation.trust_quorum,
        cause: situation.cause,
        placement: situation.placement.clone(),
        why_host_takes_no_domus: situation.closed.clone(),
        answers: &situation.answers,
        dead_peers: &[],
        doubts: &[],
        outlived_peer_disks: &[],
        disk_jobs: &[],
        local_disk_users: &[],
        lock_holder: situation.busy.clone(),
        read_errors: &situation.read_errors,
    })
}

/// Changes one thing in a healthy situation, and checks the decision and its evidence.
fn expect(change: impl Fn(&mut Situation), word: &str, evidence: &str) {
    let mut situation = healthy_domu();
    change(&mut situation);
    let decision = decided(&situation);
    assert_eq!(decision.json_name(), word, "{decision:?}");
    assert!(
        decision
            .evidence()
            .to_message()
            .english()
            .contains(evidence),
        "{decision:?} does not say {evidence:?}"
    );
}

#[test]
fn a_healthy_domu_is_claimed() {
    assert_eq!(decided(&healthy_domu()).json_name(), "claim");
    expect(
        |s| s.state_entry = Some(state_entry(MigrationState::Visiting)),
        "claim",
        "r1",
    );
    expect(
        |s| s.state_entry = Some(state_entry(MigrationState::Cleanup)),
        "claim",
        "r1",
    );
}

#[test]
fn no_drbd_disk_is_a_fault() {
    expect(
        |s| s.disks = vec![disk(None)],
        "fault",
        "no disk is on DRBD",
    );
}

#[test]
fn a_domu_on_this_host_is_not_started_under_any_of_its_names() {
    for called in ["web", "web--incoming", "web--migratedaway", "migrating-web"] {
        expect(|s| s.copies = vec![domain(called)], "exists", called);
    }
}

#[test]
fn a_domu_on_another_host_by_the_state_file_is_not_started() {
    for (state, word) in [
        (MigrationState::Away, "migrated"),
        (MigrationState::Passed, "migrated"),
        (MigrationState::Leaving, "wait"),
        (MigrationState::Returning, "wait"),
        (MigrationState::Arriving, "wait"),
    ] {
        expect(|s| s.state_entry = Some(state_entry(state)), word, "beta");
    }
    expect(
        |s| s.state_entry = Some(state_entry(MigrationState::Away)),
        "migrated",
        "stopped on beta",
    );
    let runs_there = |s: &mut Situation| {
        s.state_entry = Some(state_entry(MigrationState::Away));
        s.replicas[0].peers[0].role = Role::Primary;
    };
    expect(runs_there, "migrated", "on beta");
}

#[test]
fn one_primary_peer_of_one_disk_prevents_a_start() {
    expect(
        |s| s.replicas[1].peers[0].role = Role::Primary,
        "ignored",
        "is Primary on beta",
    );
    // A Primary peer decides even if nothing else is known and another process holds the lock.
    let all_else_unknown = |s: &mut Situation| {
        s.replicas[1].peers[0].role = Role::Primary;
        s.replicas.remove(0);
        s.busy = Some(LockHolder::running("x"));
        s.read_errors = vec!["y".into()];
    };
    expect(all_else_unknown, "ignored", "is Primary on beta");
    let third = |s: &mut Situation| {
        let peer = s.replicas[0].peers[0].clone();
        s.replicas[0].peers.push(Peer {
            name: "gamma".into(),
            role: Role::Primary,
            ..peer
        });
    };
    expect(third, "ignored", "gamma");
}

#[test]
fn an_unknown_state_prevents_a_start() {
    expect(
        |s| s.read_errors = vec!["drbdsetup: no answer".into()],
        "wait",
        "no answer",
    );
    expect(
        |s| s.busy = Some(LockHolder::running("xen-migrate")),
        "wait",
        "xen-migrate",
    );
    expect(|s| drop(s.replicas.remove(1)), "wait", "drbdadm up r1");
    expect(|s| s.replicas[1].peers.clear(), "wait", "no peer");
    for state in [
        "StandAlone",
        "Disconnecting",
        "Unconnected",
        "Timeout",
        "BrokenPipe",
        "NetworkFailure",
        "ProtocolError",
        "TearDown",
        "WFConnection",
        "Connecting",
        "WFReportParams",
        "SomethingNew",
    ] {
        expect(
            |s| s.replicas[0].peers[0].connection = Connection::from(state),
            "wait",
            "r0",
        );
    }
    for role in ["Unknown", "SomethingNew"] {
        expect(
            |s| s.replicas[0].peers[0].role = Role::from(role),
            "wait",
            role,
        );
        expect(|s| s.replicas[0].role = Role::from(role), "wait", role);
    }
    for state in [
        "Diskless",
        "Attaching",
        "Failed",
        "Negotiating",
        "Inconsistent",
        "Outdated",
        "DUnknown",
        "Consistent",
        "SomethingNew",
    ] {
        expect(
            |s| s.replicas[0].volumes[0].disk = Disk::from(state),
            "wait",
            "local disk r0 is",
        );
    }
    // A peer without its disk cannot tell whether it has newer data. A diskless client has no data.
    for (state, client, word) in [
        ("Diskless", false, "wait"),
        ("Attaching", false, "wait"),
        ("Failed", false, "wait"),
        ("Negotiating", false, "wait"),
        ("DUnknown", false, "wait"),
        ("SomethingNew", false, "wait"),
        ("Outdated", false, "claim"),
        ("Inconsistent", false, "claim"),
        ("Diskless", true, "claim"),
    ] {
        let peer = |s: &mut Situation| {
            let volume = &mut s.replicas[0].peers[0].volumes[0];
            (volume.disk, volume.client) = (Disk::from(state), client);
        };
        expect(
            peer,
            word,
            if word == "wait" {
                "xen-migrate failover web"
            } else {
                "r0"
            },
        );
    }
}

fn host(called: Option<&str>, connected: bool) -> ConfiguredPeer {
    ConfiguredPeer {
        name: called.map(String::from),
        hosts: vec![],
        has_connection: connected,
        ..ConfiguredPeer::default()
    }
}

#[test]
fn a_peer_or_volume_that_only_drbd_conf_has_prevents_a_start() {
    // A third replica was added to drbd.conf, or removed from the kernel.
    let third = |s: &mut Situation| s.configured[1].peers.push(host(Some("gamma"), true));
    expect(
        third,
        "wait",
        "DRBD r1 does not know gamma yet\n  Fix: drbdadm adjust r1",
    );
    expect(
        |s| s.configured[1].peers.push(host(Some("gamma"), false)),
        "wait",
        "does not connect r1 to gamma",
    );
    // The number of peers is right, but drbd.conf names another one.
    expect(
        |s| s.configured[1].peers[0] = host(Some("gamma"), true),
        "wait",
        "does not know gamma",
    );
    // The status file says that the domU is away. DRBD must still show all peers before the domU
    // counts as stopped there.
    let away = |s: &mut Situation| {
        third(s);
        s.state_entry = Some(state_entry(MigrationState::Away));
    };
    expect(away, "migrated", "on beta");
    // A quorum does not count a peer that the kernel does not know.
    let by_quorum = |s: &mut Situation| {
        third(s);
        s.configured[1].quorum = true;
        s.trust_quorum = true;
        s.replicas[1].may_promote = Some(true);
        s.replicas[1].volumes[0].quorum = Some(true);
        s.replicas[1].peers[0].connection = Connection::Connecting;
        s.replicas[1].peers[0].role = Role::Unknown;
    };
    expect(by_quorum, "wait", "does not know gamma");
    let volume = |s: &mut Situation| {
        let first = s.configured[0].volumes[0].clone();
        s.configured[0].volumes.push(ConfiguredVolume {
            number: 1,
            minor: 2,
            ..first
        });
    };
    expect(volume, "wait", "has no volume 1 yet");
    expect(
        |s| s.replicas[0].volumes.clear(),
        "wait",
        "has no volume 0 yet",
    );
    let none_at_all = |s: &mut Situation| {
        s.replicas[0].volumes.clear();
        s.configured[0].volumes.clear();
    };
    expect(none_at_all, "wait", "does not show who is Primary");
    expect(
        |s| drop(s.configured.remove(0)),
        "wait",
        "r0 is not in drbd.conf",
    );
}

#[test]
fn peers_without_a_name_are_counted() {
    // DRBD 8 shows its only peer without a name.
    let nameless = |s: &mut Situation| s.replicas[0].peers[0].name = UNNAMED_PEER.into();
    expect(nameless, "claim", "r0");
    let two = |s: &mut Situation| {
        nameless(s);
        s.configured[0].peers.push(host(Some("gamma"), true));
    };
    expect(two, "wait", "does not know gamma");
    // A `floating` host in drbd.conf has no name.
    expect(
        |s| s.configured[0].peers = vec![host(None, true)],
        "claim",
        "r0",
    );
    expect(
        |s| s.configured[0].peers = vec![host(None, true); 2],
        "wait",
        "does not know another host",
    );
    // drbd.conf does not connect beta, so the unnamed peer must be another host.
    let disconnected = |s: &mut Situation| {
        nameless(s);
        s.configured[0].peers[0].has_connection = false;
    };
    expect(disconnected, "wait", "to beta");
}

#[test]
fn unknown_drbd_output_prevents_a_start() {
    expect(
        |s| s.replicas[0].unrecognized_line = Some("exists wormhole name:r0".into()),
        "wait",
        "exists wormhole name:r0",
    );
}

#[test]
fn the_advice_for_standalone_depends_on_drbd_conf() {
    expect(
        |s| s.replicas[0].peers[0].connection = Connection::StandAlone,
        "wait",
        "See: xen-migrate status --fleet",
    );
    let for_good = |s: &mut Situation| {
        s.replicas[0].peers[0].connection = Connection::StandAlone;
        s.configured[0].options.two_primaries = true;
    };
    expect(for_good, "wait", "Fix: drbdadm adjust r0");
}

#[test]
fn every_volume_counts() {
    let second = |s: &mut Situation| {
        s.replicas[0].volumes.push(Volume {
            number: 1,
            minor: Some(2),
            disk: Disk::Inconsistent,
            quorum: None,
        });
    };
    expect(second, "wait", "Inconsistent");
}

#[test]
fn a_lost_disk_needs_advice_and_a_resync_does_not() {
    let resync = |s: &mut Situation| {
        s.replicas[0].volumes[0].disk = Disk::Inconsistent;
        s.replicas[0].peers[0].volumes[0].replication = Replication::SyncTarget;
    };
    expect(resync, "wait", "resync running");
    expect(
        |s| s.replicas[0].volumes[0].disk = Disk::Diskless,
        "wait",
        "drbdadm attach r0",
    );
}

#[test]
fn a_primary_disk_here_prevents_a_start_unless_a_claim_left_it() {
    expect(
        |s| s.replicas[0].role = Role::Primary,
        "wait",
        "Fix: drbdadm secondary r0",
    );
    let ours = |s: &mut Situation| {
        s.replicas[0].role = Role::Primary;
        s.ours = vec![name("r0")];
    };
    expect(ours, "claim", "r0");
}

#[test]
fn two_primaries_outside_of_a_claim_need_an_admin() {
    let both = |s: &mut Situation| {
        s.replicas[0].role = Role::Primary;
        s.replicas[0].peers[0].role = Role::Primary;
    };
    expect(both, "ignored", "Primary here and on");
    let ours = |s: &mut Situation| {
        both(s);
        s.ours = vec![name("r0")];
    };
    expect(ours, "ignored", "is Primary on beta");
}

#[test]
fn a_quorum_replaces_only_missing_peers() {
    let without_peer = |s: &mut Situation| {
        s.replicas[0].peers[0].connection = Connection::Connecting;
        s.replicas[0].peers[0].role = Role::Unknown;
        s.replicas[0].may_promote = Some(true);
        s.replicas[0].volumes[0].quorum = Some(true);
    };
    // If drbd.conf has no quorum, DRBD always reports `quorum:yes` and `may_promote:yes`.
    expect(
        without_peer,
        "wait",
        "beta unreachable (DRBD r0 Connecting)",
    );
    // A quorum keeps the missing host from writing, but a domU there may still run.
    let asked = |s: &mut Situation| {
        without_peer(s);
        s.configured[0].quorum = true;
    };
    expect(asked, "wait", "xen-migrate failover");
    let with = |s: &mut Situation| {
        asked(s);
        s.trust_quorum = true;
    };
    expect(with, "claim", "quorum");
    for change in [
        |s: &mut Situation| s.replicas[0].may_promote = Some(false),
        |s: &mut Situation| s.replicas[0].may_promote = None,
        |s: &mut Situation| s.replicas[0].volumes[0].quorum = Some(false),
        |s: &mut Situation| s.replicas[0].volumes[0].quorum = None,
        |s: &mut Situation| s.replicas[0].volumes[0].disk = Disk::Outdated,
        |s: &mut Situation| s.replicas[0].peers[0].connection = Connection::StandAlone,
        |s: &mut Situation| s.replicas[0].peers[0].connection = Connection::Connected,
        |s: &mut Situation| s.replicas[0].peers.clear(),
    ] {
        expect(
            |s| {
                with(s);
                change(s);
            },
            "wait",
            "r0",
        );
    }
}

#[test]
fn is_well_unless_an_admin_is_needed() {
    let is_well = |change: &dyn Fn(&mut Situation)| {
        let mut situation = healthy_domu();
        change(&mut situation);
        decided(&situation).is_healthy()
    };
    assert!(is_well(&|s| s.copies = vec![domain("web")]));
    for called in ["web--incoming", "web--migratedaway", "migrating-web"] {
        assert!(!is_well(&|s| s.copies = vec![domain(called)]), "{called}");
        assert!(
            !is_well(&|s| s.copies = vec![domain("web"), domain(called)]),
            "{called}"
        );
    }
    assert!(!is_well(&|s| {
        let mut paused = domain("web");
        paused.state.paused = true;
        s.copies = vec![paused];
    }));
    let secondary = |s: &mut Situation| s.state_entry = Some(state_entry(MigrationState::Away));
    assert!(
        !is_well(&secondary),
        "DRBD shows that it does not run there"
    );
    let primary = |s: &mut Situation| s.replicas[0].peers[0].role = Role::Primary;
    assert!(is_well(&primary));
    assert!(is_well(&|s| {
        secondary(s);
        primary(s);
    }));
    assert!(!is_well(&|s| {
        primary(s);
        s.replicas[0].role = Role::Primary;
    }));
    for state in [
        MigrationState::Leaving,
        MigrationState::Returning,
        MigrationState::Arriving,
    ] {
        assert!(
            !is_well(&|s| s.state_entry = Some(state_entry(state))),
            "{state}"
        );
    }
    assert!(!is_well(&|s| s.disks = vec![disk(None)]), "a fault");
    assert!(!is_well(&|s| s.replicas[0].peers.clear()), "it waits");
}

#[test]
fn a_standby_does_not_start_on_its_own_copy_of_a_disk_outside_drbd() {
    let asked = PeerAnswers {
        were_asked: true,
        ..PeerAnswers::default()
    };
    let silent = PeerAnswers {
        unanswered_hosts: vec!["beta".parse().unwrap()],
        ..asked.clone()
    };
    let cases = [
        (StartCause::Boot, Home::Here, &silent, "claim"),
        (StartCause::Boot, Home::Unknown, &asked, "claim"),
        (StartCause::Boot, Home::Unknown, &silent, "wait"),
        (StartCause::Boot, Home::Unnamed, &asked, "wait"),
        (StartCause::Operator, Home::Unnamed, &asked, "wait"),
        (StartCause::FailoverAll, Home::Unknown, &asked, "wait"),
        (StartCause::Failover, Home::Unnamed, &asked, "claim"),
        (StartCause::Cluster, Home::Here, &silent, "claim"),
        (StartCause::Cluster, Home::Unnamed, &asked, "wait"),
        (StartCause::Cluster, Home::Unknown, &asked, "wait"),
    ];
    for (cause, home, answers, word) in cases {
        let situation = Situation {
            cause,
            placement: Placement {
                home: home.clone(),
                ..Placement::UNKNOWN
            },
            answers: answers.clone(),
            ..healthy_domu()
        };
        assert_eq!(decided(&situation).json_name(), word, "{cause:?}, {home:?}");
    }
}

#[test]
fn a_disk_that_is_only_read_may_be_in_use_by_another_guest() {
    let shared = |s: &mut Situation| {
        s.disks[2].writable = false;
        s.replicas[1].role = Role::Primary;
    };
    expect(shared, "claim", "r0");
    let without_own_disk = |s: &mut Situation| {
        shared(s);
        s.disks[0].writable = false;
    };
    expect(without_own_disk, "wait", "r1 is Primary here");
    let on_the_peer = |s: &mut Situation| {
        s.disks[2].writable = false;
        s.replicas[1].peers[0].role = Role::Primary;
    };
    expect(on_the_peer, "wait", "r1 is Primary on beta");
}

#[test]
fn both_ends_of_a_cold_move_need_every_disk_that_was_in_use() {
    let ends = [
        (StartCause::ColdArrival, MigrationState::Arriving),
        (StartCause::ColdRollback, MigrationState::Leaving),
    ];
    for (cause, state) in ends {
        let using = |s: &mut Situation, resource: &str| {
            s.cause = cause;
            s.state_entry = Some(StateEntry {
                resources_to_restore: vec![name(resource)],
                ..state_entry(state)
            });
        };
        expect(|s| using(s, "r0"), "claim", "r0");
        expect(|s| using(s, "other"), "fault", "lacks other");
        expect(|s| s.cause = cause, "wait", "no migration");
    }
}

#[test]
fn a_mark_that_cannot_be_read_keeps_the_domu_off_until_it_is_started_by_name() {
    let damage = |s: &mut Situation| {
        s.placement.desired_state = DesiredState::Unknown {
            host: "alpha".parse().unwrap(),
            why: Message::plain("damaged"),
        };
    };
    expect(damage, "wait", "damaged");
    let by_name = |s: &mut Situation| {
        damage(s);
        s.cause = StartCause::Operator;
    };
    expect(by_name, "claim", "r0");
}

#[test]
fn a_host_in_maintenance_starts_only_what_was_running_a_moment_ago() {
    for (cause, word) in [
        (StartCause::Boot, "wait"),
        (StartCause::Operator, "wait"),
        (StartCause::Cluster, "wait"),
        (StartCause::Failover, "claim"),
        (StartCause::FailoverAll, "claim"),
    ] {
        let situation = Situation {
            cause,
            closed: Some(msg!("the host is {}", "in maintenance").into()),
            ..healthy_domu()
        };
        assert_eq!(decided(&situation).json_name(), word, "{cause:?}");
    }
}

#[test]
fn the_source_of_a_cold_move_outwaits_its_target() {
    let here = migration::testing::end("gamma");
    for rival in ["alpha", "omega"] {
        let mut there = [migration::testing::end(rival)];
        there[0].receive_lock_holder = Some(LockHolder::running("a start"));
        assert!(shared::should_wait_for_rivals(
            &here,
            &there,
            StartCause::ColdRollback
        ));
        assert!(!shared::should_wait_for_rivals(
            &here,
            &there,
            StartCause::ColdArrival
        ));
    }
}
