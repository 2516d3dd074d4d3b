use super::testing::{TestHosts, config, host, no_answer, web};
use crate::core::drbd::{Connection, Disk, Replication, Role};
use crate::core::fleet::diagnosis::{DomuState, DrbdHealth, Problem};
use crate::core::fleet::failover::Orphans;
use crate::core::fleet::model::AnswerStatus;
use crate::core::fleet::model::Domu;
use crate::core::fleet::model::Fleet;
use crate::core::fleet::model::HostAnswer;
use crate::core::fleet::model::Location;
use crate::core::fleet::model::NoAnswer;
use crate::core::fleet::model::NoAnswerKind;
use crate::core::fleet::model::ProbeResult;
use crate::core::fleet::model::mark_mistyped_hosts;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::host_facts::lock_holder::LockHolderState::{Running, Suspended};
use crate::core::inventory::Reachability;
use crate::core::migration::testing::{end, pair};
use crate::core::report::advice::{Advice, Note};
use crate::core::stored::state_file::MigrationState::{Arriving, Away, Leaving, Passed, Visiting};
use crate::core::view::DomainNameKind;
use crate::msg;

/// STATE, HOST and DRBD of web.
fn line(fleet: &Fleet) -> String {
    let domu = fleet.domu(&web());
    let hosts = crate::core::report::names::join(domu.host_column(), ",");
    let (state, drbd) = (domu.state().label(), domu.drbd_health().label());
    format!("{state} [{hosts}] {drbd}")
}

fn notes(fleet: &Fleet) -> Vec<Note> {
    let problems = fleet.domu(&web()).problems().into_iter();
    problems.map(|found| found.note(&fleet.here.host)).collect()
}

fn problems(fleet: &Fleet) -> Vec<String> {
    let notes = notes(fleet).into_iter();
    notes.map(|note| note.what.english()).collect()
}

fn advice(fleet: &Fleet) -> String {
    serde_json::to_string(&notes(fleet)).unwrap()
}

#[test]
fn every_host_finds_a_domu_where_it_runs_and_knows_its_home() {
    let hosts = TestHosts::trio().away_on("beta");
    for here in ["alpha", "beta", "gamma"] {
        let fleet = hosts.asked(here, &[]);
        assert_eq!(line(&fleet), "running [beta] ok");
        assert_eq!(fleet.domu(&web()).home(), Some(&host("alpha")));
        assert!(problems(&fleet).is_empty());
        assert!(problems(&hosts.local(here)).is_empty());
    }
    assert_eq!(line(&hosts.local("alpha")), "away [beta] ok");
    assert_eq!(line(&hosts.local("gamma")), "running [beta] ok");
}

#[test]
fn a_domu_that_runs_twice_is_never_shown_as_one() {
    let twice = TestHosts::pair().runs("alpha").runs("beta");
    let fleet = twice.asked("alpha", &[]);
    assert_eq!(line(&fleet), "RUNNING TWICE [alpha,beta] dual-primary");
    assert_eq!(
        problems(&fleet),
        ["RUNNING TWICE on alpha (id 7) and beta (id 7)"]
    );
    let split = twice.cut("alpha", "beta").asked("alpha", &[]);
    assert_eq!(line(&split), "RUNNING TWICE [alpha,beta] split brain");

    let paused = TestHosts::pair()
        .runs("alpha")
        .domain("beta", DomainNameKind::Plain, "--p---");
    let fleet = paused.asked("alpha", &[]);
    assert_eq!(line(&fleet), "running [alpha] ok");
    assert_eq!(
        problems(&fleet),
        ["second domain on beta: web is paused (id 7)"]
    );
}

#[test]
fn a_domu_created_at_home_while_it_is_away_is_probably_running_twice() {
    let hosts = TestHosts::pair().away_on("beta").runs("alpha");
    assert_eq!(
        problems(&hosts.local("alpha")),
        ["probably RUNNING TWICE: it runs here, and beta uses its disks"]
    );
    assert!(!advice(&hosts.local("alpha")).contains("drbdadm secondary"));
    assert!(!advice(&hosts.local("beta")).contains("Fix"));
}

