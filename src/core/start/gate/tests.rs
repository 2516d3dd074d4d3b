use super::*;
use crate::core::drbd::{
    ConfiguredPeer, ConfiguredVolume, Connection, Disk, Peer, Replica, Replication, ResourceConfig,
    UNNAMED_PEER, Volume, testing,
};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::migration;
use crate::core::placement::{DesiredState, Home, Placement};
use crate::core::report::message::ToMessage;
use crate::core::report::xen::Domain;
use crate::core::storage::DiskView;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomainNameKind;

fn disk(resource: Option<&str>) -> DiskView {
    DiskView {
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
        ..migration::testing::copy(DomainNameKind::Plain, "------").domain
    }
}

fn state_entry(state: MigrationState) -> StateEntry {
    let (web, beta) = ("web".parse().unwrap(), "beta".parse().unwrap());
    StateEntry::new(&web, state, &beta, Moment(0))
}

/// The input of [`decide`]. Each test changes a part of it.
struct Situation {
    disks: Vec<DiskView>,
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

impl Situation {
    /// Gives the domU an entry in the state file, with beta as the other host.
    fn enter(&mut self, state: MigrationState) {
        self.state_entry = Some(state_entry(state));
    }

    /// beta, as this resource sees it.
    fn peer(&mut self, resource: usize) -> &mut Peer {
        &mut self.replicas[resource].peers[0]
    }

