use super::*;
use crate::core::drbd::{Connection, Disk};
use crate::core::fleet::model::{NoAnswerKind, ProbeResult};
use crate::core::fleet::testing::{TestHosts, host, no_answer, web};
use crate::core::inventory::Reachability;
use crate::core::migration::testing::{copy, disk, pair, state_entry};
use crate::core::placement::Placement;
use crate::core::start::{PeerAnswers, StartCause, StartFacts, may_start};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomainNameKind;
use std::assert_matches;

/// What the host that decides makes of its own DRBD.
fn local_for(fleet: &Fleet, cause: StartCause, ours: &[ResourceName]) -> LocalFacts {
    LocalFacts {
        consistent_but_newest_disks: vec![],
        gives_up_failed_disks: false,
        disks: vec!["r0".parse().unwrap()],
        permit: may_start(&StartFacts {
            cause,
            domu: &web(),
            disks: &[disk(Some("r0"))],
            placement: Placement::AT_HOME,
            domains: vec![],
            state_entry: None,
            why_host_takes_no_domus: None,
            replicas: &fleet.here.replicas,
            interrupted_claims: ours,
            configured: &fleet.here.configured,
            trust_quorum: false,
            dead_peers: &[],
            doubts: &[],
            outlived_peer_disks: &[],
            disk_jobs: &[],
            local_disk_users: &[],
            lock_holder: None,
            read_errors: &[],
            answers: &PeerAnswers::default(),
        }),
    }
}

fn local(fleet: &Fleet) -> LocalFacts {
    local_for(fleet, StartCause::Failover, &[])
}

fn decide_with(fleet: &Fleet, dead: &[&str], local: &LocalFacts) -> Result<FailoverDecision, Note> {
    let named_dead: Vec<HostName> = dead.iter().map(|name| host(name)).collect();
    decide(&FailoverFacts {
        fleet,
        domu: &fleet.domu(&web()),
        local,
        named_dead: &named_dead,
    })
}

/// Asserts that the failover is refused with these words, and returns the refusal.
#[track_caller]
fn assert_refused(fleet: &Fleet, dead: &[&str], words: &str) -> Note {
    let why = decide_with(fleet, dead, &local(fleet)).unwrap_err();
    assert!(why.what.english().contains(words), "{why:?}");
    why
}

fn plan(fleet: &Fleet, dead: &[&str]) -> FailoverPlan {
    match decide_with(fleet, dead, &local(fleet)) {
        Ok(FailoverDecision::Start(plan)) => plan,
        other => panic!("{other:?}"),
    }
}

fn beta_has_died() -> TestHosts {
    TestHosts::pair().away_on("beta").cut("alpha", "beta")
}

fn testified(mut fleet: Fleet, reachability: Reachability) -> Fleet {
    fleet.probe_results.push(ProbeResult {
        witness: host("gamma"),
        host: host("beta"),
        reachability,
    });
    fleet
}

#[test]
fn a_domu_of_a_silent_host_is_started_by_force() {
    let plan = plan(&beta_has_died().asked("alpha", &["beta"]), &[]);
    assert_eq!(
        plan.dead_peer_resources,
        ["r0".parse::<ResourceName>().unwrap()]
    );
    assert_eq!(plan.dead_hosts, [host("beta")]);
    assert_eq!(plan.returns_from, Some(host("beta")));
}

#[test]
fn a_domu_that_has_stopped_on_a_connected_host_needs_no_force() {
    let hosts = TestHosts::pair().state_entry("alpha", MigrationState::Away, "beta");
    assert!(
        plan(&hosts.asked("alpha", &[]), &[])
            .dead_peer_resources
            .is_empty()
    );
}

#[test]
fn a_host_that_answers_is_not_dead() {
    let fleet = beta_has_died().asked("alpha", &[]);
    assert_refused(&fleet, &["beta"], "beta is up, and web is");

    let cut = TestHosts::pair().cut("alpha", "beta");
    let refused = |hosts: &TestHosts, words| assert_refused(&hosts.asked("alpha", &[]), &[], words);
    let is_off_advised = |why: Note| {
        msg!("{}", why)
            .english()
            .contains("If beta is switched off")
    };
    assert!(!is_off_advised(refused(&cut, "r0 is not connected to it")));
    refused(&cut.clone().primary("beta"), "r0 is Primary there");
    let leaving = cut
        .clone()
        .state_entry("beta", MigrationState::Leaving, "alpha");
    refused(&leaving, "the state file of beta says");
    let mut changed = cut;
    changed.on("beta").replicas.clear();
    assert!(is_off_advised(refused(&changed, "r0 is down there")));
    changed
        .on("beta")
        .read_errors
        .push("DRBD's roles".to_string());
    refused(&changed, "cannot see everything there");
}