#[test]
fn a_host_that_does_not_answer_proves_nothing() {
    let stopped = TestHosts::trio();
    assert_eq!(line(&stopped.asked("alpha", &["gamma"])), "stopped [] ok");
    let isolated = stopped.isolate("gamma");
    assert_eq!(
        line(&isolated.asked("alpha", &["gamma"])),
        "unreachable [gamma] not connected"
    );
    assert_eq!(line(&isolated.local("alpha")), "unknown [] not connected");
    assert_eq!(
        line(&isolated.asked("alpha", &[])),
        "stopped [] not connected"
    );

    let mut fleet = isolated.asked("alpha", &["gamma"]);
    fleet.probe_results.push(ProbeResult {
        witness: host("beta"),
        host: host("gamma"),
        reachability: Reachability::Alive("it answers".to_string()),
    });
    assert_eq!(line(&fleet), "cut off [gamma] not connected");
    assert!(!fleet.may_be_dead(&host("gamma")));
}

#[test]
fn another_host_may_see_what_this_one_does_not() {
    let hosts = TestHosts::trio().cut("alpha", "gamma");
    let stopped = hosts.asked("alpha", &["gamma"]);
    assert_eq!(stopped.domu(&web()).location, Location::Stopped);
    let running = hosts.runs("gamma").asked("alpha", &["gamma"]);
    assert_eq!(
        running.domu(&web()).location,
        Location::PrimaryOn(Some(host("gamma")))
    );
}

#[test]
fn a_drbd_peer_is_found_by_drbd_conf_whatever_its_connection_is_called() {
    let mut hosts = TestHosts::trio().runs("beta");
    hosts.peer("alpha", "beta").name = "link1".to_string();
    hosts.on("alpha").configured[0].peers[0].name = Some("link1".to_string());
    assert_eq!(line(&hosts.local("alpha")), "away [beta] ok");
    let alpha = hosts.on("alpha");
    let is_connected_to = |name| alpha.resource_connected_to(&host(name)).is_some();
    assert!(is_connected_to("beta.example.org"));
    assert!(!is_connected_to("link1"));
}

#[test]
fn a_name_that_leads_to_another_host_is_no_answer() {
    let mut hosts = TestHosts::trio().runs("alpha");
    let (alpha, beta) = (hosts.on("alpha").clone(), hosts.on("beta").clone());
    let asked_as = |name, inventory: &_| HostAnswer {
        host: host(name),
        answer: Ok(Clone::clone(inventory)),
    };
    let itself = Fleet::new(alpha.clone(), vec![asked_as("beta", &alpha)]);
    assert_eq!(line(&itself), "running [alpha] ok");
    assert_eq!(
        itself.answer_status(&host("beta")),
        AnswerStatus::Unanswered
    );
    assert!(!itself.may_be_dead(&host("beta")));

    let another = Fleet::new(alpha.clone(), vec![asked_as("gamma", &beta)]);
    assert_eq!(
        another.answer_status(&host("gamma")),
        AnswerStatus::Unanswered
    );

    let twice = Fleet::new(
        alpha,
        vec![asked_as("192.0.2.2", &beta), asked_as("beta", &beta)],
    );
    assert_eq!(twice.inventories().len(), 2);
    assert_eq!(
        twice.answer_status(&host("192.0.2.2")),
        AnswerStatus::Answered
    );
}

#[test]
fn a_migration_is_interrupted_when_no_process_works_on_it() {
    let mut hosts = TestHosts::pair()
        .runs("alpha")
        .domain("beta", DomainNameKind::Incoming, "--p---")
        .state_entry("alpha", Leaving, "beta")
        .state_entry("beta", Arriving, "alpha");
    hosts.on("beta").busy_domus.push(web());
    hosts.on("beta").receiving.push(web());
    let fleet = hosts.asked("alpha", &[]);
    assert_eq!(
        fleet.domu(&web()).state(),
        DomuState::RunningAfterInterruption
    );
    assert_eq!(problems(&fleet), ["interrupted migration to beta"]);

    hosts.on("alpha").busy_domus.push(web());
    let fleet = hosts.asked("alpha", &[]);
    assert_eq!(line(&fleet), "migrating [alpha] ok");
    assert!(problems(&fleet).is_empty());
}