    /// Loses beta on this resource, for which DRBD still reports a quorum.
    fn lose_peer(&mut self, resource: usize) {
        self.peer(resource).connection = Connection::Connecting;
        self.peer(resource).role = Role::Unknown;
        self.replicas[resource].may_promote = Some(true);
        self.replicas[resource].volumes[0].quorum = Some(true);
    }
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
    let domu = "web".parse().unwrap();
    decide(&StartFacts {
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
fn expect(word: &str, evidence: &str, change: impl Fn(&mut Situation)) {
    let decision = decided_after(change);
    assert_eq!(decision.json_name(), word, "{decision:?}");
    let text = decision.evidence().to_message().english();
    assert!(text.contains(evidence), "{text:?} lacks {evidence:?}");
}

fn decided_after(change: impl Fn(&mut Situation)) -> Decision {
    let mut situation = healthy_domu();
    change(&mut situation);
    decided(&situation)
}

#[test]
fn a_healthy_domu_is_claimed() {
    assert_eq!(decided(&healthy_domu()).json_name(), "claim");
    expect("claim", "r1", |s| s.enter(MigrationState::Visiting));
    expect("claim", "r1", |s| s.enter(MigrationState::Cleanup));
}

#[test]
fn no_drbd_disk_is_a_fault() {
    expect("fault", "no disk is on DRBD", |s| {
        s.disks = vec![disk(None)]
    });
}

#[test]
fn a_domu_on_this_host_is_not_started_under_any_of_its_names() {
    for called in ["web", "web--incoming", "web--migratedaway", "migrating-web"] {
        expect("exists", called, |s| s.copies = vec![domain(called)]);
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
        expect(word, "beta", |s| s.enter(state));
    }
    expect("migrated", "stopped on beta", |s| {
        s.enter(MigrationState::Away)
    });
    expect("migrated", "on beta", |s| {
        s.enter(MigrationState::Away);
        s.peer(0).role = Role::Primary;
    });
}

#[test]
fn one_primary_peer_of_one_disk_prevents_a_start() {
    expect("ignored", "is Primary on beta", |s| {
        s.peer(1).role = Role::Primary
    });
    // A Primary peer decides even if nothing else is known and another process holds the lock.
    expect("ignored", "is Primary on beta", |s| {
        s.peer(1).role = Role::Primary;
        s.replicas.remove(0);
        s.busy = Some(LockHolder::running("x"));
        s.read_errors = vec!["y".into()];
    });
    expect("ignored", "gamma", |s| {
        let peer = s.peer(0).clone();
        s.replicas[0].peers.push(Peer {
            name: "gamma".into(),
            role: Role::Primary,
            ..peer
        });
    });
}

#[test]
fn an_unknown_state_prevents_a_start() {
    expect("wait", "no answer", |s| {
        s.read_errors = vec!["drbdsetup: no answer".into()]
    });
    expect("wait", "xen-migrate", |s| {
        s.busy = Some(LockHolder::running("xen-migrate"))
    });
    expect("wait", "drbdadm up r1", |s| drop(s.replicas.remove(1)));
    expect("wait", "no peer", |s| s.replicas[1].peers.clear());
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
        expect("wait", "r0", |s| {
            s.peer(0).connection = Connection::from(state)
        });
    }
    for role in ["Unknown", "SomethingNew"] {
        expect("wait", role, |s| s.peer(0).role = Role::from(role));
        expect("wait", role, |s| s.replicas[0].role = Role::from(role));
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
        expect("wait", "local disk r0 is", |s| {
            s.replicas[0].volumes[0].disk = Disk::from(state)
        });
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
        let evidence = if word == "wait" {
            "xen-migrate failover web"
        } else {
            "r0"
        };
        expect(word, evidence, |s| {
            let volume = &mut s.peer(0).volumes[0];
            (volume.disk, volume.client) = (Disk::from(state), client);
        });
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
        "wait",
        "DRBD r1 does not know gamma yet\n  Fix: drbdadm adjust r1",
        third,
    );
    expect("wait", "does not connect r1 to gamma", |s| {
        s.configured[1].peers.push(host(Some("gamma"), false))
    });
    // The number of peers is right, but drbd.conf names another one.
    expect("wait", "does not know gamma", |s| {
        s.configured[1].peers[0] = host(Some("gamma"), true)
    });
    // The status file says that the domU is away. DRBD must still show all peers before the domU
    // counts as stopped there.
    expect("migrated", "on beta", |s| {
        third(s);
        s.enter(MigrationState::Away);
    });
    // A quorum does not count a peer that the kernel does not know.
    expect("wait", "does not know gamma", |s| {
        third(s);
        s.configured[1].quorum = true;
        s.trust_quorum = true;
        s.lose_peer(1);
    });
    expect("wait", "has no volume 1 yet", |s| {
        let first = s.configured[0].volumes[0].clone();
        s.configured[0].volumes.push(ConfiguredVolume {
            number: 1,
            minor: 2,
            ..first
        });
    });
    expect("wait", "has no volume 0 yet", |s| {
        s.replicas[0].volumes.clear()
    });
    expect("wait", "does not show who is Primary", |s| {
        s.replicas[0].volumes.clear();
        s.configured[0].volumes.clear();
    });
    expect("wait", "r0 is not in drbd.conf", |s| {
        drop(s.configured.remove(0))
    });
}

#[test]
fn peers_without_a_name_are_counted() {
    // DRBD 8 shows its only peer without a name.
    let nameless = |s: &mut Situation| s.peer(0).name = UNNAMED_PEER.into();
    expect("claim", "r0", nameless);
    expect("wait", "does not know gamma", |s| {
        nameless(s);
        s.configured[0].peers.push(host(Some("gamma"), true));
    });
    // A `floating` host in drbd.conf has no name.
    expect("claim", "r0", |s| {
        s.configured[0].peers = vec![host(None, true)]
    });
    expect("wait", "does not know another host", |s| {
        s.configured[0].peers = vec![host(None, true); 2]
    });
    // drbd.conf does not connect beta, so the unnamed peer must be another host.
    expect("wait", "to beta", |s| {
        nameless(s);
        s.configured[0].peers[0].has_connection = false;
    });
}

#[test]
fn unknown_drbd_output_prevents_a_start() {
    expect("wait", "exists wormhole name:r0", |s| {
        s.replicas[0].unrecognized_line = Some("exists wormhole name:r0".into())
    });
}

#[test]
fn the_advice_for_standalone_depends_on_drbd_conf() {
    expect("wait", "See: xen-migrate status --fleet", |s| {
        s.peer(0).connection = Connection::StandAlone
    });
    expect("wait", "Fix: drbdadm adjust r0", |s| {
        s.peer(0).connection = Connection::StandAlone;
        s.configured[0].options.two_primaries = true;
    });
}

#[test]
fn every_volume_counts() {
    expect("wait", "Inconsistent", |s| {
        s.replicas[0].volumes.push(Volume {
            number: 1,
            minor: Some(2),
            disk: Disk::Inconsistent,
            quorum: None,
        });
    });
}

#[test]
fn a_lost_disk_needs_advice_and_a_resync_does_not() {
    expect("wait", "resync running", |s| {
        s.replicas[0].volumes[0].disk = Disk::Inconsistent;
        s.peer(0).volumes[0].replication = Replication::SyncTarget;
    });
    expect("wait", "drbdadm attach r0", |s| {
        s.replicas[0].volumes[0].disk = Disk::Diskless
    });
}

#[test]
fn a_primary_disk_here_prevents_a_start_unless_a_claim_left_it() {
    expect("wait", "Fix: drbdadm secondary r0", |s| {
        s.replicas[0].role = Role::Primary
    });
    expect("claim", "r0", |s| {
        s.replicas[0].role = Role::Primary;
        s.ours = testing::resources(&["r0"]);
    });
}

#[test]
fn two_primaries_outside_of_a_claim_need_an_admin() {
    let both = |s: &mut Situation| {
        s.replicas[0].role = Role::Primary;
        s.peer(0).role = Role::Primary;
    };
    expect("ignored", "Primary here and on", both);
    expect("ignored", "is Primary on beta", |s| {
        both(s);
        s.ours = testing::resources(&["r0"]);
    });
}

#[test]
fn a_quorum_replaces_only_missing_peers() {
    // If drbd.conf has no quorum, DRBD always reports `quorum:yes` and `may_promote:yes`.
    expect("wait", "beta unreachable (DRBD r0 Connecting)", |s| {
        s.lose_peer(0)
    });
    // A quorum keeps the missing host from writing, but a domU there may still run.
    let asked = |s: &mut Situation| {
        s.lose_peer(0);
        s.configured[0].quorum = true;
    };
    expect("wait", "xen-migrate failover", asked);
    let with = |s: &mut Situation| {
        asked(s);
        s.trust_quorum = true;
    };
    expect("claim", "quorum", with);
    for change in [
        |s: &mut Situation| s.replicas[0].may_promote = Some(false),
        |s: &mut Situation| s.replicas[0].may_promote = None,
        |s: &mut Situation| s.replicas[0].volumes[0].quorum = Some(false),
        |s: &mut Situation| s.replicas[0].volumes[0].quorum = None,
        |s: &mut Situation| s.replicas[0].volumes[0].disk = Disk::Outdated,
        |s: &mut Situation| s.peer(0).connection = Connection::StandAlone,
        |s: &mut Situation| s.peer(0).connection = Connection::Connected,
        |s: &mut Situation| s.replicas[0].peers.clear(),
    ] {
        expect("wait", "r0", |s| {
            with(s);
            change(s);
        });
    }
}

#[test]
fn is_well_unless_an_admin_is_needed() {
    let is_well = |change: &dyn Fn(&mut Situation)| decided_after(change).is_healthy();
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
    let secondary = |s: &mut Situation| s.enter(MigrationState::Away);
    assert!(
        !is_well(&secondary),
        "DRBD shows that it does not run there"
    );
    let primary = |s: &mut Situation| s.peer(0).role = Role::Primary;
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
        assert!(!is_well(&|s| s.enter(state)), "{state}");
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
    expect("claim", "r0", shared);
    expect("wait", "r1 is Primary here", |s| {
        shared(s);
        s.disks[0].writable = false;
    });
    expect("wait", "r1 is Primary on beta", |s| {
        s.disks[2].writable = false;
        s.peer(1).role = Role::Primary;
    });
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
                resources_to_restore: testing::resources(&[resource]),
                ..state_entry(state)
            });
        };
        expect("claim", "r0", |s| using(s, "r0"));
        expect("fault", "lacks other", |s| using(s, "other"));
        expect("wait", "no migration", |s| s.cause = cause);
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
    expect("wait", "damaged", damage);
    expect("claim", "r0", |s| {
        damage(s);
        s.cause = StartCause::Operator;
    });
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
        let waits = |cause| shared::should_wait_for_rivals(&here, &there, cause);
        assert!(waits(StartCause::ColdRollback));
        assert!(!waits(StartCause::ColdArrival));
    }
}