#[test]
fn a_host_that_refuses_the_login_is_up_whatever_the_operator_says() {
    let mut fleet = beta_has_died().asked("alpha", &["beta"]);
    fleet.others[0].answer = Err(no_answer(NoAnswerKind::Responded));
    assert_refused(&fleet, &["beta"], "beta responds");
}

#[test]
fn a_host_that_could_not_be_called_must_be_named() {
    for kind in [NoAnswerKind::NoAddress, NoAnswerKind::NoNetwork] {
        let mut fleet = beta_has_died().asked("alpha", &["beta"]);
        fleet.others[0].answer = Err(no_answer(kind));
        assert_refused(&fleet, &[], "may be running on beta");
        assert_eq!(plan(&fleet, &["beta"]).dead_hosts, [host("beta")]);
    }
}

#[test]
fn the_connection_of_another_resource_shows_that_a_host_is_up() {
    let mut hosts = beta_has_died();
    let alpha = hosts.on("alpha");
    let (mut replica, mut file) = (alpha.replicas[0].clone(), alpha.configured[0].clone());
    replica.resource = "r1".parse().unwrap();
    replica.peers[0].connection = Connection::Connected;
    file.resource = replica.resource.clone();
    alpha.replicas.push(replica);
    alpha.configured.push(file);
    let fleet = hosts.asked("alpha", &["beta"]);
    assert_refused(&fleet, &[], "DRBD is connected to it (r1)");
    assert!(check_host_is_down(&fleet, &host("beta")).is_err());
}

#[test]
fn every_silent_host_with_a_disk_must_be_called_dead() {
    let hosts = TestHosts::trio().away_on("beta").isolate("alpha");
    let fleet = hosts.asked("alpha", &["beta", "gamma"]);
    let advice = assert_refused(&fleet, &[], "is unreachable").advice;
    assert_eq!(
        msg!("{}", advice[0]).english(),
        "If beta, gamma are all dead: xen-migrate failover web --dead beta --dead gamma --reason '...'"
    );
    assert_eq!(
        plan(&fleet, &["gamma"]).dead_hosts,
        [host("gamma"), host("beta")]
    );
}

#[test]
fn a_third_host_is_heard_before_anything_is_forced() {
    let hosts = TestHosts::trio().away_on("beta").isolate("beta");
    let fleet = hosts.asked("alpha", &["beta"]);
    assert_eq!(
        decide_with(&fleet, &["beta"], &local(&fleet)),
        Ok(FailoverDecision::AskWitnesses(vec![host("beta")]))
    );
    let silent = testified(fleet.clone(), Reachability::Silent);
    assert_eq!(plan(&silent, &[]).dead_hosts, [host("beta")]);

    let alive = testified(fleet.clone(), Reachability::Alive("it answers".to_string()));
    assert_refused(&alive, &["beta"], "gamma can reach it");

    let unsure = testified(fleet, Reachability::Unknown("no network".to_string()));
    assert_refused(&unsure, &[], "beta may be up: no network");
    assert_eq!(
        plan(&unsure, &["beta"]).warnings[0],
        msg!("beta may be up: no network")
    );
}

#[test]
fn a_primary_that_only_a_third_host_sees_refuses_it() {
    let hosts = TestHosts::trio().away_on("beta").cut("alpha", "beta");
    let fleet = hosts.asked("alpha", &["beta"]);
    assert_refused(&fleet, &["beta"], "gamma sees r0 Primary");
}

#[test]
fn a_primary_that_an_interrupted_failover_has_left_here_does_not() {
    let hosts = TestHosts::trio().isolate("beta").primary("alpha");
    let fleet = testified(hosts.asked("alpha", &["beta"]), Reachability::Silent);
    assert_refused(&fleet, &[], "in use");
    let promoted = local_for(&fleet, StartCause::Failover, &["r0".parse().unwrap()]);
    assert_matches!(
        decide_with(&fleet, &[], &promoted),
        Ok(FailoverDecision::Start(_))
    );
}