#[test]
fn a_domu_that_is_down_behind_a_suspended_command_is_critical() {
    for (state, is_critical) in [(Running, false), (Suspended, true)] {
        let mut view = end("alpha");
        view.domu_lock_holder = Some(LockHolder {
            state,
            pid: Some(4242),
            ..LockHolder::running("xen-migrate restart web")
        });
        let mut hosts = TestHosts::pair();
        hosts.on("alpha").busy_domus.push(web());
        hosts.on("alpha").views.push(view);
        let fleet = hosts.asked("alpha", &[]);
        assert_eq!(fleet.domu(&web()).is_critical(), is_critical, "{state:?}");
    }
}

#[test]
fn the_target_of_an_interrupted_migration_does_not_take_a_primary_for_running() {
    let hosts = TestHosts::pair()
        .primary("alpha")
        .domain("alpha", DomainNameKind::Plain, "---ss-")
        .state_entry("alpha", Leaving, "beta")
        .state_entry("beta", Arriving, "alpha");
    for fleet in [
        hosts.local("alpha"),
        hosts.local("beta"),
        hosts.asked("beta", &[]),
    ] {
        assert_eq!(line(&fleet), "interrupted [alpha] ok");
    }
}

#[test]
fn an_entry_is_outdated_unless_its_host_has_forwarded_the_domu() {
    let hosts = TestHosts::trio()
        .runs("beta")
        .state_entry("alpha", Away, "gamma");
    assert_eq!(
        problems(&hosts.asked("alpha", &[])),
        ["the state file of alpha is outdated (away gamma)"]
    );
    assert!(problems(&hosts.local("alpha")).is_empty());
    let forwarded = hosts.state_entry("gamma", Passed, "beta");
    assert!(problems(&forwarded.asked("alpha", &[])).is_empty());
}

#[test]
fn a_lost_link_is_reported_once_and_a_failover_advised_only_for_the_host_of_the_domu() {
    let cut = TestHosts::pair().away_on("beta").cut("alpha", "beta");
    assert!(advice(&cut.local("alpha")).contains("If beta is dead"));
    assert_eq!(
        problems(&cut.asked("alpha", &[])),
        ["beta: not replicated, DRBD is Connecting to alpha"]
    );
    assert!(advice(&cut.asked("alpha", &[])).contains("repair the link"));

    let third_is_off = TestHosts::trio()
        .away_on("beta")
        .isolate("gamma")
        .local("alpha");
    assert_eq!(problems(&third_is_off), ["DRBD is not connected to gamma"]);
    assert!(!advice(&third_is_off).contains("failover"));
}

#[test]
fn no_link_is_blamed_for_a_replica_that_is_standalone_or_down() {
    let mut hosts = TestHosts::pair().runs("alpha").cut("alpha", "beta");
    hosts.peer("beta", "alpha").connection = Connection::StandAlone;
    let text = advice(&hosts.asked("alpha", &[]));
    assert!(text.contains("Fix (on beta): xen-migrate recover web") && !text.contains("repair"));

    hosts.on("beta").replicas.clear();
    let text = advice(&hosts.asked("alpha", &[]));
    assert!(text.contains("Fix (on beta): drbdadm up r0") && !text.contains("repair"));
}

#[test]
fn what_is_not_on_every_disk_is_a_problem() {
    type Spoil = fn(&mut TestHosts);
    let cases: [(Spoil, &str, &str); 9] = [
        (
            |it| it.peer("alpha", "beta").volumes[0].replication = Replication::Ahead,
            "ok",
            "replication to beta is behind (Ahead), the link is too slow",
        ),
        (
            |it| it.peer("alpha", "beta").volumes[0].replication = Replication::SyncSource,
            "resync",
            "",
        ),
        (
            |it| it.peer("alpha", "beta").volumes[0].disk = Disk::Outdated,
            "outdated",
            "",
        ),
        (
            |it| it.peer("alpha", "beta").volumes[0].disk = Disk::Diskless,
            "disk failed",
            "not replicated, its disk on beta failed",
        ),
        (
            |it| {
                it.peer("alpha", "beta").volumes[0].disk = Disk::Diskless;
                it.peer("alpha", "beta").volumes[0].client = true;
            },
            "ok",
            "",
        ),
        (
            |it| it.replica("alpha").volumes[0].disk = Disk::Failed,
            "disk failed",
            "local disk of r0 failed, running on the disk of beta",
        ),
        (
            |it| {
                it.replica("alpha").volumes[0].disk = Disk::Diskless;
                it.peer("alpha", "beta").volumes[0].disk = Disk::Inconsistent;
            },
            "disk failed",
            "no disk of r0 is left, neither here nor connected",
        ),
        (
            |it| {
                it.replica("alpha").volumes[0].disk = Disk::Diskless;
                it.on("alpha").configured[0].volumes[0].disk = "none".to_string();
            },
            "ok",
            "",
        ),
        (
            |it| it.replica("alpha").peers.clear(),
            "not connected",
            "not replicated to beta, which only drbd.conf knows",
        ),
    ];
    for (spoil, drbd, problem) in cases {
        let mut hosts = TestHosts::pair().runs("alpha");
        spoil(&mut hosts);
        let fleet = hosts.local("alpha");
        let state = if problem.starts_with("no disk") {
            "frozen"
        } else {
            "running"
        };
        assert_eq!(line(&fleet), format!("{state} [alpha] {drbd}"));
        assert_eq!(problems(&fleet).join("; "), problem);
    }
}

#[test]
fn a_domu_whose_disk_is_secondary_is_not_ok() {
    let (mut here, _) = pair();
    here.replicas[0].replica.role = Role::Secondary;
    let domu = Domu::of(&here);
    assert_eq!(domu.drbd_health(), DrbdHealth::Secondary);
    assert!(matches!(
        domu.problems()[0].problem,
        Problem::RunningOnSecondary(_)
    ));

    here.disks.to_mut()[0].writable = false;
    assert_eq!(Domu::of(&here).problems(), []);
}

#[test]
fn only_domus_that_may_be_on_drbd_or_were_named_are_listed() {
    let names = |fleet: &Fleet, named: &[_]| -> Vec<String> {
        let domus = fleet.domus_including(named);
        domus.iter().map(|domu| domu.name.to_string()).collect()
    };
    let mut hosts = TestHosts::pair().domain("alpha", DomainNameKind::Plain, "-b----");
    hosts.on("alpha").domains[0].name = "scratch".to_string();
    assert_eq!(names(&hosts.local("alpha"), &[]), ["web", "scratch"]);
    let without_drbd = config("scratch", "/etc/xen/scratch.cfg", &[]);
    hosts.on("alpha").configs.push(without_drbd);
    assert_eq!(names(&hosts.local("alpha"), &[]), ["web"]);

    // No table of beta has web.
    assert_eq!(names(&hosts.local("beta"), &[]), ["web"]);
    hosts.on("beta").replicas.clear();
    assert!(names(&hosts.local("beta"), &[]).is_empty());
    assert_eq!(
        names(&hosts.local("beta"), &[web(), "other".parse().unwrap()]),
        ["web"]
    );
}

fn orphans(hosts: &TestHosts, here: &str, silent: &[&str]) -> Orphans {
    Orphans::of(&hosts.asked(here, silent).domus(), &[host(silent[0])])
}

#[test]
fn a_domu_of_a_dead_host_starts_where_its_data_is_up_to_date() {
    let mut hosts = TestHosts::trio().away_on("gamma").isolate("gamma");
    let mut with_disk = |name, disk| {
        hosts.replica(name).volumes[0].disk = disk;
        let orphan = orphans(&hosts, "alpha", &["gamma"]).to_start.remove(0);
        (orphan.start_on, orphan.maybe_old_disk_state)
    };
    let on = |name, disk| (Some(host(name)), disk);
    assert_eq!(with_disk("alpha", Disk::UpToDate), on("alpha", None));
    assert_eq!(with_disk("alpha", Disk::Consistent), on("beta", None));
    assert_eq!(
        with_disk("beta", Disk::Outdated),
        on("alpha", Some(Disk::Consistent))
    );
    assert_eq!(
        with_disk("alpha", Disk::Inconsistent),
        on("beta", Some(Disk::Outdated))
    );
    assert_eq!(with_disk("beta", Disk::Diskless), (None, None));
}