#[test]
fn of_two_failovers_at_once_at_least_one_sees_the_other() {
    let mut hosts = TestHosts::trio().isolate("beta");
    hosts.on("gamma").busy_domus.push(web());
    let fleet = hosts.asked("alpha", &["beta"]);
    assert_refused(&fleet, &[], "another command is working on web on gamma");
}

#[test]
fn a_guest_is_left_to_its_home_while_that_is_up() {
    let hosts =
        TestHosts::trio()
            .isolate("gamma")
            .state_entry("beta", MigrationState::Passed, "gamma");
    let fleet = hosts.asked("beta", &["gamma"]);
    assert_refused(&fleet, &[], "its home alpha is up");
}

#[test]
fn old_data_needs_consent_and_an_unusable_disk_is_never_started() {
    let with_disk = |disk| {
        let mut hosts = beta_has_died();
        hosts.replica("alpha").volumes[0].disk = disk;
        hosts.asked("alpha", &["beta"])
    };
    let outdated = with_disk(Disk::Outdated);
    let warning = msg!(
        "WARNING: the data of r0 here is older than on the dead host: its last writes are lost."
    );
    assert!(plan(&outdated, &[]).warnings.contains(&warning));
    let may_be_old = msg!("the data of DRBD r0 here may be old");
    assert_eq!(plan(&outdated, &[]).needs_consent_for, [may_be_old]);
    assert_eq!(plan(&with_disk(Disk::UpToDate), &[]).needs_consent_for, []);
    assert_refused(&with_disk(Disk::Inconsistent), &[], "no usable disk");
}

#[test]
fn writes_that_only_another_survivor_has_are_never_given_up() {
    let mut hosts = TestHosts::trio().away_on("beta").isolate("beta");
    hosts.peer("gamma", "alpha").volumes[0].out_of_sync_kib = Some(4);
    let fleet = testified(hosts.asked("alpha", &["beta"]), Reachability::Silent);
    for cause in [StartCause::Failover, StartCause::FailoverAll] {
        assert_matches!(decide_with(&fleet, &[], &local_for(&fleet, cause, &[])),
            Err(why) if why.what.english().contains("gamma may have writes"));
    }
}

#[test]
fn only_a_copy_that_has_never_run_or_has_been_handed_over_is_removed() {
    let (_, mut here) = pair();
    here.domains = vec![copy(DomainNameKind::Incoming, "--p---")];
    assert!(is_already_running(&here).is_err());
    here.state_entry = Some(state_entry(MigrationState::Arriving));
    assert_eq!(is_already_running(&here), Ok(false));

    here.state_entry = Some(state_entry(MigrationState::Leaving));
    here.domains = vec![copy(DomainNameKind::MigratedAway, "---ss-")];
    assert_eq!(is_already_running(&here), Ok(false));
    here.domains = vec![copy(DomainNameKind::Plain, "---ss-")];
    assert!(is_already_running(&here).is_err());
}

#[test]
fn a_connection_that_comes_up_after_the_decision_refuses_the_start() {
    let (_, connected) = pair();
    let mut before = connected.clone();
    before.replicas[0].replica.peers[0].connection = Connection::Connecting;
    let fleet = beta_has_died().asked("alpha", &["beta"]);
    let (plan, local) = (plan(&fleet, &[]), local(&fleet));
    let (before, connected) = (DomuOnHost::of(&before), DomuOnHost::of(&connected));
    assert_eq!(
        check_unchanged(&web(), &plan, &before, &before, &local),
        Ok(())
    );
    assert_eq!(
        check_unchanged(&web(), &plan, &before, &connected, &local),
        Err(drbd_changed())
    );
}

#[test]
fn a_host_that_went_silent_after_the_question_is_not_confirmed() {
    let plan = plan(&beta_has_died().asked("alpha", &["beta"]), &[]);
    assert_eq!(check_confirmed(&plan, &plan), Ok(()));
    let mut doubtful = plan.clone();
    doubtful
        .needs_consent_for
        .push(Message::plain("a new doubt"));
    assert_eq!(check_confirmed(&doubtful, &plan), Err(drbd_changed()));
    let of_another = FailoverPlan {
        dead_hosts: vec![host("gamma")],
        ..plan.clone()
    };
    assert_eq!(check_confirmed(&plan, &of_another), Err(drbd_changed()));
}