#[test]
fn a_domu_is_not_called_stopped_while_another_silent_host_may_run_it() {
    let on_beta = [(web(), vec![host("beta")])];
    let elsewhere = |it: &_| orphans(it, "alpha", &["gamma", "beta"]).maybe_running_elsewhere;
    let hosts = TestHosts::trio().isolate("beta").isolate("gamma");
    assert_eq!(elsewhere(&hosts), on_beta);
    let away = hosts.away_on("beta");
    assert_eq!(elsewhere(&away), on_beta);

    let stopped = TestHosts::trio().isolate("gamma");
    assert_eq!(
        orphans(&stopped, "alpha", &["gamma"]).stopped_at_home.len(),
        1
    );
    let seen_by_drbd = stopped.runs("beta");
    assert!(orphans(&seen_by_drbd, "alpha", &["gamma", "beta"]).has_no_wanted_domu());
}

#[test]
fn only_a_name_that_nothing_but_the_table_has_is_taken_for_mistyped() {
    let mut answers = ["beta", "betta", "xyz"].map(|name| HostAnswer {
        host: host(name),
        answer: Err(no_answer(NoAnswerKind::NoAddress)),
    });
    mark_mistyped_hosts(TestHosts::pair().on("alpha"), &mut answers);
    let errors = answers.map(|answer| answer.answer.unwrap_err());
    assert_eq!(
        errors.each_ref().map(NoAnswer::is_silence),
        [true, false, true]
    );
    assert_eq!(
        errors[1].advice,
        Some(Advice::Do(msg!("Did you mean {}?", "beta")))
    );
}

/// Each combination of where it runs, what the state file says, and which links are cut.
fn every_situation() -> Vec<TestHosts> {
    let mut all = vec![TestHosts::trio()];
    for (one, other) in [("alpha", "beta"), ("alpha", "gamma"), ("beta", "gamma")] {
        all.extend(all.clone().into_iter().map(|it| it.cut(one, other)));
    }
    for name in ["alpha", "beta", "gamma"] {
        all.extend(all.clone().into_iter().map(|it| it.runs(name)));
    }
    let without_entry = all.clone();
    for state in [Away, Leaving] {
        all.extend(
            without_entry
                .iter()
                .map(|it| it.clone().state_entry("alpha", state, "beta")),
        );
    }
    all
}

#[test]
fn no_host_contradicts_what_all_hosts_together_show() {
    for hosts in every_situation() {
        let whole = hosts.asked("alpha", &[]);
        let truth = whole.domu(&web());
        for here in ["alpha", "beta", "gamma"] {
            let asked = hosts.asked(here, &[]);
            assert_eq!(asked.domu(&web()).state(), truth.state(), "{hosts:?}");
            assert_eq!(problems(&asked).is_empty(), problems(&whole).is_empty());

            let local = hosts.local(here);
            assert!(
                problems(&local).is_empty() || !problems(&whole).is_empty(),
                "{hosts:?}"
            );
            if local.domu(&web()).location == Location::Stopped {
                assert_eq!(truth.location, Location::Stopped, "{hosts:?}");
            }
        }
        assert!(truth.location != Location::Stopped || !problems(&whole).is_empty());
    }
}

#[test]
fn recover_works_with_the_host_that_has_a_copy_unless_a_migration_is_unfinished() {
    let peer = |hosts: &TestHosts| {
        let fleet = hosts.asked("alpha", &[]);
        fleet.domu(&web()).recovery_peer()
    };
    assert_eq!(peer(&TestHosts::trio()), Some(host("beta")));
    let twice = TestHosts::trio().runs("alpha").runs("gamma");
    assert_eq!(peer(&twice), Some(host("gamma")));
    assert_eq!(
        peer(&twice.state_entry("alpha", Leaving, "beta")),
        Some(host("beta"))
    );
}

#[test]
fn recover_corrects_an_entry_whose_domu_was_started_on_a_third_host() {
    let hosts = TestHosts::trio()
        .runs("gamma")
        .state_entry("alpha", Away, "beta")
        .state_entry("beta", Visiting, "alpha");
    let fleet = hosts.asked("alpha", &[]);
    let correction = fleet.domu(&web()).state_entry_correction().unwrap();
    assert_eq!(correction.state_entry.host, host("gamma"));
    assert_eq!(correction.former_hosts, [host("beta")]);

    let forwarded = hosts
        .state_entry("beta", Passed, "gamma")
        .asked("alpha", &[]);
    assert_eq!(forwarded.domu(&web()).state_entry_correction(), None);
}
